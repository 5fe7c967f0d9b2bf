//! Runs one planned load on a running cluster, and turns it into a verdict however it ended.

use std::ops::Range;

use super::obstacles::{self, Obstacle};
use super::target::{Plan, Target, advice_on_refusal};
use super::{DriveError, Loaded};
use crate::harness::runner::run::RunError;
use crate::kafka::types::ErrorCode;
use crate::kafka::types::striping::Stripe;
use crate::load::client::gauges::LoadGauges;
use crate::load::driver::error::DriverError;
use crate::studies::drive::planned_verdict::PlannedVerdict;
use crate::studies::drive::shares::ledger::Ledger;
use crate::studies::shared::need::Outcome;
use crate::studies::shared::request::SurveyRun;

/// The shortest measured time, in seconds, for which a stopped load is still judged. The judge
/// works on whole seconds.
const MEASURED_S_MIN: f64 = 1.0;

pub(crate) fn run(
    target: &Target<'_>,
    mut verdict: PlannedVerdict,
    plan: Plan,
) -> Result<SurveyRun, DriveError> {
    let share = target.cluster.share;
    if let Some(obstacle) = share.and_then(obstacles::of_start) {
        return Ok(unrun(verdict, obstacle));
    }
    target.rule_out_compaction(&plan)?;
    let load = plan.external.load.clone();
    let has_consumers = !load.skips_reads && plan.workload.load.subscriptions > 0;
    let loaded = target.remote.load(plan);
    if let Some((gauges, first_offsets)) = load.gauges.as_ref().zip(load.end_offsets.as_ref()) {
        if gauges.read_partitions.count > 1 {
            verdict.note_ledger(Ledger::of(gauges, first_offsets));
        }
        let partitions = match has_consumers {
            _ if load.is_among_others => None,
            true => partitions_to_mark(gauges),
            false => partition_with_gaps(gauges, first_offsets).map(|index| index..index + 1),
        };
        if let Some(failure) = partitions.and_then(|partitions| target.mark_as_shared(partitions)) {
            verdict.note(failure);
        }
    }
    verdict.note_blind_spots(target.remote.blind_spots());
    let error = match loaded {
        Ok(loaded) => return Ok(ended(target, verdict, loaded)),
        Err(error) => error,
    };
    if let DriveError::Run(RunError::Driver(error)) = &error
        && let Some((code, refusal)) = refusal(error)
        && let Some(advice) = advice_on_refusal(code)
    {
        verdict.decide(Outcome::Inconclusive, format!("the topic was refused: {refusal}"), advice);
    } else {
        verdict.stopped(target.remote.trouble().ok_or(error)?, false);
    }
    Ok(verdict.finish(None))
}

/// Returns the error code and its description, if the cluster refused to create or to serve the
/// topic.
fn refusal(error: &DriverError) -> Option<(ErrorCode, String)> {
    match error {
        DriverError::TopicRefused { code, reason, .. } => Some((*code, format!("{code}{reason}"))),
        DriverError::RequestRefused { refusal, .. } => Some((refusal.code, refusal.to_string())),
        _ => None,
    }
}

/// Returns the partitions that need a record marking the topic as shared with an application, if a
/// load whose batches did not carry that mark has met other producers' records.
///
/// A later run looks only at the oldest and the newest batches, so this load's batches could hide
/// an application's record from it. The other processes of a shared load (`--share`) do not see
/// that record either, so each gets a mark in a partition that it reads.
fn partitions_to_mark(gauges: &LoadGauges) -> Option<Range<i32>> {
    let Stripe { index, count } = gauges.read_partitions;
    let has_written = gauges.acknowledged_ends().iter().any(|end| *end > 0);
    let partition = match gauges.foreign_partition() {
        _ if gauges.is_topic_replaced() => return None,
        Some(_) if count > 1 => return Some(0..count as i32),
        Some(partition) => partition,
        None => gauges.has_met_mark().then_some(index as i32)?,
    };
    has_written.then_some(partition..partition + 1)
}

/// Returns a partition whose offsets show that someone else wrote to it during a load without consumers.
fn partition_with_gaps(gauges: &LoadGauges, first_offsets: &[i64]) -> Option<i32> {
    let has_gaps = |partition: &usize| {
        let (records, span) = gauges.acknowledged_in(*partition);
        // The record that tests for compaction may precede the load in the first partition.
        let start = span.start.min(first_offsets[*partition] + i64::from(*partition == 0));
        records > 0 && span.end.abs_diff(start) > records
    };
    (0..first_offsets.len()).find(has_gaps).map(|partition| partition as i32)
}

fn ended(target: &Target<'_>, mut verdict: PlannedVerdict, loaded: Loaded) -> SurveyRun {
    let Loaded { result, stop, start_offset_ms, end_readings } = loaded;
    verdict.note_timing(start_offset_ms, end_readings);
    let repeats = result.cells.iter().flat_map(|cell| &cell.repeats);
    let measured_s = repeats.map(|repeat| repeat.measured_s).reduce(f64::max);
    if let Some(sign) = stop {
        let was_measured = measured_s >= Some(MEASURED_S_MIN);
        verdict.stopped(sign, was_measured);
        return verdict.finish(was_measured.then_some(result));
    }
    match (target.cluster.share, measured_s, target.remote.halted()) {
        (Some(share), None, None) => unrun(verdict, obstacles::not_ready(share)),
        _ => verdict.finish(Some(result)),
    }
}

fn unrun(mut verdict: PlannedVerdict, (outcome, reason, advice): Obstacle) -> SurveyRun {
    verdict.decide(outcome, reason, advice);
    verdict.finish(None)
}
