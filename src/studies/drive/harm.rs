//! Defines the signs that a load is harming a cluster's other clients, and how long each must last
//! before the load is stopped.
//!
//! These rules do no I/O. Times are in seconds. A backlog is in seconds of load, that is, its size
//! divided by the load's rate.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::harness::runner::session::Cutoff;
use crate::studies::shared::judge::BACKLOG_S_MIN;
use crate::studies::shared::questions::counted;

/// The load stops once a broker has ignored this many new connections, while answering an old one,
/// since it last answered a new one. One is not enough, because a pause may end just as a new
/// connection times out.
const SHUT_OUT_TIMES: u32 = 2;
/// The seconds for which a broker may be unresponsive before the load is stopped. A single shorter
/// pause must not end a load. A capacity search waits equally long before it calls a load
/// overloaded.
const SILENCE_S: f64 = 5.0;
/// The replication backlog, in seconds of load, from which the load may be stopped. This is twice
/// the backlog that a verdict attributes to a temporary stall.
pub(super) const BACKLOG_S: f64 = 2.0 * BACKLOG_S_MIN;
/// The seconds over which the followers' lag must grow before the load is stopped. A high watermark
/// advances by whole fetches, so the lag fluctuates over shorter times.
const LAG_WINDOW_S: f64 = 3.0;
/// The seconds that the cluster may need after the end of a workload's load to acknowledge and
/// replicate it. Kafka's followers may take over a second to begin fetching a new topic.
const CATCH_UP_S: f64 = 2.0;
/// Two loads that were not caught up in time count as one overload if they are at most this many
/// seconds apart. Lighter cells may run between them.
const OVERLOAD_GAP_S: f64 = 30.0;
/// Throttling counts as continuous across a gap of this many seconds, in which a workload sets up
/// its next load.
const THROTTLE_GAP_S: f64 = 2.0;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Sign {
    /// The broker answered on existing connections, but not on new ones.
    ShutOut {
        /// The broker's id.
        broker: i32,
    },
    Silent {
        /// The broker's id.
        broker: i32,
    },
    UnderReplicated {
        /// The number of partitions that are affected.
        partitions: usize,
    },
    /// This leader's high watermarks fell further and further behind the offsets that it had
    /// acknowledged.
    FollowersBehind {
        /// The broker's id.
        broker: i32,
        /// The backlog, in seconds of load.
        seconds: f64,
    },
    /// A quota throttled the load enough to decide the verdict, and other clients may share that
    /// quota.
    Throttled,
    /// The cluster's acknowledgements fell this far behind a workload's schedule. A verdict judges
    /// such a backlog instead, so this sign is never stored.
    #[serde(skip)]
    BehindSchedule {
        /// The backlog, in seconds of load.
        seconds: f64,
    },
    /// Another producer wrote to the existing topic.
    ForeignRecord {
        /// The partition's index.
        partition: i32,
    },
    /// Another run, or another process of this one (`--share`), has found that someone else writes
    /// to the topic.
    SharedTopic,
    /// One more batch could have made retention delete an application's records from this partition.
    NoRoom {
        /// The partition's index.
        partition: i32,
        /// The topic's `retention.bytes`.
        retention_bytes: u64,
    },
    /// This process (`--share`) had sent as much to the partition as `retention.bytes` allows without
    /// knowing who wrote the records before.
    UncheckedRecords {
        /// The partition's index.
        partition: i32,
        /// The topic's `retention.bytes`.
        retention_bytes: u64,
    },
    /// The topic was deleted during the load, and may have been created again.
    TopicDeleted,
    /// This number of the existing topic's partitions lack a leader or a full ISR.
    OutOfSync {
        /// The number of partitions that are affected.
        partitions: usize,
    },
    /// The advertised address of `broker` leads to a different broker, or to one that does not know
    /// the topic.
    Misrouted {
        /// The broker's id.
        broker: i32,
        /// The id of the broker that answered instead; null if it is not known.
        reached: Option<i32>,
    },
}

impl fmt::Display for Sign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sign::ShutOut { broker } => write!(f, "broker {broker} answered no new connection"),
            Sign::Silent { broker } => write!(f, "broker {broker} did not respond"),
            Sign::UnderReplicated { partitions } => write!(
                f,
                "{} of other topics became under-replicated",
                counted(*partitions, "partition")
            ),
            Sign::FollowersBehind { broker, seconds } => {
                write!(f, "the followers of broker {broker} fell {seconds:.1} s behind")
            }
            Sign::Throttled => {
                f.write_str("a quota throttled the load, and other clients may share that quota")
            }
            Sign::BehindSchedule { seconds } => {
                write!(f, "the cluster fell {seconds:.1} s behind the load")
            }
            Sign::ForeignRecord { partition } => {
                write!(f, "a record that is not ackmark's arrived in partition {partition}")
            }
            Sign::SharedTopic => f.write_str(
                "another share or run found records in the topic that are not ackmark's",
            ),
            Sign::NoRoom { partition, retention_bytes } => write!(
                f,
                "partition {partition} has no more room under retention.bytes={retention_bytes}, so \
                 further records could evict an application's"
            ),
            Sign::UncheckedRecords { partition, retention_bytes } => write!(
                f,
                "no share checked partition {partition} for an application's records in time, and \
                 under retention.bytes={retention_bytes} further records could evict them"
            ),
            Sign::TopicDeleted => f.write_str("the topic was deleted during the run"),
            Sign::OutOfSync { partitions } => {
                write!(
                    f,
                    "the topic lacks a leader or a full ISR in {}",
                    counted(*partitions, "partition")
                )
            }
            Sign::Misrouted { broker, reached: None } => {
                write!(
                    f,
                    "the address that broker {broker} advertises seems to lead to another cluster"
                )
            }
            Sign::Misrouted { broker, reached: Some(reached) } => {
                write!(f, "the address that broker {broker} advertises leads to broker {reached}")
            }
        }
    }
}

impl Sign {
    pub(crate) fn advice(&self) -> String {
        match self {
            Sign::ShutOut { broker } => {
                format!("raise max.connections on broker {broker}, or use fewer --producers")
            }
            Sign::Silent { broker } => {
                format!("read the log of broker {broker}, and repeat once it is healthy")
            }
            Sign::UnderReplicated { .. } | Sign::OutOfSync { .. } => {
                "find the broker that left the ISRs, and repeat once it is back".to_owned()
            }
            Sign::FollowersBehind { .. } => {
                "check the network between the brokers, and num.replica.fetchers".to_owned()
            }
            Sign::Throttled => "raise this client's quota".to_owned(),
            Sign::BehindSchedule { .. } => "lower the rate".to_owned(),
            Sign::NoRoom { .. } => {
                "lower --max-write, have retention.bytes raised, or name a topic that is only for \
                 load tests and leave out --mix-records"
                    .to_owned()
            }
            Sign::UncheckedRecords { .. } => {
                "repeat all shares; if no share or broker paused, have retention.bytes raised"
                    .to_owned()
            }
            Sign::TopicDeleted => "find out who deleted the topic, and repeat".to_owned(),
            Sign::ForeignRecord { .. } | Sign::SharedTopic => {
                "find out who else uses the topic, and name one that is only for load tests"
                    .to_owned()
            }
            Sign::Misrouted { .. } => {
                "run ackmark where the advertised.listeners lead to their brokers".to_owned()
            }
        }
    }

    /// Returns whether this reason for stopping also rules out every later load, however light.
    pub(crate) fn is_final(&self) -> bool {
        matches!(
            self,
            Sign::ForeignRecord { .. }
                | Sign::SharedTopic
                | Sign::NoRoom { .. }
                | Sign::UncheckedRecords { .. }
                | Sign::TopicDeleted
        )
    }

    /// Returns the seconds before the load was stopped during which a temporary disturbance may
    /// have delayed it. Returns `None` if the reason for the stop is itself a backlog.
    pub(crate) fn disturbed_s(&self) -> Option<f64> {
        match self {
            Sign::FollowersBehind { .. } | Sign::Throttled | Sign::BehindSchedule { .. } => None,
            // Add time for the last connection attempts, which may time out after `SILENCE_S` has
            // passed.
            _ => Some(SILENCE_S + 3.0),
        }
    }
}

/// The outcome of opening a new connection to a broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ConnectOutcome {
    Answered,
    /// The new connection got no response, although an existing connection did.
    ShutOut,
    Silent,
}

#[derive(Debug, Default)]
pub(crate) struct Harm {
    brokers: BTreeMap<i32, BrokerState>,
    was_under_replicated: bool,
    overload: Episode,
    throttling: Episode,
}

/// The times of the first and the latest reading at which a recurring condition held.
#[derive(Debug, Default)]
struct Episode(Option<(f64, f64)>);

impl Episode {
    /// Notes that the condition holds, and returns whether it has recurred for `LAG_WINDOW_S`
    /// without a gap of more than `gap_s`.
    fn extend(&mut self, now_s: f64, gap_s: f64) -> bool {
        let ongoing = self.0.filter(|(_, latest_s)| now_s - latest_s <= gap_s);
        let first_s = ongoing.map_or(now_s, |(first_s, _)| first_s);
        self.0 = Some((first_s, now_s));
        now_s - first_s >= LAG_WINDOW_S
    }
}

#[derive(Debug, Default)]
struct BrokerState {
    answered_at_s: f64,
    shut_out: u32,
    is_unanswered: bool,
    /// The recent readings of the lag, as pairs of time and lag, since it reached `BACKLOG_S`.
    /// Those from before the last `LAG_WINDOW_S` are dropped, except one.
    lags: VecDeque<(f64, f64)>,
}

impl Harm {
    pub(crate) fn on_connect(
        &mut self,
        now_s: f64,
        broker: i32,
        knock: ConnectOutcome,
    ) -> Option<Sign> {
        let state = self.brokers.entry(broker).or_default();
        state.is_unanswered = knock != ConnectOutcome::Answered;
        match knock {
            ConnectOutcome::Answered => (state.shut_out, state.answered_at_s) = (0, now_s),
            ConnectOutcome::ShutOut => state.shut_out += 1,
            // Keep the count: a paused broker gives no evidence that it accepts connections again.
            ConnectOutcome::Silent => {}
        }
        if state.shut_out >= SHUT_OUT_TIMES {
            return Some(Sign::ShutOut { broker });
        }
        (now_s - state.answered_at_s > SILENCE_S).then_some(Sign::Silent { broker })
    }

    /// Takes a reading of the followers' lag, and returns a reason to stop the load if the lag has
    /// kept growing. `seconds` is how far the high watermarks of `broker` are behind its
    /// acknowledgements.
    pub(crate) fn on_lag(&mut self, now_s: f64, broker: i32, seconds: f64) -> Option<Sign> {
        // A paused follower also holds back the high watermarks. Ignore the lag while a broker is
        // unresponsive, since the load is stopped anyway if that lasts for `SILENCE_S`.
        let is_one_paused = self.is_one_paused();
        let lags = &mut self.brokers.entry(broker).or_default().lags;
        if seconds < BACKLOG_S || is_one_paused {
            lags.clear();
            return None;
        }
        lags.push_back((now_s, seconds));
        let before = lags.iter().rposition(|(at_s, _)| now_s - at_s >= LAG_WINDOW_S)?;
        lags.drain(..before);
        let is_longest = lags.iter().rev().skip(1).all(|(_, earlier)| seconds > *earlier);
        is_longest.then_some(Sign::FollowersBehind { broker, seconds })
    }

    fn is_one_paused(&self) -> bool {
        self.brokers.values().any(|state| state.is_unanswered)
    }

    /// Takes a reading that one of a workload's loads is not yet acknowledged or replicated,
    /// `seconds` after its end. Returns whether the workload must stop, because that lasts or recurs.
    ///
    /// A workload's loads may each be too short for a backlog to grow for `LAG_WINDOW_S`.
    pub(crate) fn on_overdue(&mut self, now_s: f64, seconds: f64) -> bool {
        seconds > CATCH_UP_S && !self.is_one_paused() && self.overload.extend(now_s, OVERLOAD_GAP_S)
    }

    /// Takes a reading that a quota throttles a workload, and returns a reason to stop it if that
    /// lasts. A short load, or one without a schedule, exhausts a quota without falling far behind.
    pub(crate) fn on_throttled(&mut self, now_s: f64) -> Option<Sign> {
        self.throttling.extend(now_s, THROTTLE_GAP_S).then_some(Sign::Throttled)
    }

    /// Returns a reason to stop the load once two consecutive readings show under-replicated
    /// `partitions`. One reading is not enough, because brokers learn of a change at different
    /// times.
    pub(crate) fn on_under_replicated(&mut self, partitions: usize) -> Option<Sign> {
        let was_before = std::mem::replace(&mut self.was_under_replicated, partitions > 0);
        (was_before && partitions > 0).then_some(Sign::UnderReplicated { partitions })
    }
}

/// Returns a reason to stop the load if a throttled client is more than `BACKLOG_S` behind, beyond
/// its p99 limit. A quota is most generous at first, so such a client will not catch up.
pub(crate) fn on_throttle(behind_s: f64, p99_limit_s: f64) -> Option<Sign> {
    (behind_s > BACKLOG_S + p99_limit_s).then_some(Sign::Throttled)
}

/// Returns a reason to stop a workload whose load of `duration` is so far behind its schedule that a
/// verdict's load would be abandoned.
pub(crate) fn on_backlog(behind_s: f64, duration: Duration) -> Option<Sign> {
    let cutoff = Cutoff { stall_max: Duration::ZERO };
    (behind_s > cutoff.backlog_max(duration).as_secs_f64())
        .then_some(Sign::BehindSchedule { seconds: behind_s })
}

/// The ISR size of each partition of the cluster's other topics, when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct IsrBaseline(BTreeMap<(String, i32), usize>);

impl IsrBaseline {
    /// Returns whether a partition is under-replicated and its ISR is smaller than when it was
    /// first seen. A reassignment does not count, because it adds replicas but removes none from
    /// the ISR.
    pub(crate) fn has_shrunk(
        &mut self,
        topic: &str,
        partition: i32,
        in_sync: usize,
        replicas: usize,
    ) -> bool {
        let before = *self.0.entry((topic.to_owned(), partition)).or_insert(in_sync);
        in_sync < before.min(replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the time at which `read` first gives a reason to stop, with a reading every half
    /// second.
    fn stops_at(read: impl Fn(&mut Harm, f64) -> Option<Sign>) -> Option<f64> {
        let mut harm = Harm::default();
        (0..120).map(|tick| f64::from(tick) / 2.0).find(|now_s| read(&mut harm, *now_s).is_some())
    }

    #[test]
    fn a_pause_ends_no_load_but_a_long_silence_and_a_full_listener_do() {
        let with = |knock, length_s: f64| {
            stops_at(|harm, now_s| {
                let is_during = (10.0..10.0 + length_s).contains(&now_s);
                harm.on_connect(now_s, 1, if is_during { knock } else { ConnectOutcome::Answered })
            })
        };
        assert_eq!(with(ConnectOutcome::Silent, 4.0), None);
        assert_eq!(with(ConnectOutcome::Silent, 30.0), Some(15.0));
        assert_eq!(with(ConnectOutcome::ShutOut, 0.5), None);
        assert_eq!(with(ConnectOutcome::ShutOut, 30.0), Some(10.5));
    }

    #[test]
    fn only_an_answered_connection_clears_one_that_was_shut_out() {
        for (between, expected) in [
            (ConnectOutcome::Silent, Some(Sign::ShutOut { broker: 1 })),
            (ConnectOutcome::Answered, None),
        ] {
            let mut harm = Harm::default();
            assert_eq!(harm.on_connect(1.0, 1, ConnectOutcome::ShutOut), None);
            assert_eq!(harm.on_connect(2.0, 1, between), None);
            assert_eq!(harm.on_connect(3.0, 1, ConnectOutcome::ShutOut), expected);
        }
    }

    #[test]
    fn only_a_lag_that_goes_on_growing_ends_a_load() {
        let with = |lag: fn(f64) -> f64| stops_at(|harm, now_s| harm.on_lag(now_s, 1, lag(now_s)));
        assert_eq!(with(|now_s| now_s / 2.0), Some(5.0));
        assert_eq!(with(|now_s| now_s % 3.0), None);
        assert_eq!(with(|now_s| 20.0 - now_s), None);
        assert_eq!(with(|_| 2.0), None);
    }

    #[test]
    fn a_workload_stops_if_loads_are_overdue_for_long_or_repeatedly_but_not_once() {
        // A load ends every `period_s`, and the cluster needs another `needed_s` for it.
        let with = |period_s: f64, needed_s: f64| {
            stops_at(|harm, now_s| {
                let seconds = now_s % period_s;
                (seconds < needed_s && harm.on_overdue(now_s, seconds)).then_some(Sign::Throttled)
            })
        };
        assert_eq!(with(6.0, 2.0), None);
        assert_eq!(with(40.0, 4.0), None);
        assert_eq!(with(6.0, 4.0), Some(8.5));
        assert_eq!(with(40.0, 20.0), Some(5.5));
    }

    #[test]
    fn only_lasting_throttling_stops_a_workload() {
        let with = |is_throttled: fn(f64) -> bool| {
            stops_at(|harm, now_s| is_throttled(now_s).then(|| harm.on_throttled(now_s))?)
        };
        assert_eq!(with(|now_s| now_s % 10.0 < 2.0), None);
        assert_eq!(with(|now_s| now_s % 2.0 < 1.0), Some(4.0));
    }

    #[test]
    fn neither_an_old_gap_nor_a_reassignment_is_newly_under_replicated() {
        let mut baseline = IsrBaseline::default();
        for (in_sync, replicas, expected) in
            [(2, 3, false), (2, 6, false), (1, 1, false), (1, 3, true)]
        {
            assert_eq!(baseline.has_shrunk("t", 0, in_sync, replicas), expected);
        }
    }
}
