//! The raw facts of one repeat that observations are made from.

use std::collections::BTreeMap;

use crate::kafka::types::SystemKind;
use crate::runtime::measure::delay::Holds;
use crate::runtime::measure::evidence::LoadEvidence;

#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    /// Any cluster that is not this program's counts as Kafka.
    pub(crate) system: SystemKind,
    pub(crate) load: LoadEvidence,
    /// CPUs that the driver's process kept busy.
    pub(crate) driver_cpus: Option<f64>,
    /// Each broker's status after the load; empty if one gave none.
    pub(crate) brokers: Vec<BTreeMap<String, String>>,
    /// `None` where `brokers` is empty.
    pub(crate) store: Option<StoreEvidence>,
    /// The topic after the load, or why it could not be described.
    pub(crate) topic: Result<TopicEvidence, String>,
    /// The topic's effective settings, or why they could not be read.
    pub(crate) topic_configs: Result<BTreeMap<String, String>, String>,
    /// `None` unless the nodes were started by this run.
    pub(crate) placement: Option<PlacementEvidence>,
    /// How long each process held frames; `None` where the network is real.
    pub(crate) holds: Option<Vec<(String, Holds)>>,
}

/// The round trips between zones that an acknowledgement waits for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Crossings {
    /// Under `acks=1`.
    pub(crate) leader: u32,
    /// Under `acks=all`.
    pub(crate) all: u32,
}

/// The use of the object store by all brokers during the repeat.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreEvidence {
    pub(crate) failures: u64,
    pub(crate) last_error: Option<String>,
    /// Bytes of record batches that followers fetched from their leaders.
    pub(crate) fallback_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicEvidence {
    pub(crate) partitions: usize,
    /// Fewest replicas of a partition.
    pub(crate) replicas: usize,
    /// Smallest ISR of a partition.
    pub(crate) in_sync: usize,
    /// The zone crossings of the median partition, after the load.
    pub(crate) crossings: Crossings,
}

/// CPU affinities as the kernel reports them.
#[derive(Clone, Debug)]
pub(crate) struct PlacementEvidence {
    /// The CPUs of each process. All controllers share one entry.
    pub(crate) cpus: BTreeMap<String, Vec<usize>>,
    /// Whether two of them may run on one physical core.
    pub(crate) shares_cores: bool,
    /// Physical cores that all of them may run on.
    pub(crate) cores: usize,
    pub(crate) cores_needed: usize,
}
