//! What a group leader's plan costs: large groups of which every second member is new.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::Duration;

use ackmark::internals::protocol::group::policy::{
    Deferral, GroupLeader, Offer, Policy, ReturnMode, Round, StateLoss,
};
use ackmark::internals::protocol::group::subscription::{EmbeddedProtocol, Subscription};
use ackmark::internals::protocol::group::{Generation, GroupPartition, MemberId};
use ackmark::internals::types::{MonotonicTime, PartitionId};
use criterion::{BatchSize, BenchmarkId, Criterion};

/// One round of `coop-deferred`, the policy that remembers most, by members and partitions.
pub fn plan(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("plan_a_round");
    for (member_count, partition_count) in [(100, 1_000), (1_000, 10_000)] {
        let partitions = partitions(partition_count);
        let members = members(member_count, &partitions);
        let leader = members.keys().next().expect("a group has members");
        let round =
            Round { generation: Generation(2), leader, members: &members, partitions: &partitions };
        let name = format!("{member_count}x{partition_count}");
        group.bench_function(BenchmarkId::from_parameter(name), |bencher| {
            bencher.iter_batched_ref(
                || remembering(&round),
                |leader| black_box(leader.plan(MonotonicTime::ZERO, &round)),
                BatchSize::SmallInput,
            );
        });
    }
    group.finish();
}

/// A group leader that has planned the round before.
fn remembering(round: &Round<'_>) -> GroupLeader {
    let deferral = Deferral {
        delay_max: Duration::from_secs(30),
        return_mode: ReturnMode::Immediate,
        on_state_loss: StateLoss::RestartTimer,
        delay_hint: true,
        initial_delay: Duration::ZERO,
    };
    let policy = Policy::Deferred(deferral);
    let protocol = EmbeddedProtocol::Cooperative2;
    let mut leader = GroupLeader::new(Offer { protocol, policy, backoff: None });
    leader.plan(MonotonicTime::ZERO, &Round { generation: Generation(1), ..*round });
    leader
}

fn partitions(count: i32) -> Vec<GroupPartition> {
    let partition = |index| GroupPartition { topic: "topic".into(), partition: PartitionId(index) };
    (0..count).map(partition).collect()
}

/// Every second member is new; the others share all partitions.
fn members(count: usize, partitions: &[GroupPartition]) -> BTreeMap<MemberId, Subscription> {
    let mut shares = partitions.chunks(2 * partitions.len() / count);
    let member = |number: usize| {
        let owned = if number.is_multiple_of(2) { shares.next() } else { None };
        let told = Subscription {
            topics: vec!["topic".into()],
            owned: owned.unwrap_or_default().to_vec(),
            generation: owned.map(|_| Generation(1)),
            remaining_delay: None,
        };
        (MemberId(format!("member-{number:04}").into()), told)
    };
    (0..count).map(member).collect()
}
