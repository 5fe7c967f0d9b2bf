//! Divides a survey's time (`--budget`) and bytes (`--max-write`) between its *unbroken runs*
//! (long, continuous loads) and its rounds of *slices* (short repeats).
//!
//! Run lengths are computed from the command line alone, so that equal commands give comparable
//! results. They depend on the machine only if the write cap binds, syncs are very slow or a CPU
//! quota applies.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The cool-down between deleting data and measuring tail latency, because a disk may stall for
/// this long after a deletion.
pub(crate) const DELETION_COOL_DOWN: Duration = Duration::from_secs(5);
/// The multiple of its budget up to which a survey's first throughput run, or a round of
/// `isr-cost`, may run on before it is cut short. The value is a convention.
pub(crate) const OVERRUN_MAX: f64 = 1.1;
use super::need::Need;
use super::schedule::{Cost, LARGE_BUDGET, Step};
use super::stored::Record;

/// The shortest run, in seconds, on which a verdict may be based. The value is a convention.
pub(crate) const VERDICT_S_MIN: f64 = 10.0;
/// The shortest continuous run for tail latency, in seconds. A shorter run says no more about the
/// tail than one of the survey's short repeats does. The value is a convention.
const TAIL_S_MIN: f64 = 2.0;
/// The fractions of the time budget and of the write cap that go to the runs that decide a verdict.
const VERDICT_FRACTION: f64 = 2.0 / 3.0;
const VERDICT_BYTES_FRACTION: f64 = 0.8;
/// The seconds reserved for the initial disk probes and for storing the results. Fitted on a
/// virtual disk.
const FIXED_S: f64 = 4.0;
/// The CPU seconds that one round of throughput runs uses outside its loads. A CPU quota stretches
/// this time. Fitted on a virtual disk.
const ROUND_CPU_S: f64 = 0.5;
/// The seconds that each run needs to start a cluster, create its topic and collect its results.
/// Fitted on a virtual disk.
pub(crate) const RUN_OVERHEAD_S: f64 = 0.5;
/// The overhead of one run on a slow disk, as a number of syncs, including the final write-back.
/// This replaces `RUN_OVERHEAD_S` when it is longer.
///
/// Fitted to flushes of 10 ms, and checked by the `limits` part of `make calibrate`.
const RUN_OVERHEAD_SYNCS: f64 = 150.0;
/// The seconds reserved for the first round of short repeats (slices), before the tail-latency runs
/// get their fraction of the budget. Fitted on a virtual disk.
const FIRST_ROUND_S: f64 = 20.0;
/// A survey that measures only throughput runs one round of all durability modes for each period of
/// this many seconds in its budget.
const THROUGHPUT_ROUND_S: f64 = 90.0;
/// The fraction of the budget for one run at maximum throughput, in a survey that measures all
/// maxima. The runs are short so that each is repeated, because only repeats show how far another
/// survey's maximum may lie.
const MAXIMUM_RUN_FRACTION: f64 = 1.0 / 120.0;
/// The shortest run, in seconds, that counts as a full run at maximum throughput. The value is a
/// convention.
pub(crate) const FULL_MAXIMUM_S_MIN: f64 = 2.0;
const WARM_UP_FRACTION: f64 = 0.1;
const WARM_UP_S_MAX: f64 = 2.0;
/// The seconds that the steady-state run needs for starting, warming up and deleting its data.
/// Fitted on a virtual disk.
const STEADY_OVERHEAD_S: f64 = 5.0;
pub(crate) const STEADY_S_MIN: f64 = 5.0;
/// The bytes that a steady-state run writes, as a multiple of the disks' cache size.
///
/// The caches must be full before the run's last measurement window begins, which may be halfway
/// through. That gives a factor of 2, and the remainder allows for an error in the estimated rate.
const STEADY_CACHE_FILLS: f64 = 2.5;

/// The fraction of the time budget that each step gets. Tail-latency runs get the most, because
/// only a long run meets rare stalls. The rounds of short repeats (slices) get what is left. The
/// values are conventions.
mod time_share {
    pub(crate) const TAILS: f64 = 0.39;
    pub(crate) const SECOND_TAILS: f64 = 0.12;
    pub(crate) const PRESET: f64 = 0.065;
    pub(crate) const OTHER_MODES: f64 = 0.07;
    pub(crate) const STEADY: f64 = 0.28;
    /// If the survey includes the steady-state run, the time fractions of its other long continuous
    /// runs are multiplied by this factor to make room.
    pub(crate) const BESIDE_STEADY: f64 = 0.7;
    /// The same factor for a survey that measures all maxima. It keeps the tail-latency runs of
    /// four minutes as long as those of three minutes without the further maxima.
    pub(crate) const BESIDE_MAXIMA: f64 = 0.7;
    /// The fraction of the time budget for the steady-state run, or for the runs at maximum
    /// throughput, if the survey measures nothing else. The remainder is for the disk probes and
    /// for deleting data.
    pub(crate) const STEADY_ALONE: f64 = 0.95;
    pub(crate) const THROUGHPUT_ALONE: f64 = 0.75;
}

/// The fraction of the write cap (`--max-write`) that each step gets, in line with its rate and its
/// length. The values are conventions.
mod bytes_share {
    pub(crate) const HALF_TAILS: f64 = 0.35;
    /// The most for one repeat of a step at maximum throughput. The schedule decides how many
    /// repeats the cap allows.
    pub(crate) const THROUGHPUT: f64 = 0.3;
    /// The most for one run of an essential maximum. There are eight such runs, and with their
    /// probes they must fit the two fifths of the cap that the other steps leave at worst.
    pub(crate) const ESSENTIAL_RUN: f64 = 0.04;
    pub(crate) const BESIDE_MAXIMA: f64 = 0.6;
    pub(crate) const STEADY: f64 = 0.3;
    pub(crate) const OTHER: f64 = 0.05;
    pub(crate) const BESIDE_STEADY: f64 = 0.6;
    pub(crate) const ALONE: f64 = 0.8;
}

#[derive(Clone, Debug)]
pub(crate) struct Budget {
    pub(crate) total: Cost,
    /// The steps that were requested, plus the long continuous runs that measure their tail
    /// latency.
    pub(crate) steps: Vec<Step>,
    /// The bytes of `total` that are set aside for the steady-state step, on top of its usual
    /// fraction.
    steady_extra_bytes: f64,
    /// The bytes that the long continuous runs may write, in tenths of their usual allowance.
    run_tenths: u8,
    /// The duration of one sync on the slowest disk, in seconds.
    pub(crate) sync_s: f64,
    /// The fraction of one CPU that a CPU quota leaves to the survey, at most 1.
    pub(crate) cpu_share: f64,
    /// The write cap, in bytes, that would be enough to reach steady state. `None` if the present
    /// cap is enough, or a higher one would not help.
    pub(crate) cap_for_steady_state: Option<f64>,
}

/// How `--max-write` limits the runs of a verdict.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WriteCap {
    /// The limit on the bytes that all replicas together write.
    pub(crate) bytes: f64,
    /// The bytes per second that all replicas together are planned to write during a verdict's run.
    pub(crate) run_bytes_per_s: f64,
    /// The bytes that a verdict's runs write regardless of their length.
    #[serde(default)]
    pub(crate) fixed_bytes: f64,
}

pub(crate) fn warm_up_s(run_s: f64) -> f64 {
    (WARM_UP_FRACTION * run_s).min(WARM_UP_S_MAX)
}

/// Returns the measured seconds of a load that lasts `load_s` including its warm-up.
fn measured_s(load_s: f64) -> f64 {
    (load_s / (1.0 + WARM_UP_FRACTION)).max(load_s - WARM_UP_S_MAX)
}

/// Returns the measured seconds of each of a verdict's `runs`. If `alone` is set, the survey has no
/// other steps, so the runs fill the budget.
fn each_run_s(budget_s: f64, runs: usize, alone: bool) -> f64 {
    let fitting = measured_s((budget_s - FIXED_S) / runs as f64 - RUN_OVERHEAD_S);
    let share = if alone { 1.0 } else { VERDICT_FRACTION };
    (share * budget_s / runs as f64 + 1e-6).min(fitting).floor()
}

/// Returns the measured seconds of the run for each durability mode that decides the verdict.
pub(crate) fn verdict_s(budget_s: f64, need: &Need) -> f64 {
    each_run_s(budget_s, need.runs(), !need.system.profile().has_own_brokers)
}

/// Returns the measured seconds of each of the `runs` that test a suggested remedy (such as a
/// lighter load) after a failed verdict, or `None` if they would be too short to decide anything.
///
/// The runs write `bytes_per_s`, and may use a part of the time and bytes in `left`.
pub(crate) fn trial_s(
    need: &Need,
    budget_s: f64,
    left: Cost,
    (runs, bytes_per_s): (usize, f64),
) -> Option<f64> {
    // Only a survey of ackmark's own brokers has further steps, for which time must be left.
    let shared_s = (left.seconds / 3.0).max(budget_s / 10.0);
    let wanted_s = if need.system.profile().has_own_brokers { shared_s } else { left.seconds };
    let all_s =
        wanted_s.min(left.seconds - FIXED_S).min(VERDICT_BYTES_FRACTION * left.bytes / bytes_per_s);
    let run_s =
        measured_s(all_s / runs as f64 - RUN_OVERHEAD_S).min(verdict_s(budget_s, need)).floor();
    (runs > 0 && run_s >= need.run_s_min()).then_some(run_s)
}

/// Returns the `--max-write` flag that allows at least `bytes`.
pub(crate) fn max_write(bytes: f64) -> String {
    format!("--max-write {}GB", (bytes / 1e9).ceil())
}

/// Returns the `--budget` and `--max-write` flags that the survey of `record` needs in order to run
/// each durability mode that decides the verdict for `run_s`. Returns `None` if the budget would
/// exceed two hours.
pub(crate) fn flags_for_run(record: &Record, need: &Need, run_s: f64) -> Option<String> {
    let run_s = run_s.ceil();
    let mut budgets = (10..120).step_by(10).chain((120..=7_200).step_by(60));
    let seconds = budgets.find(|seconds| verdict_s(f64::from(*seconds), need) >= run_s)?;
    let cap = record.write_cap.and_then(|cap| {
        let load_s = need.runs() as f64 * (run_s + warm_up_s(run_s));
        Some((cap.fixed_bytes + load_s * cap.run_bytes_per_s) / VERDICT_BYTES_FRACTION)
            .filter(|bytes| *bytes > cap.bytes)
    });
    let budget =
        (cap.is_none() || verdict_s(record.budget_s, need) < run_s).then(|| match seconds {
            ..120 => format!("--budget {seconds}s"),
            _ => format!("--budget {}m", seconds / 60),
        });
    Some(budget.into_iter().chain(cap.map(max_write)).collect::<Vec<_>>().join(" "))
}

impl Budget {
    pub(crate) fn new(total: Cost, asked: &[Step]) -> Budget {
        let has_half = asked.contains(&Step::Half);
        let has_time = !has_half || total.seconds >= LARGE_BUDGET.as_secs_f64();
        let mut steps = asked.to_vec();
        steps.extend(has_half.then_some(Step::HalfTails));
        steps.extend((asked.contains(&Step::Light) && has_time).then_some(Step::LightTails));
        Budget {
            total,
            steps,
            steady_extra_bytes: 0.0,
            run_tenths: 10,
            sync_s: 0.0,
            cpu_share: 1.0,
            cap_for_steady_state: None,
        }
    }

    /// Lets the steady-state run write more if the user raised the write cap above `default_bytes`.
    /// The run gets as much of the excess as it needs to overflow disk caches of `cache_bytes`.
    ///
    /// Does nothing if the run is too short to write that much at `bytes_per_s`.
    pub(crate) fn favour_steady_state(
        &mut self,
        default_bytes: f64,
        cache_bytes: f64,
        bytes_per_s: f64,
    ) {
        let needed = STEADY_CACHE_FILLS * cache_bytes;
        let own = self.bytes(Step::Steady);
        let total = self.total.bytes;
        if !self.has(Step::Steady) || self.steady_s() * bytes_per_s < needed || own >= needed {
            return;
        }
        let share = own / total;
        let spare = (total - default_bytes).max(0.0);
        self.steady_extra_bytes = ((needed - own) / (1.0 - share)).min(spare);
        let sufficient = (needed + (1.0 - share) * default_bytes).min(needed / share);
        self.cap_for_steady_state = (sufficient > total).then_some(sufficient);
    }

    /// Cuts the bytes of the long continuous runs by a tenth of their usual allowance. Returns
    /// `false` if nothing was left to cut.
    pub(crate) fn shorten_runs(&mut self) -> bool {
        let had_bytes = self.run_tenths > 0;
        self.run_tenths = self.run_tenths.saturating_sub(1);
        had_bytes
    }

    fn steady_s(&self) -> f64 {
        let share =
            if self.is_only(Step::Steady) { time_share::STEADY_ALONE } else { time_share::STEADY };
        share * self.total.seconds - STEADY_OVERHEAD_S
    }

    pub(crate) fn has(&self, step: Step) -> bool {
        self.steps.contains(&step)
    }

    /// Returns whether the maximum throughput is also measured under the preset `fast` and with
    /// keyed records.
    fn has_all_maxima(&self) -> bool {
        self.has(Step::Keyed)
    }

    fn is_only(&self, step: Step) -> bool {
        self.steps.iter().all(|own| *own == step)
    }

    /// Returns the bytes that one repeat of `step`, which consists of long continuous runs, may
    /// write.
    pub(crate) fn bytes(&self, step: Step) -> f64 {
        let beside_steady = if self.has(Step::Steady) { bytes_share::BESIDE_STEADY } else { 1.0 };
        let beside_maxima = if self.has_all_maxima() { bytes_share::BESIDE_MAXIMA } else { 1.0 };
        let share = match step {
            _ if self.is_only(step) => bytes_share::ALONE,
            Step::Need => VERDICT_BYTES_FRACTION,
            Step::Steady => bytes_share::STEADY,
            Step::HalfTails => bytes_share::HALF_TAILS * beside_steady * beside_maxima,
            _ if step.is_maximum() => bytes_share::THROUGHPUT * beside_steady,
            _ => bytes_share::OTHER,
        };
        let extra = if step == Step::Steady { self.steady_extra_bytes } else { 0.0 };
        f64::from(self.run_tenths) / 10.0 * share * (self.total.bytes - self.steady_extra_bytes)
            + extra
    }

    /// Returns the bytes that each run of `step` may write so that one run of every essential maximum
    /// fits the write cap. Returns `None` for other steps, and in a survey without all maxima.
    pub(crate) fn essential_run_bytes(&self, step: Step) -> Option<f64> {
        let beside_steady = if self.has(Step::Steady) { bytes_share::BESIDE_STEADY } else { 1.0 };
        let bytes = beside_steady * (self.total.bytes - self.steady_extra_bytes);
        (step.is_essential_maximum() && self.has_all_maxima())
            .then_some(bytes_share::ESSENTIAL_RUN * bytes)
    }

    /// Returns what [`Budget::run_s`] would be without a write cap.
    pub(crate) fn uncapped_run_s(&self, step: Step, runs: usize) -> Option<f64> {
        let uncapped = Budget {
            total: Cost { bytes: f64::MAX, ..self.total },
            run_tenths: 10,
            ..self.clone()
        };
        uncapped.run_s(step, runs, 1.0, 0.0)
    }

    /// Returns the measured seconds of each of the `runs` of `step`. Each run writes `bytes_per_s`,
    /// and together they write another `fixed_bytes`.
    ///
    /// Returns `None` if the step has no long continuous runs, or if they would be too short to be
    /// useful.
    pub(crate) fn run_s(
        &self,
        step: Step,
        runs: usize,
        bytes_per_s: f64,
        fixed_bytes: f64,
    ) -> Option<f64> {
        let budget_s = self.total.seconds;
        let beside_steady = if self.has(Step::Steady) { time_share::BESIDE_STEADY } else { 1.0 };
        let beside_maxima = if self.has_all_maxima() { time_share::BESIDE_MAXIMA } else { 1.0 };
        let for_tails = beside_steady * beside_maxima * (1.0 - FIRST_ROUND_S / budget_s);
        let each = |share: f64| measured_s(share * budget_s / runs as f64 - RUN_OVERHEAD_S);
        let timed = match step {
            Step::Need => each_run_s(budget_s, runs, self.is_only(step)),
            Step::Preset => each(time_share::PRESET * beside_steady * beside_maxima).min(60.0),
            Step::OtherModes => each(time_share::OTHER_MODES),
            Step::LightTails if self.has(Step::HalfTails) => {
                each(time_share::SECOND_TAILS * for_tails)
            }
            Step::HalfTails | Step::LightTails => each(time_share::TAILS * for_tails),
            _ if step.is_maximum() && self.has_all_maxima() => {
                MAXIMUM_RUN_FRACTION * budget_s * beside_steady.powi(2)
            }
            Step::Throughput if self.has(Step::Need) => budget_s / 60.0,
            Step::Throughput if self.is_only(step) => {
                // These runs fill the budget. Allow for slow syncs and a CPU quota, or the last run
                // would be cut short.
                let slow_s = runs as f64
                    * (RUN_OVERHEAD_SYNCS * self.sync_s - RUN_OVERHEAD_S).max(0.0)
                    + ROUND_CPU_S * (1.0 / self.cpu_share - 1.0);
                each(
                    time_share::THROUGHPUT_ALONE / (budget_s / THROUGHPUT_ROUND_S).ceil().min(10.0)
                        - (FIXED_S + slow_s) / budget_s,
                )
            }
            Step::Throughput => budget_s / 36.0 * beside_steady,
            Step::Steady => self.steady_s(),
            _ => return None,
        };
        let run_s =
            timed.min(measured_s((self.bytes(step) - fixed_bytes) / runs as f64 / bytes_per_s));
        match step {
            _ if runs == 0 => None,
            Step::Throughput => Some(run_s.round().clamp(1.0, 60.0)),
            _ if step.is_maximum() => Some(run_s.round().clamp(FULL_MAXIMUM_S_MIN, 60.0)),
            Step::Steady => Some(run_s.floor().max(STEADY_S_MIN)),
            Step::Need => Some(run_s.floor().max(1.0)),
            _ => Some(run_s.round()).filter(|seconds| *seconds >= TAIL_S_MIN),
        }
    }
}
