//! Probes of the host and the data directory, and the latency floors that they allow.
//!
//! Reading order: [`Environment`] (facts and warnings), [`direct_io()`] and [`uring_available`]
//! (capability checks), [`HostSample`] and [`DeviceCounters`] (sampled before and after a run),
//! [`Floors`] (lower bounds for latencies), [`probe`](mod@probe) and [`fio`] (disk benchmarks).
//!
//! The modules at the top read facts. `probes` load the machine, `samplers` watch a run, and `bare`
//! holds the reference programs that the brokers are compared with.

pub(crate) mod aftermath;
mod balloon;
pub(crate) mod bare;
pub mod cpu;
pub mod device;
pub mod direct_io;
pub mod filesystem;
pub(crate) mod flushers;
pub(crate) mod host_facts;
pub mod kernel;
pub mod limits;
pub(crate) mod log_sync;
pub(crate) mod owned_folder;
pub(crate) mod probes;
pub(crate) mod samplers;
mod system_calls;
#[cfg(test)]
mod tests;
mod text;
pub mod uring;
pub mod warnings;

use std::path::Path;

use serde_json::{Value, json};

use crate::runtime::measure::machine;

use limits::CpuQuota;

pub use contamination::{Contamination, HostSample, StealLevel};
pub use cpu::CpuFacts;
pub use device::{DeviceCounters, DeviceFacts};
pub use direct_io::{DirectIo, DirectIoReason, DirectIoUnavailable, direct_io};
pub use filesystem::{
    FilesystemFacts, NotEnoughSpace, StorageClass, drop_cached, require_free_space, write_back,
};
pub use floor::{FloorError, FloorSettings, Floors};
pub use flushes::{SyncPath, try_flushes};
pub use kernel::KernelFacts;
pub use limits::LimitFacts;
pub use oom::OomKills;
pub use probe::{Probe, ProbeError, probe};
pub use probes::{fio, floor, flushes, probe, samples, scratch};
pub use process::{ProcessUse, cpu_time};
pub use samplers::{contamination, oom, process};
pub use samples::Samples;
pub use uring::{UringFacts, UringUnavailable, require_locked_memory, uring_available};
pub use warnings::Warning;

/// Everything a result says about where it was measured.
#[derive(Debug)]
pub struct Environment {
    /// The processors.
    pub cpu: CpuFacts,
    /// The kernel.
    pub kernel: KernelFacts,
    /// Limits of this process.
    pub limits: LimitFacts,
    /// The data directory's file system.
    pub filesystem: FilesystemFacts,
    /// The block device below it; `None` if there is none of its own or it is not known.
    pub device: Option<DeviceFacts>,
    /// Whether O_DIRECT there reaches a device.
    pub direct_io: Result<DirectIo, DirectIoUnavailable>,
    /// Libraries preloaded over the system's own calls.
    pub preloaded: Vec<String>,
    /// Whether io_uring may be used.
    pub uring: Result<UringFacts, UringUnavailable>,
}

impl Environment {
    /// Reads all facts for runs in `directory`. Never fails: what cannot be learned is unknown.
    pub fn capture(directory: &Path) -> Environment {
        Environment {
            cpu: CpuFacts::capture(),
            kernel: KernelFacts::capture(),
            limits: LimitFacts::capture(),
            filesystem: FilesystemFacts::capture(directory),
            device: DeviceFacts::capture(directory),
            direct_io: direct_io(directory),
            preloaded: flushes::preloaded_here(),
            uring: uring_available(1),
        }
    }

    /// CPUs this process may use: those it may run on, or fewer by the lowest quota of its control
    /// group and the groups above it.
    pub fn effective_cpus(&self) -> Option<f64> {
        effective_cpus(&self.cpu, &self.limits)
    }

    /// What limits the figures of a run of `process_count` processes here.
    pub fn warnings(&self, process_count: usize) -> Vec<Warning> {
        warnings::of(self, process_count)
    }

    /// Sixteen hex digits over ackmark's version and build, and the facts that stay the same after
    /// a reboot and on another machine of the same kind.
    pub fn fingerprint(&self) -> String {
        let identity = json!(machine::identity(&machine::recorded(&self.facts_json())));
        let text = format!("{identity} {} {}", env!("CARGO_PKG_VERSION"), build_profile());
        format!("{:016x}", fnv1a(&text))
    }

    /// All facts as one JSON object. A fact this host does not tell is the string `unknown`.
    pub fn to_json(&self) -> Value {
        let mut facts = self.facts_json();
        facts["topology"] = cpu::topology::Topology::capture().to_json();
        facts["free_page_reporting"] = balloon::reports_free_pages().into();
        let members = self.device.as_ref().map(DeviceFacts::pool_members);
        if let Some(members) = members.filter(|members| members.len() > 1) {
            facts["pool_members"] = members.into();
        }
        facts["fingerprint"] = self.fingerprint().into();
        facts
    }

    fn facts_json(&self) -> Value {
        json!({
            "build_profile": build_profile(),
            "version": env!("CARGO_PKG_VERSION"),
            "cpu": self.cpu.to_json(),
            "kernel": self.kernel.to_json(),
            "effective_cpus": text::json(self.effective_cpus()),
            "preloaded": self.preloaded,
            "limits": self.limits.to_json(),
            "filesystem": self.filesystem.to_json(),
            "device": text::json(self.device.as_ref().map(DeviceFacts::to_json)),
            "direct_io": self.direct_io_json(),
            "io_uring": uring::to_json(&self.uring),
        })
    }

    fn direct_io_json(&self) -> Value {
        match &self.direct_io {
            Ok(direct) => json!({
                "available": true,
                "offset_align_bytes": direct.offset_align,
                "memory_align_bytes": direct.memory_align,
                "block_bytes": direct.block_bytes,
                // Deprecated: whether the kernel reports the alignment.
                "verified": self.filesystem.direct_offset_align_bytes.is_some(),
            }),
            Err(unavailable) => {
                json!({ "available": false, "reason": unavailable.reason.to_string() })
            }
        }
    }
}

fn effective_cpus(cpu: &CpuFacts, limits: &LimitFacts) -> Option<f64> {
    let allowed = cpu.allowed_count.map(|count| count as f64);
    let quota = match limits.cgroup_cpus {
        Some(CpuQuota::Cpus(cpus)) => Some(cpus),
        Some(CpuQuota::Unlimited) | None => None,
    };
    allowed.into_iter().chain(quota).reduce(f64::min)
}

fn build_profile() -> &'static str {
    if cfg!(debug_assertions) { "debug" } else { "release" }
}

/// FNV-1a, 64 bits: stable across builds, and nobody attacks a fingerprint.
fn fnv1a(text: &str) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    text.as_bytes().iter().fold(0xcbf2_9ce4_8422_2325, step)
}
