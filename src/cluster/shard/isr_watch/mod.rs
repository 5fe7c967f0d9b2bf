//! Records when a leader's ISR and high watermark change. This module only observes: it sends the
//! events to an [`IsrEvents`] sink, and `measure::isr` interprets them.
//!
//! The only call on the hot path is [`IsrWatch::moved`], which compares two offsets and updates a
//! sum.

use crate::kafka::protocol::partition::high_watermark::{HighWatermark, Hold as Held};
use crate::kafka::protocol::partition::{Partition, PendingIsr};
use crate::kafka::types::{BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionId};
use crate::runtime::measure::isr::{IsrChange, IsrEvent, IsrEventKind, IsrOutcome, StallReason};

/// A sink for ISR events.
pub trait IsrEvents {
    /// Whether events are collected.
    fn is_open(&self) -> bool;
    /// Records an event.
    fn tell(&mut self, event: IsrEvent);
}

/// Discards all events.
impl IsrEvents for () {
    fn is_open(&self) -> bool {
        false
    }

    fn tell(&mut self, _: IsrEvent) {}
}

/// Records the ISR and high watermark events of one partition.
pub(super) struct IsrWatch {
    topic: String,
    partition: PartitionId,
    broker: BrokerId,
    leading: Option<Leading>,
}

/// The state that is tracked while this replica leads one leader epoch.
struct Leading {
    epoch: LeaderEpoch,
    known: MonotonicTime,
    first_append: Option<MonotonicTime>,
    has_committed: bool,
    log_end: Offset,
    high_watermark: Offset,
    hold: Hold,
    under_min_isr_since: Option<MonotonicTime>,
    change: Option<Change>,
}

/// Tracks the records that have been waiting for the high watermark since it last advanced.
struct Hold {
    /// When the first of those records began to wait, or `None` if none is waiting.
    since: Option<MonotonicTime>,
    /// The time up to which `held_record_ns` is summed.
    last: MonotonicTime,
    held_record_ns: u64,
    reason: Option<StallReason>,
}

/// The most recently proposed ISR change.
struct Change {
    proposed: PendingIsr,
    submitted: MonotonicTime,
    sent: Option<MonotonicTime>,
    settled: Option<(MonotonicTime, IsrOutcome)>,
    high_watermark_moved: Option<MonotonicTime>,
}

impl IsrWatch {
    pub(super) fn new(topic: &str, partition: PartitionId, broker: BrokerId) -> IsrWatch {
        IsrWatch { topic: topic.to_owned(), partition, broker, leading: None }
    }

    /// Notes any change of the log end offset or the high watermark. Call it after each step of the
    /// state machine.
    #[inline]
    pub(super) fn moved(
        &mut self,
        now: MonotonicTime,
        machine: &Partition,
        sink: &mut impl IsrEvents,
    ) {
        let Some(leading) = &mut self.leading else { return };
        let (log_end, high_watermark) = (machine.log_end_offset(), machine.high_watermark());
        if log_end == leading.log_end && high_watermark == leading.high_watermark {
            return;
        }
        let committed = leading.moved(now, log_end, high_watermark);
        if let Some(records) = committed {
            self.committed(now, records, sink);
        }
    }

    /// Notes any change of leadership, the ISR or the pending ISR proposal, and emits the resulting
    /// events. Call it after each step that may have changed one of them.
    pub(super) fn changed(
        &mut self,
        now: MonotonicTime,
        machine: &Partition,
        sink: &mut impl IsrEvents,
    ) {
        let epoch = machine.leader_epoch().filter(|_| machine.is_leader());
        if self.leading.as_ref().map(|leading| leading.epoch) != epoch {
            self.end(sink);
            self.leading = epoch.map(|epoch| Leading::new(epoch, now, machine));
        }
        let Some(leading) = &mut self.leading else { return };
        let pending = machine.pending_isr();
        leading.settle(now, pending.as_ref(), machine);
        let mut events = Vec::new();
        if let Some(pending) = pending
            && leading.change.as_ref().is_none_or(|change| {
                change.settled.is_some() || change.proposed.id() != pending.id()
            })
        {
            events.extend(leading.change.take().map(Change::into_event));
            // Attribute a stall of the high watermark to the lagging ISR member only if the stall
            // is in progress when the shrink is proposed. `leading.change` outlives that stall, and
            // later stalls have other causes.
            if !pending.is_expand && leading.hold.since.is_some() {
                leading.hold.reason.get_or_insert(StallReason::LaggingMember);
            }
            leading.change = Some(Change {
                proposed: pending,
                submitted: now,
                sent: None,
                settled: None,
                high_watermark_moved: None,
            });
        }
        let is_under = machine.is_under_min_isr();
        match leading.under_min_isr_since {
            None if is_under => leading.under_min_isr_since = Some(now),
            Some(since) if !is_under => {
                leading.under_min_isr_since = None;
                let until_ns = Some(now.0);
                events.push(IsrEventKind::UnderMinIsr { since_ns: since.0, until_ns });
            }
            _ => {}
        }
        events.extend(leading.follow_min_isr_gate(now, machine));
        for kind in events {
            self.emit(kind, sink);
        }
        self.moved(now, machine, sink);
        self.emit_finished_change(sink);
    }

    /// Records that the AlterPartition request sent at `sent` got its response.
    pub(super) fn decided(&mut self, sent: MonotonicTime) {
        if let Some(change) = self.leading.as_mut().and_then(|leading| leading.change.as_mut())
            && sent >= change.submitted
        {
            change.sent = Some(sent);
        }
    }

    /// Emits the unfinished events when leadership ends or the broker stops.
    pub(super) fn end(&mut self, sink: &mut impl IsrEvents) {
        let Some(mut leading) = self.leading.take() else { return };
        let mut events: Vec<IsrEventKind> = Vec::new();
        events.extend(leading.change.take().map(Change::into_event));
        if let Some(since) = leading.under_min_isr_since {
            events.push(IsrEventKind::UnderMinIsr { since_ns: since.0, until_ns: None });
        }
        if !leading.has_committed {
            events.push(leading.led(None));
        }
        let epoch = leading.epoch;
        for kind in events {
            self.emit_in_epoch(epoch, kind, sink);
        }
    }

    /// Handles an advance of the high watermark by `records` records, and emits the events that it
    /// completes.
    fn committed(&mut self, now: MonotonicTime, records: u64, sink: &mut impl IsrEvents) {
        let Some(leading) = &mut self.leading else { return };
        let stall = leading.hold.stall(now, records);
        leading.hold.restart(now, leading.log_end > leading.high_watermark);
        let led = (!leading.has_committed).then(|| leading.led(Some(now)));
        leading.has_committed = true;
        if let Some(change) = &mut leading.change {
            change.high_watermark_moved.get_or_insert(now);
        }
        for kind in stall.into_iter().chain(led) {
            self.emit(kind, sink);
        }
        self.emit_finished_change(sink);
    }

    /// Emits the event for the last proposed ISR change once three things have happened: its
    /// outcome is known (perhaps from a metadata record), its AlterPartition response has arrived,
    /// and the high watermark has advanced. `changed` emits the event sooner if another change is
    /// proposed.
    fn emit_finished_change(&mut self, sink: &mut impl IsrEvents) {
        let Some(leading) = &mut self.leading else { return };
        let is_finished = |change: &mut Change| {
            let has_response = change.settled.is_some() && change.sent.is_some();
            has_response && change.high_watermark_moved.is_some()
        };
        if let Some(change) = leading.change.take_if(is_finished) {
            self.emit(change.into_event(), sink);
        }
    }

    fn emit(&self, kind: IsrEventKind, sink: &mut impl IsrEvents) {
        if let Some(leading) = &self.leading {
            self.emit_in_epoch(leading.epoch, kind, sink);
        }
    }

    fn emit_in_epoch(&self, epoch: LeaderEpoch, kind: IsrEventKind, sink: &mut impl IsrEvents) {
        sink.tell(IsrEvent {
            topic: self.topic.clone(),
            partition: self.partition.0,
            broker: self.broker.0,
            leader_epoch: epoch.0,
            lost_before: 0,
            kind,
        });
    }
}

impl Leading {
    fn new(epoch: LeaderEpoch, now: MonotonicTime, machine: &Partition) -> Leading {
        let (log_end, high_watermark) = (machine.log_end_offset(), machine.high_watermark());
        let is_waiting = log_end > high_watermark;
        let mut hold = Hold { since: None, last: now, held_record_ns: 0, reason: None };
        hold.restart(now, is_waiting);
        hold.reason = Some(StallReason::NewLeader);
        Leading {
            epoch,
            known: now,
            first_append: None,
            has_committed: false,
            log_end,
            high_watermark,
            hold,
            under_min_isr_since: None,
            change: None,
        }
    }

    /// Records the current log end offset and high watermark (`committed`). Returns the number of
    /// records by which the high watermark advanced, if it did.
    #[inline]
    fn moved(&mut self, now: MonotonicTime, log_end: Offset, committed: Offset) -> Option<u64> {
        self.hold.advance(now, self.waiting_records());
        if log_end > self.log_end {
            self.first_append.get_or_insert(now);
        }
        let records = (committed > self.high_watermark)
            .then(|| (committed.0 - self.high_watermark.0).unsigned_abs());
        (self.log_end, self.high_watermark) = (log_end, committed);
        if log_end > committed {
            self.hold.since.get_or_insert(now);
        }
        records
    }

    fn settle(&mut self, now: MonotonicTime, pending: Option<&PendingIsr>, machine: &Partition) {
        let Some(change) = &mut self.change else { return };
        let is_pending = pending.is_some_and(|pending| pending.id() == change.proposed.id());
        if change.settled.is_some() || is_pending {
            return;
        }
        let isr = machine.committed_isr();
        let joined = |id: &BrokerId| isr.contains(id) == change.proposed.is_expand;
        let outcome = match change.proposed.members.iter().all(joined) {
            true => IsrOutcome::Committed,
            false => IsrOutcome::Dropped,
        };
        change.settled = Some((now, outcome));
    }

    #[inline]
    fn waiting_records(&self) -> u64 {
        (self.log_end.0 - self.high_watermark.0).max(0).unsigned_abs()
    }

    /// Tracks the min-ISR gate, the rule that holds the high watermark while the ISR is below min
    /// ISR. When the rule starts to hold it, a new stall of the high watermark begins, and the
    /// event of any stall that was in progress is returned.
    fn follow_min_isr_gate(
        &mut self,
        now: MonotonicTime,
        machine: &Partition,
    ) -> Option<IsrEventKind> {
        let decision = machine.high_watermark_decision();
        let is_closed = matches!(decision, Some(HighWatermark::Hold(Held::UnderMinIsr { .. })));
        let was_closed = self.hold.reason == Some(StallReason::UnderMinIsr);
        let waiting = self.waiting_records();
        if was_closed && !is_closed && waiting == 0 {
            self.hold.reason = None;
        }
        if was_closed || !is_closed {
            return None;
        }
        self.hold.advance(now, waiting);
        let ended = self.hold.stall(now, waiting).filter(|_| self.hold.since != Some(now));
        self.hold.restart(now, waiting > 0);
        self.hold.reason = Some(StallReason::UnderMinIsr);
        ended
    }

    fn led(&self, first_commit: Option<MonotonicTime>) -> IsrEventKind {
        IsrEventKind::Led {
            known_ns: self.known.0,
            first_append_ns: self.first_append.map(|at| at.0),
            first_commit_ns: first_commit.map(|at| at.0),
        }
    }
}

impl Hold {
    /// Adds to `held_record_ns` the time since the last call, multiplied by `waiting`, the number
    /// of records that waited during it.
    #[inline]
    fn advance(&mut self, now: MonotonicTime, waiting: u64) {
        let held = waiting.saturating_mul(now.0.saturating_sub(self.last.0));
        self.held_record_ns = self.held_record_ns.saturating_add(held);
        self.last = now;
    }

    fn restart(&mut self, now: MonotonicTime, is_waiting: bool) {
        let since = is_waiting.then_some(now);
        *self = Hold { since, last: now, held_record_ns: 0, reason: None };
    }

    fn stall(&self, now: MonotonicTime, records: u64) -> Option<IsrEventKind> {
        let (reason, since) = self.reason.zip(self.since)?;
        Some(IsrEventKind::Stall {
            reason,
            since_ns: since.0,
            until_ns: now.0,
            records,
            held_record_ns: self.held_record_ns,
        })
    }
}

impl Change {
    fn into_event(self) -> IsrEventKind {
        let PendingIsr { is_expand, members, isr_before, isr_after, min_isr, detected_at, .. } =
            self.proposed;
        IsrEventKind::Change {
            change: if is_expand { IsrChange::Expand } else { IsrChange::Shrink },
            members: members.into_iter().map(|id| id.0).collect(),
            isr_before,
            isr_after,
            min_isr,
            detected_ns: detected_at.map(|at| at.0),
            submitted_ns: self.submitted.0,
            sent_ns: self.sent.map(|at| at.0),
            settled_ns: self.settled.map(|(at, _)| at.0),
            outcome: self.settled.map_or(IsrOutcome::Open, |(_, outcome)| outcome),
            high_watermark_moved_ns: self.high_watermark_moved.map(|at| at.0),
        }
    }
}

#[cfg(test)]
mod tests;
