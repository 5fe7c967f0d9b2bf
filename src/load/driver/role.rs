//! Divides the work of a cell (one run of the load) among the load generator's threads, and lets
//! them start the load together.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::kafka::types::striping::{Stripe, thread_of};
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::write_limit::WriteLimit;
use crate::load::driver::CLIENT_ID;
use crate::load::driver::accumulator::Recipe;
use crate::load::driver::backpressure::Backpressure;
use crate::load::driver::controls::Controls;
use crate::load::driver::metadata::View;
use crate::load::driver::partitioner::Partitioning;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::tap::Tap;
use crate::load::driver::trackers::Handover;

/// The pause between the last connection and the start of the load, so that the cluster settles and
/// all threads learn the start time.
const BEGIN_PAUSE: Duration = Duration::from_millis(5);

/// The state that all threads of a cell share. The hot path writes to it at most once per batch.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) partitioning: Partitioning,
    /// The settings of the producers that batch like separate Kafka clients (`load.producers`), if
    /// the cell has any.
    pub(super) recipe: Option<Arc<Recipe>>,
    pub(super) backpressure: Option<Arc<Backpressure>>,
    pub(super) client_id: String,
    /// The queues through which producer threads announce their batches, one for each consumer
    /// thread. The list is empty if each thread consumes only what it produced itself.
    pub(super) handovers: Vec<Handover>,
    pub(super) other_brokers: Vec<SocketAddr>,
    pub(super) assignment: Vec<Vec<BrokerId>>,
    /// Whether the topic exists and is ready. The first thread creates it, and the others wait for
    /// this flag.
    pub(super) has_topic: AtomicBool,
    /// Whether a thread has failed, which makes the others stop.
    pub(super) has_failed: AtomicBool,
    /// Whether a thread has sent its part of `CellSpec::measured_records_max`, which ends the load
    /// on all threads.
    pub(super) has_sent_enough: AtomicBool,
    /// The common start time of all threads' schedules.
    pub(super) began: OnceLock<MonotonicTime>,
    pub(super) tap: Arc<Tap>,
    pub(super) topic: Arc<StandingTopic>,
    pub(super) late_limit: Option<Duration>,
    pub(super) write_limit: Option<Arc<WriteLimit>>,
    pub(super) gauges: Option<Arc<LoadGauges>>,
    pub(super) backs_off: bool,
    pub(super) fetch_connections: usize,
    pub(super) start_at: Option<MonotonicTime>,
    warmup_ns: Arc<AtomicU64>,
    connecting: AtomicUsize,
}

impl Shared {
    /// Returns the length of the warm-up: that of `spec`, or longer if it was extended through
    /// `warmup_ns` of the cell's controls.
    pub(super) fn warmup(&self, spec: &CellSpec) -> Duration {
        spec.warmup.max(Duration::from_nanos(self.warmup_ns.load(Ordering::Relaxed)))
    }

    /// Reports that the calling thread's connections are up. Each thread calls this once, and the
    /// last call sets the load's start time.
    pub(super) fn connected(&self, now: MonotonicTime) {
        let earliest = now.plus(BEGIN_PAUSE);
        let start = self.start_at.unwrap_or(earliest);
        let connecting = self.connecting.fetch_sub(1, Ordering::AcqRel);
        assert!(connecting > 0, "each thread reports its connections once");
        if connecting == 1 && earliest <= start {
            self.began.get_or_init(|| start);
        }
    }
}

/// The work of one load generator thread. It is number `rank` among the `ranks` producer threads,
/// or among as many separate consumer threads.
///
/// Each thread serves an equal part of every broker's partitions. The producers of `load.producers`
/// write to all partitions, so their threads divide the producers among themselves instead.
#[derive(Clone, Debug)]
pub(super) struct Role {
    pub(super) rank: usize,
    pub(super) ranks: usize,
    pub(super) brokers: usize,
    pub(super) produces: bool,
    pub(super) consumes: bool,

    pub(super) shared: Arc<Shared>,
}

impl Role {
    /// Returns the role of each thread, producers first. `spec` must be valid.
    pub(super) fn all(spec: &CellSpec, controls: &Controls) -> Vec<Role> {
        let ranks = spec.producer_threads();
        let is_split = spec.consume && spec.separate_consumers;
        let recipe = Recipe::new(spec, controls).map(Arc::new);
        let writers = if recipe.is_some() { ranks } else { 1 };
        let readers = if is_split || (spec.consume && writers > 1) { ranks } else { 0 };
        let client_id = &spec.producers.client_id;
        let backpressure = Backpressure::new(spec, controls)
            .map(|new| Arc::clone(controls.tap.backpressure.get_or_init(|| Arc::new(new))));
        let shared = Arc::new(Shared {
            recipe,
            backpressure,
            client_id: if client_id.is_empty() { CLIENT_ID } else { client_id }.to_owned(),
            handovers: (0..readers).map(|_| Handover::new(writers)).collect(),
            partitioning: Partitioning::new(spec),
            other_brokers: spec.other_brokers.clone(),
            assignment: spec.assignment.clone(),
            late_limit: spec.late_limit,
            write_limit: controls.write_limit.clone(),
            gauges: controls.gauges.clone(),
            backs_off: spec.backs_off,
            start_at: spec.start_at,
            fetch_connections: spec.fetch_connections.div_ceil(ranks),
            has_topic: AtomicBool::new(controls.topic.exists()),
            topic: Arc::clone(&controls.topic),
            has_failed: AtomicBool::new(false),
            has_sent_enough: AtomicBool::new(false),
            began: OnceLock::new(),
            tap: Arc::clone(&controls.tap),
            warmup_ns: Arc::clone(&controls.warmup_ns),
            connecting: AtomicUsize::new(if is_split { 2 * ranks } else { ranks }),
        });
        let producer = |rank| Role {
            rank,
            ranks,
            brokers: spec.brokers,
            produces: true,
            consumes: spec.consume && !is_split,
            shared: Arc::clone(&shared),
        };
        let mut roles: Vec<Role> = (0..ranks).map(producer).collect();
        if is_split {
            let consumer = |role| Role { produces: false, consumes: true, ..role };
            let producers = roles.clone();
            roles.extend(producers.into_iter().map(consumer));
        }
        roles
    }

    pub(super) fn creates_topic(&self) -> bool {
        self.produces && self.rank == 0 && !self.shared.topic.exists()
    }

    pub(super) fn owns(&self, partition: usize) -> bool {
        self.rank_of(partition) == self.rank
    }

    pub(super) fn rank_of(&self, partition: usize) -> usize {
        thread_of(partition / self.shared.topic.read_partitions.count, self.ranks, self.brokers)
    }

    /// Returns the numbers of the producers that this thread runs. Producers are numbered across
    /// all threads.
    pub(super) fn producers(&self) -> impl ExactSizeIterator<Item = usize> {
        let count = match &self.shared.recipe {
            Some(recipe) if self.produces => recipe.producers,
            _ => self.ranks,
        };
        (self.rank..count).step_by(self.ranks)
    }

    /// Returns this thread's part of `total`, which is divided as evenly as possible among the
    /// `ranks` threads.
    pub(super) fn part_of(&self, total: usize) -> usize {
        Stripe { index: self.rank, count: self.ranks }.part_of(total)
    }

    /// Removes the leaders of other threads' partitions from `view`, so that this thread neither
    /// produces to them nor fetches them.
    pub(super) fn restrict(&self, view: &mut View) {
        for (partition, leader) in view.leaders.iter_mut().enumerate() {
            *leader = leader.filter(|_| self.owns(partition));
        }
    }

    pub(super) fn thread_name(&self) -> String {
        format!("{}-{}", if self.produces { "producer" } else { "consumer" }, self.rank)
    }
}
