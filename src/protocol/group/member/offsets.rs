//! Offsets: where to start, and what is committed when. At most one request of each kind is in
//! flight. Source: spec/rebalancing.md 6.1, 6.2 step 3.

use std::collections::BTreeMap;

use super::work::Work;
use super::{Member, Output, Request, RequestId};
use crate::protocol::group::GroupPartition;
use crate::types::{ErrorCode, MonotonicTime, Offset};

/// Requests about offsets that are in flight or due.
#[derive(Debug, Default)]
pub(super) struct Offsets {
    commit: Option<Commit>,
    /// When to commit next, if nothing hurries.
    commit_at: Option<MonotonicTime>,
    /// The last commit was refused as of another generation: the next one follows the next round.
    refused: bool,
    fetch: Option<RequestId>,
    /// Neither request before this: one has failed.
    retry_at: Option<MonotonicTime>,
}

#[derive(Debug)]
struct Commit {
    request: RequestId,
    sent: MonotonicTime,
    offsets: Vec<(GroupPartition, Offset)>,
}

impl Offsets {
    /// Whether what is being given up cannot be committed before the next round.
    pub(super) fn is_refused(&self) -> bool {
        self.refused
    }

    /// Nothing in flight will be answered.
    pub(super) fn coordinator_lost(&mut self) {
        self.commit = None;
        self.fetch = None;
    }

    /// What was refused may be committed, and offsets that were asked for before may be of an earlier
    /// turn with the partition.
    pub(super) fn round_over(&mut self, now: MonotonicTime) {
        if std::mem::take(&mut self.refused) {
            self.commit_at = Some(now);
        }
        self.fetch = None;
    }

    /// When committed offsets are to be asked for.
    pub(super) fn next_fetch(&self, work: &Work) -> Option<MonotonicTime> {
        let due = self.fetch.is_none() && work.is_fetching();
        due.then(|| self.retry_at.unwrap_or(MonotonicTime::ZERO))
    }

    /// When offsets are to be committed.
    pub(super) fn next_commit(&self, work: &Work) -> Option<MonotonicTime> {
        if self.commit.is_some() || self.refused || work.is_empty() {
            return None;
        }
        // The last offset of what is given up holds up a round: it does not wait for its turn.
        let planned = self.commit_at.filter(|_| !work.waits_for_commit());
        Some(planned.max(self.retry_at).unwrap_or(MonotonicTime::ZERO))
    }
}

impl Member {
    pub(super) fn fetch_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.work.end_waits();
        if self.offsets.next_fetch(&self.work).is_some_and(|at| at <= now) {
            let partitions = self.work.to_fetch();
            self.offsets.fetch = Some(self.send(Request::OffsetFetch(partitions), out));
        }
    }

    pub(super) fn fetch_answered(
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
                    self.work.start(partition, committed, out);
                }
            }
            Err(error) => {
                self.offsets.retry_at = Some(now.plus(self.settings.retry_backoff));
                self.refused(now, error, out);
            }
        }
    }

    pub(super) fn commit_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        if self.offsets.next_commit(&self.work).is_none_or(|at| now < at) {
            return;
        }
        self.offsets.commit_at = Some(now.plus(self.settings.commit_interval));
        let offsets = self.work.to_commit();
        if offsets.is_empty() {
            return;
        }
        let membership = self.membership().expect("nothing is owned outside a generation");
        let request = self.send(Request::OffsetCommit(membership, offsets.clone()), out);
        self.offsets.commit = Some(Commit { request, sent: now, offsets });
    }

    pub(super) fn commit_answered(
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
            self.lease.commit_answered(commit.sent, error);
            match error {
                ErrorCode::None => self.work.committed(&partition, offset, out),
                error => failed = Some(error),
            }
        }
        match failed {
            None => self.offsets.retry_at = None,
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                self.offsets.refused = true;
                self.rounds.join_soon(now);
            }
            Some(error) => {
                self.offsets.retry_at = Some(now.plus(self.settings.retry_backoff));
                self.refused(now, error, out);
            }
        }
    }
}
