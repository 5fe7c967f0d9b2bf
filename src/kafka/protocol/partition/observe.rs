//! Read-only queries on a partition, and the invariants that hold between steps.

use super::high_watermark::HighWatermark;
use super::leader::Leader;
use super::leader_epochs::LeaderEpochs;
use super::local::{IsrCounters, PendingIsr, Term};
use super::parked_fetches::readable;
use super::{Fetch, FetchAnswer, Fetcher, Partition, RequestId, Role};
use crate::kafka::types::{BrokerId, ErrorCode, HwmGate, LeaderEpoch, MonotonicTime, Offset};

impl Partition {
    /// Returns when to send [`Tick`](super::Input::Tick). It may be earlier than necessary.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        match &self.role {
            Role::Leader(leader) => Some(leader.deadline()),
            Role::Unknown | Role::Idle { .. } | Role::Follower(_) => None,
        }
    }

    /// Returns the offset of the next record to append.
    pub fn log_end_offset(&self) -> Offset {
        self.local.log.log_end_offset
    }

    /// Returns the offset below which all records count as durable. The replica's durability mode
    /// says what that takes, such as a write to the page cache or an fsync.
    pub fn durable_offset(&self) -> Offset {
        self.local.log.durable_offset
    }

    /// Returns the exclusive end of what is known to be committed.
    pub fn high_watermark(&self) -> Offset {
        self.local.log.high_watermark
    }

    /// Returns the offset below which every assigned replica is durable; `None` unless this replica
    /// leads.
    pub fn replicated_offset(&self) -> Option<Offset> {
        let followers = self.leading()?.followers.iter();
        let ends = followers.map(|follower| follower.log_end_offset.unwrap_or(Offset::ZERO));
        Some(ends.fold(self.durable_offset(), Offset::min))
    }

    /// Returns the first offset that is retained.
    pub fn log_start_offset(&self) -> Offset {
        self.local.log.log_start_offset
    }

    /// Returns the leader epoch cache.
    pub fn leader_epochs(&self) -> &LeaderEpochs {
        &self.local.log.epochs
    }

    /// Returns whether this replica leads.
    pub fn is_leader(&self) -> bool {
        self.leading().is_some()
    }

    /// Returns the leader, if metadata names one.
    pub fn leader(&self) -> Option<BrokerId> {
        match &self.role {
            Role::Unknown => None,
            Role::Idle { leader, .. } => *leader,
            Role::Leader(_) => Some(self.local.id),
            Role::Follower(follower) => Some(follower.leader),
        }
    }

    /// Returns the leader epoch; `None` before the first metadata.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.term().map(|term| term.leader_epoch)
    }

    /// Returns the ISR as committed by the controller; empty unless this replica leads.
    pub fn committed_isr(&self) -> &[BrokerId] {
        self.leading().map_or(&[], |leader| leader.isr.committed())
    }

    /// Returns the parked fetches.
    pub fn waiting_fetches(&self) -> impl Iterator<Item = RequestId> {
        self.leading().into_iter().flat_map(|leader| leader.fetches.requests())
    }

    /// Extends a follower's unsent fetch response to include the records that have become available
    /// since, if the leader epoch is still the one in its fetch.
    pub(crate) fn extend_response(&self, fetch: &Fetch, response: FetchAnswer) -> FetchAnswer {
        let epoch = self.leading().map(|leader| leader.term.leader_epoch);
        let is_current = epoch.is_some() && epoch == fetch.current_leader_epoch;
        if !is_current || response.has_failed() || fetch.fetcher == Fetcher::Consumer {
            return response;
        }
        FetchAnswer { until: readable(fetch, &self.local).until, ..response }
    }

    /// Returns whether an `acks=all` request is waiting for the high watermark.
    pub fn awaits_followers(&self) -> bool {
        self.leading().is_some_and(|leader| leader.produces.await_commit())
    }

    /// Returns whether this leader may keep a read for `fetcher` waiting across the requests of a
    /// fetch session. It may not for a follower outside the ISR, because that follower can join
    /// only with a new fetch.
    pub fn lets_stand(&self, fetcher: Fetcher) -> bool {
        self.leading().is_some_and(|leader| match fetcher {
            Fetcher::Consumer => true,
            Fetcher::Follower { id, .. } => leader.isr.committed().contains(&id),
        })
    }

    /// Returns the exclusive end of what a follower has acknowledged to this leader.
    pub fn acknowledged_by(&self, follower: BrokerId) -> Option<Offset> {
        let mut followers = self.leading()?.followers.iter();
        followers.find(|known| known.id == follower)?.log_end_offset
    }

    /// Returns the ISR the high watermark waits for; empty unless this replica leads. Allocates:
    /// not for the hot path.
    pub fn maximal_isr(&self) -> Vec<BrokerId> {
        let Some(leader) = self.leading() else {
            return Vec::new();
        };
        let followers = leader.followers.iter().filter(|follower| follower.in_maximal_isr);
        [self.local.id].into_iter().chain(followers.map(|follower| follower.id)).collect()
    }

    /// Returns whether an ISR proposal is pending.
    pub fn is_isr_pending(&self) -> bool {
        self.leading().is_some_and(|leader| leader.isr.pending().is_some())
    }

    /// Returns the pending ISR change. Allocates: not for the hot path.
    pub fn pending_isr(&self) -> Option<PendingIsr> {
        let leader = self.leading()?;
        let (isr, proposal) = (leader.isr.committed(), leader.isr.pending()?);
        let proposed = |id: &BrokerId| proposal.isr.iter().any(|(member, _)| member == id);
        let known = |id: BrokerId| leader.followers.iter().find(|known| known.id == id);
        let is_expand = proposal.isr.len() > isr.len();
        let members: Vec<BrokerId> = if is_expand {
            let joins = proposal.isr.iter().map(|&(id, _)| id).filter(|id| !isr.contains(id));
            joins.collect()
        } else {
            isr.iter().copied().filter(|id| !proposed(id)).collect()
        };
        let detected = members.iter().filter_map(|&id| {
            let follower = known(id)?;
            if is_expand { follower.joinable_since } else { follower.last_caught_up_time }
        });
        Some(PendingIsr {
            is_expand,
            isr_before: isr.len(),
            isr_after: proposal.isr.len(),
            min_isr: leader.effective_min_isr(&self.local.settings),
            partition_epoch: proposal.partition_epoch,
            detected_at: detected.min(),
            members,
        })
    }

    /// Returns whether this replica leads with a committed ISR under effective min ISR. With
    /// `isr.wait = none`, a pending proposal counts as committed.
    pub fn is_under_min_isr(&self) -> bool {
        self.leading().is_some_and(|leader| leader.is_under_min_isr(&self.local.settings))
    }

    /// Returns the leader's effective min ISR; `None` unless this replica leads.
    pub fn min_isr(&self) -> Option<usize> {
        self.leading().map(|leader| leader.effective_min_isr(&self.local.settings))
    }

    /// Returns whether this replica leads and its committed ISR lets the high watermark move.
    pub fn may_commit(&self) -> bool {
        let is_gated = self.local.settings.hwm_gate != HwmGate::Legacy;
        self.leading().is_some() && !(is_gated && self.is_under_min_isr())
    }

    /// Returns the outcome of the leader's last attempt to advance its high watermark: the new
    /// offset, or the reason why it did not move.
    pub fn high_watermark_decision(&self) -> Option<HighWatermark> {
        self.leading().and_then(|leader| leader.decision)
    }

    /// Returns the outcomes of the ISR changes that this replica has proposed.
    pub fn isr_counters(&self) -> IsrCounters {
        self.local.counters
    }

    /// Returns the result of ListOffsets(latest) for a consumer.
    ///
    /// Errors: NOT_LEADER_OR_FOLLOWER; OFFSET_NOT_AVAILABLE until the high watermark reaches the
    /// start of the leader's epoch.
    pub fn latest_offset_for_clients(&self) -> Result<Offset, ErrorCode> {
        let leader = self.leading().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if self.high_watermark() < leader.epoch_start_offset {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(self.high_watermark())
    }

    /// Returns the largest epoch at or below `epoch` and its end offset (OffsetForLeaderEpoch);
    /// `None` if `epoch` is newer than all known here.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.local.log.epochs.end_of(epoch, self.local.log.log_end_offset)
    }

    /// Panics if an invariant is broken.
    pub fn check_invariants(&self) {
        let log = &self.local.log;
        assert!(log.log_start_offset <= log.high_watermark);
        assert!(log.high_watermark <= log.log_end_offset);
        assert!(log.durable_offset <= log.log_end_offset);
        let epochs = log.epochs.entries();
        assert!(epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1));
        assert!(epochs.last().is_none_or(|&(_, start)| start <= log.log_end_offset));
        match &self.role {
            Role::Unknown | Role::Idle { .. } => {}
            Role::Leader(leader) => leader.check_invariants(&self.local),
            Role::Follower(follower) => follower.check_invariants(&self.local),
        }
    }

    pub(super) fn leading(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Unknown | Role::Idle { .. } | Role::Follower(_) => None,
        }
    }

    pub(super) fn term(&self) -> Option<Term> {
        match &self.role {
            Role::Unknown => None,
            Role::Idle { term, .. } => Some(*term),
            Role::Leader(leader) => Some(leader.term),
            Role::Follower(follower) => Some(follower.term),
        }
    }
}
