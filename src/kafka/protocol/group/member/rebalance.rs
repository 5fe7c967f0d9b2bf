//! A member's side of a classic rebalance: JoinGroup, the leader's assignment, SyncGroup, and
//! applying the result. Source: spec/rebalancing.md 6.2.
//!
//! ```text
//! Idle -> Joining: a join is due and the required revocations are done
//! Joining -> Syncing: the JoinGroup response arrived
//! Syncing -> Unconfirmed: the SyncGroup response arrived after the lease expired
//! Syncing, Unconfirmed -> Idle: the assignment is applied, or the rebalance failed
//! ```

use std::collections::BTreeSet;

use super::apply::{self, Then};
use super::lease::Lease;
use super::planning::Planning;
use super::{
    Failure, Fencing, JoinGroup, JoinRefused, Joined, Member, Output, Request, RequestId, SyncGroup,
};
use crate::kafka::protocol::group::policy::Offer;
use crate::kafka::protocol::group::subscription::{
    Assignment, EmbeddedProtocol, Subscription, whole_milliseconds,
};
use crate::kafka::protocol::group::{Generation, GroupPartition};
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// A member's rebalance state.
#[derive(Debug)]
pub(super) struct Rebalance {
    phase: Phase,
    /// When to rejoin; `None` if there is no reason to.
    join_at: Option<MonotonicTime>,
    /// The time of the rebalance that the group leader scheduled. It is kept until the next
    /// assignment is applied, so that the member can report it to a new leader.
    timer: Option<MonotonicTime>,
    planning: Planning,
    /// The partitions that an eager member revoked before joining.
    previously_owned: Vec<GroupPartition>,
    /// The number of applied assignments, to recognise heartbeats sent before the latest.
    applied_count: u64,
    /// Whether a follow-up rebalance is expected because other members are revoking partitions.
    expects_followup: bool,
}

#[derive(Debug)]
enum Phase {
    Idle,
    Joining { request: RequestId, sent: MonotonicTime },
    Syncing { request: RequestId, sent: MonotonicTime, round: JoinedGeneration },
    Unconfirmed { since: MonotonicTime, round: JoinedGeneration, assignment: Assignment },
}

#[derive(Clone, Copy, Debug)]
struct JoinedGeneration {
    generation: Generation,
    protocol: EmbeddedProtocol,
}

impl Rebalance {
    pub(super) fn new(offers: &[Offer]) -> Rebalance {
        Rebalance {
            phase: Phase::Idle,
            join_at: Some(MonotonicTime::ZERO),
            timer: None,
            planning: Planning::new(offers),
            previously_owned: Vec::new(),
            applied_count: 0,
            expects_followup: false,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }

    pub(super) fn applied_count(&self) -> u64 {
        self.applied_count
    }

    pub(super) fn expects_followup(&self) -> bool {
        self.expects_followup
    }

    /// Returns when the in-flight JoinGroup was sent.
    pub(super) fn joining_since(&self) -> Option<MonotonicTime> {
        match self.phase {
            Phase::Joining { sent, .. } => Some(sent),
            Phase::Idle | Phase::Syncing { .. } | Phase::Unconfirmed { .. } => None,
        }
    }

    /// Discards what the member kept from its previous assignment: the time of a scheduled
    /// rebalance, the partitions that it owned, and whether it expects a follow-up rebalance.
    pub(super) fn forget(&mut self) {
        self.timer = None;
        self.previously_owned.clear();
        self.expects_followup = false;
    }

    fn join_at(&mut self, at: MonotonicTime) {
        self.join_at = Some(self.join_at.map_or(at, |planned| planned.min(at)));
    }

    /// Schedules a rejoin at `at`. Does nothing if a rebalance is already under way, because that
    /// one makes the rejoin unnecessary.
    pub(super) fn join_soon(&mut self, at: MonotonicTime) {
        if self.is_idle() {
            self.join_at(at);
        }
    }

    /// Updates the subscribed partitions. A group leader rejoins if they changed.
    pub(super) fn take_partitions(&mut self, now: MonotonicTime, partitions: Vec<GroupPartition>) {
        if self.planning.take_partitions(partitions) {
            self.join_soon(now);
        }
    }

    /// Aborts the rebalance and schedules a rejoin at `join_at`. The owned partitions, the time of
    /// any scheduled rebalance and the old generation are kept.
    fn fail(&mut self, lease: &mut Lease, join_at: MonotonicTime) {
        lease.rebalance_failed();
        self.phase = Phase::Idle;
        self.join_at(join_at);
    }

    /// Aborts the rebalance after the coordinator has removed this member from the group, since no
    /// heartbeat can confirm its assignment now. If a JoinGroup is in flight, does nothing and
    /// leaves the outcome to that response.
    pub(super) fn abort_after_removal(&mut self, lease: &mut Lease, now: MonotonicTime) {
        match self.phase {
            Phase::Joining { .. } => {}
            Phase::Idle | Phase::Syncing { .. } | Phase::Unconfirmed { .. } => {
                self.fail(lease, now);
            }
        }
    }

    /// Aborts the rebalance after the coordinator was lost, since in-flight requests will get no
    /// response.
    ///
    /// An assignment that still awaits a successful heartbeat is dropped too. The next coordinator
    /// cannot confirm it: while it loads, it accepts every heartbeat, even of an old generation.
    pub(super) fn coordinator_lost(&mut self, lease: &mut Lease, now: MonotonicTime) {
        if !self.is_idle() {
            self.fail(lease, now);
        }
    }
}

impl Member {
    pub(super) fn next_join(&self) -> Option<MonotonicTime> {
        let waits = if self.offsets.is_refused() {
            self.partitions.is_draining()
        } else {
            self.partitions.is_releasing()
        };
        let is_classic = self.reconciled.is_none();
        let ready =
            is_classic && self.rebalance.is_idle() && self.rebalance.planning.can_begin() && !waits;
        let wants = MonotonicTime::earliest([self.rebalance.join_at, self.rebalance.timer]);
        wants.filter(|_| ready && self.leaving.is_none())
    }

    pub(super) fn join_if_due(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        if self.next_join().is_none_or(|at| now < at) {
            return;
        }
        let eager = self.settings.offers.iter().any(|offer| offer.protocol.is_eager());
        if eager && !self.partitions.is_empty() {
            self.revoke_all(out);
            if !self.partitions.is_empty() {
                return;
            }
        }
        let join = self.join_group(now);
        let request = self.send(Request::JoinGroup(join), out);
        self.lease.send_join();
        self.rebalance.phase = Phase::Joining { request, sent: now };
        self.rebalance.join_at = None;
        self.rebalance.expects_followup = false;
    }

    /// Revokes all partitions before a join. A member that offers any eager protocol does this,
    /// because that protocol may be selected.
    fn revoke_all(&mut self, out: &mut Vec<Output>) {
        if self.offsets.is_refused() {
            // The remaining offsets cannot be committed, because the member missed a generation.
            self.partitions.abandon(out);
            return;
        }
        self.rebalance.previously_owned = self.partitions.owned().cloned().collect();
        self.partitions.stop_all(out);
    }

    fn join_group(&self, now: MonotonicTime) -> JoinGroup {
        let subscription = |protocol: EmbeddedProtocol| Subscription {
            topics: self.settings.topics.clone(),
            owned: match protocol.is_eager() {
                true => self.rebalance.previously_owned.clone(),
                false => self.partitions.owned().cloned().collect(),
            },
            generation: self.applied,
            remaining_delay: self.rebalance.timer.map(|timer| whole_milliseconds(timer.since(now))),
        };
        let offers = self.settings.offers.iter().map(|offer| offer.protocol);
        JoinGroup {
            member: self.id.clone(),
            instance_id: self.settings.instance_id.clone(),
            session_timeout: self.settings.session_timeout,
            rebalance_timeout: self.settings.rebalance_timeout,
            protocols: offers.map(|protocol| (protocol, subscription(protocol))).collect(),
        }
    }

    pub(super) fn on_join_response(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        answer: Result<Joined, JoinRefused>,
        out: &mut Vec<Output>,
    ) {
        let Phase::Joining { request: awaited, sent } = self.rebalance.phase else { return };
        if awaited != request {
            return;
        }
        match answer {
            Ok(joined) => {
                self.lease.on_join_response(sent);
                self.id = Some(joined.member.clone());
                self.known = Some(joined.generation);
                self.sync(now, joined, out);
            }
            Err(JoinRefused { error: ErrorCode::MemberIdRequired, member: Some(member) }) => {
                self.id = Some(member);
                self.rebalance.fail(&mut self.lease, now);
            }
            Err(refused) => {
                self.rebalance.fail(&mut self.lease, now.plus(self.settings.retry_backoff));
                self.refused(now, refused.error, out);
            }
        }
    }

    fn sync(&mut self, now: MonotonicTime, joined: Joined, out: &mut Vec<Output>) {
        let chosen = EmbeddedProtocol::from_name(&joined.protocol);
        let offered = |offer: &Offer| Some(offer.protocol) == chosen;
        let Some(offer) = self.settings.offers.iter().position(offered) else {
            self.leave(now, Some(Failure::Refused(ErrorCode::InconsistentGroupProtocol)));
            return;
        };
        let planned = self.rebalance.planning.plan(now, &self.settings.topics, offer, &joined);
        let assignments = match planned {
            Ok(assignments) => assignments,
            Err(failure) => {
                self.leave(now, Some(failure));
                return;
            }
        };
        let round = JoinedGeneration {
            generation: joined.generation,
            protocol: self.settings.offers[offer].protocol,
        };
        let membership = self.membership().expect("it has just joined");
        let sync = SyncGroup { membership, protocol: round.protocol, assignments };
        let request = self.send(Request::SyncGroup(sync), out);
        self.lease.send_sync();
        self.heartbeats.schedule_by(now);
        self.rebalance.phase = Phase::Syncing { request, sent: now, round };
    }

    pub(super) fn on_sync_response(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        answer: Result<Assignment, ErrorCode>,
        out: &mut Vec<Output>,
    ) {
        let Phase::Syncing { request: awaited, sent, round } = self.rebalance.phase else { return };
        if awaited != request {
            return;
        }
        match answer {
            Ok(assignment) if self.may_apply(now) => self.apply(now, round, assignment, out),
            Ok(assignment) => {
                self.rebalance.phase = Phase::Unconfirmed { since: sent, round, assignment };
                self.heartbeats.schedule_by(now);
            }
            Err(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                self.rebalance.fail(&mut self.lease, now);
            }
            Err(error) => {
                self.rebalance.fail(&mut self.lease, now.plus(self.settings.retry_backoff));
                self.refused(now, error, out);
            }
        }
    }

    /// Handles the response to a heartbeat sent at `sent`, for an assignment that arrived after the
    /// member's lease (its time to process records) had expired. The assignment is applied if the
    /// heartbeat has renewed the lease, and dropped if it is obsolete.
    pub(super) fn confirm(
        &mut self,
        now: MonotonicTime,
        sent: MonotonicTime,
        error: ErrorCode,
        out: &mut Vec<Output>,
    ) {
        let Phase::Unconfirmed { since, round, .. } = self.rebalance.phase else { return };
        let is_void = match error {
            ErrorCode::UnknownMemberId => true,
            ErrorCode::IllegalGeneration => sent >= since,
            ErrorCode::RebalanceInProgress => sent >= since && !self.may_apply(now),
            _ => false,
        };
        if is_void {
            self.rebalance.fail(&mut self.lease, now);
        } else if !self.may_apply(now) {
            self.heartbeats.schedule_by(now);
        } else if let Phase::Unconfirmed { assignment, .. } =
            std::mem::replace(&mut self.rebalance.phase, Phase::Idle)
        {
            self.apply(now, round, assignment, out);
        }
    }

    pub(super) fn may_apply(&self, now: MonotonicTime) -> bool {
        match self.settings.fencing {
            Fencing::Lease => self.lease.holds(now),
            Fencing::None => true,
        }
    }

    fn apply(
        &mut self,
        now: MonotonicTime,
        round: JoinedGeneration,
        mut assignment: Assignment,
        out: &mut Vec<Output>,
    ) {
        let kafka = round.protocol == EmbeddedProtocol::KafkaCooperativeSticky;
        if kafka {
            add_revocations(self.partitions.owned(), &mut assignment);
        }
        let change = apply::compare(self.partitions.owned(), &assignment);
        self.applied = Some(round.generation);
        self.rebalance.phase = Phase::Idle;
        self.rebalance.applied_count += 1;
        self.rebalance.forget();
        self.rebalance.join_at = None;
        self.offsets.on_assignment(now);
        self.heartbeats.schedule_by(now.plus(self.settings.heartbeat_phase));
        out.push(Output::Applied {
            generation: round.generation,
            protocol_violations: change.violations.len(),
        });
        for partition in &change.stop {
            self.partitions.stop(partition, out);
        }
        self.partitions.resume(&assignment.assigned, out);
        if self.leaving.is_none() {
            // Kafka's consumer completes revocations before it starts new partitions.
            let wait = kafka && self.partitions.is_releasing();
            self.partitions.add(change.start, wait);
        }
        match change.then {
            Then::Nothing => {}
            Then::JoinWhenReleased => self.rebalance.join_at(now),
            Then::PollForNextRound => {
                self.rebalance.expects_followup = true;
                self.heartbeats.schedule_by(now.plus(self.settings.followup_poll));
            }
            Then::JoinAfter(delay) => self.rebalance.timer = Some(now.plus(delay)),
        }
        if self.rebalance.planning.is_outdated() {
            self.rebalance.join_at(now);
        }
    }
}

/// Fills in the revocation list, which Kafka's assignments lack: every owned partition that is no
/// longer assigned is revoked.
fn add_revocations<'a>(
    owned: impl Iterator<Item = &'a GroupPartition>,
    assignment: &mut Assignment,
) {
    let assigned: BTreeSet<&GroupPartition> = assignment.assigned.iter().collect();
    let revoked: Vec<_> = owned.filter(|mine| !assigned.contains(mine)).cloned().collect();
    assignment.revoked = (!revoked.is_empty()).then_some(revoked);
}
