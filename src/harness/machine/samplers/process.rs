//! Reads a process's resource usage: memory, CPU time, context switches and bytes written.

use std::fs;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::harness::machine::system_calls;
use crate::harness::machine::text::{self, field};

/// The resource usage of one process so far. A field is `None` if the process has exited or is not
/// visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUse {
    /// The resident set size, in bytes.
    pub memory_bytes: Option<u64>,
    /// The peak resident set size, in bytes.
    pub peak_memory_bytes: Option<u64>,
    /// The user and system CPU time of all threads: see [`cpu_time`].
    pub cpu_time: Option<Duration>,
    /// The bytes that the process caused to be sent to storage. Buffered writes count when their
    /// pages are dirtied.
    pub written_bytes: Option<u64>,
    /// The context switches of the process's live threads. Threads that have exited are not
    /// included.
    pub switches: Option<Switches>,
}

/// Counts of context switches, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switches {
    /// Context switches because the thread blocked.
    pub voluntary: u64,
    /// Context switches because the thread was preempted.
    pub involuntary: u64,
}

impl ProcessUse {
    /// Reads the resource usage of process `pid`.
    pub fn of(pid: u32) -> ProcessUse {
        let read = |name: &str| text::read(format!("/proc/{pid}/{name}")).unwrap_or_default();
        let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let threads: Vec<String> =
            threads.filter_map(|thread| text::read(thread.path().join("status"))).collect();
        ProcessUse::from_texts(&read("status"), cpu_time(pid), &read("io"), &threads)
    }

    /// Parses the usage from the texts of the process's `status` and `io` files. `threads` holds
    /// the text of each thread's `status` file.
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

    /// Returns the object of [`ProcessUse::to_json`], with the CPU time and the context switches
    /// since `before` added. Those are `unknown` without `before`, or if a counter decreased
    /// because the node was restarted.
    pub fn to_json_since(self, before: Option<&ProcessUse>) -> Value {
        let then = before.and_then(|before| before.cpu_time);
        let since = self.cpu_time.zip(then).and_then(|(now, then)| now.checked_sub(then));
        let mut process = self.to_json();
        process["repeat_cpu_seconds"] = text::json(since.map(|time| time.as_secs_f64()));
        let then = before.and_then(|before| before.switches);
        let since = |count: fn(Switches) -> u64| {
            let (now, then) = self.switches.zip(then)?;
            count(now).checked_sub(count(then))
        };
        process["repeat_voluntary_switches"] = text::json(since(|switches| switches.voluntary));
        process["repeat_involuntary_switches"] = text::json(since(|switches| switches.involuntary));
        process
    }

    /// Returns the usage as a JSON object.
    pub fn to_json(self) -> Value {
        json!({
            "memory_bytes": text::json(self.memory_bytes),
            "peak_memory_bytes": text::json(self.peak_memory_bytes),
            "cpu_seconds": text::json(self.cpu_time.map(|time| time.as_secs_f64())),
            "written_bytes": text::json(self.written_bytes),
            "voluntary_switches": text::json(self.switches.map(|switches| switches.voluntary)),
            "involuntary_switches": text::json(self.switches.map(|switches| switches.involuntary)),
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

/// Returns the user and system CPU time of all threads of process `pid`, or `None` if the process
/// has exited.
///
/// The time comes from the process's CPU clock, since /proc is slower and has a resolution of only
/// 10 ms. Kernel workers that complete the process's I/O are not included.
pub fn cpu_time(pid: u32) -> Option<Duration> {
    system_calls::cpu_time(pid.try_into().ok()?)
}

/// Returns the bytes that the kernel has read from storage for process `pid`. Page-cache hits do
/// not count.
pub(crate) fn read_bytes(pid: u32) -> Option<u64> {
    field(&text::read(format!("/proc/{pid}/io"))?, "read_bytes")?.parse().ok()
}
