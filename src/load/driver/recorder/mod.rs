//! Records the measurements of one cell (one run of the load).
//!
//! This module decides which samples are measured: those whose **intended** send time lies in the
//! measured period, whenever they end (spec/measurement.md M10). Each record is one sample, so a
//! batch that straddles a boundary of the period contributes only the records that were due within
//! it.
//!
//! Hot path: recording allocates only for the lists of a cell whose logs are verified, and for
//! batches that straddle a boundary.

use std::ops::Range;
use std::time::Duration;

use crate::kafka::types::striping::Stripe;
use crate::kafka::types::{Acks, BrokerStamps, ClockId, MonotonicTime, Offset, PartitionId};
use crate::load::checker::history::History;
use crate::load::driver::leaders::LeaderWatch;
use crate::load::driver::load::Batching;
use crate::load::driver::outcome::{CellOutcome, Counts, EndPoint, Failure, FailureCount};
use crate::load::driver::tap::TapWriter;
use crate::load::driver::timeline::Slicer;
use crate::runtime::measure::around::{Span, Spans};
use crate::runtime::measure::chunked::Chunked;
use crate::runtime::measure::clocks::Clocks;
use crate::runtime::measure::dues::Dues;
use crate::runtime::measure::evidence::WaitEvidence;
use crate::runtime::measure::failover::Marks;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::runtime::measure::stage::{self, StageHistograms, Trace};
use crate::runtime::measure::stalls::finder::Finder;

/// The identity and send times of one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchFacts {
    /// The destination partition.
    pub partition: PartitionId,
    /// The number of the batch's first record among the load's records in all partitions. It is not
    /// Kafka's idempotence sequence.
    pub first_sequence: u64,
    /// The size of each record's value, in bytes.
    pub value_bytes_each: u64,
    /// The intended send times of the batch's records.
    pub dues: Dues,
    /// The time at which the batch was first sent.
    pub first_sent: MonotonicTime,
    /// The time at which the batch was last sent.
    pub sent: MonotonicTime,
    /// The number of times that the batch has been sent.
    pub attempts: u32,
}

/// The cell's settings that a [`Recorder`] needs.
#[derive(Clone, Copy, Debug)]
pub struct CellFacts {
    /// The length of the measured period.
    pub duration: Duration,
    /// The producer's `acks` setting.
    pub acks: Acks,
    /// The clock that the load generator's timestamps refer to.
    pub clock: ClockId,
    /// Whether the cell has a consumer. Commit times then come from its fetches instead of from
    /// produce responses.
    pub consume: bool,
    /// Whether the producer is idempotent, so that a retried batch must not appear in the log
    /// twice.
    pub idempotent: bool,
}

/// Collects one thread's samples into a [`CellOutcome`].
pub struct Recorder {
    cell: CellFacts,
    from: MonotonicTime,
    until: MonotonicTime,
    outcome: CellOutcome,
    pub(super) slicer: Slicer,
    pub(super) tap: TapWriter,
    pub(super) stalls: Finder,
    /// The intended send times and the first actual send time of each measured batch that was in
    /// flight or awaiting a retry when the cell ended.
    unanswered: Vec<(Dues, MonotonicTime)>,
    acknowledged_spans: Chunked<Span>,
    committed_spans: Chunked<Span>,
    /// The time from the intended send to the receipt of each consumed batch. This, `given_up` and
    /// `refused` become the fields of [`WaitEvidence`].
    consumed: Chunked<Range<u64>>,
    given_up: Chunked<Range<u64>>,
    refused: Chunked<(u64, u64)>,
    /// The number of records whose acknowledgement arrived during the measured period, whenever
    /// they were due. Under `acks=0` the send counts instead.
    records_in_time: u64,
    leaders: Option<LeaderWatch>,
    /// The clock offsets of remote brokers.
    clocks: Clocks,
    /// Whether the consumer has received at least one batch that this load wrote.
    pub(super) has_seen: bool,
    /// The limits at which a batch closes, if the linger time is not zero.
    pub(super) lingering: Option<Batching>,
    /// The partitions that this process's consumers read.
    pub(super) read_partitions: Stripe,
    /// The number of measured records that were acknowledged in partitions that the other load
    /// generators of a `--share` run consume.
    pub(super) records_for_other_readers: u64,
}

impl Recorder {
    /// Creates a recorder that ignores all samples until [`Recorder::begin`].
    pub fn new(cell: CellFacts, clocks: Clocks) -> Recorder {
        let outcome = CellOutcome {
            asked_records_per_s: None,
            achieved_records_per_s: 0.0,
            acknowledged_latency: EndPoint::default(),
            committed_latency: EndPoint::default(),
            consumed_latency: EndPoint::default(),
            is_commit_a_consumers: false,
            schedule_lag: LatencyHistogram::new(),
            stages: StageHistograms::new(),
            failures: Vec::with_capacity(16),
            failed_latency: LatencyHistogram::new(),
            counts: Counts::default(),
            warmup_failures: 0,
            fetch_errors: 0,
            intervals: Vec::new(),
            measured_from: MonotonicTime::ZERO,
            wall: Duration::ZERO,
            interrupted: false,
            history: None,
            spans: Spans::default(),
            leaders: Marks::default(),
        };
        Recorder {
            cell,
            from: MonotonicTime(u64::MAX),
            until: MonotonicTime(u64::MAX),
            outcome,
            slicer: Slicer::new(cell.duration.as_secs() as usize + 64),
            acknowledged_spans: Chunked::default(),
            committed_spans: Chunked::default(),
            consumed: Chunked::default(),
            given_up: Chunked::default(),
            refused: Chunked::default(),
            tap: TapWriter::new(Default::default()),
            stalls: Finder::default(),
            unanswered: Vec::new(),
            records_in_time: 0,
            leaders: None,
            clocks,
            has_seen: false,
            lingering: None,
            read_partitions: Stripe::default(),
            records_for_other_readers: 0,
        }
    }

    /// Starts recording every send, acknowledgement and fetch, with which the logs are later
    /// checked for lost, duplicated and reordered records.
    pub fn keep_history(&mut self, partitions: u32) {
        self.outcome.history = Some(History::new(partitions));
        self.leaders = Some(LeaderWatch::default());
    }

    /// Returns the clock offsets of the brokers on other hosts.
    pub fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    /// Returns the recorder of leader changes for `partition`. It exists only for the first
    /// partition, and only if a history is kept.
    pub fn leaders(&mut self, partition: PartitionId) -> Option<&mut LeaderWatch> {
        self.leaders.as_mut().filter(|_| partition == PartitionId(0))
    }

    /// Sets the start of the measured period to `from`.
    pub fn begin(&mut self, from: MonotonicTime) {
        self.from = from;
        self.slicer.from = from;
        self.tap.begin(from);
        self.until = from.plus(self.cell.duration);
        self.outcome.measured_from = from;
    }

    /// Drops what was measured so far, and starts the measured period again at `from`.
    pub(super) fn restart(&mut self, from: MonotonicTime) {
        let old = std::mem::replace(self, Recorder::new(self.cell, self.clocks.clone()));
        let failures: u64 = old.outcome.failures.iter().map(|count| count.batches).sum();
        self.outcome.warmup_failures = old.outcome.warmup_failures + failures;
        self.outcome.history = old.outcome.history;
        self.tap = old.tap;
        self.read_partitions = old.read_partitions;
        self.stalls = old.stalls;
        self.stalls.restart();
        self.slicer.exchange = old.slicer.exchange;
        (self.leaders, self.has_seen, self.lingering) = (old.leaders, old.has_seen, old.lingering);
        self.begin(from);
    }

    /// Hands the samples so far to the coordinating thread, if there is one.
    pub(super) fn publish(&mut self, now: MonotonicTime) {
        self.slicer.publish(now);
    }

    /// Returns whether a record that is due at `intended` is measured.
    #[inline]
    pub fn is_measured(&self, intended: MonotonicTime) -> bool {
        self.from <= intended && intended < self.until
    }

    /// Returns the intended send times in `dues` that fall in the measured period, or `None` if
    /// there are none.
    fn measured(&self, dues: &Dues) -> Option<Dues> {
        dues.within(self.from, self.until)
    }

    /// Returns the counts so far.
    pub fn counts(&self) -> &Counts {
        &self.outcome.counts
    }

    /// Returns the acknowledgement latency so far.
    pub fn acknowledged_latency(&self) -> &LatencyHistogram {
        &self.outcome.acknowledged_latency.response
    }

    /// Records that a batch was handed to the socket.
    pub fn sent(&mut self, batch: &BatchFacts, batch_bytes: usize) {
        if let Some(history) = &mut self.outcome.history {
            let is_again = batch.attempts > 1 && !self.cell.idempotent;
            let records = batch.dues.records();
            history.sent(batch.partition, batch.first_sequence, records, is_again);
        }
        if self.cell.acks == Acks::None {
            self.count_in_time(batch.sent, batch.dues.records());
        }
        let Some(dues) = self.measured(&batch.dues) else { return };
        self.tap.advance(batch.sent, &self.outcome);
        let counts = &mut self.outcome.counts;
        if batch.attempts > 1 {
            counts.batches_resent += 1;
            return;
        }
        counts.records_sent += u64::from(dues.records());
        if self.cell.acks == Acks::None {
            self.tap.produced(&dues);
        }
        counts.batches_sent += 1;
        counts.batch_bytes_sent += batch_bytes as u64;
        let closed = self.closed(batch).unwrap_or(MonotonicTime::ZERO);
        self.outcome.schedule_lag.record_batch(dues.not_before(closed), batch.sent);
    }

    /// Returns the time at which `batch` stopped lingering, because it was full or its linger time
    /// was over. Returns `None` if batches do not linger.
    fn closed(&self, batch: &BatchFacts) -> Option<MonotonicTime> {
        let Batching { records_max, linger } = self.lingering?;
        let expired = batch.dues.oldest().plus(linger).min(batch.first_sent);
        if u64::from(batch.dues.records()) < records_max {
            return Some(expired);
        }
        Some(batch.dues.newest().min(expired))
    }

    /// Records an acknowledgement read at `at`. `broker` holds the times, from the response, at
    /// which the leader passed each stage of the request.
    pub fn acknowledged(
        &mut self,
        batch: &BatchFacts,
        base_offset: Offset,
        broker: Option<BrokerStamps>,
        at: MonotonicTime,
    ) {
        if let Some(history) = &mut self.outcome.history {
            let BatchFacts { partition, first_sequence, .. } = *batch;
            history.acknowledged(partition, first_sequence, batch.dues.records(), base_offset);
        }
        self.stalls.served(batch.sent, at);
        self.count_in_time(at, batch.dues.records());
        let Some(dues) = self.measured(&batch.dues) else { return };
        let records = u64::from(dues.records());
        self.tap.advance(at, &self.outcome);
        self.tap.acknowledged(&dues, at);
        if !self.read_partitions.contains(batch.partition.0 as usize) {
            self.records_for_other_readers += records;
        }
        let counts = &mut self.outcome.counts;
        counts.records_acknowledged += records;
        counts.batches_acknowledged += 1;
        counts.value_bytes_acknowledged += batch.value_bytes_each * records;
        self.outcome.acknowledged_latency.record(&dues, batch.first_sent, at);
        if self.outcome.history.is_some() {
            let dues = dues.clone();
            self.acknowledged_spans.push(Span { dues, until: at });
        }
        self.count_in_interval(&dues, at);
        self.record_stages(batch, &dues, broker, at);
    }

    /// Records a failed attempt. `given_up` means that the batch will not be retried.
    pub fn failed(
        &mut self,
        batch: &BatchFacts,
        failure: Failure,
        at: MonotonicTime,
        given_up: bool,
    ) {
        let Some(dues) = self.measured(&batch.dues) else {
            self.outcome.warmup_failures += 1;
            return;
        };
        let records = u64::from(dues.records());
        self.tap.advance(at, &self.outcome);
        if given_up {
            self.outcome.counts.records_failed += records;
            self.stalls.ended(&dues, self.closed(batch), batch.first_sent..at, None);
        }
        if self.outcome.history.is_some() {
            if given_up {
                self.given_up.push(dues.oldest().0..at.0);
            }
            if batch.attempts == 1 && matches!(failure, Failure::Broker(_)) {
                self.refused.push((at.0, records));
            }
        }
        self.outcome.failed_latency.record_batch(dues.iter(), at);
        self.outcome.count_failures(FailureCount { failure, batches: 1, records });
    }

    /// Records that the consumer received an expected batch at `at`.
    pub fn consumed(&mut self, dues: &Dues, sent: MonotonicTime, at: MonotonicTime) {
        if let Some(dues) = self.measured(dues) {
            self.tap.advance(at, &self.outcome);
            self.tap.consumed(&dues, at);
            self.outcome.counts.records_consumed += u64::from(dues.records());
            self.outcome.consumed_latency.record(&dues, sent, at);
            if self.outcome.history.is_some() {
                self.consumed.push(dues.oldest().0..at.0);
            }
        }
    }

    /// Records that the consumer received a batch of `partition` that begins at `offset`.
    pub fn seen(
        &mut self,
        partition: PartitionId,
        first_sequence: u64,
        records: u32,
        offset: Offset,
    ) {
        self.has_seen = true;
        if let Some(history) = &mut self.outcome.history {
            history.seen(partition, first_sequence, records, offset);
        }
    }

    /// Records the high watermark from a fetch response on connection `source`.
    pub fn high_watermark(&mut self, partition: PartitionId, source: u64, told: Offset) {
        if let Some(history) = &mut self.outcome.history
            && let Some(partition) = history.of(partition)
        {
            partition.high_watermark.told(source, told);
        }
    }

    /// Records that the high watermark passed a batch at `at`, on the load generator's clock.
    pub fn committed(&mut self, dues: &Dues, sent: MonotonicTime, at: MonotonicTime) {
        if let Some(dues) = self.measured(dues) {
            self.outcome.committed_latency.record(&dues, sent, at);
            if self.outcome.history.is_some() {
                self.committed_spans.push(Span { dues, until: at });
            }
        }
    }

    /// Uses the consumer's receipt at `at` as the commit time, for a leader that does not report
    /// one.
    pub fn committed_by(&mut self, dues: &Dues, sent: MonotonicTime, at: MonotonicTime) {
        self.outcome.is_commit_a_consumers = true;
        self.committed(dues, sent, at);
    }

    /// Adds `count` fetch errors.
    pub fn fetches_failed(&mut self, count: u64) {
        self.outcome.fetch_errors += count;
    }

    /// Records a batch that was in flight or awaiting a retry when the cell ended.
    pub fn unanswered(&mut self, batch: &BatchFacts) {
        if let Some(dues) = self.measured(&batch.dues) {
            self.outcome.counts.records_unanswered += u64::from(dues.records());
            self.unanswered.push((dues, batch.first_sent));
        }
    }

    /// Counts measured records that were due but never sent.
    pub fn unsent(&mut self, records: u64) {
        self.outcome.counts.records_unsent += records;
    }

    /// Takes the evidence of how long batches waited to be consumed or to fail. Call this once the
    /// cell has ended, at `now`. `unread` has the intended send time of the oldest batch that the
    /// consumer still awaits in each partition.
    pub(super) fn take_waits(
        &mut self,
        unread: impl Iterator<Item = MonotonicTime>,
        now: MonotonicTime,
    ) -> WaitEvidence {
        let unanswered = self.unanswered.iter().map(|(dues, _)| dues.oldest().0..now.0);
        let mut given_up = std::mem::take(&mut self.given_up).into_vec();
        given_up.extend(unanswered.clone());
        WaitEvidence {
            consumed: std::mem::take(&mut self.consumed).into_vec(),
            unread: unread.map(|due| due.0..now.0).chain(unanswered).collect(),
            given_up,
            refused: std::mem::take(&mut self.refused).into_vec(),
        }
    }

    /// Ends the measurement at `now` and returns the outcome.
    pub fn finish(
        mut self,
        now: MonotonicTime,
        asked_records_per_s: Option<f64>,
        interrupted: bool,
    ) -> CellOutcome {
        self.slicer.cut();
        self.tap.finish(&self.outcome);
        for (dues, sent) in &self.unanswered {
            self.stalls.ended(dues, Some(*sent), *sent..now, None);
        }
        self.stalls.finish();
        let elapsed = now.since(self.from);
        let measured = elapsed.min(self.cell.duration);
        let outcome = &mut self.outcome;
        outcome.intervals = self.slicer.intervals;
        outcome.spans.acknowledged = self.acknowledged_spans.into_vec();
        outcome.spans.committed = self.committed_spans.into_vec();
        outcome.leaders = self.leaders.map(LeaderWatch::into_marks).unwrap_or_default();
        outcome.counts.records_due = outcome.counts.records_sent + outcome.counts.records_unsent;
        outcome.asked_records_per_s = asked_records_per_s;
        outcome.wall = elapsed;
        outcome.interrupted = interrupted;
        if !measured.is_zero() {
            outcome.achieved_records_per_s = self.records_in_time as f64 / measured.as_secs_f64();
        }
        self.outcome
    }

    fn count_in_time(&mut self, at: MonotonicTime, records: u32) {
        if self.is_measured(at) {
            self.records_in_time += u64::from(records);
        }
    }

    fn count_in_interval(&mut self, dues: &Dues, at: MonotonicTime) {
        let slice = self.slicer.at(at);
        slice.acknowledged.record_batch(dues.iter(), at);
        slice.records += u64::from(dues.records());
        slice.batches += 1;
    }

    fn record_stages(
        &mut self,
        batch: &BatchFacts,
        dues: &Dues,
        broker: Option<BrokerStamps>,
        acked: MonotonicTime,
    ) {
        let (closed, request) = (self.closed(batch), batch.first_sent..acked);
        let Some(broker) = broker else {
            self.stalls.ended(dues, closed, request, None);
            self.outcome.stages.untraced_count += 1;
            return;
        };
        let broker = self.clocks.aligned(self.cell.clock, broker, (batch.sent, acked));
        let trace = Trace {
            clock: self.cell.clock,
            intended: batch.dues.oldest(),
            sent: batch.sent,
            broker,
            acked,
        };
        let gaps = stage::gaps(&trace, self.cell.acks);
        // The leader's timestamps for a retried batch are not used to explain a stall, since they
        // do not say where the earlier attempts waited.
        self.stalls.ended(
            dues,
            closed,
            request,
            gaps.as_ref().ok().filter(|_| batch.attempts == 1),
        );
        match closed {
            Some(closed) => self.outcome.stages.record_lingered(gaps, dues, closed, batch.sent),
            None => self.outcome.stages.record(gaps, dues, batch.sent),
        }
        let on_our_clock = broker.clock == self.cell.clock;
        if !self.cell.consume && on_our_clock && broker.committed != MonotonicTime::ZERO {
            self.committed(dues, batch.first_sent, broker.committed);
        }
    }
}

#[cfg(test)]
mod tests;
