//! What the drives do without brokers, and whether they slowed down during the survey.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::plan::REPLICAS;
use crate::analysis::statistics::chance_difference;
use crate::analysis::statistics::median::{lower_median, median};
use crate::harness::machine::samplers::write_limit::WriteLimits;

/// A short probe may be off by this factor, either way. The value is a convention.
pub(super) const PROBE_ERROR: f64 = 3.0;
/// The size of a probe's writes, which is what a follower fetches of a partition at once.
pub(super) const WRITE_BYTES: u64 = 1 << 20;
pub(super) const WRITERS_PER_REPLICA: u64 = 2;
/// The size of the deep probe's writes, of which even a slow drive affords many.
pub(super) const DEEP_WRITE_BYTES: u64 = 128 << 10;
/// A drive has slowed down if so many samples in a row are slow.
pub(super) const SLOW_SAMPLES: usize = 4;
/// Two speeds differ only if one is below this share of the other. Derived from the 10 % within
/// which `make calibrate` requires each to be right.
const SLOW_SHARE: f64 = 0.8;
/// A drive is named for its syncs if they take this multiple of another drive's. The value is a
/// convention; two readings that are each within 20 % differ by 1.5 at most.
const SLOW_SYNC_FACTOR: f64 = 2.0;

/// Speeds are those of the slowest replica while all three write.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Drive {
    /// The first broker's host, as a result describes it.
    pub(super) environment: Value,
    /// Whether a data directory is memory, so that no disk was measured.
    pub(super) is_memory: bool,
    /// Sequential writes with one flush at the end, in the order of time.
    pub(super) probes: Vec<Sample>,
    /// The same with a deep queue, if the need may be beyond those probes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) deep_bytes_per_s: Option<f64>,
    /// Sequential writes with each mode's syncs, in each round of the throughput workloads.
    pub(super) synced_bytes_per_s: BTreeMap<String, Vec<f64>>,
    /// Small synced appends of each replica, one at a time.
    pub(super) syncs_per_s: Option<f64>,
    /// The bytes that the survey had written when a run at full speed slowed down.
    pub(super) slowed_at_bytes: Vec<f64>,
    /// Each drive by itself. Earlier releases did not store them.
    pub(super) devices: Vec<Device>,
    /// How often the file system stores each byte, if its counters showed that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data_copies: Option<f64>,
}

/// One drive under the brokers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Device {
    /// The kernel's name for it, if it has one.
    pub(super) name: Option<String>,
    /// The replicas on it, from 0.
    pub(super) replicas: Vec<usize>,
    /// What it wrote for all of them together, in each of [`Drive::probes`].
    pub(super) bytes_per_s: Vec<f64>,
    /// A small write and its fdatasync, with no other writer on the drive.
    pub(super) sync_ms: f64,
    /// What the brokers' control groups let them write to it.
    #[serde(default)]
    pub(super) write_limits: WriteLimits,
}

impl Device {
    /// `nvme2n1 (broker 3)`
    pub(super) fn label(&self) -> String {
        let ids = Vec::from_iter(self.replicas.iter().map(|replica| (replica + 1).to_string()));
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        format!("{} ({noun} {})", self.name.as_deref().unwrap_or("the drive"), ids.join(", "))
    }

    fn speed(&self) -> f64 {
        median(self.bytes_per_s.iter().copied()).unwrap_or(0.0)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Sample {
    /// What the whole survey had written until then.
    pub(super) written_bytes: f64,
    pub(super) bytes_per_s: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub(super) struct Slowdown {
    pub(super) from_bytes_per_s: f64,
    pub(super) to_bytes_per_s: f64,
    /// The change lies between these amounts written.
    pub(super) between_bytes: (f64, f64),
    /// Whether it was fast again later.
    pub(super) has_recovered: bool,
}

impl Drive {
    pub(super) fn amplification(&self) -> f64 {
        self.data_copies.unwrap_or(1.0)
    }

    /// Whether `bytes_per_s` for each replica is a cap on requests. Volumes count 256 KiB as one, so the deep
    /// probe's requests of half that size then carry half as much as the other probes, and as the load.
    pub(super) fn is_capped_by_requests(&self, bytes_per_s: f64) -> bool {
        let Some(capped) = self.deep_bytes_per_s.map(|deep| 2.0 * deep) else { return false };
        let fastest = self.fastest_bytes_per_s();
        fastest.min(bytes_per_s) > SLOW_SHARE * capped && capped > SLOW_SHARE * fastest
    }

    /// Whether a replica's writes levelled off at the deep probe's rate of requests, whatever their size.
    pub(super) fn is_at_request_cap(&self, bytes_per_s: f64, writes_per_s: f64) -> bool {
        let Some(deep) = self.deep_bytes_per_s else { return false };
        let ratio = writes_per_s * DEEP_WRITE_BYTES as f64 / deep;
        let has_more_bytes = SLOW_SHARE.powi(2) * bytes_per_s > deep;
        ratio.min(1.0 / ratio) > SLOW_SHARE
            && (has_more_bytes || self.is_capped_by_requests(f64::INFINITY))
    }

    /// Adds a probe, given the speed of each replica.
    pub(super) fn add_probe(&mut self, written_bytes: f64, speeds: &[f64]) {
        let bytes_per_s = speeds.iter().copied().fold(f64::INFINITY, f64::min);
        self.probes.push(Sample { written_bytes, bytes_per_s });
        for device in &mut self.devices {
            device.bytes_per_s.push(device.replicas.iter().map(|replica| speeds[*replica]).sum());
        }
    }

    /// The drive that leaves each of its replicas the least.
    pub(super) fn limiting(&self) -> Option<&Device> {
        let each = |device: &&Device| device.speed() / device.replicas.len() as f64;
        self.devices.iter().min_by(|a, b| each(a).total_cmp(&each(b)))
    }

    /// How many replicas share that drive, of `devices` drives in all.
    pub(super) fn copies(&self, devices: usize) -> usize {
        self.limiting()
            .map_or((REPLICAS as usize).div_ceil(devices.max(1)), |device| device.replicas.len())
    }

    /// Whether the probes found a control group's limit, and not the drive's own speed. A limit that
    /// they far exceeded does not bind.
    pub(super) fn is_throttled(&self) -> bool {
        self.limiting().is_some_and(|device| {
            let WriteLimits { bytes_per_s, writes_per_s } = device.write_limits;
            let by_requests = writes_per_s.map(|writes| writes * WRITE_BYTES as f64);
            let mut limits = bytes_per_s.into_iter().chain(by_requests);
            limits.any(|limit| (SLOW_SHARE * limit..=PROBE_ERROR * limit).contains(&device.speed()))
        })
    }

    /// How long each write of the fastest probe took.
    pub(super) fn write_ms(&self) -> f64 {
        1e3 * (WRITERS_PER_REPLICA * WRITE_BYTES) as f64 / self.fastest_bytes_per_s()
    }

    /// One writer's sync on the drive where it takes longest.
    pub(super) fn sync_ms(&self) -> Option<f64> {
        self.devices.iter().map(|device| device.sync_ms).reduce(f64::max)
    }

    /// Each drive that syncs far more slowly than another, or wrote less than it in each of the
    /// latest probes, together with that other drive.
    pub(super) fn slow_devices(&self) -> impl Iterator<Item = (&Device, &Device)> {
        self.devices.iter().filter_map(|slow| {
            let is_faster = |fast: &&Device| {
                let pairs = slow.bytes_per_s.iter().zip(&fast.bytes_per_s);
                let mut latest = pairs.rev().take(SLOW_SAMPLES);
                latest.all(|(slow, fast)| *slow < SLOW_SHARE * fast)
                    || slow.sync_ms > SLOW_SYNC_FACTOR * fast.sync_ms
            };
            Some((slow, self.devices.iter().find(is_faster)?))
        })
    }

    /// The median speed before any slowdown, or that with a deep queue if the drive needs one.
    pub(super) fn bytes_per_s(&self) -> Option<f64> {
        let deep =
            self.deep_bytes_per_s.filter(|deep| SLOW_SHARE * deep > self.fastest_bytes_per_s());
        deep.or(self.slowdown().map(|slowdown| slowdown.from_bytes_per_s)).or(speed(&self.probes))
    }

    pub(super) fn fastest_bytes_per_s(&self) -> f64 {
        self.probes.iter().map(|probe| probe.bytes_per_s).fold(0.0, f64::max)
    }

    /// The most that any probe has seen.
    pub(super) fn ceiling_bytes_per_s(&self) -> f64 {
        self.fastest_bytes_per_s().max(self.deep_bytes_per_s.unwrap_or(0.0))
    }

    /// Whether further probes must tell if the last one was slow by chance.
    pub(super) fn is_in_doubt(&self) -> bool {
        let stays_slow = |at: usize| {
            let (before, after) = self.probes.split_at(at);
            let is_lowest = |sample: &Sample| {
                before.iter().filter(|earlier| earlier.bytes_per_s <= sample.bytes_per_s).count()
                    <= at / 4
            };
            after.iter().all(|sample| is_slow(sample, before) && is_lowest(sample))
        };
        let count = self.probes.len();
        let start = (2..count).find(|at| stays_slow(*at));
        self.slowdown().is_none() && start.is_some_and(|at| count - at < SLOW_SAMPLES)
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

/// The first lasting fall in `samples` that their spread does not explain. Deleting data may let a
/// drive recover, so it need not last to the end.
pub(super) fn slowdown(samples: &[Sample]) -> Option<Slowdown> {
    (2..samples.len()).find_map(|at| {
        let (before, after) = samples.split_at(at);
        let slow = &after[..after.iter().take_while(|sample| is_slow(sample, before)).count()];
        if slow.len() < SLOW_SAMPLES {
            return None;
        }
        let to_bytes_per_s = speed(slow)?;
        let from_bytes_per_s = speed(before)?;
        // The change may lie within the first slow sample.
        let [fast_logs, slow_logs] = [before, &slow[1..]]
            .map(|group| Vec::from_iter(group.iter().map(|sample| sample.bytes_per_s.ln())));
        let by_chance = chance_difference(&[&fast_logs, &slow_logs])?;
        ((from_bytes_per_s / to_bytes_per_s).ln() > by_chance).then_some(Slowdown {
            from_bytes_per_s,
            to_bytes_per_s,
            between_bytes: (before.last()?.written_bytes, slow[0].written_bytes),
            has_recovered: slow.len() < after.len(),
        })
    })
}

fn is_slow(sample: &Sample, earlier: &[Sample]) -> bool {
    lower_median(earlier.iter().map(|probe| probe.bytes_per_s))
        .is_some_and(|usual| sample.bytes_per_s < SLOW_SHARE * usual)
}

fn speed(samples: &[Sample]) -> Option<f64> {
    median(samples.iter().map(|probe| probe.bytes_per_s))
}
