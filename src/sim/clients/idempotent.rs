//! Idempotent producers that retry whatever happens: until a batch is acknowledged it is sent again
//! and again, in any order, to any broker, whether an answer is out, lost or was a refusal.

use std::collections::VecDeque;

use bytes::Bytes;

use super::messages::producer_id_request;
use super::{Asked, Clients, Sent};
use crate::engine::Io;
use crate::sim::broker::Broker;
use crate::sim::io::SimIo;
use crate::sim::random::Random;
use crate::types::{Acks, ErrorCode, MonotonicTime, ProducerEpoch, ProducerId, TopicPartition};

/// Batches from the oldest that is not acknowledged on, as in Kafka: brokers remember no more.
const OUTSTANDING_MAX: usize = 5;
/// The oldest batch is refused in order so often only if acknowledged ones before it are lost. A
/// leader that has lost office may say so too, but not for long.
const REFUSALS_MAX: u32 = 40;

/// One producer, with all its batches in one partition.
#[derive(Debug)]
pub(super) struct Idempotent {
    pub(super) partition: TopicPartition,
    /// Asked of a broker first.
    pub(super) id: Option<ProducerId>,
    next_sequence: i32,
    /// From the oldest that is not acknowledged on.
    outstanding: VecDeque<Sequenced>,
    refusals: u32,
    /// Batches that were refused until it began anew.
    given_up: Vec<u64>,
}

/// A batch until it and all before it are acknowledged.
#[derive(Clone, Debug)]
pub(super) struct Sequenced {
    /// Of its first record.
    pub(super) number: u64,
    pub(super) bytes: Bytes,
    pub(super) is_acknowledged: bool,
}

/// Where a new batch belongs.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchIdentity {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    pub(super) base_sequence: i32,
}

impl Idempotent {
    pub(super) fn new(partition: TopicPartition) -> Idempotent {
        Idempotent {
            partition,
            id: None,
            next_sequence: 0,
            outstanding: VecDeque::new(),
            refusals: 0,
            given_up: Vec::new(),
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.outstanding.is_empty()
    }

    /// Where the next new batch of so many records goes, if there may be one.
    pub(super) fn begin(&mut self, record_count: i32) -> Option<BatchIdentity> {
        let id = self.id.filter(|_| self.outstanding.len() < OUTSTANDING_MAX)?;
        let place =
            BatchIdentity { id, epoch: ProducerEpoch(0), base_sequence: self.next_sequence };
        self.next_sequence += record_count;
        Some(place)
    }

    pub(super) fn begun(&mut self, batch: Sequenced) {
        self.outstanding.push_back(batch);
    }

    /// Some batch to send again; the oldest more often than others.
    pub(super) fn again(&self, random: &mut Random) -> Option<Sequenced> {
        let index = if random.chance(500) { 0 } else { random.below(self.outstanding.len()) };
        self.outstanding.get(index).cloned()
    }

    /// An answer to one of the times that batch `number` was sent; whether it is the first to
    /// acknowledge it.
    pub(super) fn answered(&mut self, number: u64, error: ErrorCode) -> bool {
        let Some(index) = self.outstanding.iter().position(|batch| batch.number == number) else {
            return false;
        };
        let batch = &mut self.outstanding[index];
        let is_new = error == ErrorCode::None && !batch.is_acknowledged;
        match error {
            ErrorCode::None if is_new => {
                batch.is_acknowledged = true;
                while self.outstanding.front().is_some_and(|oldest| oldest.is_acknowledged) {
                    self.outstanding.pop_front();
                }
                self.refusals = 0;
            }
            ErrorCode::OutOfOrderSequenceNumber if index == 0 => self.refusals += 1,
            _ => {}
        }
        if self.refusals > REFUSALS_MAX {
            let given_up = [&self.given_up[..], &[number]].concat();
            *self = Idempotent { given_up, ..Idempotent::new(self.partition) };
        }
        is_new
    }
}

impl Clients {
    /// Batches that an idempotent producer gave up on, with their partitions.
    pub fn given_up(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        self.producers
            .iter()
            .flat_map(|it| it.given_up.iter().map(|number| (it.partition, *number)))
    }

    /// An idempotent producer sends a batch again, or one more if it `may_begin` any.
    pub(super) fn retry(
        &mut self,
        io: &mut SimIo<'_>,
        random: &mut Random,
        brokers: &[Broker],
        may_begin: bool,
    ) {
        let index = random.below(self.producers.len());
        let Some(producer) = self.producers.get(index) else { return };
        let (partition, has_id) = (producer.partition, producer.id.is_some());
        let Some((leader, _)) = self.guess_leader(random, partition, brokers) else { return };
        if self.connected(io, leader).is_none() {
            return;
        }
        if !has_id {
            return self.ask(io, leader, producer_id_request(), Asked::ProducerId(index));
        }
        if may_begin && random.chance(400) {
            self.begin_sequenced(io.now(), index, 1 + random.below(3));
        }
        let Some(Sequenced { number, bytes, .. }) = self.producers[index].again(random) else {
            return;
        };
        let sent = Sent { partition, number, acks: Acks::All, producer: Some(index) };
        self.send(io, leader, sent, bytes);
    }

    fn begin_sequenced(&mut self, now: MonotonicTime, index: usize, record_count: usize) {
        let Some(place) = self.producers[index].begin(record_count as i32) else { return };
        let number =
            self.start_batch(now, self.producers[index].partition, Acks::All, record_count);
        let bytes = self.builder.finish_sequenced(place.id, place.epoch, place.base_sequence);
        self.producers[index].begun(Sequenced { number, bytes, is_acknowledged: false });
    }
}
