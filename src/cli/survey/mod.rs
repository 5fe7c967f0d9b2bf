//! `ackmark survey`: measures this machine within a time budget, prints a summary and writes an
//! HTML report.

mod broker_file;
mod broker_keys;
pub(super) mod flags;
pub(super) mod kafka;
pub(super) mod producer_file;
pub(super) mod producers;

use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use clap::Args;

use self::flags::{NeedFlags, TuningFlags};
use self::kafka::KafkaFlags;
use super::exit::{Exit, Failure};
use super::heartbeat::Heartbeat;
use super::waive::WaiveFlag;
use super::{directories, print, run, say, signals};
use crate::analysis::results::schema::{Cell, RunResult, Status, StatusReason};
use crate::analysis::results::time;
use crate::config::hosts::HostFile;
use crate::config::units::{duration_from_str, show_duration};
use crate::harness::runner::reason::with_sources;
use crate::studies::shared::need;
use crate::studies::shared::request::{BUDGETS, Options, Request, SurveyError, SurveyRun};
use crate::studies::shared::stored::{self, Record};
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::survey::setup::Only;
use crate::studies::{survey, verdict};

/// The default of `--budget` with `--need max`.
pub(super) const SEARCH_BUDGET: &str = "10m";

/// Start here: measure what durability and replication cost on this machine, and what limits it
#[derive(Debug, Args)]
pub struct SurveyArguments {
    /// Directories on the disks to measure, assigned to the three brokers round-robin; a fourth is
    /// the controller's. The survey removes its own files and touches no others
    #[arg(value_name = "DIR", required_unless_present = "hosts", num_args = 1..=4)]
    directories: Vec<PathBuf>,
    /// Run the nodes over ssh on the hosts in this file and measure their disks instead of DIR; the
    /// load generator stays on this machine
    #[arg(long, value_name = "HOSTS.toml")]
    hosts: Option<PathBuf>,
    /// Time limit for the whole survey, 10s to 2h. The default is 10m with --need max
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = budget)]
    #[arg(default_value_if("need", "max", SEARCH_BUDGET))]
    budget: Duration,
    /// Directory for the HTML report (OUT/survey/TIME) and each workload's result
    /// (OUT/WORKLOAD/TIME)
    #[arg(long, value_name = "OUT", default_value = "results")]
    out: PathBuf,
    /// Take the loads, the segment size, and the numbers of shards and producers from the earlier
    /// survey in this folder
    #[arg(long, value_name = "SURVEY")]
    rates_from: Option<PathBuf>,
    /// Spend the budget on these parts only, separated by commas: the maximum, the lightest step,
    /// the step nearest below half the maximum, the heaviest step, or one long run
    #[arg(long, value_name = "NAMES", value_delimiter = ',', ignore_case = true)]
    #[arg(conflicts_with = "need")]
    only: Vec<Only>,
    /// Print the plan without writing anything: CPUs per role, sizes, bytes and time
    #[arg(long, conflicts_with = "hosts")]
    dry_run: bool,
    #[command(flatten)]
    waive: WaiveFlag,
    #[command(flatten)]
    need: NeedFlags,
    #[command(flatten)]
    kafka: KafkaFlags,
    #[command(flatten)]
    tuning: TuningFlags,
}

pub(super) fn budget(text: &str) -> Result<Duration, String> {
    let budget = duration_from_str(text)?;
    BUDGETS.contains(&budget).then_some(budget).ok_or_else(|| "must be 10s to 2h".to_owned())
}

/// Runs `ackmark survey`.
pub fn run(mut arguments: SurveyArguments) -> Result<Exit, Failure> {
    let interrupt = signals::stop_flag()?;
    let mut request = request(&arguments)?;
    let place = if arguments.dry_run { directories::for_data } else { directories::prepare_data };
    for directory in &mut request.directories {
        *directory = place("DIR", directory)?;
    }
    arguments.out = directories::for_results(&arguments.out)?;
    let has_need = request.options.need.is_some();
    if arguments.dry_run {
        directories::check_out(&arguments.out, stored::NAME)?;
        let preview = if has_need { verdict::preview::preview } else { survey::preview::preview };
        print(&preview(&request).map_err(failure)?)?;
        return Ok(Exit::Done);
    }
    let _heartbeat = Heartbeat::start()?;
    directories::prepare_out(&arguments.out, stored::NAME)?;
    let time = time::folder_name(SystemTime::now());
    let run = if has_need { verdict::run } else { survey::run };
    let measured = run(&request, &interrupt, &say).map_err(failure)?;
    conclude(measured, &arguments.out, &time, request.budget, interrupt.load(Ordering::Relaxed))
}

/// Prints the summary of `measured`, stores its results below `out`, and returns the exit status.
pub(super) fn conclude(
    measured: SurveyRun,
    out: &Path,
    time: &str,
    budget: Duration,
    is_interrupted: bool,
) -> Result<Exit, Failure> {
    let SurveyRun { mut survey, mut workloads, error } = measured;
    if survey.is_empty() {
        return Err(error.map_or_else(|| nothing_measured(budget, is_interrupted), failure));
    }
    survey.set_command(std::env::args_os().map(|word| word.to_string_lossy().into_owned()));
    survey.hide_secrets(&mut workloads);
    let summary = questions::answer(&survey);
    say("");
    let printed = print(&terminal_summary::render(&survey, &summary));
    let saved = survey.save(out, time, &summary, &workloads);
    let is_saved = saved.is_ok();
    let saved = saved.or_else(|error| {
        say(&format!("ackmark: {}", with_sources(&error)));
        survey.save(&std::env::temp_dir().join("ackmark-results"), time, &summary, &workloads)
    });
    let folder = saved.map_err(|error| Failure::failed(&error))?;
    printed.and(print_details_location(&folder))?;
    let violations: Vec<String> = survey.results.iter().flat_map(RunResult::violations).collect();
    violations.iter().for_each(|sentence| say(&format!("data is wrong: {sentence}")));
    let verdict = summary.verdict.map(|verdict| verdict.outcome);
    match error {
        _ if !violations.is_empty() => Ok(Exit::DataWrong),
        _ if is_interrupted => Ok(Exit::Interrupted),
        Some(error) => Err(Failure::failed(&error)),
        None if !is_saved => Ok(Exit::Invalid),
        // With `--need`, the verdict on the needed load decides the exit status. Failed records
        // then do not make the run invalid, because the verdict accounts for them.
        None if verdict == Some(need::Outcome::Fails) => Ok(Exit::Short),
        None if verdict == Some(need::Outcome::Inconclusive) => Ok(Exit::Inconclusive),
        None if verdict.is_some() || survey.results.iter().all(is_usable) => Ok(Exit::Done),
        None => Ok(Exit::Invalid),
    }
}

/// Returns whether `result` is valid, apart from the runs that `--max-write` ended or prevented, of
/// which the summary warns.
fn is_usable(result: &RunResult) -> bool {
    let is_capped = |cell: &Cell| cell.status_reason == Some(StatusReason::WriteCap);
    if !result.cells.iter().any(is_capped) {
        return result.is_valid();
    }
    let is_excused_or_sound = |cell: &Cell| {
        let is_prevented = cell.repeats.is_empty()
            || (is_capped(cell) && cell.latency.acknowledged.count == 0 && cell.errors.is_empty());
        let has_ended_well = is_capped(cell) || cell.status == Status::Complete;
        is_prevented || (has_ended_well && result.is_sound(cell))
    };
    result.cells.iter().all(is_excused_or_sound) && result.differences.rule().unwaived().is_none()
}

/// Prints the last lines of the summary, which say where the details are. Scripts read the HTML
/// report's path from standard error, so the path is printed there too, unless both streams go to
/// the same file.
fn print_details_location(folder: &Path) -> Result<(), Failure> {
    let page = format!("Details: {}", folder.join(stored::PAGE_FILE).display());
    let place = |stream| rustix::fs::fstat(stream).ok().map(|file| (file.st_dev, file.st_ino));
    let stdout = io::stdout();
    let stderr = io::stderr();
    if place(stdout.as_fd()) != place(stderr.as_fd()) {
        say(&page);
    }
    let folder = questions::command::quoted(&folder.to_string_lossy());
    print(&format!("\nAll measurements: ackmark report {folder}\n{page}\n"))
}

fn request(arguments: &SurveyArguments) -> Result<Request, Failure> {
    let SurveyArguments { directories, budget, rates_from, only, need, tuning, .. } = arguments;
    let earlier =
        rates_from.as_ref().map(|path| Record::load(path).map(|record| (path.clone(), record)));
    let options = tuning.options(need, arguments.kafka.system, &arguments.waive.names)?;
    let hosts = host_file(arguments.hosts.as_deref(), directories)?;
    let mut options = Options { hosts, ..options };
    options.survey.only.clone_from(only);
    arguments.kafka.apply(&mut options, need.has_durability())?;
    options.need.iter().try_for_each(flags::admit)?;
    Ok(Request {
        directories: match options.hosts {
            Some(_) => vec![std::env::temp_dir()],
            None => directories.clone(),
        },
        budget: *budget,
        earlier: earlier.transpose().map_err(|error| Failure::usage(&error))?,
        executable: run::executable()?,
        options,
    })
}

/// Reads the file of `--hosts`, if there is one. Fails if the user also named local `directories`,
/// which would not be measured.
pub(super) fn host_file(
    path: Option<&Path>,
    directories: &[PathBuf],
) -> Result<Option<HostFile>, Failure> {
    if let Some(directory) = directories.first().filter(|_| path.is_some()) {
        return Err(Failure::unusable(format!(
            "DIR {}: with --hosts, the measured disks are those under `data` in the host file; \
             name the directory there, and leave out DIR",
            directory.display()
        )));
    }
    path.map(HostFile::from_file).transpose().map_err(|error| Failure::usage(&error))
}

pub(super) fn nothing_measured(budget: Duration, is_interrupted: bool) -> Failure {
    if is_interrupted {
        let message = "interrupted before the first measurement ended".to_owned();
        return Failure { exit: Exit::Interrupted, message };
    }
    let budget = show_duration(budget);
    Failure::invalid(format!("--budget {budget}: too small for one measurement on this machine"))
}

pub(super) fn failure(error: SurveyError) -> Failure {
    match error {
        SurveyError::Run(error) => run::failure(error),
        SurveyError::Directory(_)
        | SurveyError::NoDirectory(_)
        | SurveyError::Workload(_)
        | SurveyError::NoDirect(..)
        | SurveyError::Room(_)
        | SurveyError::Unfit(_)
        | SurveyError::ProbeWear(_)
        | SurveyError::Wear(..) => Failure::usage(&error),
        SurveyError::Crowded(_)
        | SurveyError::Node(_)
        | SurveyError::Probe(_)
        | SurveyError::Delete(..) => Failure::failed(&error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::folder;
    use crate::config::difference::Difference;

    fn end(result: &mut RunResult, index: usize, reason: StatusReason) {
        result.status = Status::Partial;
        result.cells[index].status = Status::Partial;
        result.cells[index].status_reason = Some(reason);
    }

    #[test]
    fn the_write_cap_is_stored_and_read_as_earlier_releases_stored_it() {
        let stored = serde_json::json!("the drive had written all of --max-write");
        assert_eq!(serde_json::to_value(StatusReason::WriteCap).unwrap(), stored);
        assert_eq!(serde_json::from_value::<StatusReason>(stored).unwrap(), StatusReason::WriteCap);
    }

    #[test]
    fn the_write_cap_excuses_the_runs_that_it_ended_and_no_other_flaw() {
        let whole = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let mut capped = whole.clone();
        end(&mut capped, 0, StatusReason::WriteCap);
        assert!(is_usable(&whole) && is_usable(&capped) && !capped.is_valid());

        let mut prevented = capped.clone();
        end(&mut prevented, 1, StatusReason::Other("not run".to_owned()));
        prevented.cells[1].repeats.clear();
        prevented.cells[0].latency.acknowledged.count = 0;
        assert!(is_usable(&prevented));

        for result in [whole, capped] {
            let mut failed = result.clone();
            end(&mut failed, 1, StatusReason::Other("a drive failed to write".to_owned()));
            let mut empty = result.clone();
            empty.cells[1].latency.acknowledged.count = 0;
            let mut differing = result;
            differing.differences.extend([Difference::new("engine", "epoll ran", "")]);
            assert_eq!([&failed, &empty, &differing].map(is_usable), [false; 3]);
            differing.differences.waive(&["engine".to_owned()]);
            assert!(is_usable(&differing));
        }
    }
}
