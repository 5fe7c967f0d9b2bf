//! What a process has used so far: memory, CPU time, bytes it caused to be written.

use std::fs;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::harness::machine::system_calls;
use crate::harness::machine::text::{self, field};

/// Use of resources by one process up to now; `None` if the process is gone or hidden.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUse {
    /// Resident set.
    pub memory_bytes: Option<u64>,
    /// Largest resident set.
    pub peak_memory_bytes: Option<u64>,
    /// As [`cpu_time`].
    pub cpu_time: Option<Duration>,
    /// Bytes the process caused to be sent to storage, counted when pages are dirtied.
    pub written_bytes: Option<u64>,
    /// The context switches of its live threads. Threads that have exited are not included.
    pub switches: Option<Switches>,
}

/// Context switches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switches {
    /// Context switches because the thread blocked.
    pub voluntary: u64,
    /// Context switches because the thread was preempted.
    pub involuntary: u64,
}

impl ProcessUse {
    /// Reads the use of process `pid`.
    pub fn of(pid: u32) -> ProcessUse {
        let read = |name: &str| text::read(format!("/proc/{pid}/{name}")).unwrap_or_default();
        let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let threads: Vec<String> =
            threads.filter_map(|thread| text::read(thread.path().join("status"))).collect();
        ProcessUse::from_texts(&read("status"), cpu_time(pid), &read("io"), &threads)
    }

    /// `threads` are their `status` files.
    pub(in crate::harness::machine) fn from_texts(
        status: &str,
        cpu_time: Option<Duration>,
        io: &str,
        threads: &[String],
    ) -> ProcessUse {
        ProcessUse {
            memory_bytes: kibibytes(status, "VmRSS"),
            peak_memory_bytes: kibibytes(status, "VmHWM"),
            cpu_time,
            written_bytes: field(io, "write_bytes").and_then(|value| value.parse().ok()),
            switches: switches(threads),
        }
    }

    /// As [`ProcessUse::to_json`], with CPU time and switches since `before`; null if another process
    /// had the name then.
    pub fn to_json_since(&self, before: Option<&ProcessUse>) -> Value {
        let then = before.and_then(|before| before.cpu_time);
        let since = self.cpu_time.zip(then).and_then(|(now, then)| now.checked_sub(then));
        let mut process = self.to_json();
        process["repeat_cpu_seconds"] = text::json(since.map(|time| time.as_secs_f64()));
        let then = before.and_then(|before| before.switches);
        let since = |count: fn(Switches) -> u64| {
            let (now, then) = self.switches.zip(then)?;
            count(now).checked_sub(count(then))
        };
        process["repeat_voluntary_switches"] = text::json(since(|it| it.voluntary));
        process["repeat_involuntary_switches"] = text::json(since(|it| it.involuntary));
        process
    }

    /// The same figures as a JSON object.
    pub fn to_json(&self) -> Value {
        json!({
            "memory_bytes": text::json(self.memory_bytes),
            "peak_memory_bytes": text::json(self.peak_memory_bytes),
            "cpu_seconds": text::json(self.cpu_time.map(|time| time.as_secs_f64())),
            "written_bytes": text::json(self.written_bytes),
            "voluntary_switches": text::json(self.switches.map(|it| it.voluntary)),
            "involuntary_switches": text::json(self.switches.map(|it| it.involuntary)),
        })
    }
}

/// Sums the context switches of all threads; `None` if none can be read.
fn switches(threads: &[String]) -> Option<Switches> {
    let sum = |key: &str| {
        let counts = threads.iter().map(|status| field(status, key)?.parse::<u64>().ok());
        counts.sum::<Option<u64>>()
    };
    let voluntary = sum("voluntary_ctxt_switches").filter(|_| !threads.is_empty())?;
    Some(Switches { voluntary, involuntary: sum("nonvoluntary_ctxt_switches")? })
}

fn kibibytes(status: &str, key: &str) -> Option<u64> {
    let amount: u64 = field(status, key)?.split_whitespace().next()?.parse().ok()?;
    Some(amount * 1024)
}

/// User and kernel CPU time of all threads of process `pid`, from the scheduler's clock; /proc is
/// slower and resolves only 10 ms. Excludes kernel workers that complete the process's I/O. `None`
/// if the process is gone.
pub fn cpu_time(pid: u32) -> Option<Duration> {
    system_calls::cpu_time(pid.try_into().ok()?)
}

/// Bytes that the kernel has read from storage for process `pid`; page-cache hits do not count.
pub(crate) fn read_bytes(pid: u32) -> Option<u64> {
    field(&text::read(format!("/proc/{pid}/io"))?, "read_bytes")?.parse().ok()
}
