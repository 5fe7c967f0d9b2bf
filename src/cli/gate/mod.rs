//! `ackmark gate`: the regression gate, which fails if a result is worse than its baseline
//! (spec/measurement.md M50).

mod against;
mod history;
mod isr_cost;

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::json;

use crate::analysis::compare::blocks::BlockError;
use crate::analysis::compare::comparable::{Kind, are_twins};
use crate::analysis::compare::gate::{self, Decision, Judgement, Limits};
use crate::analysis::compare::report::{self, Endpoints, Options, Report};
use crate::analysis::compare::summary::Detail;
use crate::analysis::compare::text;
use crate::analysis::compare::verdict::Correction;
use crate::analysis::compare::{capacity, comparable};
use crate::analysis::history::gate::Outcome;
use crate::analysis::results::capacity::CapacityFigure;
use crate::analysis::results::schema::RunResult;
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};
use crate::studies::survey::experiment::STEPS_SUFFIX;

use super::compare::{self, Common};
use super::exit::{Exit, Failure};
use super::input::Input;
use super::{share, signals};

const EXIT_STATUS_HELP: &str = "\
Exit status: 0 no regression was found; 1 a regression; 2 bad arguments, or results that cannot be
compared; 3 a run is not valid, or nothing could be judged; 4 different environment or cluster;
5 not compared, because the workload or the cluster differs from all runs of the history, or the
method's revision from that of --baseline or --against; or inconclusive, with
--fail-on-inconclusive; 130 interrupted.

A metric fails if its estimated regression exceeds the limit and is too large to be noise.
--history measures the noise between runs, --baseline sees only the noise within each run, and
--against cancels drift by interleaving the runs. With --history, a slowdown that persists over
several runs fails regardless of the noise.";

/// Fail if performance has regressed, compared with a history, a stored result or another build
#[derive(Debug, Args)]
#[command(after_help = EXIT_STATUS_HELP)]
pub struct GateArguments {
    /// The new result, survey or isr-cost folder to check. With --against, the workload to run
    /// instead; by default the shipped workload `gate`
    #[arg(value_name = "NEW|WORKLOAD", required_unless_present = "against")]
    input: Option<PathBuf>,
    /// Compare with the baseline of the history in this directory
    #[arg(long, value_name = "DIR", conflicts_with_all = ["baseline", "against", "set"])]
    history: Option<PathBuf>,
    /// Compare with this stored result, survey or isr-cost folder
    #[arg(
        long,
        value_name = "RESULT",
        required_unless_present_any = ["against", "history"],
        conflicts_with = "set"
    )]
    baseline: Option<PathBuf>,
    /// Compare with this ackmark executable, whose runs are interleaved with those of this build
    #[arg(long, value_name = "PROGRAM", conflicts_with = "baseline")]
    against: Option<PathBuf>,
    /// Largest accepted regression of a median, a p90 or a rate, as a percentage of the baseline
    #[arg(long, value_name = "PERCENT", value_parser = share::parse, default_value = "10%")]
    max_regression: f64,
    /// Largest accepted regression of p95 and higher percentiles, as a percentage of the baseline
    #[arg(long, value_name = "PERCENT", value_parser = share::parse, default_value = "25%")]
    max_tail_regression: f64,
    /// Latency percentiles to check, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_value = "p50,p99",
          value_parser = percentile_parser(), ignore_case = true)]
    percentiles: Vec<&'static Percentile>,
    /// Exit with status 5 if a regression cannot be ruled out because of noise or a missing metric
    #[arg(long)]
    fail_on_inconclusive: bool,
    /// List every metric, and not only those that failed
    #[arg(long)]
    details: bool,
    #[command(flatten)]
    common: Common,
    #[command(flatten)]
    recording: history::Arguments,
    #[command(flatten)]
    rounds: against::Arguments,
}

fn percentile_parser() -> impl TypedValueParser<Value = &'static Percentile> {
    PossibleValuesParser::new(PERCENTILES.map(|percentile| percentile.name)).map(|name| {
        let is_it = |percentile: &&Percentile| percentile.name.eq_ignore_ascii_case(&name);
        PERCENTILES.iter().find(is_it).unwrap_or(&PERCENTILES[0])
    })
}

/// Runs `ackmark gate`.
pub fn run(mut arguments: GateArguments) -> Result<Exit, Failure> {
    if arguments.against.is_some() {
        arguments.rounds.choose_directories()?;
    }
    let arguments = &arguments;
    if let (Some(folder), Some(new)) = (&arguments.history, &arguments.input) {
        return history::run(arguments, folder, new);
    }
    match (&arguments.against, &arguments.baseline, &arguments.input) {
        (Some(program), _, workload) => {
            let stop = signals::stop_flag()?;
            let session = arguments.rounds.run(program, workload.as_deref(), &stop)?;
            if stop.load(Ordering::Relaxed) {
                let (done, folder) = (session.rounds.len(), session.folder.display());
                super::say(&format!("interrupted after {done} rounds; they are in {folder}"));
                return Ok(Exit::Interrupted);
            }
            if let Some(change) = session.change_of_method() {
                return not_compared(arguments, &change, "Pass a newer build to --against.");
            }
            let judgement = judge_rounds(arguments, &session.rounds)?;
            session.keep(&judgement)?;
            finish(arguments, &judgement)
        }
        (None, Some(baseline), Some(new)) => {
            let (base, new) = (Input::load(baseline)?, Input::load(new)?);
            if let Some(change) = base.revision().change_to(new.revision()) {
                return not_compared(arguments, &change, "Record a new baseline.");
            }
            let judgement = judge_stored(arguments, &base, &new)?;
            finish(arguments, &judgement)
        }
        (None, ..) => Err(Failure {
            exit: Exit::Usage,
            message: "gate needs --history DIR NEW, --baseline RESULT NEW or --against PROGRAM"
                .to_owned(),
        }),
    }
}

/// Reports that the `change` of the method leaves nothing to judge. Unlike a history, a stored result
/// or another build is not replaced by itself, so the job fails until the user follows `advice`.
fn not_compared(arguments: &GateArguments, change: &str, advice: &str) -> Result<Exit, Failure> {
    match arguments.common.json {
        true => {
            compare::print_json(&json!({ "decision": Outcome::NotCompared, "notes": [change] }))?
        }
        false => super::print(&format!(
            "Result: NOT COMPARED. Since the baseline, {change}.\n{advice}\n\
             gate: NOT COMPARED, the baseline has another revision of the method\n"
        ))?,
    }
    Ok(Exit::Inconclusive)
}

fn judge_stored(
    arguments: &GateArguments,
    base: &Input,
    new: &Input,
) -> Result<Judgement, Failure> {
    for (side, input) in [("BASE", base), ("NEW", new)] {
        for what in input.disturbances() {
            super::say(&format!("ackmark: warning: {side} was disturbed: {what}"));
        }
    }
    match (&base.capacity, &new.capacity) {
        (None, None) => {}
        (Some(one), Some(other)) => {
            return judge_capacities(
                arguments,
                [one, other],
                [&base.results[0].1, &new.results[0].1],
            );
        }
        _ => {
            return Err(Failure::unusable(
                "BASE and NEW: must both be of --need max, or neither".to_owned(),
            ));
        }
    }
    if base.is_isr_cost() && new.is_isr_cost() {
        return isr_cost::judge(arguments, base, new);
    }
    let report = match (&base.results[..], &new.results[..]) {
        ([(_, base_result)], [(_, new_result)]) if !base.is_survey && !new.is_survey => {
            compare_stored(arguments, base_result, new_result)?
        }
        _ => compare_surveys(arguments, base, new, compare_stored)?,
    };
    Ok(gate::judge(report, limits(arguments)))
}

/// Compares the capacities that two `--need max` searches found. Their stored runs have different
/// loads, so `base` and `new` serve only to check that the machine and the build are comparable.
fn judge_capacities(
    arguments: &GateArguments,
    figures: [&CapacityFigure; 2],
    [base, new]: [&RunResult; 2],
) -> Result<Judgement, Failure> {
    let mut obstacles = comparable::obstacles(base, new);
    obstacles.retain(|obstacle| obstacle.kind != Kind::Workload);
    obstacles.extend(capacity::obstacles(figures[0], figures[1]));
    let allowed = compare::overridden(obstacles, &arguments.common.allow)?;
    let report = Report { allowed, ..done(report::compare(base, new, &options(arguments)))? };
    Ok(capacity::judge(figures, report, limits(arguments)))
}

fn compare_stored(
    arguments: &GateArguments,
    base: &RunResult,
    new: &RunResult,
) -> Result<Report, Failure> {
    let (base, allowed) = compare::paired(base.clone(), new, &arguments.common.allow)?;
    check_sound("BASE", &base)?;
    check_sound("NEW", new)?;
    Ok(Report { allowed, ..done(report::compare(&base, new, &options(arguments)))? })
}

/// Compares two surveys, pairing their results by workload name. If no new result has a cell
/// (combination of settings) in common with a baseline result, that result's cells are reported as
/// missing.
fn compare_surveys(
    arguments: &GateArguments,
    base: &Input,
    new: &Input,
    compare_pair: fn(&GateArguments, &RunResult, &RunResult) -> Result<Report, Failure>,
) -> Result<Report, Failure> {
    let (mut reports, mut missing) = (Vec::new(), Vec::new());
    for (_, base) in &base.results {
        let name = &base.workload.name;
        let twin = new.results.iter().map(|(_, new)| new).find(|new| {
            let is_shared = |cell| new.cells.iter().any(|other| are_twins(cell, other));
            new.workload.name == *name && base.cells.iter().any(is_shared)
        });
        match twin {
            Some(new) => {
                let mut report = compare_pair(arguments, base, new).map_err(|failure| Failure {
                    message: format!("{name}: {}", failure.message),
                    ..failure
                })?;
                // Each survey chooses the rates of its steps, so only the shared ones are expected.
                if name.ends_with(STEPS_SUFFIX) {
                    report.only_in_base.clear();
                }
                reports.push(report);
            }
            None => missing.extend(base.cells.iter().map(|cell| format!("{name}: {}", cell.name))),
        }
    }
    let Some(mut report) = report::joined(reports, &options(arguments)) else {
        if base.kind != new.kind {
            return Err(Failure::unusable(format!(
                "BASE is {} and NEW is {}, and they have no cell in common; give two results of \
                 the same kind",
                base.kind, new.kind
            )));
        }
        let [base, new] = [base, new].map(|input| {
            input
                .results
                .iter()
                .map(|(_, result)| result.workload.name.as_str())
                .collect::<Vec<_>>()
        });
        let reason = match base.iter().any(|name| new.contains(name)) {
            true => {
                "each survey chooses its own rates, so repeat the second with --rates-from BASE"
            }
            false => "they measure different systems or loads, which `ackmark compare` shows",
        };
        let (base, new) = (base.join(", "), new.join(", "));
        return Err(Failure::unusable(format!(
            "BASE ({base}) and NEW ({new}) have no cell in common; {reason}"
        )));
    };
    report.only_in_base.extend(missing);
    Ok(report)
}

fn judge_rounds(
    arguments: &GateArguments,
    rounds: &[(RunResult, RunResult)],
) -> Result<Judgement, Failure> {
    let mut allow = arguments.common.allow.clone();
    if arguments.rounds.injects_slowdown() {
        allow.push(Kind::Slowdown);
    }
    let mut allowed = Vec::new();
    for (base, new) in rounds {
        allowed = compare::allowed(base, new, &allow)?;
        check_sound("BASE", base)?;
        check_sound("NEW", new)?;
    }
    let mut report = done(report::compare_rounds(rounds, &options(arguments)))?;
    report.allowed = allowed;
    Ok(gate::judge(report, limits(arguments)))
}

fn options(arguments: &GateArguments) -> Options {
    Options {
        same_within: limits(arguments).cap(arguments.common.same_within),
        seed: arguments.common.seed,
        correction: Correction::Holm,
        endpoints: Endpoints::Main,
        percentiles: arguments.percentiles.clone(),
    }
}

fn limits(arguments: &GateArguments) -> Limits {
    Limits {
        max_regression: arguments.max_regression,
        max_tail_regression: arguments.max_tail_regression,
    }
}

fn detail(arguments: &GateArguments) -> Detail {
    if arguments.details { Detail::EveryMetric } else { Detail::FailedMetrics }
}

fn done(report: Result<Report, BlockError>) -> Result<Report, Failure> {
    report.map_err(|error| Failure::usage(&error))
}

fn check_sound(side: &str, result: &RunResult) -> Result<(), Failure> {
    match gate::unsound(result) {
        None => Ok(()),
        Some(why) => Err(Failure::invalid(format!("{side} is not a valid run: {why}"))),
    }
}

fn finish(arguments: &GateArguments, judgement: &Judgement) -> Result<Exit, Failure> {
    match arguments.common.json {
        true => compare::print_json(judgement)?,
        false => super::print(&text::judgement(judgement, detail(arguments)))?,
    }
    Ok(exit(arguments, judgement.decision))
}

fn exit(arguments: &GateArguments, decision: Decision) -> Exit {
    match decision {
        Decision::Regression => Exit::Short,
        Decision::NotJudged => Exit::Invalid,
        Decision::Inconclusive if arguments.fail_on_inconclusive => Exit::Inconclusive,
        Decision::Inconclusive | Decision::Pass => Exit::Done,
    }
}
