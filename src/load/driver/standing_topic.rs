//! A topic that several cells load one after the other, so that only the first creates its logs.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use crate::kafka::types::Offset;
use crate::kafka::types::striping::Stripe;
use crate::load::driver::metadata::View;

/// The state that a cell passes to the next one on the same topic.
#[derive(Debug, Default)]
pub(crate) struct StandingTopic {
    exists: AtomicBool,
    /// Where the consumers of the next cell start, by partition.
    end_offsets: Vec<AtomicI64>,
    /// Where it ended before the first cell, if it existed by then.
    first_offsets: Vec<i64>,
    /// The partitions that the cells read. They write to all, and other processes read the rest.
    pub(super) read_partitions: Stripe,
}

impl StandingTopic {
    pub(crate) fn new(partitions: u32) -> StandingTopic {
        let end_offsets = (0..partitions).map(|_| AtomicI64::new(0)).collect();
        StandingTopic { end_offsets, ..StandingTopic::default() }
    }

    /// A topic that exists already, and holds records up to these offsets.
    pub(crate) fn ending_at(offsets: &[i64], read_partitions: Stripe) -> StandingTopic {
        let end_offsets = offsets.iter().copied().map(AtomicI64::new).collect();
        StandingTopic {
            exists: AtomicBool::new(true),
            end_offsets,
            first_offsets: offsets.to_vec(),
            read_partitions,
        }
    }

    /// Removes the leaders of the partitions that other processes read.
    pub(super) fn restrict(&self, view: &mut View) {
        for (partition, leader) in view.leaders.iter_mut().enumerate() {
            *leader = leader.filter(|_| self.read_partitions.contains(partition));
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    /// Whether it may hold records that are not this run's.
    pub(super) fn is_shared(&self) -> bool {
        !self.first_offsets.is_empty()
    }

    /// No consumer reads below this offset, even after a truncation.
    pub(super) fn first_offset(&self, partition: usize) -> Offset {
        Offset(self.first_offsets.get(partition).copied().unwrap_or(0))
    }

    pub(super) fn end_offset(&self, partition: usize) -> Offset {
        Offset(self.end_offsets.get(partition).map_or(0, |end| end.load(Ordering::Relaxed)))
    }

    /// Records the end of one thread's load. `end_offsets` is empty if it does not consume.
    pub(super) fn advance(&self, end_offsets: impl Iterator<Item = Offset>) {
        self.exists.store(true, Ordering::Relaxed);
        for (known, end) in self.end_offsets.iter().zip(end_offsets) {
            known.fetch_max(end.0, Ordering::Relaxed);
        }
    }
}
