//! The result types for the activity of block devices and of the page cache during a cell.

use serde::{Deserialize, Serialize};

/// The activity of one block device during the measured periods of all repeats. The counts
/// include other processes, and are interpolated between samples that are 250 ms apart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct DeviceUse {
    /// The kernel's name of the device, or `HOST:NAME` for a device on a remote host.
    pub name: String,
    /// The owners of the files on the device, such as `broker-1` or `controller`.
    pub nodes: Vec<String>,
    /// The time that the counts cover, in seconds.
    pub measured_s: f64,
    /// The number of bytes written to the device.
    pub written_bytes: u64,
    /// The number of bytes read from the device.
    pub read_bytes: u64,
    /// The number of write requests.
    pub writes: u64,
    /// The number of cache flush requests; null if unknown.
    pub flushes: Option<u64>,
    /// The fraction of the time (0 to 1) with a request in flight, like iostat's %util. For a
    /// device made of several disks, it is that of the busiest. A disk that serves requests in
    /// parallel reaches 1 before it is saturated.
    pub utilisation: Option<f64>,
    /// The mean number of requests in flight (iostat's aqu-sz).
    pub queue_depth: Option<f64>,
    /// The highest NVMe composite temperature, in degrees Celsius; null if unknown.
    pub temperature_max_celsius: Option<f64>,
    /// Whether the disk's thermal throttling or over-temperature counters rose; null if unknown.
    pub throttled: Option<bool>,
}

/// The values of one host or device metric in each second of a repeat's measured period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TimeSeries {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The metric's name. A host has `dirty_bytes`. A device has `written_bytes_per_s`,
    /// `utilisation` (0 to 1), `temperature_celsius` and `throttled` (1 if it was throttled since
    /// the previous value). A survey's uninterrupted runs add `writes_per_s` and, for each second
    /// of the write-back after a page-cache load, `write_back_bytes` and `write_back_writes`.
    pub metric: String,
    /// The name of the device or host.
    pub source: String,
    /// One value for each second; null where none was read.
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
    /// Adds this repeat's counts to the entry for the same device in `totals`.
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
