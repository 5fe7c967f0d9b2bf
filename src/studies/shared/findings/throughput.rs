//! Computes how each durability mode's runs at maximum throughput compare with the disk without
//! brokers, and what limits them.

use super::maxima::{self, Scenario};
use super::{counted_repeats, find, per_log, rounds};
use crate::analysis::results::schema::{Repeat, Status};
use crate::analysis::results::storage::Counter;
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::estimate::{Estimate, paired};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::max_throughput::Round;
use crate::studies::shared::judge::usage::Usage;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::segments;
use crate::studies::shared::stored::Survey;

/// One durability mode at maximum throughput.
#[derive(Debug)]
pub(crate) struct Peak {
    pub(crate) mode: DurabilityMode,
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
        let part = Scenario::Usual.part(mode);
        let cell = find(survey, part, |factors| factors.durability == mode.name())?;
        let writing_back = |index: usize, repeat: &Repeat| {
            maxima::writing_back(record, part, cell, (index, repeat))
        };
        // The last record was scheduled at the end of the load, so its latency is the time that the
        // backlog took to drain.
        let draining = |index: usize, repeat: &Repeat| {
            let drain_s = repeat.intervals.last()?.max_ns? as f64 / 1e9;
            Some(writing_back(index, repeat)? * (drain_s / record.write_back_s[index]).min(1.0))
        };
        let rate =
            |index: usize, repeat: &Repeat| maxima::rate(record, part, cell, (index, repeat));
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
        let rates = maxima::rates(record, part, cell);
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
