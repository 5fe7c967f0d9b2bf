//! Computes a survey's curves, their differences and their bottlenecks from its stored results.
//!
//! The rounds are the independent samples. Every interval is Student's 95 % interval over them, and
//! two sides are compared round by round, so that a drift of the machine cancels out.

use serde::{Serialize, Serializer};
use statrs::statistics::Statistics;

use super::experiment::{Experiment, Held, Side};
use super::steady::Steady;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::statistics::{arithmetic_interval, t_95};
use crate::kafka::types::{Acks, DurabilityMode};
use crate::studies::shared::estimate::Estimate;
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::max_throughput::Round;
use crate::studies::shared::judge::usage::Usage;
use crate::studies::shared::pool::Pool;
use crate::studies::shared::slices::Slice;
use crate::studies::shared::stored::Survey;

pub(crate) const BOTH_ACKS: [Acks; 2] = [Acks::Leader, Acks::All];
/// The extent of a percentile curve as a number of nines (3 is p99.9), and its points in each nine.
pub(super) const NINES: u32 = 3;
const POINTS_PER_NINE: u32 = 6;

#[derive(Debug)]
pub(crate) struct Findings {
    pub(crate) experiment: Experiment,
    /// One curve for each side and `acks`.
    pub(crate) curves: Vec<Curve>,
    /// Each side's differences from the side before it.
    pub(crate) differences: Vec<Difference>,
    /// What limited each side's maximum in most rounds.
    pub(crate) bottlenecks: Vec<Bottleneck>,
    pub(crate) steady: Option<Steady>,
}

/// The latency of one side and `acks` against the load.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Curve {
    /// The position of the curve's side in `experiment.sides`.
    pub(crate) side: usize,
    /// The brokers' durability mode.
    pub(crate) durability: String,
    /// The brokers' preset.
    pub(crate) preset: String,
    /// The producers' `acks`.
    #[serde(serialize_with = "as_text")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) acks: Acks,
    /// The maximum throughput, which is measured only with `acks=all`.
    pub(crate) maximum_bytes_per_s: Option<Bounded>,
    /// The loads that the side sustained, in ascending order.
    pub(crate) points: Vec<Point>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Point {
    /// The load of both kinds of producer together.
    pub(crate) rate_bytes_per_s: f64,
    /// The measured seconds of all rounds together.
    pub(crate) measured_s: f64,
    /// The geometric mean of the rounds' medians.
    pub(crate) p50_ms: Bounded,
    /// The p99 of all rounds' records; null if they had fewer than 1,000 batches.
    pub(crate) p99_ms: Option<Bounded>,
    /// Each round's median, in milliseconds.
    #[serde(skip)]
    medians_ms: Vec<f64>,
    /// Pairs of a percentile, as its number of nines, and its latency in milliseconds.
    #[serde(skip)]
    pub(crate) percentiles: Vec<(f64, f64)>,
}

/// A value with its 95 % confidence interval.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Bounded {
    /// The estimate.
    pub(crate) value: f64,
    /// The interval's lower end; null after a single round.
    pub(crate) low: Option<f64>,
    /// The interval's upper end; null after a single round.
    pub(crate) high: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Aspect {
    /// The milliseconds that are added to the p50 at a load.
    AddedP50 { acks: Acks, rate_bytes_per_s: f64 },
    /// The percentage by which the maximum throughput changes.
    Maximum,
}

/// How side number `side` differs from the side before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    pub(crate) side: usize,
    pub(crate) aspect: Aspect,
    pub(crate) amount: Bounded,
}

#[derive(Debug)]
pub(crate) struct Bottleneck {
    pub(crate) side: usize,
    pub(crate) decision: Decision,
    /// The use of the CPUs and of the disk in a round that had this bottleneck.
    pub(crate) usage: Usage,
}

fn as_text<S: Serializer>(acks: &Acks, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(acks)
}

impl Bounded {
    fn new(value: f64, range: Option<(f64, f64)>) -> Bounded {
        Bounded { value, low: range.map(|(low, _)| low), high: range.map(|(_, high)| high) }
    }

    pub(super) fn mean(rounds: impl Iterator<Item = f64>) -> Option<Bounded> {
        let values: Vec<f64> = rounds.collect();
        let mean = Some(values.iter().mean()).filter(|mean| mean.is_finite())?;
        Some(Bounded::new(mean, arithmetic_interval(&values)))
    }

    fn geometric_mean(rounds: impl Iterator<Item = f64>) -> Option<Bounded> {
        Some(Bounded::mean(rounds.map(f64::ln))?.map(f64::exp))
    }

    /// Estimates `quantile` from the records of all `rounds`. The interval is the jackknife's, which
    /// leaves out one round at a time, so a quantile that one stall decides gets a wide one.
    fn quantile(rounds: &[Slice], quantile: f64) -> Option<Bounded> {
        let all = Pool::of(rounds);
        let value = all.quantile_ms(quantile).filter(|_| all.supports(quantile))?;
        let without = |left_out: usize| {
            let others = rounds.iter().enumerate().filter(|(index, _)| *index != left_out);
            Some(Pool::of(others.map(|(_, round)| round)).quantile_ms(quantile)?.ln())
        };
        let count = rounds.len() as f64;
        let logs: Option<Vec<f64>> = (0..rounds.len()).map(without).collect();
        let factor = logs.zip(t_95(count - 1.0)).map(|(logs, reach)| {
            (reach * ((count - 1.0) * logs.population_variance()).sqrt()).exp()
        });
        Some(Bounded::new(value, factor.map(|factor| (value / factor, value * factor))))
    }

    pub(crate) fn range(&self) -> Option<(f64, f64)> {
        self.low.zip(self.high)
    }

    /// Applies the increasing function `change` to the value and to its interval.
    pub(crate) fn map(self, change: impl Fn(f64) -> f64) -> Bounded {
        Bounded {
            value: change(self.value),
            low: self.low.map(&change),
            high: self.high.map(&change),
        }
    }

    pub(super) fn estimate(self, rounds: usize) -> Estimate {
        Estimate { value: self.value, range: self.range(), rounds }
    }
}

impl Findings {
    /// Returns the findings of `survey`, or `None` if it is a verdict or an earlier release's.
    pub(crate) fn of(survey: &Survey) -> Option<Findings> {
        let experiment = survey.record.experiment.clone()?;
        let sides = || experiment.sides.iter().enumerate();
        let curves = sides().flat_map(|side| BOTH_ACKS.map(|acks| Curve::of(survey, side, acks)));
        let mut findings = Findings {
            curves: curves.collect(),
            differences: Vec::new(),
            bottlenecks: sides().filter_map(|side| Bottleneck::of(survey, side)).collect(),
            steady: Steady::of(survey),
            experiment,
        };
        let sides = 1..findings.experiment.sides.len();
        findings.differences = sides.flat_map(|side| findings.differences_of(side)).collect();
        Some(findings)
    }

    pub(crate) fn label(&self, side: usize) -> String {
        self.experiment.sides[side].label()
    }

    pub(crate) fn curve(&self, side: usize, acks: Acks) -> &Curve {
        let curve = self.curves.iter().find(|curve| (curve.side, curve.acks) == (side, acks));
        curve.expect("every side has a curve for each acks")
    }

    pub(crate) fn maximum(&self, side: usize) -> Option<Bounded> {
        self.curve(side, Acks::All).maximum_bytes_per_s
    }

    pub(crate) fn difference(&self, side: usize, aspect: Aspect) -> Option<Bounded> {
        let mut all = self.differences.iter();
        Some(all.find(|own| (own.side, own.aspect) == (side, aspect))?.amount)
    }

    /// Returns the loads at which the most curves have a point, in ascending order. Usually, every
    /// curve has one there.
    pub(crate) fn common_loads(&self) -> Vec<f64> {
        let points = || self.curves.iter().flat_map(|curve| &curve.points);
        let count = |load: f64| points().filter(|point| point.rate_bytes_per_s == load).count();
        let mut loads: Vec<f64> = points().map(|point| point.rate_bytes_per_s).collect();
        let most = loads.iter().map(|load| count(*load)).max();
        loads.retain(|load| Some(count(*load)) == most);
        loads.sort_by(f64::total_cmp);
        loads.dedup();
        loads
    }

    fn differences_of(&self, side: usize) -> Vec<Difference> {
        let mut all = Vec::new();
        for acks in BOTH_ACKS {
            for point in &self.curve(side, acks).points {
                let rate_bytes_per_s = point.rate_bytes_per_s;
                let Some(base) = self.curve(side - 1, acks).at(rate_bytes_per_s) else { continue };
                // The noise of a latency is a factor, so pair the rounds by their ratios.
                let ratios = point.medians_ms.iter().zip(&base.medians_ms).map(|(a, b)| a / b);
                let added = |ratio: Bounded| ratio.map(|ratio| (ratio - 1.0) * base.p50_ms.value);
                let aspect = Aspect::AddedP50 { acks, rate_bytes_per_s };
                all.push((aspect, Bounded::geometric_mean(ratios).map(added)));
            }
        }
        let [own, base] = [side, side - 1].map(|side| &self.experiment.sides[side].maxima);
        let ratios = own.iter().zip(base).map(|(own, base)| own.bytes_per_s() / base.bytes_per_s());
        let ratio = Bounded::geometric_mean(ratios);
        all.push((Aspect::Maximum, ratio.map(|ratio| ratio.map(|ratio| 100.0 * (ratio - 1.0)))));
        let known = |(aspect, amount)| Some(Difference { side, aspect, amount: amount? });
        all.into_iter().filter_map(|pair: (Aspect, Option<Bounded>)| known(pair)).collect()
    }
}

fn result<'a>(survey: &'a Survey, name: &str) -> Option<&'a RunResult> {
    survey.results.iter().find(|result| result.workload.name == name)
}

impl Curve {
    fn of(survey: &Survey, (index, side): (usize, &Side), acks: Acks) -> Curve {
        let maximum = Bounded::geometric_mean(side.maxima.iter().map(Held::bytes_per_s));
        let cells = result(survey, &side.steps_name()).into_iter().flat_map(|steps| &steps.cells);
        let mut cells: Vec<&Cell> =
            cells.filter(|cell| cell.factors.acks == acks.to_string()).collect();
        cells.sort_by_key(|cell| cell.factors.rate_per_s);
        let steps = side.loads_bytes_per_s.iter().zip(cells);
        let below = steps.filter(|(load, _)| maximum.is_none_or(|most| **load < most.value));
        Curve {
            side: index,
            durability: side.durability.clone(),
            preset: side.preset.clone(),
            acks,
            maximum_bytes_per_s: maximum.filter(|_| acks == Acks::All),
            points: below.filter_map(|(load, cell)| Point::of(*load, cell)).collect(),
        }
    }

    pub(crate) fn at(&self, rate_bytes_per_s: f64) -> Option<&Point> {
        self.points.iter().find(|point| point.rate_bytes_per_s == rate_bytes_per_s)
    }
}

impl Point {
    /// Returns the point of `cell`, or `None` if a record was not acknowledged in some round.
    fn of(rate_bytes_per_s: f64, cell: &Cell) -> Option<Point> {
        let is_whole = |round: &Slice| round.missing_records == 0;
        let rounds = Slice::all(Some(cell)).into_iter().map(|round| round.filter(is_whole));
        let rounds: Vec<Slice> = rounds.collect::<Option<_>>()?;
        let median = |round| Pool::of([round]).quantile_ms(0.5);
        let medians_ms: Vec<f64> = rounds.iter().map(median).collect::<Option<_>>()?;
        let records = Pool::of(&rounds);
        let percentile = |step: u32| {
            let nines = f64::from(step) / f64::from(POINTS_PER_NINE);
            let quantile = 1.0 - 10_f64.powf(-nines);
            Some((nines, records.quantile_ms(quantile).filter(|_| records.supports(quantile))?))
        };
        Some(Point {
            rate_bytes_per_s,
            measured_s: cell.repeats.iter().map(|round| round.measured_s).sum(),
            p50_ms: Bounded::geometric_mean(medians_ms.iter().copied())?,
            p99_ms: Bounded::quantile(&rounds, 0.99),
            medians_ms,
            percentiles: (POINTS_PER_NINE / 3..=NINES * POINTS_PER_NINE)
                .map_while(percentile)
                .collect(),
        })
    }
}

impl Bottleneck {
    fn of(survey: &Survey, (index, side): (usize, &Side)) -> Option<Bottleneck> {
        let result = result(survey, &side.maximum_name())?;
        let (record, cell) = (&survey.record, result.cells.first()?);
        let is_cached = side.durability == DurabilityMode::PageCache.name();
        let rounds = cell.repeats.iter().zip(&side.maxima).zip(&record.disk_bytes_per_s);
        let mut judged = Vec::new();
        for ((repeat, held), disk_bytes_per_s) in rounds {
            let stored_bytes_per_s = held.bytes_per_s() / cell.compression_ratio();
            let round = Round {
                writing_back: is_cached.then_some(held.write_back_s / held.seconds),
                of_disk: Some(stored_bytes_per_s / disk_bytes_per_s),
                ..Round::of(survey, result, cell, repeat)
            };
            let decision = round.judged(record);
            judged.push(Bottleneck { side: index, decision, usage: round.usage });
        }
        let labels: Vec<&str> = judged.iter().map(|round| round.decision.label).collect();
        let count = |label: &str| labels.iter().filter(|other| **other == label).count();
        // On a tie, the disk is named.
        judged.into_iter().max_by_key(|round| {
            (count(round.decision.label), round.decision.label.starts_with("disk"))
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn an_interval_is_students_and_one_round_has_none() {
        let three = Bounded::mean([1.0, 2.0, 3.0].into_iter()).unwrap();
        let (low, high) = three.range().unwrap();
        assert!(three.value == 2.0 && (low + 0.484).abs() < 1e-3 && (high - 4.484).abs() < 1e-3);
        let one = Bounded::geometric_mean([1.0].into_iter());
        assert_eq!(one, Some(Bounded { value: 1.0, low: None, high: None }));
        assert_eq!(Bounded::mean(std::iter::empty()), None);
    }

    #[test]
    fn paired_rounds_find_a_difference_of_a_third_and_seldom_one_that_is_not_there() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let mut found = |factor: f64| {
            let mut differs = || {
                let mut noise = || random.random_range(0.9..1.1);
                let ratio = Bounded::geometric_mean((0..4).map(|_| factor * noise() / noise()));
                let (low, high) = ratio.unwrap().range().unwrap();
                low > 1.0 || high < 1.0
            };
            (0..1_000).filter(|_| differs()).count()
        };
        assert!(found(1.0) < 80 && found(1.33) > 950);
    }
}
