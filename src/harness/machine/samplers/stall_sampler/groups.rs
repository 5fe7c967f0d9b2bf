//! Reads the limits and counters of a process's cgroups and their ancestors, in cgroup v1 or v2.

use std::path::{Path, PathBuf};

use crate::harness::machine::limits::cgroup_directories;
use crate::harness::machine::samplers::contamination::parse_throttled;
use crate::harness::machine::samplers::files::{Files, value};
use crate::harness::machine::samplers::write_limit::{BYTES, REQUESTS, limit_files, lowest};

#[derive(Default)]
pub(super) struct Groups {
    /// The text of /proc/PID/cgroup from which the paths below were derived.
    pub(super) membership: String,
    cpu_stats: Vec<PathBuf>,
    byte_limits: Vec<PathBuf>,
    request_limits: Vec<PathBuf>,
    memory_events: Vec<PathBuf>,
    memory_pressure: Option<PathBuf>,
}

impl Groups {
    pub(super) fn new(membership: &str) -> Groups {
        let groups = Groups::among(&|controller| cgroup_directories(membership, controller));
        Groups { membership: membership.to_owned(), ..groups }
    }

    /// Finds the files of limits and counters. `directories` lists a controller's cgroups, from the
    /// process's own upwards.
    fn among(directories: &dyn Fn(&str) -> Vec<PathBuf>) -> Groups {
        let existing = |files: &[(&str, &str)]| {
            let paths = files.iter().flat_map(|&(controller, name)| {
                directories(controller).into_iter().map(move |group| group.join(name))
            });
            paths.filter(|path| path.exists()).collect::<Vec<_>>()
        };
        let limits = |file_of_version_1| {
            let paths = limit_files(directories, file_of_version_1).into_iter();
            paths.filter(|path| path.exists()).collect::<Vec<_>>()
        };
        let quotas = existing(&[("", "cpu.max"), ("cpu", "cpu.cfs_quota_us")]);
        Groups {
            membership: String::new(),
            cpu_stats: quotas.iter().map(|quota| quota.with_file_name("cpu.stat")).collect(),
            byte_limits: limits("blkio.throttle.write_bps_device"),
            request_limits: limits("blkio.throttle.write_iops_device"),
            memory_events: existing(&[
                // Use the local file, because an ancestor's `memory.events` also counts the limit
                // hits of all its other children.
                ("", "memory.events.local"),
                ("memory", "memory.failcnt"),
                ("memory", "memory.memsw.failcnt"),
            ]),
            memory_pressure: existing(&[("", "memory.pressure")]).into_iter().next(),
        }
    }

    pub(super) fn throttled_ns(&self, files: &mut Files) -> Option<u64> {
        let stats = self.cpu_stats.iter().filter_map(|path| files.read(path).map(str::to_owned));
        parse_throttled(stats).map(|time| time.as_nanos() as u64)
    }

    /// Returns the lowest write limit on `devices` in bytes per second, or `u64::MAX` if only IOPS
    /// are limited.
    pub(super) fn write_limit(&self, devices: &[String], files: &mut Files) -> Option<u64> {
        let mut lowest = |paths: &[PathBuf]| {
            paths.iter().filter_map(|path| write_limit(files.read(path)?, devices)).min()
        };
        lowest(&self.byte_limits).or_else(|| lowest(&self.request_limits).map(|_| u64::MAX))
    }

    pub(super) fn memory_limit_hits(&self, files: &mut Files) -> u64 {
        self.memory_events.iter().filter_map(|path| limit_hits(files.read(path)?)).sum()
    }

    /// Returns the total time for which the cgroup's tasks waited for memory, in nanoseconds. Under
    /// cgroup v1, only the whole machine's value is available.
    pub(super) fn memory_wait_ns(&self, files: &mut Files) -> Option<u64> {
        let path = self.memory_pressure.as_deref().unwrap_or(Path::new("/proc/pressure/memory"));
        let (_, total_us) = files.read(path)?.lines().next()?.split_once("total=")?;
        Some(total_us.parse::<u64>().ok()? * 1_000)
    }
}

/// Parses the write limit on `devices` from `io.max` or from a cgroup v1 throttle file. Returns
/// `u64::MAX` if `io.max` limits only IOPS.
fn write_limit(rules: &str, devices: &[String]) -> Option<u64> {
    lowest(rules, devices, BYTES).or_else(|| lowest(rules, devices, REQUESTS).map(|_| u64::MAX))
}

/// Parses how often a memory limit was hit, from `memory.events.local` or from a cgroup v1
/// `failcnt` file.
fn limit_hits(events: &str) -> Option<u64> {
    events.parse().ok().or_else(|| Some(value(events, "high ")? + value(events, "max ")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_limit_on_the_brokers_device_counts() {
        for (rules, expected) in [
            ("8:0 10\n7:1 1000", Some(1000)),
            ("7:10 1000", None),
            ("7:1 rbps=5 wbps=900 riops=max wiops=100", Some(900)),
            ("7:1 rbps=max wbps=max riops=max wiops=100", Some(u64::MAX)),
            ("7:1 rbps=5 wbps=max riops=max wiops=max", None),
        ] {
            assert_eq!(write_limit(rules, &["7:1".to_owned()]), expected, "{rules}");
        }
    }

    #[test]
    fn both_versions_count_how_often_memory_reached_a_limit() {
        assert_eq!(["7", "low 1\nhigh 20\nmax 300\noom 4"].map(limit_hits), [Some(7), Some(320)]);
    }

    #[test]
    fn a_parents_memory_limit_counts_and_a_siblings_does_not() {
        let slice = tempfile::tempdir().unwrap();
        let own = slice.path().join("own");
        std::fs::create_dir(&own).unwrap();
        for (file, hits) in
            [("own/memory.events.local", 1), ("memory.events.local", 20), ("memory.events", 321)]
        {
            std::fs::write(slice.path().join(file), format!("high 0\nmax {hits}")).unwrap();
        }
        let groups = Groups::among(&|_| vec![own.clone(), slice.path().to_owned()]);
        assert_eq!(groups.memory_limit_hits(&mut Files::new()), 21);
    }
}
