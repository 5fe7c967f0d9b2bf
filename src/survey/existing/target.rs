//! A cluster that has been read, and the plan of a run on it. Nothing here changes the cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use super::connections::{Clients, Room, consumers_for};
use super::space::{self, Placement, Retention, TopicLoad, Volume, size};
use super::{DriveError, Question, Remote, briefing, topic};
use crate::analysis::results::culprit::broker_names;
use crate::config::workload::Workload;
use crate::harness::deployment::external::External;
use crate::harness::deployment::kafka::RETENTION_KEY;
use crate::harness::runner::cell::HWM_GATE;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::run::RunError;
use crate::harness::runner::session::Method;
use crate::harness::runner::subject::{self, TopicWishes};
use crate::kafka::types::ErrorCode;
use crate::load::client::blocking::ClientError;
use crate::load::client::errors;
use crate::load::client::inspection::{Defaults, Inspection};
use crate::load::client::quotas::{DRIVER_CLIENT_ID, FETCH_BYTES, Quota};
use crate::survey::cluster::Cluster;
use crate::survey::need::{Need, Outcome};
use crate::survey::questions::counted;
use crate::survey::run::SurveyRun;
use crate::survey::run::existing::{PlannedVerdict, RunLength};

/// The records of a topic that is left behind expire after this time, and sooner if it cannot be deleted.
const EXPIRY: Duration = Duration::from_secs(3_600);
pub(super) const EARLY_EXPIRY: Duration = Duration::from_secs(300);

pub(crate) struct Target<'a> {
    pub(super) remote: &'a dyn Remote,
    pub(super) found: &'a Inspection,
    /// What a verdict stores of it.
    pub(super) cluster: Cluster,
    is_dry_run: bool,
    room: RefCell<Room>,
}

pub(crate) enum Prepared {
    /// The verdict needs no run.
    Known(Box<SurveyRun>),
    Planned(Box<(PlannedVerdict, Plan)>),
}

pub(crate) struct Plan {
    pub(crate) workload: Workload,
    /// Set for a verdict.
    pub(crate) unbroken: Option<Method>,
    pub(crate) external: External,
    pub(super) volumes: Vec<Volume>,
    /// What all replicas may store before a volume has lost half of its free space.
    pub(super) room_bytes: f64,
    /// What the run will cost.
    pub(crate) announcement: Vec<String>,
    /// Where its topic departs from the usual.
    pub(crate) topic_notes: Vec<String>,
}

impl Plan {
    pub(crate) fn check_space(&self) -> Result<(), DriveError> {
        let Some(shortage) = space::shortage(&self.volumes) else { return Ok(()) };
        let sizes = match self.unbroken {
            Some(_) => "--budget, --max-write or --need",
            None => "load.duration, load.repeats or matrix.rate",
        };
        Err(DriveError::Unusable(format!("{shortage}: make room, or lower {sizes}")))
    }
}

/// A verdict that needs no run: its outcome, the reason and the advice.
type Obstacle = (Outcome, String, String);

impl<'a> Target<'a> {
    pub(crate) fn new(remote: &'a dyn Remote, servers: String, is_dry_run: bool) -> Target<'a> {
        let found = remote.found();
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
        Target { remote, found, cluster, is_dry_run, room: RefCell::default() }
    }

    /// The quotas on the producers of `need` and on its consumers; `None` if they are not shown.
    pub(super) fn quotas(&self, need: &Need) -> Option<BTreeMap<String, Quota>> {
        let all = self.found.quotas.as_ref()?;
        let client_id = need.setup.producers.client_id.as_deref().unwrap_or(DRIVER_CLIENT_ID);
        let mut own = all.of(self.remote.user(), client_id);
        own.remove(FETCH_BYTES);
        own.extend(all.of(self.remote.user(), DRIVER_CLIENT_ID).remove_entry(FETCH_BYTES));
        Some(own)
    }

    /// Plans the verdict, or for a search a sample that shows whether the cluster takes its topics.
    pub(crate) fn prepare(&self, question: &Question<'_>) -> Result<Prepared, DriveError> {
        let length = match question.options.goal {
            Some(_) => RunLength::Step { seconds: 1.0 },
            None => RunLength::WholeBudget,
        };
        self.plan_verdict(question, length)
    }

    pub(super) fn plan_verdict(
        &self,
        question: &Question<'_>,
        length: RunLength,
    ) -> Result<Prepared, DriveError> {
        let known = |verdict: PlannedVerdict| Ok(Prepared::Known(Box::new(verdict.finish(None))));
        let (mut verdict, cluster) = self.choose(question, length)?;
        let Some((workload, method)) = verdict.load() else { return known(verdict) };

        let replicas = workload.cluster.replication_factor;
        let endpoints = Vec::from_iter(self.found.brokers.iter().map(|broker| &broker.endpoint));
        let wishes = TopicWishes {
            expiry: Some(if self.found.undeletable.is_some() { EARLY_EXPIRY } else { EXPIRY }),
            assignment: topic::assignment(&endpoints, replicas),
            ..TopicWishes::default()
        };
        let mut external = self.probe(&workload, wishes)?;
        external.load.fetch_connections = cluster.fetch_connections as usize;
        if let Some(refusal @ ClientError::Refused { error, .. }) = external.refusal()
            && let Some(advice) = advice_on_refusal(error)
        {
            verdict.decide(Outcome::Inconclusive, refusal.to_string(), advice);
            return known(verdict);
        }

        let seconds = (workload.load.warmup + workload.load.duration).as_secs_f64();
        let partitions = workload.matrix.partitions[0];
        let load = TopicLoad { partitions, bytes_per_s: verdict.copy_bytes_per_s, seconds };
        let stored = space::stored_bytes(&[load], self.retention(&workload, &external));
        let placement =
            Placement::Topic { partitions: partitions as usize, assignment: external.assignment() };
        let volumes = space::plan(&self.found.brokers, replicas, stored, placement);
        let mut announcement = vec![briefing::cost(load, stored, replicas)];
        announcement.extend(briefing::clients(question.need, &verdict, &cluster));
        let plan = Plan {
            unbroken: Some(method),
            room_bytes: replicas as f64 * stored * space::headroom(&volumes),
            topic_notes: briefing::topic_notes(self.found, &workload, &external),
            workload,
            external,
            volumes,
            announcement,
        };
        Ok(Prepared::Planned(Box::new((verdict, plan))))
    }

    /// Chooses the replication and the clients.
    fn choose(
        &self,
        question: &Question<'_>,
        length: RunLength,
    ) -> Result<(PlannedVerdict, Cluster), DriveError> {
        let Question { need, options, replication, budget } = *question;
        let Inspection { brokers, fenced, unreachable, defaults, .. } = self.found;
        let listed = (brokers.len() + fenced.len() + unreachable.len()) as u32;
        let replicated = |(replicas, min_isr)| Cluster {
            replication_factor: Some(replicas),
            min_isr: Some(min_isr),
            ..self.cluster.clone()
        };
        let plan = |cluster: &Cluster, need: &Need| {
            PlannedVerdict::new(cluster.clone(), need, options, budget, length)
        };

        let (replicas, min_isr) = replication.choose(listed, defaults);
        let mut cluster = replicated((replicas, min_isr));
        cluster.quotas = self
            .quotas(need)
            .map(|all| all.into_iter().map(|(key, quota)| (key, quota.value)).collect());
        let mut obstacle = obstacle(&cluster, replicas, min_isr);
        if obstacle.is_none()
            && let Some((workload, _)) = plan(&cluster, need)?.load()
        {
            obstacle = self.fit_clients(&mut cluster, need, &workload)?;
        }
        let mut verdict = plan(&cluster, need)?;
        // Neither the cluster's defaults nor the room that more producers take start a new series.
        let mut lone = need.clone();
        lone.setup.producers.count = Some(1);
        verdict.continue_series_of(plan(
            &replicated(replication.choose(listed, &Defaults::default())),
            &lone,
        )?);
        if let Some((outcome, reason, advice)) = obstacle {
            verdict.decide(outcome, reason, advice);
        }
        Ok((verdict, cluster))
    }

    /// Scales the consumers of `workload` to the distance, and all its clients to the brokers' limits.
    fn fit_clients(
        &self,
        cluster: &mut Cluster,
        need: &Need,
        workload: &Workload,
    ) -> Result<Option<Obstacle>, ClientError> {
        let partitions = workload.matrix.partitions[0];
        let leaders = partitions.min(cluster.brokers);
        cluster.fetch_connections_wanted =
            consumers_for(need.bytes_per_s / f64::from(leaders), self.found.round_trip());
        cluster.fetch_connections =
            cluster.fetch_connections_wanted.min(partitions.div_ceil(leaders));
        let wanted = Clients::of(workload, cluster.fetch_connections);
        if !self.is_dry_run {
            cluster.connection_limit =
                self.room.borrow_mut().limit_below(wanted.room_needed(), self.remote)?;
        }
        let Some(limit) = cluster.connection_limit else { return Ok(None) };
        let least = need.setup.producers.count.unwrap_or(1);
        if let Some(fitted) = wanted.within(limit, least) {
            cluster.producers_max =
                (fitted.producers < wanted.producers).then_some(fitted.producers);
            cluster.fetch_connections = fitted.consumers;
            return Ok(None);
        }
        let needed = Clients { producers: least, consumers: 1, ..wanted }.room_needed();
        let reason = format!(
            "{limit}, and a load of {} needs {needed} to leave room for other clients",
            counted(least as usize, "producer")
        );
        let advice = match wanted.within(limit, 1) {
            Some(fewer) => format!("use --producers {}, or {}", fewer.producers, limit.advice()),
            None => limit.advice(),
        };
        Ok(Some((Outcome::Inconclusive, reason, advice)))
    }

    pub(crate) fn plan_workload(&self, workload: Workload) -> Result<Plan, DriveError> {
        if let Some((_, error)) = self.found.unreachable.first() {
            return Err(DriveError::Failed(with_sources(error)));
        }
        let external = self.probe(&workload, TopicWishes::default())?;
        subject::check_factors(&workload, &external).map_err(RunError::from)?;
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

    fn probe(&self, workload: &Workload, wishes: TopicWishes) -> Result<External, ClientError> {
        let wishes = TopicWishes {
            avoids_compaction: self.found.defaults.compacts != Some(false),
            is_dry_run: self.is_dry_run,
            ..wishes
        };
        self.remote.probe(workload, wishes)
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
}

/// Set if a topic that was refused with `error` leaves the verdict open, and is no failure of the command.
pub(super) fn advice_on_refusal(error: ErrorCode) -> Option<String> {
    let is_of_its_shape =
        matches!(error, ErrorCode::PolicyViolation | ErrorCode::InvalidReplicationFactor);
    if is_of_its_shape { errors::advice(error).map(str::to_owned) } else { None }
}

/// Set if `cluster` cannot keep a topic's replicas in sync.
fn obstacle(cluster: &Cluster, replicas: u32, min_isr: u32) -> Option<Obstacle> {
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
        return Some((Outcome::Inconclusive, reason, format!("add brokers, or use {weaker}")));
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
