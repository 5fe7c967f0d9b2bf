//! Gathers the batches of all partitions that a shard leads into objects for upload.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::types::{MonotonicTime, TopicPartition};

/// The conditions under which an object is closed and becomes ready for upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectLimits {
    /// An object is closed this long after its first batch (`upload.interval`).
    pub interval: Duration,
    /// An object is closed when it reaches this size in bytes, or before a batch would take it past
    /// this size (`upload.max.bytes`).
    pub bytes_max: usize,
    /// Whether an object is closed as soon as the shard has nothing else to do (`upload.eager`).
    pub eager: bool,
}

/// The batches of one object, by partition and in offset order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gathered<B> {
    /// One slice for each partition.
    pub slices: BTreeMap<TopicPartition, Vec<B>>,
    /// The total size of the batches, in bytes.
    pub bytes: usize,
    /// When the object's first batch was appended.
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

    /// Returns when the open object's interval expires.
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
