//! Holds the results of the disk probes, which write without brokers, and detects whether a disk
//! slowed down during the survey.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::plan::REPLICAS;
use crate::analysis::statistics::chance_difference;
use crate::analysis::statistics::median::{lower_median, median};
use crate::harness::machine::samplers::write_limit::WriteLimits;
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::environment::{OtherWork, RecordedEnvironment};

/// The factor by which a short probe may overstate or understate a disk's speed. The value is a
/// convention.
pub(crate) const PROBE_ERROR: f64 = 3.0;
/// The size of each write of a probe, in bytes. A follower fetches this much of one partition at a
/// time.
pub(crate) const WRITE_BYTES: u64 = 1 << 20;
pub(crate) const WRITERS_PER_REPLICA: u64 = 2;
/// The size of each write of the deep-queue probe, in bytes. Writes are small, so that even a slow
/// disk completes many.
pub(crate) const DEEP_WRITE_BYTES: u64 = 128 << 10;
/// The number of consecutive slow samples after which a disk counts as having slowed down.
pub(crate) const SLOW_SAMPLES: usize = 4;
/// One speed counts as slower than another only if it is below this fraction of it. `make
/// calibrate` requires each speed to be right within 10 %, so a smaller difference may be error.
const SLOW_FRACTION: f64 = 0.8;
/// A disk is reported as slow if its syncs take more than this multiple of another disk's.
///
/// The value is a convention. Two readings of the same time that are each right within 20 % differ
/// by a factor of 1.5 at most.
const SLOW_SYNC_FACTOR: f64 = 2.0;

/// What the disk probes measured. Unless stated otherwise, each speed is that of the slowest
/// replica while all three replicas write.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Drive {
    /// The description of the first broker's host, in the same form as in a result file.
    #[cfg_attr(test, schemars(with = "serde_json::Value"))]
    pub(crate) environment: RecordedEnvironment,
    /// Whether a data directory is on a RAM-backed file system, so that no disk was measured.
    pub(crate) is_memory: bool,
    /// The probes of sequential writes with one flush at the end, in chronological order.
    pub(crate) probes: Vec<Sample>,
    /// The speed of sequential writes with a deep I/O queue, in bytes per second. Measured only if
    /// the required load may exceed what `probes` reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deep_bytes_per_s: Option<f64>,
    /// For each durability mode, the bytes per second of sequential writes with that mode's syncs,
    /// in each round of the throughput workloads.
    pub(crate) synced_bytes_per_s: BTreeMap<String, Vec<f64>>,
    /// The small synced appends per second that each replica completes, one at a time.
    pub(crate) syncs_per_s: Option<f64>,
    /// For each run at maximum throughput that slowed down, the bytes that the survey had written
    /// by then.
    pub(crate) slowed_at_bytes: Vec<f64>,
    /// The measurements of each device separately. Earlier releases did not store them.
    pub(crate) devices: Vec<Device>,
    /// The number of times that the file system writes each byte to its devices, if its counters
    /// showed that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) data_copies: Option<f64>,
    /// The work that the disks did for others before the survey loaded them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) other_work: Vec<OtherWork>,
}

/// One block device that holds brokers' data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Device {
    /// The kernel's name for the device, if it has one.
    pub(crate) name: Option<String>,
    /// The replicas on this device, numbered from 0.
    pub(crate) replicas: Vec<usize>,
    /// The bytes per second that the device wrote for all its replicas together, in each of
    /// [`Drive::probes`].
    pub(crate) bytes_per_s: Vec<f64>,
    /// The milliseconds that a small write and its fdatasync take, with no other writer on the
    /// device.
    pub(crate) sync_ms: f64,
    /// The limits that the brokers' control groups put on writes to this device.
    #[serde(default)]
    pub(crate) write_limits: WriteLimits,
    /// The number of disks over which the device spreads its writes, or 0 if that is unknown.
    #[serde(skip)]
    pub(crate) stripes: u64,
}

impl Device {
    /// Names the device and its brokers, as in `nvme2n1 (broker 3)`.
    pub(crate) fn label(&self) -> String {
        let ids: Vec<_> = self.replicas.iter().map(|replica| (replica + 1).to_string()).collect();
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        format!("{} ({noun} {})", self.name.as_deref().unwrap_or("the drive"), ids.join(", "))
    }

    fn speed(&self) -> f64 {
        median(self.bytes_per_s.iter().copied()).unwrap_or(0.0)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Sample {
    /// The bytes that the whole survey had written when this sample was taken.
    pub(crate) written_bytes: f64,
    /// The speed of the writes, in bytes per second.
    pub(crate) bytes_per_s: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Slowdown {
    /// The disk's speed before the slowdown, in bytes per second.
    pub(crate) from_bytes_per_s: f64,
    /// The disk's speed after the slowdown, in bytes per second.
    pub(crate) to_bytes_per_s: f64,
    /// The slowdown began between these two totals of bytes written.
    pub(crate) between_bytes: (f64, f64),
    /// Whether the disk became fast again later.
    pub(crate) has_recovered: bool,
}

impl Drive {
    pub(crate) fn amplification(&self) -> f64 {
        self.data_copies.unwrap_or(1.0)
    }

    /// Returns the other work that may have slowed its disk most.
    pub(crate) fn heaviest_other_work(&self) -> Option<&OtherWork> {
        let effect = |work: &OtherWork| work.speed_without(self.ceiling_bytes_per_s());
        self.other_work.iter().max_by(|a, b| effect(a).total_cmp(&effect(b)))
    }

    /// Returns whether an IOPS limit explains a speed of `bytes_per_s` for each replica.
    ///
    /// Cloud volumes count up to 256 KiB as one request. Under an IOPS limit, the deep-queue
    /// probe's writes of 128 KiB therefore reach half the speed of the other probes and of the
    /// load. The median probe counts, because a little burst credit can double the speed of one.
    pub(crate) fn is_capped_by_requests(&self, bytes_per_s: f64) -> bool {
        let Some(capped) = self.deep_bytes_per_s.map(|deep| 2.0 * deep) else { return false };
        let usual = speed(&self.probes).unwrap_or(0.0);
        usual.min(bytes_per_s) > SLOW_FRACTION * capped && capped > SLOW_FRACTION * usual
    }

    /// Returns whether a replica's writes per second levelled off at the IOPS that the deep-queue
    /// probe reached, regardless of their size.
    pub(crate) fn is_at_request_cap(&self, bytes_per_s: f64, writes_per_s: f64) -> bool {
        let Some(deep) = self.deep_bytes_per_s else { return false };
        let ratio = writes_per_s * DEEP_WRITE_BYTES as f64 / deep;
        let has_more_bytes = SLOW_FRACTION.powi(2) * bytes_per_s > deep;
        ratio.min(1.0 / ratio) > SLOW_FRACTION
            && (has_more_bytes || self.is_capped_by_requests(f64::INFINITY))
    }

    /// Records the result of one disk probe, in which each replica wrote at the bytes per second in
    /// `speeds`. The slowest replica gives the probe's speed.
    pub(crate) fn add_probe(&mut self, written_bytes: f64, speeds: &[f64]) {
        let bytes_per_s = speeds.iter().copied().fold(f64::INFINITY, f64::min);
        self.probes.push(Sample { written_bytes, bytes_per_s });
        for device in &mut self.devices {
            device.bytes_per_s.push(device.replicas.iter().map(|replica| speeds[*replica]).sum());
        }
    }

    /// Returns the device with the lowest speed per replica.
    pub(crate) fn limiting(&self) -> Option<&Device> {
        let each = |device: &&Device| device.speed() / device.replicas.len() as f64;
        self.devices.iter().min_by(|a, b| each(a).total_cmp(&each(b)))
    }

    /// Returns the number of replicas on the device with the lowest speed per replica. Without
    /// per-device results, assumes that they are spread evenly over `devices`.
    pub(crate) fn copies(&self, devices: usize) -> usize {
        self.limiting()
            .map_or((REPLICAS as usize).div_ceil(devices.max(1)), |device| device.replicas.len())
    }

    /// Returns whether the probes hit a control group's write limit instead of the disk's own
    /// speed. A limit that the probes far exceeded is not in effect.
    pub(crate) fn is_throttled(&self) -> bool {
        self.limiting().is_some_and(|device| {
            let WriteLimits { bytes_per_s, writes_per_s } = device.write_limits;
            let by_requests = writes_per_s.map(|writes| writes * WRITE_BYTES as f64);
            let mut limits = bytes_per_s.into_iter().chain(by_requests);
            limits.any(|limit| {
                (SLOW_FRACTION * limit..=PROBE_ERROR * limit).contains(&device.speed())
            })
        })
    }

    /// Returns the milliseconds that each write of the fastest probe took.
    pub(crate) fn write_ms(&self) -> f64 {
        1e3 * (WRITERS_PER_REPLICA * WRITE_BYTES) as f64 / self.fastest_bytes_per_s()
    }

    /// Returns the milliseconds that a single writer's sync takes on the slowest device.
    pub(crate) fn sync_ms(&self) -> Option<f64> {
        self.devices.iter().map(|device| device.sync_ms).reduce(f64::max)
    }

    /// Yields each slow device together with a faster one. A device is slow if it syncs far more
    /// slowly than the other, or wrote less than the other in each of the latest probes.
    pub(crate) fn slow_devices(&self) -> impl Iterator<Item = (&Device, &Device)> {
        self.devices.iter().filter_map(|slow| {
            let is_faster = |fast: &&Device| {
                let pairs = slow.bytes_per_s.iter().zip(&fast.bytes_per_s);
                let mut latest = pairs.rev().take(SLOW_SAMPLES);
                latest.all(|(slow, fast)| *slow < SLOW_FRACTION * fast)
                    || slow.sync_ms > SLOW_SYNC_FACTOR * fast.sync_ms
            };
            Some((slow, self.devices.iter().find(is_faster)?))
        })
    }

    /// Returns the median probe speed before any slowdown, or the deep-queue speed if that is
    /// clearly higher.
    pub(crate) fn bytes_per_s(&self) -> Option<f64> {
        let deep =
            self.deep_bytes_per_s.filter(|deep| SLOW_FRACTION * deep > self.fastest_bytes_per_s());
        deep.or(self.slowdown().map(|slowdown| slowdown.from_bytes_per_s)).or(speed(&self.probes))
    }

    /// Returns the median speed of the probes with the syncs of `mode`.
    pub(crate) fn synced_speed(&self, mode: DurabilityMode) -> Option<f64> {
        median(self.synced_bytes_per_s.get(mode.name())?.iter().copied())
    }

    pub(crate) fn fastest_bytes_per_s(&self) -> f64 {
        self.probes.iter().map(|probe| probe.bytes_per_s).fold(0.0, f64::max)
    }

    /// Returns the highest speed that any probe reached.
    pub(crate) fn ceiling_bytes_per_s(&self) -> f64 {
        self.fastest_bytes_per_s().max(self.deep_bytes_per_s.unwrap_or(0.0))
    }

    /// Returns whether the latest probes were slow, but are too few to tell a slowdown from chance.
    pub(crate) fn is_in_doubt(&self) -> bool {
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

    pub(crate) fn slowdown(&self) -> Option<Slowdown> {
        let mut found = slowdown(&self.probes)?;
        let (after, before) = found.between_bytes;
        if let Some(&at) = self.slowed_at_bytes.iter().find(|at| (after..=before).contains(*at)) {
            found.between_bytes = (at, at);
        }
        Some(found)
    }
}

/// Finds the first lasting drop in speed that the spread of `samples` does not explain. The drop
/// need not last until the final sample, because deleting data may let a disk recover.
pub(crate) fn slowdown(samples: &[Sample]) -> Option<Slowdown> {
    (2..samples.len()).find_map(|at| {
        let (before, after) = samples.split_at(at);
        let slow = &after[..after.iter().take_while(|sample| is_slow(sample, before)).count()];
        if slow.len() < SLOW_SAMPLES {
            return None;
        }
        let to_bytes_per_s = speed(slow)?;
        let from_bytes_per_s = speed(before)?;
        // Skip the first slow sample, because the slowdown may have begun partway through it.
        let [fast_logs, slow_logs] = [before, &slow[1..]]
            .map(|group| group.iter().map(|sample| sample.bytes_per_s.ln()).collect::<Vec<_>>());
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
        .is_some_and(|usual| sample.bytes_per_s < SLOW_FRACTION * usual)
}

fn speed(samples: &[Sample]) -> Option<f64> {
    median(samples.iter().map(|probe| probe.bytes_per_s))
}
