//! Lets several cells (runs of the load) write to the same topic one after another, so that only
//! the first has to create it.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use crate::kafka::types::Offset;
use crate::kafka::types::striping::Stripe;
use crate::load::driver::metadata::View;

/// Whether a topic exists and where its partitions end, which one run of the load (a cell) passes
/// to the next on that topic.
#[derive(Debug, Default)]
pub(crate) struct StandingTopic {
    exists: AtomicBool,
    /// The offset in each partition at which the consumers of the next cell start.
    end_offsets: Vec<AtomicI64>,
    /// Each partition's end offset before the first cell. The list is empty if the topic did not
    /// exist then.
    first_offsets: Vec<i64>,
    /// The partitions that this process consumes. It writes to all partitions, and under `--share`
    /// the other load generators consume the remaining ones.
    pub(super) read_partitions: Stripe,
}

impl StandingTopic {
    pub(crate) fn new(partitions: u32) -> StandingTopic {
        let end_offsets = (0..partitions).map(|_| AtomicI64::new(0)).collect();
        StandingTopic { end_offsets, ..StandingTopic::default() }
    }

    /// Creates the state of an existing topic whose partitions end at `offsets`.
    pub(crate) fn ending_at(offsets: &[i64], read_partitions: Stripe) -> StandingTopic {
        let end_offsets = offsets.iter().copied().map(AtomicI64::new).collect();
        StandingTopic {
            exists: AtomicBool::new(true),
            end_offsets,
            first_offsets: offsets.to_vec(),
            read_partitions,
        }
    }

    /// Removes from `view` the leaders of the partitions that other processes consume.
    pub(super) fn restrict(&self, view: &mut View) {
        for (partition, leader) in view.leaders.iter_mut().enumerate() {
            *leader = leader.filter(|_| self.read_partitions.contains(partition));
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    /// Returns whether the topic existed before this run, and so may hold other producers' records.
    pub(super) fn is_shared(&self) -> bool {
        !self.first_offsets.is_empty()
    }

    /// Returns the offset at which `partition` ended before the first cell. No consumer reads below
    /// it, even after a truncation.
    pub(super) fn first_offset(&self, partition: usize) -> Offset {
        Offset(self.first_offsets.get(partition).copied().unwrap_or(0))
    }

    pub(super) fn end_offset(&self, partition: usize) -> Offset {
        Offset(self.end_offsets.get(partition).map_or(0, |end| end.load(Ordering::Relaxed)))
    }

    /// Records the offset at which each partition ended when one thread finished its load.
    /// `end_offsets` is empty if that thread does not consume.
    pub(super) fn advance(&self, end_offsets: impl Iterator<Item = Offset>) {
        self.exists.store(true, Ordering::Relaxed);
        for (known, end) in self.end_offsets.iter().zip(end_offsets) {
            known.fetch_max(end.0, Ordering::Relaxed);
        }
    }
}
