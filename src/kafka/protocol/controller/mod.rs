//! The controller as a single-threaded sans-IO state machine.
//!
//! A request is decided against the latest metadata, committed or not. Its records are applied at
//! once and emitted as [`Output::Append`]. The response is held until everything decided up to then
//! is committed, so that no node acts on a change that could be lost.
//!
//! Requests are handled here and in `registration`, `heartbeat`, `topics`, `configs`,
//! `alter_partition` and `leadership`; `cluster` makes the resulting changes. The caller appends
//! and commits records, and [`ClusterMetadata`] applies them. Source: spec/kip966.md section 2.

mod alter_partition;
mod capacity;
mod cluster;
mod configs;
mod copy_check;
mod election;
mod heartbeat;
mod leadership;
mod notice;
mod partition_change;
mod placement;
mod recovery;
mod registration;
mod reissue;
mod request;
mod settings;
mod superseded;
mod topic_rules;
mod topics;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub use capacity::{FILES_PER_REPLICA, Resources, connections_max, limit_beside, replicas_max};
pub(crate) use copy_check::{CopyCheck, CopyVerdict};
#[cfg(test)]
pub use heartbeat::BrokerState;
#[cfg(test)]
pub use heartbeat::{BrokerView, next_state};
pub(crate) use notice::Notice;
pub(crate) use recovery::paused_count;
pub use request::{
    AlterConfigs, AlterPartition, AlteredPartition, CreateTopics, CreatedTopic, DeletedTopic,
    DirectoryAssignment, ElectLeaders, ElectionKind, FeatureUpdate, Heartbeat, HeartbeatReply,
    LevelChange, NewTopic, PartitionName, ProposalOutcome, QueryId, Reassignment, Refusal,
    Registration, ReplicaLog, ReplicaLogs, ReplicaLogsAnswer, Request, ResourceChanges, Response,
    TopicSelector, UpdateFeatures,
};
pub use settings::{LastKnown, Quirks, Settings};

pub use crate::kafka::types::Compat;

use self::cluster::Cluster;
use self::heartbeat::Sessions;
use self::recovery::Recovery;
use self::topic_rules::TopicRules;
use super::metadata::{ClusterMetadata, Endpoint, PartitionRegistration, Record, Timeline};
use crate::kafka::types::{BrokerId, MonotonicTime, Offset, TopicPartition};

/// The id that matches a response to its request. The caller chooses it, and it must be unique
/// among pending requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// An event for the [`Controller`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A request has arrived. It is answered by exactly one [`Output::Respond`].
    Request {
        /// The id that the response will repeat.
        request: RequestId,
        /// The request.
        body: Request,
    },
    /// All records below this offset are committed.
    Committed {
        /// The offset of the first record that is not yet committed.
        end: Offset,
    },
    /// The time returned by `deadline` has come.
    Tick,
}

/// An action for the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Append these records as one batch: all become durable, or none.
    Append {
        /// The offset of the first record.
        base_offset: Offset,
        /// The records to append; never empty.
        records: Vec<Record>,
    },
    /// Send a response.
    Respond {
        /// The id of the request that is answered.
        request: RequestId,
        /// The response.
        response: Response,
    },
    /// Send GetReplicaLogInfo to a broker, without blocking. The caller reports the outcome with
    /// exactly one [`Request::ReplicaLogs`].
    AskReplicaLogs {
        /// The id that [`Request::ReplicaLogs`] must repeat.
        query: QueryId,
        /// The broker to query.
        broker: BrokerId,
        /// The address of the broker's listener.
        endpoint: Endpoint,
        /// The partitions to query; never empty.
        partitions: Vec<TopicPartition>,
    },
}

/// The active controller, which handles requests and timeouts and responds once their records are
/// committed.
///
/// `Cluster` carries out the changes to brokers, partitions and settings. Invariants:
/// `committed_end` never exceeds the end offset of the records emitted so far, and `waiting` is
/// ordered by offset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Controller {
    cluster: Cluster,
    sessions: Sessions,
    recovery: Recovery,
    next_unclean_election: MonotonicTime,
    committed_end: Offset,
    waiting: VecDeque<Waiting>,
}

/// A response, held until the metadata log is committed up to `after`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Waiting {
    after: Offset,
    request: RequestId,
    response: Response,
}

impl Controller {
    /// Takes over a fully committed metadata log that ends at `log_end_offset` and produces
    /// `metadata`. All broker sessions restart. An empty log gets its bootstrap records.
    pub fn start(
        settings: Settings,
        metadata: ClusterMetadata,
        log_end_offset: Offset,
        now: MonotonicTime,
        out: &mut Vec<Output>,
    ) -> Controller {
        Controller::start_on(None, settings, metadata, log_end_offset, now, out)
    }

    /// Starts like [`Controller::start`], and marks the first records that it writes as a new
    /// timeline: a stretch of the metadata log with its own id.
    ///
    /// Brokers use timelines to notice that the metadata log was restored from a backup. `timeline`
    /// holds the new timeline's id and, if available, the wall-clock time in milliseconds.
    pub(crate) fn start_on(
        timeline: Option<(Timeline, Option<i64>)>,
        settings: Settings,
        metadata: ClusterMetadata,
        log_end_offset: Offset,
        now: MonotonicTime,
        out: &mut Vec<Output>,
    ) -> Controller {
        let mut controller = Controller {
            sessions: Sessions::restart(&metadata, settings.session_timeout, now),
            recovery: Recovery::start_over(now),
            next_unclean_election: now.plus(settings.unclean_election_interval),
            cluster: Cluster::new(settings, metadata, log_end_offset),
            committed_end: log_end_offset,
            waiting: VecDeque::new(),
        };
        controller.cluster.new_timeline = timeline;
        // If the metadata was just rebuilt from a broker's copy, the rebuild takes effect only with
        // the record that marks this controller's takeover (its timeline id). So write that record
        // now instead of with the next change.
        if controller.metadata().lineage().ends_in_rebuild() {
            controller.cluster.begin_timeline();
        }
        controller.cluster.finalize_first_features();
        controller.append_batch(out);
        controller.recovery.drive(now, &mut controller.cluster, out);
        controller
    }

    /// Returns the latest metadata, including uncommitted changes.
    pub fn metadata(&self) -> &ClusterMetadata {
        &self.cluster.metadata
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.cluster.settings
    }

    /// Returns the number of partitions in unclean recovery, which elects a leader by comparing the
    /// replicas' logs.
    pub fn recovery_count(&self) -> usize {
        self.recovery.count()
    }

    /// Returns when [`Input::Tick`] is due.
    pub fn deadline(&self) -> MonotonicTime {
        let recovery = self.recovery.deadline();
        let others = self.sessions.next_check().min(self.next_unclean_election);
        recovery.map_or(others, |recovery| recovery.min(others))
    }

    /// Handles one input at `now` and appends the resulting actions to `out`. An ElectLeaders
    /// request for the replica with the longest log never times out if it is passed to this method.
    pub fn step(&mut self, now: MonotonicTime, input: Input, out: &mut Vec<Output>) {
        self.step_until(now, input, None, out);
    }

    /// Handles an input like [`Controller::step`], for a request that times out at `deadline`. A
    /// longest-log election that has found no leader by then is cancelled.
    pub(crate) fn step_until(
        &mut self,
        now: MonotonicTime,
        input: Input,
        deadline: Option<MonotonicTime>,
        out: &mut Vec<Output>,
    ) {
        match input {
            Input::Request { request, body } => {
                let response = self.decide(now, body, deadline);
                self.append_batch(out);
                self.waiting.push_back(Waiting {
                    after: self.cluster.next_offset,
                    request,
                    response,
                });
            }
            Input::Committed { end } => {
                assert!(
                    end <= self.cluster.next_offset,
                    "committed {end} of {}",
                    self.cluster.next_offset
                );
                self.committed_end = self.committed_end.max(end);
            }
            Input::Tick => self.tick(now, out),
        }
        self.recovery.drive(now, &mut self.cluster, out);
        self.release(out);
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    /// Panics if the metadata breaks one of the ELR invariants of spec/kip966.md 2.5.
    pub fn check_invariants(&self) {
        assert!(self.committed_end <= self.cluster.next_offset);
        self.recovery.check(&self.cluster.metadata);
        for topic in self.cluster.metadata.topics() {
            let Some(rules) = self.cluster.topic_rules(topic.id) else { continue };
            for (id, partition) in &topic.partitions {
                check_partition(&rules, partition, &format!("{}-{id}", topic.name));
            }
        }
    }

    fn decide(
        &mut self,
        now: MonotonicTime,
        body: Request,
        deadline: Option<MonotonicTime>,
    ) -> Response {
        match body {
            Request::RegisterBroker(registration) => {
                Response::RegisterBroker(self.register(now, registration))
            }
            Request::Heartbeat(heartbeat) => Response::Heartbeat(self.heartbeat(now, heartbeat)),
            Request::UnregisterBroker(broker) => {
                Response::UnregisterBroker(self.unregister(broker))
            }
            Request::AlterPartition(request) => {
                Response::AlterPartition(self.alter_partition(request))
            }
            Request::CreateTopics(request) => Response::CreateTopics(self.create_topics(request)),
            Request::DeleteTopics(topics) => Response::DeleteTopics(self.delete_topics(topics)),
            Request::AlterConfigs(request) => Response::AlterConfigs(self.alter_configs(request)),
            Request::ElectLeaders(request) => {
                Response::ElectLeaders(self.elect_leaders(now, request, deadline))
            }
            Request::ReplicaLogs(logs) => {
                self.recovery.complete_query(now, logs, &self.cluster.metadata);
                Response::ReplicaLogs
            }
            Request::Reassign(requests) => Response::Reassign(self.reassign_all(requests)),
            Request::AssignDirectory(request) => {
                Response::AssignDirectory(self.assign_directory(request))
            }
            Request::UpdateFeatures(request) => {
                Response::UpdateFeatures(self.update_features(request))
            }
            Request::AllocateProducerIds { broker, epoch } => {
                Response::AllocateProducerIds(self.allocate_producer_ids(broker, epoch))
            }
        }
    }

    fn tick(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.fence_expired(now);
        self.append_batch(out);
        if now >= self.next_unclean_election {
            self.next_unclean_election = now.plus(self.cluster.settings.unclean_election_interval);
            self.cluster.elect_unclean_where_allowed();
            self.append_batch(out);
        }
    }

    fn append_batch(&mut self, out: &mut Vec<Output>) {
        out.extend(self.cluster.take_batch());
    }

    fn release(&mut self, out: &mut Vec<Output>) {
        while self.waiting.front().is_some_and(|waiting| waiting.after <= self.committed_end) {
            let Some(Waiting { request, response, .. }) = self.waiting.pop_front() else { return };
            out.push(Output::Respond { request, response });
        }
    }
}

fn check_partition(rules: &TopicRules, partition: &PartitionRegistration, name: &str) {
    let PartitionRegistration { replicas, isr, elr, leader, .. } = partition;
    let min_isr = partition.effective_min_isr(rules.config.min_isr);
    assert!(leader.is_none_or(|leader| isr.contains(&leader)), "{name}: {partition:?}");
    assert!(elr.iter().all(|id| !isr.contains(id)), "{name}: {partition:?}");
    assert!(isr.iter().all(|id| replicas.contains(id)), "{name}: {partition:?}");
    if rules.elr_level > 0 && !rules.quirks.elr_outlives_min_isr {
        assert!(elr.is_empty() || isr.len() < min_isr, "{name}: {partition:?}");
    }
    if !rules.quirks.removed_replica_stays_in_elr {
        assert!(elr.iter().all(|id| replicas.contains(id)), "{name}: {partition:?}");
    }
}
