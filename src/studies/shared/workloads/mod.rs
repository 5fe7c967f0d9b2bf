//! Defines the workloads of a survey, as files that `ackmark run` accepts.

mod file;

use std::time::Duration;

use self::file::File;
use super::judge::BACKLOG_S_MIN;
use super::need::Need;
use super::stored::Record;
use super::system::System;
use crate::harness::runner::session::{Cutoff, Method};
use crate::kafka::types::DurabilityMode::{
    self, Direct, DirectDsync, DirectFsync, Fsync, PageCache,
};

/// The durability modes that a survey of ackmark's own brokers compares, if the disks support them.
pub(crate) const MODES: [DurabilityMode; 3] = [PageCache, Fsync, DirectDsync];
/// The durability modes of the outage workloads, which pause both followers of a partition.
pub(crate) const OUTAGE_MODES: [DurabilityMode; 2] = [PageCache, Fsync];
/// The modes that `--durability` may name.
pub(crate) const ALL_MODES: [DurabilityMode; 5] =
    [PageCache, Fsync, Direct, DirectFsync, DirectDsync];
/// The block size in bytes. A write that reaches the device is padded by, or rewrites, up to this
/// much.
pub(crate) const BLOCK_BYTES: f64 = 4096.0;
pub(crate) const MANY_PARTITIONS: u32 = 300;
/// The number of partitions that get keyed records at maximum throughput. Each batch then goes to
/// another log, as on an ordinary broker, so one sync covers few records.
pub(crate) const KEYED_PARTITIONS: u32 = 200;
/// The round-trip time between zones, in milliseconds, in the workloads that emulate distance.
pub(crate) const ZONE_RTT_MS: u8 = 1;
/// The producers' shortest linger at loads heavier than the survey's light load. Without a linger,
/// single-record requests would use up the CPUs.
pub(crate) const LINGER: Duration = Duration::from_millis(1);
/// The batch size, in bytes, of a fixed-rate load on ackmark's brokers.
pub(crate) const BATCH_BYTES: u64 = 512 << 10;
/// The number of short repeats (slices) that each preset gets when `default` is compared with
/// `fast`. The first half of these repeats only fills the logs.
pub(crate) const PRESET_SLICES: usize = 20;

/// Returns the mode that results call `name`, if a survey can measure it.
pub(crate) fn mode_named(name: &str) -> Option<DurabilityMode> {
    ALL_MODES.into_iter().find(|mode| mode.name() == name)
}

/// One workload of a survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    PeakSynced,
    PeakCached,
    /// `PeakSynced` under the preset `fast`.
    PeakFast,
    /// Maximum throughput with keyed records on [`KEYED_PARTITIONS`] partitions, in the batches of
    /// Kafka's Java producer. `KeyedFast` is `KeyedSynced` under the preset `fast`.
    KeyedSynced,
    KeyedCached,
    KeyedFast,
    Light,
    Half,
    /// Light load in one long continuous run for each durability mode and `acks` setting, to
    /// measure tail latency. `HalfTails` makes such runs at half the maximum throughput.
    LightTails,
    HalfTails,
    /// Half the maximum throughput in `fsync` mode with retention, once for each of the presets
    /// `default` and `fast`.
    Preset,
    Heavy,
    Gate,
    NoGate,
    NoWait,
    /// Light load in `page-cache` mode, during which one of the two followers is paused.
    OneFollower,
    /// Light load with an emulated distance between zones. `DistantGate` adds that distance to the
    /// workload that pauses both followers.
    Distant,
    DistantGate,
    Partitions,
    Steady,
    /// One long continuous run of the required load in each durability mode that decides the
    /// verdict.
    Need,
    /// The required load on ackmark's own brokers, for comparison with a verdict on Kafka.
    Control,
    /// After a failed verdict, the required load on ackmark's brokers under the preset `fast`.
    /// `Lowered` tries a lighter load than the required one.
    Fast,
    Lowered,
    /// A brief run of the required load in each mode that does not decide the verdict.
    OtherModes,
    Rebuild,
}

/// The facts about this machine that a workload depends on, in addition to the `Record`. None of
/// them is taken from an earlier survey.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    /// The durability modes that the disks support.
    pub(crate) modes: Vec<DurabilityMode>,
    pub(crate) free_bytes: u64,
    pub(crate) memory_bytes: u64,
    /// The measured length of each long continuous run, in seconds.
    pub(crate) run_s: f64,
}

impl Part {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::PeakSynced => "survey-peak-synced",
            Part::PeakCached => "survey-peak-cached",
            Part::PeakFast => "survey-peak-fast",
            Part::KeyedSynced => "survey-keyed-synced",
            Part::KeyedCached => "survey-keyed-cached",
            Part::KeyedFast => "survey-keyed-fast",
            Part::Light => "survey-light",
            Part::Half => "survey-half",
            Part::LightTails => "survey-light-tails",
            Part::HalfTails => "survey-half-tails",
            Part::OtherModes => "survey-other-modes",
            Part::Preset => "survey-preset",
            Part::Heavy => "survey-heavy",
            Part::Gate => "survey-gate",
            Part::NoGate => "survey-no-gate",
            Part::NoWait => "survey-no-wait",
            Part::OneFollower => "survey-one-follower",
            Part::Distant => "survey-distant",
            Part::DistantGate => "survey-distant-gate",
            Part::Partitions => "survey-partitions",
            Part::Steady => "survey-steady",
            Part::Need => System::Ackmark.profile().workload_name,
            Part::Fast => "survey-fast",
            Part::Lowered => "survey-lowered",
            Part::Control => "survey-control",
            Part::Rebuild => "survey-rebuild",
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

    /// Returns whether this workload is a long continuous run that gets a verdict.
    pub(crate) fn is_judged(self) -> bool {
        matches!(self, Part::Need | Part::Control | Part::Fast | Part::Lowered | Part::OtherModes)
    }

    /// Returns whether this workload measures a maximum throughput in runs of a fixed length.
    pub(crate) fn is_maximum(self) -> bool {
        let is_synced = matches!(self, Part::PeakSynced | Part::KeyedSynced);
        is_synced || self.is_cached_maximum() || self.is_tuned_maximum()
    }

    pub(crate) fn is_cached_maximum(self) -> bool {
        matches!(self, Part::PeakCached | Part::KeyedCached)
    }

    pub(crate) fn is_tuned_maximum(self) -> bool {
        matches!(self, Part::PeakFast | Part::KeyedFast)
    }

    /// Returns whether this workload runs at half or three quarters of the maximum throughput, and
    /// so uses the plan's linger.
    pub(crate) fn is_loaded(self) -> bool {
        matches!(self, Part::Half | Part::HalfTails | Part::Heavy | Part::Preset)
    }

    /// Returns how many short repeats (slices) of each cell of this workload's matrix are measured
    /// each time its step runs.
    pub(crate) fn slices(self) -> usize {
        if self == Part::Preset { PRESET_SLICES } else { 1 }
    }

    /// Returns how this workload is measured. A long continuous run ends early after `records_max`
    /// records.
    pub(crate) fn method(self, records_max: f64) -> Method {
        let is_peak = self.is_maximum();
        let is_unbroken =
            is_peak || self.is_judged() || matches!(self, Part::LightTails | Part::HalfTails);
        let keeps_clusters =
            matches!(self, Part::Light | Part::Half | Part::Heavy | Part::Distant | Part::Preset);
        Method {
            keeps_clusters,
            warms_topics: keeps_clusters || is_unbroken || self == Part::Partitions,
            cutoff: is_unbroken.then_some(Cutoff { records_max, stall_max: Duration::ZERO }),
            keeps_partial: matches!(self, Part::Need | Part::Control),
            samples_threads: is_peak,
            writes_back: self.is_cached_maximum(),
            ..Method::default()
        }
    }

    /// Returns those of the `available` durability modes that this workload measures.
    pub(crate) fn modes(
        self,
        need: Option<&Need>,
        available: &[DurabilityMode],
    ) -> Vec<DurabilityMode> {
        let decides =
            |mode: &DurabilityMode| need.is_some_and(|need| need.is_decided_by(mode.name()));
        let is_own = |mode: &DurabilityMode| match self {
            _ if self.is_maximum() => (*mode == PageCache) == self.is_cached_maximum(),
            Part::Preset => *mode == Fsync,
            // The data check after a fault needs a single producer per partition, so independent
            // producers get no rebuild.
            Part::Rebuild if need.is_some_and(|need| need.setup.producers.are_independent()) => {
                false
            }
            Part::Need | Part::Fast | Part::Lowered | Part::Rebuild => decides(mode),
            Part::Control => {
                decides(mode) && need.is_some_and(|need| need.system.profile().has_control)
            }
            Part::OtherModes => !decides(mode),
            _ => true,
        };
        available.iter().copied().filter(is_own).collect()
    }

    pub(crate) fn toml(self, record: &Record, site: &Site, repeats: usize) -> String {
        File::of(self, record, site).into_toml(self, record, repeats)
    }
}
