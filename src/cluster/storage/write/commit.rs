//! Tracks a log's commit groups in flight, and derives its durable offset from their completions.
//!
//! Completions may arrive out of order. The durable offset advances only over a contiguous prefix
//! of completed groups.
//!
//! The kernel reports a write-back error to just one of the syncs that overlap on an open file,
//! which may be that of a later group. A buffered group therefore also waits for the syncs that
//! were in flight when its own completed. It waits for none that began later, so it cannot starve.

use std::collections::VecDeque;

use crate::kafka::types::Offset;
use crate::runtime::engine::OperationId;

/// A commit group that was issued and is not durable yet.
#[derive(Debug)]
struct Group {
    /// The operation whose completion the group waits for; `None` once it has completed.
    waits_for: Option<OperationId>,
    /// The latest other sync that was in flight when this group's sync completed. It may have
    /// received this group's write-back error.
    overlaps: Option<OperationId>,
    /// The offset after the group's last batch.
    end_offset: Offset,
    /// The bytes of the group's batches.
    payload_bytes: usize,
}

/// The issued commit groups that are not durable yet, oldest first.
///
/// Invariants: end offsets do not decrease from front to back; the front group has not completed,
/// unless it waits for an overlapping sync; operation ids increase.
#[derive(Debug, Default)]
pub(in crate::cluster::storage) struct Commits {
    groups: VecDeque<Group>,
    in_flight: usize,
    /// Whether the operations are syncs of buffered writes, which may receive each other's
    /// write-back errors.
    pub(in crate::cluster::storage) shares_errors: bool,
    /// The sync of `flush.ms` in flight, which belongs to no group.
    pub(in crate::cluster::storage) flush: Option<OperationId>,
}

/// The progress in durability that a completion has brought.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Progress {
    /// The new durable offset, if any group has become durable.
    pub(in crate::cluster::storage) durable_offset: Option<Offset>,
    /// The bytes of the batches that have just become durable.
    pub(in crate::cluster::storage) payload_bytes: usize,
}

impl Commits {
    /// Returns the number of groups that wait for a completion.
    pub(in crate::cluster::storage) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Returns the end offset of the last group, or `None` if all are durable.
    pub(in crate::cluster::storage) fn end_offset(&self) -> Option<Offset> {
        self.groups.back().map(|group| group.end_offset)
    }

    /// Returns the operations in flight, in no order.
    fn operations(&self) -> impl Iterator<Item = OperationId> {
        self.groups.iter().filter_map(|group| group.waits_for).chain(self.flush)
    }

    /// Adds a commit group that completes with the operation `waits_for`, or at once if that is
    /// `None`. Returns what has become durable as a result.
    pub(in crate::cluster::storage) fn push(
        &mut self,
        waits_for: Option<OperationId>,
        end_offset: Offset,
        payload_bytes: usize,
    ) -> Progress {
        debug_assert!(
            payload_bytes == 0 || self.end_offset() <= Some(end_offset),
            "batches are issued in the order of their offsets"
        );
        if waits_for.is_none() && self.groups.is_empty() {
            return Progress { durable_offset: Some(end_offset), payload_bytes };
        }
        self.in_flight += usize::from(waits_for.is_some());
        self.groups.push_back(Group { waits_for, overlaps: None, end_offset, payload_bytes });
        self.advance()
    }

    /// Marks `operation` as completed, and returns what has become durable as a result. Returns
    /// `None` if the operation is not in flight.
    pub(in crate::cluster::storage) fn complete(
        &mut self,
        operation: OperationId,
    ) -> Option<Progress> {
        if self.flush.take_if(|flush| *flush == operation).is_some() {
            return Some(self.advance());
        }
        let latest = self.operations().max().filter(|_| self.shares_errors);
        let group = self.groups.iter_mut().find(|group| group.waits_for == Some(operation))?;
        (group.waits_for, group.overlaps) = (None, latest);
        self.in_flight -= 1;
        Some(self.advance())
    }

    /// Lowers the groups' end offsets to at most `end_offset`, after a truncation.
    pub(in crate::cluster::storage) fn clamp(&mut self, end_offset: Offset) {
        for group in &mut self.groups {
            group.end_offset = group.end_offset.min(end_offset);
        }
    }

    /// Sets every group's end to `offset`, where the log has restarted, so that their completions
    /// no longer advance the durable offset.
    pub(in crate::cluster::storage) fn restart(&mut self, offset: Offset) {
        for group in &mut self.groups {
            group.end_offset = offset;
        }
    }

    /// Returns the bytes of the batches that are issued but not durable.
    pub(in crate::cluster::storage) fn payload_bytes(&self) -> usize {
        self.groups.iter().map(|group| group.payload_bytes).sum()
    }

    fn advance(&mut self) -> Progress {
        debug_assert_eq!(
            self.in_flight,
            self.groups.iter().filter(|group| group.waits_for.is_some()).count()
        );
        let mut progress = Progress::default();
        let oldest = self.operations().min();
        while let Some(group) = self.groups.front()
            && group.waits_for.is_none()
            && (oldest.is_none() || group.overlaps < oldest)
        {
            progress.durable_offset = Some(group.end_offset);
            progress.payload_bytes += group.payload_bytes;
            self.groups.pop_front();
        }
        progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(number: u64) -> Option<OperationId> {
        Some(OperationId(number))
    }

    #[test]
    fn the_durable_offset_waits_for_the_gap_to_close() {
        let mut commits = Commits::default();
        assert_eq!(commits.push(None, Offset(5), 50).durable_offset, Some(Offset(5)));
        for (number, end) in [(1, 10), (2, 20), (3, 30)] {
            assert_eq!(commits.push(operation(number), Offset(end), 100), Progress::default());
        }
        assert_eq!(commits.push(None, Offset(31), 1), Progress::default(), "behind the others");
        assert_eq!(commits.in_flight(), 3);
        assert_eq!(commits.complete(OperationId(2)), Some(Progress::default()));
        assert_eq!(commits.complete(OperationId(2)), None, "once");
        let progress = Progress { durable_offset: Some(Offset(20)), payload_bytes: 200 };
        assert_eq!(commits.complete(OperationId(1)), Some(progress));
        assert_eq!(commits.payload_bytes(), 101);
        let progress = Progress { durable_offset: Some(Offset(31)), payload_bytes: 101 };
        assert_eq!(commits.complete(OperationId(3)), Some(progress));
        assert_eq!(commits.in_flight(), 0);
    }

    #[test]
    fn a_buffered_group_waits_for_the_syncs_that_overlapped_its_own_and_no_others() {
        let mut commits = Commits { shares_errors: true, ..Commits::default() };
        let complete = |commits: &mut Commits, number| {
            commits.complete(OperationId(number)).unwrap().durable_offset
        };
        commits.push(operation(1), Offset(10), 1);
        commits.push(operation(2), Offset(20), 1);
        assert_eq!(complete(&mut commits, 1), None);
        commits.push(operation(3), Offset(30), 1);
        assert_eq!(complete(&mut commits, 2), Some(Offset(10)));
        commits.flush = operation(4);
        assert_eq!(complete(&mut commits, 3), Some(Offset(20)));
        assert_eq!(complete(&mut commits, 4), Some(Offset(30)));
    }

    #[test]
    fn a_cut_log_does_not_become_durable_past_its_end() {
        let mut commits = Commits::default();
        commits.push(operation(1), Offset(10), 1);
        commits.push(operation(2), Offset(20), 1);
        commits.clamp(Offset(12));
        let moved = |progress: Option<Progress>| progress.and_then(|moved| moved.durable_offset);
        assert_eq!(moved(commits.complete(OperationId(1))), Some(Offset(10)));
        assert_eq!(moved(commits.complete(OperationId(2))), Some(Offset(12)));
    }
}
