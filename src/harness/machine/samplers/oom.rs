//! Counts the processes that the kernel's OOM killer has killed.

use crate::harness::machine::limits::cgroup_directories;
use crate::harness::machine::text;

/// The counts of processes that the OOM killer has killed. A count is `None` if it cannot be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OomKills {
    /// The OOM kills in this process's memory cgroup since its creation: `oom_kill` in
    /// memory.events (cgroup v2) or in memory.oom_control (v1).
    pub in_group: Option<u64>,
    /// The OOM kills on the whole host since boot: `oom_kill` in /proc/vmstat.
    pub on_host: Option<u64>,
}

impl OomKills {
    /// Reads the kernel's current counts.
    pub fn counted() -> OomKills {
        let groups = text::read("/proc/self/cgroup").unwrap_or_default();
        let files = [("", "memory.events"), ("memory", "memory.oom_control")];
        let in_group = files.into_iter().find_map(|(controller, file)| {
            // Use the first file that exists, starting at the process's own cgroup, because an
            // ancestor's count includes other groups.
            let own = cgroup_directories(&groups, controller).into_iter();
            own.map(|group| group.join(file)).find_map(|file| kills_in(&text::read(file)?))
        });
        let on_host = text::read("/proc/vmstat").and_then(|counters| kills_in(&counters));
        OomKills { in_group, on_host }
    }
}

/// Returns the number in the line `oom_kill NUMBER` of `counters`.
pub(in crate::harness::machine) fn kills_in(counters: &str) -> Option<u64> {
    let number = counters.lines().find_map(|line| line.strip_prefix("oom_kill "))?;
    number.trim().parse().ok()
}
