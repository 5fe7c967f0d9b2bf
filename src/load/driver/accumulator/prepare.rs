//! Compresses a thread's [`Bodies`] before its load begins.
//!
//! One of the thread's producers is simulated in virtual time, so that batch shapes occur as often
//! as they will under load. At first its batches are made to wait as if responses were slow, which
//! yields the fuller batches that follow a stall. Compressing those during the load would lengthen
//! the stall.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Accumulator, Bodies, Encoder, Recipe};
use crate::config::workload::Client;
use crate::kafka::types::{MonotonicTime, PartitionId};
use crate::load::driver::role::Role;

/// The shortest time for which a ready batch waits in the simulation that prepares compressed
/// bodies, in nanoseconds. Waits are drawn log-uniformly between this and the `wait_ns_max` of the
/// current entry of `PARTS`.
const WAIT_NS_MIN: f64 = 1e4;
/// Each phase of the preparation (an entry of `PARTS`) compresses at most the number of records
/// that the thread will send under load, divided by this.
const LENGTH_DIVISOR: f64 = 4.0;

struct Part {
    wait_ns_max: f64,
    /// The compressed bytes after which this part of the preparation ends, as a multiple of the
    /// bytes that must be sent between two uses of a body.
    distances: usize,
    /// The fraction of the preparation's time limit, or of the memory for compressed bodies, at
    /// whose use this phase of the preparation ends at the latest.
    budget_fraction_max: f64,
}

const PARTS: [Part; 3] = [
    Part { wait_ns_max: 2e8, distances: 2, budget_fraction_max: 0.25 },
    Part { wait_ns_max: 1e7, distances: 2, budget_fraction_max: 0.45 },
    Part { wait_ns_max: 5e5, distances: 4, budget_fraction_max: 0.85 },
];

/// Compresses, ahead of a load that lasts for `length`, the batch bodies that the thread in `role`
/// will send repeatedly. Returns `None` if that thread does not reuse bodies.
pub(in crate::load::driver) fn prepare(role: &Role, length: Duration) -> Option<Bodies> {
    let recipe =
        role.shared.recipe.as_ref().filter(|recipe| recipe.reuses_bodies && role.produces)?;
    let began = Instant::now();
    let mut bodies = Bodies::new(recipe, role.ranks);
    let memory_bytes = bodies.free_bytes as f64;
    let records = recipe.pace?.0.records_per_s() * length.as_secs_f64() / role.ranks as f64;
    let mut encoder = Encoder::new(recipe, MonotonicTime::ZERO, None);
    for (number, part) in PARTS.iter().enumerate() {
        let mut producer = VirtualProducer::new(recipe, role, number);
        let (mut records_done, mut bytes_done) = (0, 0);
        while (records_done as f64) < records / LENGTH_DIVISOR
            && bytes_done < part.distances * bodies.distance_bytes()
            && bodies.free_bytes as f64 > (1.0 - part.budget_fraction_max) * memory_bytes
            && began.elapsed() < recipe.preparation_max.mul_f64(part.budget_fraction_max)
            && let Some(partition) = producer.next_partition(part, &encoder)
        {
            if let Some(records) = producer.accumulator.take(partition, producer.now_ns) {
                records_done += records.len();
                bytes_done += encoder.prepare(PartitionId(partition as i32), &records, &mut bodies);
            }
        }
    }
    bodies.mark_unsent();
    Some(bodies)
}

struct VirtualProducer {
    accumulator: Accumulator,
    now_ns: u64,
    /// The distance between the indexes of partitions whose batches travel in the same request. A
    /// ready batch takes the open batches of those partitions with it.
    stride: usize,
    /// The partitions whose batches have yet to be taken for the current request.
    request: Vec<usize>,
}

impl VirtualProducer {
    fn new(recipe: &Arc<Recipe>, role: &Role, part: usize) -> VirtualProducer {
        let mut accumulator = Accumulator::new(Arc::clone(recipe), role.rank, u64::MAX);
        // Reseed the simulated producer, so that it draws different samples than any producer of
        // the real load.
        accumulator.random = ChaCha8Rng::seed_from_u64(accumulator.random.random());
        accumulator.random.set_stream(part as u64);
        let stride = match recipe.client {
            Client::Java => role.brokers,
            Client::Librdkafka => recipe.partitions,
        };
        VirtualProducer { accumulator, now_ns: 0, stride, request: Vec::new() }
    }

    /// Advances the virtual time to the next batch that would be sent, and returns that batch's
    /// partition.
    fn next_partition(&mut self, part: &Part, encoder: &Encoder) -> Option<usize> {
        let accumulator = &mut self.accumulator;
        if self.request.is_empty() {
            accumulator.fill(self.now_ns, 0, encoder);
            let &(ready_ns, first) = accumulator.heads.first()?;
            if ready_ns > self.now_ns {
                let factor = (part.wait_ns_max / WAIT_NS_MIN).powf(accumulator.random.random());
                self.now_ns = ready_ns.saturating_add((factor * WAIT_NS_MIN) as u64);
                accumulator.fill(self.now_ns, 0, encoder);
            }
            accumulator.changed.clear();
            let open = accumulator.heads.iter().map(|(_, partition)| *partition);
            self.request
                .extend(open.filter(|partition| partition % self.stride == first % self.stride));
        }
        self.request.pop()
    }
}
