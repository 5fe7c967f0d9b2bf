//! Interference during a measurement: steal time, pressure stalls and CPU throttling.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::machine::limits::cgroup_directories;
use crate::harness::machine::text;

/// The percentage of CPU time stolen by the hypervisor above which a run is graded `noted`.
/// `STEAL_PERCENT_DOUBTFUL` and `STEAL_PERCENT_BAD` are the thresholds of the two worse grades.
const STEAL_PERCENT_NOTED: f64 = 1.0;
const STEAL_PERCENT_DOUBTFUL: f64 = 5.0;
const STEAL_PERCENT_BAD: f64 = 15.0;

/// One sample of the host's cumulative interference counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostSample {
    /// The total CPU time in /proc/stat, including idle time, in clock ticks.
    pub cpu_ticks: Option<u64>,
    /// The CPU time that the hypervisor gave to other guests (steal time), in clock ticks.
    pub steal_ticks: Option<u64>,
    /// The total time during which at least one task waited for a CPU, from pressure stall
    /// information (PSI).
    pub cpu_pressure: Option<Duration>,
    /// The total time during which at least one task waited for memory (PSI).
    pub memory_pressure: Option<Duration>,
    /// The total time during which at least one task waited for I/O (PSI).
    pub io_pressure: Option<Duration>,
    /// The total time for which CPU quotas throttled this process's cgroup and its ancestors.
    pub throttled: Option<Duration>,
}

/// The interference on the host between two samples.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Contamination {
    /// The percentage of CPU time that the hypervisor stole.
    pub steal_percent: Option<f64>,
    /// The time within the interval during which at least one task waited for a CPU.
    pub cpu_pressure: Option<Duration>,
    /// The time within the interval during which at least one task waited for memory.
    pub memory_pressure: Option<Duration>,
    /// The time within the interval during which at least one task waited for I/O.
    pub io_pressure: Option<Duration>,
    /// The time within the interval for which CPU quotas throttled this process's cgroup and its
    /// ancestors.
    pub throttled: Option<Duration>,
}

/// A grade for how much steal time affects a run's measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StealLevel {
    /// At most 1 % of the CPU time was stolen.
    Clean,
    /// More than 1 % and at most 5 % of the CPU time was stolen.
    Noted,
    /// More than 5 % and at most 15 % of the CPU time was stolen.
    Doubtful,
    /// More than 15 % of the CPU time was stolen.
    Bad,
}

impl HostSample {
    /// Reads the counters now.
    pub fn sample() -> HostSample {
        let pressure = |name: &str| {
            text::read(format!("/proc/pressure/{name}")).as_deref().and_then(parse_pressure)
        };
        let cpu = text::read("/proc/stat").as_deref().and_then(parse_cpu_line);
        HostSample {
            cpu_ticks: cpu.map(|(total, _)| total),
            steal_ticks: cpu.map(|(_, steal)| steal),
            cpu_pressure: pressure("cpu"),
            memory_pressure: pressure("memory"),
            io_pressure: pressure("io"),
            throttled: throttled(),
        }
    }

    /// Returns the interference between `earlier` and this sample.
    pub fn since(&self, earlier: &HostSample) -> Contamination {
        let passed = |now: Option<Duration>, then: Option<Duration>| {
            now.zip(then).map(|(now, then)| now.saturating_sub(then))
        };
        let ticks = |now: Option<u64>, then: Option<u64>| Some(now?.saturating_sub(then?));
        let total = ticks(self.cpu_ticks, earlier.cpu_ticks).filter(|total| *total > 0);
        let steal = ticks(self.steal_ticks, earlier.steal_ticks);
        Contamination {
            steal_percent: steal
                .zip(total)
                .map(|(steal, total)| 100.0 * steal as f64 / total as f64),
            cpu_pressure: passed(self.cpu_pressure, earlier.cpu_pressure),
            memory_pressure: passed(self.memory_pressure, earlier.memory_pressure),
            io_pressure: passed(self.io_pressure, earlier.io_pressure),
            throttled: passed(self.throttled, earlier.throttled),
        }
    }
}

impl Contamination {
    /// Grades the steal time (spec/measurement.md M40). Returns `None` if the host does not report
    /// it.
    pub fn steal_level(&self) -> Option<StealLevel> {
        let percent = self.steal_percent?;
        Some(if percent <= STEAL_PERCENT_NOTED {
            StealLevel::Clean
        } else if percent <= STEAL_PERCENT_DOUBTFUL {
            StealLevel::Noted
        } else if percent <= STEAL_PERCENT_BAD {
            StealLevel::Doubtful
        } else {
            StealLevel::Bad
        })
    }

    /// Returns the measurements as a JSON object.
    pub fn to_json(self) -> Value {
        let microseconds = |time: Option<Duration>| {
            text::json(time.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)))
        };
        json!({
            "steal_percent": text::json(self.steal_percent),
            "steal_level": text::json(self.steal_level().map(StealLevel::name)),
            "cpu_pressure_us": microseconds(self.cpu_pressure),
            "memory_pressure_us": microseconds(self.memory_pressure),
            "io_pressure_us": microseconds(self.io_pressure),
            "cgroup_throttled_us": microseconds(self.throttled),
        })
    }
}

impl StealLevel {
    /// The level's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            StealLevel::Clean => "clean",
            StealLevel::Noted => "noted",
            StealLevel::Doubtful => "doubtful",
            StealLevel::Bad => "bad",
        }
    }
}

/// Returns the total ticks and the stolen ticks from the `cpu` line of /proc/stat. Guest time
/// (fields 9 and 10) is not added, because user time already includes it.
pub(in crate::harness::machine) fn parse_cpu_line(stat: &str) -> Option<(u64, u64)> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Vec<u64> =
        line.split_whitespace().take(8).map(str::parse).collect::<Result<_, _>>().ok()?;
    Some((ticks.iter().sum(), *ticks.get(7)?))
}

/// Returns the total stall time from the `some` line of a file in /proc/pressure, which gives it in
/// microseconds.
pub(in crate::harness::machine) fn parse_pressure(text: &str) -> Option<Duration> {
    let line = text.lines().find(|line| line.starts_with("some"))?;
    let total = line.split_whitespace().find_map(|word| word.strip_prefix("total="))?;
    total.parse().ok().map(Duration::from_micros)
}

fn throttled() -> Option<Duration> {
    let groups = text::read("/proc/self/cgroup")?;
    let directories =
        ["", "cpu"].into_iter().flat_map(|controller| cgroup_directories(&groups, controller));
    parse_throttled(directories.filter_map(|group| text::read(group.join("cpu.stat"))))
}

/// Sums the throttled time in `stats`, the `cpu.stat` files of a cgroup and its ancestors. Each
/// file reports only its own quota's throttling, in microseconds for cgroup v2 and in nanoseconds
/// for v1.
pub(in crate::harness::machine) fn parse_throttled(
    stats: impl Iterator<Item = String>,
) -> Option<Duration> {
    let of_group = |stat: String| {
        stat.lines().find_map(|line| {
            let (key, value) = line.split_once(' ')?;
            let value = value.trim().parse().ok()?;
            match key {
                "throttled_usec" => Some(Duration::from_micros(value)),
                "throttled_time" => Some(Duration::from_nanos(value)),
                _ => None,
            }
        })
    };
    stats.filter_map(of_group).reduce(|sum, one| sum + one)
}
