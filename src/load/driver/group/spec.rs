//! The settings of a group's members.

use std::sync::Arc;
use std::time::Duration;

use crate::config::workload::{self, Drain, Group, Offers, OnStateLoss, Policy as Chosen};
use crate::kafka::protocol::group::MemberId;
use crate::kafka::protocol::group::member::{Fencing, Settings};
use crate::kafka::protocol::group::policy::{
    Assignor, Deferral, Offer, Pace, Policy, ReturnMode, StateLoss,
};
use crate::kafka::protocol::group::subscription::EmbeddedProtocol;
use crate::runtime::measure::clock;

/// The pause before a member retries a request. It is short because it adds to every measured pause
/// in consumption, and an election takes only milliseconds.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The specification of a consumer group and of the topic that it reads.
#[derive(Clone, Debug)]
pub struct GroupSpec {
    /// The group's id.
    pub id: String,
    /// The topic to read, which must exist.
    pub topic: String,
    /// The topic's partition count.
    pub partitions: u32,
    /// The group's settings from the workload, such as its rebalance policy and timeouts.
    pub group: Group,
}

impl GroupSpec {
    /// Returns the settings of the state machine of member `number`.
    pub(super) fn settings(&self, number: u32, offers: Offers) -> Settings {
        let Group { session_timeout, rebalance_timeout, heartbeat_interval, .. } = self.group;
        let is_static = self.group.policy == Chosen::Static;
        let is_reconciled = self.group.policy == Chosen::ServerReconcile;
        Settings {
            topics: vec![Arc::from(self.topic.as_str())],
            instance_id: is_static.then(|| Arc::from(format!("member-{number}"))),
            offers: offered(&self.group, offers),
            reconciled_as: is_reconciled.then(|| {
                // A restarted member must have a new id.
                let id = format!("{}-{number}-{}", self.id, clock::now().0);
                MemberId(id.into())
            }),
            session_timeout,
            rebalance_timeout,
            heartbeat_interval,
            heartbeat_phase: heartbeat_interval.mul_f64(phase(number)),
            followup_poll: match self.group.followup_poll {
                Duration::ZERO => heartbeat_interval,
                poll => poll,
            },
            commit_interval: self.group.commit_interval,
            retry_backoff: RETRY_BACKOFF,
            fencing: match self.group.fencing {
                workload::Fencing::Lease => Fencing::Lease,
                workload::Fencing::None => Fencing::None,
            },
        }
    }

    /// Returns how long a member takes to release a revoked partition.
    pub(super) fn drain(&self) -> Drain {
        self.group.drain
    }
}

/// Returns the offset of member `number`'s heartbeats, as a fraction (0 to 1) of the heartbeat
/// interval.
///
/// In a long-lived group the members' heartbeats are spread over the interval, and an eager
/// rebalance waits for the last one. Multiples of the golden ratio spread them evenly for any group
/// size.
fn phase(number: u32) -> f64 {
    (f64::from(number) * 0.618_033_988_75).fract()
}

/// Returns the protocols that a member offers, in order of preference.
fn offered(group: &Group, offers: Offers) -> Vec<Offer> {
    let own = offer(group);
    // All protocols of a group must have the same protocol type, so Kafka's cooperative assignor is
    // paired with Kafka's range assignor.
    let protocol = match own.protocol {
        EmbeddedProtocol::KafkaCooperativeSticky => EmbeddedProtocol::KafkaRange,
        _ => EmbeddedProtocol::Eager,
    };
    let eager = Offer { protocol, policy: Policy::Eager(Assignor::Range), backoff: None };
    match offers {
        Offers::Eager => vec![eager],
        Offers::Both => vec![own, eager],
        Offers::Policy => vec![own],
    }
}

fn offer(group: &Group) -> Offer {
    let deferral = Deferral {
        delay_max: group.max_delay,
        return_mode: match group.return_mode {
            workload::ReturnMode::Immediate => ReturnMode::Immediate,
            workload::ReturnMode::AtExpiry => ReturnMode::AtExpiry,
        },
        on_state_loss: match group.on_state_loss {
            OnStateLoss::RestartTimer => StateLoss::RestartTimer,
            OnStateLoss::AssignNow => StateLoss::AssignNow,
        },
        delay_hint: group.delay_hint,
        initial_delay: group.initial_delay,
    };
    let connect = Deferral {
        return_mode: ReturnMode::AtExpiry,
        on_state_loss: StateLoss::AssignNow,
        delay_hint: false,
        ..deferral
    };
    let pace = Pace { moves_max: group.max_moves, interval: group.move_interval };
    let (protocol, policy) = match group.policy {
        Chosen::Eager | Chosen::Static => (EmbeddedProtocol::Eager, Policy::Eager(Assignor::Range)),
        Chosen::EagerSticky => (EmbeddedProtocol::Eager, Policy::Eager(Assignor::Sticky)),
        // The group setting `backoff` needs scheduled rebalances, which only version 2 of ackmark's
        // cooperative protocol has.
        Chosen::CoopImmediate if group.backoff => {
            (EmbeddedProtocol::Cooperative2, Policy::Immediate)
        }
        // Under `ServerReconcile` the coordinator computes the assignment.
        Chosen::CoopImmediate | Chosen::ServerReconcile => {
            (EmbeddedProtocol::Cooperative1, Policy::Immediate)
        }
        Chosen::CoopDeferred => (EmbeddedProtocol::Cooperative2, Policy::Deferred(deferral)),
        Chosen::CoopIncremental => {
            (EmbeddedProtocol::Cooperative2, Policy::Incremental(deferral, pace))
        }
        Chosen::KafkaCooperativeSticky => {
            (EmbeddedProtocol::KafkaCooperativeSticky, Policy::Immediate)
        }
        Chosen::Connect => (EmbeddedProtocol::Cooperative2, Policy::Deferred(connect)),
    };
    let has_timers = protocol == EmbeddedProtocol::Cooperative2;
    let backs_off = has_timers && (group.backoff || group.policy == Chosen::Connect);
    Offer { protocol, policy, backoff: backs_off.then_some(group.max_delay) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_adds_the_cooperative_protocol_and_then_drops_the_eager_one() {
        for (policy, eager, cooperative) in [
            (Chosen::CoopDeferred, "ackmark-eager", "ackmark-coop-2"),
            (Chosen::KafkaCooperativeSticky, "range", "cooperative-sticky"),
        ] {
            let group = Group { policy, ..Group::plain() };
            let names = |offers| -> Vec<&str> {
                offered(&group, offers).iter().map(|offer| offer.protocol.name()).collect()
            };
            assert_eq!(names(Offers::Eager), [eager]);
            assert_eq!(names(Offers::Both), [cooperative, eager]);
            assert_eq!(names(Offers::Policy), [cooperative]);
        }
    }
}
