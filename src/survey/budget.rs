//! Divides a survey's time and bytes between its unbroken runs and its rounds of slices.
//!
//! The lengths follow from the request alone, so that equal requests give comparable results. Only
//! a cap on writes or very slow syncs make them depend on the drive.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::need::Need;
use super::schedule::{Cost, LARGE_BUDGET, Step};
use super::stored::Record;

/// A verdict needs a run of at least this length. The value is a convention.
pub(super) const VERDICT_S_MIN: f64 = 10.0;
/// A shorter run says no more about a tail than a slice does. The value is a convention.
const TAIL_S_MIN: f64 = 2.0;
/// The shares of the budget and of the cap on writes that go to the runs that decide a verdict.
const VERDICT_SHARE: f64 = 2.0 / 3.0;
const VERDICT_BYTES_SHARE: f64 = 0.8;
/// The time for the first probes and for storing the results. Fitted on a virtual disk.
const FIXED_S: f64 = 4.0;
/// The CPU time of a round of throughput outside its loads, which a quota stretches. Fitted likewise.
const ROUND_CPU_S: f64 = 0.5;
/// The time to start a cluster, create its topic and collect the evidence of one run. Fitted on a
/// virtual disk.
pub(super) const RUN_OVERHEAD_S: f64 = 0.5;
/// On a slow drive the overhead is the time of so many syncs instead, the final write-back
/// included. Fitted to flushes of 10 ms; the part `limits` of `make calibrate` checks it.
const RUN_OVERHEAD_SYNCS: f64 = 150.0;
/// The time kept for the first round of slices before the tails get their share. Fitted on a
/// virtual disk.
const FIRST_ROUND_S: f64 = 20.0;
/// A survey of throughput alone has a round of all modes for every so many seconds.
const THROUGHPUT_ROUND_S: f64 = 90.0;
const WARM_UP_SHARE: f64 = 0.1;
const WARM_UP_S_MAX: f64 = 2.0;
/// The time that the steady state takes for starting, warming up and deleting. Fitted on a virtual
/// disk.
const STEADY_OVERHEAD_S: f64 = 5.0;
const STEADY_S_MIN: f64 = 5.0;
/// A steady run writes this multiple of the drives' caches. Derived: they must be full before its
/// last window begins, which may be after half of it, and its rate is only estimated.
const STEADY_CACHE_FILLS: f64 = 2.5;

/// Each step's share of the time. Tails get the most, since only a long run meets rare stalls, and the
/// rounds of slices get what is left. The values are conventions.
mod time_share {
    pub(super) const TAILS: f64 = 0.39;
    pub(super) const SECOND_TAILS: f64 = 0.12;
    pub(super) const PRESET: f64 = 0.065;
    pub(super) const OTHER_MODES: f64 = 0.07;
    pub(super) const STEADY: f64 = 0.28;
    /// The other shares shrink to this part of themselves to make room for the steady state.
    pub(super) const BESIDE_STEADY: f64 = 0.7;
    /// A step that runs alone leaves time for the probes and for deleting.
    pub(super) const STEADY_ALONE: f64 = 0.95;
    pub(super) const THROUGHPUT_ALONE: f64 = 0.75;
}

/// Each step's share of the cap on writes, which follows its rate and its length. These are conventions too.
mod bytes_share {
    pub(super) const HALF_TAILS: f64 = 0.35;
    pub(super) const THROUGHPUT: f64 = 0.3;
    pub(super) const STEADY: f64 = 0.3;
    pub(super) const OTHER: f64 = 0.05;
    pub(super) const BESIDE_STEADY: f64 = 0.6;
    pub(super) const ALONE: f64 = 0.8;
}

#[derive(Clone, Debug)]
pub(super) struct Budget {
    pub(super) total: Cost,
    /// The steps asked for, and the unbroken runs that give their tails.
    pub(super) steps: Vec<Step>,
    /// The part of the total that is set aside for the steady state alone.
    steady_extra_bytes: f64,
    /// How many tenths of their usual bytes the unbroken runs may write.
    run_tenths: u8,
    /// How long one sync takes on the slowest drive.
    pub(super) sync_s: f64,
    /// The share of one CPU that a quota leaves to the survey, up to 1.
    pub(super) cpu_share: f64,
    /// The cap on writes that would reach steady state, if the present one cannot.
    pub(super) cap_for_steady_state: Option<f64>,
}

/// How `--max-write` limits the runs of a verdict.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct WriteCap {
    pub(super) bytes: f64,
    /// What all replicas are planned to write in a second of such a run.
    pub(super) run_bytes_per_s: f64,
    /// What those runs write whatever their length is.
    #[serde(default)]
    pub(super) fixed_bytes: f64,
}

pub(super) fn warm_up_s(run_s: f64) -> f64 {
    (WARM_UP_SHARE * run_s).min(WARM_UP_S_MAX)
}

/// The measured part of a load of `load_s`.
fn measured_s(load_s: f64) -> f64 {
    (load_s / (1.0 + WARM_UP_SHARE)).max(load_s - WARM_UP_S_MAX)
}

/// The length of each of the `runs` of a verdict. If they are `alone`, they fill the budget.
fn each_run_s(budget_s: f64, runs: usize, alone: bool) -> f64 {
    let fitting = measured_s((budget_s - FIXED_S) / runs as f64 - RUN_OVERHEAD_S);
    let share = if alone { 1.0 } else { VERDICT_SHARE };
    (share * budget_s / runs as f64 + 1e-6).min(fitting).floor()
}

/// The length of the run of each deciding mode.
pub(super) fn verdict_s(budget_s: f64, need: &Need) -> f64 {
    each_run_s(budget_s, need.runs(), !need.system.profile().has_own_brokers)
}

/// The length of each of the `runs` that try a change after a failed verdict. They write `bytes_per_s`,
/// and take a part of what is `left`. `None` if they would be too short to decide.
pub(super) fn trial_s(
    need: &Need,
    budget_s: f64,
    left: Cost,
    (runs, bytes_per_s): (usize, f64),
) -> Option<f64> {
    // Only ackmark's brokers have further steps, which get the rest.
    let shared_s = (left.seconds / 3.0).max(budget_s / 10.0);
    let wanted_s = if need.system.profile().has_own_brokers { shared_s } else { left.seconds };
    let all_s =
        wanted_s.min(left.seconds - FIXED_S).min(VERDICT_BYTES_SHARE * left.bytes / bytes_per_s);
    let run_s =
        measured_s(all_s / runs as f64 - RUN_OVERHEAD_S).min(verdict_s(budget_s, need)).floor();
    (runs > 0 && run_s >= need.run_s_min()).then_some(run_s)
}

/// The flag for a cap of at least `bytes`.
pub(super) fn max_write(bytes: f64) -> String {
    format!("--max-write {}GB", (bytes / 1e9).ceil())
}

/// The flags that the survey of `record` must raise for each deciding mode to run for `run_s`.
/// `None` if that takes more than two hours.
pub(super) fn flags_for_run(record: &Record, need: &Need, run_s: f64) -> Option<String> {
    let run_s = run_s.ceil();
    let mut budgets = (10..120).step_by(10).chain((120..=7_200).step_by(60));
    let seconds = budgets.find(|seconds| verdict_s(f64::from(*seconds), need) >= run_s)?;
    let cap = record.write_cap.and_then(|cap| {
        let load_s = need.runs() as f64 * (run_s + warm_up_s(run_s));
        Some((cap.fixed_bytes + load_s * cap.run_bytes_per_s) / VERDICT_BYTES_SHARE)
            .filter(|bytes| *bytes > cap.bytes)
    });
    let budget =
        (cap.is_none() || verdict_s(record.budget_s, need) < run_s).then(|| match seconds {
            ..120 => format!("--budget {seconds}s"),
            _ => format!("--budget {}m", seconds / 60),
        });
    Some(Vec::from_iter(budget.into_iter().chain(cap.map(max_write))).join(" "))
}

impl Budget {
    pub(super) fn new(total: Cost, asked: &[Step]) -> Budget {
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

    /// Gives the steady state what the cap allows beyond `default_bytes`, until it outlasts caches of
    /// `cache_bytes`. Does nothing if its time would not suffice for that at `bytes_per_s`.
    pub(super) fn favour_steady_state(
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

    /// Gives the unbroken runs fewer bytes, and returns whether they had any left.
    pub(super) fn shorten_runs(&mut self) -> bool {
        let had_bytes = self.run_tenths > 0;
        self.run_tenths = self.run_tenths.saturating_sub(1);
        had_bytes
    }

    fn steady_s(&self) -> f64 {
        let share =
            if self.is_only(Step::Steady) { time_share::STEADY_ALONE } else { time_share::STEADY };
        share * self.total.seconds - STEADY_OVERHEAD_S
    }

    pub(super) fn has(&self, step: Step) -> bool {
        self.steps.contains(&step)
    }

    fn is_only(&self, step: Step) -> bool {
        self.steps.iter().all(|own| *own == step)
    }

    /// What one repeat of a step of unbroken runs may write.
    pub(super) fn bytes(&self, step: Step) -> f64 {
        let beside_steady = if self.has(Step::Steady) { bytes_share::BESIDE_STEADY } else { 1.0 };
        let share = match step {
            _ if self.is_only(step) => bytes_share::ALONE,
            Step::Need => VERDICT_BYTES_SHARE,
            Step::Steady => bytes_share::STEADY,
            Step::HalfTails => bytes_share::HALF_TAILS * beside_steady,
            Step::Throughput => bytes_share::THROUGHPUT * beside_steady,
            _ => bytes_share::OTHER,
        };
        let extra = if step == Step::Steady { self.steady_extra_bytes } else { 0.0 };
        f64::from(self.run_tenths) / 10.0 * share * (self.total.bytes - self.steady_extra_bytes)
            + extra
    }

    /// The length of each of the `runs` of `step`, which write `bytes_per_s` beyond the `fixed_bytes` of
    /// all. `None` if the step has no unbroken runs, or they would be too short to tell anything.
    pub(super) fn run_s(
        &self,
        step: Step,
        runs: usize,
        bytes_per_s: f64,
        fixed_bytes: f64,
    ) -> Option<f64> {
        let budget_s = self.total.seconds;
        let beside_steady = if self.has(Step::Steady) { time_share::BESIDE_STEADY } else { 1.0 };
        let for_tails = beside_steady * (1.0 - FIRST_ROUND_S / budget_s);
        let each = |share: f64| measured_s(share * budget_s / runs as f64 - RUN_OVERHEAD_S);
        let timed = match step {
            Step::Need => each_run_s(budget_s, runs, self.is_only(step)),
            Step::Preset => each(time_share::PRESET * beside_steady).min(60.0),
            Step::OtherModes => each(time_share::OTHER_MODES),
            Step::LightTails if self.has(Step::HalfTails) => {
                each(time_share::SECOND_TAILS * for_tails)
            }
            Step::HalfTails | Step::LightTails => each(time_share::TAILS * for_tails),
            Step::Throughput if self.has(Step::Need) => budget_s / 60.0,
            Step::Throughput if self.is_only(step) => {
                // These runs fill the budget, so the last would be broken off if each took longer.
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
            Step::Steady => Some(run_s.floor().max(STEADY_S_MIN)),
            Step::Need => Some(run_s.floor().max(1.0)),
            _ => Some(run_s.round()).filter(|seconds| *seconds >= TAIL_S_MIN),
        }
    }
}
