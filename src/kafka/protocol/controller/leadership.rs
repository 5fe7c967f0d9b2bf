//! Handles ElectLeaders, AlterPartitionReassignments and AssignReplicasToDirs.
//!
//! Source: spec/kip966.md 2.8, 2.5.

use super::election::Election;
use super::partition_change::Targets;
use super::placement::check_replicas;
use super::recovery::Mode;
use super::topic_rules::RECOVERY_LEVEL;
use super::{
    Controller, DirectoryAssignment, ElectLeaders, ElectionKind, PartitionName, Reassignment,
    Refusal,
};
use crate::kafka::protocol::metadata::{
    ClusterMetadata, DirectoryId, ELR_FEATURE, PartitionRegistration, topic_config,
};
use crate::kafka::types::{BrokerId, ErrorCode, MonotonicTime, TopicPartition};

impl Controller {
    pub(super) fn elect_leaders(
        &mut self,
        now: MonotonicTime,
        request: ElectLeaders,
        deadline: Option<MonotonicTime>,
    ) -> Vec<(PartitionName, Result<(), Refusal>)> {
        let ElectLeaders { kind, partitions } = request;
        let all = partitions.is_none();
        let names = partitions.unwrap_or_else(|| partition_names(&self.cluster.metadata));
        let elect = |(index, name): (usize, PartitionName)| {
            let outcome =
                wish(&kind, index).and_then(|wish| self.grant(now, &name, wish, deadline));
            (name, outcome)
        };
        let outcomes = names.into_iter().enumerate().map(elect);
        let needed = |(_, outcome): &(PartitionName, Result<(), Refusal>)| {
            let needless = ErrorCode::ElectionNotNeeded;
            !all || outcome.as_ref().err().is_none_or(|refusal| refusal.error != needless)
        };
        outcomes.filter(needed).collect()
    }

    /// Rejects a longest-log or designated election if the unclean recovery manager, which these
    /// need, is not available for the partition.
    fn check_manager(&self, id: TopicPartition, wish: &RequestedElection) -> Result<(), Refusal> {
        let by_manager = match wish {
            RequestedElection::Recover(_) | RequestedElection::Elect(Election::Chosen(_)) => true,
            RequestedElection::Elect(
                Election::Preferred | Election::Unclean | Election::Online,
            ) => false,
        };
        let rules = self.cluster.election_rules(id);
        if !by_manager || rules.is_some_and(|rules| rules.recovery_manager) {
            return Ok(());
        }
        let level = self.cluster.metadata.feature(ELR_FEATURE);
        let reason = if level < RECOVERY_LEVEL {
            format!("{ELR_FEATURE} is {level}, must be {RECOVERY_LEVEL}")
        } else if rules.is_some_and(|rules| rules.elr_level < RECOVERY_LEVEL) {
            format!("it does not exist under {} = kafka-4.2", topic_config::COMPAT)
        } else {
            "it is turned off".to_owned()
        };
        let message = format!(
            "a longest-log or designated election needs the unclean recovery manager: {reason}"
        );
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }

    fn grant(
        &mut self,
        now: MonotonicTime,
        name: &PartitionName,
        wish: RequestedElection,
        deadline: Option<MonotonicTime>,
    ) -> Result<(), Refusal> {
        let (id, partition) = named(&self.cluster.metadata, name)?;
        self.check_manager(id, &wish)?;
        check_need(partition, &wish)?;
        let election = match wish {
            RequestedElection::Recover(mode) => {
                self.recovery.begin_on_request(now, id, mode, deadline, &self.cluster.metadata);
                return Ok(());
            }
            RequestedElection::Elect(election) => election,
        };
        let targets = Targets::of(partition, election);
        let failure = failure(partition, election);
        self.cluster.change_partition(id, targets, None).map(|_| ()).ok_or(failure)
    }

    pub(super) fn reassign_all(
        &mut self,
        requests: Vec<Reassignment>,
    ) -> Vec<(PartitionName, Result<(), Refusal>)> {
        let reassign = |Reassignment { partition, target }| {
            let outcome = self.reassign(&partition, target);
            (partition, outcome)
        };
        requests.into_iter().map(reassign).collect()
    }

    fn reassign(
        &mut self,
        name: &PartitionName,
        target: Option<Vec<BrokerId>>,
    ) -> Result<(), Refusal> {
        let (id, partition) = named(&self.cluster.metadata, name)?;
        let targets = match target {
            Some(target) => {
                check_replicas(&self.cluster.metadata, &target).map_err(|message| {
                    let message = format!("target replicas: {message}");
                    Refusal::new(ErrorCode::InvalidReplicaAssignment, message)
                })?;
                reassigned(Targets::of(partition, Election::Online), &target)
            }
            None => self.cancelled(id, partition)?,
        };
        self.cluster.change_partition(id, targets, None);
        Ok(())
    }

    /// Returns the target state that cancels a reassignment: the partition without the replicas
    /// that are being added.
    ///
    /// # Errors
    /// No reassignment is in progress, or cancelling could lose records because no original replica
    /// is in the ISR, and no unclean election is allowed or possible.
    fn cancelled(
        &self,
        id: TopicPartition,
        partition: &PartitionRegistration,
    ) -> Result<Targets, Refusal> {
        let PartitionRegistration { isr, elr, last_known_elr, adding, removing, .. } = partition;
        if adding.is_empty() && removing.is_empty() {
            let message = "the partition's replicas are not being moved";
            return Err(Refusal::new(ErrorCode::NoReassignmentInProgress, message));
        }
        let mut targets = Targets::of(partition, Election::Online);
        targets.end_reassignment(adding);
        let mut candidates = isr.iter().chain(elr).chain(last_known_elr);
        if !targets.isr.is_empty() || !candidates.any(|broker| adding.contains(broker)) {
            return Ok(targets);
        }
        let rules = self.cluster.topic_rules(id.topic);
        let may_lose = rules.is_some_and(|rules| rules.config.unclean_election);
        let online =
            targets.replicas.iter().filter(|&&broker| self.cluster.is_online(partition, broker));
        match online.min_by_key(|broker| !elr.contains(broker)).copied() {
            Some(leader) if may_lose => {
                Ok(Targets { election: Election::Chosen(leader), ..targets })
            }
            _ => {
                let message = format!(
                    "no original replica is in the ISR, so cancelling could lose records: wait for \
                     one to catch up, or start one and set {}=true",
                    topic_config::UNCLEAN_ELECTION
                );
                Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message))
            }
        }
    }

    pub(super) fn assign_directory(
        &mut self,
        request: DirectoryAssignment,
    ) -> Result<(), ErrorCode> {
        let DirectoryAssignment { broker, epoch, id, directory } = request;
        self.cluster.current_registration(broker, epoch)?;
        let partition =
            self.cluster.metadata.partition(id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let index = partition.replicas.iter().position(|&replica| replica == broker);
        let index = index.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut targets = Targets::of(partition, Election::Online);
        targets.directories.resize(targets.replicas.len(), DirectoryId::UNASSIGNED);
        targets.directories[index] = directory;
        let rules = self.cluster.topic_rules(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
        let elr_on = rules.elr_level > 0 && !rules.quirks.directory_assignment_wipes_elr;
        self.cluster.change_partition_with(id, targets, None, elr_on);
        Ok(())
    }
}

fn partition_names(metadata: &ClusterMetadata) -> Vec<PartitionName> {
    let topics = metadata.topics();
    let names = topics.flat_map(|topic| {
        topic
            .partitions
            .keys()
            .map(|&partition| PartitionName { topic: topic.name.clone(), partition })
    });
    names.collect()
}

/// The election requested for one partition.
#[derive(Clone, Copy, Debug)]
enum RequestedElection {
    Elect(Election),
    Recover(Mode),
}

/// Returns the election requested for the partition at position `index` of the request.
fn wish(kind: &ElectionKind, index: usize) -> Result<RequestedElection, Refusal> {
    Ok(match kind {
        ElectionKind::Preferred => RequestedElection::Elect(Election::Preferred),
        ElectionKind::Unclean => RequestedElection::Elect(Election::Unclean),
        ElectionKind::LongestLogBalanced => RequestedElection::Recover(Mode::Balanced),
        ElectionKind::LongestLogProactive => RequestedElection::Recover(Mode::Proactive),
        ElectionKind::Designated(leaders) => {
            let leader = leaders.get(index).copied().ok_or_else(|| {
                Refusal::new(ErrorCode::InvalidRequest, "no leader is named for the partition")
            })?;
            RequestedElection::Elect(Election::Chosen(leader))
        }
    })
}

/// Rejects an election that is not needed. A preferred election may replace a leader, while all
/// other kinds need a leaderless partition.
fn check_need(partition: &PartitionRegistration, wish: &RequestedElection) -> Result<(), Refusal> {
    let message = match (wish, partition.leader) {
        (_, None) => return Ok(()),
        (RequestedElection::Elect(Election::Preferred), leader)
            if leader != partition.replicas.first().copied() =>
        {
            return Ok(());
        }
        (RequestedElection::Elect(Election::Preferred), Some(leader)) => {
            format!("the preferred replica {leader} leads already")
        }
        (_, Some(leader)) => format!("the partition has a leader: {leader}"),
    };
    Err(Refusal::new(ErrorCode::ElectionNotNeeded, message))
}

fn failure(partition: &PartitionRegistration, election: Election) -> Refusal {
    match election {
        Election::Preferred => Refusal::new(
            ErrorCode::PreferredLeaderNotAvailable,
            "the preferred replica is not in the ISR, or its broker is not active",
        ),
        Election::Chosen(leader) if !partition.replicas.contains(&leader) => Refusal::new(
            ErrorCode::InvalidRequest,
            format!("broker {leader} has no replica of the partition"),
        ),
        Election::Chosen(leader) => Refusal::new(
            ErrorCode::EligibleLeadersNotAvailable,
            format!("broker {leader} is not active"),
        ),
        Election::Unclean | Election::Online => Refusal::new(
            ErrorCode::EligibleLeadersNotAvailable,
            "no replica is on an active broker",
        ),
    }
}

/// Looks up a partition by its topic's name and its index.
///
/// # Errors
/// There is no such partition.
fn named<'m>(
    metadata: &'m ClusterMetadata,
    name: &PartitionName,
) -> Result<(TopicPartition, &'m PartitionRegistration), Refusal> {
    let known = metadata.topic_id(&name.topic).and_then(|topic| {
        let id = TopicPartition { topic, partition: name.partition };
        metadata.partition(id).map(|partition| (id, partition))
    });
    known.ok_or_else(|| {
        Refusal::new(ErrorCode::UnknownTopicOrPartition, "the partition does not exist")
    })
}

/// Returns the state that starts a reassignment to `target`: the target replicas first, then those
/// to remove.
///
/// A replica that only an earlier, unfinished reassignment added is listed as both adding and
/// removing, so that a cancellation drops it too.
fn reassigned(mut targets: Targets, target: &[BrokerId]) -> Targets {
    let old = targets.clone();
    let kept = |id: &BrokerId| old.replicas.contains(id) && !old.adding.contains(id);
    targets.removing = old.replicas.iter().copied().filter(|id| !target.contains(id)).collect();
    targets.replicas = target.iter().chain(&targets.removing).copied().collect();
    targets.adding = targets.replicas.iter().copied().filter(|id| !kept(id)).collect();
    if !old.directories.is_empty() {
        let directory = |id: &BrokerId| {
            let index = old.replicas.iter().position(|replica| replica == id);
            let known = index.and_then(|index| old.directories.get(index));
            known.copied().unwrap_or(DirectoryId::UNASSIGNED)
        };
        targets.directories = targets.replicas.iter().map(directory).collect();
    }
    targets
}
