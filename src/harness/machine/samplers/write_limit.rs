//! Reads the cgroup limits (v1 or v2) on a process's writes to a disk.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::drives::DriveSet;
use crate::harness::machine::limits::cgroup_directories;
use crate::harness::machine::text;

pub(super) const BYTES: &str = "wbps";
pub(super) const REQUESTS: &str = "wiops";

/// The cgroup limits on writes to a disk, in bytes per second and in writes per second. Each is
/// null if no such limit is visible.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WriteLimits {
    /// The limit on the bytes written per second.
    pub(crate) bytes_per_s: Option<f64>,
    /// The limit on the write requests per second.
    pub(crate) writes_per_s: Option<f64>,
}

impl WriteLimits {
    /// Returns the lowest limits that apply to this process on the devices that hold `directory`.
    pub(crate) fn below(directory: &Path) -> WriteLimits {
        let membership = text::read("/proc/self/cgroup").unwrap_or_default();
        let devices = DriveSet::below(&[directory]).numbers;
        WriteLimits::among(&|controller| cgroup_directories(&membership, controller), &devices)
    }

    fn among(groups: &dyn Fn(&str) -> Vec<PathBuf>, devices: &[String]) -> WriteLimits {
        let of = |key: &str, file_of_version_1: &str| {
            let paths = limit_files(groups, file_of_version_1).into_iter();
            let limit = paths.filter_map(|path| lowest(&text::read(path)?, devices, key)).min()?;
            Some(limit as f64)
        };
        WriteLimits {
            bytes_per_s: of(BYTES, "blkio.throttle.write_bps_device"),
            writes_per_s: of(REQUESTS, "blkio.throttle.write_iops_device"),
        }
    }
}

/// Returns the files with the I/O limits that apply to a process. `groups` lists a controller's
/// cgroups from the process's own upwards. In cgroup v1, unlike v2, a group's limit does not apply
/// to its children.
pub(super) fn limit_files(
    groups: &dyn Fn(&str) -> Vec<PathBuf>,
    file_of_version_1: &str,
) -> Vec<PathBuf> {
    let of_version_2 = groups("").into_iter().map(|group| group.join("io.max"));
    // Use the first cgroup that exists. A container sees its own cgroup mounted as the root, so the
    // full path of that cgroup does not exist there.
    let own = groups("blkio").into_iter().find(|group| group.exists());
    of_version_2.chain(own.map(|group| group.join(file_of_version_1))).collect()
}

/// Returns the lowest limit on any of `devices` in `rules`. `rules` is the text of `io.max`, where
/// `key` names the limit, or that of a cgroup v1 file, which has only one kind of limit.
pub(super) fn lowest(rules: &str, devices: &[String], key: &str) -> Option<u64> {
    let rules = rules.lines().filter_map(|line| line.split_once(' '));
    let own = rules.filter(|(device, _)| devices.iter().any(|number| number == device));
    let amount = |limit: &str| {
        let (name, amount) = limit.split_once('=').unwrap_or((key, limit));
        amount.parse().ok().filter(|_| name == key)
    };
    own.flat_map(|(_, limits)| limits.split(' ')).filter_map(amount).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_each_kind_counts() {
        let group = tempfile::tempdir().unwrap();
        for (file, rules) in [
            ("io.max", "8:0 wbps=1 wiops=1\n7:1 rbps=5 wbps=900 riops=5 wiops=max"),
            ("blkio.throttle.write_bps_device", "7:1 1000"),
            ("blkio.throttle.write_iops_device", "7:1 40"),
        ] {
            std::fs::write(group.path().join(file), rules).unwrap();
        }
        let found = WriteLimits::among(&|_| vec![group.path().to_owned()], &["7:1".to_owned()]);
        assert_eq!(found, WriteLimits { bytes_per_s: Some(900.0), writes_per_s: Some(40.0) });
    }

    #[test]
    fn a_parents_limit_binds_only_in_version_2() {
        for (file, rule, own_exists, expected) in [
            ("io.max", "7:1 wbps=900", true, Some(900.0)),
            ("blkio.throttle.write_bps_device", "7:1 900", true, None),
            // In this case the process's cgroup directory does not exist, as in a container, where
            // that cgroup is mounted at its parent's path. The limit found there therefore applies.
            ("blkio.throttle.write_bps_device", "7:1 900", false, Some(900.0)),
        ] {
            let parent = tempfile::tempdir().unwrap();
            let own = parent.path().join("own");
            if own_exists {
                std::fs::create_dir(&own).unwrap();
            }
            std::fs::write(parent.path().join(file), rule).unwrap();
            let groups = |_: &str| vec![own.clone(), parent.path().to_owned()];
            assert_eq!(WriteLimits::among(&groups, &["7:1".to_owned()]).bytes_per_s, expected);
        }
    }
}
