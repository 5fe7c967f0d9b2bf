//! How long each thread of a process has been runnable: on a CPU, or waiting for one.
//!
//! CPU time alone does not show a thread that is starved by a quota or by other processes.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::text;

/// Runnable time by thread id; empty if the kernel keeps no scheduler statistics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Demand(BTreeMap<String, Duration>);

impl Demand {
    pub(crate) fn of(pid: u32) -> Demand {
        let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let read = |task: fs::DirEntry| {
            let id = task.file_name().into_string().ok()?;
            Some((id, runnable(&text::read(task.path().join("schedstat"))?)?))
        };
        Demand(tasks.filter_map(read).collect())
    }

    /// The largest increase among the threads that exist in both samples.
    pub(crate) fn busiest_since(&self, earlier: &Demand) -> Option<Duration> {
        self.0.iter().filter_map(|(id, now)| now.checked_sub(*earlier.0.get(id)?)).max()
    }
}

/// The first two fields are nanoseconds on a CPU and on a run queue.
fn runnable(schedstat: &str) -> Option<Duration> {
    let mut fields = schedstat.split_whitespace().map(|field| field.parse::<u64>().ok());
    let sum = fields.next()??.checked_add(fields.next()??)?;
    (sum > 0).then(|| Duration::from_nanos(sum))
}

#[cfg(test)]
mod tests {
    use super::*;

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
