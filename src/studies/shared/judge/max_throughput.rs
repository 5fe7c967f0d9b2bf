//! Finds the bottleneck of a round at maximum throughput, by presenting it to the rules in `limits`
//! as a load that fell behind.

use super::decision::Decision;
use super::evidence::{Evidence, Outside};
use super::fetch_cycle::FetchCycle;
use super::queues::{Lag, Queue};
use super::usage::{Usage, process_figures};
use super::wait::round_trip_ns;
use super::{DRIVE_FULL, FAR_BEYOND, SATURATED};
use crate::analysis::results::schema::{Cell, Repeat, RunResult};
use crate::kafka::types::DurabilityMode::PageCache;
use crate::studies::shared::stored::{Record, Survey};

/// The utilisation from which a thread under a CPU quota counts as saturated.
///
/// The value is low because such a thread's waits for a CPU are long, and the kernel counts each
/// only when it ends. Fitted on processes that were starved of CPU time.
const SATURATED_UNDER_QUOTA: f64 = 0.5;
/// Write-back counts as the limit if the write-back after the load takes at least this fraction of
/// the total time. Fitted on throttled disks.
const WRITE_BACK_BOUND: f64 = 0.25;

/// The measurements of one round at maximum throughput. A field is `None` if it could not be
/// observed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Round {
    /// The use of CPUs and disk. With several machines, the CPU fractions are those of the busiest
    /// broker machine and of the load generator's machine.
    pub(crate) usage: Usage,
    pub(crate) driver_thread: Option<f64>,
    pub(crate) cycle: FetchCycle,
    /// The milliseconds that one sync takes on the idle disk. `round_trip_ms` is the longest round
    /// trip between the nodes, as in [`Evidence`].
    pub(crate) sync_ms: f64,
    pub(crate) round_trip_ms: f64,
    /// The acknowledged throughput as a fraction of what the disk writes without brokers.
    pub(crate) of_disk: Option<f64>,
    /// The fraction of a `page-cache` run's total time that was spent on write-back after the load
    /// had ended.
    pub(crate) writing_back: Option<f64>,
}

impl Round {
    /// Reads one round from `repeat`. The caller fills in `of_disk` and `writing_back`.
    pub(crate) fn of(survey: &Survey, result: &RunResult, cell: &Cell, repeat: &Repeat) -> Round {
        let record = &survey.record;
        let mut usage = Usage::of(record, result, cell, repeat);
        let each = |role, key| process_figures(repeat, role, key);
        let most = |role, key| each(role, key).reduce(f64::max);
        let [brokers, generator] = ["broker", "driver"].map(|role| {
            let used = each(role, "measured_cpus").reduce(|a, b| a + b);
            most(role, "host_cpu_share").or(used.map(|cpus| cpus / usage.cpus))
        });
        if !usage.is_beside_load_generator {
            let is_apart = most("driver", "host_cpu_share").is_some();
            let own = brokers.zip(generator).map(|(a, b)| busiest_machine(a, b, is_apart));
            usage.busy = own.map(|share| (share + usage.other_processes).min(1.0));
        }
        let cycle = FetchCycle::of(result, cell, 1e6 * record.megabytes(repeat.achieved_per_s));
        let is_synced = cell.factors.durability != PageCache.name();
        // If the time of an idle sync is unknown, use a tiny value, which marks the mode as synced
        // but explains no wait.
        let sync_ms = record.drive.sync_ms().or(Some(f64::MIN_POSITIVE)).filter(|_| is_synced);
        Round {
            driver_thread: most("driver", "busiest_thread_runnable"),
            usage: Usage { brokers, load_generator: generator, ..usage },
            cycle,
            sync_ms: sync_ms.unwrap_or(0.0),
            round_trip_ms: round_trip_ns(survey) as f64 / 1e6,
            ..Round::default()
        }
    }

    pub(crate) fn judged(&self, record: &Record) -> Decision {
        let usage = &self.usage;
        let is_throttled = usage.throttled > SATURATED;
        let bound =
            |is_throttled| Some(if is_throttled { SATURATED_UNDER_QUOTA } else { SATURATED });
        let is_driver_busy = self.driver_thread >= bound(is_throttled);
        let is_broker_busy =
            usage.broker_thread >= bound(is_throttled && usage.is_beside_load_generator);
        let are_both_short = (is_broker_busy && is_driver_busy) || usage.are_cpus_saturated();
        let is_driver_the_limit =
            if are_both_short { usage.load_generator > usage.brokers } else { is_driver_busy };
        // Disk I/O costs CPU time too, so on starved CPUs the probes measure the CPUs' limit and
        // not the disk's.
        let is_starved = is_broker_busy || is_driver_busy || usage.busy_alone() >= Some(SATURATED);
        // Do not blame the disk for a slow write-back if the load generator's threads, which perform
        // it, were short of CPU time.
        let has_disk = !record.drive.is_memory;
        let could_write_back = has_disk && !is_driver_busy && !is_throttled;
        let has_lagged = could_write_back && self.writing_back >= Some(WRITE_BACK_BOUND);
        // If the load wrote far faster than the probe, the probe hit a limit that does not apply to
        // the load.
        let drive_share = self.of_disk.filter(|fraction| has_disk && *fraction <= FAR_BEYOND);
        let backlog = Queue::Grew(Lag::Acknowledged(0.0));
        let evidence = Evidence {
            producers: backlog,
            drive: if has_lagged { backlog } else { Queue::Level },
            fills_drive: drive_share >= Some(DRIVE_FULL) && !is_starved,
            drive_share,
            is_drive_throttled: record.drive.is_throttled() && !usage.has_exceeded_write_limit(),
            usage: usage.clone(),
            other_work: record.drive.heaviest_other_work().cloned(),
            cycle: self.cycle,
            sync_ms: if has_disk { self.sync_ms } else { 0.0 },
            round_trip_ms: self.round_trip_ms,
            outside: Outside { is_driver_the_limit, ..Outside::default() },
            ..Evidence::default()
        };
        Decision::of(record, &evidence)
    }
}

/// Returns the fraction of the busiest machine's CPU time that the run used.
fn busiest_machine(brokers: f64, generator: f64, are_apart: bool) -> f64 {
    if are_apart { brokers.max(generator) } else { brokers + generator }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_of_separate_machines_do_not_add_up() {
        assert!(busiest_machine(0.5, 0.45, false) >= SATURATED);
        assert!(busiest_machine(0.5, 0.45, true) < SATURATED);
    }
}
