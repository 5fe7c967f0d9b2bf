//! The registered state of brokers and partitions, and how change records apply to it.

use super::record::{DirectoryId, Endpoint, FeatureRange, IncarnationId, PartitionChange};
use crate::kafka::protocol::partition::PartitionMetadata;
use crate::kafka::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch};

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BrokerRegistration {
    /// The broker id.
    pub id: BrokerId,
    /// Identifies the process that registered.
    pub incarnation: IncarnationId,
    /// The broker epoch.
    pub epoch: BrokerEpoch,
    /// The offset of its latest registration record, which it must apply before it is unfenced.
    pub registration_offset: Offset,
    /// Its listeners.
    pub endpoints: Vec<Endpoint>,
    /// Its supported features.
    pub features: Vec<FeatureRange>,
    /// Its rack.
    pub rack: Option<String>,
    /// Not allowed to lead or to join an ISR.
    pub fenced: bool,
    /// In controlled shutdown; treated as fenced for elections and ISRs.
    pub in_controlled_shutdown: bool,
    /// Its log directories.
    pub log_dirs: Vec<DirectoryId>,
}

/// A partition.
/// Invariants: `leader` is in `isr`; `isr` and `elr` are disjoint; no list holds an id twice.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionRegistration {
    /// Assignment order, adding ones included; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// Committed ISR; a set.
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas; a set.
    pub elr: Vec<BrokerId>,
    /// Members that an unclean shutdown took out of the ELR, or the last known leader; a set.
    pub last_known_elr: Vec<BrokerId>,
    /// Being removed by a reassignment.
    pub removing: Vec<BrokerId>,
    /// Being added by a reassignment.
    pub adding: Vec<BrokerId>,
    /// The leader.
    pub leader: Option<BrokerId>,
    /// Uncleanly elected, recovery not yet reported.
    pub recovering: bool,
    /// Leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// Log directory of each replica in assignment order; may be empty.
    pub directories: Vec<DirectoryId>,
}

impl BrokerRegistration {
    /// Unfenced and not in controlled shutdown: may lead, may join an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether a replica in `directory` is usable: it is unassigned or one of the broker's.
    pub fn has_online(&self, directory: DirectoryId) -> bool {
        directory == DirectoryId::UNASSIGNED
            || self.log_dirs.is_empty()
            || self.log_dirs.contains(&directory)
    }
}

impl PartitionRegistration {
    /// A new partition: all `replicas` are in the ISR, and the first leads.
    pub fn created(replicas: &[BrokerId]) -> PartitionRegistration {
        PartitionRegistration {
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            removing: Vec::new(),
            adding: Vec::new(),
            leader: replicas.first().copied(),
            recovering: false,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            directories: Vec::new(),
        }
    }

    /// `min_isr`, capped by the replica count as the leader caps it (spec/kip966.md 2.6).
    pub(crate) fn effective_min_isr(&self, min_isr: usize) -> usize {
        min_isr.min(self.replicas.len())
    }

    /// A replica's log directory, or `UNASSIGNED`.
    pub fn directory_of(&self, replica: BrokerId) -> DirectoryId {
        let index = self.replicas.iter().position(|&id| id == replica);
        let directory = index.and_then(|index| self.directories.get(index));
        directory.copied().unwrap_or(DirectoryId::UNASSIGNED)
    }

    /// The part that a replica's state machine needs, which excludes the ELR.
    pub fn to_partition_metadata(&self) -> PartitionMetadata {
        PartitionMetadata {
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            recovering: self.recovering,
        }
    }

    /// Bumps the epochs as in spec/kip966.md 2.4. They saturate only in a damaged log.
    pub(super) fn apply(&mut self, change: &PartitionChange) {
        fn set<T: Clone>(field: &mut T, value: &Option<T>) {
            if let Some(value) = value {
                field.clone_from(value);
            }
        }
        set(&mut self.replicas, &change.replicas);
        set(&mut self.isr, &change.isr);
        set(&mut self.elr, &change.elr);
        set(&mut self.last_known_elr, &change.last_known_elr);
        set(&mut self.removing, &change.removing);
        set(&mut self.adding, &change.adding);
        set(&mut self.recovering, &change.recovering);
        set(&mut self.directories, &change.directories);
        if let Some(leader) = change.leader {
            self.leader = leader;
            self.leader_epoch = LeaderEpoch(self.leader_epoch.0.saturating_add(1));
        }
        self.partition_epoch = PartitionEpoch(self.partition_epoch.0.saturating_add(1));
    }

    pub(super) fn clear_elr(&mut self) {
        if self.elr.is_empty() && self.last_known_elr.is_empty() {
            return;
        }
        self.elr.clear();
        self.last_known_elr.clear();
        self.partition_epoch = PartitionEpoch(self.partition_epoch.0.saturating_add(1));
    }
}
