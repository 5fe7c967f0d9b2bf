//! Finds block devices in sysfs.

pub(crate) mod completions;
pub(crate) mod stack;

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the sysfs directory of the device `major:minor`, with links resolved. If `dev/block` is
/// masked, as Podman does, all devices are searched instead.
pub(crate) fn by_number(sysfs: &Path, major: u32, minor: u32) -> Option<PathBuf> {
    let number = format!("{major}:{minor}");
    if let Ok(node) = sysfs.join("dev/block").join(&number).canonicalize() {
        return Some(node);
    }
    let has_number = |node: &PathBuf| {
        fs::read_to_string(node.join("dev")).is_ok_and(|text| text.trim() == number)
    };
    let nodes = fs::read_dir(sysfs.join("class/block")).ok()?.flatten();
    nodes.map(|entry| entry.path()).find(has_number)?.canonicalize().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_is_found_without_the_index_by_number() {
        let sysfs = tempfile::tempdir().unwrap();
        let node = sysfs.path().join("class/block/vdb");
        fs::create_dir_all(&node).unwrap();
        fs::write(node.join("dev"), "254:16\n").unwrap();
        assert_eq!(by_number(sysfs.path(), 254, 16), Some(node.canonicalize().unwrap()));
        assert_eq!(by_number(sysfs.path(), 254, 1), None);
    }
}
