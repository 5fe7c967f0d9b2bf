//! `ackmark run`: starts a cluster, measures a workload on it, and stores and prints the result.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

use crate::analysis::report::terminal;
use crate::analysis::results::schema::{RunResult, Status};
use crate::analysis::results::{folder, time};
use crate::config::hosts::HostFile;
use crate::config::units::{Scalar, URING_ALIASES, size_in};
use crate::config::workload::Workload;
use crate::config::workload::input::Input;
use crate::config::workload::shipped::{EVENTS, Shipped};
use crate::harness::runner::ExpectedDuration;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::run::{RunError, Settings};
use crate::harness::runner::subject::{LaunchOptions, Subject};
use crate::harness::runner::watched::{self, WatchedError};
use crate::kafka::types::{Engine, SystemKind};

use super::exit::{Exit, Failure};
use super::live::LiveArguments;
use super::waive::WaiveFlag;
use super::workloads::Overrides;
use super::{directories, fetch_kafka, share, signals};

/// The file name of the HTML report in a result's folder.
const REPORT_FILE: &str = "report.html";

/// Start a cluster on this machine, run a workload on it, and store and print the result
#[derive(Debug, Args)]
pub struct RunArguments {
    /// A workload file, a shipped workload (see `ackmark workloads`) or an OpenMessaging Benchmark
    /// file as omb:FILE.yaml. The default workload measures acks=1 and acks=all in each durability
    /// mode. The name isr-events runs all isr-events-* workloads and prints one table
    #[arg(value_name = "WORKLOAD")]
    workload: Option<PathBuf>,
    /// Directory for the nodes' data, which is removed afterwards. Repeat the flag to give each
    /// broker its own disk; with one more directory than brokers, the controller gets the last
    #[arg(long, value_name = "DIR", default_value = ".")]
    data: Vec<PathBuf>,
    /// Precondition the disks before measuring: fill each broker's file system and write twice its
    /// size. With SIZE, such as 100GB, write only a file of that size twice. This wears the disks
    #[arg(long, value_name = "SIZE", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "all", value_parser = ballast_limit)]
    precondition: Option<u64>,
    /// Directory for results, stored as OUT/NAME/TIME
    #[arg(long, value_name = "DIR", default_value = "results")]
    out: PathBuf,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    waive: WaiveFlag,
    /// Run each cell (one combination of the workload's matrix) once for about a second, or longer
    /// if it has faults; applied after --set
    #[arg(long)]
    quick: bool,
    /// Use this I/O engine in every cell instead of the workload's
    #[arg(long, value_parser = engine_parser(), ignore_case = true)]
    engine: Option<Engine>,
    /// Delay every acknowledgement by this percentage of its latency, to test the regression gate
    #[arg(long, value_name = "PERCENT", value_parser = share::parse, hide = true)]
    inject_slowdown: Option<f64>,
    /// Directory of Apache Kafka's jars, for workloads with system = "kafka"
    #[arg(long, value_name = "DIR", default_value = "target/kafka")]
    kafka: PathBuf,
    /// Run the nodes over ssh on the hosts in this file; the load generator stays on this machine
    #[arg(long, value_name = "HOSTS.toml")]
    hosts: Option<PathBuf>,
    /// Do not measure the latency floors, which are the latencies of the disk and the network
    /// without a broker
    #[arg(long)]
    no_floors: bool,
    #[command(flatten)]
    live: LiveArguments,
}

pub(super) fn engine_parser() -> impl TypedValueParser<Value = Engine> {
    let values = Engine::ALL.map(|(name, engine)| {
        PossibleValue::new(name)
            .aliases(URING_ALIASES.into_iter().filter(|_| engine == Engine::Uring))
    });
    PossibleValuesParser::new(values).try_map(|name| {
        crate::config::units::choice(&Engine::ALL)(&Scalar::Text(name.to_ascii_lowercase()))
    })
}

fn ballast_limit(text: &str) -> Result<u64, String> {
    match text {
        "all" => Ok(u64::MAX),
        size => size_in(4 << 20..=1 << 50)(&Scalar::Text(size.to_owned())),
    }
}

/// Runs `ackmark run`.
pub fn run(mut arguments: RunArguments) -> Result<Exit, Failure> {
    let stop = signals::stop_flag()?;
    for directory in &mut arguments.data {
        *directory = directories::prepare_data("--data", directory)?;
    }
    arguments.out = directories::for_results(&arguments.out)?;
    let arguments = &arguments;
    let name = arguments.workload.as_deref();
    if let Some(members) = name.and_then(Shipped::set_named) {
        return run_events(arguments, &members, &stop);
    }
    let parts = parts(arguments, name)?;
    let mut total = Some(expected_duration(arguments, &parts));
    let (folder_name, result) = measure_parts(arguments, parts, &mut total, &stop)?;
    finish(&arguments.out, &folder_name, &result)
}

/// Runs the workloads of the set [`EVENTS`] one after another. Each stores its own result, and one
/// table and one HTML report cover them all.
fn run_events(
    arguments: &RunArguments,
    members: &[Shipped],
    stop: &AtomicBool,
) -> Result<Exit, Failure> {
    let workloads = members.iter().map(|member| parts(arguments, Some(Path::new(member.name))));
    let workloads = workloads.collect::<Result<Vec<_>, _>>()?;
    let mut total = Some(expected_duration(arguments, workloads.iter().flatten()));
    let page =
        arguments.out.join(format!("{EVENTS}-{}.html", time::folder_name(SystemTime::now())));
    let (mut folders, mut results) = (Vec::new(), Vec::new());
    let mut ended = Ok(());
    for parts in workloads {
        let measured = measure_parts(arguments, parts, &mut total, stop);
        ended = measured.and_then(|(folder_name, result)| {
            let folder = store(&arguments.out, &folder_name, &result)?;
            super::say(&format!("stored in {}", folder.display()));
            folders.push(folder);
            results.push(result);
            Ok(())
        });
        if ended.is_err() || results.iter().any(RunResult::is_interrupted) {
            break;
        }
    }
    if !results.is_empty() {
        super::print(&terminal::of_set(EVENTS, &results))?;
        super::report::deliver(&page, &super::report::page_of(&folders, &results))?;
    }
    let exit = conclude(&results);
    ended.map(|()| exit)
}

fn expected_duration<'a>(
    arguments: &RunArguments,
    workloads: impl IntoIterator<Item = &'a Workload>,
) -> ExpectedDuration {
    ExpectedDuration::of(workloads, !arguments.no_floors && arguments.hosts.is_none())
}

/// Measures each of a workload's `parts`, of which the first is the main part, and joins their
/// results.
fn measure_parts(
    arguments: &RunArguments,
    mut parts: Vec<Workload>,
    total: &mut Option<ExpectedDuration>,
    stop: &AtomicBool,
) -> Result<(String, RunResult), Failure> {
    let (folder_name, mut result) = measure(arguments, parts.remove(0), total, stop)?;
    for part in parts {
        if result.is_interrupted() {
            break;
        }
        let name = part.part.clone().expect("only the main part has no name");
        super::say(&format!("measuring the {name} part"));
        match measure(arguments, part, total, stop) {
            Ok((_, measured)) => result.add_part(name, measured),
            // Mark the result as partial instead of failing, so that the cells already measured are
            // stored.
            Err(failure) => {
                result.status = Status::Partial;
                result.status_reason.get_or_insert(format!("part {name}: {}", failure.message));
            }
        }
    }
    Ok((folder_name, result))
}

/// Measures `workload`, and returns the name for the result's folder together with the result.
///
/// `total` is the expected duration of the whole command. The first call prints it, after the flags
/// have been checked, and leaves `None`.
fn measure(
    arguments: &RunArguments,
    mut workload: Workload,
    total: &mut Option<ExpectedDuration>,
    stop: &AtomicBool,
) -> Result<(String, RunResult), Failure> {
    workload.cluster.more_data_dirs = arguments.data[1..].to_vec();
    let hosts = arguments.hosts.as_deref().map(HostFile::from_file).transpose();
    let hosts = hosts.map_err(|error| Failure::usage(&error))?;
    if let Some(file) = &hosts {
        workload.cluster.zones = file.zones();
    }
    arguments.live.check(workload.cluster.brokers + workload.cluster.controllers)?;
    let journals = workload.cluster.journal_directory.as_ref();
    journals.into_iter().for_each(directories::remove_leftovers);
    directories::check_setting("cluster.journal_directory", journals)?;
    directories::prepare_out(&arguments.out, &workload.name)?;
    if cfg!(debug_assertions) {
        super::say("ackmark: debug build: measurements are not valid; use a release build");
    }
    let starts_kafka = workload.matrix.systems.contains(&SystemKind::Kafka);
    let kafka = starts_kafka.then(|| fetch_kafka::jars(&arguments.kafka)).transpose()?;
    workload.notes.iter().for_each(|note| super::say(&note.to_string()));
    if let Some(total) = total.take() {
        super::say(&format!("expected duration: {total}"));
    }
    let live = arguments.live.start(&workload)?;
    live.show_duration(&expected_duration(arguments, [&workload]));
    let settings = Settings {
        workload,
        subject: Subject::Embedded(LaunchOptions {
            data_dir: arguments.data[0].clone(),
            executable: executable()?,
            floors: !arguments.no_floors,
            metrics: arguments.live.nodes_listen_after(),
            kafka,
            hosts,
        }),
        run_id: uuid::Uuid::new_v4().to_string(),
    };
    let started = SystemTime::now();
    let outcome = watched::run(&settings, stop, &mut live.progress());
    drop(live);
    Ok((time::folder_name(started), outcome.map_err(watched_failure)?))
}

/// Stores and prints `result`, and returns the exit status. If `out` cannot be written, the result
/// goes to standard output or the temporary directory, so that a full disk never loses a
/// measurement.
pub fn finish(out: &Path, folder_name: &str, result: &RunResult) -> Result<Exit, Failure> {
    let folder = store(out, folder_name, result)?;
    // A printing error is returned only later, so that the result's location is reported in any
    // case.
    let printed = super::print(&format!(
        "{}\nFor the whole report, with the causes of the latency, run: ackmark report {}\n",
        super::report::brief(result),
        quoted(&folder)
    ));
    write_page(&folder, result);
    // Scripts read the result's folder from the last line on standard error.
    super::say(&format!("stored in {}", folder.display()));
    printed?;
    Ok(conclude(std::slice::from_ref(result)))
}

/// Writes the HTML report into the result's `folder`. A failure does not change the exit status,
/// since `ackmark report` can recreate the report.
fn write_page(folder: &Path, result: &RunResult) {
    let page = super::report::page_of(&[folder.to_owned()], std::slice::from_ref(result));
    if let Err(failure) = super::report::deliver(&folder.join(REPORT_FILE), &page) {
        super::say(&format!(
            "{}; write the HTML report elsewhere with: ackmark report {} --html FILE",
            failure.message,
            quoted(folder)
        ));
    }
}

/// Returns `path` as one shell word, in quotes if necessary.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

fn store(out: &Path, folder_name: &str, result: &RunResult) -> Result<PathBuf, Failure> {
    folder::write(out, folder_name, result)
        .map_err(|error| save_elsewhere(folder_name, result, with_sources(&error)))
}

/// Prints each violated guarantee about the data, and returns the exit status for `results`.
fn conclude(results: &[RunResult]) -> Exit {
    let violations: Vec<_> = results.iter().flat_map(RunResult::violations).collect();
    violations.iter().for_each(|sentence| super::say(&format!("data is wrong: {sentence}")));
    if !violations.is_empty() {
        Exit::DataWrong
    } else if results.iter().any(RunResult::is_interrupted) {
        Exit::Interrupted
    } else if !results.iter().all(RunResult::is_fully_measured) {
        Exit::Invalid
    } else if results.iter().any(|result| result.differences.rule().unwaived().is_some()) {
        Exit::Inconclusive
    } else {
        Exit::Done
    }
}

/// Saves a result that could not be stored in `--out`, and returns the failure that says where it
/// is. The places tried are standard output, the temporary directory and standard error, in that
/// order.
fn save_elsewhere(folder_name: &str, result: &RunResult, reason: String) -> Failure {
    let json = match serde_json::to_string(result) {
        Ok(json) => json,
        Err(error) => {
            return Failure::invalid(format!("{reason}; cannot serialise the result: {error}"));
        }
    };
    if super::is_output_read() && super::print_all(&format!("{json}\n")).is_ok() {
        // The JSON has been printed, so nothing is lost if printing the tables fails.
        let _ = super::print(&super::report::on_terminal(result));
        let place = "the result is on standard output, in its first line";
        return Failure::invalid(format!("{reason}; {place}"));
    }
    let temporary = std::env::temp_dir().join("ackmark-results");
    let place = match folder::write(&temporary, folder_name, result) {
        Ok(folder) => format!("the result is in {}", folder.display()),
        Err(error) => {
            super::say(&json);
            format!("{}; the result is in the line before this", with_sources(&error))
        }
    };
    Failure::invalid(format!("{reason}; standard output is not writable; {place}"))
}

/// Loads the workload `name`, and returns its main part and its other parts with the flags applied.
fn parts(arguments: &RunArguments, name: Option<&Path>) -> Result<Vec<Workload>, Failure> {
    let input = name.map_or_else(|| Input::shipped("default"), Input::open);
    let parts = input.and_then(|input| input.parts(&arguments.overrides.set));
    let parts = parts.map_err(|error| Failure::usage(&error))?;
    let admitted = |workload| {
        let workload = with_flags(arguments, workload);
        workload.differences.admit().map_err(|refusal| Failure::usage(&refusal))?;
        Ok(workload)
    };
    parts.into_iter().map(admitted).collect()
}

fn with_flags(arguments: &RunArguments, mut workload: Workload) -> Workload {
    workload.cluster.precondition_bytes = arguments.precondition;
    workload.differences.waive(&arguments.waive.names);
    if let Some(engine) = arguments.engine {
        workload.set_engine(engine);
    }
    if let Some(share) = arguments.inject_slowdown {
        workload = workload.slowed_down(share);
    }
    if arguments.quick { workload.quick() } else { workload }
}

/// Returns the path of the running executable.
pub(super) fn executable() -> Result<PathBuf, Failure> {
    std::env::current_exe()
        .map_err(|error| Failure::invalid(format!("cannot find this program's own file: {error}")))
}

/// Converts a run's error into a failure: status 2 if the user's directory or settings are
/// unusable, and status 3 otherwise.
pub fn failure(error: RunError) -> Failure {
    match error {
        RunError::DataDirectory { ref directory, .. } if directory == Path::new(".") => {
            Failure::unusable(format!("{}; name another with --data", with_sources(&error)))
        }
        RunError::DataDirectory { .. } | RunError::Unfit(_) => Failure::usage(&error),
        RunError::Client(_)
        | RunError::Host(_)
        | RunError::Floor(_)
        | RunError::Cluster(_)
        | RunError::Driver(_)
        | RunError::Crew(_)
        | RunError::Rate(_)
        | RunError::Idle { .. }
        | RunError::Thread(_) => Failure::failed(&error),
    }
}

/// Converts the error of a local run like [`failure`].
pub(super) fn watched_failure(error: WatchedError) -> Failure {
    match error {
        WatchedError::Run(error) => failure(error),
        WatchedError::Crowded(crowded) => Failure::failed(&crowded),
    }
}
