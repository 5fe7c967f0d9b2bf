//! Detects the verdicts that are known before the load runs, so that no budget is spent on them.

use crate::config::setup::Setup;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::budget::{self, VERDICT_S_MIN, WriteCap};
use crate::studies::shared::disk_probes::{Drive, PROBE_ERROR};
use crate::studies::shared::judge::MARGIN;
use crate::studies::shared::judge::advice::lower_need;
use crate::studies::shared::judge::limits::more_bandwidth;
use crate::studies::shared::need::{Finding, Need};
use crate::studies::shared::questions::reasons;
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::number;

pub(crate) fn is_beyond(need: &Need, drive: &Drive) -> bool {
    // A compressed load is never ruled out here, because only a run shows how well its batches
    // compress.
    !need.setup.producers.compresses()
        && !drive.probes.is_empty()
        && need.bytes_per_s > PROBE_ERROR * drive.ceiling_bytes_per_s()
}

/// Returns whether runs of `run_s` under `cap` are worth running. Notes in `record` the cap, any
/// verdict that is already known, and a warning if the cap shortened the runs.
pub(crate) fn admits(record: &mut Record, need: &Need, run_s: f64, cap: WriteCap) -> bool {
    record.write_cap = Some(cap);
    record.foregone = foregone(need, record, run_s);
    if record.foregone.is_none() && run_s < budget::verdict_s(record.budget_s, need) {
        let text = format!("--max-write shortened the deciding run to {run_s} s");
        record.note(Warning::new(Severity::Distortion, text));
    }
    record.foregone.is_none()
}

/// Returns the verdict if it is known without a run. `run_s` is the run length that the budget and
/// the write cap allow together.
pub(crate) fn foregone(need: &Need, record: &Record, run_s: f64) -> Option<Finding> {
    let drive = &record.drive;
    let least_s = need.run_s_min();
    if drive.is_memory {
        let reason = "the data directory is in memory, so there is no disk to measure";
        return Some(Finding::inconclusive(reason).advising("name a directory on the drive"));
    }
    if is_beyond(need, drive) {
        let most = number(drive.ceiling_bytes_per_s() / 1e6);
        let source = if drive.is_throttled() {
            "the cgroup's I/O limit allows"
        } else {
            "the disk alone writes"
        };
        let reason = format!("{source} {most} MB/s for each of the 3 replicas");
        let lower = lower_need(record, drive.ceiling_bytes_per_s() / MARGIN);
        let lower = reasons::change(record, need, &lower);
        let advice = format!("{}, or try {lower}", more_bandwidth(record));
        let ceiling = drive.ceiling_bytes_per_s();
        let may_fit_alone = drive
            .heaviest_other_work()
            .is_some_and(|work| need.bytes_per_s <= PROBE_ERROR * work.speed_without(ceiling));
        let finding = match may_fit_alone && !drive.is_throttled() {
            true => Finding::inconclusive(format!(
                "beside other work, the disk writes only {most} MB/s for each of the 3 replicas"
            )),
            false => Finding::fails(reason),
        };
        return Some(finding.advising(advice));
    }
    // A long linger from a producer's file leaves too few batches for a p99, but run anyway, since
    // they can still show that the load fails.
    let unbatched = Need { linger_us: None, setup: Setup::default(), ..need.clone() };
    if run_s >= least_s || (need.setup.producers.has_file && run_s >= unbatched.run_s_min()) {
        return None;
    }
    let reason = match least_s > VERDICT_S_MIN {
        true => format!("the 1,000 batches that a p99 needs take {least_s} s"),
        false => format!("a verdict needs a run of {least_s} s"),
    };
    Some(Finding::inconclusive(reason).advising(budget::flags_for_run(record, need, least_s)?))
}
