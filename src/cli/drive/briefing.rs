//! What `drive` says of a cluster and of its own plan before it writes.

use uuid::Uuid;
use uuid::fmt::Hyphenated;

use super::space::size;
use super::target::Plan;
use crate::analysis::report::numbers::latency;
use crate::analysis::results::culprit::broker_names;
use crate::harness::runner::subject;
use crate::load::client::inspection::Inspection;
use crate::survey::cluster::Cluster;

/// Further topics of other runs are only counted.
const LEFTOVERS_NAMED: usize = 3;

/// What every run says first, the most important at the top.
pub(super) fn warnings(found: &Inspection, cluster: &Cluster, prefix: &str) -> Vec<String> {
    let mut lines =
        Vec::from_iter(cluster.health().map(|text| format!("The cluster is degraded: {text}.")));
    let untold = found
        .brokers
        .iter()
        .filter_map(|broker| Some((broker.endpoint.id, broker.log_dirs.as_ref().err()?)));
    let (brokers, reasons): (Vec<i32>, Vec<&String>) = untold.unzip();
    if let Some(reason) = reasons.first() {
        lines.push(format!(
            "The free space of {} is unknown ({reason}), so it is neither checked nor watched. \
             Make sure that the run fits: Kafka halts on a full disk.",
            broker_names(&brokers)
        ));
    }
    match &found.topics {
        Some(topics) => lines.extend(leftovers(&topics.names, prefix)),
        None => lines
            .push("The cluster did not list its topics, so their health is unknown.".to_owned()),
    }
    lines
}

fn leftovers(topics: &[String], prefix: &str) -> Option<String> {
    let is_of_a_run = |name: &&str| {
        let end = name.get(name.len().saturating_sub(Hyphenated::LENGTH)..);
        name.starts_with(prefix) && end.is_some_and(|id| Uuid::try_parse(id).is_ok())
    };
    let mut names = Vec::from_iter(topics.iter().map(String::as_str).filter(is_of_a_run));
    names.sort_unstable();
    let (named, others) = names.split_at(names.len().min(LEFTOVERS_NAMED));
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!named.is_empty()).then(|| {
        format!(
            "Topics left by another run: {}{more}. Unless that run is still going, remove them with \
             `ackmark topics --delete --topic NAME`.",
            named.join(", ")
        )
    })
}

/// The brokers and the defaults, which a dry run lists.
pub(super) fn inventory(found: &Inspection) -> Vec<String> {
    let brokers = found.brokers.iter().map(|broker| {
        let endpoint = &broker.endpoint;
        let rack = endpoint.rack.as_ref().map(|rack| format!(" in rack {}", rack.escape_debug()));
        let round_trip = latency(broker.round_trip.as_nanos() as u64);
        format!(
            "Broker {} at {}{}: round trip {round_trip}.",
            endpoint.id,
            endpoint.address,
            rack.unwrap_or_default()
        )
    });
    let [replicas, min_isr] = [found.defaults.replication_factor, found.defaults.min_isr]
        .map(|value| value.map_or("not shown".to_owned(), |value| value.to_string()));
    brokers
        .chain([format!(
            "The cluster's defaults: replication factor {replicas}, min ISR {min_isr}."
        )])
        .collect()
}

/// The topics and the space that they take, which a dry run lists.
pub(super) fn details(plan: &Plan) -> Vec<String> {
    let Plan { workload, external, volumes, .. } = plan;
    let counts = &workload.matrix.partitions;
    let mut lines = vec![format!(
        "Planned: partitions {}, replication factor {}, min ISR {}.",
        Vec::from_iter(counts.iter().map(u32::to_string)).join(" or "),
        workload.cluster.replication_factor,
        workload.cluster.min_isr,
    )];
    for (partition, replicas) in (0..counts[0]).zip(external.assignment()) {
        let ids = Vec::from_iter(replicas.iter().map(|id| id.0));
        lines.push(format!("Partition {partition}: {}.", broker_names(&ids)));
    }
    if external.has_topic_policy() {
        lines.extend(subject::left_out(external));
    }
    for volume in volumes {
        let [planned, free] = [volume.planned_bytes, volume.free_bytes as f64].map(size);
        lines.push(format!("Space: {planned} planned of {free} free on {}.", volume.name()));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_with_the_prefix_and_a_run_id_are_leftovers() {
        let of_run = |name| format!("{name}-{}", Uuid::nil());
        let mut topics = vec!["team.orders".to_owned(), of_run("other.cell-0-0")];
        assert_eq!(leftovers(&topics, "team."), None);
        topics.push(of_run("team.cell-0-0"));
        assert!(leftovers(&topics, "team.").unwrap().contains(&format!(": {}. ", topics[2])));
    }
}
