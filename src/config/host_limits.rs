//! Reads this process's cgroups and its memory limit, from which default sizes and the workloads of
//! `ackmark survey` are derived.

use std::fs;
use std::path::{Path, PathBuf};

/// The cgroup files that limit memory. `memory.high` counts too: above it a process is not killed,
/// but sleeps at every allocation.
const MEMORY_LIMITS: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];
/// The number of bytes from which a limit means "no limit". Cgroup version 1 writes that as the
/// largest page-aligned `i64`.
const UNLIMITED_FROM: u64 = 1 << 62;

/// Returns the installed memory in bytes, or the cgroup's memory limit if that is lower.
pub(crate) fn memory_bytes() -> Option<u64> {
    let [memory, groups] = ["/proc/meminfo", "/proc/self/cgroup"]
        .map(|file| fs::read_to_string(file).unwrap_or_default());
    let kibibytes = memory.split_whitespace().find_map(|word| word.parse::<u64>().ok())?;
    Some(memory_limit(&groups).unwrap_or(u64::MAX).min(kibibytes << 10))
}

/// Returns the lowest memory limit in bytes of the cgroups in `groups` (the text of
/// `/proc/self/cgroup`) and their ancestors. It is `u64::MAX` if none is set, and `None` if none
/// can be read.
pub(crate) fn memory_limit(groups: &str) -> Option<u64> {
    lowest_memory_limit(&["", "memory"].map(|name| cgroup_directories(groups, name)).concat())
}

fn lowest_memory_limit(directories: &[PathBuf]) -> Option<u64> {
    let read = |file: PathBuf| match fs::read_to_string(file).ok()?.trim() {
        "max" => Some(u64::MAX),
        number => number.parse().ok(),
    };
    let files = directories.iter().flat_map(|group| MEMORY_LIMITS.map(|name| group.join(name)));
    let lowest = files.filter_map(read).min()?;
    Some(if lowest < UNLIMITED_FROM { lowest } else { u64::MAX })
}

/// Returns the directories of the process's cgroup and its ancestors, for a version 1 `controller`,
/// or for version 2 if `controller` is empty.
pub(crate) fn cgroup_directories(groups: &str, controller: &str) -> Vec<PathBuf> {
    let path = groups.lines().find_map(|line| {
        let mut parts = line.splitn(3, ':');
        let (_, controllers, path) = (parts.next()?, parts.next()?, parts.next()?);
        controllers.split(',').any(|name| name == controller).then_some(path)
    });
    let Some(path) = path else { return Vec::new() };
    let relative = Path::new(path.trim_start_matches('/'));
    let roots: &[&str] = if controller.is_empty() { &["", "unified"] } else { &[controller] };
    let under = |root: &&str| Path::new("/sys/fs/cgroup").join(root);
    roots
        .iter()
        .map(under)
        .flat_map(|root| relative.ancestors().map(move |group| root.join(group)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_memory_limit_of_any_kind_and_ancestor_counts() {
        let slice = tempfile::tempdir().unwrap();
        let groups = [slice.path().join("own"), slice.path().to_owned()];
        fs::create_dir(&groups[0]).unwrap();
        assert_eq!(lowest_memory_limit(&groups), None);
        for (file, text, lowest) in [
            ("own/memory.high", "max\n", u64::MAX),
            ("memory.limit_in_bytes", "9223372036854771712\n", u64::MAX),
            ("own/memory.max", "900\n", 900),
            ("memory.high", "300\n", 300),
            ("own/memory.limit_in_bytes", "200\n", 200),
        ] {
            fs::write(slice.path().join(file), text).unwrap();
            assert_eq!(lowest_memory_limit(&groups), Some(lowest), "{file}");
        }
    }
}
