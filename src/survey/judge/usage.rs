//! How busy the CPUs and the drive were during a run.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FAR_BEYOND, SATURATED};
use crate::analysis::results::devices::DeviceUse;
use crate::analysis::results::schema::{Cell, Repeat, RunResult};
use crate::harness::machine::samplers::write_limit::WriteLimits;
use crate::survey::footprint::writes_per_byte;
use crate::survey::rolls::{has_journal, is_zero_filled};
use crate::survey::slices::{OTHER_CPU, OTHER_WRITES, STOLEN, THROTTLED};
use crate::survey::stored::Record;

/// Threads that wake each other crowd onto one CPU while another is idle. The CPUs count as crowded if
/// they were this busy, and a thread was waiting for this share of the time. Both are conventions.
const CROWDED_BUSY: f64 = 0.5;
const CROWDED_WAITING: f64 = 0.3;
/// Others compete for the CPUs if a broker's thread is queued for this share of the time. A job of low
/// priority fills them without that. The value is a convention.
const QUEUED_SHARE: f64 = 0.2;
/// Under a light load, this part of its runnable time will do. Derived: three brokers that wake together
/// queue behind each other for two thirds at most.
const QUEUED_PART: f64 = 0.75;
/// Writes that exceed a limit by this factor are not subject to it, like write-back in version 1.
const UNTHROTTLED_SHARE: f64 = 1.3;
/// A quota limits the processes if it holds them back for this share of the time, or at all while they
/// use the second share of it. Both are conventions.
const THROTTLED_SHARE: f64 = 0.1;
const QUOTA_USED: f64 = 0.9;
/// Derived: a synced write adds two partial blocks, and a few in the file system's journal.
const OVERHEAD_BYTES_MAX: f64 = 32_768.0;

/// CPU figures are shares of all `cpus`. Each figure is null where it was not seen.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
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
    /// The largest share of the time for which one of the brokers' threads waited for a CPU.
    pub(in crate::survey) broker_queued: Option<f64>,
    /// The CPUs that the control group allows.
    pub(in crate::survey) cpu_quota: Option<f64>,
    /// What other processes read from the drives and wrote to them.
    pub(in crate::survey) other_read_bytes_per_s: f64,
    pub(in crate::survey) other_reads_per_s: f64,
    pub(in crate::survey) other_write_bytes_per_s: f64,
    /// What the control group lets the brokers write to the slowest drive.
    pub(in crate::survey) write_limits: WriteLimits,
    /// The name of the busiest drive, and its three counters.
    pub(in crate::survey) drive: Option<String>,
    pub(in crate::survey) drive_bytes_per_s: Option<f64>,
    pub(in crate::survey) drive_writes_per_s: Option<f64>,
    pub(in crate::survey) drive_utilisation: Option<f64>,
    /// What the slowest drive can write sequentially.
    pub(in crate::survey) drive_bytes_per_s_max: Option<f64>,
    /// How often a journal, zero-fill or the file system has each byte of a log written.
    pub(in crate::survey) writes_per_byte: f64,
    /// What the logs on that drive were given, with all copies.
    pub(in crate::survey) log_bytes_per_s: Option<f64>,
    /// The batches that the producers sent.
    pub(in crate::survey) sent_bytes_per_s: f64,
}

/// The share of `repeat` in which some thread was on a run queue, if the kernel counts that.
pub(in crate::survey) fn queued_share(cell: &Cell, repeat: &Repeat) -> Option<f64> {
    let load_s = repeat.measured_s + cell.warmup_s().unwrap_or(0.0);
    Some((repeat.contamination["cpu_pressure_us"].as_f64()? / 1e6 / load_s).min(1.0))
}

/// The figure `key` of each process whose name begins with `role`.
pub(super) fn process_figures(
    repeat: &Repeat,
    role: &'static str,
    key: &'static str,
) -> impl Iterator<Item = f64> {
    let nodes = repeat.nodes.iter().filter(move |node| node.name.starts_with(role));
    nodes.filter_map(move |node| node.process[key].as_f64())
}

impl Usage {
    pub(in crate::survey) fn of(
        record: &Record,
        result: &RunResult,
        cell: &Cell,
        repeat: &Repeat,
    ) -> Usage {
        let cpus = result.environment["cpu"]["allowed_count"].as_f64().unwrap_or(1.0).max(1.0);
        let load_s = repeat.measured_s + cell.warmup_s().unwrap_or(0.0);
        let each = |role, key| process_figures(repeat, role, key);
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
        let sent_bytes_per_s = repeat.counts.sent_batch_bytes as f64 / repeat.measured_s.max(1e-3);
        // Far behind its load, a run is still acknowledging the records of its warm-up.
        let given = sent_bytes_per_s.max(
            repeat.achieved_per_s * cell.factors.record_bytes as f64 / cell.compression_ratio(),
        );
        let writes_per_byte =
            record.drive.amplification() * writes_per_byte(has_journal(cell), is_zero_filled(cell));
        Usage {
            cpus,
            brokers,
            load_generator,
            is_beside_load_generator: !is_on_hosts && record.cluster.is_none(),
            other_processes,
            stolen,
            busy,
            waiting: queued_share(cell, repeat),
            throttled: (THROTTLED.amount(seen) / 1e6 / cpus / load_s.max(1e-3)).min(1.0),
            broker_thread: each("broker", "busiest_thread_runnable").reduce(f64::max),
            broker_queued: each("broker", "thread_queued_max").reduce(f64::max),
            cpu_quota: result.environment["limits"]["cgroup_cpus"].as_f64(),
            other_read_bytes_per_s: seen["other_read_bytes_per_s"].as_f64().unwrap_or(0.0),
            other_reads_per_s: seen["other_reads_per_s"].as_f64().unwrap_or(0.0),
            other_write_bytes_per_s: OTHER_WRITES.amount(seen),
            write_limits: record.drive.limiting().map(|it| it.write_limits).unwrap_or_default(),
            drive: drive.map(|it| it.name.clone()),
            drive_bytes_per_s: drive.map(|it| it.written_bytes as f64 / it.measured_s),
            drive_writes_per_s: drive.map(|it| it.writes as f64 / it.measured_s),
            drive_utilisation: drive.and_then(|it| it.utilisation),
            drive_bytes_per_s_max: record
                .lasting_disk_speed()
                .map(|speed| speed * record.copies() as f64 * record.drive.amplification()),
            log_bytes_per_s: Some(given * writes_per_byte * record.copies() as f64),
            writes_per_byte,
            sent_bytes_per_s,
        }
    }

    /// The share of the CPUs that would be busy without other processes.
    pub(super) fn busy_alone(&self) -> Option<f64> {
        Some(self.busy? - self.other_processes)
    }

    /// Without the scheduler's statistics, the brokers are taken to have queued.
    pub(super) fn have_brokers_queued(&self) -> bool {
        let runnable = self.broker_thread.unwrap_or(1.0);
        self.broker_queued.is_none_or(|share| share >= QUEUED_SHARE.min(QUEUED_PART * runnable))
    }

    pub(super) fn have_others_used_cpus(&self) -> bool {
        100.0 * self.other_processes > OTHER_CPU.limit
    }

    /// The share of the CPUs that the brokers could not have had for the asking.
    fn taken(&self) -> Option<f64> {
        if self.have_brokers_queued() { self.busy } else { self.busy_alone() }
    }

    pub(in crate::survey) fn are_cpus_saturated(&self) -> bool {
        self.taken() >= Some(SATURATED)
    }

    /// Whether the CPUs look saturated only for jobs that gave way to the brokers.
    pub(in crate::survey) fn is_idle_time_taken(&self) -> bool {
        self.busy >= Some(SATURATED) && !self.are_cpus_saturated()
    }

    /// `waiting` is the whole machine's, so the brokers must have had a part in it.
    pub(in crate::survey) fn are_cpus_crowded(&self) -> bool {
        self.taken() >= Some(CROWDED_BUSY)
            && self.waiting >= Some(CROWDED_WAITING)
            && self.broker_queued.is_none_or(|share| share >= QUEUED_SHARE / 2.0)
    }

    /// The CPUs that count against the quota.
    pub(in crate::survey) fn used_cpus(&self) -> f64 {
        self.cpus * self.brokers.into_iter().chain(self.load_generator).sum::<f64>()
    }

    /// Throttled time is a share of all CPUs, which understates a small quota on a large machine.
    pub(super) fn is_quota_spent(&self) -> bool {
        let is_used = self.cpu_quota.is_some_and(|quota| self.used_cpus() >= QUOTA_USED * quota);
        self.throttled >= THROTTLED_SHARE || (self.throttled > 0.0 && is_used)
    }

    /// The share of the control group's tighter limit that the brokers wrote.
    pub(super) fn write_limit_share(&self) -> Option<f64> {
        let written = self.drive_bytes_per_s.filter(|bytes| *bytes > 0.0)?;
        let own_share = 1.0 - self.other_write_bytes_per_s / written;
        let of_bytes = self.write_limits.bytes_per_s.map(|most| written / most);
        let requests = self.drive_writes_per_s.zip(self.write_limits.writes_per_s);
        let of_requests = requests.map(|(writes, most)| writes / most);
        let share = own_share * of_bytes.into_iter().chain(of_requests).reduce(f64::max)?;
        (share < UNTHROTTLED_SHARE).then_some(share)
    }

    /// Whether the logs reached the drive far faster than the control group's only limit allows.
    pub(in crate::survey) fn has_exceeded_write_limit(&self) -> bool {
        let WriteLimits { bytes_per_s: Some(limit), writes_per_s: None } = self.write_limits else {
            return false;
        };
        self.log_bytes_on_drive_per_s() > Some(FAR_BEYOND * limit)
    }

    /// Whether the logs reached the drive far faster than its supposed speed.
    pub(super) fn has_exceeded_drive_speed(&self) -> bool {
        let both = self.log_bytes_on_drive_per_s().zip(self.drive_bytes_per_s_max);
        both.is_some_and(|(written, speed)| written > FAR_BEYOND * speed)
    }

    fn log_bytes_on_drive_per_s(&self) -> Option<f64> {
        Some((self.drive_bytes_per_s? - self.other_write_bytes_per_s).min(self.log_bytes_per_s?))
    }

    /// The most that padding and metadata can add to the drive's bytes in a second.
    pub(in crate::survey) fn overhead_max(&self) -> f64 {
        OVERHEAD_BYTES_MAX * self.drive_writes_per_s.unwrap_or(0.0)
    }

    /// The share of its bandwidth that the drive wrote for the load.
    pub(super) fn drive_share(&self) -> Option<f64> {
        let own = self.drive_bytes_per_s?.min(self.log_bytes_per_s? + self.overhead_max());
        Some(own / self.drive_bytes_per_s_max?)
    }
}
