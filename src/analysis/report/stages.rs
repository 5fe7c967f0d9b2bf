//! Gives each latency stage a short label and a kind of work, for reports.

use crate::analysis::results::schema::Cell;

/// What a stage's time is spent on, coarsely: few enough kinds for a colour each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Time in the load generator: schedule lag, linger, or waiting for the in-flight window.
    Driver,
    /// Time for transferring bytes between processes.
    Network,
    /// A broker's own work.
    Broker,
    /// Waiting for another replica's progress.
    Waiting,
    /// Time for the disk writes and syncs that the durability mode requires.
    Disk,
}

impl Kind {
    /// All kinds, in the order in which a batch first meets them.
    pub const ALL: [Kind; 5] =
        [Kind::Driver, Kind::Network, Kind::Broker, Kind::Waiting, Kind::Disk];

    /// Returns the kind's display name.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Driver => "driver",
            Kind::Network => "network",
            Kind::Broker => "broker CPU",
            Kind::Waiting => "waiting",
            Kind::Disk => "disk",
        }
    }
}

/// For each stage: its name in results, its short label and its kind.
const STAGES: [(&str, &str, Kind); 16] = [
    ("linger", "linger", Kind::Driver),
    ("schedule_lag", "schedule lag", Kind::Driver),
    ("send", "send", Kind::Network),
    ("validate", "validate", Kind::Broker),
    ("append", "append", Kind::Broker),
    ("leader_sync", "leader sync", Kind::Disk),
    ("follower_fetch_wait", "fetch wait", Kind::Waiting),
    ("follower_fetch_transfer", "to follower", Kind::Network),
    ("follower_append", "follower append", Kind::Broker),
    ("follower_sync", "follower sync", Kind::Disk),
    ("acknowledge_transfer", "from follower", Kind::Network),
    ("follower_round", "follower round", Kind::Waiting),
    ("high_watermark_wait", "HW wait", Kind::Waiting),
    ("response", "response", Kind::Broker),
    ("return", "return", Kind::Network),
    ("event_loop_stall", "loop stall", Kind::Broker),
];

/// Returns the short label of `stage`. An unknown stage, such as one of a later release, is
/// labelled with its name.
pub fn label(stage: &str) -> &str {
    STAGES.iter().find(|(name, _, _)| *name == stage).map_or(stage, |(_, label, _)| label)
}

/// Returns the largest possible error of `stage` in nanoseconds, if its start and end were timed by
/// the clocks of two hosts.
pub fn uncertainty_ns(cell: &Cell, stage: &str) -> Option<u64> {
    cell.stages.iter().find(|known| known.name == stage)?.uncertainty_ns
}

/// Returns the kind of `stage`. An unknown stage, such as one of a later release, counts as
/// waiting.
pub fn kind(stage: &str) -> Kind {
    STAGES.iter().find(|(name, _, _)| *name == stage).map_or(Kind::Waiting, |(_, _, kind)| *kind)
}
