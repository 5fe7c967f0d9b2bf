//! The lease: how long a member may process records before the coordinator could reassign its
//! partitions.
//!
//! The coordinator may remove a member one session timeout after its last heartbeat, or one
//! rebalance timeout after it began to wait for the member. The member measures both timeouts from
//! when it sent a request, since the coordinator cannot have seen the request earlier. Source:
//! spec/rebalancing.md 6.3, "Leases".

use std::time::Duration;

use crate::kafka::types::{ErrorCode, MonotonicTime};

#[derive(Clone, Debug)]
pub(super) struct Lease {
    session_timeout: Duration,
    rebalance_timeout: Duration,
    /// The send time of the last request that renewed the session.
    alive: Option<MonotonicTime>,
    /// The send time of the last request whose response shows that the coordinator was not waiting
    /// for this member to join or sync.
    settled: Option<MonotonicTime>,
    /// The send time of the last heartbeat whose response confirmed that the in-flight JoinGroup
    /// has arrived. The coordinator is then waiting for other members.
    joined: Option<MonotonicTime>,
    phase: Phase,
}

/// Whether the member was between JoinGroup and SyncGroup when it sent a heartbeat. If it was, a
/// successful response renews only the session timeout and not the rebalance timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The member is not rebalancing, or has already sent its SyncGroup.
    Settled,
    /// From sending JoinGroup until sending SyncGroup. After the join phase, heartbeats succeed
    /// although the coordinator is waiting for this member.
    Joining,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SentHeartbeat {
    pub(super) at: MonotonicTime,
    phase: Phase,
}

impl Lease {
    pub(super) fn new(session_timeout: Duration, rebalance_timeout: Duration) -> Lease {
        Lease {
            session_timeout,
            rebalance_timeout,
            alive: None,
            settled: None,
            joined: None,
            phase: Phase::Settled,
        }
    }

    /// Returns the first instant at which the member must not process records, or `None` if it has
    /// no lease yet.
    pub(super) fn until(&self) -> Option<MonotonicTime> {
        let session = self.alive?.plus(self.session_timeout);
        let barrier = self.settled?.plus(self.rebalance_timeout);
        Some(if self.joined.is_some() { session } else { session.min(barrier) })
    }

    pub(super) fn holds(&self, now: MonotonicTime) -> bool {
        self.until().is_some_and(|until| now < until)
    }

    pub(super) fn send_heartbeat(&self, now: MonotonicTime) -> SentHeartbeat {
        SentHeartbeat { at: now, phase: self.phase }
    }

    pub(super) fn on_heartbeat_response(
        &mut self,
        sent: SentHeartbeat,
        error: ErrorCode,
        joined: bool,
    ) {
        match error {
            ErrorCode::None => {
                self.alive = self.alive.max(Some(sent.at));
                if sent.phase == Phase::Settled {
                    self.settled = self.settled.max(Some(sent.at));
                }
            }
            ErrorCode::RebalanceInProgress => self.alive = self.alive.max(Some(sent.at)),
            _ => {}
        }
        if joined && self.phase == Phase::Joining {
            self.joined = Some(sent.at);
        }
    }

    /// Renews the session if the offset commit sent at `sent` succeeded.
    pub(super) fn on_commit_response(&mut self, sent: MonotonicTime, error: ErrorCode) {
        if error == ErrorCode::None {
            self.alive = self.alive.max(Some(sent));
        }
    }

    /// Extends the time for which the member may process records, after the response to a KIP-848
    /// heartbeat sent at `sent`. The session timeout restarts at `sent`, and so does the rebalance
    /// timeout unless a revocation is pending.
    pub(super) fn reconciled(&mut self, sent: MonotonicTime, is_revoking: bool) {
        self.alive = self.alive.max(Some(sent));
        if !is_revoking {
            self.settled = self.settled.max(Some(sent));
        }
    }

    pub(super) fn send_join(&mut self) {
        self.phase = Phase::Joining;
    }

    /// Extends the time for which the member may process records, after the JoinGroup sent at
    /// `sent` has succeeded. Both the session timeout and the rebalance timeout restart.
    pub(super) fn on_join_response(&mut self, sent: MonotonicTime) {
        self.alive = self.alive.max(Some(sent));
        self.settled = self.settled.max(Some(sent));
        self.join_ended();
    }

    pub(super) fn send_sync(&mut self) {
        self.phase = Phase::Settled;
    }

    /// Notes that the rebalance has failed for this member.
    pub(super) fn rebalance_failed(&mut self) {
        self.join_ended();
        self.phase = Phase::Settled;
    }

    /// Ends the member's right to process records, after the coordinator has removed it from the
    /// group.
    pub(super) fn lose(&mut self) {
        *self = Lease::new(self.session_timeout, self.rebalance_timeout);
    }

    /// Restarts the rebalance timeout from the last heartbeat that confirmed the JoinGroup's
    /// arrival.
    ///
    /// The join phase was still open when that heartbeat was sent, and the coordinator waits for
    /// this member again only once the phase closes.
    fn join_ended(&mut self) {
        self.settled = self.settled.max(self.joined.take());
    }
}
