//! Probes of the host and the data directory, and the latency floors that they allow.
//!
//! Reading order: [`Environment`] (facts and warnings), [`direct_io()`] and [`uring_available`]
//! (capability checks), [`HostSample`] and [`DeviceCounters`] (sampled before and after a run),
//! [`Floors`] (lower bounds for latencies), [`probe`](mod@probe) and [`fio`] (disk benchmarks).
//!
//! Most modules in this folder only read facts. `probes` puts a load on the machine, `samplers`
//! observes the machine during a run, and `bare` holds the minimal reference programs that the
//! brokers are compared with.

pub(crate) mod aftermath;
mod balloon;
pub(crate) mod bare;
pub mod cpu;
pub mod device;
pub mod direct_io;
pub mod filesystem;
pub(crate) mod host_facts;
pub mod kernel;
pub mod limits;
pub(crate) mod log_sync;
pub(crate) mod other_work;
pub(crate) mod owned_folder;
pub(crate) mod probes;
pub(crate) mod samplers;
pub(crate) mod space_watch;
mod system_calls;
#[cfg(test)]
mod tests;
mod text;
pub mod uring;
pub mod warnings;

use std::path::Path;

use serde_json::{Value, json};

use crate::runtime::measure::environment::{DiskIdentity, RecordedEnvironment};
use crate::runtime::measure::machine;

use limits::CpuQuota;

#[cfg(test)]
pub use contamination::StealLevel;
pub use contamination::{Contamination, HostSample};
pub use cpu::CpuFacts;
pub use device::{DeviceCounters, DeviceFacts};
#[cfg(test)]
pub use direct_io::DirectIoReason;
pub use direct_io::{DirectIo, DirectIoUnavailable, direct_io};
#[cfg(test)]
pub use filesystem::StorageClass;
pub use filesystem::{
    FilesystemFacts, NotEnoughSpace, drop_cached, require_free_space, write_back,
};
pub use floor::{FloorError, FloorSettings, Floors};
pub use flushes::{SyncPath, try_flushes};
pub use kernel::KernelFacts;
pub use limits::LimitFacts;
pub use oom::OomKills;
pub use probes::{fio, floor, flushes, probe, samples, scratch};
pub use process::{ProcessUse, cpu_time};
pub use samplers::{contamination, oom, process};
pub use samples::Samples;
pub use uring::{UringFacts, UringUnavailable, require_locked_memory, uring_available};
pub use warnings::Warning;

/// The facts about the machine and the data directory that a result records.
#[derive(Debug)]
pub struct Environment {
    /// The facts about the CPUs.
    pub cpu: CpuFacts,
    /// The facts about the kernel.
    pub kernel: KernelFacts,
    /// The resource limits of this process.
    pub limits: LimitFacts,
    /// The data directory's file system.
    pub filesystem: FilesystemFacts,
    /// The block device that holds the data directory, or `None` if the file system has none or it
    /// cannot be identified.
    pub device: Option<DeviceFacts>,
    /// The alignment that `O_DIRECT` needs in the data directory, or the reason why direct I/O does
    /// not reach a device there.
    pub direct_io: Result<DirectIo, DirectIoUnavailable>,
    /// The preloaded libraries, which may intercept system calls such as `fsync`.
    pub preloaded: Vec<String>,
    /// The facts about io_uring, or the reason why it cannot be used.
    pub uring: Result<UringFacts, UringUnavailable>,
}

impl Environment {
    /// Reads all facts for runs in `directory`. This never fails: a fact that cannot be read is
    /// recorded as unknown.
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

    /// Returns the number of CPUs that this process may use: those in its affinity mask, or the
    /// lowest CPU quota of its cgroup and that cgroup's ancestors if that is lower.
    pub fn effective_cpus(&self) -> Option<f64> {
        effective_cpus(&self.cpu, &self.limits)
    }

    /// Returns warnings about conditions on this machine that would distort a run with
    /// `process_count` processes.
    pub fn warnings(&self, process_count: usize) -> Vec<Warning> {
        warnings::of(self, process_count)
    }

    /// Returns a hash of 16 hex digits that identifies the environment. It covers ackmark's version
    /// and build profile, and the facts that are equal after a reboot and on another machine of the
    /// same kind.
    pub fn fingerprint(&self) -> String {
        let identity = json!(machine::identity(&machine::recorded(&self.facts_json())));
        let text = format!("{identity} {} {}", env!("CARGO_PKG_VERSION"), build_profile());
        format!("{:016x}", fnv1a(&text))
    }

    /// Returns all facts as one JSON object, in which an unavailable fact is the string `unknown`.
    pub fn to_json(&self) -> Value {
        let mut facts = self.facts_json();
        facts["topology"] = cpu::topology::Topology::capture().to_json();
        facts["free_page_reporting"] = balloon::reports_free_pages().into();
        facts["disk"] = json!(DiskIdentity::of(&self.filesystem.directory));
        let members = self.device.as_ref().map(DeviceFacts::pool_members);
        if let Some(members) = members.filter(|members| members.len() > 1) {
            facts["pool_members"] = members.into();
        }
        facts["fingerprint"] = self.fingerprint().into();
        facts
    }

    /// Returns the facts of [`Environment::to_json`] as a result holds them.
    pub(crate) fn recorded(&self) -> RecordedEnvironment {
        self.to_json().into()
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

/// Computes the 64-bit FNV-1a hash, which is stable across builds. A fingerprint needs no
/// cryptographic strength.
fn fnv1a(text: &str) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    text.as_bytes().iter().fold(0xcbf2_9ce4_8422_2325, step)
}
