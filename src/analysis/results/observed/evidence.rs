//! The raw facts about one repeat, from which ackmark checks that it ran with the requested
//! settings.

use std::collections::BTreeMap;

use crate::kafka::types::SystemKind;
use crate::runtime::measure::delay::Holds;
use crate::runtime::measure::evidence::LoadEvidence;

#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    /// The system that ran. Any cluster that is not ackmark's counts as Kafka.
    pub(crate) system: SystemKind,
    pub(crate) load: LoadEvidence,
    /// The mean number of CPUs that the load generator's process kept busy.
    pub(crate) driver_cpus: Option<f64>,
    /// Each broker's status after the load. The list is empty if any broker did not report one.
    pub(crate) brokers: Vec<BTreeMap<String, String>>,
    /// The brokers' use of the object store; `None` if `brokers` is empty.
    pub(crate) store: Option<StoreEvidence>,
    /// The topic after the load, or why it could not be described.
    pub(crate) topic: Result<TopicEvidence, String>,
    /// The topic's effective settings, or why they could not be read.
    pub(crate) topic_configs: Result<BTreeMap<String, String>, String>,
    /// The processes' CPU affinities; `None` unless this run started the nodes.
    pub(crate) placement: Option<PlacementEvidence>,
    /// How long each process delayed frames to emulate round trips; `None` if the network is real.
    pub(crate) holds: Option<Vec<(String, Holds)>>,
}

/// The number of round trips between zones that an acknowledgement waits for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Crossings {
    /// The number of round trips under `acks=1`.
    pub(crate) leader: u32,
    /// The number of round trips under `acks=all`.
    pub(crate) all: u32,
}

/// The use of the object store by all brokers during the repeat.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreEvidence {
    pub(crate) failures: u64,
    pub(crate) last_error: Option<String>,
    /// The bytes of record batches that followers fetched from their leaders instead of from the
    /// store.
    pub(crate) fallback_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicEvidence {
    pub(crate) partitions: usize,
    /// The smallest number of replicas of any partition.
    pub(crate) replicas: usize,
    /// The smallest ISR size of any partition.
    pub(crate) in_sync: usize,
    /// The median over the partitions of how many round trips between zones an acknowledgement
    /// waits for, taken after the load.
    pub(crate) crossings: Crossings,
}

/// CPU affinities as the kernel reports them.
#[derive(Clone, Debug)]
pub(crate) struct PlacementEvidence {
    /// The CPUs of each process. All controllers share one entry.
    pub(crate) cpus: BTreeMap<String, Vec<usize>>,
    /// Whether any two of the processes may run on the same physical core.
    pub(crate) shares_cores: bool,
    /// The number of physical cores that the processes may run on, taken together.
    pub(crate) cores: usize,
    pub(crate) cores_needed: usize,
}
