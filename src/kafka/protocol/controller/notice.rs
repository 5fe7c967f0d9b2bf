//! Notices: four requests from a broker to the controller about a partition, which Kafka does not
//! have.
//!
//! Notices need AlterPartition's fencing by broker epoch and partition epoch. They are therefore
//! sent as ISR proposals that would otherwise be invalid: with an empty ISR, or without a leader
//! epoch.

use super::cluster::Cluster;
use super::election::Election;
use super::partition_change::Targets;
use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionChange, Record};
use crate::kafka::protocol::partition::IsrProposal;
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, TopicPartition,
};

/// The number of other in-sync replicas required before a damaged log is deleted. One is not
/// enough, because it may be damaged too.
const OTHER_COPIES_MIN: usize = 2;

/// The placeholder leader epoch that marks a proposal as [`Notice::Unwritable`] or
/// [`Notice::Handover`].
const NO_EPOCH: LeaderEpoch = LeaderEpoch(-1);

/// A request to the controller that is encoded as an otherwise invalid ISR proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// The sender withdraws an ISR proposal that may still be in transit on a closed connection.
    /// The controller bumps the partition epoch, so that the proposal can no longer be committed.
    Withdrawal,
    /// The sender is a follower and cannot read a part of its log.
    Damage,
    /// The sender is a follower and cannot append what its leader has sent.
    Unwritable,
    /// The sender is the leader and wants to be replaced. The proposal's ISR field lists the
    /// replicas that may succeed it.
    Handover,
}

impl Notice {
    /// Returns the special request (such as a fault report) that this ISR proposal encodes, or
    /// `None` if it is an ordinary ISR change.
    pub(crate) fn of(proposal: &IsrProposal) -> Option<Notice> {
        match (proposal.isr.is_empty(), proposal.recovering, proposal.leader_epoch) {
            (true, false, _) => Some(Notice::Withdrawal),
            (true, true, NO_EPOCH) => Some(Notice::Unwritable),
            (true, true, _) => Some(Notice::Damage),
            (false, true, NO_EPOCH) => Some(Notice::Handover),
            (false, ..) => None,
        }
    }

    /// Encodes a leader's request to pass leadership to the first of `successors` that can lead
    /// ([`Notice::Handover`]) as an ISR proposal.
    pub(crate) fn handover(
        partition_epoch: PartitionEpoch,
        successors: Vec<(BrokerId, Option<BrokerEpoch>)>,
    ) -> IsrProposal {
        IsrProposal { leader_epoch: NO_EPOCH, partition_epoch, isr: successors, recovering: true }
    }

    /// Encodes this withdrawal or fault report as an ISR proposal that is valid only at these
    /// epochs. A leadership handover is encoded by `handover` instead.
    pub(crate) fn at(
        self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
    ) -> IsrProposal {
        let recovering = self != Notice::Withdrawal;
        let leader_epoch = if self == Notice::Unwritable { NO_EPOCH } else { leader_epoch };
        IsrProposal { leader_epoch, partition_epoch, isr: Vec::new(), recovering }
    }

    /// Returns whether the partition stays writable without the replica on `broker`. For a damaged
    /// replica, `OTHER_COPIES_MIN` other replicas must also be in sync.
    pub(crate) fn can_spare(
        self,
        metadata: &ClusterMetadata,
        id: TopicPartition,
        broker: BrokerId,
    ) -> bool {
        let Some((partition, topic)) = metadata.partition(id).zip(metadata.topic(id.topic)) else {
            return false;
        };
        let others = partition.isr.iter().filter(|&&member| member != broker).count();
        let min_isr = metadata.topic_config(&topic.name).min_isr;
        let copies_min = if self == Notice::Damage { OTHER_COPIES_MIN } else { 1 };
        partition.leader.is_some() && others >= min_isr.max(copies_min)
    }
}

impl Cluster {
    /// Acts on a notice, which is a broker's request encoded as an ISR proposal. The response is
    /// always an error code, because the proposal's ISR is never committed as such. The sender
    /// learns the outcome from the metadata log.
    pub(super) fn take_notice(
        &mut self,
        sender: BrokerId,
        id: TopicPartition,
        notice: Notice,
        proposal: &IsrProposal,
    ) -> ErrorCode {
        let Some(partition) = self.metadata.partition(id) else {
            return ErrorCode::UnknownTopicOrPartition;
        };
        let (partition_epoch, leads) = (proposal.partition_epoch, partition.leader == Some(sender));
        match notice {
            _ if partition_epoch > partition.partition_epoch => return ErrorCode::NotController,
            _ if partition_epoch < partition.partition_epoch => {}
            Notice::Withdrawal if leads => {
                self.write(Record::PartitionChange(PartitionChange::none(id)));
            }
            Notice::Handover if leads => {
                if self.hand_over(id, &proposal.isr).is_none() {
                    return ErrorCode::IneligibleReplica;
                }
            }
            Notice::Damage | Notice::Unwritable if !leads && partition.isr.contains(&sender) => {
                self.relieve(id, sender, notice);
            }
            _ => return ErrorCode::InvalidRequest,
        }
        ErrorCode::InvalidUpdateVersion
    }

    /// Makes the first eligible one of `successors` the leader. The previous leader stays in the
    /// ISR, so it can lead again if its successor is fenced.
    fn hand_over(
        &mut self,
        id: TopicPartition,
        successors: &[(BrokerId, Option<BrokerEpoch>)],
    ) -> Option<PartitionChange> {
        let partition = self.metadata.partition(id)?;
        let &(successor, _) = successors.iter().find(|&&(broker, epoch)| {
            partition.isr.contains(&broker)
                && self.is_online(partition, broker)
                && epoch.is_none_or(|epoch| self.current_registration(broker, epoch).is_ok())
        })?;
        self.change_partition(id, Targets::of(partition, Election::Chosen(successor)), None)
    }

    /// Removes a faulty follower from the ISR if the partition can do without it.
    fn relieve(&mut self, id: TopicPartition, faulty: BrokerId, notice: Notice) {
        let Some(partition) = self.metadata.partition(id) else { return };
        let Some(leader) = partition.leader else { return };
        if !self.is_online(partition, leader) || !notice.can_spare(&self.metadata, id, faulty) {
            return;
        }
        let mut targets = Targets::of(partition, Election::Chosen(leader));
        targets.isr.retain(|&member| member != faulty);
        if self.change_partition(id, targets, None).is_some_and(|change| change.leader.is_none()) {
            // Bump the leader epoch. That fences the removed follower's earlier fetches, whose
            // offsets are wrong once a damaged log is deleted. It also keeps the high watermark
            // from waiting for a replica that was caught up until now.
            let change =
                PartitionChange { leader: Some(Some(leader)), ..PartitionChange::none(id) };
            self.write(Record::PartitionChange(change));
        }
    }
}
