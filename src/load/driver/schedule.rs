//! Computes the intended send time of each record in an open loop.
//!
//! The schedule does not depend on what was sent, so a stalled cluster cannot slow it down
//! (spec/measurement.md M1, M4, M5).
//!
//! By default the records go to the partitions round-robin. With uniform arrivals, partition `p` of
//! `n` gets records `p`, `p + n`, `p + 2n` and so on. With Poisson arrivals, each partition has an
//! independent Poisson process at `1/n` of the rate, and together they form a Poisson process at
//! the full rate. Each partition can thus follow its own schedule without storing records, however
//! far the cluster falls behind.
//!
//! Under another partitioner, record `i` of the uniform schedule belongs to the partition that has
//! slot `i`. With Poisson arrivals, that partition gets all records between the uniform times `i`
//! and `i + 1`, one on average, which again adds up to one Poisson process.

use std::sync::Arc;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::load::driver::partitioner::Slots;

/// The number of units per record in which a [`Rate`] is stored, which gives it six decimals.
const MICRO: u128 = 1_000_000;
/// Nanoseconds per second.
const SECOND_NS: u128 = 1_000_000_000;

/// A rate in records per second, summed over all partitions, from 0.000001 to 1e12.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    micro_records_per_s: u64,
}

/// A rate outside the supported range.
#[derive(Debug, Clone, Copy, PartialEq, thiserror::Error)]
#[error("rate = {0} records per second: must be a number from 0.000001 to 1e12")]
pub struct RateError(pub f64);

impl Rate {
    /// Creates a rate of `records` per second, rounded to six decimals.
    ///
    /// Errors: [`RateError`] if `records` is outside the supported range. That includes zero,
    /// negative, infinite and NaN values, which could otherwise mean "never" or "unlimited" by
    /// accident.
    pub fn per_second(records: f64) -> Result<Rate, RateError> {
        let micro = (records * MICRO as f64).round();
        if micro.is_finite() && (1.0..=1e18).contains(&micro) {
            Ok(Rate { micro_records_per_s: micro as u64 })
        } else {
            Err(RateError(records))
        }
    }

    /// Returns the rate in records per second.
    pub fn records_per_s(self) -> f64 {
        self.micro_records_per_s as f64 / MICRO as f64
    }

    /// Returns the time at which record `index` of a uniform schedule is due, in nanoseconds after
    /// its start. The time is computed as a fraction and not from a rounded interval, so its error
    /// stays below a nanosecond at any index.
    #[inline]
    fn due(self, index: u64) -> Exact {
        let (scaled, rate) =
            (u128::from(index) * SECOND_NS * MICRO, u128::from(self.micro_records_per_s));
        let ns = scaled / rate;
        Exact { ns: u64::try_from(ns).unwrap_or(u64::MAX), remainder: (scaled - ns * rate) as u64 }
    }

    #[inline]
    fn add(self, time: Exact, interval: Exact) -> Exact {
        debug_assert!(
            time.remainder.max(interval.remainder) < self.micro_records_per_s,
            "remainders are below the divisor, so their sum carries at most once"
        );
        let (ns, remainder) =
            (time.ns.saturating_add(interval.ns), time.remainder + interval.remainder);
        match remainder.checked_sub(self.micro_records_per_s) {
            Some(remainder) => Exact { ns: ns.saturating_add(1), remainder },
            None => Exact { ns, remainder },
        }
    }
}

/// A time in nanoseconds together with the remainder of the division by the rate that produced it,
/// so that times can be added exactly without dividing again.
#[derive(Clone, Copy, Debug, Default)]
struct Exact {
    ns: u64,
    remainder: u64,
}

/// How records are spread over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrivals {
    /// Records are due at equal intervals.
    Uniform,
    /// Records are due as in a Poisson process, with independent, exponentially distributed
    /// intervals.
    Poisson,
}

impl Arrivals {}

/// Identifies which part of a load's records belongs to one partition, by the partition's index and
/// the number of partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The partition's index, which is less than `of`.
    pub partition: u32,
    /// The number of partitions over which the records are spread, at least 1.
    pub of: u32,
}

/// A cursor over one partition's intended send times. A clone yields the same times independently.
#[derive(Clone, Debug)]
pub struct Schedule {
    next_ns: u64,
    walk: Walk,
    /// The positions in the cell's schedule that a partitioner assigned to this partition. If they
    /// are present, `walk` visits only those.
    slots: Option<Arc<Slots>>,
}

#[expect(
    clippy::large_enum_variant,
    reason = "cloned to look ahead on the hot path, where boxing would allocate"
)]
#[derive(Clone, Debug)]
enum Walk {
    /// Uniform arrivals. The current record is due at `due`. The next `evenly` records each follow
    /// after `interval`, so their times need only an addition.
    Uniform {
        rate: Rate,
        index: u64,
        step: u64,
        due: Exact,
        interval: Exact,
        evenly: u64,
    },
    Poisson {
        mean_ns: f64,
        at_ns: f64,
        random: ChaCha8Rng,
    },
}

impl Schedule {
    /// Creates the schedule of the partition that `share` names. `rate` is the total over all
    /// partitions. Only Poisson arrivals use `seed`, from which each partition draws its own random
    /// stream.
    pub fn new(rate: Rate, arrivals: Arrivals, share: Share, seed: u64) -> Schedule {
        Schedule::with_slots(rate, arrivals, share, seed, None)
    }

    pub(super) fn with_slots(
        rate: Rate,
        arrivals: Arrivals,
        share: Share,
        seed: u64,
        slots: Option<Arc<Slots>>,
    ) -> Schedule {
        assert!(share.partition < share.of, "partition {} of {}", share.partition, share.of);
        let (first, step) = if slots.is_some() { (0, 1) } else { (share.partition, share.of) };
        let walk = match arrivals {
            Arrivals::Uniform => {
                let (index, step) = (u64::from(first), u64::from(step));
                Walk::Uniform {
                    rate,
                    index,
                    step,
                    due: Exact::default(),
                    interval: rate.due(step),
                    evenly: 0,
                }
            }
            Arrivals::Poisson => {
                let mut random = ChaCha8Rng::seed_from_u64(seed);
                random.set_stream(u64::from(share.partition));
                let mean_ns = 1e9 * f64::from(step) / rate.records_per_s();
                Walk::Poisson { mean_ns, at_ns: 0.0, random }
            }
        };
        let mut schedule = Schedule { next_ns: 0, walk, slots };
        schedule.look_up();
        schedule
    }

    /// Returns the time at which the next record is due, in nanoseconds after the schedule's start.
    #[inline]
    pub fn next_ns(&self) -> u64 {
        self.next_ns
    }

    /// Advances to the next record.
    #[inline]
    pub fn advance(&mut self) {
        if let Walk::Uniform { rate, index, step, due, interval, evenly } = &mut self.walk {
            *index += *step;
            if *evenly > 0 {
                (*due, *evenly) = (rate.add(*due, *interval), *evenly - 1);
                self.next_ns = due.ns;
                return;
            }
        }
        self.look_up();
    }

    /// Returns the due time of the record that comes `records` places after the next one, if that
    /// time is before `limit_ns`.
    pub(super) fn ahead_ns(&self, records: u64, limit_ns: u64) -> Option<u64> {
        let mut ahead = self.clone();
        if let Walk::Uniform { index, step, .. } = &mut ahead.walk {
            *index += records * *step;
            ahead.look_up();
        } else {
            for _ in 0..records {
                ahead.advance();
                if ahead.next_ns >= limit_ns {
                    break;
                }
            }
        }
        (ahead.next_ns < limit_ns).then_some(ahead.next_ns)
    }

    fn look_up(&mut self) {
        self.next_ns = match &mut self.walk {
            Walk::Uniform { rate, index, due, evenly, .. } => {
                (*due, *evenly) = match &self.slots {
                    Some(slots) => (rate.due(slots.index(*index)), slots.rest_of_run(*index)),
                    None => (rate.due(*index), u64::MAX),
                };
                due.ns
            }
            Walk::Poisson { mean_ns, at_ns, random } => {
                // 1 - u is in (0, 1], so the logarithm is finite.
                let uniform: f64 = random.random();
                *at_ns -= *mean_ns * (1.0 - uniform).ln();
                let skipped = self.slots.as_ref().map_or(0, |slots| {
                    let number = (*at_ns / *mean_ns) as u64;
                    slots.index(number) - number
                });
                (*at_ns + skipped as f64 * *mean_ns) as u64
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: Share = Share { partition: 0, of: 1 };

    fn times(schedule: Schedule) -> impl Iterator<Item = u64> {
        std::iter::successors(Some(schedule), |schedule| {
            let mut next = schedule.clone();
            next.advance();
            Some(next)
        })
        .map(|schedule| schedule.next_ns())
    }

    #[test]
    fn a_uniform_schedule_is_as_long_as_its_rate_says() {
        for rate in [0.5, 500.0, 7e5, 3e6, 1.5e9] {
            let records = 30_000_000_u64;
            let length_ns = Rate::per_second(rate).unwrap().due(records).ns as f64;
            let asked_ns = records as f64 / rate * 1e9;
            let ppm = (length_ns / asked_ns - 1.0).abs() * 1e6;
            assert!(ppm < 1.0, "{rate}/s: {ppm} ppm");
        }
    }

    #[test]
    fn adding_intervals_gives_the_times_that_dividing_does() {
        for rate in [0.37, 7_001.0, 1.5e9].map(|rate| Rate::per_second(rate).unwrap()) {
            let schedule = Schedule::new(rate, Arrivals::Uniform, Share { partition: 2, of: 7 }, 0);
            let divided = (0..20_000).map(|turn| rate.due(2 + 7 * turn).ns);
            assert!(times(schedule).take(20_000).eq(divided), "{rate:?}");
        }
    }

    #[test]
    fn a_schedule_faster_than_the_clock_ticks_does_not_collapse() {
        let rate = Rate::per_second(1.5e9).unwrap();
        let first: Vec<u64> =
            times(Schedule::new(rate, Arrivals::Uniform, WHOLE, 0)).take(7).collect();
        assert_eq!(first, [0, 0, 1, 2, 2, 3, 4]);
    }

    #[test]
    fn a_rate_that_means_never_or_unlimited_is_refused() {
        for rate in [0.0, -1.0, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1e-7, 1e13] {
            let refused = Rate::per_second(rate).unwrap_err();
            assert!(refused.to_string().starts_with("rate = "), "{refused}");
        }
    }

    #[test]
    fn partitions_deal_the_uniform_schedule_out_among_them() {
        let rate = Rate::per_second(7_000.0).unwrap();
        let whole: Vec<u64> =
            times(Schedule::new(rate, Arrivals::Uniform, WHOLE, 0)).take(30).collect();
        let mut dealt: Vec<u64> = (0..3)
            .flat_map(|partition| {
                let share = Share { partition, of: 3 };
                times(Schedule::new(rate, Arrivals::Uniform, share, 0)).take(10)
            })
            .collect();
        dealt.sort_unstable();
        assert_eq!(dealt, whole);
    }

    /// Asserts that a Kolmogorov-Smirnov test at 1 % significance accepts `gaps_ns` as
    /// exponentially distributed with the mean `mean_ns`.
    fn assert_exponential(mut gaps_ns: Vec<f64>, mean_ns: f64) {
        gaps_ns.sort_by(f64::total_cmp);
        let n = gaps_ns.len() as f64;
        let distance = gaps_ns
            .iter()
            .enumerate()
            .map(|(rank, gap_ns)| {
                let expected = 1.0 - (-gap_ns / mean_ns).exp();
                (expected - rank as f64 / n).abs().max(((rank + 1) as f64 / n - expected).abs())
            })
            .fold(0.0, f64::max);
        assert!(distance < 1.63 / n.sqrt(), "distance {distance}");
    }

    fn gaps_ns(times_ns: &[u64]) -> Vec<f64> {
        times_ns.windows(2).map(|pair| (pair[1] - pair[0]) as f64).collect()
    }

    #[test]
    fn poisson_arrivals_are_exponential_alone_and_together() {
        let rate = Rate::per_second(1_000.0).unwrap();
        let partitions = 4;
        let mut together = Vec::new();
        for partition in 0..partitions {
            let share = Share { partition, of: partitions };
            let schedule = Schedule::new(rate, Arrivals::Poisson, share, 42);
            let own: Vec<u64> = times(schedule).take(25_000).collect();
            assert_exponential(gaps_ns(&own), 4e6);
            together.extend(own);
        }
        together.sort_unstable();
        // The partitions end at different times: compare where all of them still run.
        together.truncate(90_000);
        assert_exponential(gaps_ns(&together), 1e6);
    }

    #[test]
    fn a_seed_gives_the_same_times_again_and_another_gives_others() {
        let rate = Rate::per_second(1_000.0).unwrap();
        let walk = |seed, partition| -> Vec<u64> {
            let share = Share { partition, of: 2 };
            times(Schedule::new(rate, Arrivals::Poisson, share, seed)).take(100).collect()
        };
        assert_eq!(walk(1, 0), walk(1, 0));
        assert_ne!(walk(1, 0), walk(2, 0));
        assert_ne!(walk(1, 0), walk(1, 1));
    }
}
