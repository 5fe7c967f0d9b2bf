//! A member of a KIP-848 group: heartbeats report the owned partitions, and responses carry the
//! assignment. Source: spec/rebalancing.md 8.

use super::{Member, Output, Reconcile, Request, RequestId, Settings};
use crate::kafka::protocol::group::reconcile::{self, GroupTimeouts, Heartbeat, HeartbeatResult};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// The state of the heartbeat exchange.
#[derive(Debug)]
pub(super) struct Reconciled {
    id: MemberId,
    /// The partitions of the subscribed topics.
    partitions: Vec<GroupPartition>,
    /// The owned partitions as the coordinator last acknowledged them. `None` makes the next
    /// heartbeat a full one, which sets every field.
    reported: Option<Vec<GroupPartition>>,
    in_flight: Option<Beat>,
    /// When the next heartbeat is due if nothing changes.
    next: MonotonicTime,
    /// The earliest time at which a heartbeat may be sent after one has failed.
    retry_at: MonotonicTime,
    /// Whether the leave heartbeat has been sent. No other heartbeat follows it.
    has_left: bool,
}

#[derive(Debug)]
struct Beat {
    request: RequestId,
    sent: MonotonicTime,
    owned: Vec<GroupPartition>,
    /// Whether a revocation was in progress when the heartbeat was sent.
    is_revoking: bool,
    /// Whether a full heartbeat (one with every field set) became necessary while this heartbeat
    /// was in flight, so that the next one must be full whatever the response.
    is_outdated: bool,
}

impl Reconciled {
    pub(super) fn new(id: MemberId) -> Reconciled {
        Reconciled {
            id,
            partitions: Vec::new(),
            reported: None,
            in_flight: None,
            next: MonotonicTime::ZERO,
            retry_at: MonotonicTime::ZERO,
            has_left: false,
        }
    }

    /// Updates the partitions of the subscribed topics. A change forces a full heartbeat, which
    /// makes the coordinator look up the partitions.
    pub(super) fn take_partitions(&mut self, partitions: Vec<GroupPartition>) {
        if self.partitions != partitions {
            self.partitions = partitions;
            self.require_full_heartbeat();
        }
    }

    /// Makes the next heartbeat a full one, which sets every field, whatever the response to the
    /// one in flight.
    pub(super) fn require_full_heartbeat(&mut self) {
        self.reported = None;
        if let Some(beat) = &mut self.in_flight {
            beat.is_outdated = true;
        }
    }

    /// Starts over with a new coordinator; the heartbeat in flight will get no response.
    pub(super) fn reset(&mut self) {
        self.require_full_heartbeat();
        self.in_flight = None;
        self.next = MonotonicTime::ZERO;
    }

    /// Returns when the in-flight heartbeat was sent.
    pub(super) fn waits_since(&self) -> Option<MonotonicTime> {
        self.in_flight.as_ref().map(|beat| beat.sent)
    }

    /// Returns when the next heartbeat is due. Other members wait for revoked partitions, so a
    /// change of ownership is reported as soon as all revocations are complete.
    pub(super) fn next_heartbeat(
        &self,
        partitions: &super::owned::OwnedPartitions,
    ) -> Option<MonotonicTime> {
        if self.in_flight.is_some() || self.partitions.is_empty() || self.has_left {
            return None;
        }
        let is_reported = self.reported.as_ref().is_some_and(|known| partitions.owned().eq(known));
        let next =
            if is_reported || partitions.is_releasing() { self.next } else { MonotonicTime::ZERO };
        Some(next.max(self.retry_at))
    }

    pub(super) fn leave_request(&mut self, settings: &Settings) -> Request {
        self.has_left = true;
        let heartbeat = self.heartbeat(settings, reconcile::LEAVES, None);
        Request::Reconcile(Reconcile { heartbeat, topics: None })
    }

    fn heartbeat(
        &self,
        settings: &Settings,
        epoch: i32,
        owned: Option<Vec<GroupPartition>>,
    ) -> Heartbeat {
        let patience = GroupTimeouts {
            session_timeout: settings.session_timeout,
            rebalance_timeout: settings.rebalance_timeout,
        };
        let is_full = self.reported.is_none();
        Heartbeat { member: self.id.clone(), epoch, owned, is_full, patience: Some(patience) }
    }
}

pub(super) fn heartbeat_if_due(member: &mut Member, now: MonotonicTime, out: &mut Vec<Output>) {
    let Some(reconciled) = &member.reconciled else { return };
    if reconciled.next_heartbeat(&member.partitions).is_none_or(|at| now < at) {
        return;
    }
    let (settings, is_full) = (&member.settings, reconciled.reported.is_none());
    let owned: Vec<GroupPartition> = member.partitions.owned().cloned().collect();
    let has_changed = reconciled.reported.as_ref() != Some(&owned);
    let epoch = member.known.map_or(reconcile::JOINS, |known| known.0);
    let heartbeat = reconciled.heartbeat(settings, epoch, has_changed.then(|| owned.clone()));
    let topics = is_full.then(|| settings.topics.clone());
    // The pause after a full heartbeat differs between members, which keeps those that join
    // together from heartbeating in lockstep.
    let pause = if is_full { settings.heartbeat_phase } else { settings.heartbeat_interval };
    let request = member.send(Request::Reconcile(Reconcile { heartbeat, topics }), out);
    let is_revoking = member.partitions.is_releasing();
    if let Some(reconciled) = &mut member.reconciled {
        reconciled.next = now.plus(pause);
        reconciled.in_flight =
            Some(Beat { request, sent: now, owned, is_revoking, is_outdated: false });
    }
}

pub(super) fn on_response(
    member: &mut Member,
    now: MonotonicTime,
    request: RequestId,
    answer: Result<HeartbeatResult, ErrorCode>,
    out: &mut Vec<Output>,
) {
    member.on_leave_response(request, out);
    let Some(reconciled) = &mut member.reconciled else { return };
    let Some(beat) = reconciled.in_flight.take_if(|beat| beat.request == request) else { return };
    match answer {
        Ok(response) => {
            reconciled.reported = (!beat.is_outdated).then_some(beat.owned);
            member.id = Some(reconciled.id.clone());
            member.known = Some(Generation(response.epoch));
            member.lease.reconciled(beat.sent, beat.is_revoking);
            if member.may_apply(now) {
                apply(member, now, response, out);
            } else {
                member.abandon_partitions(out);
            }
        }
        Err(error) => {
            reconciled.retry_at = now.plus(member.settings.retry_backoff);
            reconciled.require_full_heartbeat();
            member.refused(now, error, out);
        }
    }
}

fn apply(
    member: &mut Member,
    now: MonotonicTime,
    response: HeartbeatResult,
    out: &mut Vec<Output>,
) {
    let generation = Generation(response.epoch);
    // A response without an assignment means "unchanged". Ignore it if no assignment is applied
    // yet, or if the epoch is unchanged too.
    if response.assignment.is_none() && member.applied.is_none_or(|applied| applied == generation) {
        return;
    }
    member.applied = Some(generation);
    out.push(Output::Applied { generation, protocol_violations: 0 });
    let Some(assigned) = response.assignment else { return };
    member.offsets.on_assignment(now);
    let owned: Vec<GroupPartition> = member.partitions.owned().cloned().collect();
    for partition in owned.iter().filter(|mine| !assigned.contains(mine)) {
        member.partitions.stop(partition, out);
    }
    if member.leaving.is_none() {
        let new = assigned.into_iter().filter(|partition| !owned.contains(partition));
        member.partitions.add(new.collect(), false);
    }
}
