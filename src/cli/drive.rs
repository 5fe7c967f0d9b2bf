//! `ackmark drive`: the load alone, against a cluster that runs elsewhere.

use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;

use crate::client::access::Access;
use crate::client::blocking::Client;
use crate::client::run_topics::RunTopics;
use crate::config::workload::Preset;
use crate::results::{folder, time};
use crate::scenario::run::{self, RunError, Settings};
use crate::scenario::subject::{self, Subject};

use super::access::AccessArguments;
use super::exit::{Exit, Failure};
use super::live::LiveArguments;
use super::signals;
use super::workloads::Overrides;

/// How long each address of the bootstrap broker may take to be connected to.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Leaves room for the rest of a name within Kafka's 249 characters.
const PREFIX_LENGTH_MAX: usize = 150;

/// Run a workload against an existing Kafka or ackmark cluster
///
/// The workload must name one engine and one durability mode: those ackmark's brokers run with.
/// Kafka's topics get the mode as flush.messages and flush.ms.
/// Every cell gets a new topic. These topics are deleted when the run ends or is interrupted.
#[derive(Debug, Args)]
pub struct DriveArguments {
    /// A workload file, a shipped workload or omb:FILE.yaml; no nodes are started
    #[arg(value_name = "WORKLOAD")]
    workload: PathBuf,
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
    #[command(flatten)]
    access: AccessArguments,
    #[command(flatten)]
    live: LiveArguments,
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
    let workload = arguments.overrides.read(&arguments.workload)?.0.for_running_cluster();
    let (servers, access) = arguments.access.resolve().map_err(Failure::unusable)?;
    check_resolvable(&servers)?;
    folder::prepare(&arguments.out, &workload.name).map_err(|error| Failure::usage(&error))?;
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
    let (bootstrap, brokers) = Client::bootstrap(&access, &servers, CONNECT_TIMEOUT)
        .and_then(|mut client| Ok((client.peer(), client.broker_addresses()?)))
        .map_err(|error| Failure::failed(&error))?;
    workload.notes.iter().for_each(|note| super::say(note));
    let run_id = uuid::Uuid::new_v4().to_string();
    super::say(&format!("topics of this run are named {}*-{run_id}", topics.prefix()));
    let live = arguments.live.start(&workload)?;
    let started = SystemTime::now();
    let subject = Subject::External(bootstrap, access.clone());
    let settings = Settings { workload, subject, run_id };
    let outcome = run::run_with_topics(&settings, &topics, &stop, &mut live.progress());
    drop(live);
    if let Err(RunError::Driver(error)) = &outcome
        && let Some(topic) = error.uncreated_topic()
    {
        topics.forget(topic);
    }
    // Stored first: the clean-up may be slow, or be interrupted.
    let exit = outcome.map_err(super::run::failure).and_then(|result| {
        super::run::finish(&arguments.out, &time::folder_name(started), &result)
    });
    if arguments.keep_topics {
        topics.names().iter().for_each(|name| super::say(&format!("kept topic {name}")));
    } else {
        let mut servers = vec![bootstrap.to_string()];
        servers.extend(brokers.into_iter().filter(|broker| *broker != bootstrap.to_string()));
        delete(&topics, &access, &servers.join(","));
    }
    exit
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
