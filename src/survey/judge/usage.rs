//! How busy the CPUs and the drive were during a run.

use serde::{Deserialize, Serialize};

use crate::analysis::results::devices::DeviceUse;
use crate::analysis::results::schema::{Cell, Repeat, RunResult};
use crate::survey::limit::SATURATED;
use crate::survey::slices::{OTHER_CPU, STOLEN, THROTTLED};
use crate::survey::stored::Record;

/// Threads that wake each other crowd onto one CPU while another is idle. The CPUs count as crowded if
/// they were this busy, and a thread was waiting for this share of the time. Both are conventions.
const CROWDED_BUSY: f64 = 0.5;
const CROWDED_WAITING: f64 = 0.3;

/// CPU figures are shares of all `cpus`. Each figure is null where it was not seen.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::survey) struct Usage {
    pub(in crate::survey) cpus: f64,
    /// With hosts, it is the busiest broker's share of its own host.
    pub(in crate::survey) brokers: Option<f64>,
    pub(in crate::survey) load_generator: Option<f64>,
    /// Whether the brokers ran on the load generator's machine.
    #[serde(skip)]
    pub(in crate::survey) is_beside_load_generator: bool,
    pub(in crate::survey) other_processes: f64,
    pub(in crate::survey) stolen: f64,
    /// It includes those above, and the kernel's own threads.
    pub(in crate::survey) busy: Option<f64>,
    /// The shares of the time in which a thread was on a run queue, and in which a quota held it back.
    pub(in crate::survey) waiting: Option<f64>,
    pub(in crate::survey) throttled: f64,
    /// The share of the time in which the brokers' busiest thread ran or waited for a CPU.
    pub(in crate::survey) broker_thread: Option<f64>,
    /// These three are the counters of the busiest drive.
    pub(in crate::survey) drive_bytes_per_s: Option<f64>,
    pub(in crate::survey) drive_writes_per_s: Option<f64>,
    pub(in crate::survey) drive_utilisation: Option<f64>,
    /// What the slowest drive can write sequentially.
    pub(in crate::survey) drive_bytes_per_s_max: Option<f64>,
    /// The batches that the producers sent.
    pub(in crate::survey) sent_bytes_per_s: f64,
}

/// The share of `repeat` in which some thread was on a run queue, if the kernel counts that.
pub(in crate::survey) fn queued_share(cell: &Cell, repeat: &Repeat) -> Option<f64> {
    let load_s = repeat.measured_s + cell.warmup_s().unwrap_or(0.0);
    Some((repeat.contamination["cpu_pressure_us"].as_f64()? / 1e6 / load_s).min(1.0))
}

impl Usage {
    pub(in crate::survey) fn of(
        record: &Record,
        result: &RunResult,
        cell: &Cell,
        repeat: &Repeat,
    ) -> Usage {
        let cpus = result.environment["cpu"]["allowed_count"].as_f64().unwrap_or(1.0);
        let load_s = repeat.measured_s + cell.warmup_s().unwrap_or(0.0);
        let each = |role: &'static str, key: &'static str| {
            let nodes = repeat.nodes.iter().filter(move |node| node.name.starts_with(role));
            nodes.filter_map(move |node| node.process[key].as_f64())
        };
        let is_on_hosts = result.environment["hosts"].is_array();
        let brokers = match is_on_hosts {
            true => {
                each("broker", "repeat_cpu_seconds").reduce(f64::max).map(|used_s| used_s / load_s)
            }
            false => each("broker", "measured_cpus")
                .chain(each("controller", "measured_cpus"))
                .reduce(|a, b| a + b),
        };
        let generator =
            each("driver", "measured_cpus").next().or_else(|| cell.client_view()?.driver_cpus);
        let [brokers, load_generator] = [brokers, generator].map(|used| Some(used? / cpus));
        let seen = &repeat.contamination;
        let [other_processes, stolen] = [OTHER_CPU, STOLEN].map(|cause| cause.amount(seen) / 100.0);
        let beside_brokers = if is_on_hosts { None } else { load_generator };
        let own = brokers.into_iter().chain(beside_brokers).reduce(|a, b| a + b);
        let busy = own.map(|own| {
            each("broker", "machine_busy_share")
                .fold(own + other_processes + stolen, f64::max)
                .min(1.0)
        });

        let is_of_brokers = |drive: &&DeviceUse| {
            drive.measured_s > 0.0 && drive.nodes.iter().any(|node| node.starts_with("broker"))
        };
        let drive =
            cell.devices.iter().filter(is_of_brokers).max_by(|a, b| {
                a.utilisation.unwrap_or(0.0).total_cmp(&b.utilisation.unwrap_or(0.0))
            });
        Usage {
            cpus,
            brokers,
            load_generator,
            is_beside_load_generator: !is_on_hosts && record.cluster.is_none(),
            other_processes,
            stolen,
            busy,
            waiting: queued_share(cell, repeat),
            throttled: (THROTTLED.amount(seen) / 1e6 / cpus / load_s).min(1.0),
            broker_thread: each("broker", "busiest_thread_runnable").reduce(f64::max),
            drive_bytes_per_s: drive.map(|it| it.written_bytes as f64 / it.measured_s),
            drive_writes_per_s: drive.map(|it| it.writes as f64 / it.measured_s),
            drive_utilisation: drive.and_then(|it| it.utilisation),
            drive_bytes_per_s_max: record
                .lasting_disk_speed()
                .map(|speed| speed * record.copies() as f64 * record.drive.amplification()),
            sent_bytes_per_s: repeat.counts.sent_batch_bytes as f64 / repeat.measured_s.max(1e-3),
        }
    }

    pub(in crate::survey) fn are_cpus_saturated(&self) -> bool {
        self.busy >= Some(SATURATED)
    }

    pub(in crate::survey) fn are_cpus_crowded(&self) -> bool {
        self.busy >= Some(CROWDED_BUSY) && self.waiting >= Some(CROWDED_WAITING)
    }

    /// The share of its bandwidth that the drive wrote.
    pub(in crate::survey) fn drive_share(&self) -> Option<f64> {
        Some(self.drive_bytes_per_s? / self.drive_bytes_per_s_max?)
    }
}
