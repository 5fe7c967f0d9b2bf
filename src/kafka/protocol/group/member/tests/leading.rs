//! A member that leads its group.

use super::planning::Planning;
use super::*;
use crate::kafka::protocol::group::policy::{Deferral, Policy, ReturnMode, StateLoss};
use crate::kafka::protocol::group::subscription::{EmbeddedProtocol, Subscription};
use crate::kafka::types::PartitionId;

const DELAY: Duration = Duration::from_secs(30);

fn partitions(count: i32) -> Vec<GroupPartition> {
    let partition = |index| GroupPartition { topic: "t".into(), partition: PartitionId(index) };
    (0..count).map(partition).collect()
}

fn planning() -> Planning {
    let deferral = Deferral {
        delay_max: DELAY,
        return_mode: ReturnMode::Immediate,
        on_state_loss: StateLoss::RestartTimer,
        delay_hint: true,
        initial_delay: Duration::ZERO,
    };
    let protocol = EmbeddedProtocol::Cooperative2;
    Planning::new(&[Offer { protocol, policy: Policy::Deferred(deferral), backoff: None }])
}

/// Runs a rebalance led by `leader` with the single member `a`; returns the scheduled delay.
fn wait(planning: &mut Planning, generation: i32, leader: &str, owned: i32) -> Option<Duration> {
    let told = Subscription {
        topics: vec!["t".into()],
        owned: partitions(owned),
        generation: (owned > 0).then_some(Generation(1)),
        remaining_delay: None,
    };
    let joined = Joined {
        generation: Generation(generation),
        member: MemberId("a".into()),
        protocol: EmbeddedProtocol::Cooperative2.name().to_owned(),
        leader: MemberId(leader.into()),
        skip_assignment: false,
        members: vec![(MemberId("a".into()), Some(told))],
    };
    let plan = planning.plan(at_ms(0), &["t".into()], 0, &joined).expect("one subscription");
    plan.first().map(|(_, assignment)| assignment.scheduled_rebalance)
}

/// A leader that remembers the last rebalance knows that an unowned partition is new. A new leader
/// must assume that the partition's owner has left, and delays assigning it.
#[test]
fn group_leader_drops_its_state_when_another_member_leads() {
    for (another_led, waits) in [(false, Duration::ZERO), (true, DELAY)] {
        let mut planning = planning();
        planning.take_partitions(partitions(1));
        assert_eq!(wait(&mut planning, 1, "a", 0), Some(Duration::ZERO));
        if another_led {
            assert_eq!(wait(&mut planning, 2, "b", 1), None);
        }
        planning.take_partitions(partitions(2));
        assert_eq!(wait(&mut planning, 3, "a", 1), Some(waits), "another led: {another_led}");
    }
}
