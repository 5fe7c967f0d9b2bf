//! Durability modes, which say what an acknowledgement guarantees about the disk, and the I/O
//! settings that implement them.

use std::fmt;
use std::time::Duration;

/// What an event loop does once it has nothing to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Idle {
    /// The event loop sleeps until something happens.
    #[default]
    Sleep,
    /// The event loop polls briefly before it sleeps, which saves the wake-up but needs a spare
    /// CPU.
    Spin,
}

/// When pages of the `page-cache-flush` mode are synced (Kafka `flush.messages`, `flush.ms`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Flush {
    /// The append that brings the unsynced records to this count waits for a sync.
    pub messages: u64,
    /// A background sync starts this long after the oldest unsynced append.
    pub interval: Duration,
}

/// A durability mode: what is guaranteed for a record once the broker counts it as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DurabilityMode {
    /// `page-cache`: written with pwrite(2). Survives a killed process; a lost page cache loses it.
    PageCache,
    /// `page-cache-flush`: as `page-cache`, with a sync after a set number of records or a set
    /// time.
    PageCacheFlush(Flush),
    /// `fsync`: buffered write, then fdatasync(2). Survives power loss if the device honours a flush.
    Fsync,
    /// `direct`: O_DIRECT write. On the device, perhaps only in its volatile cache: not durable.
    Direct,
    /// `direct-fsync`: O_DIRECT write linked to fdatasync. Survives power loss as `fsync` does.
    DirectFsync,
    /// `direct-dsync`: O_DIRECT write with RWF_DSYNC (FUA where the device has it, else a flush).
    DirectDsync,
}

/// How a write is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Sync {
    /// No sync follows the write.
    None,
    /// The write itself carries RWF_DSYNC.
    Dsync,
    /// fdatasync(2) after the write.
    Fdatasync,
}

/// How a shard (a broker's event-loop thread) issues the write and the sync of a group of batches
/// that are committed together (`commit_route`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CommitRoute {
    /// `async`: one asynchronous write without a sync; the `direct` mode only.
    Async,
    /// `async-dsync`: one asynchronous write that carries RWF_DSYNC.
    AsyncDsync,
    /// `linked-fsync`: an asynchronous write linked to an asynchronous fdatasync.
    LinkedFsync,
    /// `blocking-helper`: a helper thread makes the blocking calls.
    BlockingHelper,
    /// `inline`: the event loop's own thread makes the blocking calls and stalls meanwhile.
    Inline,
}

impl DurabilityMode {
    /// Returns the mode's name in workloads, reports and topic configs.
    pub fn name(self) -> &'static str {
        match self {
            DurabilityMode::PageCache => "page-cache",
            DurabilityMode::PageCacheFlush(_) => "page-cache-flush",
            DurabilityMode::Fsync => "fsync",
            DurabilityMode::Direct => "direct",
            DurabilityMode::DirectFsync => "direct-fsync",
            DurabilityMode::DirectDsync => "direct-dsync",
        }
    }

    /// Returns a short description of the mode's guarantee, which reports print next to its name.
    pub fn guarantee(self) -> &'static str {
        match self {
            DurabilityMode::PageCache => "survives a killed process, not a lost page cache",
            DurabilityMode::PageCacheFlush(_) => {
                "as page-cache; at most flush.messages or flush.ms of records unsynced"
            }
            DurabilityMode::Fsync => "survives power loss if the device honours flushes",
            DurabilityMode::Direct => "past the page cache, perhaps in the device's volatile cache",
            DurabilityMode::DirectFsync => "survives power loss if the device honours flushes",
            DurabilityMode::DirectDsync => {
                "survives power loss if the device honours FUA or flushes"
            }
        }
    }

    /// Returns whether segments are opened with O_DIRECT.
    pub fn is_direct(self) -> bool {
        matches!(
            self,
            DurabilityMode::Direct | DurabilityMode::DirectFsync | DurabilityMode::DirectDsync
        )
    }

    /// Returns whether an acknowledged record has been through a device flush.
    pub fn is_synced(self) -> bool {
        matches!(
            self,
            DurabilityMode::Fsync | DurabilityMode::DirectFsync | DurabilityMode::DirectDsync
        )
    }
}

impl fmt::Display for DurabilityMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl CommitRoute {
    /// Returns the route's name in configuration and reports.
    pub fn name(self) -> &'static str {
        match self {
            CommitRoute::Async => "async",
            CommitRoute::AsyncDsync => "async-dsync",
            CommitRoute::LinkedFsync => "linked-fsync",
            CommitRoute::BlockingHelper => "blocking-helper",
            CommitRoute::Inline => "inline",
        }
    }
}

impl Idle {
    /// Every variant with its name.
    pub const ALL: [(&str, Idle); 2] = [("sleep", Idle::Sleep), ("spin", Idle::Spin)];

    /// Returns the name used in configuration files.
    pub fn name(self) -> &'static str {
        Idle::ALL[self as usize].0
    }
}
