//! Publishes uploaded objects (makes them available to followers) in the order of their sequence
//! numbers, whatever order their PUTs complete in, so that a reader never sees a gap that is filled
//! later.
//!
//! Brokers use this total order, separately on each shard (event-loop thread). A caller that
//! declares each object's partitions gets a weaker guarantee: the order holds only within each
//! partition.

use std::collections::{BTreeMap, BTreeSet};

use crate::kafka::types::TopicPartition;

/// The reorder buffer for completed PUTs. `T` describes a stored object.
#[derive(Debug)]
pub struct Publisher<T> {
    next: u64,
    /// PUTs that completed ahead of an earlier one; `None` if abandoned.
    ended: BTreeMap<u64, Option<T>>,
    declared: BTreeMap<u64, Vec<TopicPartition>>,
}

impl<T> Default for Publisher<T> {
    fn default() -> Publisher<T> {
        Publisher { next: 0, ended: BTreeMap::new(), declared: BTreeMap::new() }
    }
}

impl<T> Publisher<T> {
    /// Declares that object `sequence` holds only these partitions. It may then be offered to
    /// followers ahead of earlier objects, if those are declared too and share no partition with
    /// it.
    #[cfg(test)]
    pub fn declare(&mut self, sequence: u64, partitions: Vec<TopicPartition>) {
        self.declared.insert(sequence, partitions);
    }

    /// Completes the PUT of object `sequence`; `stored` is `None` if it was abandoned. Returns the
    /// objects that are now published, in order.
    pub fn ended(&mut self, sequence: u64, stored: Option<T>) -> Vec<T> {
        self.ended.insert(sequence, stored);
        let mut published = Vec::new();
        while let Some(next) = self.ended.remove(&self.next) {
            self.declared.remove(&self.next);
            self.next += 1;
            published.extend(next);
        }
        let mut blocked = BTreeSet::new();
        for sequence in self.next.. {
            let Some(partitions) = self.declared.get(&sequence) else { break };
            match self.ended.get_mut(&sequence) {
                Some(ended) if !partitions.iter().any(|partition| blocked.contains(partition)) => {
                    published.extend(ended.take())
                }
                _ => blocked.extend(partitions.iter().copied()),
            }
        }
        published
    }
}
