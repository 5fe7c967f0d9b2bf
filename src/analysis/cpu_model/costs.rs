//! Fits a *price*, the CPU seconds per unit, to each term of the model, and predicts the CPU usage
//! of other loads.

use super::least_squares::{Explained, Sums};
use super::load::{Demand, KEYS, Load};
use super::observed::Observed;
use super::terms::{TERMS, Term};
use crate::analysis::statistics::t_95;

/// The number of measured loads (cells) that a fit needs in addition to one for each cost
/// coefficient. Without spare ones the fit is exact and its error unknown.
const SPARE_CELLS: usize = 2;
/// The relative tolerance within which terms that were collinear in the training cells must keep
/// that relation in a new load. Beyond it, the prediction is refused.
const COLLINEARITY_TOLERANCE: f64 = 0.1;
/// The number of bisection steps, enough to narrow the search range of `crossing` to the precision
/// of an `f64`.
const BISECTION_STEPS: usize = 60;

/// Why there is no model, or no prediction.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    /// The measured loads (cells) are too alike to separate the CPU cost per request from the idle
    /// cost.
    #[error(
        "cannot separate per-request CPU cost from idle cost: vary matrix.rate \
         ({seen} cells were fitted)"
    )]
    OneRate {
        /// The number of training cells.
        seen: usize,
    },
    /// No cell has a request latency.
    #[error("no cell has a p50 of latency.acknowledged_service; use acks 1 or all")]
    NoWay,
    /// There are too few measured loads (cells) for the number of cost terms to fit.
    #[error("{seen} cells are too few for {prices} cost terms: at least {} are needed", prices + SPARE_CELLS)]
    TooFew {
        /// The number of training cells.
        seen: usize,
        /// The number of terms to fit.
        prices: usize,
    },
    /// The load to be predicted differs in a workload key that the training cells did not vary.
    #[error("cannot separate the cost {what} from the others; vary {key}")]
    NotVaried {
        /// The term's name.
        what: &'static str,
        /// The workload key that must be varied.
        key: &'static str,
    },
}

/// The CPU usage, as the mean number of busy CPUs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Busy {
    /// The number of CPUs used by the brokers.
    pub brokers: f64,
    /// The number of CPUs used by all processes, including the load generator.
    pub all: f64,
}

/// An estimated value with its 95 % confidence interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The point estimate.
    pub value: f64,
    /// The lower end of the confidence interval.
    pub low: f64,
    /// The upper end of the confidence interval.
    pub high: f64,
}

/// The CPU seconds per unit of each term, for the brokers and for all other processes.
#[derive(Clone, Debug)]
struct Prices {
    brokers: Vec<f64>,
    others: Vec<f64>,
}

/// The parameters that determine how often requests overlap on an event loop.
#[derive(Clone, Copy, Debug)]
struct RequestOverlap {
    /// The time for which a request is in flight, in seconds.
    seconds: f64,
    /// The number of brokers that share the requests.
    brokers: f64,
    /// The number of event loops per broker.
    shards: f64,
}

impl RequestOverlap {
    /// Derives the overlap parameters from the measured loads in `seen`. A request's time in flight
    /// is the lowest of their median service times, because the higher ones include more queueing.
    fn of(seen: &[Observed]) -> Option<RequestOverlap> {
        let seconds = seen.iter().filter_map(|cell| cell.way_s).min_by(f64::total_cmp)?;
        let first = seen.first()?;
        Some(RequestOverlap { seconds, brokers: first.brokers, shards: first.shards })
    }

    /// Returns these parameters with one event loop for each of `cpus` CPUs, and at least one per
    /// broker.
    fn over(self, cpus: f64) -> RequestOverlap {
        RequestOverlap { shards: (cpus / self.brokers).max(1.0), ..self }
    }

    /// Returns the fraction of requests that find their event loop idle. By Little's law, rate
    /// times latency is the mean number in flight, n. With Poisson arrivals, none is in flight with
    /// probability exp(-n).
    fn asleep(self, demand: &Demand) -> f64 {
        (-demand.batches * self.seconds / self.shards).exp()
    }
}

/// The cost model fitted to a run's cells.
#[derive(Clone, Debug)]
pub struct Costs {
    way: RequestOverlap,
    prices: Prices,
    /// The leave-one-out fits, whose spread gives the prices' uncertainty.
    without: Vec<Prices>,
    /// The indexes of the terms that are linearly independent, and so get a cost coefficient
    /// (price) of their own.
    apart: Vec<usize>,
    explained: Vec<Explained>,
    /// The relative standard deviation of the cells' broker CPU time around the fit.
    noise: f64,
    freedom: f64,
}

impl Costs {
    /// Fits the model to the training cells.
    ///
    /// # Errors
    /// [`Refusal`] if the cells are too few, or too much alike.
    pub fn of(seen: &[Observed]) -> Result<Costs, Refusal> {
        let way = RequestOverlap::of(seen).ok_or(Refusal::NoWay)?;
        let (apart, explained) = Sums::of(&rows(seen, way, |busy| busy.brokers)).apart();
        // Term 1 is the cost per produce request.
        if !apart.contains(&1) {
            return Err(Refusal::OneRate { seen: seen.len() });
        }
        if seen.len() < apart.len() + SPARE_CELLS {
            return Err(Refusal::TooFew { seen: seen.len(), prices: apart.len() });
        }
        let prices = Prices::of(seen, way, &apart);
        let without = (0..seen.len()).map(|left_out| {
            let rest = seen.iter().enumerate().filter(|(index, _)| *index != left_out);
            Prices::of(&rest.map(|(_, cell)| cell.clone()).collect::<Vec<_>>(), way, &apart)
        });
        let wrong = |cell: &Observed| {
            let told = sum(&prices.brokers, &cell.demand, way.asleep(&cell.demand));
            (told / cell.busy.brokers - 1.0).powi(2)
        };
        let freedom = (seen.len() - apart.len()) as f64;
        let noise = (seen.iter().map(wrong).sum::<f64>() / freedom).sqrt();
        Ok(Costs { way, without: without.collect(), prices, apart, explained, noise, freedom })
    }

    /// Returns every term whose cost could be fitted separately, with the brokers' CPU seconds per
    /// unit of that term.
    pub fn prices(&self) -> Vec<(&'static Term, Estimate)> {
        let price = |&term: &usize| (&TERMS[term], self.estimate(0.0, |one| one.brokers[term]));
        self.apart.iter().map(price).collect()
    }

    /// Returns the terms whose cost could not be separated from the other terms.
    pub fn untold(&self) -> impl Iterator<Item = &'static Term> {
        self.explained.iter().map(|one| &TERMS[one.column])
    }

    /// Predicts the number of CPUs that the brokers keep busy under `demand`, on a machine with
    /// `cpus` CPUs.
    ///
    /// # Errors
    /// [`Refusal::NotVaried`].
    pub fn busy(&self, demand: &Demand, cpus: f64) -> Result<Estimate, Refusal> {
        let asleep = self.way.asleep(demand);
        self.check(demand, asleep)?;
        Ok(self.estimate(self.noise, |one| one.busy(demand, asleep, cpus)))
    }

    /// Predicts the rate, in records per second, at which `load` keeps all `cpus` CPUs fully busy.
    ///
    /// # Errors
    /// [`Refusal::NotVaried`].
    pub fn saturation(&self, load: &Load, cpus: f64) -> Result<Estimate, Refusal> {
        let rate = self.estimate(self.noise, |one| one.saturation(load, self.way, cpus));
        let demand = Load { rate: rate.value, ..*load }.demand();
        self.check(&demand, self.way.asleep(&demand))?;
        Ok(rate)
    }

    /// Predicts the number of CPUs that the brokers need to run at the utilisation `busy` (0 to 1),
    /// with one event loop per CPU.
    ///
    /// # Errors
    /// [`Refusal::NotVaried`].
    pub fn needed(&self, demand: &Demand, busy: f64) -> Result<Estimate, Refusal> {
        let cpus = self.estimate(self.noise, |one| one.needed(demand, self.way, busy));
        self.check(demand, self.way.over(cpus.value).asleep(demand))?;
        Ok(cpus)
    }

    /// Checks that collinear terms have the same relation in `demand` as in the training cells.
    fn check(&self, demand: &Demand, asleep: f64) -> Result<(), Refusal> {
        for Explained { column, by } in &self.explained {
            let Term { name, count, key } = &TERMS[*column];
            let (is, expected) = (count(demand, asleep), sum(by, demand, asleep));
            if (is - expected).abs() > COLLINEARITY_TOLERANCE * is.abs().max(expected.abs()) {
                return Err(Refusal::NotVaried { what: name, key });
            }
        }
        Ok(())
    }

    /// Estimates the positive quantity that `figure` computes from the prices. The confidence
    /// interval combines the jackknife variance with the relative error `noise`.
    fn estimate(&self, noise: f64, figure: impl Fn(&Prices) -> f64) -> Estimate {
        let value = figure(&self.prices);
        let others: Vec<f64> = self.without.iter().map(&figure).collect();
        let count = others.len() as f64;
        let mean = others.iter().sum::<f64>() / count;
        let spread: f64 = others.iter().map(|other| (other - mean).powi(2)).sum();
        let variance = spread * (count - 1.0) / count + (noise * value).powi(2);
        let reach = t_95(self.freedom).expect("there are spare cells") * variance.sqrt();
        Estimate { value, low: (value - reach).max(0.0), high: value + reach }
    }
}

impl Prices {
    fn of(seen: &[Observed], way: RequestOverlap, apart: &[usize]) -> Prices {
        let prices = |part: fn(&Busy) -> f64| Sums::of(&rows(seen, way, part)).prices(apart);
        Prices {
            brokers: prices(|busy| busy.brokers),
            others: prices(|busy| busy.all - busy.brokers),
        }
    }

    /// Returns the number of CPUs that the brokers use, scaled down if all processes together need
    /// more than `cpus`.
    fn busy(&self, demand: &Demand, asleep: f64, cpus: f64) -> f64 {
        let [brokers, others] =
            [&self.brokers, &self.others].map(|prices| sum(prices, demand, asleep));
        brokers * (cpus / (brokers + others)).min(1.0)
    }

    fn saturation(&self, load: &Load, way: RequestOverlap, cpus: f64) -> f64 {
        crossing(|rate| {
            let demand = Load { rate, ..*load }.demand();
            let asleep = way.asleep(&demand);
            sum(&self.brokers, &demand, asleep) + sum(&self.others, &demand, asleep) < cpus
        })
    }

    fn needed(&self, demand: &Demand, way: RequestOverlap, busy: f64) -> f64 {
        crossing(|cpus| sum(&self.brokers, demand, way.over(cpus).asleep(demand)) > busy * cpus)
    }
}

/// Finds the value at which `is_below` becomes false, by bisection on a logarithmic scale.
fn crossing(is_below: impl Fn(f64) -> bool) -> f64 {
    let (mut low, mut high) = (1e-6, 1e12);
    for _ in 0..BISECTION_STEPS {
        let middle = f64::sqrt(low * high);
        *(if is_below(middle) { &mut low } else { &mut high }) = middle;
    }
    low
}

/// Returns the CPU seconds per second that `demand` costs at `prices`.
fn sum(prices: &[f64], demand: &Demand, asleep: f64) -> f64 {
    TERMS.iter().zip(prices).map(|(term, price)| (term.count)(demand, asleep) * price).sum()
}

fn rows(cells: &[Observed], way: RequestOverlap, part: fn(&Busy) -> f64) -> Vec<(Vec<f64>, f64)> {
    let row = |cell: &Observed| {
        let asleep = way.asleep(&cell.demand);
        let counts = TERMS.iter().map(|term| (term.count)(&cell.demand, asleep));
        (counts.collect(), part(&cell.busy))
    };
    cells.iter().map(row).collect()
}

/// Returns the keys in which `load` exceeds every cell of `seen`, each with the ratio of its value
/// to the largest value seen.
pub fn beyond(load: &Load, seen: &[Observed]) -> Vec<(&'static str, f64)> {
    let over = |key: &'static super::load::Key| {
        let most = seen.iter().map(|cell| (key.of)(&cell.load)).fold(0.0, f64::max);
        let times = (key.of)(load) / most;
        (most > 0.0 && times > 1.0).then_some((key.name, times))
    };
    KEYS.iter().filter_map(over).collect()
}
