//! How long each thread of a process has been runnable: on a CPU, or waiting for one.
//!
//! CPU time alone does not show a thread that is starved by a quota or by other processes.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::harness::machine::text;
use crate::runtime::measure::threads::runnable;

/// Runnable time by thread id; empty if the kernel keeps no scheduler statistics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Demand(BTreeMap<String, Duration>);

impl Demand {
    pub(crate) fn of(pid: u32) -> Demand {
        Demand::of_threads(threads(pid))
    }

    /// The CPU demand of the threads of `pids` whose name contains `name`. The kernel keeps 15
    /// bytes of a name.
    pub(crate) fn of_named(pids: impl Iterator<Item = u32>, name: &str) -> Demand {
        let is_named = |thread: &fs::DirEntry| {
            text::read(thread.path().join("comm")).is_some_and(|comm| comm.contains(name))
        };
        Demand::of_threads(pids.flat_map(threads).filter(is_named))
    }

    fn of_threads(threads: impl Iterator<Item = fs::DirEntry>) -> Demand {
        let read = |thread: fs::DirEntry| {
            let id = thread.file_name().into_string().ok()?;
            Some((id, runnable(&text::read(thread.path().join("schedstat"))?)?))
        };
        Demand(threads.filter_map(read).collect())
    }

    /// The largest increase among the threads that exist in both samples.
    pub(crate) fn busiest_since(&self, earlier: &Demand) -> Option<Duration> {
        self.0.iter().filter_map(|(id, now)| now.checked_sub(*earlier.0.get(id)?)).max()
    }
}

/// How long this machine's CPUs have been idle on average, waits for I/O included.
pub(crate) fn idle_time() -> Option<Duration> {
    parse_idle_time(&text::read("/proc/stat")?)
}

/// The fourth and fifth figure of a CPU's line count idle time in ticks of 10 ms.
fn parse_idle_time(stat: &str) -> Option<Duration> {
    let mut lines = stat.lines().take_while(|line| line.starts_with("cpu"));
    let fields = lines.next()?.split_whitespace().skip(4).take(2);
    let ticks = fields.map(|field| field.parse::<u64>().ok()).sum::<Option<u64>>()?;
    Duration::from_millis(10 * ticks).checked_div(lines.count() as u32)
}

fn threads(pid: u32) -> impl Iterator<Item = fs::DirEntry> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_is_that_of_the_average_cpu() {
        let stat = "cpu  9 9 9 100 40 9\ncpu0 0\ncpu1 0\nintr 5\n";
        assert_eq!(parse_idle_time(stat), Some(Duration::from_millis(700)));
    }

    #[test]
    fn waiting_for_a_cpu_counts_and_new_threads_do_not() {
        let demand = |threads: &[(&str, &str)]| {
            let parsed =
                threads.iter().filter_map(|(id, it)| Some(((*id).to_owned(), runnable(it)?)));
            Demand(parsed.collect())
        };
        let before = demand(&[("1", "10 10 1"), ("2", "10 0 1")]);
        let after = demand(&[("1", "20 90 2"), ("2", "60 0 2"), ("3", "900 0 1")]);
        assert_eq!(after.busiest_since(&before), Some(Duration::from_nanos(90)));
        assert_eq!(demand(&[("1", "0 0 0")]).busiest_since(&before), None);
    }
}
