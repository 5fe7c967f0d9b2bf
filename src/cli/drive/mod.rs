//! `ackmark drive`: sends a load to a cluster that is already running. [`crate::studies::drive`]
//! plans, runs and monitors the load.

mod help;
mod sharing;
mod topic;

use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;

use crate::analysis::results::schema::RunResult;
use crate::analysis::results::time;
use crate::config::workload::{Preset, SECURITY_PROTOCOL, Workload};
use crate::harness::live::Live;
use crate::harness::runner::subject;
use crate::load::client::access::Access;
use crate::load::client::run_topics::RunTopics;
use crate::studies::drive::real::{Conduct, RealCluster};
use crate::studies::drive::search::ClusterSearch;
use crate::studies::drive::shares::Share;
use crate::studies::drive::shares::timetable::{self, Timetable};
use crate::studies::drive::target::{Plan, Prepared, Target};
use crate::studies::drive::workload::{self, Limits};
use crate::studies::drive::{DriveError, Question, Remote, briefing, verdict};
use crate::studies::shared::capacity::End;
use crate::studies::shared::need::Need;
use crate::studies::shared::plan::Sizes;
use crate::studies::shared::request::{Options, SurveyRun};
use crate::studies::shared::system::System;
use crate::studies::shared::{settings, stored};

use self::sharing::ShareFlags;
use self::topic::TopicFlags;
use super::connection::AccessArguments;
use super::exit::{Exit, Failure};
use super::heartbeat::Heartbeat;
use super::live::LiveArguments;
use super::survey::flags::{self, NeedFlags};
use super::survey::producer_file;
use super::survey::producers::Inherited;
use super::waive::WaiveFlag;
use super::workloads::Overrides;
use super::{signals, survey};

/// The longest that a `--share` process waits for its agreed start time without first checking its
/// flags against the cluster. Before a longer wait it checks them, so that mistakes are reported at
/// once.
const WAIT_WITHOUT_CHECK_MAX: Duration = Duration::from_secs(5);

/// Test whether a running Kafka cluster sustains a load (--need), or run a workload against it
///
/// With --need, the load goes to one topic, and the verdict follows the rules of `ackmark survey`.
///
/// A workload must name exactly one engine and one durability mode. For ackmark's brokers, name
/// those that they run with. On Apache Kafka, the mode is applied through the topic's
/// flush.messages and flush.ms. Each cell of the workload gets a new topic.
///
/// The topics that a run creates are deleted when it ends or is interrupted. A run uses at most
/// half of the free disk space that the brokers report, and needs --max-write if they report none.
/// It stops at the first sign of harm to the cluster's other clients.
#[derive(Debug, Args)]
#[command(mut_arg("durability", help::durability), mut_arg("partitions", help::partitions))]
pub struct DriveArguments {
    /// A workload file, a shipped workload or omb:FILE.yaml (OpenMessaging Benchmark); no nodes are
    /// started
    #[arg(value_name = "WORKLOAD", required_unless_present = "need")]
    #[arg(conflicts_with_all = ["NeedFlags", "ProducerFlags", "TopicFlags", "ShareFlags", "budget", "driver_threads"])]
    workload: Option<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    waive: WaiveFlag,
    /// Directory for results, stored as OUT/NAME/TIME
    #[arg(long, value_name = "DIR", default_value = "results")]
    out: PathBuf,
    /// Prefix of the names of the topics that the run creates
    #[arg(long, value_name = "PREFIX", default_value = "ackmark-", value_parser = topic::prefix)]
    topic_prefix: String,
    /// A setting of the topics that the run creates, such as retention.ms=86400000; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = topic::setting)]
    topic_config: Vec<(String, String)>,
    /// Keep the topics that the run creates, and list them at the end, instead of deleting them
    #[arg(long)]
    keep_topics: bool,
    /// Declare that the cluster has no other clients. The load then continues even if the cluster
    /// stops accepting connections, falls behind in replication or throttles the load
    #[arg(long)]
    not_in_use: bool,
    /// Print the cluster's details and the plan, without creating or writing anything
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
    /// Time limit for a verdict or a search, 10s to 2h. With --need max the default is 10m
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = survey::budget)]
    #[arg(default_value_if("need", "max", survey::SEARCH_BUDGET))]
    budget: Duration,
    /// Limit on the bytes that all replicas together write, such as 50GB. Required if the
    /// brokers' free space, or with --mix-records the topic's retention, cannot be read [default:
    /// 250GB]
    #[arg(long, value_name = "SIZE", value_parser = flags::size)]
    max_write: Option<u64>,
    /// Number of load generator threads, which the producers share; without --producers, each
    /// thread is one producer. Without this flag, the load gets as many of the usable cores as its
    /// rate and codec need [default: by the cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    driver_threads: Option<u8>,
    #[command(flatten)]
    sharing: ShareFlags,
}

/// Fails with a usage error if none of the comma-separated `servers` resolves to an address.
fn check_resolvable(servers: &str) -> Result<(), Failure> {
    let errors = servers.split(',').map(|server| server.to_socket_addrs().err());
    match errors.collect::<Option<Vec<_>>>().as_deref() {
        Some([error, ..]) => {
            Err(Failure::unusable(format!("--bootstrap {servers}: must be HOST:PORT ({error})")))
        }
        _ => Ok(()),
    }
}

/// Runs `ackmark drive`.
pub fn run(mut arguments: DriveArguments) -> Result<Exit, Failure> {
    arguments.out = super::directories::for_results(&arguments.out)?;
    let arguments = &arguments;
    let topics = RunTopics::new(&arguments.topic_prefix);
    let abandoned = topics.clone();
    let stop = signals::stop_flag_with(move || {
        for name in abandoned.names() {
            super::say(&not_deleted(&name, "interrupted twice"));
        }
    })?;
    let _heartbeat = (!arguments.dry_run).then(Heartbeat::start).transpose()?;
    let start = if arguments.workload.is_some() { Live::start } else { Live::start_for_verdict };
    let show = |workload: &Workload| {
        arguments.live.start_with(workload, start).map_err(|failure| match failure.exit {
            Exit::Usage => DriveError::Unusable(failure.message),
            _ => DriveError::Failed(failure.message),
        })
    };
    let share = arguments.sharing.share();
    if share.is_some() && arguments.need.is_search() {
        return Err(Failure::unusable(
            "--need max: must be a fixed rate with --share, since a capacity search runs on one \
             machine"
                .to_owned(),
        ));
    }
    let now = SystemTime::now();
    let conduct = Conduct {
        choice: arguments.topic.choice(&arguments.topic_config).map_err(Failure::unusable)?,
        topics,
        keeps_topics: arguments.keep_topics,
        is_in_use: !arguments.not_in_use,
        timetable: share.map(|share| Timetable::new(share, now)),
        stop,
        say: &super::say,
        show: &show,
    };
    let time = share.map_or_else(|| time::folder_name(now), Share::folder_name);
    let command = DriveCommand { arguments, conduct, time };
    match &arguments.workload {
        Some(file) => command.run_workload(file),
        None => command.judge(),
    }
}

struct DriveCommand<'a> {
    arguments: &'a DriveArguments,
    conduct: Conduct<'a>,
    /// The `TIME` part of the results' folder, `OUT/NAME/TIME`.
    time: String,
}

impl DriveCommand<'_> {
    fn judge(&self) -> Result<Exit, Failure> {
        let DriveArguments { budget, access, topic, dry_run, .. } = self.arguments;
        let replication = topic.replication(&self.conduct.choice).map_err(Failure::unusable)?;
        let mut inherited = Inherited {
            threads: self.arguments.driver_threads,
            waivers: self.arguments.waive.names.clone(),
            ..Inherited::default()
        };
        let (servers, access) = access
            .resolve_taking(
                producer_file::affects_load,
                self.arguments.need.client_of_command_config(),
                &mut inherited.properties,
            )
            .map_err(Failure::unusable)?;
        let options = &self.verdict_options(inherited)?;
        let need = options
            .need
            .as_ref()
            .ok_or_else(|| Failure::unusable("name a WORKLOAD, or --need".to_owned()))?;
        topic::check_need(&self.conduct.choice, need).map_err(Failure::unusable)?;
        check_resolvable(&servers)?;
        self.prepare_out(stored::NAME)?;
        // The dry run of a capacity search shows the clients that its highest load, `--up-to`,
        // would use.
        let shown = options.goal.and_then(|goal| goal.up_to_bytes_per_s).filter(|_| *dry_run);
        let need = &Need { bytes_per_s: shown.unwrap_or(need.bytes_per_s), ..need.clone() };
        let question = Question { need, options, replication, budget: *budget };
        if let Some(times) = self.conduct.timetable {
            times.share.check(need).map_err(Failure::unusable)?;
            if self.conduct.choice.given().is_none() {
                times.share.check_keys(&options.settings).map_err(Failure::unusable)?;
            }
            self.tell([briefing::share(times.share, need)])?;
            if !dry_run {
                self.await_turn(times, &servers, &access, &question)?;
            }
        }
        self.on_cluster(servers, access, |cluster, target| {
            let client_id = need.setup.producers.client_id.as_deref();
            self.tell(briefing::quotas(target, client_id, *dry_run))?;
            let (planned, plan) = match target.prepare(&question).map_err(failure)? {
                Prepared::Known(known) => return self.without_load(cluster, *known),
                Prepared::Planned(planned) => *planned,
            };
            if options.goal.is_some() {
                return self.search(
                    cluster,
                    ClusterSearch::new(target, &question, &planned, &plan),
                    &plan,
                );
            }
            self.announce(cluster, &plan)?;
            if *dry_run {
                return end_dry_run(&plan);
            }
            let measured = verdict::run(target, planned, plan).map_err(failure)?;
            let is_interrupted = measured.survey.results.iter().any(RunResult::is_interrupted);
            self.conclude(measured, is_interrupted)
        })
    }

    /// Waits until the time at which this `--share` process is due to begin, with no topic created
    /// and no connection open. Before a long wait, the plan is checked against the cluster, so that
    /// a wrong login or topic is reported early.
    fn await_turn(
        &self,
        times: Timetable,
        servers: &str,
        access: &Access,
        question: &Question<'_>,
    ) -> Result<(), Failure> {
        if times.turn_at > SystemTime::now() + WAIT_WITHOUT_CHECK_MAX {
            let cluster = self.read_cluster(servers, access.clone())?;
            let target = self.target(&cluster, servers.to_owned(), true);
            match target.prepare(question).map_err(failure)? {
                Prepared::Planned(planned) => planned.1.check_space().map_err(failure)?,
                Prepared::Known(known) => self.tell([would_not_run(&known)])?,
            }
        }
        if timetable::wait_until(times.turn_at, &self.conduct.stop) {
            return Ok(());
        }
        let message = "interrupted before --start-at; nothing was sent".to_owned();
        Err(Failure { exit: Exit::Interrupted, message })
    }

    fn without_load(&self, cluster: &RealCluster<'_>, known: SurveyRun) -> Result<Exit, Failure> {
        if self.arguments.dry_run {
            self.tell([would_not_run(&known)])?;
            return Ok(Exit::Done);
        }
        self.tell(cluster.found().unreachable.iter().map(|(_, error)| error.to_string()))?;
        self.conclude(known, cluster.halted() == Some(End::Interrupt))
    }

    fn search(
        &self,
        cluster: &RealCluster<'_>,
        mut search: ClusterSearch<'_>,
        plan: &Plan,
    ) -> Result<Exit, Failure> {
        if self.arguments.dry_run {
            self.tell(search.details(plan))?;
        }
        self.tell([search.announcement()])?;
        self.tell(plan.topic_notes.clone())?;
        if self.arguments.dry_run {
            return end_dry_run(plan);
        }
        let found = search.find(&super::say);
        let is_interrupted = cluster.halted() == Some(End::Interrupt);
        let exit = match found {
            Some(measured) => self.conclude(measured, is_interrupted),
            None => Err(survey::nothing_measured(self.arguments.budget, is_interrupted)),
        };
        search.error.map_or(exit, |error| Err(failure(error)))
    }

    fn conclude(&self, measured: SurveyRun, is_interrupted: bool) -> Result<Exit, Failure> {
        survey::conclude(
            measured,
            &self.arguments.out,
            &self.time,
            self.arguments.budget,
            is_interrupted,
        )
    }

    /// Returns the options for testing the load of `--need`. `--set` may change only the producers,
    /// since the run does not start the brokers.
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
        let mut workload = arguments.overrides.read(file)?.0.for_running_cluster();
        workload.differences.waive(&arguments.waive.names);
        topic::check_workload(&self.conduct.choice, &workload).map_err(Failure::unusable)?;
        let (servers, access) = arguments.access.resolve().map_err(Failure::unusable)?;
        if access.tls.is_some() {
            workload.differences.withdraw(SECURITY_PROTOCOL);
        }
        workload.differences.admit().map_err(|refusal| Failure::usage(&refusal))?;
        check_resolvable(&servers)?;
        self.prepare_out(&workload.name)?;
        subject::check_external(&workload, &servers).map_err(|error| Failure::usage(&error))?;
        if workload.matrix.presets != [Preset::Default] {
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
        self.on_cluster(servers, access, |cluster, target| {
            let client_id = Some(workload.load.client_id.as_str()).filter(|id| !id.is_empty());
            self.tell(briefing::quotas(target, client_id, arguments.dry_run))?;
            let limits =
                Limits { max_write: arguments.max_write, is_in_use: self.conduct.is_in_use };
            let plan = workload::plan(target, workload, limits).map_err(failure)?;
            self.announce(cluster, &plan)?;
            if arguments.dry_run {
                return end_dry_run(&plan);
            }
            let (result, stop) = workload::run(target, plan).map_err(failure)?;
            let exit = super::run::finish(&arguments.out, &self.time, &result);
            stop.iter().for_each(|message| super::say(&format!("ackmark: {message}")));
            exit
        })
    }

    fn prepare_out(&self, name: &str) -> Result<(), Failure> {
        if self.arguments.dry_run {
            super::directories::check_out(&self.arguments.out, name)
        } else {
            super::directories::prepare_out(&self.arguments.out, name)
        }
    }

    /// Prints `lines` on standard output in a dry run, whose output they are, and otherwise on
    /// standard error.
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

    fn read_cluster(&self, servers: &str, access: Access) -> Result<RealCluster<'_>, Failure> {
        RealCluster::read(servers, access, self.conduct.clone())
            .map_err(|error| Failure::failed(&error))
    }

    fn target<'a>(&self, cluster: &'a dyn Remote, servers: String, is_dry_run: bool) -> Target<'a> {
        Target::new(cluster, servers, self.conduct.choice.clone(), is_dry_run)
            .for_share(self.conduct.share())
    }

    /// Reads the cluster's metadata, calls `work`, and then cleans up the run's topics, even if
    /// `work` failed. `work` must store its result itself, because the clean-up may be slow or
    /// interrupted.
    fn on_cluster(
        &self,
        servers: String,
        access: Access,
        work: impl FnOnce(&RealCluster<'_>, &Target<'_>) -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        let cluster = self.read_cluster(&servers, access)?;
        let target = self.target(&cluster, servers, self.arguments.dry_run);
        self.tell(briefing::warnings(&target, self.conduct.topics.prefix()))?;
        if self.arguments.dry_run {
            self.tell(briefing::inventory(cluster.found()))?;
        }
        let exit = work(&cluster, &target);
        cluster.lack_of_space().iter().for_each(|reason| super::say(&format!("ackmark: {reason}")));
        self.clean_up(&cluster);
        exit
    }

    /// Prints the plan, or fails if the brokers have too little free space for it.
    fn announce(&self, cluster: &RealCluster<'_>, plan: &Plan) -> Result<(), Failure> {
        if self.arguments.dry_run {
            self.tell(briefing::details(plan, 1.0))?;
        }
        plan.check_space().map_err(failure)?;
        self.tell(
            plan.announcement
                .iter()
                .chain(&plan.topic_notes)
                .cloned()
                .chain(plan.workload.notes.iter().map(ToString::to_string)),
        )?;
        if !self.arguments.dry_run && self.conduct.choice.given().is_none() {
            let prefix = self.conduct.topics.prefix();
            super::say(&format!("topics of this run are named {prefix}*-{}", cluster.run_id));
        }
        Ok(())
    }

    fn clean_up(&self, cluster: &RealCluster<'_>) {
        let topics = &self.conduct.topics;
        if self.arguments.keep_topics {
            return topics
                .names()
                .iter()
                .for_each(|name| super::say(&format!("kept topic {name}")));
        }
        let cleanup = topics.delete(cluster, &super::say);
        match cleanup.deleted {
            0 => {}
            1 => super::say("deleted 1 topic"),
            count => super::say(&format!("deleted {count} topics")),
        }
        cleanup.left.iter().for_each(|(name, reason)| super::say(&not_deleted(name, reason)));
    }
}

fn would_not_run(known: &SurveyRun) -> String {
    format!("The load would not be run: {}.", known.survey.foregone_reason().unwrap_or_default())
}

fn end_dry_run(plan: &Plan) -> Result<Exit, Failure> {
    plan.external.refusal().map_or(Ok(Exit::Done), |error| Err(Failure::failed(&error)))
}

fn failure(error: DriveError) -> Failure {
    match error {
        DriveError::Survey(error) => survey::failure(error),
        DriveError::Run(error) => super::run::failure(error),
        DriveError::Unusable(_) => Failure::usage(&error),
        DriveError::Client(_) | DriveError::Failed(_) => Failure::failed(&error),
    }
}

fn not_deleted(topic: &str, reason: &str) -> String {
    format!("ackmark: topic {topic} was not deleted: {reason}")
}
