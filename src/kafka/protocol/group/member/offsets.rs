//! A member's OffsetFetch and OffsetCommit requests. At most one request of each kind is in flight.
//! Source: spec/rebalancing.md 6.1, 6.2 step 3.

use std::collections::BTreeMap;

use super::owned::OwnedPartitions;
use super::{Member, Output, Request, RequestId};
use crate::kafka::protocol::group::GroupPartition;
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset};

/// The offset requests in flight or due.
#[derive(Debug, Default)]
pub(super) struct Offsets {
    commit: Option<Commit>,
    /// The time of the next periodic commit.
    commit_at: Option<MonotonicTime>,
    /// The last commit failed because of a rebalance; the next waits for the new assignment.
    refused: bool,
    fetch: Option<RequestId>,
    /// The earliest time at which an OffsetFetch or OffsetCommit may be sent after one has failed.
    retry_at: Option<MonotonicTime>,
}

#[derive(Debug)]
struct Commit {
    request: RequestId,
    sent: MonotonicTime,
    offsets: Vec<(GroupPartition, Offset)>,
}

impl Offsets {
    /// Returns whether commits are blocked until the next assignment.
    pub(super) fn is_refused(&self) -> bool {
        self.refused
    }

    /// Forgets the in-flight requests, which will get no response.
    pub(super) fn coordinator_lost(&mut self) {
        self.commit = None;
        self.fetch = None;
    }

    /// Unblocks commits when a new assignment is applied. An in-flight OffsetFetch is discarded,
    /// because it may date from an earlier ownership of the partition.
    pub(super) fn on_assignment(&mut self, now: MonotonicTime) {
        if std::mem::take(&mut self.refused) {
            self.commit_at = Some(now);
        }
        self.fetch = None;
    }

    /// Returns when the next OffsetFetch is due.
    pub(super) fn next_fetch(&self, partitions: &OwnedPartitions) -> Option<MonotonicTime> {
        let due = self.fetch.is_none() && partitions.is_fetching();
        due.then(|| self.retry_at.unwrap_or(MonotonicTime::ZERO))
    }

    /// Returns when the next OffsetCommit is due.
    pub(super) fn next_commit(&self, partitions: &OwnedPartitions) -> Option<MonotonicTime> {
        if self.commit.is_some() || self.refused || partitions.is_empty() {
            return None;
        }
        // The rebalance waits for the final commit of a revoked partition, so that commit is sent
        // at once.
        let planned = self.commit_at.filter(|_| !partitions.waits_for_commit());
        Some(planned.max(self.retry_at).unwrap_or(MonotonicTime::ZERO))
    }
}

impl Member {
    pub(super) fn fetch_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.partitions.end_waits();
        if self.offsets.next_fetch(&self.partitions).is_some_and(|at| at <= now) {
            let partitions = self.partitions.to_fetch();
            self.offsets.fetch = Some(self.send(Request::OffsetFetch(partitions), out));
        }
    }

    pub(super) fn on_fetch_response(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        answer: Result<Vec<(GroupPartition, Option<Offset>)>, ErrorCode>,
        out: &mut Vec<Output>,
    ) {
        if self.offsets.fetch != Some(request) {
            return;
        }
        self.offsets.fetch = None;
        match answer {
            Ok(offsets) => {
                for (partition, committed) in offsets {
                    self.partitions.start(partition, committed, out);
                }
            }
            Err(error) => {
                self.offsets.retry_at = Some(now.plus(self.settings.retry_backoff));
                self.refused(now, error, out);
            }
        }
    }

    pub(super) fn commit_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        if self.offsets.next_commit(&self.partitions).is_none_or(|at| now < at) {
            return;
        }
        self.offsets.commit_at = Some(now.plus(self.settings.commit_interval));
        let offsets = self.partitions.to_commit();
        if offsets.is_empty() {
            return;
        }
        let membership = self.membership().expect("nothing is owned outside a generation");
        let request = self.send(Request::OffsetCommit(membership, offsets.clone()), out);
        self.offsets.commit = Some(Commit { request, sent: now, offsets });
    }

    pub(super) fn on_commit_response(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        answers: Vec<(GroupPartition, ErrorCode)>,
        out: &mut Vec<Output>,
    ) {
        let Some(commit) = self.offsets.commit.take_if(|commit| commit.request == request) else {
            return;
        };
        let answers: BTreeMap<GroupPartition, ErrorCode> = answers.into_iter().collect();
        let mut failed = None;
        for (partition, offset) in commit.offsets {
            let error = answers.get(&partition).copied().unwrap_or(ErrorCode::UnknownServerError);
            self.lease.on_commit_response(commit.sent, error);
            match error {
                ErrorCode::None => self.partitions.committed(&partition, offset, out),
                error => failed = Some(error),
            }
        }
        match failed {
            None => self.offsets.retry_at = None,
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                self.offsets.refused = true;
                self.rebalance.join_soon(now);
            }
            Some(error) => {
                self.offsets.retry_at = Some(now.plus(self.settings.retry_backoff));
                self.refused(now, error, out);
            }
        }
    }
}
