//! How a cell's load is spread over threads and partitions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use crate::config::workload::{ConsumerThread, LaterLoad, LingerScope, Load, Partitioner};
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::write_limit::WriteLimit;
use crate::load::driver::load::LoadMode;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::tap::Tap;

/// Complements a [`CellSpec`]. The default is one thread and keyless round-robin.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// The requested number of producer threads; at least 1.
    pub(crate) threads: usize,
    /// Whether each producer thread has its own consumer thread.
    pub(crate) separate_consumers: bool,
    /// Whether each thread gets one of the caller's CPUs, if there are enough.
    pub(crate) pin: bool,
    /// How many brokers take turns at leading the partitions; at least 1.
    pub(crate) brokers: usize,
    pub(crate) later: LaterLoad,
    pub(crate) partitioner: Partitioner,
    pub(crate) linger_scope: LingerScope,
    /// Tried in turn if the bootstrap broker cannot be reached.
    pub(crate) other_brokers: Vec<SocketAddr>,
    /// The replica lists that a new topic's partitions take in turn. If empty, the cluster chooses.
    pub(crate) assignment: Vec<Vec<BrokerId>>,
    /// The number of distinct keys; at least 1.
    pub(crate) key_count: usize,
    /// If set, independent producers draw their keys from this seed, which other processes have too.
    pub(crate) key_seed: Option<u64>,
    /// Raising this while the cell runs extends the warm-up: measurements so far are dropped and
    /// the load continues. The new warm-up must end in the future.
    pub(crate) warmup_ns: Arc<AtomicU64>,
    pub(crate) tap: Arc<Tap>,
    pub(crate) topic: Arc<StandingTopic>,
    /// If set, the records that take longer are counted for each leader.
    pub(crate) late_limit: Option<Duration>,
    /// If set, the cell ends as interrupted once its producers reach it.
    pub(crate) write_limit: Option<Arc<WriteLimit>>,
    pub(crate) gauges: Option<Arc<LoadGauges>>,
    /// Whether it reconnects and asks for metadata at Java's pace. Experiments on a cluster of their own
    /// are faster, since the pauses add to every outage that they measure.
    pub(crate) backs_off: bool,
    /// The consumers' connections to each broker. Each thread has at least one, and at most one for each
    /// partition.
    pub(crate) fetch_connections: usize,
    /// Whether independent producers may send a body of compressed samples more than once.
    pub(crate) may_reuse_bodies: bool,
    /// The threads prepare those bodies side by side, each for so long at most.
    pub(crate) preparation_max: Duration,
    /// If set, the warm-up begins then. A cell that is not connected by then stops and sends nothing.
    pub(crate) start_at: Option<MonotonicTime>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            threads: 1,
            separate_consumers: false,
            pin: false,
            brokers: 1,
            later: LaterLoad::plain(),
            partitioner: Partitioner::RoundRobin,
            linger_scope: LingerScope::Broker,
            other_brokers: Vec::new(),
            assignment: Vec::new(),
            key_count: 1,
            key_seed: None,
            topic: Arc::default(),
            tap: Arc::default(),
            warmup_ns: Arc::default(),
            late_limit: None,
            write_limit: None,
            gauges: None,
            backs_off: false,
            fetch_connections: 1,
            may_reuse_bodies: false,
            preparation_max: Duration::from_millis(1_500),
            start_at: None,
        }
    }
}

impl Options {
    /// The options for `load`, given the number of CPUs that the cluster leaves free.
    pub(crate) fn new(load: &Load, free_cpus: usize, pin: bool) -> Options {
        Options {
            threads: load.threads,
            separate_consumers: match load.consumer_thread {
                ConsumerThread::Auto => free_cpus >= 2 * load.threads,
                ConsumerThread::Shared => false,
                ConsumerThread::Separate => true,
            },
            pin,
            partitioner: load.partitioner,
            linger_scope: load.linger_scope,
            key_count: load.key_count,
            ..Options::default()
        }
    }

    /// The number of independent producers. A load without a schedule, such as Kafka's warm-up, has none.
    pub(super) fn producers(&self, spec: &CellSpec) -> usize {
        if matches!(spec.load, LoadMode::OpenLoop { .. }) {
            self.later.producers as usize
        } else {
            0
        }
    }

    /// Producer threads that have work: each needs an independent producer, or else a partition and in a
    /// closed loop a request.
    pub(super) fn producer_threads(&self, spec: &CellSpec) -> usize {
        if let producers @ 1.. = self.producers(spec) {
            return self.threads.min(producers);
        }
        let threads = self.threads.min(spec.partitions as usize);
        match spec.load {
            LoadMode::ClosedLoop { in_flight } => threads.min(in_flight),
            LoadMode::OpenLoop { .. } | LoadMode::MaxThroughput => threads,
        }
    }
}
