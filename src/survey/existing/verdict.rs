//! Runs one planned load, and makes a verdict of however it ended.

use super::obstacles::{self, Obstacle};
use super::target::{Plan, Target, advice_on_refusal};
use super::{DriveError, Loaded};
use crate::harness::runner::run::RunError;
use crate::load::driver::error::DriverError;
use crate::survey::need::Outcome;
use crate::survey::run::SurveyRun;
use crate::survey::run::existing::PlannedVerdict;

/// The judge counts whole seconds.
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
    let loaded = target.remote.load(plan);
    verdict.note_blind_spots(target.remote.blind_spots());
    let error = match loaded {
        Ok(loaded) => return Ok(ended(target, verdict, loaded)),
        Err(error) => error,
    };
    if let DriveError::Run(RunError::Driver(DriverError::TopicRefused { code, reason, .. })) =
        &error
        && let Some(advice) = advice_on_refusal(*code)
    {
        verdict.decide(
            Outcome::Inconclusive,
            format!("the topic was refused: {code}{reason}"),
            advice,
        );
    } else {
        verdict.stopped(target.remote.trouble().ok_or(error)?, false);
    }
    Ok(verdict.finish(None))
}

fn ended(target: &Target<'_>, mut verdict: PlannedVerdict, loaded: Loaded) -> SurveyRun {
    let Loaded { result, stop, start_offset_ms } = loaded;
    verdict.note_start_offset(start_offset_ms);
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
