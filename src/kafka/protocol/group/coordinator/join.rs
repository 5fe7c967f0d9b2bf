//! JoinGroup: admitting members, and deciding whether a join triggers a rebalance.
//!
//! Source: spec/rebalancing.md 3.2, rules 1, 3, 8, 10, and "Static members".

use super::group::{Group, Scope, State, refuse};
use super::member::{Member, Parked};
use super::message::{Answer, Join};
use crate::kafka::protocol::group::MemberId;
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::types::{ErrorCode, MonotonicTime};

impl Group {
    pub(super) fn join(&mut self, cx: &mut Scope<'_>, request: RequestId, join: Join) {
        let limits = cx.settings.session_timeout_min..=cx.settings.session_timeout_max;
        let known_instance =
            join.identity.instance.as_ref().and_then(|instance| self.members.of_instance(instance));
        let result = if !limits.contains(&join.session_timeout) {
            Err(ErrorCode::InvalidSessionTimeout)
        } else if self.reconciling.has_members() || !is_compatible(self, &join) {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else if !join.identity.member.0.is_empty()
            && !self.pending.contains_key(&join.identity.member)
        {
            self.rejoin(cx, request, join)
        } else if let Some(id) =
            known_instance.cloned().filter(|_| join.identity.member.0.is_empty())
        {
            self.replace(cx, request, &id, join);
            Ok(())
        } else if self.members.count() >= cx.settings.size_max {
            Err(ErrorCode::GroupMaxSizeReached)
        } else {
            self.join_new(cx, request, join);
            Ok(())
        };
        if let Err(error) = result {
            cx.respond(request, Answer::Join(Err((error, None))));
        }
    }

    /// Adds a new member. A dynamic member without an id, from JoinGroup version 4 on, first gets
    /// MEMBER_ID_REQUIRED with the id to rejoin with.
    fn join_new(&mut self, cx: &mut Scope<'_>, request: RequestId, join: Join) {
        let id = match &*join.identity.member.0 {
            "" if join.returns_with_id && join.identity.instance.is_none() => {
                let expires_at = cx.now.plus(join.session_timeout);
                self.wake_at(expires_at);
                self.pending.insert(join.new_id.clone(), expires_at);
                let required = (ErrorCode::MemberIdRequired, Some(join.new_id));
                return cx.respond(request, Answer::Join(Err(required)));
            }
            "" => join.new_id.clone(),
            _ => join.identity.member.clone(),
        };
        self.pending.remove(&id);
        if self.members.is_empty() {
            self.protocol_type.clone_from(&join.protocol_type);
        }
        self.members.insert(Member::new(cx.now, id, self.members.next_join_order(), join, request));
        if let State::PreparingRebalance(join_phase) = &mut self.state {
            join_phase.has_new_member = true;
        }
        self.on_membership_change(cx);
    }

    /// Handles the JoinGroup of an existing member. The join triggers a new rebalance only if the
    /// member's protocols changed or it leads a stable group.
    fn rejoin(
        &mut self,
        cx: &mut Scope<'_>,
        request: RequestId,
        join: Join,
    ) -> Result<(), ErrorCode> {
        let (state, leader) = (self.state.clone(), self.leader.clone());
        let member = self.members.validate(&join.identity)?;
        let id = member.identity.member.clone();
        let is_same = member.protocols == join.protocols;
        let needs_no_rebalance = match state {
            State::PreparingRebalance(_) | State::Empty | State::Dead => false,
            State::CompletingRebalance => is_same,
            State::Stable => is_same && leader.as_ref() != Some(&id),
        };
        if needs_no_rebalance {
            member.restart_session(cx.now);
            self.respond_to_join(cx, request, &id);
            return Ok(());
        }
        member.update(join);
        self.park(cx, &id, Parked::Join(request));
        self.on_membership_change(cx);
        Ok(())
    }

    /// Gives a restarted static member a new member id in place of `old`, which is fenced.
    fn replace(&mut self, cx: &mut Scope<'_>, request: RequestId, old: &MemberId, join: Join) {
        let Some(mut member) = self.members.remove(old) else { return };
        if let Some(parked) = member.parked.replace(Parked::Join(request)) {
            refuse(cx, parked, ErrorCode::FencedInstanceId);
        }
        let id = join.new_id.clone();
        member.identity.member.clone_from(&id);
        member.update(join);
        member.restart_session(cx.now);
        if self.leader.as_ref() == Some(old) {
            self.leader = Some(id);
        }
        self.members.insert(member);
        if self.state == State::Stable && self.protocol == self.members.vote() {
            let of = |member: &Member| (member.identity.member.clone(), member.assignment.clone());
            let assignments = self.members.iter().map(of).collect();
            return self.store(cx, assignments);
        }
        self.on_membership_change(cx);
    }

    /// Schedules a tick no later than `deadline`.
    pub(super) fn wake_at(&mut self, deadline: MonotonicTime) {
        self.wakes_at = Some(self.wakes_at.map_or(deadline, |known| known.min(deadline)));
    }
}

/// Returns whether the joining member shares a protocol with all current members.
fn is_compatible(group: &Group, join: &Join) -> bool {
    if group.members.is_empty() {
        return !join.protocol_type.is_empty() && !join.protocols.is_empty();
    }
    join.protocol_type == group.protocol_type && group.members.share_a_protocol_with(join)
}
