//! Warnings about host conditions that affect the measurements.

use std::fmt;

use super::Environment;
use super::filesystem::StorageClass;
use crate::runtime::measure::storage_facts;
use crate::runtime::measure::warning::{self, MachineFact, Severity};

/// A host condition that affects the measurements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The run has more processes than CPUs.
    Oversubscribed {
        /// The number of CPUs that this process may use.
        cpu_count: usize,
        /// The number of processes, counting the nodes and the load generator.
        process_count: usize,
    },
    /// A cgroup quota allows less CPU time than the available CPUs.
    CpuQuota {
        /// The quota, in CPUs.
        cpus: String,
    },
    /// Preloaded libraries may intercept system calls.
    Preloaded {
        /// The libraries' paths, separated by commas.
        libraries: String,
    },
    /// The file system is mounted without write barriers.
    NoBarrier {
        /// The mount option.
        option: String,
    },
    /// The host is a virtual machine.
    VirtualMachine,
    /// The device has a volatile cache.
    VolatileWriteCache {
        /// The block device's name.
        device: String,
    },
    /// The device claims to have no volatile cache.
    WriteThrough {
        /// The block device's name.
        device: String,
    },
    /// The disk is virtual, or is a software device.
    VirtualDisk {
        /// The block device's name.
        device: String,
        /// The device's kernel driver, or `unknown`.
        driver: String,
    },
    /// The disk is physical but not NVMe.
    NotNvme {
        /// The block device's name.
        device: String,
    },
    /// No block device is known for the directory.
    DeviceUnknown {
        /// The kind of file system, or `unknown`.
        kind: String,
    },
    /// The directory is in memory.
    Memory {
        /// The kind of file system, or `unknown`.
        kind: String,
    },
    /// The directory is on overlayfs.
    Overlay,
    /// The directory is on a network or FUSE file system.
    Remote {
        /// The kind of file system, or `unknown`.
        kind: String,
    },
    /// The CPU changes its frequency with load.
    Governor {
        /// The name of the CPU frequency governor.
        governor: String,
    },
    /// This build is not optimised.
    DebugBuild,
}

impl Warning {
    /// Returns the warning's stable, machine-readable name.
    pub fn code(&self) -> &'static str {
        match self {
            Warning::Oversubscribed { .. } => "oversubscribed",
            Warning::CpuQuota { .. } => "cpu_quota",
            Warning::Preloaded { .. } => "preloaded",
            Warning::NoBarrier { .. } => "no_barrier",
            Warning::VirtualMachine => "virtual_machine",
            Warning::VolatileWriteCache { .. } => "volatile_write_cache",
            Warning::WriteThrough { .. } => "write_through",
            Warning::VirtualDisk { .. } => "virtual_disk",
            Warning::NotNvme { .. } => "not_nvme",
            Warning::DeviceUnknown { .. } => "device_unknown",
            Warning::Memory { .. } => "memory",
            Warning::Overlay => "overlay",
            Warning::Remote { .. } => "remote",
            Warning::Governor { .. } => "governor",
            Warning::DebugBuild => "debug_build",
        }
    }

    /// Converts the warning into the form that a result stores, with its severity.
    pub(crate) fn typed(&self) -> warning::Warning {
        let with = |severity| warning::Warning::new(severity, self.to_string());
        let mut typed = match self {
            Warning::WriteThrough { device } => storage_facts::write_through(&[device.as_str()]),
            Warning::Preloaded { libraries } => with(Severity::LessDurable)
                .with_brief(format!("preloaded libraries may turn fsync into a no-op: {libraries}")),
            Warning::CpuQuota { cpus } => with(Severity::SlowCpus)
                .with_brief(format!("a control group's quota allows {cpus} CPUs")),
            Warning::Governor { governor } => {
                with(Severity::SlowCpus).with_brief(format!("CPU frequency governor `{governor}`"))
            }
            Warning::DebugBuild => with(Severity::SlowCpus).with_brief("debug build"),
            // The five storage warnings that follow get only the severity `Caveat`, because the
            // summary already shows a `power_loss_doubt` for each of them in every cell that syncs.
            Warning::NoBarrier { .. }
            | Warning::Memory { .. }
            | Warning::Overlay
            | Warning::Remote { .. }
            | Warning::DeviceUnknown { .. }
            // `Oversubscribed` and `VirtualMachine` get only the severity `Caveat`, because the
            // summary covers them in its lines "CPUs" and "Untested".
            | Warning::Oversubscribed { .. }
            | Warning::VirtualMachine => with(Severity::Caveat),
            Warning::VolatileWriteCache { .. }
            | Warning::VirtualDisk { .. }
            | Warning::NotNvme { .. } => with(Severity::Setup),
        };
        typed.machine_fact = self.machine_fact();
        typed
    }

    /// Returns the property of the machine that the warning describes. A warning that the results
    /// are invalid, or that a sync may not be durable, has none, so that it is always shown whole.
    fn machine_fact(&self) -> Option<MachineFact> {
        match self {
            Warning::Oversubscribed { .. } => Some(MachineFact::Oversubscribed),
            Warning::CpuQuota { .. } => Some(MachineFact::CpuQuota),
            Warning::VirtualMachine => Some(MachineFact::VirtualMachine),
            Warning::VolatileWriteCache { .. } => Some(MachineFact::VolatileWriteCache),
            Warning::VirtualDisk { .. } => Some(MachineFact::VirtualDisk),
            Warning::NotNvme { .. } => Some(MachineFact::NotNvme),
            Warning::DeviceUnknown { .. } | Warning::Overlay => Some(MachineFact::UnknownDevice),
            Warning::Governor { .. } => Some(MachineFact::Governor),
            Warning::Preloaded { .. }
            | Warning::NoBarrier { .. }
            | Warning::WriteThrough { .. }
            | Warning::Memory { .. }
            | Warning::Remote { .. }
            | Warning::DebugBuild => None,
        }
    }

    /// Whether a run raises this warning for each data directory, instead of once for the host.
    pub(crate) fn is_raised_per_directory(&self) -> bool {
        matches!(self, Warning::WriteThrough { .. })
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::Oversubscribed { cpu_count, process_count } => write!(
                f,
                "oversubscribed: {process_count} processes share {cpu_count} CPUs, so latencies \
                 include waiting for a CPU; see docs/guides/troubleshooting.md"
            ),
            Warning::CpuQuota { cpus } => write!(
                f,
                "a control group's quota allows {cpus} CPUs, so latencies may include \
                 throttling; see docs/guides/troubleshooting.md"
            ),
            Warning::Preloaded { libraries } => write!(
                f,
                "preloaded libraries may turn fsync into a no-op: {libraries}; remove them from \
                 LD_PRELOAD and /etc/ld.so.preload"
            ),
            Warning::NoBarrier { option } => write!(
                f,
                "the file system is mounted with `{option}`, so fsync does not flush the device \
                 cache; remount it without that option"
            ),
            Warning::VirtualMachine => {
                f.write_str("virtual machine: the hypervisor may ignore the guest's disk flushes")
            }
            Warning::VolatileWriteCache { device } => write!(
                f,
                "{device} has a volatile write cache, so only flushed writes survive a power failure"
            ),
            Warning::WriteThrough { device } => {
                f.write_str(&storage_facts::write_through(&[device.as_str()]).text)
            }
            Warning::VirtualDisk { device, driver } => write!(
                f,
                "{device} is a virtual disk (driver {driver}): latency and durability depend on \
                 the storage behind it"
            ),
            Warning::NotNvme { device } => write!(f, "{device} is not an NVMe device"),
            Warning::DeviceUnknown { kind } => write!(
                f,
                "cannot identify the block device of this file system ({kind}), so its write \
                 cache is unknown"
            ),
            Warning::Memory { kind } => write!(
                f,
                "the data directory is in memory ({kind}), so no mode is durable; use a directory \
                 on a disk"
            ),
            Warning::Overlay => f.write_str(
                "the data directory is on overlayfs, so its block device is unknown; in a \
                 container, mount a volume",
            ),
            Warning::Remote { kind } => write!(
                f,
                "the data directory is on {kind}, so durability depends on its server; use a \
                 directory on a local disk"
            ),
            Warning::Governor { governor } => write!(
                f,
                "CPU frequency governor `{governor}`: latencies vary with CPU load; set it to \
                 `performance`"
            ),
            Warning::DebugBuild => {
                f.write_str("debug build: the measurements are not valid; build with --release")
            }
        }
    }
}

/// The warnings for a run of `process_count` processes in this environment.
pub(super) fn of(environment: &Environment, process_count: usize) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if let Some(option) = environment.filesystem.no_barrier() {
        warnings.push(Warning::NoBarrier { option: option.to_owned() });
    }
    if !environment.preloaded.is_empty() {
        warnings.push(Warning::Preloaded { libraries: environment.preloaded.join(", ") });
    }
    if cfg!(debug_assertions) {
        warnings.push(Warning::DebugBuild);
    }
    warnings.extend(cpu_warnings(environment, process_count));
    warnings.extend(filesystem_warnings(environment));
    warnings.extend(device_warnings(environment));
    warnings
}

fn cpu_warnings(environment: &Environment, process_count: usize) -> Vec<Warning> {
    let cpu = &environment.cpu;
    let mut warnings = Vec::new();
    let effective = environment.effective_cpus();
    if let Some(cpus) = effective.filter(|cpus| *cpus < process_count as f64) {
        warnings.push(Warning::Oversubscribed { cpu_count: (cpus as usize).max(1), process_count });
    }
    if let Some(cpus) = effective.filter(|cpus| cpu.allowed_count.is_some_and(|n| *cpus < n as f64))
    {
        warnings.push(Warning::CpuQuota { cpus: format!("{cpus:.2}") });
    }
    if cpu.hypervisor == Some(true) {
        warnings.push(Warning::VirtualMachine);
    }
    if let Some(governor) = cpu.governor.clone().filter(|name| name != "performance") {
        warnings.push(Warning::Governor { governor });
    }
    warnings
}

fn filesystem_warnings(environment: &Environment) -> Vec<Warning> {
    let kind = || super::text::shown(environment.filesystem.kind_name());
    let mut warnings = Vec::new();
    match environment.filesystem.storage_class {
        StorageClass::Memory => warnings.push(Warning::Memory { kind: kind() }),
        StorageClass::Overlay => warnings.push(Warning::Overlay),
        StorageClass::Remote => warnings.push(Warning::Remote { kind: kind() }),
        StorageClass::Device | StorageClass::Unknown if environment.device.is_none() => {
            warnings.push(Warning::DeviceUnknown { kind: kind() });
        }
        StorageClass::Device | StorageClass::Unknown => {}
    }
    warnings
}

fn device_warnings(environment: &Environment) -> Vec<Warning> {
    let Some(device) = &environment.device else { return Vec::new() };
    let name = || device.name.clone();
    let mut warnings = Vec::new();
    match device.effective_write_cache().as_deref() {
        Some("write back") => warnings.push(Warning::VolatileWriteCache { device: name() }),
        Some("write through") => warnings.push(Warning::WriteThrough { device: name() }),
        _ => {}
    }
    if device.is_virtual() {
        let driver = super::text::shown(device.driver.clone());
        warnings.push(Warning::VirtualDisk { device: name(), driver });
    } else if !device.is_nvme() {
        warnings.push(Warning::NotNvme { device: name() });
    }
    warnings
}
