//! SyncGroup: the leader's assignment is committed to the log before members receive it.
//!
//! Source: spec/rebalancing.md 3.2, rules 4, 5 and 11.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::group::{Group, Scope, State, refuse};
use super::member::Parked;
use super::message::Sync;
use super::offsets::Appending;
use crate::kafka::protocol::group::MemberId;
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::ErrorCode;

impl Group {
    pub(super) fn sync(
        &mut self,
        cx: &mut Scope<'_>,
        request: RequestId,
        sync: Sync,
    ) -> Result<(), ErrorCode> {
        let state = self.state.clone();
        let differs = |expected: &Option<String>, known: Option<&str>| {
            expected.as_deref().is_some_and(|expected| Some(expected) != known)
        };
        let is_inconsistent = differs(&sync.protocol_type, Some(&self.protocol_type))
            || differs(&sync.protocol, self.protocol.as_deref());
        let member = self.current_member(&sync.identity, sync.generation)?;
        if is_inconsistent {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let id = member.identity.member.clone();
        match state {
            State::Empty | State::Dead => return Err(ErrorCode::UnknownMemberId),
            State::PreparingRebalance(_) => return Err(ErrorCode::RebalanceInProgress),
            State::Stable => {
                member.has_synced = true;
                member.restart_session(cx.now);
                self.respond_to_sync(cx, request, &id);
            }
            State::CompletingRebalance => {
                member.has_synced = true;
                self.park(cx, &id, Parked::Sync(request));
                if self.leader.as_ref() == Some(&id) && self.storing.is_none() {
                    self.store(cx, sync.assignments.into_iter().collect());
                }
            }
        }
        if self.members.iter().all(|member| member.has_synced) {
            self.sync_ends_at = None;
        }
        Ok(())
    }

    /// Appends the group's metadata. Members missing from `assignments` get an empty assignment.
    pub(super) fn store(&mut self, cx: &mut Scope<'_>, assignments: BTreeMap<MemberId, Bytes>) {
        let append = cx.append(vec![self.record(&assignments)]);
        self.storing = Some(append);
        self.appending.insert(append, Appending::Assignments(assignments));
    }

    /// Answers the members' waiting JoinGroup and SyncGroup requests once the append of the group's
    /// metadata has ended with `result`.
    pub(super) fn stored(
        &mut self,
        cx: &mut Scope<'_>,
        mut assignments: BTreeMap<MemberId, Bytes>,
        result: Result<(), ErrorCode>,
    ) {
        self.storing = None;
        if result.is_ok() {
            self.state = State::Stable;
            for member in self.members.iter_mut() {
                let assignment = assignments.remove(&member.identity.member);
                member.assignment = assignment.unwrap_or_default();
            }
        }
        for id in self.members.ids(|member| member.parked.is_some()) {
            let Some(parked) = self.unpark(cx.now, &id) else { continue };
            match (result, parked) {
                (Ok(()), Parked::Sync(request)) => self.respond_to_sync(cx, request, &id),
                (Ok(()), Parked::Join(request)) => self.respond_to_join(cx, request, &id),
                (Err(error), parked) => refuse(cx, parked, group_error(error)),
            }
        }
        if result.is_err() && self.state == State::CompletingRebalance {
            self.prepare_rebalance(cx);
        }
    }
}

/// Returns the error that members get when the metadata append fails.
fn group_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::MessageTooLarge => ErrorCode::UnknownServerError,
        error => append_error(error),
    }
}

/// Maps an append error to a coordinator error, since clients do not know the offsets topic.
pub(super) fn append_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        other => other,
    }
}
