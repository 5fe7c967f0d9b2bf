//! What the kernel says about the brokers and the driver at one instant. Counters are cumulative.

use crate::types::BrokerId;

#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) at_ns: u64,
    /// How late the sampler woke up for it.
    pub(crate) late_ns: u64,
    /// A baseline is taken between stalls, and has no threads but the event loops.
    pub(crate) is_baseline: bool,
    /// The time that a hypervisor took from all CPUs.
    pub(crate) stolen_ns: Option<u64>,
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
    /// Whether one of its control groups limits writes to its devices.
    pub(crate) has_disk_limit: bool,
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
    /// Prepares, seals and checkpoints segments.
    Background,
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
    pub(crate) written_bytes: u64,
    pub(crate) discarded_bytes: u64,
    pub(crate) discard_ns: u64,
}
