//! Collects the warnings that a reader must know before trusting the values of `isr-cost`.

use super::long_outage::findings::copying_doubt;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::questions::cautions::{disturbed, is_common, power_loss_doubt};
use crate::studies::shared::slices::STOLEN;
use crate::studies::shared::warning;

/// The severities that the summary shows. Those about syncs apply in every durability mode, because
/// the controller's commit includes a sync.
const SHOWN: [Severity; 5] = [
    Severity::Failure,
    Severity::LessDurable,
    Severity::OtherMode,
    Severity::Distortion,
    Severity::SlowCpus,
];

/// Returns each warning about `results` once, the most important first.
pub(super) fn of(results: &[RunResult]) -> Vec<String> {
    ranked(Vec::new(), results)
}

/// Returns each of `warnings` and each warning about `results` once, the most important first.
pub(crate) fn ranked(mut warnings: Vec<Warning>, results: &[RunResult]) -> Vec<String> {
    let is_in_memory = |result: &RunResult| result.environment.filesystem.is_memory();
    warnings.extend(results.iter().flat_map(warning::of_result));
    warnings.extend(power_loss_doubt(results, results.iter().any(is_in_memory)));
    for result in results {
        warnings.extend(copying_doubt(result));
        warnings.extend(busy(&result.cells).into_iter().map(|what| {
            Warning::new(Severity::Distortion, format!("the machine was busy: {what}"))
        }));
    }
    let cells = results.iter().flat_map(|result| &result.cells);
    let mut windows = cells.flat_map(|cell| &cell.steady_state).flat_map(|state| &state.windows);
    if windows.any(|window| window.pauses.is_none()) {
        let text = "pauses of the machine could not be detected";
        warnings.push(Warning::new(Severity::Distortion, text));
    }

    let mut briefs: Vec<String> = Vec::new();
    for severity in SHOWN {
        for warning in warnings.iter().filter(|warning| warning.severity == severity) {
            // Two workloads may name different processes for the same disturbance.
            let kind = |brief: &str| brief.split(" (mostly ").next().map(str::to_owned);
            if briefs.iter().all(|brief| kind(brief) != kind(warning.brief())) {
                briefs.push(warning.brief().to_owned());
            }
        }
    }
    briefs
}

/// Says what competed with the measurements in `cells` for the CPUs or the disk.
fn busy(cells: &[Cell]) -> Vec<String> {
    let mut causes = disturbed(cells.iter(), "");
    causes.extend(is_common(&STOLEN, cells.iter()).then(|| STOLEN.words.to_owned()));
    causes
}
