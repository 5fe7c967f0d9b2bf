//! Measures how busy the CPUs and the disk were during a run.

use serde::{Deserialize, Serialize};

use super::{FAR_BEYOND, SATURATED};
use crate::analysis::results::devices::DeviceUse;
use crate::analysis::results::schema::{Cell, Repeat, RunResult};
use crate::harness::machine::samplers::write_limit::WriteLimits;
use crate::studies::shared::cost::writes_per_byte;
use crate::studies::shared::rolls::{has_ring_journal, is_zero_filled};
use crate::studies::shared::slices::{OTHER_CPU, OTHER_WRITES, STOLEN, THROTTLED};
use crate::studies::shared::stored::Record;

/// The CPUs count as crowded if their utilisation reaches `CROWDED_BUSY` and some thread waits for
/// a CPU for `CROWDED_WAITING` of the time.
///
/// Threads that wake each other can queue on one CPU while another is idle. Both values are
/// conventions.
const CROWDED_BUSY: f64 = 0.5;
const CROWDED_WAITING: f64 = 0.3;
/// Other processes count as competing for the CPUs only if a broker thread waits for a CPU for this
/// fraction of the time. A low-priority job fills the CPUs without causing such waits. The value is
/// a convention.
const QUEUED_FRACTION: f64 = 0.2;
/// Under a light load, a broker thread also counts as queued if it waits for this fraction of its
/// runnable time. Three brokers that wake together wait behind each other for two thirds at most.
const QUEUED_PART: f64 = 0.75;
/// If writes exceed a control group's limit by this factor, the limit does not apply to them, as
/// with write-back in cgroup v1.
const UNTHROTTLED_FRACTION: f64 = 1.3;
/// A CPU quota counts as used up if it throttles the processes for `THROTTLED_FRACTION` of the time,
/// or at all while they use `QUOTA_USED` of it. Both are conventions.
const THROTTLED_FRACTION: f64 = 0.1;
const QUOTA_USED: f64 = 0.9;
/// The most bytes that padding and metadata add to one synced write: two partial blocks, and a few
/// in the file system's journal.
const OVERHEAD_BYTES_MAX: f64 = 32_768.0;

/// How busy the CPUs and the disk were. CPU values are fractions of all `cpus`, from 0 to 1. A
/// value is null if it was not observed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub(crate) struct Usage {
    /// The number of CPUs that the fractions refer to.
    pub(crate) cpus: f64,
    /// The CPU use of the brokers and controllers. With `--hosts`, this is the busiest broker's use
    /// of its own host.
    pub(crate) brokers: Option<f64>,
    /// The CPU use of the load generator.
    pub(crate) load_generator: Option<f64>,
    /// Whether the brokers ran on the load generator's machine.
    #[serde(skip)]
    pub(crate) is_beside_load_generator: bool,
    /// The CPU use of processes that are not part of the run.
    pub(crate) other_processes: f64,
    /// The CPU time that the hypervisor took (steal time).
    pub(crate) stolen: f64,
    /// The total CPU use, including the brokers, the load generator, other processes, steal time
    /// and the kernel's own threads.
    pub(crate) busy: Option<f64>,
    /// The fraction of the time in which some thread waited for a CPU.
    pub(crate) waiting: Option<f64>,
    /// The fraction of the time in which a CPU quota held the processes back.
    pub(crate) throttled: f64,
    /// The fraction of the time in which the brokers' busiest thread ran or waited for a CPU.
    pub(crate) broker_thread: Option<f64>,
    /// The largest fraction of the time for which any broker thread waited for a CPU.
    pub(crate) broker_queued: Option<f64>,
    /// The control group's CPU quota, as a number of CPUs.
    pub(crate) cpu_quota: Option<f64>,
    /// The bytes per second that other processes read from the disks.
    pub(crate) other_read_bytes_per_s: f64,
    /// The read requests per second that other processes sent to the disks.
    pub(crate) other_reads_per_s: f64,
    /// The bytes per second that other processes wrote to the disks.
    pub(crate) other_write_bytes_per_s: f64,
    /// The control group's limits on the brokers' writes to the slowest disk.
    pub(crate) write_limits: WriteLimits,
    /// The name of the busiest disk.
    pub(crate) drive: Option<String>,
    /// The bytes per second that the busiest disk wrote.
    pub(crate) drive_bytes_per_s: Option<f64>,
    /// The write requests per second of the busiest disk.
    pub(crate) drive_writes_per_s: Option<f64>,
    /// The utilisation of the busiest disk, from 0 to 1.
    pub(crate) drive_utilisation: Option<f64>,
    /// The bytes per second that the slowest disk can write sequentially.
    pub(crate) drive_bytes_per_s_max: Option<f64>,
    /// Whether `drive_bytes_per_s_max` is the speed of the probes without syncs, and not a limit
    /// that the disk's counters showed for this load. Earlier releases did not store this.
    pub(crate) is_speed_unsynced: bool,
    /// The number of times that each byte of a log is written, counting zero-fill, the file system's
    /// own copies, and the journal of a release up to 27354fc8.
    pub(crate) writes_per_byte: f64,
    /// The bytes per second that the logs on the slowest disk received, counting all replicas and
    /// `writes_per_byte`.
    pub(crate) log_bytes_per_s: Option<f64>,
    /// The bytes per second of the batches that the producers sent.
    pub(crate) sent_bytes_per_s: f64,
}

/// Returns the fraction of `repeat` in which some thread waited for a CPU, if the kernel reports
/// CPU pressure.
pub(crate) fn queued_share(cell: &Cell, repeat: &Repeat) -> Option<f64> {
    let load_s = repeat.measured_s + cell.warmup_s().unwrap_or(0.0);
    Some((repeat.contamination["cpu_pressure_us"].as_f64()? / 1e6 / load_s).min(1.0))
}

/// Yields the metric `key` of each process whose name begins with `role`.
pub(super) fn process_figures(
    repeat: &Repeat,
    role: &'static str,
    key: &'static str,
) -> impl Iterator<Item = f64> {
    let nodes = repeat.nodes.iter().filter(move |node| node.name.starts_with(role));
    nodes.filter_map(move |node| node.process[key].as_f64())
}

impl Usage {
    pub(crate) fn of(record: &Record, result: &RunResult, cell: &Cell, repeat: &Repeat) -> Usage {
        let cpus = result.environment.cpu.allowed_count.copied().unwrap_or(1).max(1) as f64;
        let load_s = repeat.measured_s + cell.warmup_s().unwrap_or(0.0);
        let each = |role, key| process_figures(repeat, role, key);
        let is_on_hosts = result.environment.is_on_hosts();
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
        // A run that is far behind schedule is still acknowledging records of its warm-up, so also
        // count by the achieved rate.
        let given = sent_bytes_per_s.max(
            repeat.achieved_per_s * cell.factors.record_bytes as f64 / cell.compression_ratio(),
        );
        let writes_per_byte = record.drive.amplification()
            * writes_per_byte(has_ring_journal(result, cell), is_zero_filled(cell));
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
            cpu_quota: result.environment.limits.cgroup_cpus.copied(),
            other_read_bytes_per_s: seen["other_read_bytes_per_s"].as_f64().unwrap_or(0.0),
            other_reads_per_s: seen["other_reads_per_s"].as_f64().unwrap_or(0.0),
            other_write_bytes_per_s: OTHER_WRITES.amount(seen),
            write_limits: record
                .drive
                .limiting()
                .map(|device| device.write_limits)
                .unwrap_or_default(),
            drive: drive.map(|device| device.name.clone()),
            drive_bytes_per_s: drive.map(|device| device.written_bytes as f64 / device.measured_s),
            drive_writes_per_s: drive.map(|device| device.writes as f64 / device.measured_s),
            drive_utilisation: drive.and_then(|device| device.utilisation),
            drive_bytes_per_s_max: record
                .lasting_disk_speed()
                .map(|speed| speed * record.copies() as f64 * record.drive.amplification()),
            is_speed_unsynced: true,
            log_bytes_per_s: Some(given * writes_per_byte * record.copies() as f64),
            writes_per_byte,
            sent_bytes_per_s,
        }
    }

    /// Returns the fraction of the CPUs that would be busy without other processes.
    pub(super) fn busy_alone(&self) -> Option<f64> {
        Some(self.busy? - self.other_processes)
    }

    /// Returns whether the brokers' threads had to wait for a CPU. Without scheduler statistics,
    /// this is assumed.
    pub(super) fn have_brokers_queued(&self) -> bool {
        let runnable = self.broker_thread.unwrap_or(1.0);
        self.broker_queued.is_none_or(|share| share >= QUEUED_FRACTION.min(QUEUED_PART * runnable))
    }

    pub(super) fn have_others_used_cpus(&self) -> bool {
        100.0 * self.other_processes > OTHER_CPU.limit
    }

    /// Returns the fraction of the CPUs that was really in use. Other processes count only if the
    /// brokers had to wait behind them.
    fn taken(&self) -> Option<f64> {
        if self.have_brokers_queued() { self.busy } else { self.busy_alone() }
    }

    pub(crate) fn are_cpus_saturated(&self) -> bool {
        self.taken() >= Some(SATURATED)
    }

    /// Returns whether the CPUs look saturated only because of jobs that yielded to the brokers.
    pub(crate) fn is_idle_time_taken(&self) -> bool {
        self.busy >= Some(SATURATED) && !self.are_cpus_saturated()
    }

    /// Returns whether threads queued for the CPUs although these had idle time. `waiting` covers
    /// the whole machine, so the brokers must have waited too.
    pub(crate) fn are_cpus_crowded(&self) -> bool {
        self.taken() >= Some(CROWDED_BUSY)
            && self.waiting >= Some(CROWDED_WAITING)
            && self.broker_queued.is_none_or(|share| share >= QUEUED_FRACTION / 2.0)
    }

    /// Returns the CPU use, as a number of CPUs, that counts against the quota.
    pub(crate) fn used_cpus(&self) -> f64 {
        self.cpus * self.brokers.into_iter().chain(self.load_generator).sum::<f64>()
    }

    /// Returns whether the CPU quota was used up. The quota's use is checked too, because
    /// `throttled` is a fraction of all CPUs and understates a small quota on a large machine.
    pub(super) fn is_quota_spent(&self) -> bool {
        let is_used = self.cpu_quota.is_some_and(|quota| self.used_cpus() >= QUOTA_USED * quota);
        self.throttled >= THROTTLED_FRACTION || (self.throttled > 0.0 && is_used)
    }

    /// Returns the brokers' writes as a fraction of the control group's limit on bytes or on IOPS,
    /// whichever is tighter.
    pub(super) fn write_limit_share(&self) -> Option<f64> {
        let written = self.drive_bytes_per_s.filter(|bytes| *bytes > 0.0)?;
        let own_share = 1.0 - self.other_write_bytes_per_s / written;
        let of_bytes = self.write_limits.bytes_per_s.map(|most| written / most);
        let requests = self.drive_writes_per_s.zip(self.write_limits.writes_per_s);
        let of_requests = requests.map(|(writes, most)| writes / most);
        let share = own_share * of_bytes.into_iter().chain(of_requests).reduce(f64::max)?;
        (share < UNTHROTTLED_FRACTION).then_some(share)
    }

    /// Returns whether the logs reached the disk far faster than the control group's bandwidth
    /// limit allows, provided that it has no IOPS limit.
    pub(crate) fn has_exceeded_write_limit(&self) -> bool {
        let WriteLimits { bytes_per_s: Some(limit), writes_per_s: None } = self.write_limits else {
            return false;
        };
        self.log_bytes_on_drive_per_s() > Some(FAR_BEYOND * limit)
    }

    /// Returns whether the logs reached the disk far faster than its probed speed.
    pub(super) fn has_exceeded_drive_speed(&self) -> bool {
        let both = self.log_bytes_on_drive_per_s().zip(self.drive_bytes_per_s_max);
        both.is_some_and(|(written, speed)| written > FAR_BEYOND * speed)
    }

    fn log_bytes_on_drive_per_s(&self) -> Option<f64> {
        Some((self.drive_bytes_per_s? - self.other_write_bytes_per_s).min(self.log_bytes_per_s?))
    }

    /// Returns the most bytes per second that padding and metadata can add to the disk's writes.
    pub(crate) fn overhead_max(&self) -> f64 {
        OVERHEAD_BYTES_MAX * self.drive_writes_per_s.unwrap_or(0.0)
    }

    /// Returns the fraction of the disk's bandwidth that the load used.
    pub(super) fn drive_share(&self) -> Option<f64> {
        let own = self.drive_bytes_per_s?.min(self.log_bytes_per_s? + self.overhead_max());
        Some(own / self.drive_bytes_per_s_max?)
    }
}
