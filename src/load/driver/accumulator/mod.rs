//! Holds one independent producer's unsent batches, and fills them by the rules of Kafka's Java
//! client.
//!
//! A record joins the open batch of its partition. If it does not fit, that batch closes and a new
//! one opens. Records without a key stay with the current partition until it has received
//! `batch.size` bytes and has no open batch, or has received twice as many bytes (KIP-794).
//! `choice` then draws the next partition. Once the batches fill `buffer.memory`, all of them are
//! ready to send and further records wait. `encoder` turns a batch into bytes when it is sent.
//!
//! librdkafka differs in three ways: it counts bytes before compression, also limits the number of
//! records in a batch, and switches to a uniformly random partition after a fixed time.
//!
//! Nothing is sent before a batch is ready, so the records that become due until then are appended
//! ahead of time. This needs only one timer for each batch, whatever the rate.
//!
//! At maximum throughput there is no schedule. Records are appended whenever the queues are short,
//! and count as due when their batch is sent.
//!
//! Hot path: a batch's list of records is reused. All times are nanoseconds after the load began.

mod bodies;
mod choice;
mod encoder;
mod prepare;
mod recipe;
mod unanswered;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

pub(super) use self::bodies::Bodies;
use self::choice::Choice;
pub(super) use self::encoder::Encoder;
pub(super) use self::prepare::prepare;
pub(super) use self::recipe::Recipe;
use self::unanswered::Unanswered;
use crate::config::workload::{Client, Partitioner};
use crate::kafka::record::HEADER_BYTES;
use crate::kafka::types::BrokerId;
use crate::load::driver::schedule::{Schedule, Share};

/// The interval, in nanoseconds, at which records are appended while a ready batch waits for its
/// connection. All producers of a thread wake at multiples of it, and so share their wake-ups.
const WAITING_STEP_NS: u64 = 250_000;
/// The most bytes by which the Java client's size estimate of a record exceeds its actual size. The
/// client enlarges a batch to that estimate if its first record might not fit.
const OVERSIZE_SLACK_BYTES: usize = 17;
const DRAWN_AHEAD: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    due_ns: u64,
    /// The index of the record's key in `Recipe::keys`. `sample` is the index of its value among
    /// the user's sample values. Each is unused if there are no keys or no samples.
    key: u32,
    sample: u32,
}

#[derive(Debug)]
struct Batch {
    records: Vec<Record>,
    /// The bytes that are left of `batch.size`, judged by the estimated size of the records after
    /// compression.
    room_bytes: f64,
    is_full: bool,
    /// The time at which the batch is ready to send: when it became full, or else when its linger
    /// time ends.
    ready_ns: u64,
}

#[derive(Debug)]
pub(super) struct Accumulator {
    recipe: Arc<Recipe>,
    /// The topic's partitions that this producer writes to. All other indexes of partitions in this
    /// module count from the first of them.
    pub(super) partitions: Range<usize>,
    schedule: Option<Schedule>,
    end_ns: u64,
    random: ChaCha8Rng,
    /// The next record of the schedule.
    next: Record,
    /// The keys and samples that were drawn in advance for the records after `next`. Their due
    /// times are not yet set.
    drawn: VecDeque<Record>,
    /// The count of this producer's records, from which the round-robin partitioners choose the
    /// next partition or key.
    turn: usize,
    queues: Vec<VecDeque<Batch>>,
    /// The time at which each partition's oldest batch is ready, with the partition's index.
    heads: BTreeSet<(u64, usize)>,
    /// The partitions whose oldest batch is new or has become ready earlier than before, and which
    /// the producer must therefore reschedule.
    pub(super) changed: Vec<usize>,
    batches: usize,
    is_exhausted: bool,
    choice: Choice,
    /// The sticky partitioner's current partition, and the bytes that it has received.
    sticky: Option<(usize, f64)>,
    /// The time at which librdkafka's sticky partitioner switches to another partition.
    sticky_until_ns: u64,
    pub(super) unanswered: Unanswered,
    /// The fraction of `batch.size` and of the linger time that the next batch gets. It is random
    /// for a producer's first batch, so that the producers do not send in lockstep for the whole
    /// run, and 1 afterwards.
    phase: f64,
}

impl Accumulator {
    /// Creates the accumulator of producer `number`, for a load that ends at `end_ns`.
    pub(super) fn new(recipe: Arc<Recipe>, number: usize, end_ns: u64) -> Accumulator {
        let share = Share { partition: number as u32, of: recipe.producers as u32 };
        let schedule =
            recipe.pace.map(|(rate, arrivals)| Schedule::new(rate, arrivals, share, recipe.seed));
        let first = number % recipe.partition_groups * recipe.partitions;
        let mut random = ChaCha8Rng::seed_from_u64(!recipe.seed);
        random.set_stream(number as u64);
        Accumulator {
            partitions: first..first + recipe.partitions,
            next: recipe.draw(schedule.as_ref().map_or(0, Schedule::next_ns), number, &mut random),
            phase: if number == 0 && recipe.has_first_producer { 1.0 } else { random.random() },
            drawn: VecDeque::new(),
            schedule,
            end_ns,
            random,
            turn: number,
            queues: (0..recipe.partitions).map(|_| VecDeque::new()).collect(),
            heads: BTreeSet::new(),
            changed: Vec::new(),
            batches: 0,
            is_exhausted: false,
            choice: Choice::new(recipe.partitions),
            sticky: None,
            sticky_until_ns: 0,
            unanswered: Unanswered::default(),
            recipe,
        }
    }

    pub(super) fn set_leaders(&mut self, leaders: &[Option<BrokerId>]) {
        self.choice.set_leaders(&leaders[self.partitions.clone()]);
    }

    pub(super) fn extend_to(&mut self, end_ns: u64) {
        self.end_ns = end_ns;
    }

    /// Appends the records that are due by `now_ns`, and those that will be due before any batch is
    /// ready. `unanswered` is the number of sent batches that await a response, which still occupy
    /// the buffer.
    pub(super) fn fill(&mut self, now_ns: u64, unanswered: usize, encoder: &Encoder) {
        self.is_exhausted = false;
        if self.schedule.is_none() {
            self.next.due_ns = now_ns;
            // The queued records are not due yet, so the end of the load drops them.
            while now_ns >= self.end_ns
                && let Some(&(_, partition)) = self.heads.first()
            {
                self.take(partition, now_ns);
            }
        }
        while self.next.due_ns < self.end_ns
            && self.batches < self.recipe.queued_max
            && (self.next.due_ns <= now_ns || self.next.due_ns <= self.first_ready_ns())
        {
            if !self.append(unanswered, encoder) {
                // The buffer counts as exhausted only once the record is due, since a response may
                // make room before then.
                self.is_exhausted = self.next.due_ns <= now_ns;
                break;
            }
            let due_ns = self.schedule.as_mut().map_or(now_ns, |schedule| {
                schedule.advance();
                schedule.next_ns()
            });
            self.turn += 1;
            self.next = Record { due_ns, ..self.draw() };
        }
        while self.is_exhausted
            && let Some(&(ready_ns, partition)) = self.heads.last()
            && ready_ns > now_ns
        {
            self.hasten(partition, 0, now_ns);
        }
    }

    /// Returns the key and the sample value for the next record. The user's sample values are drawn
    /// several at a time, so that the cache misses for their sizes overlap.
    #[inline]
    fn draw(&mut self) -> Record {
        let Accumulator { recipe, random, drawn, turn, .. } = self;
        if drawn.is_empty() && recipe.samples.is_some() {
            drawn.extend((*turn..*turn + DRAWN_AHEAD).map(|turn| recipe.draw(0, turn, random)));
            std::hint::black_box(
                drawn.iter().map(|record| recipe.value_bytes(*record)).sum::<usize>(),
            );
        }
        drawn.pop_front().unwrap_or_else(|| recipe.draw(0, *turn, random))
    }

    /// Returns the time at which to call [`Accumulator::fill`] again after the call at `filled_ns`,
    /// unless a response arrives first. Returns `None` if no record is left or the buffer is full,
    /// and at maximum throughput, where only a send makes room for more records.
    pub(super) fn fill_ns(&self, filled_ns: u64) -> Option<u64> {
        self.schedule.as_ref()?;
        let (due_ns, has_more) = (self.next.due_ns, self.next.due_ns < self.end_ns);
        let step_ns = if self.first_ready_ns() <= filled_ns { WAITING_STEP_NS } else { 1 };
        (has_more && !self.is_exhausted).then(|| due_ns.next_multiple_of(step_ns))
    }

    fn first_ready_ns(&self) -> u64 {
        self.heads.first().map_or(u64::MAX, |(ready_ns, _)| *ready_ns)
    }

    /// Appends the next record. Returns `false` if it needs a new batch and the buffer has no room
    /// for one.
    fn append(&mut self, unanswered: usize, encoder: &Encoder) -> bool {
        let record = self.next;
        loop {
            let partition = self.partition();
            let Some(batch) = self.queues[partition].back_mut().filter(|batch| !batch.is_full)
            else {
                if self.batches + unanswered >= self.recipe.batches_max {
                    return false;
                }
                let records = self.unanswered.spare_list();
                self.open(partition, records);
                continue;
            };
            let bytes = self.recipe.encoded_bytes(record, batch.records.len()) as f64;
            let fits = bytes <= batch.room_bytes;
            debug_assert!(
                fits || !batch.records.is_empty(),
                "a batch has room for its first record"
            );
            if fits {
                let estimate = bytes * encoder.size_factor();
                let header = if batch.records.is_empty() { HEADER_BYTES as f64 } else { 0.0 };
                batch.records.push(record);
                batch.room_bytes -= estimate;
                if let Some((_, got)) = &mut self.sticky {
                    *got += header + estimate;
                }
            }
            if !fits
                || batch.room_bytes <= 0.0
                || batch.records.len() >= self.recipe.batch_records_max
            {
                batch.is_full = true;
                self.hasten(partition, self.queues[partition].len() - 1, record.due_ns);
            }
            if fits {
                return true;
            }
        }
    }

    /// Returns the partition for the next record.
    fn partition(&mut self) -> usize {
        match self.recipe.partitioner {
            Partitioner::RoundRobin => self.turn % self.queues.len(),
            Partitioner::KeyRoundRobin | Partitioner::KeyRandom => {
                self.recipe.keys[self.next.key as usize].0
            }
            Partitioner::Sticky if self.recipe.client == Client::Librdkafka => match self.sticky {
                Some((partition, _)) if self.next.due_ns < self.sticky_until_ns => partition,
                _ => {
                    self.sticky_until_ns = self.next.due_ns + self.recipe.sticky_ns.max(1);
                    self.sticky.insert((self.choice.draw_evenly(&mut self.random), 0.0)).0
                }
            },
            Partitioner::Sticky => {
                if let Some((partition, got)) = self.sticky {
                    let is_open = self.queues[partition].back().is_some_and(|batch| !batch.is_full);
                    if got < self.recipe.batch_bytes as f64 * if is_open { 2.0 } else { 1.0 } {
                        return partition;
                    }
                }
                self.sticky.insert((self.choice.draw(&mut self.random), 0.0)).0
            }
        }
    }

    /// Opens a batch in `partition` that has room for the next record. The batch is ready when its
    /// linger time or the load ends, whichever is first.
    fn open(&mut self, partition: usize, records: Vec<Record>) {
        debug_assert!(records.is_empty(), "a reused list holds no records of its last batch");
        let (recipe, phase) = (&self.recipe, std::mem::replace(&mut self.phase, 1.0));
        let least_bytes = recipe.encoded_bytes(self.next, 0) + OVERSIZE_SLACK_BYTES;
        let room_bytes =
            (phase * recipe.batch_bytes as f64 - HEADER_BYTES as f64).max(least_bytes as f64);
        let linger_ns = (phase * recipe.linger.as_nanos() as f64) as u64;
        let ready_ns = self.next.due_ns.saturating_add(linger_ns).min(self.end_ns);
        let queue = &mut self.queues[partition];
        debug_assert!(queue.back().is_none_or(|last| last.is_full), "only the last batch is open");
        if queue.is_empty() {
            self.heads.insert((ready_ns, partition));
            self.changed.push(partition);
        }
        queue.push_back(Batch { records, room_bytes, is_full: false, ready_ns });
        self.batches += 1;
        self.choice.set_length(partition, queue.len());
    }

    /// Makes the batch at index `place` in the queue of `partition` ready to send at `at_ns` at the
    /// latest.
    fn hasten(&mut self, partition: usize, place: usize, at_ns: u64) {
        let ready_ns = &mut self.queues[partition][place].ready_ns;
        if place == 0 && at_ns < *ready_ns {
            let was_listed = self.heads.remove(&(*ready_ns, partition));
            debug_assert!(was_listed, "`heads` lists the oldest batch of every partition");
            self.heads.insert((at_ns, partition));
            self.changed.push(partition);
        }
        *ready_ns = at_ns.min(*ready_ns);
    }

    /// Returns the time at which the oldest batch of `partition` is ready to send.
    pub(super) fn ready_ns(&self, partition: usize) -> Option<u64> {
        self.queues[partition].front().map(|batch| batch.ready_ns)
    }

    /// Removes the oldest batch of `partition`, even if it is not ready, and returns its records.
    /// Returns `None` if one of them is not yet due.
    pub(super) fn take(&mut self, partition: usize, now_ns: u64) -> Option<Vec<Record>> {
        let queue = &mut self.queues[partition];
        if queue.front()?.records.last()?.due_ns > now_ns {
            return None;
        }
        let mut batch = queue.pop_front()?;
        if self.schedule.is_none() {
            batch.records.iter_mut().for_each(|record| record.due_ns = now_ns);
        }
        let was_listed = self.heads.remove(&(batch.ready_ns, partition));
        debug_assert!(was_listed, "`heads` lists the oldest batch of every partition");
        self.heads.extend(queue.front().map(|next| (next.ready_ns, partition)));
        self.batches -= 1;
        debug_assert_eq!(self.batches == 0, self.heads.is_empty());
        self.choice.set_length(partition, queue.len());
        Some(batch.records)
    }

    /// Returns whether every record of the load has been taken.
    pub(super) fn is_done(&self) -> bool {
        self.batches == 0 && self.next.due_ns >= self.end_ns
    }

    /// Returns the number of records that were due at or after `from_ns` and were never taken. This
    /// consumes the schedule.
    pub(super) fn drain_untaken(&mut self, from_ns: u64) -> u64 {
        let Some(schedule) = &mut self.schedule else { return 0 };
        let queued = self.queues.iter().flatten().flat_map(|batch| &batch.records);
        let mut untaken = queued.filter(|record| record.due_ns >= from_ns).count() as u64;
        while schedule.next_ns() < self.end_ns {
            untaken += u64::from(schedule.next_ns() >= from_ns);
            schedule.advance();
        }
        untaken
    }
}
