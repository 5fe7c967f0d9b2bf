//! The join phase of a rebalance, and the group's timers.
//!
//! Source: spec/rebalancing.md 3.2, rules 1 to 4, 8 and 9.

use std::collections::BTreeMap;

use super::group::{Group, Scope, State, refuse};
use super::member::{Member, Parked};
use super::offsets::Appending;
use crate::kafka::protocol::group::Generation;
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// The join phase, in which JoinGroup responses are held until all members have joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JoinPhase {
    /// The rebalance timeout: dynamic members that have not joined by then are removed.
    ends_at: MonotonicTime,
    /// The end of the initial rebalance delay of a group that was empty.
    initial_delay_until: Option<MonotonicTime>,
    /// A member joined during the initial delay, which is therefore extended.
    pub(super) has_new_member: bool,
}

impl Group {
    /// Enters `PreparingRebalance`: all members must rejoin.
    pub(super) fn prepare_rebalance(&mut self, cx: &mut Scope<'_>) {
        for id in self.members.ids(|member| !member.has_joined()) {
            if let Some(parked) = self.unpark(cx.now, &id) {
                refuse(cx, parked, ErrorCode::RebalanceInProgress);
            }
        }
        // If an assignment is still being appended to the offsets topic, this rebalance makes it
        // obsolete, so ignore that append's result.
        self.storing = None;
        self.sync_ends_at = None;
        let timeout = self.members.rebalance_timeout();
        let delay = cx.settings.initial_rebalance_delay.min(timeout);
        let initial_delay_until = (self.state == State::Empty).then(|| cx.now.plus(delay));
        await_members(
            self,
            JoinPhase { ends_at: cx.now.plus(timeout), initial_delay_until, has_new_member: false },
        );
        self.try_complete_join(cx);
    }

    /// Starts a rebalance, or completes the join phase if that is now possible.
    pub(super) fn on_membership_change(&mut self, cx: &mut Scope<'_>) {
        match self.state {
            State::PreparingRebalance(_) => self.try_complete_join(cx),
            State::Empty if self.members.is_empty() => {}
            State::Dead => {}
            State::Empty | State::CompletingRebalance | State::Stable => self.prepare_rebalance(cx),
        }
    }

    /// Completes the join phase if the group is empty, or if all members have rejoined, no id sent
    /// with MEMBER_ID_REQUIRED is still awaited, and the initial rebalance delay is over.
    pub(super) fn try_complete_join(&mut self, cx: &mut Scope<'_>) {
        let State::PreparingRebalance(join_phase) = self.state else { return };
        let is_delayed = join_phase.initial_delay_until.is_some_and(|until| cx.now < until);
        let is_complete =
            self.pending.is_empty() && self.members.iter().all(|member| member.has_joined());
        if self.members.is_empty() || (is_complete && !is_delayed) {
            self.complete_join(cx);
        }
    }

    /// Starts the next generation with the current members.
    fn complete_join(&mut self, cx: &mut Scope<'_>) {
        self.generation = Generation(self.generation.0.checked_add(1).unwrap_or(1));
        if self.members.is_empty() {
            self.state = State::Empty;
            (self.protocol, self.leader) = (None, None);
            let append = cx.append(vec![self.record(&BTreeMap::new())]);
            self.appending.insert(append, Appending::Emptied);
            return;
        }
        self.state = State::CompletingRebalance;
        self.protocol = self.members.vote();
        let joined = self.members.ids(|member| member.has_joined());
        if self.leader.as_ref().is_none_or(|leader| !joined.contains(leader)) {
            self.leader = joined.first().cloned();
        }
        let sync_ends_at = cx.now.plus(self.members.rebalance_timeout());
        self.sync_ends_at = Some(sync_ends_at);
        self.wake_at(sync_ends_at);
        self.members.iter_mut().for_each(|member| member.has_synced = false);
        for id in joined {
            if let Some(Parked::Join(request)) = self.unpark(cx.now, &id) {
                self.respond_to_join(cx, request, &id);
            }
        }
    }

    // --- timers ----------------------------------------------------------------------------------

    /// Handles expired timers.
    pub(super) fn tick(&mut self, cx: &mut Scope<'_>) {
        if self.wakes_at.is_none_or(|wakes_at| cx.now < wakes_at) {
            return;
        }
        self.pending.retain(|_, expires_at| cx.now < *expires_at);
        let is_over = |member: &Member| member.expires_at().is_some_and(|end| end <= cx.now);
        self.reconciling.expire(cx.now);
        let mut gone = self.members.ids(is_over);
        if self.sync_ends_at.is_some_and(|ends_at| ends_at <= cx.now) {
            self.sync_ends_at = None;
            gone.extend(self.members.ids(|member| !member.has_synced));
        }
        for id in &gone {
            self.remove(cx, id);
        }
        if !gone.is_empty() {
            self.on_membership_change(cx);
        }
        self.tick_join_phase(cx);
        self.wakes_at = self.next_timer();
    }

    fn tick_join_phase(&mut self, cx: &mut Scope<'_>) {
        let State::PreparingRebalance(join_phase) = &mut self.state else { return };
        if join_phase.ends_at <= cx.now {
            return self.expire_join_phase(cx);
        }
        if join_phase.initial_delay_until.is_some_and(|until| until <= cx.now) {
            let delay = cx.settings.initial_rebalance_delay;
            let again =
                join_phase.has_new_member.then(|| cx.now.plus(delay).min(join_phase.ends_at));
            join_phase.initial_delay_until = again;
            join_phase.has_new_member = false;
        }
        self.try_complete_join(cx);
    }

    /// Removes dynamic members that have not rejoined. The join phase is extended if only absent
    /// static members remain, since there would be no leader.
    fn expire_join_phase(&mut self, cx: &mut Scope<'_>) {
        let is_late = |member: &Member| !member.has_joined() && member.identity.instance.is_none();
        for id in self.members.ids(is_late) {
            self.remove(cx, &id);
        }
        let nobody_joined = !self.members.iter().any(|member| member.has_joined());
        if nobody_joined && !self.members.is_empty() {
            let ends_at = cx.now.plus(self.members.rebalance_timeout());
            return await_members(
                self,
                JoinPhase { ends_at, initial_delay_until: None, has_new_member: false },
            );
        }
        self.complete_join(cx);
    }

    fn next_timer(&self) -> Option<MonotonicTime> {
        let join_phase = match &self.state {
            State::PreparingRebalance(join_phase) => Some(
                join_phase
                    .initial_delay_until
                    .unwrap_or(join_phase.ends_at)
                    .min(join_phase.ends_at),
            ),
            _ => None,
        };
        let sessions = self.members.iter().filter_map(|member| member.expires_at());
        let pending = self.pending.values().copied();
        let timers = [join_phase, self.sync_ends_at, self.reconciling.deadline()];
        sessions.chain(pending).chain(timers.into_iter().flatten()).min()
    }
}

fn await_members(group: &mut Group, join_phase: JoinPhase) {
    group.wake_at(
        join_phase.initial_delay_until.unwrap_or(join_phase.ends_at).min(join_phase.ends_at),
    );
    group.state = State::PreparingRebalance(join_phase);
}
