//! When a leader proposes an ISR change, and how it handles the controller's response. The states
//! are in `isr`; queueing and batching are in `protocol::broker`.
//!
//! Source: spec/kip966.md 1.5, 1.6.

use super::ignored::Ignored;
use super::isr::IsrState;
use super::leader::Leader;
use super::local::Local;
use super::message::{IsrCommitted, IsrProposal, Output};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ErrorCode, HwmGate, IsrExpand, IsrWait, MonotonicTime,
};

/// A proposal and the controller's successful response to it.
#[derive(Debug)]
pub(super) struct CommittedProposal {
    pub(super) proposal: IsrProposal,
    pub(super) committed: IsrCommitted,
}

impl Leader {
    /// Proposes to add the follower at `index` to the ISR, if it has caught up enough to join and
    /// no other ISR change is pending.
    pub(super) fn maybe_expand(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        index: usize,
        out: &mut Vec<Output>,
    ) {
        if !self.may_join(local, now, index) {
            self.followers[index].joinable_since = None;
            return;
        }
        self.followers[index].joinable_since.get_or_insert(now);
        if self.isr.pending().is_some() {
            return;
        }
        let joining = self.followers[index].id;
        let isr = self.isr.committed().to_vec();
        let proposal = self.proposal(local, isr.iter().copied().chain([joining]));
        self.isr = IsrState::PendingExpand { isr, joining, proposal: proposal.clone() };
        self.propose(local, now, proposal, out);
    }

    /// Proposes to remove all lagging members at once, even if the ISR then falls below min ISR.
    /// With `hwm.gate = soft`, the members that have lagged longest go first, and the ISR does not
    /// shrink below effective min ISR.
    pub(super) fn maybe_shrink(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        out: &mut Vec<Output>,
    ) {
        if self.isr.pending().is_some() {
            return;
        }
        let mut leaving = self.out_of_sync(local, now);
        if local.settings.hwm_gate == HwmGate::Soft {
            let floor = self.effective_min_isr(&local.settings);
            leaving.sort_by_key(|&(caught_up_at, _)| caught_up_at);
            leaving.truncate(self.isr.committed().len().saturating_sub(floor));
        }
        if leaving.is_empty() {
            return;
        }
        let leaves = |id: BrokerId| leaving.iter().any(|&(_, leaving)| leaving == id);
        let isr = self.isr.committed().to_vec();
        let proposal = self.proposal(local, isr.iter().copied().filter(|&id| !leaves(id)));
        self.isr = IsrState::PendingShrink { isr, proposal: proposal.clone() };
        self.propose(local, now, proposal, out);
    }

    /// Returns the lagging members, each with the time it was last caught up.
    fn out_of_sync(
        &self,
        local: &Local,
        now: MonotonicTime,
    ) -> Vec<(Option<MonotonicTime>, BrokerId)> {
        let (end, lag) = (local.served_end(), local.settings.lag_time_max);
        let lagging = |&id: &BrokerId| {
            let follower = self.followers.iter().find(|follower| follower.id == id);
            match follower {
                _ if id == local.id => None,
                Some(known) if known.is_caught_up(now, end, lag) => None,
                Some(known) => Some((known.last_caught_up_time, id)),
                None => Some((None, id)),
            }
        };
        self.isr.committed().iter().filter_map(lagging).collect()
    }

    /// Handles the controller's response that it has committed a proposal.
    pub(super) fn isr_committed(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        settled: CommittedProposal,
        out: &mut Vec<Output>,
    ) {
        let CommittedProposal { proposal, committed } = settled;
        if self.isr.pending() != Some(&proposal) {
            out.push(Output::Ignored(Ignored::CommitNotPending));
            return;
        }
        let stale_leader_epoch = committed.leader_epoch != self.term.leader_epoch;
        if stale_leader_epoch || committed.partition_epoch < self.term.partition_epoch {
            local.counters.failed_updates += 1;
            out.push(Output::Ignored(Ignored::CommitOutdated));
            return;
        }
        self.count_isr_change(local);
        self.term.partition_epoch = committed.partition_epoch;
        self.isr = IsrState::Committed { isr: committed.isr };
        self.refresh_followers(&local.settings, &local.peers);
        self.committed_isr_changed(local, now, out);
    }

    /// Counts the pending proposal as a committed expansion or shrink. This is called for the
    /// response or for the metadata record, whichever arrives first.
    pub(super) fn count_isr_change(&self, local: &mut Local) {
        if matches!(self.isr, IsrState::PendingExpand { .. }) {
            local.counters.expands += 1;
        } else {
            local.counters.shrinks += 1;
        }
    }

    /// Handles the controller's rejection of `proposal`.
    pub(super) fn isr_refused(
        &mut self,
        local: &mut Local,
        proposal: IsrProposal,
        error: ErrorCode,
        out: &mut Vec<Output>,
    ) {
        if self.isr.pending() != Some(&proposal) {
            out.push(Output::Ignored(Ignored::RefusalNotPending));
            return;
        }
        local.counters.failed_updates += 1;
        match error {
            // These errors guarantee that nothing was applied.
            ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica => {
                self.isr.revert();
                self.refresh_followers(&local.settings, &local.peers);
            }
            // The change may have been applied or superseded, so the proposal stays pending until
            // the metadata shows which.
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected => {
                out.push(Output::Ignored(Ignored::ChangeGivenUp));
            }
            _ => out.push(Output::ProposeIsr(proposal)),
        }
    }

    /// Returns whether the follower at `index` may join the ISR.
    ///
    /// The follower's lag time is checked only with `isr.expand = caught-up`, and only while the
    /// ISR is under min ISR. The high watermark is frozen then, so reaching it proves little
    /// (KAFKA-19996).
    fn may_join(&self, local: &Local, now: MonotonicTime, index: usize) -> bool {
        let (follower, log) = (&self.followers[index], &local.log);
        let reached = follower.log_end_offset >= Some(log.high_watermark)
            && follower.log_end_offset >= Some(self.epoch_start_offset);
        let must_be_caught_up = match local.settings.isr_expand {
            IsrExpand::Kafka => false,
            IsrExpand::CaughtUp => self.is_under_min_isr(&local.settings),
        };
        !self.isr.committed().contains(&follower.id)
            && follower.is_eligible()
            && reached
            && (!must_be_caught_up
                || follower.is_caught_up(now, local.served_end(), local.settings.lag_time_max))
    }

    fn propose(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        proposal: IsrProposal,
        out: &mut Vec<Output>,
    ) {
        self.refresh_followers(&local.settings, &local.peers);
        out.push(Output::ProposeIsr(proposal));
        if local.settings.isr_wait == IsrWait::None {
            // With `isr.wait = none`, the proposal counts as committed immediately.
            self.advance_high_watermark(local, now, out);
        }
    }

    fn proposal(&self, local: &Local, members: impl Iterator<Item = BrokerId>) -> IsrProposal {
        IsrProposal {
            leader_epoch: self.term.leader_epoch,
            partition_epoch: self.term.partition_epoch,
            isr: members.map(|id| (id, self.proposed_epoch(local, id))).collect(),
            recovering: false,
        }
    }

    /// Returns the broker epoch to propose for member `id`: that of its last fetch, not the
    /// registered one, because epoch and offset must come from the same fetch (KAFKA-15221).
    fn proposed_epoch(&self, local: &Local, id: BrokerId) -> Option<BrokerEpoch> {
        if id == local.id {
            return Some(local.epoch);
        }
        self.followers.iter().find(|known| known.id == id).and_then(|known| known.proposed_epoch())
    }
}
