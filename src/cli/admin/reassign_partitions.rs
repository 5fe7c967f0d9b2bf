//! `ackmark reassign-partitions`: starts, cancels or lists reassignments of a partition's replicas.

use clap::{ArgGroup, Args};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest, TopicName,
};
use serde::Serialize;

use super::{AdminError, ClusterArguments, table};
use crate::cli::exit::{Exit, Failure};
use crate::kafka::wire::ApiKey;
use crate::load::client::blocking::{Client, accepted};

/// The version of the requests that alter and list reassignments.
const VERSION: i16 = 0;

/// Move a partition's replicas to other brokers
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(after_help = "The old replicas are removed once the new ones are in the ISR.")]
pub struct ReassignPartitionsArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Start a reassignment to the brokers with these ids, the preferred leader first, such as
    /// 2,3,4
    #[arg(long, value_name = "BROKERS", group = "action", value_parser = replicas)]
    replicas: Option<Replicas>,
    /// Cancel a reassignment and restore the old replicas
    #[arg(long, group = "action")]
    cancel: bool,
    /// Show the reassignments in progress
    #[arg(long, group = "action", conflicts_with_all = ["topic", "partition"])]
    list: bool,
    /// Topic of the partition to reassign
    #[arg(long, value_name = "NAME", required_unless_present = "list")]
    topic: Option<String>,
    /// Index of the partition within its topic
    #[arg(long, value_name = "NUMBER", required_unless_present = "list")]
    partition: Option<i32>,
}

#[derive(Clone, Debug)]
struct Replicas(Vec<i32>);

/// Parses broker ids that are separated by commas, or by colons as in `topics
/// --replica-assignment`. A mix of both is refused, because it would describe several partitions.
fn replicas(text: &str) -> Result<Replicas, String> {
    let separator = if text.contains(':') { ':' } else { ',' };
    let ids = text.split(separator).map(|id| id.trim().parse().ok().filter(|&id: &i32| id >= 0));
    let ids: Option<Vec<i32>> = ids.collect();
    ids.map(Replicas).ok_or_else(|| "must be one partition's broker ids, such as 2,3,4".to_owned())
}

#[derive(Debug, Serialize)]
struct Requested<'a> {
    action: &'static str,
    topic: &'a str,
    partition: i32,
    replicas: Option<&'a [i32]>,
}

#[derive(Debug, Serialize)]
struct Listed {
    reassignments: Vec<Reassignment>,
}

#[derive(Debug, Serialize)]
struct Reassignment {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
}

/// Runs `ackmark reassign-partitions`.
pub fn run(arguments: &ReassignPartitionsArguments) -> Result<Exit, Failure> {
    crate::cli::print(&answer(arguments)?)?;
    Ok(Exit::Done)
}

fn answer(arguments: &ReassignPartitionsArguments) -> Result<String, AdminError> {
    let cluster = &arguments.cluster;
    let mut client = cluster.connect()?;
    let (Some(topic), Some(partition)) = (arguments.topic.as_deref(), arguments.partition) else {
        return Ok(cluster.render(&list(&mut client)?, render));
    };
    let replicas = arguments.replicas.as_ref().map(|replicas| replicas.0.as_slice());
    let action = if arguments.cancel { "cancel" } else { "reassign" };
    let requested = Requested { action, topic, partition, replicas };
    alter(&mut client, &requested)?;
    Ok(cluster.render(&requested, |_| match replicas {
        Some(ids) => format!("started to reassign {topic}-{partition} to {}\n", table::ids(ids)),
        None => format!("cancelled the reassignment of {topic}-{partition}\n"),
    }))
}

fn alter(client: &mut Client, requested: &Requested<'_>) -> Result<(), AdminError> {
    let &Requested { topic, partition, replicas, .. } = requested;
    let what = format!("reassignment of {topic}-{partition}");
    let partition = ReassignablePartition::default()
        .with_partition_index(partition)
        .with_replicas(replicas.map(|ids| ids.iter().copied().map(BrokerId).collect()));
    let topic = ReassignableTopic::default()
        .with_name(TopicName(topic.to_owned().into()))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = client.request(VERSION, request)?;
    accepted(&what, response.error_code, response.error_message.as_deref())?;
    let outcome = response.responses.iter().flat_map(|topic| &topic.partitions).next();
    let outcome = outcome.ok_or_else(|| client.unexpected(ApiKey::AlterPartitionReassignments))?;
    Ok(accepted(&what, outcome.error_code, outcome.error_message.as_deref())?)
}

fn list(client: &mut Client) -> Result<Listed, AdminError> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let response = client.request(VERSION, request)?;
    accepted("list reassignments", response.error_code, response.error_message.as_deref())?;
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let mut reassignments = Vec::new();
    for topic in &response.topics {
        reassignments.extend(topic.partitions.iter().map(|partition| Reassignment {
            topic: topic.name.to_string(),
            partition: partition.partition_index,
            replicas: ids(&partition.replicas),
            adding: ids(&partition.adding_replicas),
            removing: ids(&partition.removing_replicas),
        }));
    }
    Ok(Listed { reassignments })
}

fn render(listed: &Listed) -> String {
    if listed.reassignments.is_empty() {
        return "no reassignment is in progress\n".to_owned();
    }
    let rows = listed.reassignments.iter().map(|entry| {
        let ids = [&entry.replicas, &entry.adding, &entry.removing].map(|ids| table::ids(ids));
        [entry.topic.clone(), entry.partition.to_string()].into_iter().chain(ids).collect()
    });
    table::render(&["topic", "partition", "replicas", "adding", "removing"], rows)
}
