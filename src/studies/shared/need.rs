//! Defines the load that the user requires (the *need*, from `--need` and related flags), and the
//! possible outcomes of a verdict on it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::budget::VERDICT_S_MIN;
use super::system::System;
use crate::config::setup::Setup;
use crate::config::setup::producers::{
    BATCH_HEADER_BYTES, FRAMING_BYTES, JAVA_BATCH_BYTES, JAVA_LINGER,
};
use crate::harness::runner::session::Overload;
use crate::kafka::types::DurabilityMode::PageCache;

/// The longest stall that a segment roll may cause without ending the run. The value stays below
/// the 30 s after which Kafka's requests time out and its followers leave the ISR.
const ROLL_STALL_MAX: Duration = Duration::from_secs(25);
/// A run is planned to produce this multiple of `BATCHES_MIN`, because the actual number of batches
/// varies.
const BATCHES_MARGIN: f64 = 1.05;
/// The linger that earlier releases chose was at most the latency limit divided by this number.
const LINGERS_PER_LIMIT: f64 = 10.0;

/// The lowest rate, in records per second, that `--need` accepts. Below it, a short repeat has too
/// few records for a percentile.
pub(crate) const RECORDS_PER_S_MIN: f64 = 10.0;
/// The fewest batches from which a p99 is computed, so that ten batches lie beyond it.
const BATCHES_MIN: f64 = 1_000.0;
/// The batch size and the longest linger that earlier releases chose for ackmark's brokers. Their
/// stored verdicts are judged with these.
const BATCH_BYTES: u64 = 512 << 10;
const LINGER: Duration = Duration::from_millis(1);
/// Up to this rate, in records per second, earlier releases chose no linger.
const UNBATCHED_PER_S_MAX: u64 = 2_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Need {
    /// The required throughput in bytes per second, counting each record's value once, before
    /// compression.
    pub(crate) bytes_per_s: f64,
    /// The limit, in milliseconds, on the p99 of the time until a record is acknowledged; null if
    /// there is none.
    pub(crate) p99_ms: Option<f64>,
    /// The limit, in milliseconds, on the p99 of the time from a record's scheduled send until a
    /// consumer has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) end_to_end_p99_ms: Option<f64>,
    /// The number of partitions, if it was specified.
    pub(crate) partitions: Option<u32>,
    /// The size of each record's value, in bytes.
    pub(crate) record_bytes: u32,
    /// The producers' `acks`.
    pub(crate) acks: String,
    /// The producers' linger in microseconds (`load.linger`), if the user set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) linger_us: Option<u64>,
    /// The durability modes that decide the verdict and the exit status.
    pub(crate) durability: Vec<String>,
    /// The kind of brokers that must sustain the load.
    #[serde(default)]
    pub(crate) system: System,
    /// The user's producer and broker settings.
    #[serde(default)]
    pub(crate) setup: Setup,
}

/// The outcome of a verdict. The values are ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    Holds,
    #[default]
    Inconclusive,
    Fails,
}

impl Outcome {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Outcome::Holds => "holds",
            Outcome::Inconclusive => "inconclusive",
            Outcome::Fails => "fails",
        }
    }
}

/// An outcome that is known without running the load.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Finding {
    /// Whether the load holds.
    pub(crate) outcome: Outcome,
    /// The reason for the outcome, in words.
    pub(crate) reason: String,
    /// What to try next.
    pub(crate) advice: Option<String>,
}

impl Finding {
    pub(crate) fn inconclusive(reason: impl ToString) -> Finding {
        Finding { outcome: Outcome::Inconclusive, reason: reason.to_string(), advice: None }
    }

    pub(crate) fn fails(reason: impl ToString) -> Finding {
        Finding { outcome: Outcome::Fails, ..Finding::inconclusive(reason) }
    }

    pub(crate) fn advising(self, advice: impl ToString) -> Finding {
        Finding { advice: Some(advice.to_string()), ..self }
    }
}

impl Need {
    /// Returns whether the records have keys, unless a setting chooses the partitioner.
    pub(crate) fn has_keys(&self) -> bool {
        self.system != System::Existing && !self.setup.producers.ignores_keys
    }

    /// Returns the tighter of the two p99 limits. The end-to-end limit applies to acknowledgements
    /// too, because a record that is acknowledged late also reaches consumers late.
    pub(crate) fn limit_ms(&self) -> Option<f64> {
        self.p99_ms.into_iter().chain(self.end_to_end_p99_ms).reduce(f64::min)
    }

    /// Formats the latency limits, as in ` with a p99 of 10 ms and an end-to-end p99 of 50 ms`,
    /// with `noun` in place of each `p99`.
    pub(crate) fn limits_in_words(&self, noun: &str) -> String {
        let limits = [("a", self.p99_ms), ("an end-to-end", self.end_to_end_p99_ms)];
        let each = limits
            .into_iter()
            .filter_map(|(kind, ms)| Some(format!("{kind} {noun} of {} ms", ms?)));
        each.reduce(|first, second| format!("{first} and {second}"))
            .map(|words| format!(" with {words}"))
            .unwrap_or_default()
    }

    pub(crate) fn records_per_s(&self) -> u64 {
        ((self.bytes_per_s / f64::from(self.record_bytes)).round() as u64).max(1)
    }

    /// Returns the number of runs: one for each durability mode that decides the verdict and, on
    /// Kafka, a control run for each as well.
    pub(crate) fn runs(&self) -> usize {
        self.durability.len() * if self.system.profile().has_control { 2 } else { 1 }
    }

    /// Returns whether the producers' unset settings are the defaults of Kafka's Java client. That
    /// is false only in the verdicts that earlier releases stored.
    pub(crate) fn has_java_defaults(&self) -> bool {
        !self.system.profile().has_own_brokers || self.setup.producers.has_java_defaults
    }

    /// Returns the producers' linger. Unless the user set it, this is the Java producer's default
    /// or, if an earlier release chose it, at most a tenth of the latency limit.
    pub(crate) fn linger(&self) -> Duration {
        let most = self.limit_ms().map_or(LINGER, |ms| {
            Duration::from_secs_f64(ms / (1e3 * LINGERS_PER_LIMIT)).min(LINGER)
        });
        let own = if self.records_per_s() > UNBATCHED_PER_S_MAX { most } else { Duration::ZERO };
        let default = if self.has_java_defaults() { JAVA_LINGER } else { own };
        self.linger_us.map_or(default, Duration::from_micros)
    }

    /// Returns the rule that ends a run of a capacity search as soon as it has clearly failed.
    pub(crate) fn overload(&self) -> Overload {
        Overload::new(self.limit_ms().map(|ms| Duration::from_secs_f64(ms / 1e3)))
            .allowing(self.roll_stall_max())
    }

    /// Returns how long a segment roll may stall the load without ending the run.
    ///
    /// A file system can block appends to the page cache while it writes a segment back. Such a
    /// stall is a failure only if the user set a latency limit.
    pub(crate) fn roll_stall_max(&self) -> Duration {
        let is_cached = self.is_decided_by(PageCache.name()) && self.system.profile().shows_machine;
        if is_cached && self.limit_ms().is_none() { ROLL_STALL_MAX } else { Duration::ZERO }
    }

    pub(crate) fn allows(&self, p99_ms: f64) -> bool {
        self.limit_ms().is_none_or(|limit| p99_ms <= limit)
    }

    /// Returns the batches per second that the load would make if every batch were full and
    /// uncompressed.
    pub(crate) fn batches_per_s(&self) -> f64 {
        let default = if self.has_java_defaults() { JAVA_BATCH_BYTES } else { BATCH_BYTES };
        let records_max =
            self.setup.producers.batch_records_max.map_or(f64::MAX, |count| count.max(1) as f64);
        let room = self.setup.producers.batch_bytes.unwrap_or(default) as f64 - BATCH_HEADER_BYTES;
        self.records_per_s() as f64
            / (room / (f64::from(self.record_bytes) + FRAMING_BYTES))
                .floor()
                .clamp(1.0, records_max)
    }

    /// Returns the shortest run, in seconds, that can decide the verdict, assuming that the load is
    /// sent in as few batches as possible.
    pub(crate) fn run_s_min(&self) -> f64 {
        let linger_s =
            self.linger().as_secs_f64() / f64::from(self.setup.producers.count.unwrap_or(1));
        let batch_s =
            (1.0 / self.records_per_s() as f64 + linger_s).min(1.0 / self.batches_per_s());
        self.limit_ms()
            .map_or(0.0, |_| BATCHES_MARGIN * BATCHES_MIN * batch_s)
            .max(VERDICT_S_MIN)
            .ceil()
    }

    pub(crate) fn is_decided_by(&self, mode: &str) -> bool {
        self.durability.iter().any(|name| name == asked_mode(mode))
    }
}

/// Maps a cell's durability `mode` to the requested mode that it stands for. The `-flush` suffix is
/// dropped, because a control run may flush its page cache as Kafka does.
pub(crate) fn asked_mode(mode: &str) -> &str {
    mode.trim_end_matches("-flush")
}
