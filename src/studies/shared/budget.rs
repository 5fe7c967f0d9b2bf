//! Sets the length of a verdict's runs from the time (`--budget`) and the bytes (`--max-write`).
//!
//! The lengths follow from the command line alone, so that equal commands give comparable results.
//! They depend on the machine only if the write cap binds.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cost::Cost;
use super::need::Need;
use super::stored::Record;

/// The cool-down between deleting data and measuring tail latency, because a disk may stall for
/// this long after a deletion.
pub(crate) const DELETION_COOL_DOWN: Duration = Duration::from_secs(5);
/// The shortest run, in seconds, on which a verdict may be based. The value is a convention.
pub(crate) const VERDICT_S_MIN: f64 = 10.0;
/// The fractions of the time budget and of the write cap that go to the runs that decide a verdict.
const VERDICT_FRACTION: f64 = 2.0 / 3.0;
pub(crate) const VERDICT_BYTES_FRACTION: f64 = 0.8;
/// The seconds reserved for the initial disk probes and for storing the results. Fitted on a
/// virtual disk.
const FIXED_S: f64 = 4.0;
/// The seconds that each run needs to start a cluster, create its topic and collect its results.
/// Fitted on a virtual disk.
pub(crate) const RUN_OVERHEAD_S: f64 = 0.5;
const WARM_UP_FRACTION: f64 = 0.1;
const WARM_UP_S_MAX: f64 = 2.0;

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

impl WriteCap {
    /// Returns the measured seconds of each durability mode that both the budget and this cap allow.
    pub(crate) fn run_s(self, budget_s: f64, need: &Need) -> f64 {
        let bytes = (VERDICT_BYTES_FRACTION * self.bytes - self.fixed_bytes) / need.runs() as f64;
        verdict_s(budget_s, need).min(measured_s(bytes / self.run_bytes_per_s)).floor().max(1.0)
    }
}

pub(crate) fn warm_up_s(run_s: f64) -> f64 {
    (WARM_UP_FRACTION * run_s).min(WARM_UP_S_MAX)
}

/// Returns the measured seconds of a load that lasts `load_s` including its warm-up.
fn measured_s(load_s: f64) -> f64 {
    (load_s / (1.0 + WARM_UP_FRACTION)).max(load_s - WARM_UP_S_MAX)
}

/// Returns the measured seconds that the budget gives to each durability mode. Only a verdict on
/// ackmark's own brokers leaves time for further runs.
pub(crate) fn verdict_s(budget_s: f64, need: &Need) -> f64 {
    let runs = need.runs() as f64;
    let fitting = measured_s((budget_s - FIXED_S) / runs - RUN_OVERHEAD_S);
    let fraction = if need.system.profile().has_own_brokers { VERDICT_FRACTION } else { 1.0 };
    (fraction * budget_s / runs + 1e-6).min(fitting).floor()
}

/// Returns whether the `mode_s` seconds of each durability mode are split into two runs, which are
/// interleaved with those of the other modes.
pub(crate) fn is_interleaved(need: &Need, mode_s: f64) -> bool {
    need.system.profile().has_own_brokers && need.runs() > 1 && mode_s >= 2.0 * need.run_s_min()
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
    // Only a verdict on ackmark's own brokers has further runs, for which time must be left.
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
    let run_s = run_s.ceil() * if is_interleaved(need, run_s.ceil()) { 2.0 } else { 1.0 };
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
