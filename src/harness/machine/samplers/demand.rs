//! Samples how long each thread of a process has been runnable, either running on a CPU or waiting
//! for one.
//!
//! CPU time alone does not reveal a thread that is starved by a quota or by other processes.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::files::numbers;
use crate::harness::machine::text;
use crate::runtime::measure::threads::runnable;

/// The cumulative runnable time of each thread, by thread id. The map is empty if the kernel keeps
/// no scheduler statistics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Demand(BTreeMap<String, Times>);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Times {
    runnable: Duration,
    /// The part of `runnable` that the thread spent waiting on a run queue.
    queued: Duration,
}

impl Times {
    fn parse(schedstat: &str) -> Option<Times> {
        let [_, queued_ns] = numbers(schedstat);
        Some(Times { runnable: runnable(schedstat)?, queued: Duration::from_nanos(queued_ns) })
    }
}

impl Demand {
    pub(crate) fn of(pid: u32) -> Demand {
        Demand::of_threads(threads(pid))
    }

    /// Samples the threads of the processes `pids` whose name contains `name`. The kernel truncates
    /// a thread's name to 15 bytes.
    pub(crate) fn of_named(pids: impl Iterator<Item = u32>, name: &str) -> Demand {
        let is_named = |thread: &fs::DirEntry| {
            text::read(thread.path().join("comm")).is_some_and(|comm| comm.contains(name))
        };
        Demand::of_threads(pids.flat_map(threads).filter(is_named))
    }

    fn of_threads(threads: impl Iterator<Item = fs::DirEntry>) -> Demand {
        let read = |thread: fs::DirEntry| {
            let id = thread.file_name().into_string().ok()?;
            Some((id, Times::parse(&text::read(thread.path().join("schedstat"))?)?))
        };
        Demand(threads.filter_map(read).collect())
    }

    pub(crate) fn busiest_since(&self, earlier: &Demand) -> Option<Duration> {
        self.largest_increase(earlier, |times| times.runnable)
    }

    pub(crate) fn most_queued_since(&self, earlier: &Demand) -> Option<Duration> {
        self.largest_increase(earlier, |times| times.queued)
    }

    /// Returns the largest increase, in any one thread, of the time that `of` selects. Only threads
    /// that exist in both samples count.
    fn largest_increase(&self, earlier: &Demand, of: fn(&Times) -> Duration) -> Option<Duration> {
        self.0.iter().filter_map(|(id, now)| of(now).checked_sub(of(earlier.0.get(id)?))).max()
    }
}

fn threads(pid: u32) -> impl Iterator<Item = fs::DirEntry> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_cpu_counts_and_new_threads_do_not() {
        let demand = |threads: &[(&str, &str)]| {
            let parsed = threads
                .iter()
                .filter_map(|(id, schedstat)| Some(((*id).to_owned(), Times::parse(schedstat)?)));
            Demand(parsed.collect())
        };
        let before = demand(&[("1", "10 10 1"), ("2", "10 0 1")]);
        let after = demand(&[("1", "20 90 2"), ("2", "60 0 2"), ("3", "900 0 1")]);
        assert_eq!(after.busiest_since(&before), Some(Duration::from_nanos(90)));
        assert_eq!(after.most_queued_since(&before), Some(Duration::from_nanos(80)));
        assert_eq!(demand(&[("1", "0 0 0")]).busiest_since(&before), None);
    }
}
