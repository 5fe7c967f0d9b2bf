//! What leaves the producer: requests, each with a batch of every partition that has one.

use bytes::Bytes;

use crate::driver::batcher::Batcher;
use crate::driver::messages;
use crate::driver::recorder::BatchFacts;
use crate::driver::spec::Retry;
use crate::driver::trackers::Produced;
use crate::engine::ConnectionId;
use crate::types::{Acks, PartitionId};

use super::{InFlight, Partition, Producers, Request, Round, Rules, index_of};

/// Bytes of batches after which a request is full: Kafka's `max.request.size`.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Of one connection, about: Kafka's `buffer.memory`.
pub(super) const UNANSWERED_BYTES_MAX: usize = 32 << 20;

impl Producers {
    /// Sends one request over connection `index`, with at most so many batches, if it has room and one of
    /// its partitions has a batch. Gives how many it sent.
    pub(super) fn send_next(
        &mut self,
        round: &mut Round<'_>,
        batcher: &mut Batcher,
        index: usize,
        batches_max: usize,
    ) -> usize {
        let producer = &self.producers[index];
        let Some(connection) = producer.link.up() else { return 0 };
        if !self.has_window(producer) {
            return 0;
        }
        if self.rules.acks == Acks::None {
            let is_full = round.io.unsent_bytes(connection) >= self.rules.unsent_bytes_max;
            self.producers[index].is_socket_full = is_full;
            if is_full {
                self.evidence.window_full += 1;
                return 0;
            }
        }
        // Who is served gets a new place: nobody has two batches in a request.
        let places = self.producers[index].turns.count();
        // In a closed loop each batch waits for an answer of its own.
        let is_closed = self.rules.window_total != usize::MAX;
        let batches_max = if is_closed { 1 } else { batches_max };
        let bytes_max = (UNANSWERED_BYTES_MAX / self.rules.window).clamp(1, REQUEST_BYTES_MAX);
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while batches.len() < batches_max
            && bytes < bytes_max
            && let Some((facts, batch)) = self.next_batch(batcher, index, places)
        {
            bytes += batch.len();
            batches.push((facts, batch));
        }
        let count = batches.len();
        if count > 0 {
            self.send(round, index, connection, batches);
        }
        count
    }

    /// The next batch for connection `index`, of a partition with one of the first `places`: they take
    /// turns, failed batches first.
    fn next_batch(
        &mut self,
        batcher: &mut Batcher,
        index: usize,
        places: u64,
    ) -> Option<(BatchFacts, Bytes)> {
        let now = self.pumped_at;
        while let Some(partition_index) = self.producers[index].turns.take(now, places) {
            let partition = &mut self.partitions[partition_index];
            partition.turn = None;
            let next = if partition.awaits_view || !partition.has_room() {
                None
            } else if !partition.resend.is_empty() {
                (partition.resend_at <= now).then(|| partition.resend.pop_front()).flatten()
            } else {
                let Partition { load, sequence, .. } = partition;
                batcher.next(PartitionId(partition_index as i32), load, sequence.as_mut(), now)
            };
            self.line_up(partition_index);
            if next.is_some() {
                return next;
            }
        }
        None
    }

    fn send(
        &mut self,
        round: &mut Round<'_>,
        index: usize,
        connection: ConnectionId,
        batches: Vec<(BatchFacts, Bytes)>,
    ) {
        let producer = &mut self.producers[index];
        let correlation_id = producer.link.correlation_id();
        let Rules { topic, version, acks, timeout_ms, .. } = &self.rules;
        let parts = batches.iter().map(|(facts, batch)| (facts.partition, batch));
        let frame = messages::produce(correlation_id, *version, topic, *acks, *timeout_ms, parts);
        let Some((head, payload)) = frame.split_first() else { return };
        let sent = round.io.now();
        for (facts, _) in batches.iter().filter(|(facts, _)| facts.attempts == 0) {
            let (first_sequence, dues) = (facts.first_sequence, facts.dues.clone());
            let produced = Produced::Sent { first_sequence, dues, at: sent };
            round.trackers.announce(index_of(facts.partition), produced);
        }
        round.io.send(connection, head.clone(), payload);
        let batches = batches.into_iter().map(|(mut facts, batch)| {
            facts.attempts += 1;
            facts.sent = sent;
            if facts.attempts == 1 {
                facts.first_sent = sent;
            }
            round.recorder.sent(&facts, batch.len());
            if *acks != Acks::None
                && let Some(sequence) = &mut self.partitions[index_of(facts.partition)].sequence
            {
                sequence.sent();
            }
            InFlight { facts, batch: (self.rules.retry != Retry::Never).then_some(batch) }
        });
        let batches: Vec<InFlight> = batches.collect();
        let is_answered = *acks != Acks::None;
        // A partition with several connections shares none of them.
        let partition = index_of(batches[0].facts.partition);
        if is_answered {
            self.in_flight += batches.len();
            for out in &batches {
                self.partitions[index_of(out.facts.partition)].in_flight += 1;
            }
            producer.in_flight.push_back(Request { correlation_id, sent, batches });
        }
        if !self.rules.keeps_order {
            self.rotate(partition);
        }
        if round.recorder.is_measured(sent) {
            self.count_request(index, partition);
        }
    }

    fn count_request(&mut self, index: usize, partition: usize) {
        self.producers[index].was_used = true;
        let partition = &self.partitions[partition];
        let next = &self.producers[partition.producer.unwrap_or(index)];
        let has_room = self.has_window(next) && partition.has_room();
        let evidence = &mut self.evidence;
        evidence.requests += 1;
        evidence.window_full += u64::from(!has_room);
        evidence.in_flight_batches_max = evidence.in_flight_batches_max.max(self.in_flight);
    }
}
