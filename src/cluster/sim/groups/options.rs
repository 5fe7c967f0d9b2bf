//! The randomly drawn settings of a group simulation.

use std::time::Duration;

use crate::cluster::sim::random::Random;
use crate::kafka::protocol::group::member::Fencing;
use crate::kafka::protocol::group::policy::{
    Assignor, Deferral, Offer, Pace, Policy, ReturnMode, StateLoss,
};
use crate::kafka::protocol::group::subscription::EmbeddedProtocol;

/// The settings of one run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of partitions of the group's only topic.
    pub partition_count: i32,
    /// The initial number of members.
    pub member_count: usize,
    /// The protocols that every member offers.
    pub offers: Vec<Offer>,
    /// Whether the group uses server-side reconciliation, in which the coordinator assigns
    /// partitions without rebalance rounds.
    pub is_reconciled: bool,
    /// How a member that has lost contact with the coordinator is kept from processing a partition
    /// that was reassigned (`group.fencing`).
    pub fencing: Fencing,
    /// The longest time that a member takes to finish the fetched records of a revoked partition.
    pub drain_max: Duration,
    /// The delay from a member's new assignment to its next heartbeat. All members use this value.
    pub heartbeat_phase: Duration,
}

impl Options {
    /// Draws the options of a run.
    pub(in crate::cluster::sim) fn draw(random: &mut Random) -> Options {
        let seconds = Duration::from_secs;
        let deferral = Deferral {
            delay_max: random.pick(&[Duration::ZERO, seconds(1), seconds(3)]),
            return_mode: random.pick(&[ReturnMode::Immediate, ReturnMode::AtExpiry]),
            on_state_loss: random.pick(&[StateLoss::RestartTimer, StateLoss::AssignNow]),
            delay_hint: random.chance(700),
            initial_delay: random.pick(&[Duration::ZERO, Duration::from_millis(300)]),
        };
        let pace = Pace {
            moves_max: 1 + random.below(3),
            interval: random.pick(&[Duration::ZERO, Duration::from_millis(200)]),
        };
        let (protocol, policy) = random.pick(&[
            (EmbeddedProtocol::Eager, Policy::Eager(Assignor::Range)),
            (EmbeddedProtocol::Eager, Policy::Eager(Assignor::Sticky)),
            (EmbeddedProtocol::Cooperative1, Policy::Immediate),
            (EmbeddedProtocol::Cooperative2, Policy::Immediate),
            (EmbeddedProtocol::Cooperative2, Policy::Deferred(deferral)),
            (EmbeddedProtocol::Cooperative2, Policy::Deferred(deferral)),
            (EmbeddedProtocol::Cooperative2, Policy::Incremental(deferral, pace)),
            (EmbeddedProtocol::KafkaSticky, Policy::Eager(Assignor::Sticky)),
            (EmbeddedProtocol::KafkaCooperativeSticky, Policy::Immediate),
        ]);
        let has_timers = protocol == EmbeddedProtocol::Cooperative2;
        let backoff = (has_timers && random.chance(300)).then_some(seconds(1));
        let options = Options {
            partition_count: 1 + i32::try_from(random.below(12)).unwrap_or(0),
            member_count: 1 + random.below(5),
            offers: vec![Offer { protocol, policy, backoff }],
            is_reconciled: false,
            fencing: Fencing::Lease,
            drain_max: random.pick(&[Duration::ZERO, Duration::from_millis(50), seconds(4)]),
            heartbeat_phase: random.pick(&[Duration::ZERO, Duration::from_millis(60)]),
        };
        if !random.chance(150) {
            return options;
        }
        // Cap the time to finish a revoked partition's records. Under server-side reconciliation, a
        // member that takes longer than the rebalance timeout is evicted after every rejoin, so the
        // group would never settle.
        Options { is_reconciled: true, drain_max: options.drain_max.min(seconds(2)), ..options }
    }
}
