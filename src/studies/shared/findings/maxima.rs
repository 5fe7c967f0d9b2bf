//! Computes the maximum throughput of each scenario and durability mode, with the range in which
//! another survey's maximum is expected.

use statrs::statistics::Statistics;

use super::scale::Steady;
use super::{Rounds, counted_repeats, find, has, rounds};
use crate::analysis::results::observed::keeps_up;
use crate::analysis::results::schema::{Cell, Repeat, Status};
use crate::analysis::statistics::{in_quadrature, t_95};
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{self, Fsync, PageCache};
use crate::studies::shared::budget::FULL_MAXIMUM_S_MIN;
use crate::studies::shared::estimate::{Estimate, ROUNDS_MIN};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::judge::ON_DISK_FRACTION_MIN;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::workloads::{ALL_MODES, KEYED_PARTITIONS, Part};

/// A maximum is uncertain if the top of its range exceeds the bottom by more than this factor. The
/// value is a convention.
pub(crate) const SPAN_MAX: f64 = 1.5;
/// The standard deviation between runs that is assumed until a survey's repeats show another, on
/// the scale of natural logarithms, and the degrees of freedom that this assumption is worth. Both
/// are conventions.
const ASSUMED_SPREAD: f64 = 0.1;
const ASSUMED_FREEDOM: f64 = 2.0;
/// The degrees of freedom that the spread of all of a survey's maxima is worth for one of them. A
/// few runs often agree by chance, so their own spread alone would give too narrow a range.
const POOLED_FREEDOM: f64 = 4.0;
/// The half-width that a range gets for changes of the machine between surveys, which no single
/// survey can observe, on the scale of natural logarithms. The value is a convention.
const BETWEEN_SURVEYS: f64 = 0.1;
/// The half-width that a range gets in addition, in standard deviations between the survey's runs.
/// A machine whose speed changes between rounds also changes between surveys, and more runs do not
/// average that out. The value is a convention.
const UNREST_DEVIATIONS: f64 = 2.5;
/// The compression ratio up to which a load writes about as many bytes as the runs at maximum
/// throughput, whose records are not compressed.
const UNCOMPRESSED_RATIO_MAX: f64 = 1.05;

/// The brokers' settings and the shape of the load with which a maximum is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// The survey's own settings and partitions, with large batches.
    Usual,
    /// `Usual` under the preset `fast`.
    Tuned,
    /// Keyed records on many partitions, in the batches of Kafka's Java producer.
    Keyed,
    KeyedTuned,
}

impl Scenario {
    pub(crate) const ALL: [Scenario; 4] =
        [Scenario::Usual, Scenario::Tuned, Scenario::Keyed, Scenario::KeyedTuned];
    /// The scenarios in which every durability mode is measured.
    pub(crate) const UNTUNED: [Scenario; 2] = [Scenario::Usual, Scenario::Keyed];

    /// Returns the workload that holds the runs of `mode`, if they were made.
    pub(crate) fn part(self, mode: DurabilityMode) -> Part {
        match (self, mode) {
            (Scenario::Usual, PageCache) => Part::PeakCached,
            (Scenario::Usual, _) => Part::PeakSynced,
            (Scenario::Tuned, _) => Part::PeakFast,
            (Scenario::Keyed, PageCache) => Part::KeyedCached,
            (Scenario::Keyed, _) => Part::KeyedSynced,
            (Scenario::KeyedTuned, _) => Part::KeyedFast,
        }
    }

    pub(crate) fn partitions(self, record: &Record) -> u32 {
        match self {
            Scenario::Usual | Scenario::Tuned => record.partitions(),
            Scenario::Keyed | Scenario::KeyedTuned => KEYED_PARTITIONS,
        }
    }
}

/// The maximum throughput of `acks=all` in one scenario and durability mode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Maximum {
    pub(crate) scenario: Scenario,
    pub(crate) mode: DurabilityMode,
    /// The throughput. In `page-cache` mode, this includes the time of the final write-back if that
    /// was measured.
    pub(crate) megabytes_per_s: Figure,
    /// The mean of the runs in MB/s, if it was below a load that the survey sustained. That load is
    /// then the maximum.
    pub(crate) raised_from: Option<f64>,
    pub(crate) runs: usize,
    /// The mean length of a run, in seconds.
    pub(crate) run_s: f64,
    /// The throughput with the noise of its runs alone. Changes of the machine cancel out between
    /// two maxima of one survey.
    within_survey: Estimate,
}

impl Maximum {
    pub(super) fn all(survey: &Survey, steady: Option<&Steady>, drift: f64) -> Vec<Maximum> {
        let keys = Scenario::ALL.into_iter().flat_map(|each| ALL_MODES.map(|mode| (each, mode)));
        let measured = keys.filter_map(|(scenario, mode)| {
            let part = scenario.part(mode);
            let cell = find(survey, part, |factors| factors.durability == mode.name())?;
            Some((scenario, mode, cell, rates(&survey.record, part, cell)))
        });
        let measured: Vec<_> = measured.collect();
        let spread = Spread::pooled(measured.iter().map(|(.., rates)| rates));
        let maximum =
            |(scenario, mode, cell, rates): &(Scenario, DurabilityMode, &Cell, Rounds)| {
                let measured = match cell.is_unbroken_run() {
                    true => spread.mean(rates, whole_seconds(cell))?,
                    false => Estimate::of(rates)?,
                };
                let held = (*scenario == Scenario::Usual).then(|| held(survey, steady, *mode));
                let held = held.flatten().filter(|held| *held > measured.value);
                let within_survey = held.map_or(measured, |held| raised(measured, held));
                let runs = cell.repeats.len();
                Some(Maximum {
                    scenario: *scenario,
                    mode: *mode,
                    megabytes_per_s: spread.across_surveys(within_survey, drift),
                    raised_from: held.map(|_| measured.value),
                    runs,
                    run_s: cell.repeats.iter().map(|run| run.measured_s).sum::<f64>() / runs as f64,
                    within_survey,
                })
            };
        measured.iter().filter_map(maximum).collect()
    }

    /// Returns the ratio of this maximum to `other`, which is of the same survey.
    pub(super) fn over(&self, other: &Maximum) -> Option<Estimate> {
        (other.within_survey.value > 0.0).then(|| self.within_survey.over(other.within_survey))
    }
}

/// The variation between a survey's runs at maximum throughput.
#[derive(Clone, Copy, Debug)]
struct Spread {
    /// The sum of the squared deviations of the runs' natural logarithms.
    squares: f64,
    freedom: f64,
}

impl Spread {
    /// Pools the variation within each of `all`, which hold the rates of one maximum each.
    fn pooled<'a>(all: impl Iterator<Item = &'a Rounds>) -> Spread {
        let (squares, freedom) =
            all.map(deviations).fold((0.0, 0.0), |a, b| (a.0 + b.0, a.1 + b.1));
        Spread { squares, freedom }
    }

    fn variance(self) -> f64 {
        (ASSUMED_FREEDOM * ASSUMED_SPREAD.powi(2) + self.squares) / (ASSUMED_FREEDOM + self.freedom)
    }

    /// Returns the mean of `rates`, with the range of the mean of as many further runs. The range
    /// is unknown if the runs were both few and, with their `whole_seconds` together, short. A
    /// single run of full length takes its range from the repeats of the other maxima.
    fn mean(self, rates: &Rounds, whole_seconds: usize) -> Option<Estimate> {
        let values: Vec<f64> = rates.iter().flatten().copied().collect();
        let value = (!values.is_empty()).then(|| values.iter().mean())?;
        let (squares, own_freedom) = deviations(rates);
        let freedom = POOLED_FREEDOM + own_freedom;
        let variance = (POOLED_FREEDOM * self.variance() + squares) / freedom;
        // The variance is doubled, because the means of this survey and of the next both vary.
        let factor = (t_95(freedom)? * (2.0 * variance / values.len() as f64).sqrt()).exp();
        let may_borrow = self.freedom >= (ROUNDS_MIN - 1) as f64
            && whole_seconds as f64 >= FULL_MAXIMUM_S_MIN * values.len() as f64;
        let is_known = value > 0.0 && (may_borrow || values.len().max(whole_seconds) >= ROUNDS_MIN);
        let range = is_known.then_some((value / factor, value * factor));
        Some(Estimate { value, range, rounds: values.len() })
    }

    /// Widens the range for the machine's changes, and marks the value if that makes it uncertain.
    fn across_surveys(self, estimate: Estimate, drift: f64) -> Figure {
        let unrest = UNREST_DEVIATIONS * (self.squares / self.freedom.max(1.0)).sqrt();
        let half_width = in_quadrature(in_quadrature(drift, unrest), BETWEEN_SURVEYS);
        let estimate = estimate.widened(half_width);
        Figure { too_noisy: estimate.spans_more_than(SPAN_MAX), ..Figure::from(estimate) }
    }
}

/// Returns the sum of the squared deviations of the logarithms of `rates`, and its degrees of
/// freedom.
fn deviations(rates: &Rounds) -> (f64, f64) {
    let logs: Vec<f64> =
        rates.iter().flatten().filter(|rate| **rate > 0.0).map(|rate| rate.ln()).collect();
    let mean = logs.iter().mean();
    (logs.iter().map(|log| (log - mean).powi(2)).sum(), logs.len().saturating_sub(1) as f64)
}

fn whole_seconds(cell: &Cell) -> usize {
    counted_repeats(cell).map(|(_, repeat)| repeat.measured_s as usize).sum()
}

/// Raises `measured` to the load that `held`. The range keeps its bottom, since another survey may
/// meet what slowed these runs.
fn raised(measured: Estimate, held: f64) -> Estimate {
    let range = measured.range.map(|(low, high)| (low, high * held / measured.value));
    Estimate { value: held, range, ..measured }
}

/// Returns the highest load, in MB/s, that `mode` sustained under `acks=all` in a long continuous
/// run. Slices do not count, because they are too short to fill a queue or to use up burst credit.
fn held(survey: &Survey, steady: Option<&Steady>, mode: DurabilityMode) -> Option<f64> {
    let record = &survey.record;
    // A verdict's run comes first, and says nothing about a disk that has slowed down since.
    let need = record.drive.slowdown().is_none().then_some(Part::Need);
    let in_part = |part: Part| {
        let kept_up = |mode: DurabilityMode, extra_s: f64| {
            let cell = find(survey, part, |factors| has(factors, mode, Acks::All))?;
            let (asked, run) = (cell.rate.asked_per_s?, cell.repeats.first()?);
            let rate = run.achieved_per_s * run.measured_s / (run.measured_s + extra_s);
            let is_alike =
                cell.is_unbroken_run() && cell.compression_ratio() <= UNCOMPRESSED_RATIO_MAX;
            (is_alike && run.status == Status::Complete && keeps_up(rate / asked))
                .then(|| record.megabytes(asked))
        };
        let load = kept_up(mode, 0.0)?;
        // The page cache accepts more than the disk stores. So its write-back must have been short,
        // or the disk must have stored the same load in a synced mode.
        let is_stored = mode != PageCache
            || ALL_MODES.iter().any(|other| other.is_synced() && kept_up(*other, 0.0).is_some())
            || record.write_back_of(survey.result(part)?).and_then(|s| kept_up(mode, s)).is_some();
        is_stored.then_some(load)
    };
    let steady = steady.filter(|_| mode == Fsync).map(|steady| steady.megabytes_per_s.value());
    need.into_iter().chain([Part::HalfTails]).filter_map(in_part).chain(steady).reduce(f64::max)
}

/// Returns the MB/s of each run of `cell`, which belongs to the workload `part`.
pub(super) fn rates(record: &Record, part: Part, cell: &Cell) -> Rounds {
    rounds(Some(cell), |index, repeat| Some(rate(record, part, cell, (index, repeat))))
}

/// Returns the MB/s that reached the disk in `run`, which is a repeat of `cell` with its index.
pub(super) fn rate(record: &Record, part: Part, cell: &Cell, run: (usize, &Repeat)) -> f64 {
    let loading = 1.0 - writing_back(record, part, cell, run).unwrap_or(0.0);
    record.megabytes(stored_per_s(cell, run.1)) * loading
}

/// Returns the fraction of a `page-cache` run's time that the write-back after its load took.
pub(super) fn writing_back(
    record: &Record,
    part: Part,
    cell: &Cell,
    (index, repeat): (usize, &Repeat),
) -> Option<f64> {
    let left_s = match part {
        Part::PeakCached => record.write_back_s.get(index)?,
        Part::KeyedCached => record.keyed_write_back_s.get(index)?,
        _ => return None,
    };
    Some(left_s / (left_s + repeat.measured_s + cell.warmup_s().unwrap_or(0.0)))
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

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use rand_distr::StandardNormal;

    use super::*;

    /// Simulates the ten maxima of a survey, and returns the first. Its runs vary by `run_spread`,
    /// and the machine's speed varies by as much between surveys.
    fn survey(random: &mut ChaCha8Rng, runs: usize, run_spread: f64) -> Figure {
        let mut factor = |spread: f64| (spread * random.sample::<f64, _>(StandardNormal)).exp();
        let speed = 300.0 * factor(run_spread);
        let all: Vec<Rounds> = (0..10)
            .map(|_| (0..runs).map(|_| Some(speed * factor(run_spread))).collect())
            .collect();
        let spread = Spread::pooled(all.iter());
        spread.across_surveys(spread.mean(&all[0], 2 * runs).unwrap(), 0.0)
    }

    #[test]
    fn four_of_five_surveys_lie_within_the_first_ones_range() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for (runs, run_spread) in [(3, 0.02), (3, 0.08), (3, 0.15), (3, 0.3), (2, 0.15), (6, 0.1)] {
            let agrees = |_: &u32| {
                let five = [(); 5].map(|()| survey(&mut random, runs, run_spread));
                let (low, high) = five[0].estimate.range.unwrap();
                five.iter().filter(|other| (low..=high).contains(&other.value())).count() >= 4
            };
            let count = (0..1_000).filter(agrees).count();
            assert!(count >= 900, "{count} of 1000 with {runs} runs that vary by {run_spread}");
        }
    }

    #[test]
    fn only_the_maxima_of_a_noisy_machine_are_uncertain() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for (run_spread, expected) in [(0.03, 0..=0), (0.2, 95..=100)] {
            let uncertain = (0..100).filter(|_| survey(&mut random, 3, run_spread).is_uncertain());
            let count = uncertain.count();
            assert!(expected.contains(&count), "{count} at {run_spread}");
        }
    }

    #[test]
    fn a_single_run_is_uncertain_however_steady_it_was() {
        let rates = vec![Some(191.0)];
        let spread = Spread::pooled([&rates].into_iter());
        assert!(spread.across_surveys(spread.mean(&rates, 20).unwrap(), 0.0).too_noisy);
        assert_eq!(spread.mean(&rates, 2).unwrap().range, None);
        let repeated = vec![Some(200.0), Some(204.0)];
        let spread = Spread::pooled([&rates, &repeated, &repeated].into_iter());
        let has_range = |seconds| spread.mean(&rates, seconds).unwrap().range.is_some();
        assert_eq!([1, 2].map(has_range), [false, true]);
    }
}
