//! Until when a member may process: before the coordinator can have given its partitions away.
//!
//! Two terms, both counted from when a request was sent, since the coordinator cannot have seen it
//! earlier. A session after the last sign of life it may remove the member; a rebalance timeout after
//! the group was last known to wait for nothing from this member, too. Source: spec/rebalancing.md
//! 6.3, "Leases".

use std::time::Duration;

use crate::types::{ErrorCode, MonotonicTime};

/// What is known of the time left.
#[derive(Clone, Debug)]
pub(super) struct Lease {
    session_timeout: Duration,
    rebalance_timeout: Duration,
    /// When the last request was sent that the coordinator took for a sign of life.
    alive: Option<MonotonicTime>,
    /// When the last request was sent that it cannot have answered so while it waited for this
    /// member to join or to sync.
    settled: Option<MonotonicTime>,
    /// The outstanding JoinGroup is with the coordinator, which thus waits for others: the last
    /// heartbeat that said so.
    joined: Option<MonotonicTime>,
    round: Round,
}

/// Where the member is in a round, as far as heartbeats mean something else there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// Nothing is outstanding, or SyncGroup.
    Settled,
    /// JoinGroup is outstanding, or answered and SyncGroup not sent. The coordinator answers NONE
    /// once the barrier is over, although it waits for this member.
    Owing,
}

/// A heartbeat that has been sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentHeartbeat {
    pub(super) at: MonotonicTime,
    round: Round,
}

impl Lease {
    pub(super) fn new(session_timeout: Duration, rebalance_timeout: Duration) -> Lease {
        Lease {
            session_timeout,
            rebalance_timeout,
            alive: None,
            settled: None,
            joined: None,
            round: Round::Settled,
        }
    }

    /// The first instant at which the member may not process. `None`: it never might.
    pub(super) fn until(&self) -> Option<MonotonicTime> {
        let session = self.alive?.plus(self.session_timeout);
        let barrier = self.settled?.plus(self.rebalance_timeout);
        Some(if self.joined.is_some() { session } else { session.min(barrier) })
    }

    pub(super) fn holds(&self, now: MonotonicTime) -> bool {
        self.until().is_some_and(|until| now < until)
    }

    pub(super) fn send_heartbeat(&self, now: MonotonicTime) -> SentHeartbeat {
        SentHeartbeat { at: now, round: self.round }
    }

    pub(super) fn heartbeat_answered(
        &mut self,
        sent: SentHeartbeat,
        error: ErrorCode,
        joined: bool,
    ) {
        match error {
            ErrorCode::None => {
                self.alive = self.alive.max(Some(sent.at));
                if sent.round == Round::Settled {
                    self.settled = self.settled.max(Some(sent.at));
                }
            }
            ErrorCode::RebalanceInProgress => self.alive = self.alive.max(Some(sent.at)),
            _ => {}
        }
        if joined && self.round == Round::Owing {
            self.joined = Some(sent.at);
        }
    }

    /// A refused commit is no sign of life.
    pub(super) fn commit_answered(&mut self, sent: MonotonicTime, error: ErrorCode) {
        if error == ErrorCode::None {
            self.alive = self.alive.max(Some(sent));
        }
    }

    /// A heartbeat of a group without rounds, which was sent at `sent`, was answered. While the
    /// member owes partitions that it was told to give up, the second term runs from when it was.
    pub(super) fn reconciled(&mut self, sent: MonotonicTime, owes: bool) {
        self.alive = self.alive.max(Some(sent));
        if !owes {
            self.settled = self.settled.max(Some(sent));
        }
    }

    pub(super) fn send_join(&mut self) {
        self.round = Round::Owing;
    }

    /// The JoinGroup that was sent at `sent` made it into a generation.
    pub(super) fn join_answered(&mut self, sent: MonotonicTime) {
        self.alive = self.alive.max(Some(sent));
        self.settled = self.settled.max(Some(sent));
        self.join_ended();
    }

    pub(super) fn send_sync(&mut self) {
        self.round = Round::Settled;
    }

    /// The round came to nothing, for this member at least.
    pub(super) fn round_failed(&mut self) {
        self.join_ended();
        self.round = Round::Settled;
    }

    /// The coordinator does not know the member.
    pub(super) fn lose(&mut self) {
        *self = Lease::new(self.session_timeout, self.rebalance_timeout);
    }

    /// The barrier was not over when the last heartbeat was sent that said so, and only its end
    /// makes the coordinator wait for this member again.
    fn join_ended(&mut self) {
        self.settled = self.settled.max(self.joined.take());
    }
}
