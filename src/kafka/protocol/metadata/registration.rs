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
    /// The offset of the broker's latest registration record, which it must apply before it is
    /// unfenced.
    pub registration_offset: Offset,
    /// The broker's listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that the broker supports.
    pub features: Vec<FeatureRange>,
    /// The broker's rack.
    pub rack: Option<String>,
    /// Whether the broker is fenced, and so may neither lead nor join an ISR.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown, which elections and ISRs treat like being
    /// fenced.
    pub in_controlled_shutdown: bool,
    /// The ids of the broker's log directories.
    pub log_dirs: Vec<DirectoryId>,
}

/// The controller's state of a partition.
///
/// Invariants: `leader` is in `isr`; `isr` and `elr` are disjoint; no list holds an id twice.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionRegistration {
    /// The replicas in assignment order, including those being added. The first is the preferred
    /// leader.
    pub replicas: Vec<BrokerId>,
    /// The committed ISR, in no particular order.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas (ELR), in no particular order.
    pub elr: Vec<BrokerId>,
    /// The replicas that an unclean shutdown removed from the ELR (feature level 2), or the last
    /// known leader (level 1), in no particular order.
    pub last_known_elr: Vec<BrokerId>,
    /// The replicas that a reassignment is removing.
    pub removing: Vec<BrokerId>,
    /// The replicas that a reassignment is adding.
    pub adding: Vec<BrokerId>,
    /// The leader.
    pub leader: Option<BrokerId>,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered.
    pub recovering: bool,
    /// Leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// Log directory of each replica in assignment order; may be empty.
    pub directories: Vec<DirectoryId>,
}

impl BrokerRegistration {
    /// Returns whether the broker is unfenced and not in controlled shutdown, and so may lead or
    /// join an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Returns whether a replica in `directory` is usable: it is unassigned or one of the broker's.
    pub fn has_online(&self, directory: DirectoryId) -> bool {
        directory == DirectoryId::UNASSIGNED
            || self.log_dirs.is_empty()
            || self.log_dirs.contains(&directory)
    }
}

impl PartitionRegistration {
    /// Creates a new partition: all `replicas` are in the ISR, and the first leads.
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

    /// Returns `min_isr`, capped by the replica count as the leader caps it (spec/kip966.md 2.6).
    pub(crate) fn effective_min_isr(&self, min_isr: usize) -> usize {
        min_isr.min(self.replicas.len())
    }

    /// Returns a replica's log directory, or `UNASSIGNED`.
    pub fn directory_of(&self, replica: BrokerId) -> DirectoryId {
        let index = self.replicas.iter().position(|&id| id == replica);
        let directory = index.and_then(|index| self.directories.get(index));
        directory.copied().unwrap_or(DirectoryId::UNASSIGNED)
    }

    /// Returns the part that a replica's state machine needs, which excludes the ELR.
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

    /// Applies a change record, and bumps the epochs as spec/kip966.md 2.4 prescribes. They can
    /// saturate only in a damaged log.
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
