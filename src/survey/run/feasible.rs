//! Verdicts that are known before the load runs, so that no budget is spent on them.

use crate::survey::budget::{self, VERDICT_S_MIN};
use crate::survey::drive::Drive;
use crate::survey::need::{BATCHES_MIN, Finding, Need};
use crate::survey::summary::number;

/// Brokers with deeper queues may beat the probe, but not by this factor.
const BEYOND_PROBE: f64 = 3.0;

pub(super) fn is_beyond(need: &Need, drive: &Drive) -> bool {
    need.bytes_per_s > BEYOND_PROBE * drive.fastest_bytes_per_s()
}

/// `run_s` is the length that `budget_s` and the cap on writes, `write_bytes_max`, allow together.
pub(in crate::survey) fn foregone(
    need: &Need,
    drive: &Drive,
    (budget_s, write_bytes_max): (f64, f64),
    run_s: f64,
) -> Option<Finding> {
    let for_p99_s = need.p99_ms.map_or(0.0, |_| 1.05 * BATCHES_MIN / need.batches_per_s());
    let least_s = for_p99_s.max(VERDICT_S_MIN).ceil();
    if drive.is_memory {
        let reason = "the data directory is in memory, so there is no disk to measure";
        return Some(Finding::inconclusive(reason).advising("name a directory on the drive"));
    }
    if is_beyond(need, drive) {
        let most = number(drive.fastest_bytes_per_s() / 1e6);
        let reason = format!("the disk alone writes {most} MB/s for each of the 3 replicas");
        return Some(Finding::fails(reason).advising("use faster drives, or one for each broker"));
    }
    if run_s >= least_s {
        return None;
    }
    let reason = match for_p99_s > VERDICT_S_MIN {
        true => format!("the 1,000 batches that a p99 needs take {least_s} s"),
        false => format!("a verdict needs a run of {least_s} s"),
    };
    let advice = match budget::verdict_s(budget_s, need.durability.len()) < least_s {
        true => format!("--budget {}", budget::for_verdict(need, least_s)?),
        false => super::max_write(write_bytes_max * least_s / run_s),
    };
    Some(Finding::inconclusive(reason).advising(advice))
}
