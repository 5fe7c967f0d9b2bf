//! What `survey.json` stores of the experiment, beside the results of its workloads.

use serde::{Deserialize, Serialize};

use crate::config::workload::Preset;
use crate::harness::runner::session::staircase::Loaded;
use crate::studies::shared::questions::mode_label;

/// The ending of the name of the workload that has a side's steps.
pub(crate) const STEPS_SUFFIX: &str = "-steps";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Experiment {
    /// The number of the topic's partitions.
    pub(crate) partitions: u32,
    /// The size of each record's value, in bytes.
    pub(crate) record_bytes: u32,
    /// The number of producers. On a step, half of them use `acks=1`.
    pub(crate) producers: u32,
    /// The size of the segments on all sides, in bytes.
    pub(crate) segment_bytes: u64,
    /// The number of finished rounds.
    pub(crate) rounds: usize,
    /// The settings that are compared. Each is compared with the one before it.
    pub(crate) sides: Vec<Side>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Side {
    /// The brokers' durability mode.
    pub(crate) durability: String,
    /// The brokers' preset.
    pub(crate) preset: String,
    /// The number of earlier sides with the same mode and preset.
    pub(crate) copy: usize,
    /// The load of each step, in bytes per second of both kinds of producer together.
    pub(crate) loads_bytes_per_s: Vec<f64>,
    /// The run at maximum throughput in each round.
    pub(crate) maxima: Vec<Held>,
}

/// One run at maximum throughput.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Held {
    /// The bytes of the acknowledged records' values.
    pub(crate) bytes: f64,
    /// The seconds from the first record until the last was acknowledged, and `write_back_s`.
    pub(crate) seconds: f64,
    /// The seconds for which the page cache was written back after the load, less those for which
    /// the disk had to wait for the first full segments.
    pub(crate) write_back_s: f64,
}

impl Experiment {
    /// Returns the seconds of the write-back after `top` that a longer load would not hide.
    ///
    /// The disk has nothing to write until the logs, to which the steps have appended `logged_bytes`,
    /// next roll. That roll flushes only the new bytes, so the disk may be idle again until the second.
    /// Without an allowance for that idle time, the page cache would seem slower than fsync on a
    /// saturated disk.
    pub(super) fn lasting_write_back_s(&self, top: &Loaded, logged_bytes: f64) -> f64 {
        let segments_bytes = self.segment_bytes as f64 * f64::from(self.partitions);
        let share = |bytes: f64| (bytes / top.batch_bytes.max(1) as f64).min(1.0);
        let first = share(segments_bytes - logged_bytes % segments_bytes);
        let second = (first + share(segments_bytes)).min(1.0);
        let [sending_s, write_back_s] =
            [top.sending, top.write_back].map(|time| time.as_secs_f64());
        let first_flush_s = first * ((1.0 - first) * sending_s + write_back_s);
        let idle_s = (first * sending_s).max(second * sending_s - first_flush_s);
        (write_back_s - idle_s).max(0.0)
    }

    /// Returns whether a side's maxima were too short to fill the two segments of each log after
    /// which retention begins.
    pub(super) fn misses_retention(&self) -> bool {
        let bytes_min = 2.0 * self.segment_bytes as f64 * f64::from(self.partitions);
        let most = |side: &Side| side.maxima.iter().map(|held| held.bytes).reduce(f64::max);
        self.sides.iter().filter_map(most).any(|bytes| bytes < bytes_min)
    }
}

impl Held {
    pub(crate) fn bytes_per_s(&self) -> f64 {
        self.bytes / self.seconds
    }
}

impl Side {
    fn is_tuned(&self) -> bool {
        self.preset != Preset::Default.name()
    }

    /// Returns the side's name in reports, such as `O_DIRECT fast`.
    pub(crate) fn label(&self) -> String {
        self.words(mode_label(&self.durability)).join(" ")
    }

    pub(crate) fn steps_name(&self) -> String {
        format!("survey-{}{STEPS_SUFFIX}", self.words(&self.durability).join("-"))
    }

    pub(crate) fn maximum_name(&self) -> String {
        format!("survey-{}-maximum", self.words(&self.durability).join("-"))
    }

    fn words(&self, mode: &str) -> Vec<String> {
        let preset = self.is_tuned().then(|| self.preset.clone());
        let copy = (self.copy > 0).then(|| (self.copy + 1).to_string());
        [mode.to_owned()].into_iter().chain(preset).chain(copy).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_write_back_counts_beyond_the_time_in_which_the_first_segments_filled() {
        let experiment = Experiment {
            partitions: 25,
            record_bytes: 1_000,
            producers: 2,
            segment_bytes: 10_000_000,
            rounds: 0,
            sides: Vec::new(),
        };
        let counted_s = |sending_s, write_back_s, logged_bytes| {
            let top = Loaded {
                batches: 1,
                batch_bytes: 1_000_000_000,
                acknowledged_records: 1,
                p50: None,
                sending: Duration::from_secs(sending_s),
                write_back: Duration::from_secs(write_back_s),
            };
            experiment.lasting_write_back_s(&top, logged_bytes)
        };
        // The disk needs 10 s for these bytes, and begins after a quarter of the load.
        assert_eq!(4.0 + counted_s(4, 7, 0.0), 10.0);
        assert_eq!(counted_s(20, 3, 0.0), 0.0);
        // The steps have left the segments half full, so it begins after an eighth.
        assert_eq!(counted_s(4, 7, 125e6), 6.5);
        assert_eq!(counted_s(4, 7, 375e6), 6.5);
        // The first roll comes after 0.1 s and is flushed in 0.27 s, and the second comes after 1.1 s.
        assert!((counted_s(4, 7, 225e6) - 6.17).abs() < 0.01);
    }
}
