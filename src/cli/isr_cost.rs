//! `ackmark isr-cost`: measures the latency that the min-ISR gate and the wait for the controller
//! add to a write.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use clap::Args;

use super::compare::{Common, print_json};
use super::exit::{Exit, Failure};
use super::report::deliver;
use super::survey::{budget, failure, flags, nothing_measured};
use super::{directories, print, run, say, signals};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::time;
use crate::config::hosts::HostFile;
use crate::harness::runner::reason::with_sources;
use crate::survey::isr_cost::compare::Comparison;
use crate::survey::isr_cost::plan::Choices;
use crate::survey::isr_cost::stored::{self, IsrCost, Record};
use crate::survey::isr_cost::{page, summary};
use crate::survey::run::isr_cost::{self, IsrCostRun};
use crate::survey::run::{Options, Request};
use crate::survey::workloads::mode_named;

/// The maximum replication factor. Each replica is a process, and Kafka's users rarely have more
/// than five.
const REPLICAS_MAX: i64 = 9;

/// Measure the latency that the min-ISR gate and the wait for the controller add to acks=1 and
/// acks=all
///
/// Each cost is the difference between a cluster that follows KIP-966 and the same cluster with one
/// rule switched off. Costs are measured with all replicas in sync, with one follower paused, and
/// with enough followers paused for the ISR to fall below min ISR.
#[derive(Debug, Args)]
pub struct IsrCostArguments {
    /// Directories on the disks to measure, assigned to the brokers round-robin. With one more
    /// directory than brokers, the controller gets the last. The command removes its own files and
    /// touches no others
    #[arg(value_name = "DIR", required_unless_present = "hosts", num_args = 1..)]
    directories: Vec<PathBuf>,
    /// Durability modes of the brokers, separated by commas; O_DIRECT means direct-dsync. The
    /// summary reports the first mode [default: page-cache, then fsync if the budget allows]
    #[arg(long, value_name = "MODES", value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = flags::mode_parser())]
    durability: Vec<String>,
    /// How long the followers are paused, 200ms to 5s [default: 200ms, or longer for slow disks and
    /// controllers]
    #[arg(long, value_name = "TIME", value_parser = flags::outage)]
    outage: Option<Duration>,
    /// Number of replicas of the partition, 1 to 9, each on its own broker
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=REPLICAS_MAX))]
    replication_factor: u32,
    /// The topic's min.insync.replicas [default: 2, or 1 for a single replica]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=REPLICAS_MAX))]
    min_isr: Option<u32>,
    /// Configure the controller like a typical Kafka quorum: three voters and an append linger of
    /// 25 ms
    #[arg(long)]
    kafka_controller: bool,
    /// Set a key of the generated workloads' cluster or load table, such as
    /// replica_lag_time_max=1s or commit_delay=5ms; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Run the nodes over ssh on the hosts in this file and measure their disks instead of DIR; the
    /// load generator stays on this machine
    #[arg(long, value_name = "HOSTS.toml")]
    hosts: Option<PathBuf>,
    /// Time limit for the whole command, up to 2h. One durability mode needs a little over a minute
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = budget)]
    budget: Duration,
    /// Limit on the bytes that all replicas together write, such as 50GB [default: 250GB for each
    /// device]
    #[arg(long, value_name = "SIZE", value_parser = flags::size)]
    max_write: Option<u64>,
    /// Directory for the report (OUT/isr-cost/TIME) and each workload's result (OUT/WORKLOAD/TIME)
    #[arg(long, value_name = "OUT", default_value = "results")]
    out: PathBuf,
    /// Print all measurements as JSON instead of the summary; `ackmark schema isr-cost` describes
    /// the format
    #[arg(long)]
    json: bool,
    /// Print the plan without writing anything
    #[arg(long, conflicts_with_all = ["hosts", "json"])]
    dry_run: bool,
    /// Keep the min-ISR gate and the wait for the controller switched on in every cluster that is
    /// compared, so that each true cost is zero. The calibration uses this to detect false costs
    #[arg(long, hide = true)]
    null_test: bool,
}

fn setting(text: &str) -> Result<(String, String), String> {
    let key = text.split('=').next().and_then(|key| key.trim().rsplit('.').next());
    match key {
        Some("min_isr") => Err("use --min-isr".to_owned()),
        Some("replication_factor" | "brokers") => Err("use --replication-factor".to_owned()),
        Some("retry") => {
            Err("the producer must retry until its records are acknowledged".to_owned())
        }
        Some(
            key @ ("system" | "shards" | "threads" | "producers" | "compression" | "payload_file"
            | "client_id" | "client"),
        ) => Err(format!("{key} cannot be set for isr-cost; `ackmark run isr-events` takes it")),
        _ => flags::setting(text),
    }
}

/// Runs `ackmark isr-cost`.
pub fn run(arguments: &IsrCostArguments) -> Result<Exit, Failure> {
    let interrupt = signals::stop_flag()?;
    let choices = choices(arguments);
    let mut request = request(arguments)?;
    let place = if arguments.dry_run { directories::for_data } else { directories::prepare_data };
    for directory in &mut request.directories {
        *directory = place("DIR", directory)?;
    }
    let out = directories::for_results(&arguments.out)?;
    let journals = choices.settings.get("journal_directory");
    directories::check_setting("journal_directory", journals)?;
    if arguments.dry_run {
        directories::check_out(&out, stored::NAME)?;
        print(&isr_cost::preview(&request, &choices).map_err(failure)?)?;
        return Ok(Exit::Done);
    }
    journals.into_iter().for_each(directories::remove_leftovers);
    directories::prepare_out(&out, stored::NAME)?;
    let time = time::folder_name(SystemTime::now());
    let IsrCostRun { mut answer, error } =
        isr_cost::run(&request, &choices, &interrupt, &say).map_err(failure)?;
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

fn choices(arguments: &IsrCostArguments) -> Choices {
    let mut modes = Vec::new();
    for mode in arguments.durability.iter().filter_map(|name| mode_named(name)) {
        if !modes.contains(&mode) {
            modes.push(mode);
        }
    }
    Choices {
        modes,
        outage: arguments.outage,
        replication_factor: arguments.replication_factor,
        min_isr: arguments.min_isr.unwrap_or(arguments.replication_factor.min(2)),
        has_kafka_controller: arguments.kafka_controller,
        is_null_test: arguments.null_test,
        settings: arguments.set.iter().cloned().collect(),
    }
}

fn request(arguments: &IsrCostArguments) -> Result<Request, Failure> {
    let hosts = arguments.hosts.as_deref().map(HostFile::from_file).transpose();
    let hosts = hosts.map_err(|error| Failure::usage(&error))?;
    let mut directories = arguments.directories.clone();
    if hosts.is_some() {
        if !directories.is_empty() {
            say("DIR is not measured: with --hosts, the disks are those under `data` in its file.");
        }
        directories = vec![directories.first().cloned().unwrap_or_else(std::env::temp_dir)];
    }
    let most = arguments.replication_factor as usize + 1;
    if directories.len() > most {
        return Err(Failure::unusable(format!(
            "DIR: {} directories were given, but at most {most} are used: one for each broker, and \
             one for the controller",
            directories.len()
        )));
    }
    Ok(Request {
        directories,
        budget: arguments.budget,
        steps: Vec::new(),
        earlier: None,
        executable: run::executable()?,
        options: Options { write_bytes_max: arguments.max_write, hosts, ..Options::default() },
    })
}

/// Runs `ackmark report` on the stored `isr-cost` run at `path`.
pub(super) fn report(path: &Path, html: Option<&Path>) -> Result<Exit, Failure> {
    let answer = IsrCost::load(path).map_err(|error| Failure::usage(&error))?;
    match html {
        Some(file) => deliver(file, &page::render(&answer)),
        None => print(&summary::with_every_value(&answer.record)).map(|()| Exit::Done),
    }
}

/// Runs `ackmark compare` on two stored `isr-cost` runs.
pub(super) fn compare(
    paths: [&Path; 2],
    html: Option<&Path>,
    common: &Common,
) -> Result<Exit, Failure> {
    let [base, new] = paths.map(|path| Record::load(path).map_err(|error| Failure::usage(&error)));
    let comparison = Comparison::new(paths, [&base?, &new?], common.same_within);
    match html {
        Some(file) => return deliver(file, &comparison.page()),
        None if common.json => print_json(&comparison)?,
        None => print(&comparison.text())?,
    }
    Ok(Exit::Done)
}
