//! Coordinator discovery, heartbeats, lease expiry, error handling and leaving. Source:
//! spec/rebalancing.md 6.2, 6.3.

use super::lease::SentHeartbeat;
use super::reconciled::Reconciled;
use super::{Failure, Member, Output, Request, RequestId};
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// The state of coordinator discovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coordinator {
    Unknown {
        retry_at: MonotonicTime,
    },
    /// The caller is looking up the coordinator.
    Discovering,
    /// The connections to the coordinator are open.
    Known,
}

impl Default for Coordinator {
    fn default() -> Coordinator {
        Coordinator::Unknown { retry_at: MonotonicTime::ZERO }
    }
}

/// The heartbeat in flight and the time of the next.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    in_flight: Option<(RequestId, SentHeartbeat, Sent)>,
    next: Option<MonotonicTime>,
}

/// The member's state when a heartbeat was sent.
#[derive(Clone, Copy, Debug)]
struct Sent {
    /// Whether no rebalance was under way.
    idle: bool,
    /// The number of assignments applied until then.
    applied_count: u64,
}

impl Heartbeats {
    /// Schedules the next heartbeat no later than `at`.
    pub(super) fn schedule_by(&mut self, at: MonotonicTime) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }
}

/// A leave in progress.
#[derive(Debug)]
pub(super) struct Leaving {
    /// The deadline, after which unreleased partitions are abandoned.
    pub(super) by: MonotonicTime,
    failure: Option<Failure>,
    /// The id of the LeaveGroup request, once it is sent.
    pub(super) request: Option<RequestId>,
}

impl Member {
    pub(super) fn find_coordinator_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        match self.coordinator {
            Coordinator::Unknown { retry_at } if retry_at <= now => {
                self.coordinator = Coordinator::Discovering;
                out.push(Output::FindCoordinator);
            }
            Coordinator::Unknown { .. } | Coordinator::Discovering | Coordinator::Known => {}
        }
    }

    pub(super) fn lose_coordinator(&mut self, now: MonotonicTime) {
        let retry_at = match self.coordinator {
            Coordinator::Known => now,
            Coordinator::Discovering => now.plus(self.settings.retry_backoff),
            Coordinator::Unknown { .. } => return,
        };
        self.coordinator = Coordinator::Unknown { retry_at };
        self.rebalance.coordinator_lost(&mut self.lease, now);
        self.offsets.coordinator_lost();
        self.heartbeats = Heartbeats::default();
        if let Some(reconciled) = &mut self.reconciled {
            reconciled.reset();
        }
        if let Some(leaving) = &mut self.leaving {
            leaving.request = None;
        }
    }

    /// Returns when an unresponsive coordinator counts as lost. A timeout is needed because a
    /// paused host keeps its connections open.
    ///
    /// A new member sends no heartbeats, so its JoinGroup is timed instead.
    pub(super) fn coordinator_timeout_at(&self) -> Option<MonotonicTime> {
        let session = self.settings.session_timeout;
        let heartbeat =
            self.heartbeats.in_flight.as_ref().map(|(_, sent, _)| sent.at.plus(session));
        let newcomer = self.rebalance.joining_since().filter(|_| self.known.is_none());
        let barrier = newcomer.map(|sent| sent.plus(session + self.settings.rebalance_timeout));
        let beat = self.reconciled.as_ref().and_then(Reconciled::waits_since);
        let beat = beat.map(|sent| sent.plus(session));
        MonotonicTime::earliest([heartbeat, barrier, beat])
    }

    pub(super) fn check_coordinator_timeout(&mut self, now: MonotonicTime) {
        if self.coordinator_timeout_at().is_some_and(|at| at <= now) {
            self.lose_coordinator(now);
        }
    }

    pub(super) fn next_heartbeat(&self) -> Option<MonotonicTime> {
        let is_classic = self.reconciled.is_none();
        let may = is_classic && self.heartbeats.in_flight.is_none() && self.membership().is_some();
        may.then(|| self.heartbeats.next.unwrap_or(MonotonicTime::ZERO))
    }

    pub(super) fn heartbeat_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        if self.next_heartbeat().is_none_or(|at| now < at) {
            return;
        }
        let membership = self.membership().expect("heartbeats are due in a generation only");
        let request = self.send(Request::Heartbeat(membership), out);
        let about =
            Sent { idle: self.rebalance.is_idle(), applied_count: self.rebalance.applied_count() };
        self.heartbeats.in_flight = Some((request, self.lease.send_heartbeat(now), about));
        let interval = if self.rebalance.expects_followup() {
            self.settings.followup_poll
        } else {
            self.settings.heartbeat_interval
        };
        self.heartbeats.next = Some(now.plus(interval));
    }

    pub(super) fn on_heartbeat_response(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        error: ErrorCode,
        joined: bool,
        out: &mut Vec<Output>,
    ) {
        let in_flight = self.heartbeats.in_flight.take_if(|(sent, ..)| *sent == request);
        let Some((_, sent, about)) = in_flight else { return };
        self.lease.on_heartbeat_response(sent, error, joined);
        self.confirm(now, sent.at, error, out);
        match error {
            ErrorCode::None => {}
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => {
                // Rejoin, unless the error is stale because the heartbeat was sent during a
                // rebalance or before the last assignment.
                if about.idle && about.applied_count == self.rebalance.applied_count() {
                    self.rebalance.join_soon(now);
                }
            }
            error => self.refused(now, error, out),
        }
    }

    /// Abandons all partitions once the coordinator could have reassigned them (the lease has
    /// expired), and rejoins with the same id.
    pub(super) fn expire_lease_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let is_over = self.runs_until().is_some_and(|until| until <= now);
        if self.applied.is_some() && is_over {
            self.abandon_partitions(out);
            self.rebalance.join_soon(now);
        }
    }

    pub(super) fn abandon_partitions(&mut self, out: &mut Vec<Output>) {
        self.partitions.abandon(out);
        self.applied = None;
        self.rebalance.forget();
        if let Some(reconciled) = &mut self.reconciled {
            reconciled.require_full_heartbeat();
        }
    }

    /// Handles the coordinator's error codes whose treatment does not depend on the kind of
    /// request, such as UNKNOWN_MEMBER_ID.
    pub(super) fn refused(&mut self, now: MonotonicTime, error: ErrorCode, out: &mut Vec<Output>) {
        match error {
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                self.abandon_partitions(out);
                self.lease.lose();
                self.id = None;
                self.known = None;
                self.rebalance.abort_after_removal(&mut self.lease, now);
            }
            ErrorCode::FencedInstanceId => {
                self.abandon_partitions(out);
                self.finish(Some(Failure::Refused(error)), out);
            }
            ErrorCode::NotCoordinator => self.lose_coordinator(now),
            error if is_fatal(error) => self.leave(now, Some(Failure::Refused(error))),
            _ => {}
        }
    }

    /// Starts leaving the group; `failure` is the fatal error that forces it, if any.
    pub(super) fn leave(&mut self, now: MonotonicTime, failure: Option<Failure>) {
        if self.leaving.is_none() {
            let by = now.plus(self.settings.rebalance_timeout);
            self.leaving = Some(Leaving { by, failure, request: None });
        }
    }

    pub(super) fn continue_leaving(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        let Some(leaving) = &self.leaving else { return };
        let (is_late, is_leave_sent) = (leaving.by <= now, leaving.request.is_some());
        self.partitions.stop_all(out);
        let is_stuck = self.offsets.is_refused() && self.rebalance.is_idle();
        if is_late || (is_stuck && !self.partitions.is_draining()) {
            self.partitions.abandon(out);
        }
        let beat = self.reconciled.as_ref().and_then(Reconciled::waits_since);
        let waits_for_id = self.id.is_none() && self.rebalance.joining_since().or(beat).is_some();
        if !is_late && (!self.partitions.is_empty() || waits_for_id || is_leave_sent) {
            return;
        }
        // A static member sends no leave request, so that it keeps its partitions across a restart.
        let leave_request = self.id.clone().filter(|_| self.settings.instance_id.is_none());
        let Some(member) = leave_request.filter(|_| !is_leave_sent) else {
            self.finish_leaving(out);
            return;
        };
        if self.coordinator == Coordinator::Known {
            let leave_request = match &mut self.reconciled {
                Some(reconciled) => reconciled.leave_request(&self.settings),
                None => Request::LeaveGroup(member),
            };
            let request = self.send(leave_request, out);
            if let Some(leaving) = &mut self.leaving {
                leaving.request = Some(request);
            }
        }
        if is_late {
            self.finish_leaving(out);
        }
    }

    pub(super) fn on_leave_response(&mut self, request: RequestId, out: &mut Vec<Output>) {
        if self.leaving.as_ref().is_some_and(|leaving| leaving.request == Some(request)) {
            self.finish_leaving(out);
        }
    }

    pub(super) fn finish_leaving(&mut self, out: &mut Vec<Output>) {
        let failure = self.leaving.take().and_then(|leaving| leaving.failure);
        self.finish(failure, out);
    }

    fn finish(&mut self, failure: Option<Failure>, out: &mut Vec<Output>) {
        self.is_over = true;
        out.push(failure.map_or(Output::Left, Output::Failed));
    }
}

/// Returns whether an error is fatal, so that retrying cannot help.
fn is_fatal(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::InconsistentGroupProtocol
            | ErrorCode::InvalidGroupId
            | ErrorCode::InvalidSessionTimeout
            | ErrorCode::GroupMaxSizeReached
            // A KIP-848 member tried to join a classic group.
            | ErrorCode::GroupIdNotFound
            | ErrorCode::UnsupportedVersion
    )
}
