//! Gathers the record batches of all partitions led on one shard (a broker's event-loop thread)
//! into objects for upload.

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
    /// Whether an object is made ready for upload as soon as the broker's event-loop thread has
    /// nothing else to do (`upload.eager`).
    pub eager: bool,
}

/// The batches of one object, by partition and in offset order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gathered<B> {
    /// The object's batches of each partition.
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

    /// Adds a batch to the object that is being filled, and returns the objects that are thereby
    /// complete and ready for upload. An oversized batch becomes an object of its own.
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

    /// Returns when the object that is being filled must be uploaded: `upload.interval` after its
    /// first batch.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.open.as_ref().map(|open| open.since.plus(self.limits.interval))
    }

    /// Takes the object that is being filled, for upload, if `upload.interval` has passed since its
    /// first batch.
    pub fn take_due(&mut self, now: MonotonicTime) -> Option<Gathered<B>> {
        let is_due = self.deadline().is_some_and(|due| due <= now);
        self.open.take_if(|_| is_due)
    }

    /// Takes the object that is being filled, if any, for upload.
    pub fn take(&mut self) -> Option<Gathered<B>> {
        self.open.take()
    }

    /// Takes the object that is being filled, for upload, if `eager` is set. It is called when the
    /// broker's event-loop thread has nothing else to do.
    pub fn take_idle(&mut self) -> Option<Gathered<B>> {
        self.open.take_if(|_| self.limits.eager)
    }
}
