//! Handles produce responses, disconnections and timeouts, and decides which batches are retried.

use std::hint;
use std::time::Duration;

use bytes::BytesMut;

use crate::kafka::types::{Acks, BrokerId, ErrorCode, MonotonicTime, Offset};
use crate::kafka::wire::{self, ApiKey, ProducePartitionResponse};
use crate::load::client::errors::{Reaction, reaction};
use crate::load::driver::error::{self, DriverError};
use crate::load::driver::messages;
use crate::load::driver::outcome::Failure;
use crate::load::driver::recorder::{BatchFacts, Recorder};
use crate::load::driver::spec::Retry;
use crate::load::driver::trackers::Produced;
use crate::runtime::engine::ConnectionId;

use super::{InFlight, Producer, Request, Round, index_of};

/// The pause before a failed batch is retried. An immediate retry would fail again, since elections
/// and restarts take time.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The longest time by which `injected_slowdown`, which tests that a regression is detected, delays
/// one acknowledgement. Responses arrive in a burst after a stall, and delaying each in proportion
/// to its latency would make the stall endless.
const INJECTED_DELAY_MAX: Duration = Duration::from_micros(150);

impl Producer {
    /// Fails the requests in flight on a closed connection. Returns whether the connection was this
    /// producer's.
    pub fn on_closed(&mut self, round: &mut Round<'_>, connection: ConnectionId) -> bool {
        let own = self.channels.iter().position(|channel| channel.link.owns(connection));
        let Some(index) = own else { return false };
        let now = round.io.now();
        self.evidence.disconnects += u64::from(self.channels[index].link.up().is_some());
        self.channels[index].link.on_closed(now);
        if let (Some(backpressure), Acks::None) = (&self.rules.backpressure, self.rules.acks) {
            let broker = Some(self.channels[index].broker);
            for (number, partition) in self.partitions.iter().enumerate() {
                if partition.channel.map(|channel| self.channels[channel].broker) == broker {
                    backpressure.forget_unread(number);
                }
            }
        }
        self.activate(index);
        self.fail_all(round, index, Failure::Disconnected, now);
        true
    }

    /// Handles a response read at `received`.
    pub fn on_frame(
        &mut self,
        round: &mut Round<'_>,
        connection: ConnectionId,
        frame: BytesMut,
        received: MonotonicTime,
    ) {
        let Some(index) = self.position(connection) else { return };
        let (version, mut results) =
            (self.rules.request.version, std::mem::take(&mut self.results));
        let response = wire::decode_produce_response(version, &frame.freeze(), &mut results);
        let channel = &mut self.channels[index];
        // Responses arrive in request order, so the search by correlation id normally ends at the
        // oldest request in flight.
        let position = response.and_then(|(correlation_id, throttle_time_ms)| {
            self.evidence.throttle.record(throttle_time_ms);
            if let Some(gauges) = &self.rules.gauges {
                gauges.produce_throttle.record(received, throttle_time_ms);
            }
            channel.link.on_response();
            channel.in_flight.iter().position(|out| out.correlation_id == correlation_id)
        });
        let Some(position) = position.filter(|_| results.iter().len() > 0) else {
            channel.link.give_up(round.io, received);
            self.activate(index);
            self.fail_all(round, index, Failure::Malformed, received);
            return;
        };
        let Some(request) = channel.in_flight.remove(position) else { return };
        self.complete(round, index, connection, request, results.partitions_mut(), received);
        results.clear();
        self.results = results;
    }

    /// Completes or fails each batch of `request`, which was sent on connection `index`, according
    /// to its entry in `results`.
    fn complete(
        &mut self,
        round: &mut Round<'_>,
        index: usize,
        connection: ConnectionId,
        mut request: Request,
        results: &mut [ProducePartitionResponse],
        received: MonotonicTime,
    ) {
        let channel = &self.channels[index];
        debug_assert!(channel.is_active, "a connection with a request in flight is polled");
        let (broker, address) = (channel.broker, channel.link.address());
        self.in_flight -= request.batches.len();
        // Kafka lists the partitions in no particular order.
        results.sort_unstable_by_key(|result| result.partition.0);
        for out in request.batches.drain(..) {
            let partition = out.facts.partition;
            let found = results.binary_search_by_key(&partition.0, |result| result.partition.0);
            let Ok(result) = found.map(|position| &results[position]) else {
                self.fail(round, out, Failure::Malformed, received);
                continue;
            };
            if result.error == ErrorCode::None {
                self.has_acknowledgement = true;
                if let Some((gauges, base)) = self.rules.gauges.as_ref().zip(result.base_offset) {
                    let records = out.facts.dues.records();
                    let end = base.plus(i64::from(records));
                    gauges.acknowledged(index_of(partition), broker, records, end);
                }
                self.evidence.note_response(received.since(request.sent));
                round.recorder.stalls.leader = Some(broker);
                self.count_late(round.recorder, broker, &out.facts, received);
                if let Some(leaders) = round.recorder.leaders(partition) {
                    leaders.answered(connection.0, broker, received);
                }
            } else if !self.has_acknowledgement && error::is_unauthorized(result.error) {
                let (topic, peer) =
                    (&self.rules.request.topic, format!("broker {broker} at {address}"));
                self.denied =
                    Some(DriverError::refused(topic, ApiKey::Produce, result.error, &peer));
            }
            self.on_result(round, out, result, request.ready, received);
        }
        self.spare_batches.put(request.batches);
    }

    #[inline]
    fn count_late(
        &mut self,
        recorder: &Recorder,
        leader: BrokerId,
        batch: &BatchFacts,
        received: MonotonicTime,
    ) {
        let Some(limit) = self.rules.late_limit else { return };
        let counts = self.evidence.by_leader.entry(leader).or_default();
        for (due, records) in batch.dues.iter().filter(|(due, _)| recorder.is_measured(*due)) {
            counts.records += records;
            if received.since(due) > limit {
                let second = Some(due.since(self.began).as_secs());
                counts.late_records += records;
                counts.late_seconds += u64::from(second > counts.last_late_second);
                counts.last_late_second = counts.last_late_second.max(second);
            }
        }
    }

    fn on_result(
        &mut self,
        round: &mut Round<'_>,
        out: InFlight,
        result: &ProducePartitionResponse,
        ready: Option<MonotonicTime>,
        received: MonotonicTime,
    ) {
        if result.error != ErrorCode::None {
            if result.error == ErrorCode::KafkaStorageError
                || !messages::says_leader_moved(result.error)
            {
                let first = || (0, result.error_message.as_ref().map(ToString::to_string));
                self.evidence.refusals.entry(result.error.code()).or_insert_with(first).0 += 1;
            }
            self.fail(round, out, Failure::Broker(result.error), received);
            return;
        }
        let facts = &out.facts;
        // A success without an offset counts as malformed, because the batch could not be verified.
        let Some(base_offset) = result.base_offset else {
            self.fail(round, out, Failure::Malformed, received);
            return;
        };
        self.release_bytes(&out);
        let end = base_offset.plus(i64::from(facts.dues.records()));
        self.release_records(round.recorder, facts, Some(end), received);
        if let Some(sequence) = &mut self.partitions[index_of(facts.partition)].sequence {
            sequence.ended(Some(ErrorCode::None));
            self.reschedule(index_of(facts.partition));
        }
        self.source.release(facts);
        self.on_batch_ended(index_of(facts.partition));
        let received = self.with_slowdown(round, facts, received);
        round.recorder_for(facts, ready).acknowledged(facts, base_offset, result.stamps, received);
        let produced = Produced::Acknowledged { first_sequence: facts.first_sequence, end };
        round.trackers.announce(index_of(facts.partition), produced);
    }

    /// Lets a later check clear the bytes of `out` from a share's allowance.
    fn release_bytes(&self, out: &InFlight) {
        if let Some(checked) = self.rules.gauges.as_ref().and_then(|gauges| gauges.checked.as_ref())
        {
            checked.release(index_of(out.facts.partition), out.held_bytes);
        }
    }

    /// Subtracts the records of `batch` from its partition's unanswered records, whose number an
    /// idempotent librdkafka producer limits. `end` is the offset after an acknowledged batch.
    ///
    /// A single batch usually has enough records to reach that limit. `window_full`, the count of
    /// waits for the in-flight limit, is therefore increased only if the next batch was ready and
    /// had to wait.
    fn release_records(
        &mut self,
        recorder: &Recorder,
        batch: &BatchFacts,
        end: Option<Offset>,
        at: MonotonicTime,
    ) {
        let (index, now_ns) = (index_of(batch.partition), self.elapsed_ns(at));
        if let Some(backpressure) = &self.rules.backpressure {
            backpressure.answered(index, batch.dues.records(), end);
        }
        let partition = &mut self.partitions[index];
        let was_full = partition.awaits_records();
        partition.unanswered_records -= u64::from(batch.dues.records());
        if was_full && !partition.awaits_records() && recorder.is_measured(at) {
            let has_waited = self.source.ready_ns(index, now_ns).is_some_and(|ns| ns < now_ns);
            self.evidence.window_full += u64::from(has_waited);
        }
    }

    /// Spins for the injected slowdown, if there is one, and returns the time that then counts as
    /// the receipt of the acknowledgement.
    fn with_slowdown(
        &self,
        round: &Round<'_>,
        facts: &BatchFacts,
        received: MonotonicTime,
    ) -> MonotonicTime {
        if self.rules.injected_slowdown == 0.0 {
            return received;
        }
        let latency = received.since(facts.dues.oldest());
        let delay = latency.mul_f64(self.rules.injected_slowdown).min(INJECTED_DELAY_MAX);
        let until = received.plus(delay);
        let mut now = round.io.now();
        while now < until {
            hint::spin_loop();
            now = round.io.now();
        }
        now
    }

    /// Abandons the batches in flight or awaiting a retry when the cell ends, and counts them as
    /// unanswered. Records due from `measured_from_ns` on that were never sent are counted as
    /// unsent.
    pub fn abandon(&mut self, recorder: &mut Recorder, measured_from_ns: u64) {
        self.check_invariants();
        for channel in &mut self.channels {
            let batches = channel.in_flight.drain(..).flat_map(|request| request.batches);
            batches.for_each(|out| recorder.unanswered(&out.facts));
        }
        self.in_flight = 0;
        for partition in &mut self.partitions {
            partition.resend.drain(..).for_each(|(facts, _)| recorder.unanswered(&facts));
        }
        recorder.unsent(self.source.drain_untaken(measured_from_ns));
    }

    /// Closes each connection whose oldest request has timed out, which also fails its later
    /// requests.
    pub(super) fn expire_requests(&mut self, round: &mut Round<'_>, now: MonotonicTime) {
        for place in 0..self.active.len() {
            let index = self.active[place];
            let mut is_given_up = false;
            while let Some(batches) = self.pop_overdue(index, now) {
                is_given_up = true;
                batches.into_iter().for_each(|out| self.fail(round, out, Failure::TimedOut, now));
            }
            if is_given_up {
                self.channels[index].link.give_up(round.io, now);
                self.fail_all(round, index, Failure::Disconnected, now);
            }
        }
    }

    fn pop_overdue(&mut self, index: usize, now: MonotonicTime) -> Option<Vec<InFlight>> {
        let in_flight = &mut self.channels[index].in_flight;
        let sent = in_flight.front()?.sent;
        if sent.plus(self.rules.request_timeout) > now {
            return None;
        }
        let request = in_flight.pop_front()?;
        self.in_flight -= request.batches.len();
        Some(request.batches)
    }

    /// Fails all requests in flight on connection `index`.
    fn fail_all(
        &mut self,
        round: &mut Round<'_>,
        index: usize,
        failure: Failure,
        at: MonotonicTime,
    ) {
        self.is_stale = true;
        while let Some(request) = self.channels[index].in_flight.pop_front() {
            self.in_flight -= request.batches.len();
            request.batches.into_iter().for_each(|out| self.fail(round, out, failure, at));
        }
    }

    fn fail(&mut self, round: &mut Round<'_>, out: InFlight, failure: Failure, at: MonotonicTime) {
        self.release_bytes(&out);
        self.release_records(round.recorder, &out.facts, None, at);
        let index = index_of(out.facts.partition);
        let partition = &mut self.partitions[index];
        let error = match failure {
            Failure::Broker(code) => Some(code),
            _ => None,
        };
        let has_lost = partition.sequence.as_mut().is_some_and(|sequence| {
            sequence.ended(error);
            sequence.has_lost()
        });
        if let Failure::Broker(code) = failure
            && messages::says_leader_moved(code)
        {
            self.is_stale = true;
            partition.awaits_view = true;
        }
        let is_split = self.rules.splits
            && error == Some(ErrorCode::MessageTooLarge)
            && out.facts.dues.records() > 1;
        let resend = out.batch.filter(|_| !has_lost).filter(|_| match self.rules.retry {
            _ if is_split => true,
            Retry::Never => false,
            Retry::IfRefused => appended_nothing(failure),
            Retry::UntilAcknowledged => !is_final(failure),
        });
        round.recorder.failed(&out.facts, failure, at, resend.is_none());
        if let Some(batch) = resend {
            let first = out.facts.first_sequence;
            let place = partition.resend.partition_point(|(facts, _)| facts.first_sequence < first);
            debug_assert!(
                partition.resend.get(place).is_none_or(|(next, _)| first < next.first_sequence),
                "a batch waits for at most one retry"
            );
            partition.resend.insert(place, (out.facts, batch));
            partition.resend_at = at.plus(if is_split { Duration::ZERO } else { RETRY_BACKOFF });
            self.oversized.extend(is_split.then_some((index, first)));
        } else {
            self.source.release(&out.facts);
            self.evidence.first_loss =
                self.evidence.first_loss.or(error.map(|code| (at, code.code())));
            if let Some(sequence) = &mut partition.sequence {
                sequence.give_up(out.facts.first_sequence);
            }
        }
        if has_lost {
            for (facts, _) in partition.resend.drain(..) {
                round.recorder.failed(&facts, failure, at, true);
                self.source.release(&facts);
            }
        }
        self.on_batch_ended(index);
        self.reschedule(index);
    }
}

/// Returns whether the response proves that the batch is not in the log. NOT_LEADER_OR_FOLLOWER
/// does not, because a deposed leader also returns it for batches that it had already appended.
fn appended_nothing(failure: Failure) -> bool {
    matches!(
        failure,
        Failure::Broker(
            ErrorCode::NotEnoughReplicas
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::LeaderNotAvailable
        )
    )
}

/// Returns whether a retry would fail in the same way.
fn is_final(failure: Failure) -> bool {
    matches!(failure, Failure::Broker(code) if reaction(code) == Reaction::GiveUp)
}
