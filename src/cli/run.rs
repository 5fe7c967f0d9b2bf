//! `ackmark run`: starts a cluster, measures a workload on it, and stores and prints the result.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

use crate::analysis::report::terminal;
use crate::analysis::results::schema::RunResult;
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
    let title = parts[0].name.clone();
    let folder_name = folder_name_now();
    let result = measure(arguments, &title, parts, &stop, |_| true)?;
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
    let parts = workloads.collect::<Result<Vec<_>, _>>()?.concat();
    let mut folder_name = folder_name_now();
    let page = arguments.out.join(format!("{EVENTS}-{folder_name}.html"));
    let (mut folders, mut results) = (Vec::new(), Vec::new());
    // A result that cannot be stored ends the run, and is then saved like the last one.
    let last = measure(arguments, EVENTS, parts, stop, |result| {
        let Ok(folder) = folder::write(&arguments.out, &folder_name, result) else { return false };
        folders.push(folder);
        results.push(result.clone());
        folder_name = folder_name_now();
        true
    });
    let ended = last.and_then(|result| {
        folders.push(store(&arguments.out, &folder_name, &result)?);
        results.push(result);
        Ok(())
    });
    folders.iter().for_each(|folder| super::say(&format!("stored in {}", folder.display())));
    if !results.is_empty() {
        super::print(&terminal::of_set(EVENTS, &results))?;
        super::report::deliver(&page, &super::report::page_of(&folders, &results))?;
    }
    let exit = conclude(&results);
    ended.map(|()| exit)
}

/// Returns the name of the folder for the result of a workload that begins now.
fn folder_name_now() -> String {
    time::folder_name(SystemTime::now())
}

/// Measures all `parts` of the command under one progress display called `title`, as
/// [`watched::run_all`] does.
fn measure(
    arguments: &RunArguments,
    title: &str,
    mut parts: Vec<Workload>,
    stop: &AtomicBool,
    goes_on: impl FnMut(&RunResult) -> bool,
) -> Result<RunResult, Failure> {
    let launch = prepare(arguments, &mut parts)?;
    let mut shown = BTreeSet::new();
    let notes = parts.iter().flat_map(|part| &part.notes).map(ToString::to_string);
    notes.filter(|note| shown.insert(note.clone())).for_each(|note| super::say(&note));
    let expected = ExpectedDuration::of(&parts, launch.floors && launch.hosts.is_none());
    super::say(&format!("expected duration: {expected}"));
    let live = arguments.live.start(title, &parts)?;
    live.show_duration(&expected);
    let settings = |workload| Settings {
        workload,
        subject: Subject::Embedded(launch.clone()),
        run_id: uuid::Uuid::new_v4().to_string(),
    };
    let parts: Vec<_> = parts.into_iter().map(settings).collect();
    let outcome = watched::run_all(&parts, stop, &mut live.progress(), goes_on);
    drop(live);
    outcome.map_err(watched_failure)
}

/// Gives `parts` their directories and zones, checks the flags against each, and returns how the
/// nodes are started.
fn prepare(arguments: &RunArguments, parts: &mut [Workload]) -> Result<LaunchOptions, Failure> {
    let hosts = arguments.hosts.as_deref().map(HostFile::from_file).transpose();
    let hosts = hosts.map_err(|error| Failure::usage(&error))?;
    for part in parts.iter_mut() {
        part.cluster.more_data_dirs = arguments.data[1..].to_vec();
        if let Some(file) = &hosts {
            part.cluster.zones = file.zones();
        }
        arguments.live.check(part.cluster.brokers + part.cluster.controllers)?;
        directories::prepare_out(&arguments.out, &part.name)?;
    }
    if cfg!(debug_assertions) {
        super::say("ackmark: debug build: measurements are not valid; use a release build");
    }
    let starts_kafka = parts.iter().any(|part| part.matrix.systems.contains(&SystemKind::Kafka));
    Ok(LaunchOptions {
        data_dir: arguments.data[0].clone(),
        executable: executable()?,
        floors: !arguments.no_floors,
        metrics: arguments.live.nodes_listen_after(),
        kafka: starts_kafka.then(|| fetch_kafka::jars(&arguments.kafka)).transpose()?,
        hosts,
    })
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
        RunError::Later { name, source } => {
            let Failure { exit, message } = failure(*source);
            Failure { exit, message: format!("{name}: {message}") }
        }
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
