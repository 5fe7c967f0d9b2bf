//! The causes of a stall, each with its name and a remedy to try.
//!
//! The table is in order of precedence: a cause is listed above those whose symptoms it also
//! produces. For example, a cgroup's disk limit fills the memory with dirty pages, and another
//! process's writes make the disk look slow.

macro_rules! causes {
    ($($variant:ident = $name:literal, $label:literal, $advice:literal;)*) => {
        /// Why records were late. If two causes explain a wait, the one that sorts first is named.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Cause {
            $($variant,)*
        }

        impl Cause {
            /// Returns the cause with this name in results. A name from a later release gives
            /// [`Cause::Unknown`].
            pub(crate) fn named(name: &str) -> Cause {
                match name {
                    $($name => Cause::$variant,)*
                    _ => Cause::Unknown,
                }
            }

            /// Returns the cause's name in results.
            pub(crate) const fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// Returns the cause's name in reports.
            pub(crate) fn label(self) -> &'static str {
                [$($label,)*][self as usize]
            }

            /// Returns the remedy to try, as a phrase without a full stop.
            pub(crate) fn advice(self) -> &'static str {
                [$($advice,)*][self as usize]
            }
        }
    };
}

causes! {
    BrokerStopped = "broker_stopped", "stopped broker",
        "find what sends it SIGSTOP or traces it";
    FileSystemFrozen = "file_system_frozen", "frozen file system",
        "move snapshots and backups off this volume";
    CpuQuota = "cpu_quota", "CPU quota", "raise or remove the cgroup's CPU limit";
    DiskLimit = "disk_limit", "disk limit", "raise or remove the cgroup's I/O limit";
    Memory = "memory", "lack of memory", "raise the cgroup's memory limit, or add memory";
    MachinePaused = "machine_paused", "paused machine", "use dedicated CPUs or bare metal";
    Discard = "discard", "deletion (discard)", "mount without discard, and run fstrim when idle";
    OtherWriter = "other_writer", "other writer", "stop it, or give the brokers their own drive";
    SegmentWait = "segment_wait", "wait for a segment", "lower the rate, or use a faster drive";
    Checkpoint = "checkpoint", "journal checkpoint", "use a faster drive";
    RollFlush = "roll_flush", "segment roll", "lower segment_bytes";
    WriteBack = "write_back", "write-back", "lower vm.dirty_background_bytes";
    Device = "device", "slow device", "check the volume's limits, or use a faster drive";
    FileSystem = "file_system", "file system", "try another file system or segment_preparation";
    CpuStolen = "cpu_stolen", "stolen CPU", "compare modes, since the load itself can provoke it";
    CpuContention = "cpu_contention", "wait for a CPU", "add CPUs, or stop other processes";
    BrokerBusy = "broker_busy", "busy broker", "add shards and partitions, or lower the rate";
    Driver = "driver", "late load generator", "give the load generator more threads, or its own host";
    IsrChange = "isr_change", "ISR change", "find out why a replica fell behind";
    Failover = "failover", "leader failover", "lower session_timeout";
    InjectedFault = "injected_fault", "injected fault", "see the workload's [[fault]] tables";
    Unknown = "unknown", "unknown", "see in which stage the records waited";
}

impl Cause {
    /// Whether this cause means that a broker is stopped or waits in the kernel, so that more CPUs
    /// would not help it.
    pub(crate) fn blocks_broker(self) -> bool {
        matches!(
            self,
            Cause::BrokerStopped
                | Cause::FileSystemFrozen
                | Cause::DiskLimit
                | Cause::Memory
                | Cause::Discard
                | Cause::OtherWriter
                | Cause::SegmentWait
                | Cause::Checkpoint
                | Cause::RollFlush
                | Cause::WriteBack
                | Cause::Device
                | Cause::FileSystem
        )
    }

    /// Returns the cause of highest precedence among those whose flag in `shown` is true, or
    /// `Unknown` if there is none.
    pub(super) fn first(shown: &[(Cause, bool)]) -> Cause {
        let causes = shown.iter().filter(|(_, is_shown)| *is_shown).map(|(cause, _)| *cause);
        causes.min().unwrap_or(Cause::Unknown)
    }
}
