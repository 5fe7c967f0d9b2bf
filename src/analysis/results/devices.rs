//! What the devices and the page cache did during a cell.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One block device over the measured parts of all repeats. Counts include other processes, and are
/// interpolated between samples 250 ms apart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DeviceUse {
    /// Kernel name; `HOST:NAME` on a remote host.
    pub name: String,
    /// Whose files it holds: `broker-1`, `controller`, `journals`.
    pub nodes: Vec<String>,
    /// The time that the counts cover.
    pub measured_s: f64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Bytes read.
    pub read_bytes: u64,
    /// Write requests.
    pub writes: u64,
    /// Flush requests; null if unknown.
    pub flushes: Option<u64>,
    /// Share of the time with a request in flight (iostat's %util), of the busiest drive. A drive that
    /// serves requests in parallel reaches 1 before it is saturated.
    pub utilisation: Option<f64>,
    /// Mean number of requests in flight (iostat's aqu-sz).
    pub queue_depth: Option<f64>,
    /// Highest NVMe composite temperature; null if unknown.
    pub temperature_max_celsius: Option<f64>,
    /// Whether the drive's thermal throttling or over-temperature counters rose; null if unknown.
    pub throttled: Option<bool>,
}

/// One metric for each second of a repeat's measured part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TimeSeries {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// `dirty_bytes` of a host; `written_bytes_per_s`, `utilisation`, `temperature_celsius` or
    /// `throttled` (1 if so since the previous value) of a device. A survey's unbroken runs add
    /// `writes_per_s` and, for each second of the write-back after a page-cache load,
    /// `write_back_bytes` and `write_back_writes`.
    pub metric: String,
    /// The device or host.
    pub source: String,
    /// One value per second; null where none was read.
    pub values: Vec<Option<f64>>,
}

pub(crate) const DIRTY: &str = "dirty_bytes";
pub(crate) const WRITTEN: &str = "written_bytes_per_s";
pub(crate) const WRITES: &str = "writes_per_s";
pub(crate) const WRITE_BACK_WRITTEN: &str = "write_back_bytes";
pub(crate) const WRITE_BACK_WRITES: &str = "write_back_writes";
pub(crate) const UTILISATION: &str = "utilisation";
pub(crate) const TEMPERATURE: &str = "temperature_celsius";
pub(crate) const THROTTLED: &str = "throttled";

impl DeviceUse {
    /// Adds this repeat to the totals of its cell.
    pub(crate) fn add_to(self, totals: &mut Vec<DeviceUse>) {
        let Some(all) = totals.iter_mut().find(|known| known.name == self.name) else {
            totals.push(self);
            return;
        };
        all.measured_s += self.measured_s;
        let weight = self.measured_s / all.measured_s;
        let mean = |old: Option<f64>, new: Option<f64>| Some(old? + (new? - old?) * weight);
        all.written_bytes += self.written_bytes;
        all.read_bytes += self.read_bytes;
        all.writes += self.writes;
        all.flushes = all.flushes.zip(self.flushes).map(|(old, new)| old + new);
        all.utilisation = mean(all.utilisation, self.utilisation);
        all.queue_depth = mean(all.queue_depth, self.queue_depth);
        let temperatures = [all.temperature_max_celsius, self.temperature_max_celsius];
        all.temperature_max_celsius = temperatures.into_iter().flatten().reduce(f64::max);
        all.throttled = all.throttled.max(self.throttled);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_weighted_by_their_time() {
        let repeat = |measured_s, written_bytes, utilisation, throttled| DeviceUse {
            measured_s,
            written_bytes,
            utilisation: Some(utilisation),
            throttled: Some(throttled),
            ..DeviceUse::default()
        };
        let mut totals = Vec::new();
        repeat(3.0, 30, 1.0, true).add_to(&mut totals);
        repeat(1.0, 5, 0.0, false).add_to(&mut totals);
        assert_eq!(totals, [repeat(4.0, 35, 0.75, true)]);
    }
}
