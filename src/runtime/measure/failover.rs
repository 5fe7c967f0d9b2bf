//! The timestamps of a leader failover, and the named intervals between them.
//!
//! This module defines the three recovery times of spec/kip966.md 5.2, and their parts. From the
//! loss of the leader, E1 lasts until the election, E2 until the first `acks=1` acknowledgement,
//! and E3 until records are committed again. The module does no I/O: the observations come from the
//! harness, the load generator and the metadata log.

use std::time::Duration;

use crate::kafka::types::{BrokerId, MonotonicTime};

/// Whether the new leader was in the ISR, an eligible leader replica, or neither, when the previous
/// leader was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    /// The new leader was in the ISR.
    Isr,
    /// The new leader was an eligible leader replica (ELR).
    Elr,
    /// The new leader was in neither the ISR nor the ELR, so records may be lost.
    Unclean,
}

impl Successor {
    /// The name used in results.
    pub fn name(self) -> &'static str {
        match self {
            Successor::Isr => "isr",
            Successor::Elr => "elr",
            Successor::Unclean => "unclean",
        }
    }
}

/// A record of the metadata log about a partition's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// When the controller appended the record, rounded down to a millisecond.
    pub decided: MonotonicTime,
    /// When an observer of the metadata log read the committed record.
    pub seen: MonotonicTime,
    /// The content of the decision.
    pub what: Ruling,
}

/// The content of a [`Decision`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ruling {
    /// A broker is fenced.
    Fenced(BrokerId),
    /// A fenced broker has been unfenced.
    Unfenced(BrokerId),
    /// A fenced broker no longer leads any partition.
    Relieved(BrokerId),
    /// The partition has no leader.
    NoLeader,
    /// The partition has a new leader. `known` is when that broker's own metadata first showed it.
    Leader {
        /// The elected broker.
        broker: BrokerId,
        /// The broker's status before the election.
        from: Successor,
        /// When the broker's own metadata first showed it as the leader, or `None` if that was not
        /// observed in time.
        known: Option<MonotonicTime>,
    },
}

/// A client's observation of a partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The time of the observation.
    pub at: MonotonicTime,
    /// The leader that the client observed.
    pub leader: BrokerId,
}

/// What a client saw of the leaders of one partition, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// The metadata responses that named a different leader than the previous one.
    pub learned: Vec<Mark>,
    /// The first acknowledgement after each change of the connection on which the partition's
    /// acknowledgements arrive, and the very first one.
    pub answered: Vec<Mark>,
    /// The first fetch response on a connection that reported a higher high watermark than any
    /// before.
    pub advanced: Vec<Mark>,
}

/// The timestamps of one leader's loss and of the recovery. From `decided` to `answered` they are
/// in order, because an earlier step's timestamp is clamped so that it is not after a later step's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failover {
    /// The leader that was lost.
    pub lost: BrokerId,
    /// When the harness injected the fault.
    pub injected: MonotonicTime,
    /// The next leader, with its status before the election. `None` if there was none before the
    /// next loss or the end of the run.
    pub successor: Option<(BrokerId, Successor)>,
    /// When the controller recorded that the lost leader is fenced or no longer leads.
    pub decided: Option<MonotonicTime>,
    /// When the election of the next leader was committed and observed. This ends the interval that
    /// spec/kip966.md 5.2 calls E1.
    pub elected: Option<MonotonicTime>,
    /// When an observer of the metadata log read the committed record after which the lost broker
    /// led no partition of the cluster.
    pub relieved: Option<MonotonicTime>,
    /// When the next leader's own metadata showed it as the leader.
    pub known: Option<MonotonicTime>,
    /// When the producer's metadata showed the next leader.
    pub learned: Option<MonotonicTime>,
    /// When the next leader's first acknowledgement arrived. This ends the interval that
    /// spec/kip966.md 5.2 calls E2 under `acks=1`, and E3 under `acks=all`.
    pub answered: Option<MonotonicTime>,
    /// When a consumer saw the high watermark advance under the next leader. This ends the interval
    /// that spec/kip966.md 5.2 calls E3.
    pub advanced: Option<MonotonicTime>,
}

impl Failover {
    /// Collects the timestamps of the failover after the leader `lost` failed at `injected`. Events
    /// from `until` on belong to the next failover. If there are no controller `decisions`, the
    /// first other broker that the client saw as the leader is taken to be the next leader, and
    /// `successor` stays `None`.
    pub fn trace(
        lost: BrokerId,
        injected: MonotonicTime,
        until: MonotonicTime,
        decisions: &[Decision],
        marks: &Marks,
    ) -> Failover {
        let own = || decisions.iter().filter(|one| injected <= one.seen && one.seen < until);
        let decided = own().find(|one| is_end_of(lost, one.what)).map(|one| one.decided);
        let elected = own().find_map(|one| match one.what {
            Ruling::Leader { broker, from, known } => Some((one.seen, broker, from, known)),
            _ => None,
        });
        let relieved = own().find(|one| one.what == Ruling::Relieved(lost)).map(|one| one.seen);
        let mut failover = Failover {
            lost,
            injected,
            successor: elected.map(|(_, broker, from, _)| (broker, from)),
            decided,
            elected: elected.map(|(seen, ..)| seen),
            relieved,
            known: elected.and_then(|(.., known)| known),
            learned: None,
            answered: None,
            advanced: None,
        };
        let is_next = |leader: BrokerId| match elected {
            Some((_, broker, ..)) => leader == broker,
            None => decisions.is_empty() && leader != lost,
        };
        let first = |marks: &[Mark]| {
            let is_own =
                |mark: &&Mark| is_next(mark.leader) && injected <= mark.at && mark.at < until;
            marks.iter().find(is_own).map(|mark| mark.at)
        };
        failover.learned = first(&marks.learned);
        failover.answered = first(&marks.answered);
        failover.advanced = first(&marks.advanced);
        failover.in_order()
    }

    /// Clamps each timestamp to the next step's: an earlier step must have finished by then, even
    /// if it was observed later.
    fn in_order(mut self) -> Failover {
        let mut latest = self.answered;
        for instant in [&mut self.learned, &mut self.known, &mut self.elected, &mut self.decided] {
            *instant = instant.map(|at| latest.map_or(at, |latest| at.min(latest)));
            latest = instant.or(latest);
        }
        self.decided = self.decided.map(|decided| decided.max(self.injected));
        self
    }
}

fn is_end_of(lost: BrokerId, ruling: Ruling) -> bool {
    match ruling {
        Ruling::Fenced(broker) | Ruling::Relieved(broker) => broker == lost,
        Ruling::NoLeader | Ruling::Leader { .. } => true,
        Ruling::Unfenced(_) => false,
    }
}

/// A named interval of a [`Failover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interval {
    /// From the loss of the leader until the controller fenced it, or replaced it without fencing.
    Detection,
    /// From when the controller fenced or replaced the lost leader until the next leader's election
    /// was committed.
    Election,
    /// From the election until the next leader learned of it.
    Propagation,
    /// From when the next leader learned of its election until the producer did.
    Client,
    /// From when the producer learned of the new leader until its first acknowledgement.
    Answer,
    /// From the loss of the leader until the next leader's election was committed.
    LeaderElected,
    /// From the loss of the leader until the first acknowledgement by the next.
    Acknowledged,
    /// From the loss of the leader until the high watermark advanced again.
    HighWatermarkMoved,
    /// From the fencing until every partition that the broker led had another leader, or none.
    AllElected,
}

impl Interval {
    /// All intervals: first the consecutive parts of [`Interval::Acknowledged`], then the totals
    /// since the loss of the leader, and last `AllElected`, which covers all partitions that the
    /// lost broker led.
    pub const ALL: [Interval; 9] = [
        Interval::Detection,
        Interval::Election,
        Interval::Propagation,
        Interval::Client,
        Interval::Answer,
        Interval::LeaderElected,
        Interval::Acknowledged,
        Interval::HighWatermarkMoved,
        Interval::AllElected,
    ];

    /// The name used in results.
    pub fn name(self) -> &'static str {
        match self {
            Interval::Detection => "detection",
            Interval::Election => "election",
            Interval::Propagation => "propagation",
            Interval::Client => "client",
            Interval::Answer => "answer",
            Interval::LeaderElected => "leader_elected",
            Interval::Acknowledged => "acknowledged",
            Interval::HighWatermarkMoved => "high_watermark_moved",
            Interval::AllElected => "all_elected",
        }
    }

    /// Describes the interval.
    pub fn meaning(self) -> &'static str {
        match self {
            Interval::Detection => {
                "the leader was lost → the controller recorded that it is fenced or replaced (to \
                 the millisecond)"
            }
            Interval::Election => "→ the next leader was committed and an observer had read it",
            Interval::Propagation => "→ the next leader's own metadata named it",
            Interval::Client => "→ the producer's metadata named it",
            Interval::Answer => "→ the producer read its first acknowledgement",
            Interval::LeaderElected => "E1: the leader was lost → the next one was committed",
            Interval::Acknowledged => {
                "the leader was lost → the first acknowledgement by the next: E2 under acks=1, E3 \
                 under acks=all"
            }
            Interval::HighWatermarkMoved => {
                "E3: the leader was lost → a consumer saw the high watermark move under the next"
            }
            Interval::AllElected => {
                "the controller recorded that the leader is fenced → that broker leads no \
                 partition of the cluster any more"
            }
        }
    }

    /// Returns the length of this interval in `failover`, or `None` if one of its ends was not
    /// observed.
    pub fn of(self, failover: &Failover) -> Option<Duration> {
        let f = failover;
        let lost = Some(f.injected);
        let (from, to) = match self {
            Interval::Detection => (lost, f.decided),
            Interval::Election => (f.decided, f.elected),
            Interval::Propagation => (f.elected, f.known),
            Interval::Client => (f.known, f.learned),
            Interval::Answer => (f.learned, f.answered),
            Interval::LeaderElected => (lost, f.elected),
            Interval::Acknowledged => (lost, f.answered),
            Interval::HighWatermarkMoved => (lost, f.advanced),
            Interval::AllElected => (f.decided, f.relieved),
        };
        Some(to?.since(from?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: BrokerId = BrokerId(1);
    const NEXT: BrokerId = BrokerId(2);

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime(ms * 1_000_000)
    }

    fn decision(decided_ms: u64, seen_ms: u64, what: Ruling) -> Decision {
        Decision { decided: at(decided_ms), seen: at(seen_ms), what }
    }

    fn leader(broker: BrokerId, from: Successor, known_ms: u64) -> Ruling {
        Ruling::Leader { broker, from, known: Some(at(known_ms)) }
    }

    fn mark(ms: u64, leader: BrokerId) -> Mark {
        Mark { at: at(ms), leader }
    }

    fn ms(failover: &Failover, interval: Interval) -> Option<u128> {
        interval.of(failover).map(|took| took.as_millis())
    }

    #[test]
    fn the_parts_add_up_to_the_first_acknowledgement() {
        let decisions = [
            decision(50, 51, leader(OLD, Successor::Isr, 51)),
            decision(1_100, 1_103, Ruling::Fenced(OLD)),
            decision(1_100, 1_103, leader(NEXT, Successor::Isr, 1_105)),
            decision(1_100, 1_109, Ruling::Relieved(OLD)),
        ];
        let marks = Marks {
            learned: vec![mark(60, OLD), mark(1_110, NEXT)],
            answered: vec![mark(61, OLD), mark(1_112, NEXT)],
            advanced: vec![mark(62, OLD), mark(1_115, NEXT)],
        };
        let failover = Failover::trace(OLD, at(100), at(5_000), &decisions, &marks);
        assert_eq!(failover.successor, Some((NEXT, Successor::Isr)));
        let took = Interval::ALL.map(|interval| ms(&failover, interval));
        let expected = [1_000, 3, 2, 5, 2, 1_003, 1_012, 1_015, 9];
        assert_eq!(took, expected.map(Some));
    }

    #[test]
    fn without_a_log_of_decisions_clients_tell_how_long_nobody_answered() {
        let marks = Marks {
            learned: vec![mark(60, OLD), mark(1_110, NEXT)],
            answered: vec![mark(61, OLD), mark(150, OLD), mark(1_112, NEXT)],
            advanced: Vec::new(),
        };
        let failover = Failover::trace(OLD, at(100), at(5_000), &[], &marks);
        assert_eq!(ms(&failover, Interval::Acknowledged), Some(1_012));
        assert_eq!(ms(&failover, Interval::Answer), Some(2));
        assert_eq!((failover.successor, ms(&failover, Interval::Detection)), (None, None));
    }

    #[test]
    fn what_comes_after_the_next_loss_is_not_this_one_s() {
        let decisions = [decision(1_000, 1_001, Ruling::Fenced(OLD))];
        let marks = Marks { learned: vec![mark(3_000, NEXT)], ..Marks::default() };
        let failover = Failover::trace(OLD, at(100), at(2_000), &decisions, &marks);
        assert_eq!(failover.successor, None);
        assert_eq!(ms(&failover, Interval::Detection), Some(900));
        assert_eq!(ms(&failover, Interval::LeaderElected), None);
        assert_eq!(ms(&failover, Interval::Acknowledged), None);
    }

    #[test]
    fn an_observer_that_was_late_takes_no_time_from_nobody() {
        let decisions = [
            decision(1_000, 1_020, Ruling::Fenced(OLD)),
            decision(1_000, 1_020, leader(NEXT, Successor::Elr, 1_030)),
        ];
        let marks = Marks {
            learned: vec![mark(1_010, NEXT)],
            answered: vec![mark(1_012, NEXT)],
            advanced: Vec::new(),
        };
        let failover = Failover::trace(OLD, at(0), at(9_000), &decisions, &marks);
        let parts = Interval::ALL.map(|interval| ms(&failover, interval));
        assert_eq!(parts[..7], [1_000, 10, 0, 0, 2, 1_010, 1_012].map(Some));
        assert_eq!(parts[7..], [None, None]);
    }

    #[test]
    fn another_broker_s_fencing_ends_nothing() {
        let decisions = [
            decision(500, 501, Ruling::Fenced(BrokerId(3))),
            decision(1_000, 1_001, Ruling::NoLeader),
            decision(4_000, 4_001, leader(OLD, Successor::Unclean, 4_002)),
        ];
        let failover = Failover::trace(OLD, at(0), at(9_000), &decisions, &Marks::default());
        assert_eq!(ms(&failover, Interval::Detection), Some(1_000));
        assert_eq!(ms(&failover, Interval::LeaderElected), Some(4_001));
        assert_eq!(failover.successor, Some((OLD, Successor::Unclean)));
    }
}
