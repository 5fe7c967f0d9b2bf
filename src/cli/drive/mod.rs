//! `ackmark drive`: the load alone, against a cluster that runs elsewhere.
//!
//! The cluster may be in use. `target` reads it and plans the run by the rules of `topic` and
//! `space`, `briefing` says what was found, and `guard` watches the free space during the run.

mod briefing;
mod guard;
mod search;
mod space;
mod target;
mod topic;

use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use clap::Args;

use crate::analysis::results::schema::{INTERRUPTED, RunResult};
use crate::analysis::results::time;
use crate::config::workload::Preset;
use crate::harness::runner::run::{self, RunError, Settings};
use crate::harness::runner::subject::{self, Subject};
use crate::load::client::access::Access;
use crate::load::client::run_topics::RunTopics;
use crate::load::client::write_limit::WriteLimit;
use crate::survey::plan::Sizes;
use crate::survey::run::Options;
use crate::survey::system::System;
use crate::survey::{settings, stored};

use self::guard::SpaceGuard;
use self::target::{Plan, Target};
use self::topic::TopicFlags;
use super::access::AccessArguments;
use super::exit::{Exit, Failure};
use super::live::LiveArguments;
use super::survey::flags::{self, NeedFlags};
use super::survey::producer_file;
use super::survey::producers::Inherited;
use super::workloads::Overrides;
use super::{signals, survey};

/// Leaves room for the rest of a name within Kafka's 249 characters.
const PREFIX_LENGTH_MAX: usize = 150;

/// Judge an existing Kafka cluster with --need, or run a workload against it
///
/// With --need, one topic gets that load, and the verdict is that of `ackmark survey`.
/// A workload must name one engine and one durability mode: those ackmark's brokers run with.
/// Kafka's topics get the mode as flush.messages and flush.ms. Every cell gets a new topic.
/// The topics are deleted when the run ends or is interrupted. A run takes at most half of the
/// free space that the brokers report.
#[derive(Debug, Args)]
pub struct DriveArguments {
    /// A workload file, a shipped workload or omb:FILE.yaml; no nodes are started
    #[arg(value_name = "WORKLOAD", required_unless_present = "need")]
    #[arg(conflicts_with_all = ["NeedFlags", "ProducerFlags", "TopicFlags", "budget", "max_write", "driver_threads"])]
    workload: Option<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
    /// Directory for results, stored as OUT/NAME/TIME
    #[arg(long, value_name = "DIR", default_value = "results")]
    out: PathBuf,
    /// Prefix of the topics that the run creates
    #[arg(long, value_name = "PREFIX", default_value = "ackmark-", value_parser = topic_prefix)]
    topic_prefix: String,
    /// List the run's topics at the end instead of deleting them
    #[arg(long)]
    keep_topics: bool,
    /// Print what was found in the cluster and what is planned, and create nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    access: AccessArguments,
    #[command(flatten)]
    live: LiveArguments,
    #[command(flatten)]
    need: NeedFlags,
    #[command(flatten)]
    topic: TopicFlags,
    /// Total time, 10s to 2h. With --need max the default is 10m
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = survey::budget)]
    #[arg(default_value_if("need", "max", survey::SEARCH_BUDGET))]
    budget: Duration,
    /// The most that all replicas together may write [default: 250GB]
    #[arg(long, value_name = "SIZE", value_parser = flags::size)]
    max_write: Option<u64>,
    /// Threads that the producers share; without --producers, each is one producer [default: by the cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    driver_threads: Option<u8>,
}

fn topic_prefix(text: &str) -> Result<String, String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if text.len() <= PREFIX_LENGTH_MAX && text.chars().all(is_legal) {
        return Ok(text.to_owned());
    }
    Err(format!("must be at most {PREFIX_LENGTH_MAX} letters, digits, '.', '_' or '-'"))
}

/// A list in which no server resolves is a usage error.
fn check_resolvable(servers: &str) -> Result<(), Failure> {
    let errors = servers.split(',').map(|server| server.to_socket_addrs().err());
    match errors.collect::<Option<Vec<_>>>().as_deref() {
        Some([error, ..]) => {
            Err(Failure::unusable(format!("--bootstrap {servers}: must be HOST:PORT ({error})")))
        }
        _ => Ok(()),
    }
}

/// `ackmark drive`
pub fn run(arguments: &DriveArguments) -> Result<Exit, Failure> {
    let topics = RunTopics::new(&arguments.topic_prefix);
    let abandoned = topics.clone();
    let stop = signals::stop_flag_with(move || {
        for name in abandoned.names() {
            super::say(&not_deleted(&name, "interrupted twice"));
        }
    })?;
    let command = DriveCommand { arguments, topics, stop };
    match &arguments.workload {
        Some(file) => command.run_workload(file),
        None => command.judge(),
    }
}

struct DriveCommand<'a> {
    arguments: &'a DriveArguments,
    topics: RunTopics,
    stop: Arc<AtomicBool>,
}

impl DriveCommand<'_> {
    fn judge(&self) -> Result<Exit, Failure> {
        let DriveArguments { out, budget, access, topic, dry_run, .. } = self.arguments;
        topic.check().map_err(Failure::unusable)?;
        let mut inherited =
            Inherited { threads: self.arguments.driver_threads, ..Inherited::default() };
        let (servers, access) = access
            .resolve_taking(&producer_file::keys(), &mut inherited.properties)
            .map_err(Failure::unusable)?;
        let options = self.verdict_options(inherited)?;
        let need = options
            .need
            .as_ref()
            .ok_or_else(|| Failure::unusable("name a WORKLOAD, or --need".to_owned()))?;
        check_resolvable(&servers)?;
        self.prepare_out(stored::NAME)?;
        let target = self.read(servers, access)?;
        // A search chooses the length of each run later.
        let length = (*budget, options.goal.map(|_| 1.0));
        let (verdict, plan) = target.plan_verdict(topic, need, &options, length)?;
        let time = time::folder_name(SystemTime::now());
        let Some(plan) = plan else {
            let outcome = verdict.finish(None);
            if *dry_run {
                let reason = outcome.survey.foregone_reason().unwrap_or_default();
                self.tell([format!("The load would not be run: {reason}.")])?;
                return Ok(Exit::Done);
            }
            target.found.unreachable.iter().for_each(|(_, error)| super::say(&error.to_string()));
            return survey::conclude(
                outcome,
                out,
                &time,
                *budget,
                self.stop.load(Ordering::Relaxed),
            );
        };
        if let Some(goal) = options.goal {
            return self.search(&target, (need, goal, &options), (&verdict, &plan));
        }
        self.drive(&target, plan, |result| {
            let is_interrupted = result.is_interrupted();
            survey::conclude(verdict.finish(Some(result)), out, &time, *budget, is_interrupted)
        })
    }

    /// The brokers are not the run's, so only the producers can be set.
    fn verdict_options(&self, inherited: Inherited) -> Result<Options, Failure> {
        let DriveArguments { overrides, need, max_write, driver_threads, .. } = self.arguments;
        let setting = |text: String| match flags::setting(&text) {
            Ok(pair)
                if settings::is_of_load(&pair.0) && !settings::OF_KAFKA.contains(&&*pair.0) =>
            {
                Ok(pair)
            }
            _ => Err(Failure::unusable(format!(
                "--set {text}: with --need, must set a key of the producers, such as in_flight_max=1 or partitioner=key-random"
            ))),
        };
        let typed = overrides.set.iter().map(|set| format!("{}={}", set.key, set.value));
        let settings = typed.map(setting).collect::<Result<_, _>>()?;
        Ok(Options {
            write_bytes_max: *max_write,
            sizes: Sizes { shards: None, driver_threads: *driver_threads },
            ..need.options(System::Existing, settings, inherited)?
        })
    }

    fn run_workload(&self, file: &Path) -> Result<Exit, Failure> {
        let arguments = self.arguments;
        let workload = arguments.overrides.read(file)?.0.for_running_cluster();
        let (servers, access) = arguments.access.resolve().map_err(Failure::unusable)?;
        check_resolvable(&servers)?;
        self.prepare_out(&workload.name)?;
        subject::check_external(&workload, &servers).map_err(|error| Failure::usage(&error))?;
        if workload.cluster.presets() != [Preset::Default] {
            return Err(Failure::unusable(format!(
                "preset: must be \"default\", since the cluster at {servers} was started elsewhere; \
             a preset needs `ackmark run`"
            )));
        }
        if workload.has_distance() {
            return Err(Failure::unusable(format!(
                "zone_rtt and controller_rtt: must be 0, since the cluster at {servers} was started \
             elsewhere; emulated distance needs `ackmark run`"
            )));
        }
        let target = self.read(servers, access)?;
        let plan = target.plan_workload(workload)?;
        let time = time::folder_name(SystemTime::now());
        self.drive(&target, plan, |result| super::run::finish(&arguments.out, &time, &result))
    }

    fn prepare_out(&self, name: &str) -> Result<(), Failure> {
        if self.arguments.dry_run {
            super::directories::check_out(&self.arguments.out, name)
        } else {
            super::directories::prepare_out(&self.arguments.out, name)
        }
    }

    /// These lines are the output of a dry run, and messages in any other.
    fn tell(&self, lines: impl IntoIterator<Item = String>) -> Result<(), Failure> {
        for line in lines {
            if self.arguments.dry_run {
                super::print(&format!("{line}\n"))?;
            } else {
                super::say(&line);
            }
        }
        Ok(())
    }

    fn read(&self, servers: String, access: Access) -> Result<Target, Failure> {
        let target = Target::read(servers, access, &self.topics)?;
        self.tell(briefing::warnings(&target.found, &target.cluster, self.topics.prefix()))?;
        if self.arguments.dry_run {
            self.tell(briefing::inventory(&target.found))?;
        }
        Ok(target)
    }

    /// States the plan, or refuses it if it does not fit.
    fn announce(&self, plan: &Plan) -> Result<(), Failure> {
        if self.arguments.dry_run {
            self.tell(briefing::details(plan))?;
        }
        if let Some(shortage) = space::shortage(&plan.volumes) {
            let sizes = if plan.unbroken.is_some() {
                "--budget, --max-write or --need"
            } else {
                "load.duration, load.repeats or matrix.rate"
            };
            return Err(Failure::unusable(format!("{shortage}: make room, or lower {sizes}")));
        }
        self.tell(
            plan.announcement.iter().chain(&plan.topic_notes).chain(&plan.workload.notes).cloned(),
        )
    }

    /// Runs `plan`, passes its result to `finish`, and deletes the topics whatever happened.
    fn drive(
        &self,
        target: &Target,
        plan: Plan,
        finish: impl FnOnce(RunResult) -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        let DriveCommand { arguments, topics, stop } = self;
        self.announce(&plan)?;
        if arguments.dry_run {
            return plan
                .external
                .refusal()
                .map_or(Ok(Exit::Done), |error| Err(Failure::failed(&error)));
        }
        let Target { access, run_id, found, .. } = target;
        super::say(&format!("topics of this run are named {}*-{run_id}", topics.prefix()));
        let guard = SpaceGuard::start(access, &found.brokers, &plan.volumes, Arc::clone(stop))
            .map_err(|error| Failure::failed(&error))?;
        let mut outcome = self.load(target, plan, run_id.clone(), guard.limit());
        if let (Some(reason), Ok(result)) = (guard.finish(), &mut outcome)
            && result.is_interrupted()
        {
            super::say(&format!("ackmark: {reason}"));
            explain_stop(result, &reason);
        }
        // Stored first: the clean-up may be slow, or be interrupted.
        let exit = outcome.and_then(finish);
        self.clean_up(target);
        exit
    }

    fn load(
        &self,
        target: &Target,
        plan: Plan,
        run_id: String,
        limit: Arc<WriteLimit>,
    ) -> Result<RunResult, Failure> {
        let Plan { workload, unbroken, external, .. } = plan;
        let external = external.with_write_limit(limit);
        let live = self.arguments.live.start(&workload)?;
        let subject = Subject::External(target.found.bootstrap, target.access.clone());
        let settings = Settings { workload, subject, run_id };
        let outcome =
            run::run_on(&settings, Some(&external), unbroken, &self.stop, &mut live.progress());
        if let Err(RunError::Driver(error)) = &outcome
            && let Some(topic) = error.uncreated_topic()
        {
            self.topics.forget(topic);
        }
        outcome.map_err(super::run::failure)
    }

    fn clean_up(&self, target: &Target) {
        if self.arguments.keep_topics {
            self.topics.names().iter().for_each(|name| super::say(&format!("kept topic {name}")));
        } else {
            delete(&self.topics, &target.access, &target.servers());
        }
    }
}

/// Gives `reason` wherever `result` says that the user interrupted it.
fn explain_stop(result: &mut RunResult, reason: &str) {
    let mut reasons = vec![&mut result.status_reason];
    for cell in &mut result.cells {
        reasons.push(&mut cell.status_reason);
        reasons.extend(cell.repeats.iter_mut().map(|repeat| &mut repeat.status_reason));
    }
    for text in reasons.into_iter().flatten() {
        *text = text.replace(INTERRUPTED, reason);
    }
}

fn delete(topics: &RunTopics, access: &Access, servers: &str) {
    let cleanup = topics.delete(access, servers);
    match cleanup.deleted {
        0 => {}
        1 => super::say("deleted 1 topic"),
        count => super::say(&format!("deleted {count} topics")),
    }
    cleanup.left.iter().for_each(|(name, reason)| super::say(&not_deleted(name, reason)));
}

fn not_deleted(topic: &str, reason: &str) -> String {
    format!("ackmark: topic {topic} was not deleted: {reason}")
}
