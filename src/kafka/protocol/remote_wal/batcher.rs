//! Batches of all partitions that a shard leads, gathered into objects.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::types::{MonotonicTime, TopicPartition};

/// When an object is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectLimits {
    /// `upload.interval`: this long after its first batch.
    pub interval: Duration,
    /// `upload.max.bytes`: before it would grow past this, or once it has.
    pub bytes_max: usize,
    /// `upload.eager`: as soon as the shard has nothing else to do.
    pub eager: bool,
}

/// The batches of one object, by partition and in offset order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gathered<B> {
    /// One slice for each partition.
    pub slices: BTreeMap<TopicPartition, Vec<B>>,
    /// The total size of the batches.
    pub bytes: usize,
    /// When the first of them was appended.
    pub since: MonotonicTime,
}

/// Gathers batches into one open object at a time.
#[derive(Debug)]
pub struct Batcher<B> {
    limits: ObjectLimits,
    open: Option<Gathered<B>>,
}

impl<B> Batcher<B> {
    /// Creates a batcher with no open object.
    pub fn new(limits: ObjectLimits) -> Batcher<B> {
        Batcher { limits, open: None }
    }

    /// Adds a batch and returns the objects that this closes. An oversized batch becomes an object
    /// of its own.
    pub fn add(
        &mut self,
        now: MonotonicTime,
        partition: TopicPartition,
        bytes: usize,
        batch: B,
    ) -> Vec<Gathered<B>> {
        let mut closed: Vec<Gathered<B>> = self.take_due(now).into_iter().collect();
        let is_full = |open: &mut Gathered<B>| open.bytes + bytes > self.limits.bytes_max;
        closed.extend(self.open.take_if(is_full));
        let open = self.open.get_or_insert_with(|| Gathered {
            slices: BTreeMap::new(),
            bytes: 0,
            since: now,
        });
        open.slices.entry(partition).or_default().push(batch);
        open.bytes += bytes;
        closed.extend(self.open.take_if(|open| open.bytes >= self.limits.bytes_max));
        closed
    }

    /// When the open object's interval expires.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.open.as_ref().map(|open| open.since.plus(self.limits.interval))
    }

    /// Closes the open object if its interval has expired.
    pub fn take_due(&mut self, now: MonotonicTime) -> Option<Gathered<B>> {
        let is_due = self.deadline().is_some_and(|due| due <= now);
        self.open.take_if(|_| is_due)
    }

    /// Closes the open object.
    pub fn take(&mut self) -> Option<Gathered<B>> {
        self.open.take()
    }

    /// Closes the open object of an idle shard, if `eager` is set.
    pub fn take_idle(&mut self) -> Option<Gathered<B>> {
        self.open.take_if(|_| self.limits.eager)
    }
}
