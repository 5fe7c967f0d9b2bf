//! What the drives do without brokers, and whether they slowed down during the survey.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::statistics::median::{lower_median, median};

/// A drive has slowed down if so many samples in a row are slow.
pub(super) const SLOW_SAMPLES: usize = 4;
/// A sample is slow below this share of the earlier ones' median. A virtual disk's speed varies
/// by a third from one probe to the next.
const SLOW_SHARE: f64 = 0.55;

/// Speeds are those of one replica while all three write.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Drive {
    /// Of the first broker's host, as in a result.
    pub(super) environment: Value,
    /// Whether a data directory is memory, so that no disk was measured.
    pub(super) is_memory: bool,
    /// Sequential writes with one flush at the end, in the order of time.
    pub(super) probes: Vec<Sample>,
    /// Sequential writes with each mode's syncs, in each round of the throughput workloads.
    pub(super) synced_bytes_per_s: BTreeMap<String, Vec<f64>>,
    /// Small synced appends, one at a time.
    pub(super) syncs_per_s: Option<f64>,
    /// The bytes that the survey had written when a run at full speed slowed down.
    pub(super) slowed_at_bytes: Vec<f64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    /// By the whole survey until then.
    pub(super) written_bytes: f64,
    pub(super) bytes_per_s: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Slowdown {
    pub(super) from_bytes_per_s: f64,
    pub(super) to_bytes_per_s: f64,
    /// The change lies between these amounts written.
    pub(super) between_bytes: (f64, f64),
    /// Whether it was fast again later.
    pub(super) has_recovered: bool,
}

impl Drive {
    /// The median speed before any slowdown.
    pub(super) fn bytes_per_s(&self) -> Option<f64> {
        self.slowdown().map(|it| it.from_bytes_per_s).or(speed(&self.probes))
    }

    pub(super) fn fastest_bytes_per_s(&self) -> f64 {
        self.probes.iter().map(|it| it.bytes_per_s).fold(0.0, f64::max)
    }

    /// Whether further probes must tell if the last one was slow by chance.
    pub(super) fn is_in_doubt(&self) -> bool {
        let stays_slow =
            |at: usize| self.probes[at..].iter().all(|it| is_slow(it, &self.probes[..at]));
        self.slowdown().is_none() && (2..self.probes.len()).any(stays_slow)
    }

    pub(super) fn slowdown(&self) -> Option<Slowdown> {
        let mut found = slowdown(&self.probes)?;
        let (after, before) = found.between_bytes;
        if let Some(&at) = self.slowed_at_bytes.iter().find(|at| (after..=before).contains(*at)) {
            found.between_bytes = (at, at);
        }
        Some(found)
    }
}

/// The first lasting fall in `samples`. Deleting data may let a drive recover, so it need not last
/// to the end.
pub(super) fn slowdown(samples: &[Sample]) -> Option<Slowdown> {
    (2..samples.len()).find_map(|at| {
        let (before, after) = samples.split_at(at);
        let slow = &after[..after.iter().take_while(|it| is_slow(it, before)).count()];
        Some(Slowdown {
            to_bytes_per_s: speed(slow).filter(|_| slow.len() >= SLOW_SAMPLES)?,
            from_bytes_per_s: speed(before)?,
            between_bytes: (before.last()?.written_bytes, slow[0].written_bytes),
            has_recovered: slow.len() < after.len(),
        })
    })
}

fn is_slow(sample: &Sample, earlier: &[Sample]) -> bool {
    lower_median(earlier.iter().map(|it| it.bytes_per_s))
        .is_some_and(|usual| sample.bytes_per_s < SLOW_SHARE * usual)
}

fn speed(samples: &[Sample]) -> Option<f64> {
    median(samples.iter().map(|it| it.bytes_per_s))
}
