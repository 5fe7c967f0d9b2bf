//! Supplies a producer with new batches. They come from a schedule for each partition or, with
//! `load.producers`, from an accumulator that batches like a Kafka client.

use std::sync::Arc;

use bytes::Bytes;

use super::Sequence;
use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::kafka::wire::FrameEncoder;
use crate::load::driver::accumulator::{Accumulator, Bodies, Encoder};
use crate::load::driver::batcher::Batcher;
use crate::load::driver::load::PartitionLoad;
use crate::load::driver::payload::Payload;
use crate::load::driver::recorder::BatchFacts;
use crate::load::driver::role::Role;
use crate::load::driver::spec::CellSpec;
use crate::runtime::measure::evidence::Reuse;

/// The encoders and the memory that a thread's producers share.
pub(in crate::load::driver) struct Encoders {
    began: MonotonicTime,
    planned: Batcher,
    /// The encoder for the producers that batch like separate Kafka clients (`load.producers`), if
    /// the cell has any.
    pub(super) accumulated: Option<Encoder>,
    pub(super) frames: FrameEncoder,
    pub(super) taken: Vec<(BatchFacts, Bytes)>,
}

impl Encoders {
    pub(in crate::load::driver) fn new(
        spec: &CellSpec,
        role: &Role,
        began: MonotonicTime,
        bodies: Option<Bodies>,
    ) -> Encoders {
        let payload = Payload::new(spec.seed, spec.record_bytes, spec.compressible);
        Encoders {
            began,
            planned: Batcher::new(payload, spec.batch_bytes, began),
            accumulated: role
                .shared
                .recipe
                .as_ref()
                .map(|recipe| Encoder::new(recipe, began, bodies)),
            frames: FrameEncoder::default(),
            taken: Vec::new(),
        }
    }

    pub(in crate::load::driver) fn reuse(&self) -> Reuse {
        self.accumulated.as_ref().map(Encoder::reuse).unwrap_or_default()
    }
}

/// The source of a producer's new batches. All times are nanoseconds after the load began.
#[derive(Debug)]
pub(super) enum Source {
    /// Each partition has its own schedule of records, which was chosen before the load.
    Planned(Vec<PartitionLoad>),
    Accumulated(Box<Accumulator>),
}

impl Source {
    /// Creates the source of the cell's producer `number`.
    pub(super) fn new(spec: &CellSpec, role: &Role, number: usize) -> Source {
        let end_ns = u64::try_from((spec.warmup + spec.duration).as_nanos()).unwrap_or(u64::MAX);
        let load = |partition: u32| {
            let end_ns = if role.owns(partition as usize) { end_ns } else { 0 };
            role.shared.partitioning.load(spec, partition, end_ns)
        };
        match &role.shared.recipe {
            _ if !role.produces => Source::Planned(Vec::new()),
            None => Source::Planned((0..spec.partitions).map(load).collect()),
            Some(recipe) => {
                Source::Accumulated(Box::new(Accumulator::new(Arc::clone(recipe), number, end_ns)))
            }
        }
    }

    /// Returns whether `partition` is in the producer's group of partitions.
    #[inline]
    pub(super) fn writes_to(&self, partition: usize) -> bool {
        match self {
            Source::Planned(_) => true,
            Source::Accumulated(accumulator) => accumulator.partitions.contains(&partition),
        }
    }

    /// Returns the time at which the next batch of `partition` is ready.
    #[inline]
    pub(super) fn ready_ns(&self, partition: usize, now_ns: u64) -> Option<u64> {
        match self {
            Source::Planned(loads) => loads[partition].closes_ns(now_ns),
            Source::Accumulated(accumulator) if self.writes_to(partition) => {
                accumulator.ready_ns(partition - accumulator.partitions.start)
            }
            Source::Accumulated(_) => None,
        }
    }

    /// Encodes the next batch of `partition` if its records are due, even if it is still lingering.
    pub(super) fn take(
        &mut self,
        encoders: &mut Encoders,
        partition: usize,
        sequence: Option<&mut Sequence>,
        now: MonotonicTime,
    ) -> Option<(BatchFacts, Bytes)> {
        let id = PartitionId(partition as i32);
        match self {
            Source::Planned(loads) => {
                encoders.planned.drain(id, &mut loads[partition], sequence, now)
            }
            Source::Accumulated(accumulator) => {
                let own = partition - accumulator.partitions.start;
                let records = accumulator.take(own, now.0.checked_sub(encoders.began.0)?)?;
                let (facts, batch) =
                    encoders.accumulated.as_mut()?.encode(id, &records, sequence, now)?;
                accumulator.unanswered.add(facts.first_sequence, records);
                Some((facts, batch))
            }
        }
    }

    /// Drops the records of a batch that will not be sent again.
    pub(super) fn release(&mut self, batch: &BatchFacts) {
        if let Source::Accumulated(accumulator) = self {
            accumulator.unanswered.release(batch.first_sequence);
        }
    }

    /// Takes a partition whose next batch may now be ready earlier than it was scheduled for.
    pub(super) fn pop_changed(&mut self) -> Option<usize> {
        match self {
            Source::Planned(_) => None,
            Source::Accumulated(accumulator) => {
                Some(accumulator.partitions.start + accumulator.changed.pop()?)
            }
        }
    }

    pub(super) fn extend_to(&mut self, end_ns: u64) {
        match self {
            Source::Planned(loads) => loads.iter_mut().for_each(|load| load.extend_to(end_ns)),
            Source::Accumulated(accumulator) => accumulator.extend_to(end_ns),
        }
    }

    pub(super) fn is_done(&self, now_ns: u64) -> bool {
        match self {
            Source::Planned(loads) => loads.iter().all(|load| load.closes_ns(now_ns).is_none()),
            Source::Accumulated(accumulator) => accumulator.is_done(),
        }
    }

    /// Returns the number of records that were due at or after `from_ns` and were never taken.
    pub(super) fn drain_untaken(&mut self, from_ns: u64) -> u64 {
        match self {
            Source::Planned(loads) => {
                loads.iter_mut().map(|load| load.drain_untaken(from_ns)).sum()
            }
            Source::Accumulated(accumulator) => accumulator.drain_untaken(from_ns),
        }
    }
}
