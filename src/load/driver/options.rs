//! The load generator's options that are not part of a cell's specification, such as its threads,
//! its partitioner and its safety limits.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use crate::config::workload::{ConsumerThread, LingerScope, Load, Partitioner};
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::load::client::gauges::LoadGauges;
use crate::load::client::write_limit::WriteLimit;
use crate::load::driver::load::LoadMode;
use crate::load::driver::producer_settings::ProducerSettings;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::tap::Tap;

/// The options that complement a [`CellSpec`]. The default is one thread, and round-robin
/// partitioning without keys.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// The requested number of producer threads; at least 1.
    pub(crate) threads: usize,
    /// Whether each producer thread has its own consumer thread.
    pub(crate) separate_consumers: bool,
    /// Whether each thread is pinned to one of the caller's CPUs, if there are enough.
    pub(crate) pin: bool,
    /// The number of brokers over which the partitions' leaders are spread round-robin, at least 1.
    pub(crate) brokers: usize,
    pub(crate) producers: ProducerSettings,
    pub(crate) partitioner: Partitioner,
    pub(crate) linger_scope: LingerScope,
    /// The brokers that are tried one after another if the bootstrap broker cannot be reached.
    pub(crate) other_brokers: Vec<SocketAddr>,
    /// The replica lists that are assigned round-robin to a new topic's partitions. If there are
    /// none, the cluster chooses the replicas.
    pub(crate) assignment: Vec<Vec<BrokerId>>,
    /// The number of distinct keys; at least 1.
    pub(crate) key_count: usize,
    /// The seed from which the producers of `load.producers` draw their keys, if several processes
    /// must use the same keys.
    pub(crate) key_seed: Option<u64>,
    /// The length of the warm-up in nanoseconds, which applies if it is longer than
    /// `CellSpec::warmup`. Raising it while the load runs drops the measurements so far, and the
    /// load continues. The new warm-up must end in the future.
    pub(crate) warmup_ns: Arc<AtomicU64>,
    pub(crate) tap: Arc<Tap>,
    pub(crate) topic: Arc<StandingTopic>,
    /// The latency above which a record counts as late. If it is set, late records are counted for
    /// each leader.
    pub(crate) late_limit: Option<Duration>,
    /// A limit on the bytes sent. When the producers reach it, the cell ends as interrupted.
    pub(crate) write_limit: Option<Arc<WriteLimit>>,
    pub(crate) gauges: Option<Arc<LoadGauges>>,
    /// Whether the clients back off as Kafka's Java client does before they reconnect or refresh
    /// metadata. Experiments on a dedicated cluster use shorter pauses, since the pauses add to
    /// every outage that they measure.
    pub(crate) backs_off: bool,
    /// The number of consumer connections to each broker. Each consumer thread opens at least one,
    /// and at most one per partition.
    pub(crate) fetch_connections: usize,
    /// Whether the producers of `load.producers` may send the same compressed records again in
    /// later batches, to save CPU time.
    pub(crate) may_reuse_bodies: bool,
    /// The longest time that a thread may spend on preparing reusable batch bodies. The threads
    /// prepare them in parallel.
    pub(crate) preparation_max: Duration,
    /// The scheduled start of the warm-up, if there is one. A cell that is not connected by then
    /// stops and sends nothing.
    pub(crate) start_at: Option<MonotonicTime>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            threads: 1,
            separate_consumers: false,
            pin: false,
            brokers: 1,
            producers: ProducerSettings::default(),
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
    /// Returns the options for `load`. `free_cpus` is the number of CPUs that the cluster leaves
    /// free.
    pub(crate) fn new(load: &Load, free_cpus: usize, pin: bool) -> Options {
        Options {
            threads: load.threads,
            separate_consumers: match load.consumer_thread {
                ConsumerThread::Auto => free_cpus >= 2 * load.threads,
                ConsumerThread::Shared => false,
                ConsumerThread::Separate => true,
            },
            pin,
            producers: ProducerSettings::of(load),
            partitioner: load.partitioner,
            linger_scope: load.linger_scope,
            key_count: load.key_count,
            ..Options::default()
        }
    }

    /// Returns the number of independent producers (`load.producers`), each of which batches like a
    /// separate Kafka client. A load that is not open-loop, such as the one that warms up Apache
    /// Kafka, has none.
    pub(super) fn producers(&self, spec: &CellSpec) -> usize {
        if matches!(spec.load, LoadMode::OpenLoop { .. }) {
            self.producers.count as usize
        } else {
            0
        }
    }

    /// Returns the number of producer threads that would have work. With `load.producers`, each
    /// thread needs at least one of those producers. Otherwise each thread needs a partition and,
    /// in a closed loop, one of the batches in flight.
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
