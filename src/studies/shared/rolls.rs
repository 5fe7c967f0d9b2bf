//! Estimates the latency cost of segment rolls that a run was too short to observe at their true
//! size and frequency.
//!
//! An even load fills all logs at the same rate, so they all roll together, once per period. If the
//! run included rolls, their cost is measured. Otherwise it is bounded: appends wait at most until
//! the disk has written what the rolls flush.

use super::plan::REPLICAS;
use super::segments::{self, MIB};
use super::stored::Record;
use super::tail::{SECONDS_MAX, late_share};
use super::workloads::Part;
use crate::analysis::results::added_settings;
use crate::analysis::results::schema::{Cell, Interval, RunResult};
use crate::analysis::results::storage::{Counter, StorageMark};
use crate::kafka::types::{DurabilityMode, LogLayout, Preparation, SystemKind};
use crate::runtime::measure::storage_facts::dirty_s_max;

/// The number of syncs in one segment roll: the next file, both of its names, the rolled segment,
/// its index and the recovery point, and the directory after each of the last two.
const SYNCS_PER_ROLL: f64 = 8.0;
/// The most dirty bytes that a log has with `write_back = paced`, which starts a write-back for
/// each MiB and stays one MiB behind the appends.
const PACED_DIRTY_BYTES: f64 = 2.0 * MIB as f64;

/// The segment rolls of one long continuous run at a fixed rate.
#[derive(Clone, Debug)]
pub(crate) struct Rolls {
    /// The segment size that the run used.
    pub(crate) segment_bytes: u64,
    /// `segment_bytes` as a fraction of the user's segment size. Below 1 if the segments had to
    /// shrink to fit the disk.
    pub(crate) scale: f64,
    /// The seconds in which the load fills one segment of the user's size.
    pub(crate) period_s: f64,
    /// The number of rolls per log that happened early enough for the run to measure their whole
    /// cost.
    pub(crate) met: f64,
    /// The longest time, in seconds, for which a roll at the user's segment size can block appends,
    /// estimated from the disk's speed.
    bound_s: f64,
    /// The one-second intervals of the run that a roll may have affected.
    affected: Vec<Interval>,
    records_per_s: f64,
    length_s: f64,
}

impl Rolls {
    pub(crate) fn of(record: &Record, result: &RunResult, cell: &Cell) -> Option<Rolls> {
        let repeat = cell.repeats.first()?;
        let records_per_s = cell.rate.asked_per_s?;
        let segment_bytes = segments::bytes_of(result)?;
        let wanted_bytes = segments::wanted_bytes(record) as f64;
        let partitions = f64::from(cell.factors.partitions);
        let log_bytes_per_s = records_per_s * stored_record_bytes(cell) / partitions;
        let speed = record.disk_speed()?;
        let syncs_per_s = record.drive.syncs_per_s;
        let is_fast = record.is_fast() || result.workload.name == Part::Fast.name();
        let is_paced = cell.factors.system != SystemKind::Kafka.name()
            && (record.has_setting("write_back", "paced")
                || (is_fast && !record.settings.contains_key("write_back")));
        let expiring_bytes = log_bytes_per_s * dirty_s_max(&result.environment);
        let bound_s = |segment_bytes: f64| {
            partitions * flushed_bytes(result, cell, is_paced, segment_bytes, expiring_bytes)
                / speed
                + syncs_per_s.map_or(0.0, |per_s| SYNCS_PER_ROLL / per_s)
        };
        // A roll's time is recorded only to the second, so allow one second more.
        let lasts_s = 1.0 + bound_s(segment_bytes as f64);
        let marks = match !record.profile().has_own_brokers && cell.storage.is_none() {
            true => implied_rolls(cell, segment_bytes as f64 / log_bytes_per_s, repeat.measured_s),
            false => {
                let marks = cell.storage.iter().flat_map(|storage| &storage.marks);
                marks.filter(|mark| mark.kind == Counter::Rolls.name()).cloned().collect()
            }
        };
        let ended = marks.iter().filter(|mark| mark.second as f64 + lasts_s <= repeat.measured_s);
        let is_affected = |interval: &&Interval| {
            let begun = &marks[..marks.partition_point(|mark| mark.second <= interval.second)];
            begun.last().is_some_and(|mark| (interval.second as f64) < mark.second as f64 + lasts_s)
        };
        // If no log rolled, the write-back at the end of the run flushed less than a segment roll
        // would have. A roll therefore takes at least as long as that write-back.
        let is_cached = cell.factors.durability == DurabilityMode::PageCache.name();
        let flushed_s =
            if is_cached && marks.is_empty() { record.write_back_of(result) } else { None };
        Some(Rolls {
            segment_bytes,
            scale: (segment_bytes as f64 / wanted_bytes).min(1.0),
            period_s: wanted_bytes / log_bytes_per_s,
            met: ended.fold(0.0, |sum, mark| sum + mark.count as f64)
                / (f64::from(REPLICAS) * partitions),
            bound_s: bound_s(wanted_bytes).max(flushed_s.unwrap_or(0.0)),
            affected: repeat.intervals.iter().filter(is_affected).copied().collect(),
            records_per_s,
            length_s: repeat.measured_s,
        })
    }

    /// Returns whether any log rolled during the run, however late.
    pub(crate) fn has_begun(&self) -> bool {
        !self.affected.is_empty()
    }

    pub(crate) fn is_shrunken(&self) -> bool {
        self.scale < 1.0
    }

    /// Estimates the seconds for which a roll at the user's segment size may block appends. Returns
    /// `None` if the run measured such a roll.
    pub(crate) fn unmeasured_hold_s(&self) -> Option<f64> {
        if self.met < 1.0 {
            return Some(self.bound_s);
        }
        let worst_ns = self.affected.iter().filter_map(|second| second.max_ns).max().unwrap_or(0);
        let worst_s = worst_ns as f64 / 1e9;
        self.is_shrunken().then(|| (worst_s / self.scale).min(self.bound_s.max(worst_s)))
    }

    /// Returns the fraction of all records that rolls may delay beyond `limit_ms` in the long run,
    /// in addition to the late records that this run counted.
    pub(crate) fn unseen_late_share(&self, limit_ms: f64) -> f64 {
        if let Some(hold_s) = self.unmeasured_hold_s() {
            return ((hold_s - limit_ms / 1e3) / self.period_s).clamp(0.0, 1.0);
        }
        let late = |second: &Interval| second.records as f64 * late_share(second, limit_ms * 1e6);
        let late_s = self.affected.iter().map(late).sum::<f64>() / self.records_per_s;
        // The run ended partway through a roll period, so it missed at most one roll.
        let missed = (self.length_s / self.period_s - self.met).clamp(0.0, 1.0);
        late_s / self.met * missed / self.length_s
    }

    /// Returns the seconds that a run needs in order to include two rolls at the user's segment
    /// size.
    pub(crate) fn sufficient_run_s(&self) -> f64 {
        2.0 * self.period_s + self.bound_s
    }
}

/// Infers when Kafka's logs rolled, which Kafka does not report. The logs start empty and fill one
/// segment every `period_s`.
fn implied_rolls(cell: &Cell, period_s: f64, length_s: f64) -> Vec<StorageMark> {
    let warmup_s = cell.warmup_s().unwrap_or(0.0);
    let until = |second: u64| ((warmup_s + second as f64) / period_s) as u64;
    let logs = u64::from(REPLICAS) * u64::from(cell.factors.partitions);
    let mark = |second| {
        let count = logs.saturating_mul(until(second + 1).saturating_sub(until(second)));
        (count > 0).then(|| StorageMark {
            repeat: 0,
            second,
            kind: Counter::Rolls.name().to_owned(),
            count,
        })
    };
    (0..(length_s as u64).min(SECONDS_MAX)).filter_map(mark).collect()
}

/// Returns the bytes that one record takes in its segment, including framing and padding.
pub(crate) fn stored_record_bytes(cell: &Cell) -> f64 {
    let count = |counter| Some(cell.storage.as_ref()?.count(counter)? as f64);
    let counted = || {
        Some(
            (count(Counter::PayloadBytes)? + count(Counter::PaddingBytes)?)
                / count(Counter::Records)?.max(1.0),
        )
    };

    let sent = cell.repeats.first().map(|repeat| {
        repeat.counts.sent_batch_bytes as f64 / repeat.counts.sent_records.max(1) as f64
    });
    // The counters cover only segments, which get few of a journal's batches.
    counted()
        .filter(|_| !has_journal(cell))
        .or(sent)
        .unwrap_or(0.0)
        .max(cell.factors.record_bytes as f64 / cell.compression_ratio())
}

/// Returns the most bytes that one log writes to the disk at once when it rolls. No more than
/// `expiring_bytes` can be dirty, because the kernel writes older pages back by itself.
fn flushed_bytes(
    result: &RunResult,
    cell: &Cell,
    is_paced: bool,
    segment_bytes: f64,
    expiring_bytes: f64,
) -> f64 {
    let is_cached = cell.factors.durability == DurabilityMode::PageCache.name();
    let dirty = match (has_ring_journal(result, cell), is_cached) {
        (false, false) => 0.0,
        (false, true) if is_paced => PACED_DIRTY_BYTES,
        _ => expiring_bytes,
    };
    dirty.min(segment_bytes) + if is_zero_filled(cell) { segment_bytes } else { 0.0 }
}

pub(crate) fn has_journal(cell: &Cell) -> bool {
    cell.storage.as_ref().is_some_and(|storage| storage.log_layout == LogLayout::Journal.name())
}

/// Returns whether `cell` ran on the journal of an earlier release, which also wrote every batch to
/// a segment.
pub(crate) fn has_ring_journal(result: &RunResult, cell: &Cell) -> bool {
    has_journal(cell) && added_settings::has_ring_journals(&result.workload)
}

pub(crate) fn is_zero_filled(cell: &Cell) -> bool {
    cell.storage
        .as_ref()
        .is_some_and(|storage| storage.segment_preparation == Preparation::ZeroFill.name())
}
