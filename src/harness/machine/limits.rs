//! Reads this process's resource limits: locked memory, open files, and its cgroup's memory and CPU
//! quota.

use serde_json::{Value, json};

use super::text::{self, field};
pub(super) use crate::config::host_limits::cgroup_directories;
use crate::config::host_limits::memory_limit;

/// The resource limits of this process. A field is `None` if the limit could not be read.
#[derive(Clone, Debug, PartialEq)]
pub struct LimitFacts {
    /// The soft limit on locked memory (`RLIMIT_MEMLOCK`), in bytes.
    pub locked_memory: Option<Limit>,
    /// Whether the process holds CAP_IPC_LOCK and so ignores `locked_memory`.
    pub cap_ipc_lock: Option<bool>,
    /// The soft limit on the number of open files (`RLIMIT_NOFILE`).
    pub open_files: Option<Limit>,
    /// The lowest memory limit of this process's cgroup and its ancestors, in bytes. `memory.high`
    /// counts as a limit.
    pub cgroup_memory: Option<Limit>,
    /// Lowest CPU quota of this process's control group and its ancestors, in CPUs.
    pub cgroup_cpus: Option<CpuQuota>,
}

/// A limit in the unit of its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// A finite limit.
    At(u64),
    /// No limit. This variant compares greater than every finite limit.
    Unlimited,
}

/// A control group's CPU quota.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum CpuQuota {
    /// A finite quota, as CPU seconds per second.
    Cpus(f64),
    /// No quota. This variant compares greater than every finite quota.
    Unlimited,
}

impl LimitFacts {
    /// Reads the limits of this process.
    pub fn capture() -> LimitFacts {
        let limits = text::read("/proc/self/limits").unwrap_or_default();
        let status = text::read("/proc/self/status").unwrap_or_default();
        let groups = text::read("/proc/self/cgroup").unwrap_or_default();
        LimitFacts {
            locked_memory: soft_limit(&limits, "Max locked memory"),
            cap_ipc_lock: cap_ipc_lock(&status),
            open_files: soft_limit(&limits, "Max open files"),
            cgroup_memory: memory_limit(&groups)
                .map(|bytes| if bytes == u64::MAX { Limit::Unlimited } else { Limit::At(bytes) }),
            cgroup_cpus: cgroup_cpus(&groups),
        }
    }

    /// Returns the limits as a JSON object.
    pub fn to_json(&self) -> Value {
        json!({
            "locked_memory_bytes": text::json(self.locked_memory.map(Limit::to_json)),
            "cap_ipc_lock": text::json(self.cap_ipc_lock),
            "open_files": text::json(self.open_files.map(Limit::to_json)),
            "cgroup_memory_bytes": text::json(self.cgroup_memory.map(Limit::to_json)),
            "cgroup_cpus": text::json(self.cgroup_cpus.map(|quota| match quota {
                CpuQuota::Cpus(cpus) => Value::from(cpus),
                CpuQuota::Unlimited => Value::from("unlimited"),
            })),
        })
    }
}

impl Limit {
    fn to_json(self) -> Value {
        match self {
            Limit::At(amount) => Value::from(amount),
            Limit::Unlimited => Value::from("unlimited"),
        }
    }

    fn parse(word: &str) -> Option<Limit> {
        match word {
            "unlimited" | "max" | "-1" => Some(Limit::Unlimited),
            number => number.parse().ok().map(Limit::At),
        }
    }
}

impl std::fmt::Display for Limit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Limit::At(amount) => write!(f, "{amount}"),
            Limit::Unlimited => f.write_str("unlimited"),
        }
    }
}

/// Returns the soft limit in the row `name` of `limits`, the text of /proc/self/limits.
pub(super) fn soft_limit(limits: &str, name: &str) -> Option<Limit> {
    let row = limits.lines().find_map(|line| line.strip_prefix(name))?;
    Limit::parse(row.split_whitespace().next()?)
}

/// Whether the effective capabilities in `status`, the text of /proc/self/status, include
/// `CAP_IPC_LOCK`.
pub(super) fn cap_ipc_lock(status: &str) -> Option<bool> {
    const CAP_IPC_LOCK: u32 = 14;
    let effective = u64::from_str_radix(field(status, "CapEff")?, 16).ok()?;
    Some(effective & (1 << CAP_IPC_LOCK) != 0)
}

fn cgroup_cpus(groups: &str) -> Option<CpuQuota> {
    let v2 = cgroup_directories(groups, "")
        .into_iter()
        .filter_map(|directory| parse_cpu_max(&text::read(directory.join("cpu.max"))?));
    let v1 = cgroup_directories(groups, "cpu").into_iter().filter_map(|directory| {
        let quota = text::read(directory.join("cpu.cfs_quota_us"))?;
        parse_cpu_max(&format!("{quota} {}", text::read(directory.join("cpu.cfs_period_us"))?))
    });
    v2.chain(v1).reduce(|least, quota| if quota < least { quota } else { least })
}

/// Parses a cgroup's `cpu.max`, which holds the quota and the period in microseconds, as in `150000
/// 100000` or `max 100000`.
pub(super) fn parse_cpu_max(text: &str) -> Option<CpuQuota> {
    let (quota, period) = text.split_once(char::is_whitespace)?;
    match Limit::parse(quota)? {
        Limit::Unlimited => Some(CpuQuota::Unlimited),
        Limit::At(quota_us) => {
            let period_us: f64 = period.trim().parse().ok()?;
            (period_us > 0.0).then(|| CpuQuota::Cpus(quota_us as f64 / period_us))
        }
    }
}
