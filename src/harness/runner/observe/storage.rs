//! Measures how the brokers' and devices' storage counters grew during one repeat of a cell.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use crate::analysis::results::storage::{Counter, Storage, StorageMark};
use crate::config::cells::Cell;
use crate::harness::machine::{DeviceCounters, DeviceFacts, write_back};
use crate::kafka::types::{DurabilityMode, MonotonicTime};
use crate::load::client::storage::{StorageReports, storage_reports};
use crate::load::driver::outcome::CellOutcome;
use crate::runtime::measure::clocks::set_back;
use crate::runtime::measure::stalls::log_waits::LogWaits;
use crate::runtime::measure::storage::stalls::StalledRead;
use crate::runtime::measure::storage::{LogWait, StorageReport};
use crate::runtime::measure::warning::Warning;

use super::hung_disks;
use super::machine::Watch;
use crate::harness::deployment::System;
use crate::harness::runner::load::BlockRun;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The longest assumed time between a broker reading a request and its response arriving.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(5);

/// One sample of the brokers' storage counters, and of their local devices' written bytes and
/// flushes.
pub(crate) struct StorageSample {
    reports: StorageReports,
    device_bytes: Option<u64>,
    device_flushes: Option<u64>,
}

impl BlockRun<'_, '_> {
    /// Samples the counters, including the storage events since `earlier`.
    pub(crate) fn sample_storage(
        &self,
        cell: &Cell,
        earlier: Option<&StorageSample>,
    ) -> StorageSample {
        let earlier = earlier.map(|sample| &sample.reports);
        let reports =
            storage_reports(&self.system.access(), self.system.bootstrap(), TIMEOUT, earlier);
        let others = self.run.settings.workload.cluster.more_data_dirs.iter();
        let devices = self
            .run
            .deployment
            .data_dir()
            .filter(|_| !self.run.abandons_logs(cell.durability))
            .and_then(|data_dir| device_counters(data_dir, others.map(AsRef::as_ref)));
        let device_bytes =
            devices.as_ref().map(|all| all.iter().map(|device| device.written_bytes).sum());
        let device_flushes = devices.and_then(|all| all.iter().map(|device| device.flushes).sum());
        StorageSample { reports, device_bytes, device_flushes }
    }

    /// Records the storage activity since `before`, and returns the brokers' count of writes over
    /// existing blocks if that is known. Does nothing if the brokers report no storage counters.
    ///
    /// Also moves the time that requests lost to stalls of a broker's event loop into a separate
    /// latency stage of `outcome`, and gives `watch` the periods in which the brokers' logs held
    /// writes back.
    pub(crate) fn record_storage(
        &mut self,
        cell: &Cell,
        before: &StorageSample,
        outcome: &mut CellOutcome,
        watch: Option<&mut Watch<'_>>,
    ) -> Option<u64> {
        let after = self.sample_storage(cell, Some(before));
        let reports =
            || before.reports.values().chain(after.reports.values()).map(|(_, report)| report);
        reports().next()?;
        let mut has_allocated = false;
        let mut reads = Vec::new();
        let (mut waits, mut flushes) = (LogWaits::new(), BTreeMap::new());
        let mut marks: BTreeMap<(u64, &str), u64> = BTreeMap::new();
        let measured = outcome.measured_from..outcome.measured_from.plus(outcome.wall);
        for (broker, (clock, report)) in &after.reports {
            let here = |ns| {
                let at = MonotonicTime(ns);
                set_back(at, self.clock_history.ahead_ns(*clock, at).unwrap_or(0))
            };
            has_allocated |= report.last_allocation_ns.is_some_and(|ns| here(ns) >= measured.start);
            let converted = report.waits.iter().map(|wait| {
                let [from_ns, until_ns] = [wait.from_ns, wait.until_ns].map(|ns| here(ns).0);
                LogWait { from_ns, until_ns, ..*wait }
            });
            waits.insert(*broker, converted.collect());
            let spans = report.flushes_ns.iter().map(|&(from, until)| here(from).0..here(until).0);
            flushes.insert(*broker, spans.collect());
            for read in &report.stalled_reads {
                // A request that a broker read late, because its event loop stalled, is identified
                // by the exact time of that read. The load generator converted that time with the
                // clock offset that applied when the response arrived, so try every offset that it
                // may have used.
                let at = MonotonicTime(read.read_ns);
                let offsets = self.clock_history.during(*clock, at, RESPONSE_TIME_MAX);
                reads.extend(offsets.is_empty().then_some(*read));
                reads.extend(offsets.iter().map(|offset| {
                    let [read_ns, from_ns, until_ns] = [read.read_ns, read.from_ns, read.until_ns]
                        .map(|ns| set_back(MonotonicTime(ns), offset.ahead_ns).0);
                    StalledRead { read_ns, from_ns, until_ns }
                }));
            }
            for (at_ns, kind) in
                report.marks.iter().filter(|(at_ns, _)| measured.contains(&here(*at_ns)))
            {
                *marks
                    .entry((here(*at_ns).since(measured.start).as_secs(), kind.as_str()))
                    .or_default() += 1;
            }
        }
        if let Some(stalls) = watch.and_then(|watch| watch.stalls.as_mut()) {
            (stalls.evidence.log_waits, stalls.evidence.flushes) = (waits, flushes);
            stalls.evidence.is_unsynced = cell.durability == DurabilityMode::PageCache;
        }
        if reports().any(|report| report.is_truncated) {
            self.run.measurements.warnings.push(Warning::background(format!(
                "cell {} had more stalls or rolls than a broker keeps: the earliest are counted, \
                 but missing from the timeline, the stalls' causes and the stage event_loop_stall",
                cell.index
            )));
        }
        if matches!(self.system, System::External(_))
            && let Some(warning) = hung_disks::in_reports(&before.reports, &after.reports)
        {
            self.run.measurements.warnings.push(warning.about(&format!("cell {}", cell.index)));
        }
        let distinct = |of: fn(&StorageReport) -> &str| {
            reports().map(of).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join("+")
        };
        let repeat = self.repeat;
        let mark = |((second, kind), count): ((u64, &str), u64)| StorageMark {
            repeat,
            second,
            kind: kind.to_owned(),
            count,
        };
        let increase = |now: Option<u64>, then: Option<u64>| now?.checked_sub(then?);
        let mut storage = Storage {
            log_layout: distinct(|report| &report.layout),
            segment_preparation: distinct(|report| &report.preparation),
            counts: counts(&before.reports, &after.reports),
            device_bytes: increase(after.device_bytes, before.device_bytes),
            device_flushes: increase(after.device_flushes, before.device_flushes),
            stall_resolution_ns: outcome.stages.split_off_stalls(reads),
            marks: marks.into_iter().map(mark).collect(),
            ..Storage::default()
        };
        storage.write_path = storage.observed_write_path(has_allocated);
        storage.correct_overwrites(&self.run.measurements.devices.copy_on_write());
        let overwrites = storage.count(Counter::Overwrites);
        self.run.measurements.storage[cell.index].push(storage);
        overwrites
    }
}

/// Syncs the file systems of the directories, and returns the counters of their distinct devices.
fn device_counters<'a>(
    data: &'a Path,
    others: impl Iterator<Item = &'a Path>,
) -> Option<Vec<DeviceCounters>> {
    let mut by_device = BTreeMap::new();
    for directory in [data].into_iter().chain(others) {
        let name = DeviceFacts::capture(directory)?.name;
        write_back(directory).ok()?;
        by_device.insert(name, DeviceCounters::sample(directory)?);
    }
    Some(by_device.into_values().collect())
}

/// Returns the increase of each counter, summed over all brokers, or an empty map if a broker
/// restarted or is gone. A broker that is missing from `before` counts from zero.
fn counts(before: &StorageReports, after: &StorageReports) -> BTreeMap<String, u64> {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    if before
        .iter()
        .any(|(id, (_, then))| after.get(id).is_none_or(|(_, now)| now.process != then.process))
    {
        return counts;
    }
    for (id, (_, now)) in after {
        for (name, count) in &now.counts {
            let then = before.get(id).and_then(|(_, then)| then.counts.get(name));
            let sum = counts.entry(name.clone()).or_default();
            *sum = sum.saturating_add(count.saturating_sub(then.copied().unwrap_or(0)));
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{BrokerId, ClockId};

    #[test]
    fn counts_are_differences_and_a_restart_leaves_none() {
        let broker = |id, process, syncs| {
            let counts = [("syncs".to_owned(), syncs)].into();
            (
                BrokerId(id),
                (ClockId(1), StorageReport { process, counts, ..StorageReport::default() }),
            )
        };
        let before = [broker(1, 7, 100)].into();
        assert_eq!(counts(&before, &[broker(1, 7, 130), broker(2, 8, 5)].into())["syncs"], 35);
        assert!(counts(&before, &[broker(1, 9, 130)].into()).is_empty());
        assert!(counts(&before, &[broker(2, 8, 5)].into()).is_empty());
    }
}
