//! A sample of what the kernel reports about the brokers and the load generator at one instant.
//! Counters are cumulative.

use crate::kafka::types::BrokerId;

#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) at_ns: u64,
    /// How late the sampler woke up to take this sample.
    pub(crate) late_ns: u64,
    /// Whether this is a baseline sample, which is taken between stalls and covers only the event
    /// loops' threads.
    pub(crate) is_baseline: bool,
    /// The time that a hypervisor took from all CPUs.
    pub(crate) stolen_ns: Option<u64>,
    /// The size of the machine's pages that are dirty or under write-back.
    pub(crate) dirty_bytes: Option<u64>,
    /// Whether the machine has hardly any memory available.
    pub(crate) is_memory_low: bool,
    /// The sampled processes. All samples of one benchmark measurement list the same processes in
    /// the same order.
    pub(crate) processes: Vec<Process>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Process {
    /// The broker that this process runs, or `None` for the load generator.
    pub(crate) broker: Option<BrokerId>,
    pub(crate) threads: Vec<Thread>,
    /// The time for which CPU quotas have throttled the process's control groups.
    pub(crate) throttled_ns: Option<u64>,
    /// How often the process's control groups have reached a memory limit.
    pub(crate) memory_limit_hits: u64,
    /// The time in which some thread waited for memory: a thread of the process's control group or,
    /// if that is not reported, of the machine.
    pub(crate) memory_wait_ns: Option<u64>,
    pub(crate) write_limit: Option<WriteLimit>,
    pub(crate) drives: Option<Drives>,
}

#[derive(Clone, Debug)]
pub(crate) struct Thread {
    pub(crate) id: u32,
    pub(crate) role: Role,
    pub(crate) state: State,
    /// The thread's time on a CPU.
    pub(crate) ran_ns: u64,
    /// The thread's time waiting on a run queue. The kernel adds a wait only when it ends.
    pub(crate) queued_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    EventLoop,
    /// A helper thread that writes and syncs groups of batches for an event loop.
    Writer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Sleeping,
    /// The thread is on a CPU or waiting for one.
    Runnable,
    Stopped,
    /// The thread is in uninterruptible sleep, in this kernel function. The name is empty if the
    /// kernel hides it.
    Blocked(Box<str>),
}

/// The I/O counters of the disks under a broker's logs and journal, summed over those disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Drives {
    pub(crate) in_flight: u64,
    pub(crate) reads: u64,
    pub(crate) read_bytes: u64,
    pub(crate) writes: u64,
    pub(crate) written_bytes: u64,
    /// The total time that write requests took.
    pub(crate) write_ns: u64,
    pub(crate) discarded_bytes: u64,
    pub(crate) discard_ns: u64,
    pub(crate) flush_ns: u64,
    /// The time with a request in flight, as a mean over the disks.
    pub(crate) busy_ns: u64,
    /// The bytes written to all volumes on these disks, before a mirror or parity multiplies them.
    pub(crate) volume_bytes: u64,
    /// The bytes that all brokers on these disks have dirtied or written directly, or `None` once
    /// one of those brokers has ended.
    pub(crate) charged_bytes: Option<u64>,
}

impl Drives {
    pub(crate) fn bytes(&self) -> u64 {
        self.read_bytes + self.written_bytes
    }

    pub(crate) fn requests(&self) -> u64 {
        self.reads + self.writes
    }
}

/// A control group's limit on the writes to a broker's disks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLimit {
    /// The limit in bytes per second, or `u64::MAX` if only the number of requests is limited.
    pub(crate) bytes_per_s: u64,
    /// The number of write requests, of any process, that have reached the disks and not completed.
    pub(crate) writes_in_flight: u64,
}
