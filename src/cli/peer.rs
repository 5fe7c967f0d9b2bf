//! `ackmark peer`: runs a local Apache Kafka cluster in the foreground.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use clap::Args;

use crate::config::workload::input::Input;
use crate::config::workload::overrides::Override;
use crate::harness::deployment::embedded::{Cluster, Plan};
use crate::harness::deployment::kafka::Jars;
use crate::harness::deployment::member::Member;
use crate::harness::runner::subject::RunFolder;

use super::exit::{Exit, Failure};
use super::signals;

/// The interval between checks whether a node has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The workload that configures the cluster. Naming the system has the settings checked against
/// Kafka, and would size the heap to the host, so the heap is set too.
const SETTINGS: &str =
    "name = 'peer'\nmatrix.system = 'kafka'\ncluster.kafka_heap_bytes = '256MiB'";

/// Run a local Apache Kafka cluster until Ctrl-C: a controller and three brokers, with eligible
/// leader replicas
///
/// The cluster's data is deleted on exit. Needs Java 17 or newer, and `ackmark fetch-kafka` first.
#[derive(Debug, Args)]
pub struct PeerArguments {
    /// Directory for the nodes' data
    #[arg(long, value_name = "DIR", default_value = ".")]
    data: PathBuf,
    /// Directory of Apache Kafka's jars and their dependencies
    #[arg(long, value_name = "DIR", default_value = "target/kafka")]
    kafka: PathBuf,
    /// Set a key of a workload's cluster table, such as kafka_heap_bytes=2GiB; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = cluster_key)]
    set: Vec<Override>,
}

/// Parses `KEY=VALUE` as a key of the cluster table, which is the only one that Kafka's nodes read.
fn cluster_key(text: &str) -> Result<Override, &'static str> {
    format!("cluster.{}", text.strip_prefix("cluster.").unwrap_or(text)).parse()
}

/// Runs `ackmark peer`.
pub fn run(arguments: &PeerArguments) -> Result<Exit, Failure> {
    let data = super::directories::prepare_data("--data", &arguments.data)?;
    let stop = signals::stop_flag()?;
    let settings = Input::of_text("peer", SETTINGS).read(&arguments.set);
    let (workload, _) = settings.map_err(|error| Failure::usage(&error))?;
    let jars = super::fetch_kafka::jars(&arguments.kafka)?;
    let id = uuid::Uuid::new_v4().to_string();
    let folder = RunFolder::create(&data, &id).map_err(|error| Failure::usage(&error))?;
    let plan = Plan {
        kafka: Some(&jars),
        ..Plan::plain(&workload, Path::new(""), folder.path().join("kafka"))
    };
    let mut cluster = Cluster::start(&plan, 1).map_err(|error| Failure::failed(&error))?;
    super::print(&list(&cluster, &jars))?;
    let mut outcome = Ok(());
    while outcome.is_ok() && !stop.load(Ordering::Relaxed) {
        thread::sleep(POLL_INTERVAL);
        outcome = cluster.check_running();
    }
    let complaints: Vec<String> = cluster.stop().iter().map(ToString::to_string).collect();
    outcome.map_err(|error| Failure::failed(&error))?;
    if complaints.is_empty() {
        return Ok(Exit::Done);
    }
    Err(Failure::invalid(complaints.join("\n")))
}

fn list(cluster: &Cluster, jars: &Jars) -> String {
    let line = |node: &Member| {
        let (address, pid) = (node.address()?, node.pid()?);
        Some(format!("{:<15}{:<22}pid {pid}\n", node.name(), address.to_string()))
    };
    let nodes: String =
        cluster.controllers().iter().chain(cluster.brokers()).filter_map(line).collect();
    let (version, bootstrap) = (jars.version(), cluster.bootstrap());
    format!("{nodes}ready: --bootstrap {bootstrap}; Apache Kafka {version}; Ctrl-C ends it\n")
}
