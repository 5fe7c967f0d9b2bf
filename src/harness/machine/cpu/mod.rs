//! Reads the facts about the CPUs: their model, which of them this process may use, and whether
//! they are virtual.

mod arm;
#[cfg(test)]
pub(crate) mod examples;
mod hypervisor;
pub(crate) mod numa;
pub(crate) mod placement;
pub(crate) mod topology;

use std::path::Path;

use serde_json::{Value, json};

use super::text::{self, field, list_count};

/// Facts about the processors; `None` means the host does not report the fact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CpuFacts {
    /// The model name of the first CPU.
    pub model: Option<String>,
    /// The microcode revision of the first CPU.
    pub microcode: Option<String>,
    /// The number of online logical CPUs.
    pub online_count: Option<usize>,
    /// The CPUs that this process may run on, as a list such as `0-3,8`.
    pub allowed: Option<String>,
    /// How many CPUs this process may run on.
    pub allowed_count: Option<usize>,
    /// The number of online NUMA nodes.
    pub numa_node_count: Option<usize>,
    /// Whether simultaneous multithreading (SMT) is active, so that logical CPUs share a core.
    pub smt_active: Option<bool>,
    /// The frequency governor of CPU 0.
    pub governor: Option<String>,
    /// Whether the CPU flags or the firmware show that this is a virtual machine.
    pub hypervisor: Option<bool>,
}

impl CpuFacts {
    /// Reads the facts of this host and process.
    pub fn capture() -> CpuFacts {
        CpuFacts::from_texts(
            &text::read("/proc/cpuinfo").unwrap_or_default(),
            &text::read("/proc/self/status").unwrap_or_default(),
            Path::new("/sys"),
        )
    }

    pub(super) fn from_texts(cpuinfo: &str, status: &str, sysfs: &Path) -> CpuFacts {
        let allowed = field(status, "Cpus_allowed_list");
        let list = |path| text::read(path).and_then(|list| list_count(&list));
        CpuFacts {
            model: field(cpuinfo, "model name").map(str::to_owned).or_else(|| arm::model(cpuinfo)),
            microcode: field(cpuinfo, "microcode").map(str::to_owned),
            online_count: list("/sys/devices/system/cpu/online"),
            allowed: allowed.map(str::to_owned),
            allowed_count: allowed.and_then(list_count),
            numa_node_count: list("/sys/devices/system/node/online"),
            smt_active: text::read_flag("/sys/devices/system/cpu/smt/active"),
            governor: text::read("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
            hypervisor: hypervisor::detect(cpuinfo, sysfs),
        }
    }

    /// Returns the facts as a JSON object.
    pub fn to_json(&self) -> Value {
        json!({
            "model": text::json(self.model.clone()),
            "microcode": text::json(self.microcode.clone()),
            "online_count": text::json(self.online_count),
            "allowed": text::json(self.allowed.clone()),
            "allowed_count": text::json(self.allowed_count),
            "numa_node_count": text::json(self.numa_node_count),
            "smt_active": text::json(self.smt_active),
            "governor": text::json(self.governor.clone()),
            "hypervisor": text::json(self.hypervisor),
        })
    }
}
