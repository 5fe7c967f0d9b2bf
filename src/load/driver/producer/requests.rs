//! Builds and sends produce requests.
//!
//! As in Kafka's `RecordAccumulator`, a request is sent when its connection has room and one batch
//! is ready, which means full or past its linger time. Under [`LingerScope::Broker`] the request
//! then carries the oldest batch of every partition on that connection, ready or not, up to
//! `max.request.size`.
//!
//! librdkafka sends each batch in a request of its own, once the socket has accepted the previous
//! one. With idempotence, it also waits until fewer than five of the partition's records are
//! unanswered.

use bytes::Bytes;

use crate::config::workload::LingerScope;
use crate::kafka::record::HEADER_BYTES;
use crate::kafka::types::{Acks, MonotonicTime};
use crate::load::driver::backpressure;
use crate::load::driver::recorder::BatchFacts;
use crate::load::driver::spec::Retry;
use crate::load::driver::trackers::Produced;
use crate::runtime::engine::ConnectionId;

use super::turns::Turn;
use super::{Encoders, InFlight, Partition, Producer, Request, Round, Source, index_of};

/// The bytes of batches at which a request is full, which is the default of Kafka's
/// `max.request.size`.
pub(super) const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The approximate limit on the bytes in flight per connection, which equals the default of Kafka's
/// `buffer.memory`.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;

/// The most bytes that a generated record takes besides its value, for its lengths, its deltas and
/// its key.
const RECORD_OVERHEAD_BYTES_MAX: u64 = 24;

#[inline]
fn uncompressed_bytes_max(facts: &BatchFacts) -> u64 {
    let record_bytes = facts.value_bytes_each + RECORD_OVERHEAD_BYTES_MAX;
    HEADER_BYTES as u64 + u64::from(facts.dues.records()) * record_bytes
}

impl Producer {
    /// Sends one request over connection `index`, if it has room and a batch is ready. Returns the
    /// number of batches sent, which `batches_max` limits under [`LingerScope::Partition`].
    pub(super) fn send_next(
        &mut self,
        round: &mut Round<'_>,
        encoders: &mut Encoders,
        index: usize,
        batches_max: usize,
    ) -> usize {
        let channel = &self.channels[index];
        let Some(connection) = channel.link.up() else { return 0 };
        if !self.has_window(channel) {
            return 0;
        }
        if self.rules.acks == Acks::None || self.rules.is_librdkafka {
            let is_full = round.io.unsent_bytes(connection) >= self.rules.unsent_bytes_max;
            self.channels[index].is_socket_full = is_full;
            if is_full {
                self.evidence.window_full += 1;
                return 0;
            }
        }
        // Each insertion into the connection's queue of partitions is numbered, and a partition is
        // inserted again once its batch is taken. Considering only the insertions so far therefore
        // puts each partition into the request at most once.
        let places = self.channels[index].turns.count();
        let is_closed_loop = self.rules.window_total != usize::MAX;
        let (batches_max, size_max) = match self.rules.linger_scope {
            _ if is_closed_loop || self.rules.is_librdkafka => (1, usize::MAX),
            LingerScope::Broker => (usize::MAX, self.rules.request_bytes_max),
            LingerScope::Partition => (batches_max, usize::MAX),
        };
        let bytes_max = match self.source {
            Source::Planned(_) => {
                (IN_FLIGHT_BYTES_MAX / self.rules.window).clamp(1, REQUEST_BYTES_MAX)
            }
            // The accumulator's `buffer.memory` already bounds the bytes in flight.
            Source::Accumulated(_) => self.rules.request_bytes_max,
        };
        let (mut batches, mut bytes, mut last_bytes) = (std::mem::take(&mut encoders.taken), 0, 0);
        let (mut ready, mut visited) = (self.pumped_at, None);
        // A batch is encoded only when taken, so its size is estimated from the previous one.
        while batches.len() < batches_max && bytes < bytes_max && bytes + last_bytes <= size_max {
            let next = match self.next_ready(encoders, index, places, &mut ready) {
                None if !batches.is_empty() => {
                    self.next_lingering(encoders, index, places, &mut visited)
                }
                next => next,
            };
            let Some((facts, batch)) = next else { break };
            if !self.is_admitted(&facts, &batch) {
                self.source.release(&facts);
                break;
            }
            last_bytes = batch.len();
            bytes += last_bytes;
            batches.push((facts, batch));
        }
        let count = batches.len();
        if count > 0 {
            let ready = self.rules.shared_linger.map(|_| ready);
            self.send(round, encoders, index, connection, &mut batches, ready);
            if let Some(limit) = &self.rules.write_limit {
                limit.count(bytes as u64);
            }
        }
        encoders.taken = batches;
        count
    }

    /// Counts `batch` against the bytes that its partition can still take under `retention.bytes`,
    /// if that is tracked, and returns whether it may be sent. If it may not, the cell ends.
    fn is_admitted(&self, facts: &BatchFacts, batch: &Bytes) -> bool {
        self.rules.gauges.as_ref().is_none_or(|gauges| {
            let uncompressed_bytes = uncompressed_bytes_max(facts);
            let (partition, bytes) = (index_of(facts.partition), batch.len() as u64);
            gauges.admit(partition, bytes, uncompressed_bytes)
                && (facts.attempts > 0 || gauges.admit_new(partition, bytes, uncompressed_bytes))
        })
    }

    /// Takes the next ready batch for connection `index`. Only the first `places` insertions into
    /// the connection's queue of partitions are considered, so that no partition is taken twice for
    /// one request. A partition's retries come before its new batches. Lowers `ready` to the time
    /// at which the batch became ready.
    fn next_ready(
        &mut self,
        encoders: &mut Encoders,
        index: usize,
        places: u64,
        ready: &mut MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let now = self.pumped_at;
        while let Some(partition_index) = self.channels[index].turns.take(now, places) {
            let closes = self.closes(partition_index).filter(|closes| *closes <= now);
            let closes = closes.filter(|_| !self.holds_back(partition_index));
            let Partition { sequence, resend, turn, channel, .. } =
                &mut self.partitions[partition_index];
            debug_assert_eq!(*channel, Some(index), "a partition is queued on its own connection");
            *turn = None;
            let next = closes.and_then(|closes| {
                *ready = closes.min(*ready);
                resend
                    .pop_front()
                    .or_else(|| self.source.take(encoders, partition_index, sequence.as_mut(), now))
            });
            self.reschedule(partition_index);
            if next.is_some() {
                return next;
            }
        }
        None
    }

    /// Returns whether the next batch of partition `index` must wait for the consumers, and if so
    /// postpones it. A retry never waits.
    fn holds_back(&mut self, index: usize) -> bool {
        let (Some(backpressure), partition) =
            (&self.rules.backpressure, &mut self.partitions[index])
        else {
            return false;
        };
        let must_wait = partition.resend.is_empty() && !backpressure.admits(index, self.pumped_at);
        if must_wait {
            partition.held_until = self.pumped_at.plus(backpressure::POLL);
            self.evidence.was_held_back = Some(true);
        }
        must_wait
    }

    /// Takes the next batch for connection `index` that is still lingering. Such a batch becomes
    /// ready within the linger time, so later entries of the queue are not searched. `visited` is
    /// the entry after which the search continues.
    fn next_lingering(
        &mut self,
        encoders: &mut Encoders,
        index: usize,
        places: u64,
        visited: &mut Option<(Turn, usize)>,
    ) -> Option<(BatchFacts, Bytes)> {
        let now = self.pumped_at;
        let until = now.plus(self.rules.shared_linger?);
        loop {
            let turns = &mut self.channels[index].turns;
            let (turn, partition_index) = *visited.insert(turns.after(*visited, until, places)?);
            let partition = &mut self.partitions[partition_index];
            if partition.awaits_view || !partition.has_room() || !partition.resend.is_empty() {
                continue;
            }
            let next =
                self.source.take(encoders, partition_index, partition.sequence.as_mut(), now);
            if next.is_some() {
                partition.turn = None;
                turns.remove(partition_index, turn);
                self.reschedule(partition_index);
                return next;
            }
        }
    }

    fn send(
        &mut self,
        round: &mut Round<'_>,
        encoders: &mut Encoders,
        index: usize,
        connection: ConnectionId,
        batches: &mut Vec<(BatchFacts, Bytes)>,
        ready: Option<MonotonicTime>,
    ) {
        let channel = &mut self.channels[index];
        let correlation_id = channel.link.correlation_id();
        let expects_response = self.rules.acks != Acks::None;
        let parts = batches.iter().map(|(facts, batch)| (facts.partition, batch));
        encoders.frames.produce_request(correlation_id, &self.rules.request, parts);
        if let Some(encoder) = &mut encoders.accumulated {
            for (partition, label) in encoder.labels.drain(..) {
                round.trackers.announce(index_of(partition), Produced::Labelled(label));
            }
        }
        let sent = round.io.now();
        for (facts, _) in batches.iter().filter(|(facts, _)| facts.attempts == 0) {
            let (first_sequence, dues) = (facts.first_sequence, facts.dues.clone());
            let produced = Produced::Sent { first_sequence, dues, at: sent };
            round.trackers.announce(index_of(facts.partition), produced);
        }
        encoders.frames.finish(|pieces| {
            if let [head, payload @ ..] = pieces {
                round.io.send(connection, std::mem::take(head), payload);
            }
        });
        // Submit the request now, so that the bookkeeping below does not delay it, unless another
        // request is about to follow.
        if channel.turns.next().is_none_or(|next| next > self.pumped_at) {
            round.io.submit_now();
        }
        let outstanding = batches.drain(..).map(|(mut facts, batch)| {
            debug_assert!(facts.dues.newest() <= sent, "no record is sent before it is due");
            facts.attempts += 1;
            facts.sent = sent;
            if facts.attempts == 1 {
                facts.first_sent = sent;
            }
            round.recorder_for(&facts, ready).sent(&facts, batch.len());
            if expects_response
                && let Some(sequence) = &mut self.partitions[index_of(facts.partition)].sequence
            {
                sequence.sent();
            }
            if let Some(backpressure) = &self.rules.backpressure {
                backpressure.sent(
                    index_of(facts.partition),
                    facts.dues.records(),
                    expects_response,
                );
            }
            let checked = self.rules.gauges.as_ref().and_then(|gauges| gauges.checked.as_ref());
            let held_bytes = checked.filter(|_| expects_response).map_or(0, |checked| {
                let bytes = batch.len() as u64;
                checked.hold(index_of(facts.partition), bytes, uncompressed_bytes_max(&facts))
            });
            InFlight {
                facts,
                held_bytes,
                batch: (self.rules.retry != Retry::Never || self.rules.splits).then_some(batch),
            }
        });
        let mut batches = self.spare_batches.take();
        batches.extend(outstanding);
        // Only a partition with several connections can move to another one. Such a partition has
        // its connections to itself, so it is the partition of the request's first batch.
        let partition = index_of(batches[0].facts.partition);
        debug_assert!(batches.len() == 1 || self.partitions[partition].spare.is_empty());
        if expects_response {
            self.in_flight += batches.len();
            debug_assert!(self.in_flight <= self.rules.window_total);
            for out in &batches {
                let partition = &mut self.partitions[index_of(out.facts.partition)];
                debug_assert!(
                    partition.in_flight < partition.in_flight_max && !partition.awaits_records(),
                    "a partition sends only within its in-flight limits"
                );
                partition.in_flight += 1;
                partition.unanswered_records += u64::from(out.facts.dues.records());
            }
            channel.in_flight.push_back(Request { correlation_id, sent, ready, batches });
        } else {
            // No response will end these batches.
            batches.iter().for_each(|out| self.source.release(&out.facts));
            self.spare_batches.put(batches);
        }
        if !self.rules.keeps_order {
            self.rotate(partition);
        }
        if round.recorder.is_measured(sent) {
            self.count_request(index, partition);
        }
    }

    fn count_request(&mut self, index: usize, partition: usize) {
        self.channels[index].was_used = true;
        let partition = &self.partitions[partition];
        let next = &self.channels[partition.channel.unwrap_or(index)];
        let has_room = self.has_window(next) && partition.has_room_for_batches();
        let evidence = &mut self.evidence;
        evidence.requests += 1;
        evidence.window_full += u64::from(!has_room);
        evidence.in_flight_batches_max = evidence.in_flight_batches_max.max(self.in_flight);
    }
}
