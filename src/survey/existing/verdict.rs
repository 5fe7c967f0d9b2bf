//! Runs one planned load, and makes a verdict of however it ended.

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
    target.rule_out_compaction(&plan)?;
    let loaded = target.remote.load(plan);
    verdict.note_blind_spots(target.remote.blind_spots());
    let error = match loaded {
        Ok(Loaded { result, stop: None }) => return Ok(verdict.finish(Some(result))),
        Ok(Loaded { result, stop: Some(sign) }) => {
            let mut repeats = result.cells.iter().flat_map(|cell| &cell.repeats);
            let was_measured = repeats.any(|repeat| repeat.measured_s >= MEASURED_S_MIN);
            verdict.stopped(sign, was_measured);
            return Ok(verdict.finish(was_measured.then_some(result)));
        }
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
