//! The logs of an existing topic on a simulated cluster. They outlast a run, and all processes of a
//! shared load (`--share`) write to them.

use std::collections::VecDeque;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::kafka::types::{BrokerId, Offset};
use crate::load::client::existing_topic::{Author, LogFacts};
use crate::load::client::gauges::LoadGauges;

const RECORD_BYTES: u64 = 1_000;

/// A protection that the simulated load generator lacks, to show that the tests would notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Omission {
    /// The load generator does not count the bytes that it sends to each partition, and relies only
    /// on the estimate made before the load.
    Counting,
    Marks,
}

#[derive(Default)]
struct Log {
    /// Each sequence of batches from one author with its size in bytes, oldest first.
    runs: VecDeque<(Author, u64)>,
    bytes: u64,
    end: i64,
}

pub(super) struct Logs {
    partitions: Vec<Log>,
    /// Retention deletes the oldest bytes as soon as a log exceeds this size. No real broker
    /// deletes them sooner.
    retention_bytes: u64,
    pub(super) evicted_foreign_bytes: u64,
    pub(super) omission: Option<Omission>,
    random: ChaCha8Rng,
}

impl Logs {
    /// Creates empty logs. A negative `retention_bytes` sets no limit.
    pub(super) fn new(partitions: u32, retention_bytes: i64, seed: u64) -> Logs {
        Logs {
            partitions: (0..partitions).map(|_| Log::default()).collect(),
            retention_bytes: retention_bytes.try_into().unwrap_or(u64::MAX),
            evicted_foreign_bytes: 0,
            omission: None,
            random: ChaCha8Rng::seed_from_u64(seed),
        }
    }

    pub(super) fn append(&mut self, partition: usize, author: Author, bytes: u64) {
        let author = match (author, self.omission) {
            (Author::AckmarkAmongOthers, Some(Omission::Marks)) => Author::Ackmark,
            _ => author,
        };
        let log = &mut self.partitions[partition];
        match log.runs.back_mut() {
            Some((last, size)) if *last == author => *size += bytes,
            _ => log.runs.push_back((author, bytes)),
        }
        log.bytes += bytes;
        log.end += bytes.div_ceil(RECORD_BYTES) as i64;
        while log.bytes > self.retention_bytes {
            let (author, size) = &mut log.runs[0];
            let evicted = (*size).min(log.bytes - self.retention_bytes);
            self.evicted_foreign_bytes += if *author == Author::Application { evicted } else { 0 };
            log.bytes -= evicted;
            *size -= evicted;
            if *size == 0 {
                log.runs.pop_front();
            }
        }
    }

    /// Sends one batch as a producer does. Returns false if the load's `gauges` held it back.
    pub(super) fn send(
        &mut self,
        gauges: &LoadGauges,
        partition: usize,
        author: Author,
        bytes: u64,
    ) -> bool {
        if self.omission != Some(Omission::Counting) && !gauges.admit(partition, bytes, bytes) {
            return false;
        }
        self.append(partition, author, bytes);
        let end = Offset(self.partitions[partition].end);
        gauges.acknowledged(partition, BrokerId(1), bytes.div_ceil(RECORD_BYTES) as u32, end);
        true
    }

    /// Draws the next partition of a sticky producer.
    pub(super) fn draw_partition(&mut self) -> usize {
        self.random.random_range(0..self.partitions.len())
    }

    pub(super) fn fullest_bytes(&self) -> u64 {
        self.partitions.iter().map(|log| log.bytes).max().unwrap_or(0)
    }

    /// Returns what a client finds in `partition` by reading only the oldest and the newest batch.
    pub(super) fn facts(&self, partition: usize, shows_size: bool, may_read: bool) -> LogFacts {
        let Log { runs, bytes, end } = &self.partitions[partition];
        let start = end - bytes.div_ceil(RECORD_BYTES) as i64;
        let edges = [(start, runs.front()), (end - 1, runs.back())];
        let mut batches = edges.into_iter().filter_map(|(offset, run)| Some((offset, run?.0)));
        LogFacts {
            start,
            end: *end,
            bytes: shows_size.then_some(*bytes),
            foreign_batch: batches.find(|(_, author)| may_read && *author != Author::Ackmark),
            has_unseen_records: false,
        }
    }
}
