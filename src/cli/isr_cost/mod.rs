//! `ackmark isr-cost`: measures the latency that the min-ISR gate and the wait for the controller
//! add to a write.

mod arguments;
mod fetching;

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

pub use self::arguments::IsrCostArguments;
use super::compare::{Common, print_json};
use super::exit::{Exit, Failure};
use super::heartbeat::Heartbeat;
use super::report::deliver;
use super::survey::{failure, nothing_measured};
use super::{directories, print, say, signals};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::time;
use crate::harness::runner::reason::with_sources;
use crate::studies::isr_cost::compare::Comparison;
use crate::studies::isr_cost::run::{self, IsrCostRun};
use crate::studies::isr_cost::stored::{self, Record};
use crate::studies::isr_cost::{page, summary};

/// Runs `ackmark isr-cost`.
pub fn run(arguments: &IsrCostArguments) -> Result<Exit, Failure> {
    let interrupt = signals::stop_flag()?;
    let job = arguments.job()?;
    let mut request = arguments.request()?;
    let place = if arguments.dry_run { directories::for_data } else { directories::prepare_data };
    for directory in &mut request.directories {
        *directory = place("DIR", directory)?;
    }
    let out = directories::for_results(&arguments.out)?;
    if arguments.dry_run {
        directories::check_out(&out, stored::NAME)?;
        print(&run::preview(&request, &job).map_err(failure)?)?;
        return Ok(Exit::Done);
    }
    let _heartbeat = Heartbeat::start()?;
    directories::prepare_out(&out, stored::NAME)?;
    let time = time::folder_name(SystemTime::now());
    let IsrCostRun { mut answer, error } =
        run::run(&request, &job, &interrupt, &say).map_err(failure)?;
    let is_interrupted = interrupt.load(Ordering::Relaxed);
    if answer.results.is_empty() {
        return Err(error.map_or_else(|| nothing_measured(request.budget, is_interrupted), failure));
    }

    let saved = answer.save(&out, &time);
    let is_saved = saved.is_ok();
    let saved = saved.or_else(|error| {
        say(&format!("ackmark: {}", with_sources(&error)));
        answer.save(&std::env::temp_dir().join("ackmark-results"), &time)
    });
    let details = saved.as_ref().map_or(String::new(), |folder| {
        format!("Details: {}\n", folder.join(stored::PAGE_FILE).display())
    });
    if arguments.json {
        print_json(&answer.record)?;
        say(details.trim_end());
    } else {
        say("");
        print(&(summary::render(&answer.record) + &details))?;
    }
    saved.map_err(|error| Failure::failed(&error))?;

    let violations: Vec<String> = answer.results.iter().flat_map(RunResult::violations).collect();
    violations.iter().for_each(|sentence| say(&format!("data is wrong: {sentence}")));
    let invalid = answer.results.iter().find(|result| !result.is_valid());
    match (error, invalid) {
        _ if !violations.is_empty() => Ok(Exit::DataWrong),
        _ if is_interrupted => Ok(Exit::Interrupted),
        (Some(error), _) => Err(Failure::failed(&error)),
        (None, Some(result)) => Err(Failure::invalid(format!(
            "{}: {}",
            result.workload.name,
            result.status_reason.as_deref().unwrap_or("records failed without a fault")
        ))),
        (None, None) if is_saved => Ok(Exit::Done),
        (None, None) => Ok(Exit::Invalid),
    }
}

/// Runs `ackmark report` on the stored `isr-cost` run whose `record` was loaded from `path`.
pub(super) fn report(record: Record, path: &Path, html: Option<&Path>) -> Result<Exit, Failure> {
    let answer = record.with_results(path).map_err(|error| Failure::usage(&error))?;
    match html {
        Some(file) => deliver(file, &page::render(&answer)),
        None => print(&summary::with_every_value(&answer.record)).map(|()| Exit::Done),
    }
}

/// Runs `ackmark compare` on two stored `isr-cost` runs, each given by its path and its record.
pub(super) fn compare(
    sides: [(&Path, Record); 2],
    html: Option<&Path>,
    common: &Common,
) -> Result<Exit, Failure> {
    let paths = sides.each_ref().map(|(path, _)| *path);
    // The workloads' results supply the warnings of an earlier release, but need not be there.
    let [base, new] = sides.map(|(path, record)| {
        record.clone().with_results(path).map_or(record, |answer| answer.record)
    });
    let comparison = Comparison::new(paths, [&base, &new], common.same_within);
    match html {
        Some(file) => return deliver(file, &comparison.page()),
        None if common.json => print_json(&comparison)?,
        None => print(&comparison.text())?,
    }
    Ok(Exit::Done)
}
