//! Two requests about a partition that Kafka does not have. They need AlterPartition's fencing by
//! broker, leader and partition epoch, so they are sent as proposals with an empty ISR, which is
//! invalid otherwise. The recovery state tells them apart.

use super::cluster::Cluster;
use super::election::Election;
use super::partition_change::Targets;
use crate::protocol::metadata::{ClusterMetadata, PartitionChange, Record};
use crate::protocol::partition::IsrProposal;
use crate::types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, TopicPartition};

/// A damaged log is deleted only while this many others are in sync: a single one may be damaged too.
const OTHER_COPIES_MIN: usize = 2;

/// What a proposal with an empty ISR asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// Raise the partition epoch, so that a copy of the sender's proposal that is still on a closed
    /// connection can no longer be committed.
    Withdrawal,
    /// The sender cannot read a part of its log.
    Damage,
}

impl Notice {
    /// `None` for an ordinary proposal.
    pub(crate) fn of(proposal: &IsrProposal) -> Option<Notice> {
        let notice = if proposal.recovering { Notice::Damage } else { Notice::Withdrawal };
        proposal.isr.is_empty().then_some(notice)
    }

    /// The notice as it is sent; it is valid only at these epochs.
    pub(crate) fn at(
        self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
    ) -> IsrProposal {
        let recovering = self == Notice::Damage;
        IsrProposal { leader_epoch, partition_epoch, isr: Vec::new(), recovering }
    }
}

/// Whether the partition stays writable and redundant without the replica on `broker`.
pub(crate) fn can_spare(metadata: &ClusterMetadata, id: TopicPartition, broker: BrokerId) -> bool {
    let Some((partition, topic)) = metadata.partition(id).zip(metadata.topic(id.topic)) else {
        return false;
    };
    let others = partition.isr.iter().filter(|&&member| member != broker).count();
    let min_isr = metadata.topic_config(&topic.name).min_isr;
    partition.leader.is_some() && others >= min_isr.max(OTHER_COPIES_MIN)
}

impl Cluster {
    /// Acts on a notice. No ISR of the sender's is committed, so the response is always an error;
    /// the sender learns the outcome from the metadata log.
    pub(super) fn take_notice(
        &mut self,
        sender: BrokerId,
        id: TopicPartition,
        notice: Notice,
        partition_epoch: PartitionEpoch,
    ) -> ErrorCode {
        let Some(partition) = self.metadata.partition(id) else {
            return ErrorCode::UnknownTopicOrPartition;
        };
        match notice {
            _ if partition_epoch > partition.partition_epoch => return ErrorCode::NotController,
            _ if partition_epoch < partition.partition_epoch => {}
            Notice::Withdrawal if partition.leader == Some(sender) => {
                self.write(Record::PartitionChange(PartitionChange::none(id)));
            }
            Notice::Damage if partition.isr.contains(&sender) => self.relieve(id, sender),
            Notice::Withdrawal | Notice::Damage => return ErrorCode::InvalidRequest,
        }
        ErrorCode::InvalidUpdateVersion
    }

    /// Moves leadership off a damaged replica, and removes it from the ISR if it can be spared.
    fn relieve(&mut self, id: TopicPartition, damaged: BrokerId) {
        let Some(partition) = self.metadata.partition(id) else { return };
        let may_lead = |replica: &BrokerId| {
            let broker = self.metadata.broker(*replica).filter(|broker| broker.is_active());
            partition.isr.contains(replica)
                && broker.is_some_and(|broker| broker.has_online(partition.directory_of(*replica)))
        };
        // In rotation, so that an intact replica gets its turn if several are damaged.
        let from_damaged = partition.replicas.iter().cycle().skip_while(|&&it| it != damaged);
        let mut successors = from_damaged.take(partition.replicas.len()).skip(1).copied();
        let leader = partition.leader.filter(|&leader| leader != damaged);
        let Some(leader) = leader.or_else(|| successors.find(may_lead)).filter(may_lead) else {
            return;
        };
        let mut targets = Targets::of(partition, Election::Chosen(leader));
        if can_spare(&self.metadata, id, damaged) {
            targets.isr.retain(|&member| member != damaged);
        }
        if self.change_partition(id, targets, None).is_some_and(|change| change.leader.is_none()) {
            // A new leader epoch fences the fetches that claim the log which is about to be deleted.
            let change =
                PartitionChange { leader: Some(Some(leader)), ..PartitionChange::none(id) };
            self.write(Record::PartitionChange(change));
        }
    }
}
