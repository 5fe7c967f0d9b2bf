//! A cluster that has been read, and the plan of a run on it. Nothing here changes the cluster.

use std::time::Duration;

use super::space::{self, Placement, Retention, TopicLoad, Volume, size};
use super::topic::{self, TopicFlags};
use crate::analysis::results::culprit::broker_names;
use crate::cli::exit::Failure;
use crate::cli::{run, survey};
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::deployment::kafka::RETENTION_KEY;
use crate::harness::runner::cell::HWM_GATE;
use crate::harness::runner::session::Method;
use crate::harness::runner::subject::{self, TopicWishes};
use crate::kafka::types::ErrorCode;
use crate::load::client::access::Access;
use crate::load::client::blocking::ClientError;
use crate::load::client::inspection::{Defaults, Inspection};
use crate::load::client::run_topics::RunTopics;
use crate::survey::cluster::Cluster;
use crate::survey::need::{Need, Outcome};
use crate::survey::run::Options;
use crate::survey::run::existing::PlannedVerdict;

pub(super) struct Target {
    pub(super) access: Access,
    pub(super) run_id: String,
    pub(super) found: Inspection,
    /// What a verdict stores of it.
    pub(super) cluster: Cluster,
    topics: RunTopics,
}

pub(super) struct Plan {
    pub(super) workload: Workload,
    /// Set for a verdict.
    pub(super) unbroken: Option<Method>,
    pub(super) external: External,
    pub(super) volumes: Vec<Volume>,
    /// What all replicas may store before a volume has lost half of its free space.
    pub(super) room_bytes: f64,
    /// What the run will cost.
    pub(super) announcement: Vec<String>,
    /// Where its topic departs from the usual.
    pub(super) topic_notes: Vec<String>,
}

impl Target {
    pub(super) fn read(
        servers: String,
        access: Access,
        topics: &RunTopics,
    ) -> Result<Target, Failure> {
        let run_id = uuid::Uuid::new_v4().to_string();
        let found = Inspection::read(&access, &servers, &topics.validated_name(&run_id))
            .map_err(|error| Failure::failed(&error))?;
        let cluster = Cluster {
            bootstrap: servers,
            brokers: found.brokers.len() as u32,
            fenced: found.fenced.clone(),
            unreachable: found.unreachable.iter().map(|(id, _)| *id).collect(),
            under_replicated_partitions: found
                .topics
                .as_ref()
                .map_or(0, |topics| topics.under_replicated_partitions),
            round_trip_ms: Some(found.round_trip().as_secs_f64() * 1e3),
            ..Cluster::default()
        };
        Ok(Target { access, run_id, found, cluster, topics: topics.clone() })
    }

    /// There is no plan if the verdict is known without a run. `length` is as in [`PlannedVerdict::new`].
    pub(super) fn plan_verdict(
        &self,
        flags: &TopicFlags,
        need: &Need,
        options: &Options,
        length: (Duration, Option<f64>),
    ) -> Result<(PlannedVerdict, Option<Plan>), Failure> {
        let Inspection { brokers, fenced, unreachable, defaults, .. } = &self.found;
        let listed = (brokers.len() + fenced.len() + unreachable.len()) as u32;
        let plan = |need: &Need, (replicas, min_isr)| {
            let cluster = Cluster {
                replication_factor: Some(replicas),
                min_isr: Some(min_isr),
                ..self.cluster.clone()
            };
            PlannedVerdict::new(cluster, need, options, length).map_err(survey::failure)
        };
        let (replicas, min_isr) = flags.choose(listed, defaults);
        let mut verdict = plan(need, (replicas, min_isr))?;
        // Neither the cluster's defaults nor the room that more producers take start a new series.
        let mut lone = need.clone();
        lone.setup.producers.count = Some(1);
        verdict.continue_series_of(plan(&lone, flags.choose(listed, &Defaults::default()))?);
        if let Some((outcome, reason, advice)) = obstacle(&self.cluster, replicas, min_isr) {
            verdict.decide(outcome, reason, advice);
        }
        let Some((workload, method)) = verdict.load() else { return Ok((verdict, None)) };

        let endpoints = Vec::from_iter(brokers.iter().map(|broker| &broker.endpoint));
        let assignment = topic::assignment(&endpoints, replicas as usize);
        let external = self.probe(
            &workload,
            TopicWishes { expires: true, assignment, ..TopicWishes::default() },
        )?;
        if let Some(
            refusal @ ClientError::Refused {
                error: ErrorCode::PolicyViolation | ErrorCode::InvalidReplicationFactor,
                ..
            },
        ) = external.refusal()
        {
            let advice =
                "a --replication-factor, --min-isr, --partitions or --topic-prefix that it allows";
            verdict.decide(Outcome::Inconclusive, refusal.to_string(), advice.to_owned());
            return Ok((verdict, None));
        }

        let seconds = (workload.load.warmup + workload.load.duration).as_secs_f64();
        let partitions = workload.matrix.partitions[0];
        let load = [TopicLoad { partitions, bytes_per_s: verdict.copy_bytes_per_s, seconds }];
        let written = space::stored_bytes(&load, None);
        let stored = space::stored_bytes(&load, self.retention(&workload, &external));
        let kept = if stored < written {
            format!("Retention keeps up to {} of that", size(f64::from(replicas) * stored))
        } else {
            "All of it may stay until the topic is deleted".to_owned()
        };
        let mut announcement = vec![format!(
            "This takes {seconds:.0} s and writes about {} over all replicas, to one new topic, and \
             reads it back once. {kept}. Ctrl-C ends it early.",
            size(f64::from(replicas) * written),
        )];
        if need.setup.producers.compresses() {
            announcement
                .push("These sizes are before compression, which brokers may undo.".to_owned());
        }
        announcement.extend(
            verdict
                .describe_producers()
                .map(|words| format!("Client: {words}; acks={}.", need.acks)),
        );
        let mut topic_notes = Vec::new();
        if defaults.replication_factor.is_none() {
            topic_notes.push(format!(
                "The cluster does not show its defaults. The topic gets --replication-factor \
                 {replicas} --min-isr {min_isr}: raise them if your topics have more."
            ));
        }
        let assignment = external.assignment();
        if assignment.is_empty() && external.refusal().is_none() {
            topic_notes.push(
                "The cluster places the replicas itself, so some brokers may lead none.".to_owned(),
            );
        }
        let placement = Placement::Topic { partitions: partitions as usize, assignment };
        let volumes = space::plan(brokers, replicas as usize, stored, placement);
        let room_bytes = f64::from(replicas) * stored * space::headroom(&volumes);
        Ok((
            verdict,
            Some(Plan {
                workload,
                unbroken: Some(method),
                external,
                volumes,
                room_bytes,
                announcement,
                topic_notes,
            }),
        ))
    }

    pub(super) fn plan_workload(&self, workload: Workload) -> Result<Plan, Failure> {
        if let Some((_, error)) = self.found.unreachable.first() {
            return Err(Failure::failed(error));
        }
        let external = self.probe(&workload, TopicWishes::default())?;
        subject::check_factors(&workload, &external).map_err(|error| Failure::usage(&error))?;
        let load = TopicLoad::all(&workload);
        let replicas = workload.cluster.replication_factor;
        let stored = space::stored_bytes(&load, self.retention(&workload, &external));
        let volumes = space::plan(&self.found.brokers, replicas, stored, Placement::Even);
        let mut announcement = Vec::new();
        if !load.is_empty() {
            let bytes = size(replicas as f64 * stored);
            announcement.push(format!(
                "The cells with a fixed rate store about {bytes} over all replicas."
            ));
        }
        if load.len() < workload.cells().len() * workload.load.repeats {
            announcement.push(
                "The cells without a fixed rate write as much as the cluster takes.".to_owned(),
            );
        }
        let room_bytes = replicas as f64 * stored * space::headroom(&volumes);
        Ok(Plan {
            workload,
            unbroken: None,
            external,
            volumes,
            room_bytes,
            announcement,
            topic_notes: Vec::new(),
        })
    }

    fn probe(&self, workload: &Workload, wishes: TopicWishes) -> Result<External, Failure> {
        let wishes = TopicWishes {
            avoids_compaction: self.found.defaults.compacts != Some(false),
            ..wishes
        };
        let bootstrap = (self.found.bootstrap, &self.access);
        subject::probe_external(bootstrap, workload, &self.run_id, &self.topics, wishes)
            .map_err(|error| run::failure(error.into()))
    }

    fn retention(&self, workload: &Workload, external: &External) -> Option<Retention> {
        let limit_bytes = workload.cluster.retention_bytes?;
        let defaults = &self.found.defaults;
        if !external.knows(RETENTION_KEY) {
            None
        } else if external.knows(HWM_GATE) {
            // ackmark's brokers delete a segment as soon as it exceeds the limit.
            let segment_bytes = defaults.segment_bytes.unwrap_or(workload.cluster.segment_bytes);
            Some(Retention { log_bytes: limit_bytes as f64 + segment_bytes as f64, delay_s: 0.0 })
        } else {
            Some(Retention::of_kafka(limit_bytes, defaults))
        }
    }

    /// Every address at which the cluster responded, separated by commas.
    pub(super) fn servers(&self) -> String {
        let bootstrap = self.found.bootstrap.to_string();
        let mut servers = vec![bootstrap.as_str()];
        let advertised = self.found.brokers.iter().map(|broker| broker.endpoint.address.as_str());
        servers.extend(advertised.filter(|address| *address != bootstrap));
        servers.join(",")
    }
}

/// The outcome, its reason and the advice if `cluster` cannot keep a topic's replicas in sync.
fn obstacle(cluster: &Cluster, replicas: u32, min_isr: u32) -> Option<(Outcome, String, String)> {
    if !cluster.unreachable.is_empty() {
        let names = broker_names(&cluster.unreachable);
        let reason = format!("{names} stopped, died or cannot be reached from here");
        let advice = format!("check the process and the advertised.listeners of {names}");
        return Some((Outcome::Inconclusive, reason, advice));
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
        return Some((Outcome::Inconclusive, reason, format!("more brokers, or {weaker}")));
    }
    // With enough brokers for the min ISR, the existing topics may still carry the load.
    let outcome = if live < min_isr { Outcome::Fails } else { Outcome::Inconclusive };
    let names = broker_names(&cluster.fenced);
    Some((outcome, reason, format!("start {names}, or judge the rest with {weaker}")))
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
                obstacle(&Cluster { brokers, fenced, unreachable, ..Cluster::default() }, 3, 2),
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
