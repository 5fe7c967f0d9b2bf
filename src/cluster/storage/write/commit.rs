//! Commit groups: what is in flight, in order, and how far it is durable without a gap.
//!
//! Completions may come out of order; the durable offset moves over the contiguous prefix only.
//!
//! The kernel reports a write-back error to just one of the syncs that overlap on an open file,
//! which may be that of a later group. So a buffered group also waits for the syncs that were in
//! flight when its own completed. It waits for none that began later, so it cannot starve.

use std::collections::VecDeque;

use crate::kafka::types::Offset;
use crate::runtime::engine::OperationId;

/// One group that was issued.
#[derive(Debug)]
struct Group {
    /// Whose completion makes it done; `None` once it is done.
    waits_for: Option<OperationId>,
    /// The latest operation that may have received this group's error.
    overlaps: Option<OperationId>,
    /// Offset after its last batch.
    end_offset: Offset,
    /// Bytes of its batches.
    payload_bytes: usize,
}

/// The groups from the first that is not done on.
///
/// Invariants: end offsets do not fall from front to back; the front group is not done, unless it
/// waits for an overlapping sync. Operation ids rise.
#[derive(Debug, Default)]
pub(in crate::cluster::storage) struct Commits {
    groups: VecDeque<Group>,
    in_flight: usize,
    /// Whether operations are syncs of buffered writes.
    pub(in crate::cluster::storage) shares_errors: bool,
    /// The sync of `flush.ms` in flight, which belongs to no group.
    pub(in crate::cluster::storage) flush: Option<OperationId>,
}

/// What became durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster::storage) struct Progress {
    /// The new durable offset, if the prefix grew.
    pub(in crate::cluster::storage) durable_offset: Option<Offset>,
    /// Bytes of batches that are durable now and were not before.
    pub(in crate::cluster::storage) payload_bytes: usize,
}

impl Commits {
    /// Groups that wait for a completion.
    pub(in crate::cluster::storage) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Where the last group ends, unless all are done.
    pub(in crate::cluster::storage) fn end_offset(&self) -> Option<Offset> {
        self.groups.back().map(|group| group.end_offset)
    }

    /// The operations in flight, in no order.
    fn operations(&self) -> impl Iterator<Item = OperationId> {
        self.groups.iter().filter_map(|group| group.waits_for).chain(self.flush)
    }

    /// Adds a group that is done when `waits_for` is, or at once.
    pub(in crate::cluster::storage) fn push(
        &mut self,
        waits_for: Option<OperationId>,
        end_offset: Offset,
        payload_bytes: usize,
    ) -> Progress {
        if waits_for.is_none() && self.groups.is_empty() {
            return Progress { durable_offset: Some(end_offset), payload_bytes };
        }
        self.in_flight += usize::from(waits_for.is_some());
        self.groups.push_back(Group { waits_for, overlaps: None, end_offset, payload_bytes });
        self.advance()
    }

    /// Marks `operation` done. `None` if it is not in flight.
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

    /// The log was cut: no group ends past `end_offset`.
    pub(in crate::cluster::storage) fn clamp(&mut self, end_offset: Offset) {
        for group in &mut self.groups {
            group.end_offset = group.end_offset.min(end_offset);
        }
    }

    /// The log starts anew at `offset`: what is in flight no longer moves anything.
    pub(in crate::cluster::storage) fn restart(&mut self, offset: Offset) {
        for group in &mut self.groups {
            group.end_offset = offset;
        }
    }

    /// Bytes of batches issued and not durable.
    pub(in crate::cluster::storage) fn payload_bytes(&self) -> usize {
        self.groups.iter().map(|group| group.payload_bytes).sum()
    }

    fn advance(&mut self) -> Progress {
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
