//! The unclean recovery manager. When a partition's ISR and ELR cannot provide a leader, it elects
//! the replica with the best log, as far as `unclean.recovery.strategy` allows.
//!
//! Every replica, including fenced ones, gets a GetReplicaLogInfo request. A response counts only
//! if it carries the current broker epoch and leader epoch; otherwise the request is retried. The
//! highest leader epoch wins, then the longest log; only an unfenced broker may lead. Nothing is
//! persisted: the next active controller starts over from the metadata alone.
//!
//! Source: spec/kip966.md 2.9.

mod request_sender;
mod task;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::request_sender::RequestSender;
pub(super) use self::task::Mode;
use self::task::{Task, by_strategy, has_no_candidate};
use super::cluster::Cluster;
use super::election::Election;
use super::partition_change::Targets;
use super::topic_rules::TopicRules;
use super::{LastKnown, Output, ReplicaLogs, ReplicaLogsAnswer, Settings};
use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionRegistration};
use crate::kafka::types::{BrokerId, Compat, MonotonicTime, TopicPartition};

/// The delay before GetReplicaLogInfo is retried after the request failed or was answered under a
/// stale broker epoch. The broker's next heartbeat ends the delay early.
const RETRY_SILENT: Duration = Duration::from_millis(500);
/// The delay before GetReplicaLogInfo is retried after a partition's answer was missing, had an
/// error or had another leader epoch. It is short, because brokers apply the metadata log only a
/// moment after the controller.
const RETRY_BEHIND: Duration = Duration::from_millis(50);

/// The unclean recoveries in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Recovery {
    tasks: BTreeMap<TopicPartition, Task>,
    /// Pending timers, each with its partition: the end of a proactive recovery's collection
    /// window, or the deadline of an operator's request.
    windows: BTreeSet<(MonotonicTime, TopicPartition)>,
    sender: RequestSender,
    /// Partitions to re-evaluate.
    changed: BTreeSet<TopicPartition>,
}

impl Recovery {
    /// Creates the state of a new active controller. Query ids start at the clock's reading, so
    /// that a response to an earlier controller matches none of them.
    pub(super) fn start_over(now: MonotonicTime) -> Recovery {
        Recovery {
            tasks: BTreeMap::new(),
            windows: BTreeSet::new(),
            sender: RequestSender::new(now.0),
            changed: BTreeSet::new(),
        }
    }

    /// Returns the next time at which a proactive recovery stops collecting responses, an
    /// operator's election request times out, or a retry is due.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        let window = self.windows.first().map(|&(end, _)| end);
        window.into_iter().chain(self.sender.deadline()).min()
    }

    /// Ends the broker's retry backoff, because a heartbeat from it has arrived.
    pub(super) fn on_heartbeat(&mut self, broker: BrokerId) {
        self.sender.release(broker);
    }

    /// Marks for re-evaluation the partitions that metadata changes or expired timers affect.
    fn collect_changed(&mut self, now: MonotonicTime, cluster: &mut Cluster) {
        let changes = cluster.take_changes();
        let metadata = &cluster.metadata;
        changes.gone.iter().for_each(|&broker| self.sender.forget_broker(broker));
        self.changed.extend(changes.partitions);
        while let Some(&(end, id)) = self.windows.first().filter(|(end, _)| *end <= now) {
            self.windows.remove(&(end, id));
            self.changed.insert(id);
        }
        for broker in changes.brokers {
            let has_replica = |id| {
                let partition = metadata.partition(id);
                partition.is_some_and(|partition| partition.replicas.contains(&broker))
            };
            self.changed.extend(self.tasks.keys().filter(|&&id| has_replica(id)));
        }
        if changes.has_removed || changes.all {
            self.changed.extend(self.tasks.keys());
        }
        if changes.all {
            let leaderless = metadata.partitions().filter(|(_, p)| p.leader.is_none());
            self.changed.extend(leaderless.map(|(id, _)| id));
        }
    }

    /// Starts or continues the partition's recovery, and queues GetReplicaLogInfo requests to the
    /// replicas that have not yet reported their logs.
    fn task(&mut self, now: MonotonicTime, id: TopicPartition, metadata: &ClusterMetadata) {
        let Some(partition) = metadata.partition(id) else { return };
        let task = self.tasks.entry(id).or_insert_with(|| Task::new(now, partition.leader_epoch));
        if task.leader_epoch != partition.leader_epoch {
            task.start_over(partition.leader_epoch);
        }
        if task.window_end > now {
            self.windows.insert((task.window_end, id));
        }
        for &replica in &partition.replicas {
            if metadata.broker(replica).is_some() && !task.knows(replica, metadata) {
                self.sender.ask(replica, id);
            }
        }
    }

    fn end(&mut self, id: TopicPartition) {
        if let Some(task) = self.tasks.remove(&id) {
            for timer in task.request_deadline.into_iter().chain([task.window_end]) {
                self.windows.remove(&(timer, id));
            }
            self.sender.forget(id);
        }
    }

    /// Handles a GetReplicaLogInfo response, or the failure of its request.
    pub(super) fn complete_query(
        &mut self,
        now: MonotonicTime,
        logs: ReplicaLogs,
        metadata: &ClusterMetadata,
    ) {
        let ReplicaLogs { query, broker, answer } = logs;
        let Some(asked) = self.sender.complete_query(broker, query) else { return };
        let Some(registration) = metadata.broker(broker) else { return };
        let present = |answer: &ReplicaLogsAnswer| answer.broker_epoch == Some(registration.epoch);
        let Some(answer) = answer.filter(present) else {
            self.sender.hold(broker, now.plus(RETRY_SILENT));
            self.changed.extend(asked);
            return;
        };
        let answer: BTreeMap<_, _> = answer.logs.into_iter().collect();
        for id in asked {
            let Some(task) = self.tasks.get_mut(&id) else { continue };
            match answer.get(&id) {
                Some(Ok(log)) if log.current_leader_epoch == Some(task.leader_epoch) => {
                    task.see(broker, registration.epoch, *log);
                }
                Some(Ok(_) | Err(_)) | None => {
                    self.sender.hold(broker, now.plus(RETRY_BEHIND));
                }
            }
            self.changed.insert(id);
        }
    }

    /// Returns the number of partitions under recovery.
    pub(super) fn count(&self) -> usize {
        self.tasks.len()
    }

    /// Starts an unclean recovery of a leaderless partition at an operator's request, whatever the
    /// topic's `unclean.recovery.strategy`. It is cancelled at `deadline`, and replaces an earlier
    /// request for the partition.
    pub(super) fn begin_on_request(
        &mut self,
        now: MonotonicTime,
        id: TopicPartition,
        mode: Mode,
        deadline: Option<MonotonicTime>,
        metadata: &ClusterMetadata,
    ) {
        self.task(now, id, metadata);
        if let Some(task) = self.tasks.get_mut(&id) {
            task.by_request = Some(mode);
            if let Some(replaced) = std::mem::replace(&mut task.request_deadline, deadline) {
                self.windows.remove(&(replaced, id));
            }
            self.windows.extend(deadline.map(|deadline| (deadline, id)));
        }
        self.changed.insert(id);
    }

    /// Re-evaluates the changed partitions: starts and ends recoveries, elects, and sends requests.
    pub(super) fn drive(
        &mut self,
        now: MonotonicTime,
        cluster: &mut Cluster,
        out: &mut Vec<Output>,
    ) {
        self.collect_changed(now, cluster);
        while let Some(id) = self.changed.pop_first() {
            self.recover(now, id, cluster);
            // An election changes the partition too, and re-evaluating it then ends its recovery
            // task.
            self.collect_changed(now, cluster);
        }
        out.extend(cluster.take_batch());
        for question in self.sender.take_questions(now) {
            let request_sender::Question { query, broker, partitions } = question;
            let registration = cluster.metadata.broker(broker);
            let endpoint = registration.and_then(|known| known.endpoints.first());
            match endpoint.cloned() {
                Some(endpoint) => {
                    out.push(Output::AskReplicaLogs { query, broker, endpoint, partitions });
                }
                None => self.sender.forget_broker(broker),
            }
        }
    }

    fn recover(&mut self, now: MonotonicTime, id: TopicPartition, cluster: &mut Cluster) {
        let metadata = &cluster.metadata;
        let leaderless = metadata.partition(id).filter(|partition| partition.leader.is_none());
        let rules = cluster.election_rules(id).filter(|rules| {
            leaderless.is_some_and(|partition| is_managed(&cluster.settings, rules, partition))
        });
        let (Some(partition), Some(rules)) = (leaderless, rules) else { return self.end(id) };
        let strategy = by_strategy(partition, rules.config.unclean_recovery);
        if let Some(task) = self.tasks.get_mut(&id)
            && task.request_deadline.take_if(|deadline| *deadline <= now).is_some()
        {
            task.by_request = None;
        }
        let requested = self.tasks.get(&id).is_some_and(|task| task.by_request.is_some());
        if strategy.is_none() && !requested {
            return self.end(id);
        }
        self.task(now, id, metadata);
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.by_strategy = strategy;
        if let Some(winner) = task.winner(partition, metadata, now) {
            let targets = Targets::of(partition, Election::Chosen(winner));
            cluster.change_partition(id, targets, None);
        }
    }

    pub(super) fn check(&self, metadata: &ClusterMetadata) {
        for (id, task) in &self.tasks {
            let partition = metadata.partition(*id);
            let leaderless = partition.is_some_and(|partition| partition.leader.is_none());
            assert!(leaderless && task.mode().is_some(), "{id:?}: {task:?}");
        }
    }
}

/// Returns whether the recovery manager is in charge of a leaderless partition.
fn is_managed(settings: &Settings, rules: &TopicRules, partition: &PartitionRegistration) -> bool {
    let is_orphan = settings.unclean_recovery_manager && has_no_candidate(partition);
    rules.recovery_manager || (is_orphan && rules.config.compat != Some(Compat::Kafka42))
}

/// Returns the number of partitions that stay leaderless until an operator acts, even if all
/// brokers return.
pub(crate) fn paused_count(settings: &Settings, metadata: &ClusterMetadata) -> usize {
    let by_topic = metadata.topics().map(|topic| {
        let rules = TopicRules::of(settings, metadata, &topic.name);
        topic
            .partitions
            .values()
            .filter(|partition| is_paused(settings, &rules.electing(partition), partition))
            .count()
    });
    by_topic.sum()
}

fn is_paused(settings: &Settings, rules: &TopicRules, partition: &PartitionRegistration) -> bool {
    let PartitionRegistration { replicas, isr, elr, last_known_elr, .. } = partition;
    if isr.iter().chain(elr).any(|member| replicas.contains(member)) {
        return false;
    }
    let awaits_last_leader = rules.elr_level > 0
        && rules.last_known == LastKnown::Leader
        && elr.is_empty()
        && matches!(&last_known_elr[..], [leader] if replicas.contains(leader));
    let is_recovered = is_managed(settings, rules, partition)
        && by_strategy(partition, rules.config.unclean_recovery).is_some();
    !awaits_last_leader && !is_recovered && rules.election() != Election::Unclean
}
