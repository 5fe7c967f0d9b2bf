//! A host's CPUs, memory and environment, in a serialisable form that a remote host can send to the
//! harness.

use std::path::Path;

use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};

use super::cpu::topology::Topology;
use super::{CpuFacts, Environment, LimitFacts, Warning, filesystem, system_calls, text};
use crate::config::host_limits;
use crate::runtime::measure::environment::RecordedEnvironment;
use crate::runtime::measure::warning;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HostFacts {
    /// The identifier of the host's running kernel: see [`kernel_id`].
    pub(crate) kernel: String,
    pub(crate) topology: Topology,
    /// The number of usable logical CPUs, or the cgroup's CPU quota if that is lower.
    pub(crate) cpus: f64,
    /// The installed memory, or the memory limit if that is lower.
    pub(crate) memory_bytes: u64,
    /// The hard limit on open files, if there is one.
    pub(crate) open_files_max: Option<u64>,
    /// The environment, as stored in a result.
    pub(crate) environment: RecordedEnvironment,
    /// The host's warnings, except those that depend on the build, the number of processes or their
    /// pinning.
    pub(crate) warnings: Vec<warning::Warning>,
}

impl HostFacts {
    pub(crate) fn capture(directory: &Path) -> HostFacts {
        let environment = Environment::capture(directory);
        let mut warnings = environment.warnings(0);
        warnings.retain(|fact| *fact != Warning::DebugBuild && !fact.is_raised_per_directory());
        HostFacts {
            environment: environment.recorded(),
            warnings: warnings.iter().map(Warning::typed).collect(),
            ..HostFacts::size()
        }
    }

    /// Reads only the kernel id, the CPUs, the memory and the limit on open files. The environment
    /// and its warnings stay empty, because they require a trial write.
    pub(crate) fn size() -> HostFacts {
        let limits = LimitFacts::capture();
        HostFacts {
            kernel: kernel_id().to_owned(),
            topology: Topology::capture(),
            cpus: super::effective_cpus(&CpuFacts::capture(), &limits).unwrap_or(1.0),
            memory_bytes: host_limits::memory_bytes().unwrap_or(u64::MAX),
            open_files_max: getrlimit(Resource::Nofile).maximum,
            ..HostFacts::default()
        }
    }
}

/// Returns the kernel's boot id. Hosts with the same id are containers or namespaces on one
/// machine, and share its CPUs and disks.
pub(crate) fn kernel_id() -> &'static str {
    static ID: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    ID.get_or_init(|| {
        text::read("/proc/sys/kernel/random/boot_id")
            .unwrap_or_else(|| uuid::Uuid::new_v4().to_string())
    })
}

/// The identity and the current free space of a directory's file system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Space {
    /// The kernel id and the device number, which together identify the file system across hosts.
    pub(crate) filesystem: (String, Option<(u32, u32)>),
    pub(crate) free_bytes: u64,
}

impl Space {
    /// Reads the free space of `directory`; `None` if its file system does not report it.
    pub(crate) fn of(directory: &Path) -> Option<Space> {
        Some(Space {
            filesystem: (kernel_id().to_owned(), filesystem::device_number(directory)),
            free_bytes: system_calls::file_system_status(directory).ok()?.free_bytes,
        })
    }
}
