//! The rules of a follower: it keeps one fetch in flight, appends, truncates on divergence, and
//! follows the leader's high watermark.
//!
//! A follower acknowledges only durable records. A classic follower does so with the offset of its
//! next fetch, which therefore waits for the sync. A pipelined follower reports its durable offset
//! in a separate field (see [`FetchPipeline`]).
//!
//! Emptying the log and restarting it at the leader's log start offset takes several syncs, during
//! which that offset may advance again. The follower therefore *runs ahead* of its log files: it
//! fetches like a pipelined follower, and acknowledges offset 0 until the files have caught up.
//! That cannot admit it to the ISR, because this leader's high watermark is above 0.
//!
//! Source: spec/kip966.md 1.2 (6), 1.7.

use std::time::Duration;

use super::ignored::Ignored;
use super::leader_epochs;
use super::local::{Local, Term};
use super::message::{BatchSpan, FollowerFetch, Output};
use crate::kafka::types::{BrokerId, ErrorCode, FetchPipeline, LeaderEpoch, MonotonicTime, Offset};

/// A fetch for a topic that the leader does not know yet is retried after
/// `replica.fetch.backoff.ms` divided by this number.
const UNKNOWN_TOPIC_BACKOFF_DIVISOR: u32 = 20;

/// The follower's state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    pub(super) term: Term,
    pub(super) leader: BrokerId,
    pub(super) waits: Waits,
    /// Leader epoch of a fetch to this same leader that was in flight when a newer epoch began.
    superseded: Option<LeaderEpoch>,
    /// Whether the follower fetches without waiting for its log files. This is true from when the
    /// log is emptied and restarted at the leader's log start offset, in this leader epoch, until
    /// the files have reached that offset.
    runs_ahead: bool,
}

/// What a follower is waiting for. Each state is ended by one kind of input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Waits {
    /// The follower waits for the response to its fetch at the log end offset. Unless it fetches
    /// without waiting for its syncs (pipelined), its log is durable up to that offset.
    Answer,
    /// The follower waits until its log is durable, including any truncation or reset to a new
    /// start offset. Then it fetches.
    Durable {
        /// The earliest time of that fetch.
        not_before: MonotonicTime,
    },
    /// The follower waits for the leader's log start and log end offsets.
    LeaderOffsets,
    /// The follower's leader epoch was fenced, and it waits for metadata with a new one. It does
    /// not fetch meanwhile.
    NewEpoch,
}

/// A fetch response without error.
#[derive(Debug)]
pub(crate) struct Fetched<'a> {
    /// Fetch position of the request.
    pub(crate) request_offset: Offset,
    /// Leader epoch of the request.
    pub(crate) request_leader_epoch: LeaderEpoch,
    /// The batches, in order.
    pub(crate) batches: &'a [BatchSpan],
    /// Log start offset of the leader.
    pub(crate) leader_start: Offset,
    /// High watermark of the leader.
    pub(crate) leader_high_watermark: Offset,
    /// Set when the leader found the logs to diverge.
    pub(crate) diverging: Option<(LeaderEpoch, Offset)>,
}

/// A fetch that failed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failed {
    /// Leader epoch of the request.
    pub(super) request_leader_epoch: LeaderEpoch,
    pub(super) error: ErrorCode,
}

/// The leader to follow and its epochs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Following {
    pub(super) leader: BrokerId,
    pub(super) term: Term,
}

/// A log's offsets: `[start, end)`.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogRange {
    pub(super) start: Offset,
    pub(super) end: Offset,
}

impl Follower {
    /// Makes this replica a follower and starts its first fetch.
    pub(super) fn start(
        local: &mut Local,
        now: MonotonicTime,
        Following { leader, term }: Following,
        out: &mut Vec<Output>,
    ) -> Follower {
        let waits = Waits::Durable { not_before: now };
        let mut follower = Follower { term, leader, waits, superseded: None, runs_ahead: false };
        if local.log.epochs.newest().is_none() {
            // Divergence cannot be detected without epochs, so truncate to the high watermark.
            let committed = local.log.high_watermark;
            follower.cut(local, committed, out);
        }
        follower.fetch_next(local, now, out);
        follower
    }

    /// Applies new metadata under which this replica stays a follower. The fetch restarts if and
    /// only if the leader epoch has changed, even if the leader is the same.
    pub(super) fn apply_metadata(
        &mut self,
        local: &Local,
        now: MonotonicTime,
        Following { leader, term }: Following,
        out: &mut Vec<Output>,
    ) {
        let known = std::mem::replace(&mut self.term, term);
        if term.leader_epoch == known.leader_epoch {
            return;
        }
        let in_flight = self.waits == Waits::Answer && leader == self.leader;
        self.superseded = in_flight.then_some(known.leader_epoch);
        self.leader = leader;
        self.runs_ahead = false;
        self.fetch_next(local, now, out);
    }

    pub(super) fn durable(&mut self, local: &mut Local, end: Offset, out: &mut Vec<Output>) {
        if !local.log.mark_durable(end) {
            out.push(Output::Ignored(Ignored::DurableKnown));
            return;
        }
        match self.waits {
            Waits::Durable { not_before } => self.fetch_next(local, not_before, out),
            Waits::Answer if self.is_pipelined(local) => {
                out.push(Output::Acknowledge(self.next_fetch(local, MonotonicTime::ZERO)));
            }
            Waits::Answer | Waits::LeaderOffsets | Waits::NewEpoch => {}
        }
    }

    /// Handles the news that the log files now reflect a truncation, an emptying of the log, or a
    /// new log start offset.
    pub(super) fn stored(&mut self, local: &Local, out: &mut Vec<Output>) {
        match self.waits {
            Waits::Durable { not_before } => self.fetch_next(local, not_before, out),
            // Report the new log start offset separately: the fetch in flight may stay parked at
            // the leader while a DeleteRecords waits for this replica.
            Waits::Answer => out.push(Output::Acknowledge(FollowerFetch {
                durable_offset: Some(acknowledged(local)),
                ..self.next_fetch(local, MonotonicTime::ZERO)
            })),
            Waits::LeaderOffsets | Waits::NewEpoch => {}
        }
    }

    pub(super) fn fetched(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        fetched: &Fetched<'_>,
        out: &mut Vec<Output>,
    ) {
        let current = self.waits == Waits::Answer
            && fetched.request_leader_epoch == self.term.leader_epoch
            && fetched.request_offset == local.log.log_end_offset;
        if !current {
            self.forget_superseded(fetched.request_leader_epoch);
            out.push(Output::Ignored(Ignored::AnswerOutdated));
            return;
        }
        if let Some(diverging) = fetched.diverging {
            // The high watermark and log start offset of a diverging response are not applied;
            // those of the next response are (KAFKA-14704).
            let truncation = leader_epochs::truncation(&local.log, diverging);
            // Adopt the leader's log start offset only if it is below this log's end offset, or if
            // the leader reports a divergence at offset 0, which means that it could verify none of
            // this log.
            let mut start = local.log.log_start_offset;
            if fetched.leader_start < local.log.log_end_offset || diverging.1 == Offset::ZERO {
                start = start.max(fetched.leader_start);
            }
            if start > Offset::ZERO && truncation.to <= start {
                // Leader epochs before a log start offset are forgotten, so the logs may also
                // differ below the truncation offset, which may even lie inside a batch. Empty the
                // whole log instead of truncating it.
                self.restart(local, truncation.to.max(fetched.leader_start), out);
                self.runs_ahead = fetched.leader_start > Offset::ZERO;
            } else {
                self.cut(local, truncation.to, out);
            }
            self.fetch_next(local, now, out);
            return;
        }
        let (start, end) = (local.log.log_start_offset, local.log.log_end_offset);
        let spans_end = |batch: &&BatchSpan| batch.base_offset < end && end < batch.end_offset;
        let spanning = fetched.batches.first().filter(spans_end).filter(|_| start == end);
        if let Some(first) = spanning {
            // The leader's log starts inside this batch, which can only be stored whole.
            self.restart(local, first.base_offset, out);
            self.runs_ahead = fetched.leader_start > Offset::ZERO;
        }
        let count = self.append(local, fetched.batches);
        if count > 0 {
            out.push(Output::AppendFetched { count });
        }
        follow_high_watermark(local, fetched.leader_high_watermark, out);
        local.log.raise_log_start(fetched.leader_start);
        if let Some(first) = spanning {
            // The log files must also store the new log start offset, which lies inside the first
            // fetched batch.
            local.outdate_files(first.base_offset);
        }
        let refused_all = count == 0 && !fetched.batches.is_empty();
        if refused_all {
            out.push(Output::Ignored(Ignored::BatchesRefused));
        }
        let pause = if refused_all { local.settings.fetch_backoff } else { Duration::ZERO };
        self.fetch_next(local, now.plus(pause), out);
    }

    pub(super) fn fetch_failed(
        &mut self,
        local: &Local,
        now: MonotonicTime,
        Failed { request_leader_epoch, error }: Failed,
        out: &mut Vec<Output>,
    ) {
        let retry_at = now.plus(local.settings.fetch_backoff);
        let asked = self.waits == Waits::LeaderOffsets;
        if request_leader_epoch != self.term.leader_epoch {
            // A fetch of an older leader epoch has failed. If it went to the current leader, the
            // next fetch was queued behind it, and now waits for `replica.fetch.backoff.ms`. A
            // fetch to another leader is unaffected.
            if self.forget_superseded(request_leader_epoch) && self.waits == Waits::Answer {
                self.fetch_next(local, retry_at, out);
            } else {
                out.push(Output::Ignored(Ignored::FailureOutdated));
            }
        } else if self.waits != Waits::Answer && !asked {
            out.push(Output::Ignored(Ignored::FailureUnasked));
        } else {
            match error {
                ErrorCode::FencedLeaderEpoch => self.waits = Waits::NewEpoch,
                // The log files do not yet reflect the last truncation or emptying of the log. Wait
                // for them before fetching again, so that such resets do not queue up faster than
                // they are stored.
                ErrorCode::OffsetOutOfRange if local.has_stale_files() => {
                    self.runs_ahead = false;
                    self.fetch_next(local, now, out);
                }
                ErrorCode::OffsetOutOfRange if !asked => {
                    self.waits = Waits::LeaderOffsets;
                    out.push(Output::AskLeaderOffsets);
                }
                // Retry soon: the leader will learn of the new topic within milliseconds, and a
                // producer is waiting.
                ErrorCode::UnknownTopicId => {
                    let soon =
                        now.plus(local.settings.fetch_backoff / UNKNOWN_TOPIC_BACKOFF_DIVISOR);
                    self.fetch_next(local, soon, out);
                }
                _ => self.fetch_next(local, retry_at, out),
            }
        }
    }

    /// Handles the leader's offsets after OFFSET_OUT_OF_RANGE.
    pub(super) fn leader_offsets(
        &mut self,
        local: &mut Local,
        now: MonotonicTime,
        leader: LogRange,
        out: &mut Vec<Output>,
    ) {
        if self.waits != Waits::LeaderOffsets {
            out.push(Output::Ignored(Ignored::OffsetsUnasked));
            return;
        }
        let mut next = now;
        if leader.end < local.log.log_end_offset {
            // The leader's log is shorter than this one, as after an unclean election, and
            // committed records may be lost.
            self.cut(local, leader.end, out);
        } else if leader.start > local.log.log_end_offset {
            self.restart(local, leader.start, out);
            self.runs_ahead = true;
        } else {
            // The log end offset is within the leader's range again, so there is nothing to repair.
            // Delay the next fetch to avoid a tight loop.
            next = now.plus(local.settings.fetch_backoff);
        }
        self.fetch_next(local, next, out);
    }

    /// Sends the next fetch at the log end offset, or starts waiting until it may be sent.
    ///
    /// A follower that is not pipelined first waits until its log is durable. Unless `runs_ahead`
    /// is set, any follower also waits for its files to store a truncation or an emptying of the
    /// log: the fetch may admit it to the ISR, after which the other replicas may be removed.
    #[inline]
    fn fetch_next(&mut self, local: &Local, not_before: MonotonicTime, out: &mut Vec<Output>) {
        let log = &local.log;
        let is_behind_start = local.files.is_some() && log.durable_offset < log.log_start_offset;
        self.runs_ahead &= local.has_stale_files() || is_behind_start;
        let awaits_sync = log.durable_offset < log.log_end_offset && !self.is_pipelined(local);
        if awaits_sync || (local.has_stale_files() && !self.runs_ahead) {
            self.waits = Waits::Durable { not_before };
            return;
        }
        self.waits = Waits::Answer;
        out.push(Output::FetchFromLeader(self.next_fetch(local, not_before)));
    }

    fn next_fetch(&self, local: &Local, not_before: MonotonicTime) -> FollowerFetch {
        let log = &local.log;
        FollowerFetch {
            leader: self.leader,
            leader_epoch: self.term.leader_epoch,
            offset: log.log_end_offset,
            durable_offset: self.is_pipelined(local).then(|| acknowledged(local)),
            last_fetched_epoch: log.epochs.of_last_record(log.log_end_offset),
            log_start_offset: local.stored_start(),
            not_before,
        }
    }

    /// Appends the leading batches that are contiguous, in epoch order, and not from a newer epoch
    /// than the fetch carried (KAFKA-18723). Returns the number of batches appended.
    fn append(&self, local: &mut Local, batches: &[BatchSpan]) -> usize {
        let log = &mut local.log;
        let mut last_epoch = log.epochs.of_last_record(log.log_end_offset);
        for (index, batch) in batches.iter().enumerate() {
            let contiguous = batch.base_offset == log.log_end_offset;
            let in_order = Some(batch.leader_epoch) >= last_epoch;
            let known_epoch = batch.leader_epoch <= self.term.leader_epoch;
            if !contiguous || !in_order || !known_epoch || batch.end_offset <= batch.base_offset {
                return index;
            }
            log.append(batch.leader_epoch, batch.end_offset);
            last_epoch = Some(batch.leader_epoch);
        }
        batches.len()
    }

    fn cut(&self, local: &mut Local, to: Offset, out: &mut Vec<Output>) {
        if to < local.log.log_start_offset {
            return self.restart(local, to, out);
        }
        let before = local.log.high_watermark;
        let drops_records = to < local.log.log_end_offset;
        local.log.truncate(to);
        if drops_records {
            local.outdate_files(to);
        }
        out.push(Output::Truncate { to });
        output_high_watermark(local, before, out);
    }

    fn restart(&self, local: &mut Local, at: Offset, out: &mut Vec<Output>) {
        let before = local.log.high_watermark;
        local.log.restart(at);
        local.outdate_files(at);
        out.push(Output::Restart { at });
        output_high_watermark(local, before, out);
    }

    pub(super) fn check_invariants(&self, local: &Local) {
        let log = &local.log;
        assert!(self.leader != local.id);
        let may_fetch = log.durable_offset == log.log_end_offset || self.is_pipelined(local);
        assert!(self.waits != Waits::Answer || may_fetch);
        assert!(self.superseded.is_none_or(|epoch| epoch < self.term.leader_epoch));
    }

    /// Notes the response to a fetch of an older leader epoch. Returns whether it was the fetch
    /// that was in flight to the current leader when that leader's new epoch began.
    fn forget_superseded(&mut self, request_leader_epoch: LeaderEpoch) -> bool {
        let superseded = self.superseded == Some(request_leader_epoch);
        if superseded {
            self.superseded = None;
        }
        superseded
    }

    fn is_pipelined(&self, local: &Local) -> bool {
        self.runs_ahead || local.settings.fetch_pipeline == FetchPipeline::Pipelined
    }
}

/// Returns the offset to acknowledge to the leader: the durable offset, or 0 while the log files do
/// not yet reflect a truncation or an emptying of the log.
fn acknowledged(local: &Local) -> Offset {
    if local.has_stale_files() { Offset::ZERO } else { local.log.durable_offset }
}

/// Sets the high watermark to the leader's, clamped to this replica's log. It may also move
/// backwards.
fn follow_high_watermark(local: &mut Local, leader_high_watermark: Offset, out: &mut Vec<Output>) {
    let log = &mut local.log;
    let before = log.high_watermark;
    log.high_watermark = leader_high_watermark.clamp(log.log_start_offset, log.log_end_offset);
    output_high_watermark(local, before, out);
}

fn output_high_watermark(local: &Local, before: Offset, out: &mut Vec<Output>) {
    let now = local.log.high_watermark;
    if now != before {
        out.push(Output::HighWatermark(now));
    }
}
