//! Defines the workloads of a verdict, as files that `ackmark run` accepts.

mod file;

use std::time::Duration;

use super::judge::BACKLOG_S_MIN;
use super::need::Need;
use super::stored::Record;
use super::system::System;
use crate::harness::runner::session::{Cutoff, Method};
use crate::kafka::types::DurabilityMode::{
    self, Direct, DirectDsync, DirectFsync, Fsync, PageCache,
};

/// The modes that `--durability` may name.
pub(crate) const ALL_MODES: [DurabilityMode; 5] =
    [PageCache, Fsync, Direct, DirectFsync, DirectDsync];
/// The block size in bytes. A write that reaches the device is padded by, or rewrites, up to this
/// much.
pub(crate) const BLOCK_BYTES: f64 = 4096.0;

/// Returns the mode that results call `name`, if a survey can measure it.
pub(crate) fn mode_named(name: &str) -> Option<DurabilityMode> {
    ALL_MODES.into_iter().find(|mode| mode.name() == name)
}

/// One workload of a verdict. Each has one long, continuous run for each durability mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// The required load.
    Need,
    /// The required load once more, with the modes in the reverse order.
    Again,
    /// The required load on ackmark's own brokers, for comparison with a verdict on Kafka.
    Control,
    /// After a failed verdict, the required load on ackmark's brokers under the preset `fast`.
    /// `Lowered` tries a lighter load than the required one.
    Fast,
    Lowered,
}

/// The facts that a workload depends on, in addition to the `Record`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Site {
    /// The free space in the fullest data directory.
    pub(crate) free_bytes: u64,
    pub(crate) memory_bytes: u64,
    /// The measured length of each run, in seconds.
    pub(crate) run_s: f64,
}

impl Part {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::Need => System::Ackmark.profile().workload_name,
            Part::Again => "survey-need-again",
            Part::Control => "survey-control",
            Part::Fast => "survey-fast",
            Part::Lowered => "survey-lowered",
        }
    }

    pub(crate) fn name_in(self, record: &Record) -> &'static str {
        if self == Part::Need { record.profile().workload_name } else { self.name() }
    }

    /// Returns the latency limit against which the client counts each broker's late records.
    /// Returns `None` for ackmark's own brokers, and for parts other than `Need`.
    pub(crate) fn late_limit(self, record: &Record) -> Option<Duration> {
        let limit_s = record.need.as_ref()?.limit_ms().map_or(BACKLOG_S_MIN, |ms| ms / 1e3);
        let is_of_client = self == Part::Need && !record.profile().has_own_brokers;
        is_of_client.then(|| Duration::from_secs_f64(limit_s))
    }

    pub(crate) fn method(self) -> Method {
        Method {
            warms_topics: true,
            cutoff: Some(Cutoff { stall_max: Duration::ZERO }),
            keeps_partial: matches!(self, Part::Need | Part::Control),
            ..Method::default()
        }
    }

    /// Returns the durability modes of `need`, in the order in which this workload runs them.
    pub(crate) fn modes(self, need: &Need) -> Vec<DurabilityMode> {
        let mut modes = ALL_MODES.to_vec();
        modes.retain(|mode| need.is_decided_by(mode.name()));
        if self == Part::Again {
            modes.reverse();
        }
        modes
    }

    pub(crate) fn toml(self, record: &Record, site: &Site) -> String {
        file::text(self, record, site)
    }
}
