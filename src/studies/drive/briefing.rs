//! Describes what `ackmark drive` tells the user about the cluster and about its plan before it
//! writes anything.

use std::time::Duration;

use uuid::Uuid;
use uuid::fmt::Hyphenated;

use super::connections::Clients;
use super::space::{TopicLoad, size};
use super::target::{EARLY_EXPIRY, Plan, Target};
use super::topic_admission;
use crate::analysis::report::numbers::latency;
use crate::analysis::results::culprit::broker_names;
use crate::config::units::show_duration;
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::runner::subject;
use crate::load::client::existing_topic::TopicFacts;
use crate::load::client::inspection::Inspection;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::planned_verdict::PlannedVerdict;
use crate::studies::drive::shares::Share;
use crate::studies::shared::need::Need;
use crate::studies::shared::summary::number;

/// The most leftover topics of other runs that a warning names. Any further ones are only counted.
const LEFTOVERS_NAMED: usize = 3;
const PARTITIONS_LISTED: usize = 64;

/// Returns the warnings that every run prints first, the most important at the top.
pub(crate) fn warnings(target: &Target<'_>, prefix: &str) -> Vec<String> {
    let Target { found, cluster, .. } = target;
    let mut lines: Vec<_> = cluster
        .health()
        .map(|text| format!("The cluster is degraded: {text}."))
        .into_iter()
        .collect();
    lines.extend(
        found.undeletable.map(|reason| format!("This run cannot delete its topics: {reason}.")),
    );
    lines.extend(shared_address(found));
    match &found.topics {
        Some(topics) => lines.extend(leftovers(&topics.names, prefix, cluster.share)),
        None => lines
            .push("The cluster did not list its topics, so their health is unknown.".to_owned()),
    }
    lines
}

/// Warns if several brokers advertise the same address. This is not an error, because a proxy can
/// serve several brokers at one address.
fn shared_address(found: &Inspection) -> Option<String> {
    let endpoints = || found.brokers.iter().map(|broker| &broker.endpoint);
    endpoints().filter(|broker| found.unconfirmed.contains(&broker.id)).find_map(|broker| {
        let sharing = endpoints().filter(|other| other.address == broker.address);
        let ids: Vec<_> = sharing.map(|other| other.id).collect();
        (ids.len() > 1).then(|| {
            format!(
                "The same address, {}, is advertised by {}. Unless a proxy routes each request, it \
                 leads to only one of them, and the load will be stopped.",
                broker.address,
                broker_names(&ids)
            )
        })
    })
}

/// Returns the id of the run that created `topic`, if one did.
pub(super) fn run_id_of(topic: &str, prefix: &str) -> Option<Uuid> {
    let end = topic.get(topic.len().saturating_sub(Hyphenated::LENGTH)..)?;
    Uuid::try_parse(end).ok().filter(|_| topic.starts_with(prefix))
}

fn leftovers(topics: &[String], prefix: &str, share: Option<Share>) -> Option<String> {
    let is_of_other_run = |id| !share.is_some_and(|share| share.runs_with(id));
    let is_left = |name: &&str| run_id_of(name, prefix).is_some_and(is_of_other_run);
    let mut names: Vec<_> = topics.iter().map(String::as_str).filter(is_left).collect();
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

/// Describes the part of the `whole` load that `share` runs, and when it starts.
pub(crate) fn share(share: Share, whole: &Need) -> String {
    let wait = match share.time_left() {
        Some(left) => format!("in {}", show_duration(Duration::from_secs(left.as_secs()))),
        None => "which has passed".to_owned(),
    };
    format!(
        "This is {share}: {} of {} MB/s, from {}, {wait}. Free space and connections must suffice for all shares.",
        number(share.part_of(whole).bytes_per_s / 1e6),
        number(whole.bytes_per_s / 1e6),
        share.start_in_words(),
    )
}

/// Lists the brokers and the cluster's defaults, for a dry run.
pub(crate) fn inventory(found: &Inspection) -> Vec<String> {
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

/// Lists the planned topic and the disk space that it needs, for a dry run. The planned space is
/// multiplied by `scale`.
pub(crate) fn details(plan: &Plan, scale: f64) -> Vec<String> {
    let Plan { workload, external, volumes, .. } = plan;
    let counts = &workload.matrix.partitions;
    let (subject, min_isr) = match &plan.given {
        Some(topic) => (format!("Topic {}", topic.name), topic_admission::min_isr(topic)),
        None => ("Planned".to_owned(), Some(workload.cluster.min_isr as u32)),
    };
    let mut lines = vec![format!(
        "{subject}: partitions {}, replication factor {}, min ISR {}.",
        counts.iter().map(u32::to_string).collect::<Vec<_>>().join(" or "),
        workload.cluster.replication_factor,
        min_isr.map_or("unknown".to_owned(), |count| count.to_string()),
    )];
    if let (None, Some(settings)) = (&plan.given, &plan.topic_description) {
        lines.push(format!("Topic settings: {settings}."));
    }
    let mut loaded = (0..counts[0] as usize).zip(external.assignment());
    for (partition, replicas) in loaded.by_ref().take(PARTITIONS_LISTED) {
        let ids: Vec<_> = replicas.iter().map(|id| id.0).collect();
        lines.push(format!("Partition {partition}: {}.", broker_names(&ids)));
    }
    if let Some((partition, _)) = loaded.next() {
        lines.push(format!("Partitions from {partition} on are not listed."));
    }
    let clients = Clients::of(workload, external.load.fetch_connections.max(1) as u32);
    let count = Clients { cross_checks: plan.report_interval.is_some(), ..clients }.connections();
    lines.push(format!("Connections: up to {count} to each broker. The run first checks that they leave room for others."));
    if external.has_topic_policy() {
        lines.extend(subject::left_out(external));
    }
    for volume in volumes {
        let [planned, free] = [scale * volume.planned_bytes, volume.free_bytes as f64].map(size);
        lines.push(format!("Space: {planned} planned of {free} free on {}.", volume.name()));
    }
    lines
}

/// Describes the Kafka user and its quotas. Outside a dry run, returns a line only if the user's
/// other clients share a quota with the load. `client_id` is the producers', if the user chose it.
pub(crate) fn quotas(
    target: &Target<'_>,
    client_id: Option<&str>,
    is_dry_run: bool,
) -> Option<String> {
    let user = target.remote.user();
    let who =
        user.map_or("this login's user".to_owned(), |name| format!("user {}", name.escape_debug()));
    let advice = "give ackmark a login of its own";
    let unknown = format!(
        "Quotas of {who}: not known. The load would use up any that its other clients share: {advice}."
    );
    let Some(quotas) = target.quotas(client_id) else { return is_dry_run.then_some(unknown) };
    if quotas.is_empty() {
        return is_dry_run
            .then(|| if user.is_some() { format!("Quotas of {who}: none.") } else { unknown });
    }
    let list = quotas
        .iter()
        .map(|(key, quota)| format!("{}={}", key.escape_debug(), quota.value))
        .collect::<Vec<_>>()
        .join(", ");
    if quotas.values().any(|quota| quota.is_shared_by_user) {
        Some(format!(
            "Quotas of {who}: {list}. Its other clients share them, and stall if the load uses one up: {advice}."
        ))
    } else {
        is_dry_run.then(|| format!("Quotas of {who} with the load's client id: {list}."))
    }
}

/// Tells the user how long `load` takes, how much it writes and what stays on the cluster. `stored`
/// is the most bytes that one replica of it occupies.
pub(super) fn cost(
    load: TopicLoad,
    stored: f64,
    replicas: usize,
    readers: usize,
    given: Option<&TopicFacts>,
) -> String {
    let written = load.bytes_per_s * load.seconds;
    let topic =
        given.map_or("one new topic".to_owned(), |topic| format!("the topic {}", topic.name));
    let reads = match readers {
        0 => "does not read it back".to_owned(),
        1 => "reads it back once".to_owned(),
        count => format!("reads it back {count} times"),
    };
    let kept = if let Some(topic) = given {
        topic_admission::remains(topic, replicas as f64 * stored)
    } else if stored < written {
        format!("Retention keeps up to {} of that", size(replicas as f64 * stored))
    } else {
        "All of it may stay until the topic is deleted".to_owned()
    };
    format!(
        "This takes {:.0} s and writes about {} over all replicas, to {topic}, and {reads}. \
         {kept}. Ctrl-C ends it early.",
        load.seconds,
        size(replicas as f64 * written),
    )
}

pub(super) fn clients(need: &Need, verdict: &PlannedVerdict, cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(
        need.setup
            .producers
            .samples
            .iter()
            .map(|all| format!("Sample records: {}.", all.describe())),
    );
    if need.setup.producers.compresses() {
        lines.push("These sizes are before compression, which brokers may undo.".to_owned());
    }
    lines.extend(
        verdict.describe_producers().map(|words| format!("Client: {words}; acks={}.", need.acks)),
    );
    lines.extend(
        cluster
            .connection_limit
            .map(|limit| format!("The load has fewer clients than planned: {limit}.")),
    );
    if cluster.lacks_read {
        lines.push(
            "This user lacks the Read permission, so only the acknowledgements are judged."
                .to_owned(),
        );
    }
    lines.extend(cluster.unreached_in_words().map(|words| format!("Untested: {words}.")));
    lines
}

/// Returns notes for the user on a verdict's new topic: that the cluster hides its defaults, places
/// the replicas itself, or will not let the topic be deleted.
pub(super) fn topic_notes(
    found: &Inspection,
    workload: &Workload,
    external: &External,
) -> Vec<String> {
    let mut notes = Vec::new();
    if found.defaults.replication_factor.is_none() {
        notes.push(format!(
            "The cluster does not show its defaults. The topic gets --replication-factor {} \
             --min-isr {}: raise them if your topics have more.",
            workload.cluster.replication_factor, workload.cluster.min_isr
        ));
    }
    if external.assignment().is_empty() && external.refusal().is_none() {
        notes.push(
            "The cluster places the replicas itself, so some brokers may lead none.".to_owned(),
        );
    }
    notes.extend(leftover(found, external, EARLY_EXPIRY));
    notes
}

/// Tells the user for how long the run's records will stay, if it cannot delete its topics. `expiry`
/// is the retention that the run asked for.
pub(super) fn leftover(
    found: &Inspection,
    external: &External,
    expiry: Duration,
) -> Option<String> {
    found.undeletable?;
    let is_the_users = external.required_settings().iter().any(|(key, _)| key == "retention.ms");
    let retention = match external.knows("retention.ms") {
        _ if is_the_users => "the retention of --topic-config".to_owned(),
        true => format!("a retention of {}", show_duration(expiry)),
        false => "the cluster's default retention".to_owned(),
    };
    Some(format!("Each topic of this run will stay, with {retention}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_with_the_prefix_and_a_run_id_are_leftovers() {
        let of_run = |name| format!("{name}-{}", Uuid::nil());
        let mut topics = vec!["team.orders".to_owned(), of_run("other.cell-0-0")];
        assert_eq!(leftovers(&topics, "team.", None), None);
        topics.push(of_run("team.cell-0-0"));
        assert!(leftovers(&topics, "team.", None).unwrap().contains(&format!(": {}. ", topics[2])));
    }

    #[test]
    fn the_topic_of_another_share_is_a_leftover_only_for_a_later_run() {
        let share = |index, start_at_ms| Share { index, count: 2, start_at_ms };
        let topics = [format!("team.cell-0-{}", share(0, 5_000).new_run_id())];
        assert_eq!(leftovers(&topics, "team.", Some(share(1, 5_000))), None);
        assert!(leftovers(&topics, "team.", Some(share(1, 6_000))).is_some());
        assert!(leftovers(&topics, "team.", None).is_some());
    }
}
