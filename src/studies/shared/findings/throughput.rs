//! Computes each durability mode's maximum throughput, how that compares with the disk without
//! brokers, and what limits it.

use super::{Rounds, counted_repeats, find, per_log, rounds};
use crate::analysis::results::schema::{Cell, Repeat, Status};
use crate::analysis::results::storage::Counter;
use crate::kafka::types::DurabilityMode::{self, PageCache};
use crate::studies::shared::estimate::{Estimate, paired};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::judge::ON_DISK_FRACTION_MIN;
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::max_throughput::Round;
use crate::studies::shared::judge::usage::Usage;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::segments;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::tail::records_by_second;
use crate::studies::shared::workloads::Part;

/// The most time intervals into which the runs at maximum throughput are divided. The spread
/// between the intervals gives the throughput's uncertainty range.
const PARTS_MAX: usize = 10;

/// One durability mode at maximum throughput.
#[derive(Debug)]
pub(crate) struct Peak {
    pub(crate) mode: DurabilityMode,
    /// The throughput. In `page-cache` mode, this includes the time of the final write-back if that
    /// was measured.
    pub(crate) megabytes_per_s: Option<Figure>,
    /// The rate at which records were acknowledged, not counting the time of the final write-back.
    pub(crate) intake_megabytes_per_s: Option<Figure>,
    pub(crate) percent_of_disk: Option<Figure>,
    pub(crate) rounds: Vec<(Round, Decision)>,
    /// The mean length of a run, in seconds. `written_bytes` is the mean bytes that a run's
    /// replicas wrote, and `rolls` the mean number of segment rolls per log.
    pub(crate) run_s: f64,
    pub(crate) written_bytes: f64,
    pub(crate) rolls: f64,
    pub(crate) segment_bytes: Option<u64>,
}

impl Peak {
    pub(super) fn of(survey: &Survey, mode: DurabilityMode, drift: f64) -> Option<Peak> {
        let record = &survey.record;
        let part = if mode == PageCache { Part::PeakCached } else { Part::PeakSynced };
        let cell = find(survey, part, |factors| factors.durability == mode.name())?;
        let writing_back = |index: usize, repeat: &Repeat| {
            if part != Part::PeakCached {
                return None;
            }
            let left_s = record.write_back_s.get(index)?;
            Some(left_s / (left_s + repeat.measured_s + cell.warmup_s().unwrap_or(0.0)))
        };
        // The last record was scheduled at the end of the load, so its latency is the time that the
        // backlog took to drain.
        let draining = |index: usize, repeat: &Repeat| {
            let drain_s = repeat.intervals.last()?.max_ns? as f64 / 1e9;
            Some(writing_back(index, repeat)? * (drain_s / record.write_back_s[index]).min(1.0))
        };
        let rate = |index: usize, repeat: &Repeat| {
            record.megabytes(stored_per_s(cell, repeat))
                * (1.0 - writing_back(index, repeat).unwrap_or(0.0))
        };
        let disk = |index: usize| record.disk_bytes_per_s.get(index).map(|bytes| bytes / 1e6);
        let result = survey.result(part)?;
        let judged = |(index, repeat): (usize, &Repeat)| {
            let round = Round {
                writing_back: writing_back(index, repeat),
                draining: draining(index, repeat).unwrap_or(0.0),
                of_disk: disk(index).map(|disk| rate(index, repeat) / disk),
                ..Round::of(survey, result, cell, repeat)
            };
            let decision = round.judged(record);
            (round, decision)
        };
        let complete =
            counted_repeats(cell).filter(|(_, repeat)| repeat.status == Status::Complete);
        let rates = rounds(Some(cell), |index, repeat| Some(rate(index, repeat)));
        // The earliest releases stored neither `probes` nor synced speeds, and compared every mode
        // with their one probe.
        let alike = match mode.is_synced() && !record.drive.probes.is_empty() {
            true => record.drive.synced_bytes_per_s.get(mode.name()),
            false => Some(&record.disk_bytes_per_s),
        };
        let disks = rounds(Some(cell), |index, _| Some(alike?.get(index)? / 1e6));
        let intakes = rounds(Some(cell), |_, repeat| Some(record.megabytes(repeat.achieved_per_s)));
        let figure = |estimate: Option<Estimate>| Some(Figure::from(estimate?.widened(drift)));
        let runs = cell.repeats.len() as f64;
        Some(Peak {
            mode,
            megabytes_per_s: figure(if cell.is_unbroken_run() {
                mean(cell, &rates)
            } else {
                Estimate::of(&rates)
            }),
            intake_megabytes_per_s: figure(Estimate::of(&intakes)),
            percent_of_disk: figure(Estimate::of(&paired(&rates, &disks, |a, b| 100.0 * a / b))),
            run_s: cell.repeats.iter().map(|repeat| repeat.measured_s).sum::<f64>() / runs,
            written_bytes: cell.counts.acknowledged_value_bytes as f64 * f64::from(REPLICAS) / runs,
            rolls: per_log(cell, Counter::Rolls),
            segment_bytes: segments::bytes_of(result),
            rounds: complete.map(judged).collect(),
        })
    }

    /// Returns the label of each bottleneck with the number of rounds at maximum throughput that
    /// hit it, most frequent first. On a tie, the disk comes first.
    pub(crate) fn tally(&self) -> Vec<(&'static str, usize)> {
        let labels = || self.rounds.iter().map(|(_, decision)| decision.label);
        let mut counts: Vec<_> = labels()
            .map(|label| (label, labels().filter(|other| *other == label).count()))
            .collect();
        counts.sort_by_key(|(label, count)| {
            (std::cmp::Reverse(*count), !label.starts_with("disk"), *label)
        });
        counts.dedup();
        counts
    }

    /// Returns the last round at maximum throughput that hit the most frequent bottleneck.
    pub(crate) fn typical(&self) -> Option<&(Round, Decision)> {
        let (label, _) = *self.tally().first()?;
        self.rounds.iter().rfind(|(_, decision)| decision.label == label)
    }

    /// Returns the usage of the typical round, but with the disk's mean rates over all rounds. These
    /// correspond to the maximum, which is a mean too.
    pub(crate) fn usage(&self) -> Option<Usage> {
        let (typical, _) = self.typical()?;
        let mean = |of: fn(&Usage) -> Option<f64>| {
            let sum: Option<f64> = self.rounds.iter().map(|(round, _)| of(&round.usage)).sum();
            Some(sum? / self.rounds.len() as f64)
        };
        Some(Usage {
            drive_bytes_per_s: mean(|usage| usage.drive_bytes_per_s),
            drive_writes_per_s: mean(|usage| usage.drive_writes_per_s),
            drive_utilisation: mean(|usage| usage.drive_utilisation),
            log_bytes_per_s: mean(|usage| usage.log_bytes_per_s),
            other_write_bytes_per_s: mean(|usage| Some(usage.other_write_bytes_per_s))?,
            sent_bytes_per_s: mean(|usage| Some(usage.sent_bytes_per_s))?,
            ..typical.usage.clone()
        })
    }
}

/// Returns the records that reached the disk, per second of load.
fn stored_per_s(cell: &Cell, repeat: &Repeat) -> f64 {
    if !cell.is_unbroken_run() || cell.factors.durability != PageCache.name() {
        return repeat.achieved_per_s;
    }
    // Count the records that were acknowledged after the load ended too, because the write-back
    // time includes them.
    let acknowledged = repeat.counts.acknowledged_records as f64 / repeat.measured_s;
    let on_disk =
        cell.storage.as_ref().and_then(|storage| storage.device_bytes_per_replicated_byte);
    acknowledged
        * on_disk.filter(|share| *share > 0.0 && *share < ON_DISK_FRACTION_MIN).unwrap_or(1.0)
}

/// Returns the mean of the runs' `rates`, with a range from how the throughput varied within the
/// runs.
fn mean(cell: &Cell, rates: &Rounds) -> Option<Estimate> {
    let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len() as f64;
    let seconds = counted_repeats(cell).flat_map(|(_, repeat)| records_by_second(repeat));
    let seconds: Vec<_> = seconds.into_iter().collect();
    let parts: Vec<_> =
        seconds.chunks(seconds.len().div_ceil(PARTS_MAX).max(1)).map(mean).collect();
    let rates: Vec<_> = rates.iter().flatten().copied().collect();
    (!rates.is_empty()).then(|| Estimate::of_mean(mean(&rates), &parts))
}
