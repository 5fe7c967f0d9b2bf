//! The replica state that is common to all roles.

use std::hash::{Hash, Hasher};

use super::log_state::LogState;
use super::message::{PartitionMetadata, Peer, Settings};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionEpoch, ServeFollowers,
};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Local {
    pub(super) id: BrokerId,
    pub(super) epoch: BrokerEpoch,
    pub(super) settings: Settings,
    /// All registered brokers.
    pub(super) peers: Vec<Peer>,
    pub(super) log: LogState,
    /// The state of the log files, or `None` if the caller stores every change of the log at once.
    pub(super) files: Option<Files>,
    pub(super) counters: IsrCounters,
}

/// The state of log files that are updated in the background, and so may lag behind the state
/// machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Files {
    /// The log start offset that is stored durably, below which no crash can move it.
    pub(super) start_offset: Offset,
    /// Whether the files do not yet reflect a truncation or an emptying of the log, or the log
    /// start offset that came with it.
    pub(super) are_stale: bool,
    /// The log start offset at the last truncation or emptying of the log, which the files must
    /// reach to be current again. Later log start offsets are not awaited, since the start may
    /// never stop advancing.
    pub(super) awaited_start: Offset,
}

impl Local {
    /// Returns the log start offset to report to other replicas: the one that the log files have
    /// stored, if that is lower than the one in memory.
    pub(super) fn stored_start(&self) -> Offset {
        let start = self.log.log_start_offset;
        self.files.map_or(start, |files| files.start_offset.min(start))
    }

    /// Notes that the log files lag behind, because the log was truncated to `offset`, or emptied
    /// and restarted there.
    pub(super) fn outdate_files(&mut self, offset: Offset) {
        if let Some(files) = &mut self.files {
            let (start_offset, awaited_start) =
                (files.start_offset.min(offset), self.log.log_start_offset);
            *files = Files { start_offset, are_stale: true, awaited_start };
        }
    }

    pub(super) fn has_stale_files(&self) -> bool {
        self.files.is_some_and(|files| files.are_stale)
    }

    /// Returns the exclusive end of what a leader serves to followers.
    pub(super) fn served_end(&self) -> Offset {
        match self.settings.serve_followers {
            ServeFollowers::BeforeSync => self.log.log_end_offset,
            ServeFollowers::AfterSync => self.log.durable_offset,
        }
    }
}

/// The epochs of the metadata that gave a replica its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Term {
    /// The leader epoch, which fences stale produce and fetch requests.
    pub(super) leader_epoch: LeaderEpoch,
    /// The partition epoch, which orders metadata records and AlterPartition responses.
    pub(super) partition_epoch: PartitionEpoch,
}

impl Term {
    pub(super) fn of(metadata: &PartitionMetadata) -> Term {
        let &PartitionMetadata { leader_epoch, partition_epoch, .. } = metadata;
        Term { leader_epoch, partition_epoch }
    }
}

/// A pending ISR change, for metrics and events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingIsr {
    /// Whether the change is an expansion rather than a shrink.
    pub is_expand: bool,
    /// The replicas that join or leave.
    pub members: Vec<BrokerId>,
    /// The size of the committed ISR.
    pub isr_before: usize,
    /// The size of the proposed ISR.
    pub isr_after: usize,
    /// Effective min ISR.
    pub min_isr: usize,
    /// Partition epoch the proposal is based on.
    pub partition_epoch: PartitionEpoch,
    /// For an expansion, since when the follower has been able to join. For a shrink, when the
    /// longest-lagging replica was last caught up.
    pub detected_at: Option<MonotonicTime>,
}

impl PendingIsr {
    /// Identifies the proposal within its leader epoch.
    pub fn id(&self) -> (PartitionEpoch, bool, &[BrokerId]) {
        (self.partition_epoch, self.is_expand, &self.members)
    }
}

/// Outcomes of the ISR changes that this replica proposed as leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IsrCounters {
    /// Expansions committed.
    pub expands: u64,
    /// Shrinks committed.
    pub shrinks: u64,
    /// Responses with an error or stale epochs.
    pub failed_updates: u64,
}

impl Hash for IsrCounters {
    /// Hashes nothing. The counters affect no decision, so the model checker must not distinguish
    /// states by them.
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
