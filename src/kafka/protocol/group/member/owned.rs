//! A member's owned partitions: their positions, revocations and uncommitted offsets. Source:
//! spec/rebalancing.md 6.2, steps 2 to 5.

use std::collections::BTreeMap;

use super::Output;
use crate::kafka::protocol::group::GroupPartition;
use crate::kafka::types::Offset;

#[derive(Clone, Copy, Debug)]
struct Owned {
    stage: Stage,
    /// The next offset to process.
    processed: Option<Offset>,
    /// The last commit that the coordinator acknowledged.
    committed: Option<Offset>,
}

/// The stage of an owned partition, with these transitions:
///
/// ```text
/// Waiting -> Fetching: all revocations are complete
/// Fetching -> Running: its committed offset is known
/// Running -> Draining: it is revoked
/// Draining -> Drained: the caller has finished its records
/// Drained -> Running: it is assigned to this member again
/// any -> removed: released or abandoned
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The partition will start once all revoked partitions are released.
    Waiting,
    /// The member is waiting for the partition's committed offset.
    Fetching,
    /// The caller is processing the partition.
    Running,
    /// The caller finishes the records it has taken, and takes no more.
    Draining,
    /// Processing has stopped; the last offset may still need a commit.
    Drained,
}

/// The partitions that a member owns.
///
/// Invariant: `processed` and `committed` never decrease while a partition is owned.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnedPartitions {
    partitions: BTreeMap<GroupPartition, Owned>,
}

impl OwnedPartitions {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn owned(&self) -> impl Iterator<Item = &GroupPartition> {
        self.partitions.keys()
    }

    /// Returns whether a revocation is in progress.
    pub(super) fn is_releasing(&self) -> bool {
        self.partitions.values().any(|owned| owned.stage.is_ending())
    }

    /// Returns whether the caller is still processing a revoked partition.
    pub(super) fn is_draining(&self) -> bool {
        self.partitions.values().any(|owned| owned.stage == Stage::Draining)
    }

    /// Returns whether a revoked partition waits only for its final commit.
    pub(super) fn waits_for_commit(&self) -> bool {
        self.partitions.values().any(|owned| owned.stage == Stage::Drained)
    }

    /// Adds newly assigned partitions. With `wait`, they start after all revocations.
    pub(super) fn add(&mut self, partitions: Vec<GroupPartition>, wait: bool) {
        let stage = if wait { Stage::Waiting } else { Stage::Fetching };
        let owned = Owned { stage, processed: None, committed: None };
        self.partitions.extend(partitions.into_iter().map(|partition| (partition, owned)));
    }

    /// Starts the waiting partitions if no revocation is in progress.
    pub(super) fn end_waits(&mut self) {
        if self.is_releasing() {
            return;
        }
        for owned in self.partitions.values_mut().filter(|owned| owned.stage == Stage::Waiting) {
            owned.stage = Stage::Fetching;
        }
    }

    /// Restarts the partitions in `assigned` that were drained but are still owned because their
    /// final commit failed.
    pub(super) fn resume(&mut self, assigned: &[GroupPartition], out: &mut Vec<Output>) {
        for partition in assigned {
            let Some(owned) = self.partitions.get_mut(partition) else { continue };
            if owned.stage == Stage::Drained {
                owned.stage = Stage::Running;
                out.push(Output::Start(partition.clone(), owned.processed));
            }
        }
    }

    pub(super) fn is_fetching(&self) -> bool {
        self.partitions.values().any(|owned| owned.stage == Stage::Fetching)
    }

    /// Returns the partitions that need an OffsetFetch.
    pub(super) fn to_fetch(&self) -> Vec<GroupPartition> {
        let fetching = self.partitions.iter().filter(|(_, owned)| owned.stage == Stage::Fetching);
        fetching.map(|(partition, _)| partition.clone()).collect()
    }

    /// Starts a partition at its committed offset.
    pub(super) fn start(
        &mut self,
        partition: GroupPartition,
        committed: Option<Offset>,
        out: &mut Vec<Output>,
    ) {
        let Some(owned) = self.partitions.get_mut(&partition) else { return };
        if owned.stage == Stage::Fetching {
            *owned = Owned { stage: Stage::Running, processed: committed, committed };
            out.push(Output::Start(partition, committed));
        }
    }

    pub(super) fn processed(&mut self, partition: &GroupPartition, next: Offset) {
        if let Some(owned) = self.partitions.get_mut(partition) {
            owned.processed = owned.processed.max(Some(next));
        }
    }

    /// Starts revoking a partition.
    pub(super) fn stop(&mut self, partition: &GroupPartition, out: &mut Vec<Output>) {
        let Some(owned) = self.partitions.get_mut(partition) else { return };
        match owned.stage {
            Stage::Waiting | Stage::Fetching => self.release(partition, out),
            Stage::Running => {
                owned.stage = Stage::Draining;
                out.push(Output::Stop(partition.clone()));
            }
            Stage::Draining | Stage::Drained => {}
        }
    }

    /// Starts revoking all partitions.
    pub(super) fn stop_all(&mut self, out: &mut Vec<Output>) {
        let all: Vec<GroupPartition> = self.partitions.keys().cloned().collect();
        for partition in all {
            self.stop(&partition, out);
        }
    }

    pub(super) fn drained(&mut self, partition: &GroupPartition, out: &mut Vec<Output>) {
        let Some(owned) = self.partitions.get_mut(partition) else { return };
        if owned.stage == Stage::Draining {
            owned.stage = Stage::Drained;
            self.release_if_committed(partition, out);
        }
    }

    /// Returns the processed offsets that are not committed yet.
    pub(super) fn to_commit(&self) -> Vec<(GroupPartition, Offset)> {
        let dirty = |(partition, owned): (&GroupPartition, &Owned)| {
            let offset = owned.processed.filter(|_| owned.is_dirty())?;
            Some((partition.clone(), offset))
        };
        self.partitions.iter().filter_map(dirty).collect()
    }

    pub(super) fn committed(
        &mut self,
        partition: &GroupPartition,
        offset: Offset,
        out: &mut Vec<Output>,
    ) {
        let Some(owned) = self.partitions.get_mut(partition) else { return };
        owned.committed = owned.committed.max(Some(offset));
        self.release_if_committed(partition, out);
    }

    /// Drops all partitions without committing.
    pub(super) fn abandon(&mut self, out: &mut Vec<Output>) {
        if !self.partitions.is_empty() {
            self.partitions.clear();
            out.push(Output::Abandon);
        }
    }

    fn release_if_committed(&mut self, partition: &GroupPartition, out: &mut Vec<Output>) {
        let owned = &self.partitions[partition];
        if owned.stage == Stage::Drained && !owned.is_dirty() {
            self.release(partition, out);
        }
    }

    fn release(&mut self, partition: &GroupPartition, out: &mut Vec<Output>) {
        self.partitions.remove(partition);
        out.push(Output::Released(partition.clone()));
    }
}

impl Owned {
    /// Returns whether the partition has processed records that are not committed.
    ///
    /// A late response to a commit from an earlier ownership can put `committed` ahead of
    /// `processed`. That does not count, because committing would then move the offset backwards.
    fn is_dirty(&self) -> bool {
        self.processed > self.committed
    }
}

impl Stage {
    fn is_ending(self) -> bool {
        match self {
            Stage::Waiting | Stage::Fetching | Stage::Running => false,
            Stage::Draining | Stage::Drained => true,
        }
    }
}
