//! Three requests about a partition that Kafka does not have. They need AlterPartition's fencing by
//! broker and partition epoch, so they are sent as proposals with an empty ISR, which is
//! invalid otherwise. The recovery state and the leader epoch tell them apart.

use super::cluster::Cluster;
use super::election::Election;
use super::partition_change::Targets;
use crate::protocol::metadata::{ClusterMetadata, PartitionChange, Record};
use crate::protocol::partition::IsrProposal;
use crate::types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, TopicPartition};

/// A damaged log is deleted only while this many others are in sync: a single one may be damaged too.
const OTHER_COPIES_MIN: usize = 2;

/// The leader epoch of [`Notice::Unwritable`]. An earlier release takes that for [`Notice::Damage`].
const UNWRITABLE: LeaderEpoch = LeaderEpoch(-1);

/// What a proposal with an empty ISR asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// Raise the partition epoch, so that a copy of the sender's proposal that is still on a closed
    /// connection can no longer be committed.
    Withdrawal,
    /// The sender cannot read a part of its log.
    Damage,
    /// The sender cannot append to its log.
    Unwritable,
}

impl Notice {
    /// `None` for an ordinary proposal.
    pub(crate) fn of(proposal: &IsrProposal) -> Option<Notice> {
        let notice = match proposal.recovering {
            true if proposal.leader_epoch == UNWRITABLE => Notice::Unwritable,
            true => Notice::Damage,
            false => Notice::Withdrawal,
        };
        proposal.isr.is_empty().then_some(notice)
    }

    /// The notice as it is sent; it is valid only at these epochs.
    pub(crate) fn at(
        self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
    ) -> IsrProposal {
        let recovering = self != Notice::Withdrawal;
        let leader_epoch = if self == Notice::Unwritable { UNWRITABLE } else { leader_epoch };
        IsrProposal { leader_epoch, partition_epoch, isr: Vec::new(), recovering }
    }

    /// Whether the partition stays writable without the replica on `broker`, and redundant if that
    /// one is damaged.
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
            Notice::Damage | Notice::Unwritable if partition.isr.contains(&sender) => {
                self.relieve(id, sender, notice);
            }
            _ => return ErrorCode::InvalidRequest,
        }
        ErrorCode::InvalidUpdateVersion
    }

    /// Moves leadership off a faulty replica, and removes it from the ISR if it can be spared.
    fn relieve(&mut self, id: TopicPartition, faulty: BrokerId, notice: Notice) {
        let Some(partition) = self.metadata.partition(id) else { return };
        // No follower can join a leader whose log is not open, so the ELR has to take over.
        let is_last = notice == Notice::Unwritable && partition.isr == [faulty];
        let candidates = if is_last { &partition.elr } else { &partition.isr };
        let may_lead = |replica: &BrokerId| {
            candidates.contains(replica) && self.is_online(partition, *replica)
        };
        // In rotation, so that a sound replica gets its turn if several are faulty.
        let from_faulty =
            partition.replicas.iter().cycle().skip_while(|&&replica| replica != faulty);
        let mut successors = from_faulty.take(partition.replicas.len()).skip(1).copied();
        let leader = partition.leader.filter(|&leader| leader != faulty);
        let Some(leader) = leader.or_else(|| successors.find(may_lead)).filter(may_lead) else {
            return;
        };
        let mut targets = Targets::of(partition, Election::Chosen(leader));
        if is_last || notice.can_spare(&self.metadata, id, faulty) {
            targets.isr.retain(|&member| member != faulty);
        }
        if self.change_partition(id, targets, None).is_some_and(|change| change.leader.is_none()) {
            // A new leader epoch fences the fetches that claim the log which is about to be deleted,
            // and keeps the high watermark from waiting for a replica that was caught up until now.
            let change =
                PartitionChange { leader: Some(Some(leader)), ..PartitionChange::none(id) };
            self.write(Record::PartitionChange(change));
        }
    }
}
