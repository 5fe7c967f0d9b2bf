//! `ackmark gate --baseline` for two results of `isr-cost`.

use crate::analysis::compare::comparable::{self, Kind};
use crate::analysis::compare::gate::{self, Judgement};
use crate::analysis::compare::report::{self, Report};
use crate::analysis::compare::{adapted, single_values};
use crate::analysis::results::schema::RunResult;

use super::super::compare;
use super::super::exit::Failure;
use super::super::input::Input;
use super::{GateArguments, compare_stored, compare_surveys, done, limits, options};

/// Judges the short measurements, and each incident that both results have.
pub(super) fn judge(
    arguments: &GateArguments,
    base: &Input,
    new: &Input,
) -> Result<Judgement, Failure> {
    let allow = &arguments.common.allow;
    let pairs = base.incidents.iter().filter_map(|before| {
        Some((before, new.incidents.iter().find(|after| after.name == before.name)?))
    });
    let incidents: Vec<_> = pairs.collect();
    // Settings that the user changed are no adaptation, and `--allow workload` judges every metric.
    let may_be_adapted =
        base.user_settings == new.user_settings && !allow.contains(&Kind::Workload);
    let mut report = match (base.has_cells(), new.has_cells()) {
        (true, true) if may_be_adapted => compare_surveys(arguments, base, new, compare_adapted)?,
        (true, true) => compare_surveys(arguments, base, new, compare_stored)?,
        _ if !incidents.is_empty() => without_cells(arguments, base, new)?,
        _ => {
            return Err(Failure::unusable(
                "BASE and NEW have no measurement in common; give both the same --only and --incident".to_owned(),
            ));
        }
    };
    for (before, after) in &incidents {
        report.allowed.extend(compare::overridden(single_values::obstacles(before, after), allow)?);
    }
    let mut judgement = gate::judge(report, limits(arguments));
    for (before, after) in incidents {
        single_values::judge(&mut judgement, before, after);
    }
    Ok(judgement)
}

/// Compares two results of one workload in the metrics that its adaptation to slow syncs, if any,
/// does not affect.
fn compare_adapted(
    arguments: &GateArguments,
    base: &RunResult,
    new: &RunResult,
) -> Result<Report, Failure> {
    let (base, differences) = adapted::aligned(base, new);
    let mut report = compare_stored(arguments, &base, new)?;
    if !differences.is_empty() {
        adapted::withhold_affected(&mut report);
        report.allowed.extend(differences);
    }
    Ok(report)
}

/// Returns a report without rows, for inputs of which at least one has only a long outage. Their
/// results serve to check that the machine and the build are comparable.
fn without_cells(arguments: &GateArguments, base: &Input, new: &Input) -> Result<Report, Failure> {
    let [before, after] = [base, new].map(|input| &input.results[0].1);
    let mut obstacles = comparable::obstacles(before, after);
    obstacles.retain(|obstacle| obstacle.kind != Kind::Workload);
    let cell_names = |input: &Input| {
        let results = input.results.iter().filter(|_| input.has_cells());
        let names = results.flat_map(|(_, result)| {
            result.cells.iter().map(|cell| format!("{}: {}", result.workload.name, cell.name))
        });
        names.collect()
    };
    Ok(Report {
        allowed: compare::overridden(obstacles, &arguments.common.allow)?,
        cells: Vec::new(),
        only_in_base: cell_names(base),
        only_in_new: cell_names(new),
        ..done(report::compare(before, after, &options(arguments)))?
    })
}
