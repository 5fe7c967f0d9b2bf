//! What the kernel says about the brokers and the driver at one instant. Counters are cumulative.

use crate::kafka::types::BrokerId;

#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) at_ns: u64,
    /// How late the sampler woke up for it.
    pub(crate) late_ns: u64,
    /// A baseline is taken between stalls, and has no threads but the event loops.
    pub(crate) is_baseline: bool,
    /// The time that a hypervisor took from all CPUs.
    pub(crate) stolen_ns: Option<u64>,
    /// The machine's pages that are dirty or under write-back.
    pub(crate) dirty_bytes: Option<u64>,
    /// Whether the machine has hardly any memory available.
    pub(crate) is_memory_low: bool,
    /// The same processes, in the same order, in all samples of a cell.
    pub(crate) processes: Vec<Process>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Process {
    /// `None` for the driver.
    pub(crate) broker: Option<BrokerId>,
    pub(crate) threads: Vec<Thread>,
    /// The time for which CPU quotas held its control groups back.
    pub(crate) throttled_ns: Option<u64>,
    /// How often its control groups reached a memory limit.
    pub(crate) memory_limit_hits: u64,
    /// The time in which some thread of its group, or else of the machine, waited for memory.
    pub(crate) memory_wait_ns: Option<u64>,
    pub(crate) write_limit: Option<WriteLimit>,
    pub(crate) drives: Option<Drives>,
}

#[derive(Clone, Debug)]
pub(crate) struct Thread {
    pub(crate) id: u32,
    pub(crate) role: Role,
    pub(crate) state: State,
    /// Its time on a CPU.
    pub(crate) ran_ns: u64,
    /// Its time on a run queue. A wait is added when it ends.
    pub(crate) queued_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    EventLoop,
    /// Writes and syncs commit groups for an event loop.
    Writer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Sleeping,
    /// On a CPU, or waiting for one.
    Runnable,
    Stopped,
    /// In uninterruptible sleep, in this kernel function. The name is empty if the kernel hides it.
    Blocked(Box<str>),
}

/// The sum over the drives below a broker's logs and journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Drives {
    pub(crate) in_flight: u64,
    pub(crate) reads: u64,
    pub(crate) read_bytes: u64,
    pub(crate) writes: u64,
    pub(crate) written_bytes: u64,
    /// The sum of the times of all writes.
    pub(crate) write_ns: u64,
    pub(crate) discarded_bytes: u64,
    pub(crate) discard_ns: u64,
    pub(crate) flush_ns: u64,
    /// The time with a request in flight, as a mean over the drives.
    pub(crate) busy_ns: u64,
    /// The bytes written to all their volumes, before a mirror or parity multiplies them.
    pub(crate) volume_bytes: u64,
    /// What all brokers on these drives have dirtied or written directly. It is unknown once one
    /// of them has ended.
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

/// A control group's limit on the writes to a broker's drives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLimit {
    /// It is `u64::MAX` if only the number of requests is limited.
    pub(crate) bytes_per_s: u64,
    /// The writes of any process that have reached the drives.
    pub(crate) writes_in_flight: u64,
}
