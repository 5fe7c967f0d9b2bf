//! Detects the conditions that decide a verdict on a running cluster before any load is sent.

use super::topic_admission;
use crate::analysis::results::culprit::broker_names;
use crate::config::workload::Workload;
use crate::load::client::existing_topic::TopicFacts;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::shares::Share;
use crate::studies::shared::need::{Need, Outcome};

/// A verdict that needs no run: its outcome, the reason and the advice.
pub(super) type Obstacle = (Outcome, String, String);

fn unreachable(brokers: &[i32]) -> Obstacle {
    let names = broker_names(brokers);
    let reason = format!("{names} stopped, died or cannot be reached from here");
    let advice = format!("check the process and the advertised.listeners of {names}");
    (Outcome::Inconclusive, reason, advice)
}

/// Returns an INCONCLUSIVE verdict, without a run, if this process of a shared load (`--share`) has
/// already missed its `--start-at`.
pub(super) fn of_start(share: Share) -> Option<Obstacle> {
    share.time_left().is_none().then(|| not_ready(share))
}

pub(super) fn not_ready(share: Share) -> Obstacle {
    let reason =
        format!("this process was not ready by {}, and sent nothing", share.start_in_words());
    let advice = "repeat all shares with a later --start-at, and check the machines' clocks";
    (Outcome::Inconclusive, reason, advice.to_owned())
}

/// Returns an INCONCLUSIVE verdict, without a run, unless every broker is reachable and every
/// partition of the existing `topic` is in sync and could be read.
pub(super) fn of_given_topic(cluster: &Cluster, topic: &TopicFacts) -> Option<Obstacle> {
    if !cluster.unreachable.is_empty() {
        return Some(unreachable(&cluster.unreachable));
    }
    if let Some(sign) = topic_admission::out_of_sync(topic) {
        return Some((Outcome::Inconclusive, sign.to_string(), sign.advice()));
    }
    let leader = topic.partitions.iter().find(|partition| partition.log.is_none())?.leader;
    let reason = format!("broker {leader} has only just joined, and leads a part of the topic");
    Some((Outcome::Inconclusive, reason, "repeat once the cluster is stable".to_owned()))
}

/// Returns an INCONCLUSIVE verdict, without a run, if the user's flags need a consumer. Call this
/// when the Read permission is missing.
pub(super) fn without_reads(need: &Need, workload: &Workload) -> Option<Obstacle> {
    let flag = match (need.end_to_end_p99_ms, workload.load.subscriptions) {
        (Some(_), _) => "--end-to-end-p99",
        (None, 2..) => "--set subscriptions",
        (None, _) => return None,
    };
    let reason = format!("this user lacks the Read permission, which {flag} needs");
    Some((Outcome::Inconclusive, reason, format!("grant Read on the topic, or leave out {flag}")))
}

/// Returns a verdict without a run if `cluster` has an unreachable broker, or too few live brokers
/// for a topic of `replicas` replicas.
pub(super) fn of_new_topic(cluster: &Cluster, replicas: u32, min_isr: u32) -> Option<Obstacle> {
    if !cluster.unreachable.is_empty() {
        return Some(unreachable(&cluster.unreachable));
    }
    let live = cluster.brokers;
    if live >= replicas {
        return None;
    }
    let reason = format!(
        "a topic of {replicas} replicas with min ISR {min_isr} needs {replicas} live brokers, and it has {live}"
    );
    let weaker = format!("--replication-factor {live} --min-isr {}", min_isr.min(live));
    if cluster.fenced.is_empty() {
        return Some((Outcome::Inconclusive, reason, format!("add brokers, or use {weaker}")));
    }
    // If enough brokers are live for the min ISR, the cluster's existing topics may still sustain
    // the load.
    let outcome = if live < min_isr { Outcome::Fails } else { Outcome::Inconclusive };
    let names = broker_names(&cluster.fenced);
    Some((outcome, reason, format!("start {names}, or judge the live brokers with {weaker}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_without_a_live_broker_for_each_replica_is_not_loaded() {
        for (brokers, fenced, unreachable, expected) in [
            (3, vec![4], vec![], None),
            (2, vec![3], vec![], Some((Outcome::Inconclusive, "start broker 3,"))),
            (1, vec![2, 3], vec![], Some((Outcome::Fails, "start brokers 2, 3,"))),
            (1, vec![], vec![], Some((Outcome::Inconclusive, "--replication-factor 1"))),
            (3, vec![], vec![4], Some((Outcome::Inconclusive, "of broker 4"))),
        ] {
            match (
                of_new_topic(&Cluster { brokers, fenced, unreachable, ..Cluster::default() }, 3, 2),
                expected,
            ) {
                (Some((outcome, _, advice)), Some((wanted, words))) => {
                    assert!(outcome == wanted && advice.contains(words), "{outcome:?}: {advice}");
                }
                (found, _) => assert!(found.is_none() && expected.is_none(), "{found:?}"),
            }
        }
    }
}
