//! The fetch purgatory. A follower's fetch waits for an append (or its sync, see
//! [`Local::served_end`]), a consumer's for the high watermark. A new high watermark alone never
//! completes a follower's fetch (KAFKA-9952).
//!
//! Source: spec/kip966.md 1.7. Hot path: the lists keep their capacity.

use super::local::Local;
use super::message::{Fetch, FetchAnswer, Fetcher, Output, RequestId};
use crate::kafka::types::{BrokerId, ErrorCode, MonotonicTime, Offset};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Parked {
    request: RequestId,
    fetch: Fetch,
    deadline: MonotonicTime,
}

/// All waiting fetches of a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ParkedFetches {
    followers: Vec<Parked>,
    consumers: Vec<Parked>,
    /// No fetch times out before this.
    earliest_deadline: Option<MonotonicTime>,
}

impl ParkedFetches {
    /// Parks a fetch that has nothing to read.
    pub(super) fn park(&mut self, request: RequestId, fetch: Fetch, deadline: MonotonicTime) {
        let earliest = self.earliest_deadline.map_or(deadline, |at| at.min(deadline));
        self.earliest_deadline = Some(earliest);
        let parked = Parked { request, fetch, deadline };
        match fetch.fetcher {
            Fetcher::Follower { .. } => self.followers.push(parked),
            Fetcher::Consumer => self.consumers.push(parked),
        }
    }

    /// Cancels `request` without a response. Returns whether it was parked.
    pub(super) fn forget(&mut self, request: RequestId) -> bool {
        let before = self.len();
        self.followers.retain(|parked| parked.request != request);
        self.consumers.retain(|parked| parked.request != request);
        self.settle();
        self.len() < before
    }

    /// Completes the follower fetches that now have records.
    pub(super) fn wake_followers(&mut self, local: &Local, out: &mut Vec<Output>) {
        let end = local.served_end();
        answer_where(&mut self.followers, |parked| parked.fetch.offset < end, local, out);
        self.settle();
    }

    /// Completes the consumer fetches that are now below the high watermark.
    pub(super) fn wake_consumers(&mut self, local: &Local, out: &mut Vec<Output>) {
        let end = local.log.high_watermark;
        answer_where(&mut self.consumers, |parked| parked.fetch.offset < end, local, out);
        self.settle();
    }

    /// Completes expired fetches without records.
    pub(super) fn expire(&mut self, now: MonotonicTime, local: &Local, out: &mut Vec<Output>) {
        if self.earliest_deadline.is_none_or(|at| at > now) {
            return;
        }
        answer_where(&mut self.followers, |parked| parked.deadline <= now, local, out);
        answer_where(&mut self.consumers, |parked| parked.deadline <= now, local, out);
        let left = self.followers.iter().chain(&self.consumers);
        self.earliest_deadline = left.map(|parked| parked.deadline).min();
    }

    /// Completes the fetches of followers outside `isr`, which can join only by fetching again.
    pub(super) fn release_outsiders(
        &mut self,
        isr: &[BrokerId],
        local: &Local,
        out: &mut Vec<Output>,
    ) {
        let is_outside = |parked: &Parked| match parked.fetch.fetcher {
            Fetcher::Follower { id, .. } => !isr.contains(&id),
            Fetcher::Consumer => false,
        };
        answer_where(&mut self.followers, is_outside, local, out);
        self.settle();
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.followers.iter().chain(&self.consumers).map(|parked| parked.request)
    }

    /// Fails the fetches for which `refusal` returns an error.
    pub(super) fn refuse(
        &mut self,
        refusal: impl Fn(&Fetch) -> Option<ErrorCode>,
        local: &Local,
        out: &mut Vec<Output>,
    ) {
        for list in [&mut self.followers, &mut self.consumers] {
            list.retain(|&Parked { request, fetch, .. }| {
                let error = refusal(&fetch);
                if let Some(error) = error {
                    let answer = FetchAnswer { error, ..readable(&fetch, local).without_records() };
                    out.push(Output::AnswerFetch { request, answer });
                }
                error.is_none()
            });
        }
        self.settle();
    }

    /// Returns a time before which no parked fetch times out.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.earliest_deadline
    }

    pub(super) fn check_invariants(&self, local: &Local) {
        assert!(self.followers.iter().all(|p| p.fetch.offset >= local.served_end()));
        assert!(self.consumers.iter().all(|p| p.fetch.offset >= local.log.high_watermark));
        assert!(self.followers.iter().all(|p| self.earliest_deadline <= Some(p.deadline)));
        assert!(self.consumers.iter().all(|p| self.earliest_deadline <= Some(p.deadline)));
        assert!((self.len() == 0) == self.earliest_deadline.is_none());
    }

    fn len(&self) -> usize {
        self.followers.len() + self.consumers.len()
    }

    fn settle(&mut self) {
        if self.len() == 0 {
            self.earliest_deadline = None;
        }
    }
}

impl FetchAnswer {
    pub(super) fn without_records(self) -> FetchAnswer {
        FetchAnswer { until: self.offset, ..self }
    }
}

/// Returns the range that `fetch` may read now. A follower reads up to the log end offset, or the
/// durable offset if followers are served only after the sync. A consumer reads up to the high
/// watermark, and a pure acknowledgement reads nothing.
pub(super) fn readable(fetch: &Fetch, local: &Local) -> FetchAnswer {
    let log = &local.log;
    let limit: Offset = match fetch.fetcher {
        _ if !fetch.wants_records => fetch.offset,
        Fetcher::Follower { .. } => local.served_end(),
        Fetcher::Consumer => log.high_watermark,
    };
    FetchAnswer {
        error: ErrorCode::None,
        offset: fetch.offset,
        until: limit.max(fetch.offset),
        high_watermark: log.high_watermark,
        log_start_offset: log.log_start_offset,
        diverging: None,
    }
}

fn answer_where(
    list: &mut Vec<Parked>,
    ready: impl Fn(&Parked) -> bool,
    local: &Local,
    out: &mut Vec<Output>,
) {
    list.retain(|parked| {
        let ready = ready(parked);
        if ready {
            let answer = readable(&parked.fetch, local);
            out.push(Output::AnswerFetch { request: parked.request, answer });
        }
        !ready
    });
}
