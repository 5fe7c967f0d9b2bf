//! `ackmark compare`: compares two stored results, surveys or `isr-cost` runs.

use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::analysis::compare::comparable::{self, Kind, Obstacle};
use crate::analysis::compare::report::{self, Options};
use crate::analysis::compare::{pairing, text};
use crate::analysis::results::schema::RunResult;
use crate::studies::shared;
use crate::studies::shared::stored::Survey;

use super::exit::{Exit, Failure};
use super::share;
use super::stored::{Stored, whole_survey};

/// Compare two results: the ratio of each percentile with its confidence interval
///
/// Noise is estimated from the repeats of each run, so use five or more. Two surveys
/// (results/survey/TIME) are shown side by side, and may be of different disks or hosts.
#[derive(Debug, Args)]
pub struct CompareArguments {
    /// Baseline: a result folder (results/NAME/TIME) or result.json file
    #[arg(value_name = "BASE")]
    base: PathBuf,
    /// Result to compare with the baseline
    #[arg(value_name = "NEW")]
    new: PathBuf,
    /// Write the comparison of two surveys to this HTML file instead of printing it; - means
    /// standard output
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    html: Option<PathBuf>,
    #[command(flatten)]
    common: Common,
}

/// The flags that `compare`, `gate` and `trend` have in common.
#[derive(Debug, Args)]
pub struct Common {
    /// Treat a change smaller than this percentage as no change
    #[arg(long, value_name = "PERCENT", value_parser = share::parse, default_value = "3%")]
    pub same_within: f64,
    /// Accept these kinds of difference between the results instead of refusing them, separated by
    /// commas
    #[arg(long, value_name = "WHAT", value_delimiter = ',', value_parser = kind_parser())]
    #[arg(ignore_case = true)]
    pub allow: Vec<Kind>,
    /// Random seed for the resampling that gives the confidence intervals
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Print JSON instead of text
    #[arg(long)]
    pub json: bool,
}

fn kind_parser() -> impl TypedValueParser<Value = Kind> {
    PossibleValuesParser::new(Kind::ALL.map(Kind::name)).map(|name| {
        Kind::ALL
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(&name))
            .unwrap_or(Kind::Environment)
    })
}

/// Runs `ackmark compare`.
pub fn run(arguments: &CompareArguments) -> Result<Exit, Failure> {
    let CompareArguments { base, new, html, common } = arguments;
    match (Stored::load(base)?, Stored::load(new)?) {
        (Stored::Run(one), Stored::Run(other)) => compare_runs(arguments, *one, &other),
        (
            Stored::Survey(one) | Stored::Share(one),
            Stored::Survey(other) | Stored::Share(other),
        ) => compare_surveys(arguments, &whole_survey(*one, base)?, &whole_survey(*other, new)?),
        (Stored::IsrCost(one), Stored::IsrCost(other)) => super::isr_cost::compare(
            [(base.as_path(), *one), (new.as_path(), *other)],
            html.as_deref(),
            common,
        ),
        (one, other) => Err(Failure::unusable(format!(
            "{} is {}, but {} is {}; BASE and NEW must be of the same kind",
            base.display(),
            one.kind(),
            new.display(),
            other.kind()
        ))),
    }
}

fn compare_runs(
    arguments: &CompareArguments,
    base: RunResult,
    new: &RunResult,
) -> Result<Exit, Failure> {
    if arguments.html.is_some() {
        let message = "--html: BASE and NEW must be surveys; for an HTML report of two results, use \
             `ackmark report BASE NEW --html FILE`";
        return Err(Failure::unusable(message.to_owned()));
    }
    super::sync_warnings::of_results(&arguments.base, [&base]);
    super::sync_warnings::of_results(&arguments.new, [new]);
    let common = &arguments.common;
    let (base, allowed) = paired(base, new, &common.allow)?;
    let options = Options::everything(common.same_within, common.seed);
    let mut report =
        report::compare(&base, new, &options).map_err(|error| Failure::usage(&error))?;
    report.allowed = allowed;
    match common.json {
        true => print_json(&report)?,
        false => super::print(&text::report(&report))?,
    }
    Ok(Exit::Done)
}

/// Compares two surveys. Different hosts are allowed, since comparing them is the usual purpose.
fn compare_surveys(
    arguments: &CompareArguments,
    base: &Survey,
    new: &Survey,
) -> Result<Exit, Failure> {
    let common = &arguments.common;
    let folders = [&arguments.base, &arguments.new].map(|path| path.display().to_string());
    let comparison = shared::compare::compare(base, new, common.same_within).of_folders(folders);
    if let Some(file) = &arguments.html {
        return super::report::deliver(file, &comparison.page(base, new));
    }
    match common.json {
        true => print_json(&comparison)?,
        false => super::print(&comparison.text())?,
    }
    Ok(Exit::Done)
}

/// Returns `base` as it is compared with `new`, and the differences as [`allowed`] does. Under
/// `--allow workload`, cells are paired across the settings that have one value on each side.
pub(super) fn paired(
    base: RunResult,
    new: &RunResult,
    allow: &[Kind],
) -> Result<(RunResult, Vec<Obstacle>), Failure> {
    let (base, mut differences) = match allow.contains(&Kind::Workload) {
        true => pairing::paired(&base, new),
        false => (base, Vec::new()),
    };
    differences.extend(allowed(&base, new, allow)?);
    Ok((base, differences))
}

/// Returns the differences between `base` and `new` that `allow` accepts, followed by any change
/// of the measuring method.
///
/// Fails if another difference prevents the comparison. A different environment has its own exit
/// status.
pub fn allowed(
    base: &RunResult,
    new: &RunResult,
    allow: &[Kind],
) -> Result<Vec<Obstacle>, Failure> {
    let mut allowed = overridden(comparable::obstacles(base, new), allow)?;
    allowed.extend(comparable::change_of_method(base, new));
    Ok(allowed)
}

/// Returns `obstacles` if `allow` accepts them all. Otherwise fails with a list of the others and
/// the `--allow` value that would accept them.
pub(super) fn overridden(
    obstacles: Vec<Obstacle>,
    allow: &[Kind],
) -> Result<Vec<Obstacle>, Failure> {
    let (allowed, refused): (Vec<Obstacle>, Vec<Obstacle>) =
        obstacles.into_iter().partition(|obstacle| allow.contains(&obstacle.kind));
    let Some(first) = refused.first() else { return Ok(allowed) };
    let mut kinds: Vec<&str> = refused.iter().map(|obstacle| obstacle.kind.name()).collect();
    kinds.dedup();
    let lines: Vec<String> = refused.iter().map(|obstacle| format!("  {obstacle}\n")).collect();
    let message = format!(
        "these cannot be compared:\n{}to compare them anyway, pass --allow {}",
        lines.concat(),
        kinds.join(",")
    );
    let exit = match first.kind {
        Kind::Environment => Exit::OtherEnvironment,
        Kind::Schema | Kind::Workload | Kind::DebugBuild | Kind::Slowdown => Exit::Usage,
    };
    Err(Failure { exit, message })
}

/// Prints `value` as one JSON document on standard output.
pub fn print_json<T: serde::Serialize>(value: &T) -> Result<(), Failure> {
    let json = serde_json::to_string_pretty(value)
        .map_err(|error| Failure::invalid(format!("cannot write JSON: {error}")))?;
    super::print(&format!("{json}\n"))
}
