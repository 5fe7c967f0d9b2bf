//! The order in which objects become visible: that of the shard's sequence, however their PUTs end,
//! so that a reader never meets a gap that fills later. Brokers use that order. A caller that declares
//! the partitions of its objects gets the weaker order of each partition.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::TopicPartition;

/// See the module. `T` is what is told of an object.
#[derive(Debug)]
pub struct Publisher<T> {
    next: u64,
    /// Ended before an earlier one did; nothing for what was given up.
    ended: BTreeMap<u64, Option<T>>,
    declared: BTreeMap<u64, Vec<TopicPartition>>,
}

impl<T> Default for Publisher<T> {
    fn default() -> Publisher<T> {
        Publisher { next: 0, ended: BTreeMap::new(), declared: BTreeMap::new() }
    }
}

impl<T> Publisher<T> {
    /// Object `sequence` holds only these partitions: it may overtake declared objects that hold none of
    /// them.
    pub fn declare(&mut self, sequence: u64, partitions: Vec<TopicPartition>) {
        self.declared.insert(sequence, partitions);
    }

    /// The PUT of object `sequence` has ended: stored, or given up for good. Gives what is published
    /// by that, in order.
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
                Some(ended) if !partitions.iter().any(|it| blocked.contains(it)) => {
                    published.extend(ended.take())
                }
                _ => blocked.extend(partitions.iter().copied()),
            }
        }
        published
    }
}
