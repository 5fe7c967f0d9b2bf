//! The revision of the method that measured a result. Only results of one revision are judged
//! against each other.
//!
//! A release raises a method's revision if it changes the generated load or the way of measuring. A
//! change in the speed of ackmark's brokers raises none, since a history is meant to show it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A way of measuring that has its own revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    /// A workload on a cluster that ackmark started.
    Run,
    /// A survey without `--need`.
    Survey,
    /// A verdict or a capacity search on a cluster that ackmark started.
    Verdict,
    /// Any load on a cluster that ackmark did not start.
    Drive,
    /// The outages of `isr-cost`.
    IsrCost,
}

impl Method {
    /// Returns the revision of this method that this build measures with. To raise one, also list
    /// the settings that it changes in `REVISED`.
    pub const fn current(self) -> Revision {
        let number = match self {
            Method::Run => 2,
            Method::IsrCost => 3,
            Method::Survey => 5,
            Method::Verdict | Method::Drive => 6,
        };
        Revision { method: self, number }
    }

    fn name(self) -> &'static str {
        match self {
            Method::Run => "run",
            Method::Survey => "survey",
            Method::Verdict => "verdict",
            Method::Drive => "drive",
            Method::IsrCost => "isr-cost",
        }
    }
}

/// The method that measured a result, and its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Revision {
    /// The way of measuring.
    pub method: Method,
    /// The method's revision, which counts from 1.
    pub number: u32,
}

/// How a revision changed the settings of an unchanged command.
enum Change {
    /// The command derives these settings differently, so they may have any new value.
    Derived(&'static [&'static str]),
    /// The setting `key` went from one value to another. `None` stands for any value.
    Value { key: &'static str, from: Option<&'static str>, to: Option<&'static str> },
}

impl Change {
    const fn to(key: &'static str, to: &'static str) -> Change {
        Change::Value { key, from: None, to: Some(to) }
    }

    const fn between(key: &'static str, from: &'static str, to: &'static str) -> Change {
        Change::Value { key, from: Some(from), to: Some(to) }
    }
}

/// The revisions that gave an unchanged command other workloads, with no cell of the earlier ones.
const REPLACED: [(Method, u32); 1] = [(Method::Survey, 5)];

/// The settings that a survey or a verdict derives from its budget, the free space and the CPUs.
const SIZES: [&str; 9] = [
    "load.duration",
    "load.duration_max",
    "load.steady_round",
    "load.warmup",
    "load.threads",
    "cluster.segment_bytes",
    "cluster.retention_bytes",
    "cluster.memory_bytes_max",
    "cluster.message_bytes_max",
];

/// The settings that the short outages of `isr-cost` derive from their length.
const TIMEOUTS: [&str; 7] = [
    "load.duration",
    "load.warmup",
    "cluster.replica_lag_time_max",
    "cluster.replica_fetch_wait_max",
    "cluster.replica_fetch_backoff",
    "cluster.session_timeout",
    "cluster.heartbeat_interval",
];

/// The settings that each revision changed. Any other difference between two runs is the user's.
const REVISED: &[(Method, u32, Change)] = &[
    (Method::Survey, 5, Change::Derived(&SIZES)),
    (Method::Survey, 5, Change::Derived(&["load.linger"])),
    (Method::Verdict, 6, Change::Derived(&SIZES)),
    // A local verdict got the survey's topic and the Java client's defaults.
    (Method::Verdict, 6, Change::to("matrix.partitions", "[24]")),
    (Method::Verdict, 6, Change::to("--partitions", "24")),
    (Method::Verdict, 6, Change::to("load.partitioner", "key-random")),
    (Method::Verdict, 6, Change::between("load.batch_bytes", "524288", "16384")),
    (Method::Verdict, 6, Change::between("load.buffer_bytes", "1073741824", "33554432")),
    (Method::Verdict, 6, Change::between("load.in_flight_max", "256", "5")),
    (Method::Verdict, 6, Change::to("load.linger", "5ms")),
    (Method::Verdict, 6, Change::to("load.retry", "until-acknowledged")),
    (Method::Verdict, 6, Change::to("matrix.idempotent", "[true]")),
    (Method::Verdict, 6, Change::Value { key: "load.producers", from: Some("0"), to: None }),
    // A verdict's chosen threads are left out of its settings, which reads as the default.
    (Method::Drive, 6, Change::to("load.threads", "1")),
    (Method::Drive, 6, Change::Value { key: "load.consumers", from: Some("1"), to: None }),
    (Method::Drive, 6, Change::between("load.in_flight_max", "256", "5")),
    (Method::IsrCost, 3, Change::Derived(&TIMEOUTS)),
];

impl Revision {
    /// Returns whether a revision after this one, up to `later`, changed the setting `key` from the
    /// value `before` to `after`. The key may have a prefix that names a part or an incident.
    pub(crate) fn explains(self, later: Revision, key: &str, before: &str, after: &str) -> bool {
        let is_key = |name: &str| {
            key.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with(['.', ' ']))
        };
        let mut between =
            REVISED.iter().filter(|(method, number, _)| self.passes(later, *method, *number));
        between.any(|(.., change)| match *change {
            Change::Derived(keys) => keys.iter().any(|name| is_key(name)),
            Change::Value { key, from, to } => {
                is_key(key)
                    && from.is_none_or(|from| from == before)
                    && to.is_none_or(|to| to == after)
            }
        })
    }

    /// Returns whether a revision after this one, up to `later`, replaced all of the command's cells.
    pub(crate) fn is_replaced_by(self, later: Revision) -> bool {
        REPLACED.iter().any(|(method, number)| self.passes(later, *method, *number))
    }

    /// Returns whether revision `number` of `method` comes after this one, and not after `later`.
    fn passes(self, later: Revision, method: Method, number: u32) -> bool {
        [self.method, later.method] == [method; 2] && self.number < number && number <= later.number
    }

    /// Returns whether `other` is another revision of the same method. Results of different methods
    /// differ in their cluster or their cells, and are told apart by those.
    pub(crate) fn differs_from(self, other: Revision) -> bool {
        self.method == other.method && self.number != other.number
    }

    /// Describes the change to `later`, if that [differs](Revision::differs_from) from this one.
    pub(crate) fn change_to(self, later: Revision) -> Option<String> {
        self.differs_from(later)
            .then(|| format!("the method of measuring was {self} and is {later}"))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} revision {}", self.method.name(), self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_explains_only_its_own_changes_and_only_once() {
        let drive = |number| Revision { method: Method::Drive, number };
        let window = "load.in_flight_max";
        for (from, to, key, after, is_explained) in [
            (5, 6, window, "5", true),
            (1, 9, "part.large.load.in_flight_max", "5", true),
            (5, 6, "load.threads", "1", true),
            (5, 6, "load.threads", "7", false),
            (5, 6, window, "100", false),
            (5, 6, "load.duration", "5", false),
            (5, 6, "payload.threads", "1", false),
            (6, 7, window, "5", false),
            (4, 5, window, "5", false),
            (6, 6, window, "5", false),
        ] {
            let found = drive(from).explains(drive(to), key, "256", after);
            assert_eq!(found, is_explained, "{from} to {to}: {key} = {after}");
        }
        assert!(!drive(5).explains(Method::Verdict.current(), "load.threads", "2", "1"));
    }

    #[test]
    fn no_change_belongs_to_a_future_revision() {
        assert!(REVISED.iter().all(|(method, number, _)| *number <= method.current().number));
    }
}
