//! The rules of a partition's leader: produce, fetch, high watermark, and what metadata changes.
//! Changes to the ISR are proposed in `isr_changes`; role changes are decided in `mod`.
//!
//! Hot path (`produce`, `durable`, `fetch`): no allocation after warm-up.
//!
//! Source: spec/kip966.md 1.2 to 1.4, 1.7, 1.8.

use std::time::Duration;

use super::high_watermark::{self, HighWatermark, Question};
use super::ignored::Ignored;
use super::isr::IsrState;
use super::leader_epochs;
use super::local::{Local, Term};
use super::message::{
    Fetch, FetchAnswer, Fetcher, Output, PartitionMetadata, Peer, RequestId, Settings,
};
use super::parked_fetches::{ParkedFetches, readable};
use super::pending_produce::{PendingProduces, Waiter};
use super::replica_progress::ReplicaProgress;
use super::sequences::{self, Sequence, Verdict};
use crate::kafka::types::{
    Acks, BrokerEpoch, BrokerId, ErrorCode, HwmGate, LeaderEpoch, MonotonicTime, Offset,
    ProduceUnderMinIsr, ServeFollowers,
};

/// The leader's state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    pub(super) term: Term,
    /// The log end offset when this leader epoch began.
    pub(super) epoch_start_offset: Offset,
    /// Committed ISR and pending proposal.
    pub(super) isr: IsrState,
    /// Every assigned replica but this one.
    pub(super) followers: Vec<ReplicaProgress>,
    pub(super) produces: PendingProduces,
    pub(super) fetches: ParkedFetches,
    /// The time of the next check for lagging replicas.
    pub(super) shrink_check_at: MonotonicTime,
    /// Outcome of the last evaluation of the high watermark.
    pub(super) decision: Option<HighWatermark>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Produce {
    pub(super) request: RequestId,
    pub(super) acks: Acks,
    pub(super) record_count: u32,
    pub(super) sequence: Option<Sequence>,
    pub(super) deadline: MonotonicTime,
}

/// A fetch request and its deadline.
#[derive(Debug)]
pub(super) struct IncomingFetch {
    pub(super) request: RequestId,
    pub(super) fetch: Fetch,
    pub(super) deadline: MonotonicTime,
}

impl Leader {
    /// Makes this replica the leader.
    pub(super) fn assume(
        local: &mut Local,
        now: MonotonicTime,
        metadata: PartitionMetadata,
        out: &mut Vec<Output>,
    ) -> Leader {
        let mut leader = Leader {
            term: Term::of(&metadata),
            epoch_start_offset: local.log.log_end_offset,
            isr: IsrState::Committed { isr: metadata.isr.clone() },
            followers: Vec::new(),
            produces: PendingProduces::default(),
            fetches: ParkedFetches::default(),
            shrink_check_at: now.plus(shrink_interval(&local.settings)),
            decision: None,
        };
        leader.adopt(local, metadata);
        leader.begin_epoch(local, now);
        leader.advance_high_watermark(local, now, out);
        leader
    }

    /// Applies new metadata under which this replica stays the leader.
    pub(super) fn apply_metadata(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        metadata: PartitionMetadata,
        out: &mut Vec<Output>,
    ) {
        let epochs_passed = metadata.leader_epoch.0 - self.term.leader_epoch.0;
        if epochs_passed > 1 {
            // Another broker may have led in the skipped leader epochs and made followers truncate,
            // so their progress is unknown, as for a new leader.
            self.followers.clear();
        }
        self.adopt(local, metadata);
        if epochs_passed == 1 {
            let end = local.served_end();
            self.followers.iter_mut().for_each(|follower| follower.continue_in_new_epoch(end));
        }
        if epochs_passed > 0 {
            self.begin_epoch(local, now);
        }
        let (term, followers) = (self.term, &self.followers);
        let refusal = |fetch: &Fetch| refusal(term.leader_epoch, followers, fetch);
        self.fetches.refuse(refusal, local, out);
        self.committed_isr_changed(local, now, out);
    }

    /// Re-evaluates the high watermark and the waiting requests after an ISR change.
    pub(super) fn committed_isr_changed(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        out: &mut Vec<Output>,
    ) {
        self.advance_high_watermark(local, now, out);
        self.fetches.release_outsiders(self.isr.committed(), local, out);
        let settings = &local.settings;
        let fails = settings.produce_under_min_isr == ProduceUnderMinIsr::Fail
            && settings.hwm_gate != HwmGate::Legacy;
        if fails && self.is_under_min_isr(settings) {
            self.produces.fail_uncommitted(ErrorCode::NotEnoughReplicasAfterAppend, out);
        }
    }

    /// Fails all waiting requests with NOT_LEADER_OR_FOLLOWER.
    pub(super) fn step_down(&mut self, local: &Local, out: &mut Vec<Output>) {
        let error = ErrorCode::NotLeaderOrFollower;
        self.produces.fail_all(error, out);
        self.fetches.refuse(|_| Some(error), local, out);
    }

    pub(super) fn produce(&mut self, local: &mut Local, produce: Produce, out: &mut Vec<Output>) {
        let Produce { request, acks, record_count, sequence, deadline } = produce;
        assert!(record_count > 0, "a batch of no records was produced");
        if acks == Acks::All && self.is_under_min_isr(&local.settings) {
            let result = Err(ErrorCode::NotEnoughReplicas);
            out.push(Output::AnswerProduce { request, result });
            return;
        }
        let verdict = sequence.map(|sequence| sequences::judge(&sequence, record_count));
        let (base_offset, end_offset) = match verdict {
            Some(Err(error)) => {
                return out.push(Output::AnswerProduce { request, result: Err(error) });
            }
            Some(Ok(Verdict::Duplicate(batch))) => (batch.base_offset, batch.end_offset()),
            Some(Ok(Verdict::Next)) | None => self.append(local, request, record_count, out),
        };
        let waiter = Waiter { request, base_offset, end_offset, deadline };
        match acks {
            Acks::None => out.push(Output::AnswerProduce { request, result: Ok(base_offset) }),
            Acks::Leader if end_offset <= local.log.durable_offset => {
                out.push(Output::AnswerProduce { request, result: Ok(base_offset) });
            }
            Acks::Leader => self.produces.wait_for_durable(waiter),
            Acks::All if end_offset <= local.log.high_watermark => {
                let result = self.release_error(&local.settings).map_or(Ok(base_offset), Err);
                out.push(Output::AnswerProduce { request, result });
            }
            Acks::All => self.produces.wait_for_committed(waiter),
        }
    }

    /// Appends the batch of `request` and returns its base and end offsets.
    fn append(
        &mut self,
        local: &mut Local,
        request: RequestId,
        record_count: u32,
        out: &mut Vec<Output>,
    ) -> (Offset, Offset) {
        let (base_offset, leader_epoch) = (local.log.log_end_offset, self.term.leader_epoch);
        let end_offset = base_offset.plus(i64::from(record_count));
        local.log.append(leader_epoch, end_offset);
        out.push(Output::Append { request, base_offset, leader_epoch });
        if local.settings.serve_followers == ServeFollowers::BeforeSync {
            self.fetches.wake_followers(local, out);
        }
        (base_offset, end_offset)
    }

    /// Handles the local log becoming durable up to `end`. The high watermark is evaluated here,
    /// not at the append as in Kafka, because the leader contributes its durable offset to the
    /// minimum.
    pub(super) fn durable(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        end: Offset,
        out: &mut Vec<Output>,
    ) {
        if !local.log.mark_durable(end) {
            out.push(Output::Ignored(Ignored::DurableKnown));
            return;
        }
        self.produces.release_durable(local.log.durable_offset, out);
        if local.settings.serve_followers == ServeFollowers::AfterSync {
            self.fetches.wake_followers(local, out);
        }
        self.advance_high_watermark(local, now, out);
    }

    pub(super) fn fetch(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        asked: IncomingFetch,
        out: &mut Vec<Output>,
    ) {
        let IncomingFetch { request, fetch, deadline } = asked;
        // Build the response before counting the fetch as an acknowledgement, so that it carries
        // the previous high watermark (spec/kip966.md 1.7).
        let answer = match self.read(local, &fetch) {
            Ok(answer) => answer,
            Err(error) => FetchAnswer { error, ..readable(&fetch, local).without_records() },
        };
        let read = answer.error == ErrorCode::None && answer.diverging.is_none();
        if read {
            self.acknowledge(local, now, &fetch, out);
        }
        if read && answer.until == answer.offset && deadline > now && fetch.wants_records {
            self.fetches.park(request, fetch, deadline);
        } else {
            out.push(Output::AnswerFetch { request, answer });
        }
    }

    /// Expires waiting requests and checks for lagging replicas.
    pub(super) fn tick(&mut self, local: &mut Local, now: MonotonicTime, out: &mut Vec<Output>) {
        self.produces.expire(now, out);
        self.fetches.expire(now, local, out);
        if now >= self.shrink_check_at {
            self.shrink_check_at = now.plus(shrink_interval(&local.settings));
            self.maybe_shrink(local, now, out);
        }
    }

    pub(super) fn deadline(&self) -> MonotonicTime {
        let waiters = [self.produces.deadline(), self.fetches.deadline()];
        waiters.into_iter().flatten().fold(self.shrink_check_at, MonotonicTime::min)
    }

    /// Returns the smaller of `min.insync.replicas` and the number of assigned replicas.
    pub(super) fn effective_min_isr(&self, settings: &Settings) -> usize {
        settings.min_isr.min(self.followers.len() + 1)
    }

    /// Returns whether the committed ISR is under effective min ISR. With `isr.wait = none`, a
    /// pending proposal counts as committed.
    pub(super) fn is_under_min_isr(&self, settings: &Settings) -> bool {
        self.isr.counted(settings.isr_wait) < self.effective_min_isr(settings)
    }

    /// Advances the high watermark if possible, and completes the requests that waited for it.
    pub(super) fn advance_high_watermark(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        out: &mut Vec<Output>,
    ) {
        let settings = &local.settings;
        let question = Question {
            gate: settings.hwm_gate,
            isr_count: match settings.hwm_gate {
                HwmGate::MaximalIsr => self.isr.maximal_count(settings.isr_wait),
                HwmGate::Kip966 | HwmGate::Legacy | HwmGate::Soft => {
                    self.isr.counted(settings.isr_wait)
                }
            },
            min_isr: self.effective_min_isr(settings),
            high_watermark: local.log.high_watermark,
            durable_offset: local.log.durable_offset,
        };
        let (leader_end, lag) = (local.served_end(), settings.lag_time_max);
        let ends = self.followers.iter().map(|follower| follower.end(now, leader_end, lag));
        let decision = high_watermark::decide(&question, ends);
        self.decision = Some(decision);
        if let HighWatermark::Advance(to) = decision {
            local.log.high_watermark = to;
            out.push(Output::HighWatermark(to));
            let error = self.release_error(&local.settings);
            self.produces.release_committed(to, error, out);
            self.fetches.wake_consumers(local, out);
        }
    }

    /// Updates each follower's cached ISR membership and broker registration.
    pub(super) fn refresh_followers(&mut self, settings: &Settings, peers: &[Peer]) {
        for follower in &mut self.followers {
            follower.in_maximal_isr = self.isr.in_maximal(follower.id, settings.isr_wait);
            follower.peer = peers.iter().find(|peer| peer.id == follower.id).copied();
        }
    }

    pub(super) fn check_invariants(&self, local: &Local) {
        let (log, wait) = (&local.log, local.settings.isr_wait);
        assert!(self.epoch_start_offset <= log.log_end_offset);
        assert!(self.followers.iter().all(|f| f.id != local.id));
        assert!(self.followers.iter().all(|f| f.log_end_offset <= Some(log.log_end_offset)));
        assert!(self.followers.iter().all(|f| f.in_maximal_isr == self.isr.in_maximal(f.id, wait)));
        assert!(self.isr.in_maximal(local.id, wait));
        self.isr.check_invariants(local.id);
        self.produces.check_invariants(log.durable_offset, log.high_watermark, log.log_end_offset);
        self.fetches.check_invariants(local);
    }

    /// Returns NOT_ENOUGH_REPLICAS_AFTER_APPEND for an `acks=all` request that the high watermark
    /// has passed, if the maximal ISR is under min ISR.
    fn release_error(&self, settings: &Settings) -> Option<ErrorCode> {
        let enough = self.isr.maximal_count(settings.isr_wait) >= self.effective_min_isr(settings);
        (!enough).then_some(ErrorCode::NotEnoughReplicasAfterAppend)
    }

    /// Adopts the metadata's assignment, epochs and ISR, and keeps the progress of the remaining
    /// followers.
    ///
    /// Newer epochs drop a pending proposal: either their ISR includes it, or the controller will
    /// reject it. Metadata with the same epochs only repeats the state that the proposal was based
    /// on, which the leader already had from an AlterPartition response, so the proposal stays
    /// pending. Dropping it would stop the high watermark from waiting
    /// for a replica that the controller is about to add. If nothing is pending, the metadata's ISR
    /// is always adopted.
    fn adopt(&mut self, local: &mut Local, metadata: PartitionMetadata) {
        let before = std::mem::replace(&mut self.term, Term::of(&metadata));
        let is_newer = self.term.partition_epoch > before.partition_epoch
            || self.term.leader_epoch > before.leader_epoch;
        if is_newer || self.isr.pending().is_none() {
            if self.isr.proposes(&metadata.isr) {
                self.count_isr_change(local);
            }
            self.isr = IsrState::Committed { isr: metadata.isr };
        }
        let known = std::mem::take(&mut self.followers);
        let remote = metadata.replicas.into_iter().filter(|&id| id != local.id);
        self.followers = remote
            .map(|id| match known.iter().find(|follower| follower.id == id) {
                Some(follower) => follower.clone(),
                None => ReplicaProgress::unknown(id),
            })
            .collect();
        self.refresh_followers(&local.settings, &local.peers);
    }

    /// Starts a leader epoch. Only ISR members count as caught up at its start; any other replica
    /// would hold the high watermark back for up to `replica.lag.time.max.ms`.
    fn begin_epoch(&mut self, local: &mut Local, now: MonotonicTime) {
        self.epoch_start_offset = local.log.log_end_offset;
        local.log.epochs.assign(self.term.leader_epoch, self.epoch_start_offset);
        for follower in &mut self.followers {
            follower.last_caught_up_time = follower.in_maximal_isr.then_some(now);
        }
    }

    /// Validates a fetch, in the order of spec/kip966.md 1.3, and returns the range to read.
    fn read(&self, local: &Local, fetch: &Fetch) -> Result<FetchAnswer, ErrorCode> {
        if let Some(error) = refusal(self.term.leader_epoch, &self.followers, fetch) {
            return Err(error);
        }
        let (log, answer) = (&local.log, readable(fetch, local));
        if let Some(epoch) = fetch.last_fetched_epoch {
            let diverging = leader_epochs::divergence(log, epoch, fetch.offset)?;
            let diverging = leader_epochs::unverifiable(log, epoch, fetch).or(diverging);
            if diverging.is_some() {
                return Ok(FetchAnswer { diverging, ..answer.without_records() });
            }
        }
        if fetch.offset < log.log_start_offset || fetch.offset > log.log_end_offset {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        match fetch.fetcher {
            Fetcher::Follower { id, epoch, .. } if self.is_outdated(id, epoch) => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Fetcher::Follower { .. } | Fetcher::Consumer => Ok(answer),
        }
    }

    fn is_outdated(&self, id: BrokerId, epoch: Option<BrokerEpoch>) -> bool {
        self.followers.iter().any(|follower| follower.id == id && follower.is_outdated(epoch))
    }

    /// Records a follower's acknowledgement. ISR expansion is checked before the high watermark
    /// advances, so that a new member already counts.
    fn acknowledge(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        fetch: &Fetch,
        out: &mut Vec<Output>,
    ) {
        let Fetcher::Follower { id, epoch, .. } = fetch.fetcher else { return };
        let Some(index) = self.followers.iter().position(|follower| follower.id == id) else {
            return;
        };
        let moved = self.followers[index].acknowledge(now, fetch, epoch, local.served_end());
        self.maybe_expand(local, now, index, out);
        if moved {
            self.advance_high_watermark(local, now, out);
        }
    }
}

/// Returns the error for a fetch with the wrong leader epoch or from an unassigned replica.
pub(super) fn refusal(
    leader_epoch: LeaderEpoch,
    followers: &[ReplicaProgress],
    fetch: &Fetch,
) -> Option<ErrorCode> {
    let claimed = fetch.current_leader_epoch;
    if let Some(error) = claimed.and_then(|claimed| epoch_error(claimed, leader_epoch)) {
        return Some(error);
    }
    match fetch.fetcher {
        Fetcher::Consumer => None,
        Fetcher::Follower { id, .. } if followers.iter().any(|known| known.id == id) => None,
        Fetcher::Follower { .. } if claimed.is_some() => Some(ErrorCode::UnknownLeaderEpoch),
        Fetcher::Follower { .. } => Some(ErrorCode::NotLeaderOrFollower),
    }
}

/// Returns the error for a request whose leader epoch differs from the local one.
pub(super) fn epoch_error(claimed: LeaderEpoch, known: LeaderEpoch) -> Option<ErrorCode> {
    match claimed.cmp(&known) {
        std::cmp::Ordering::Less => Some(ErrorCode::FencedLeaderEpoch),
        std::cmp::Ordering::Greater => Some(ErrorCode::UnknownLeaderEpoch),
        std::cmp::Ordering::Equal => None,
    }
}

/// Returns the interval between checks for lagging replicas.
///
/// The interval is half of `replica.lag.time.max.ms`, so a replica leaves the ISR 1 to 1.5 times
/// that limit after it falls behind. It is at least a millisecond, so that a limit of zero does not
/// make the event loop spin.
fn shrink_interval(settings: &Settings) -> Duration {
    (settings.lag_time_max / 2).max(Duration::from_millis(1))
}
