//! The complete parameters of one cell (a run of the load with one combination of settings),
//! without defaults.

use std::net::SocketAddr;
use std::time::Duration;

use crate::config::workload::{LingerScope, Partitioner};
use crate::kafka::record::{self, varint};
use crate::kafka::types::{Acks, BrokerId, MonotonicTime};
use crate::load::client::access::Access;
use crate::load::driver::load::{Batching, LoadMode};
use crate::load::driver::payload;
use crate::load::driver::producer_settings::ProducerSettings;
use crate::runtime::measure::clocks::Clocks;

/// What to do with a batch whose produce request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The batch counts as failed, and is not retried.
    Never,
    /// The batch is retried only if the response proves that nothing was appended, so that no
    /// duplicates arise. After any other failure the batch may or may not be in the log.
    IfRefused,
    /// The batch is retried until it is acknowledged, fails with a permanent error, or the cell
    /// ends. Latency still counts from the intended send time. Without idempotence, a lost response
    /// can cause a duplicate; the checker distinguishes these from duplicates that a broker made.
    UntilAcknowledged,
}

/// The parameters of one cell: a measured run of the load, with its topic, producers and consumer.
#[derive(Clone, Debug)]
pub struct CellSpec {
    /// The name of the topic, which the cell creates.
    pub topic: String,
    /// The topic's partition count; at least 1.
    pub partitions: u32,
    /// The topic's replication factor; at least 1.
    pub replication_factor: i16,
    /// The topic's settings, under Kafka's names.
    pub topic_configs: Vec<(String, String)>,
    /// The `retention.bytes` that the topic has if `topic_configs` sets none, as far as it is known.
    pub default_retention_bytes: Option<u64>,
    /// The producer's `acks` setting.
    pub acks: Acks,
    /// How load is offered.
    pub load: LoadMode,
    /// The size of a record's value in bytes, at least 32.
    pub record_bytes: usize,
    /// The size limit of an encoded batch, in bytes. A record that exceeds it alone is sent as a
    /// batch of its own.
    pub batch_bytes: usize,
    /// The time after its oldest record was due at which a batch is sent, unless it fills up
    /// earlier.
    pub linger: Duration,
    /// The most produce requests in flight per connection; at least 1. The closed loop ignores it.
    pub in_flight_max: usize,
    /// The number of producer connections to each broker that leads a partition, at least 1.
    pub connections: usize,
    /// The fraction of each record's body that is filled with zeros, from 0 to 1.
    pub compressible: f64,
    /// The seed of the schedule and the payloads, with which a run can be repeated.
    pub seed: u64,
    /// The length of the load before the measured period. Records that are due in it are not
    /// measured, however late they complete.
    pub warmup: Duration,
    /// The length of the measured period, which follows the warm-up.
    pub duration: Duration,
    /// How long to wait for outstanding responses after the measured period.
    pub drain_timeout: Duration,
    /// Whether a consumer reads the topic during the load.
    pub consume: bool,
    /// Whether to record every send, acknowledgement and fetch in
    /// [`crate::load::driver::outcome::CellOutcome::history`], so that the logs can be checked for
    /// lost records.
    pub keep_history: bool,
    /// What to do with failed batches.
    pub retry: Retry,
    /// Whether the producer is idempotent, so that retries cause no duplicates.
    pub idempotent: bool,
    /// The time after which an unanswered request fails and its connection is closed.
    pub request_timeout: Duration,
    /// How long the topic's creation and its leaders' election may take.
    pub setup_timeout: Duration,
    /// The TLS and SASL settings.
    pub access: Access,
    /// The offsets of the clocks of brokers on other hosts, as far as they are known.
    pub clocks: Clocks,
    /// The fraction of each acknowledgement's latency for which the load generator blocks, in order
    /// to test that a regression is detected. It is normally 0.
    pub injected_slowdown: f64,
    /// The requested number of producer threads; at least 1.
    pub threads: usize,
    /// Whether each producer thread has its own consumer thread.
    pub separate_consumers: bool,
    /// Whether each thread is pinned to one of the caller's CPUs, if there are enough.
    pub pin: bool,
    /// The number of brokers over which the partitions' leaders are spread round-robin, at least 1.
    pub brokers: usize,
    /// The independent producers, and the client id.
    pub producers: ProducerSettings,
    /// How records are assigned to partitions.
    pub partitioner: Partitioner,
    /// Which batches a ready batch is sent with.
    pub linger_scope: LingerScope,
    /// The brokers that are tried one after another if the bootstrap broker cannot be reached.
    pub other_brokers: Vec<SocketAddr>,
    /// The replica lists that are assigned round-robin to a new topic's partitions. If there are
    /// none, the cluster chooses the replicas.
    pub assignment: Vec<Vec<BrokerId>>,
    /// The number of distinct keys; at least 1.
    pub key_count: usize,
    /// The seed from which the producers of `load.producers` draw their keys, if several processes
    /// must use the same keys.
    pub key_seed: Option<u64>,
    /// The latency above which a record counts as late. If it is set, late records are counted for
    /// each leader.
    pub late_limit: Option<Duration>,
    /// Whether the clients back off as Kafka's Java client does before they reconnect or refresh
    /// metadata. Experiments on a dedicated cluster use shorter pauses, since the pauses add to
    /// every outage that they measure.
    pub backs_off: bool,
    /// The number of consumer connections to each broker. Each consumer thread opens at least one,
    /// and at most one per partition.
    pub fetch_connections: usize,
    /// The number of connections that each further subscription opens to each broker.
    pub subscriber_connections: usize,
    /// Whether the producers of `load.producers` may send the same compressed records again in
    /// later batches, to save CPU time.
    pub may_reuse_bodies: bool,
    /// The longest time that a thread may spend on preparing reusable batch bodies. The threads
    /// prepare them in parallel.
    pub preparation_max: Duration,
    /// The scheduled start of the warm-up, if there is one. A cell that is not connected by then
    /// stops and sends nothing.
    pub start_at: Option<MonotonicTime>,
    /// The number of records in the measured period after which a load at maximum throughput ends
    /// before its duration. The requests that are in flight by then are still answered.
    pub measured_records_max: Option<u64>,
}

/// The error for a cell that cannot be run, which names the field, its value, and what is allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} = {value}: must be {allowed}")]
pub struct SpecError {
    /// The field of [`CellSpec`].
    pub field: &'static str,
    /// The rejected value.
    pub value: String,
    /// The allowed values.
    pub allowed: &'static str,
}

/// The bytes that a record needs besides its key, its value, its offset delta and its other varint
/// lengths. They hold the attributes, the timestamp delta (always 0), the key length (below 64) and
/// the header count.
pub(super) const RECORD_FIXED_BYTES: usize = 4;
/// The most bytes that an encoded offset delta takes. That is enough for 2^27 records, more than
/// the largest batch holds.
const OFFSET_DELTA_BYTES_MAX: usize = 4;
/// The largest accepted batch size, in bytes. 1 GiB keeps record counts and sizes within the
/// format's 32 bits.
const BATCH_BYTES_MAX: usize = 1 << 30;

impl CellSpec {
    /// Checks that every field is in its range and that the fields fit together.
    ///
    /// Errors: [`SpecError`] for the first field that is out of range.
    pub fn check(&self) -> Result<(), SpecError> {
        let fault = |field, value: String, allowed| Err(SpecError { field, value, allowed });
        if self.topic.is_empty() {
            return fault("topic", "\"\"".to_owned(), "a name");
        }
        if self.partitions == 0 || i32::try_from(self.partitions).is_err() {
            return fault("partitions", self.partitions.to_string(), "1 or more");
        }
        if self.replication_factor < 1 {
            let value = self.replication_factor.to_string();
            return fault("replication_factor", value, "1 or more");
        }
        if !(payload::HEADER_BYTES..=BATCH_BYTES_MAX).contains(&self.record_bytes) {
            return fault("record_bytes", self.record_bytes.to_string(), "32 to 1073741824");
        }
        if !(1..=BATCH_BYTES_MAX).contains(&self.batch_bytes) {
            return fault("batch_bytes", self.batch_bytes.to_string(), "1 to 1073741824");
        }
        self.check_limits()
    }

    fn check_limits(&self) -> Result<(), SpecError> {
        let fault = |field, value: String, allowed| Err(SpecError { field, value, allowed });
        if self.in_flight_max == 0 {
            return fault("in_flight_max", "0".to_owned(), "1 or more");
        }
        if let LoadMode::ClosedLoop { in_flight: 0 } = self.load {
            return fault("load.in_flight", "0".to_owned(), "1 or more");
        }
        if matches!(self.load, LoadMode::ClosedLoop { .. }) && self.acks == Acks::None {
            return fault(
                "acks",
                "0".to_owned(),
                "1 or all in the closed loop, which waits for responses",
            );
        }
        if self.connections == 0 {
            return fault("connections", "0".to_owned(), "1 or more");
        }
        if !(0.0..=1.0).contains(&self.compressible) {
            return fault("compressible", self.compressible.to_string(), "0 to 1");
        }
        if self.duration.is_zero() {
            return fault("duration", "0".to_owned(), "longer than 0");
        }
        if self.request_timeout.is_zero() {
            return fault("request_timeout", "0".to_owned(), "longer than 0");
        }
        Ok(())
    }

    /// Returns the limits at which a batch closes: the most records that are certain to fit into
    /// `batch_bytes`, and the linger time.
    pub fn batching(&self) -> Batching {
        self.batching_with_key(0)
    }

    /// Returns the most bytes that a record with a key of `key_bytes` takes in a batch.
    pub(super) fn encoded_record_bytes(&self, key_bytes: usize) -> usize {
        let value_bytes = varint::size_of_i64(self.record_bytes as i64) + self.record_bytes;
        let body_bytes = RECORD_FIXED_BYTES + OFFSET_DELTA_BYTES_MAX + key_bytes + value_bytes;
        varint::size_of_i64(body_bytes as i64) + body_bytes
    }

    pub(super) fn batching_with_key(&self, key_bytes: usize) -> Batching {
        let record_bytes = self.encoded_record_bytes(key_bytes);
        let fitting = self.batch_bytes.saturating_sub(record::HEADER_BYTES) / record_bytes;
        let records_max = match self.load {
            LoadMode::ClosedLoop { .. } => 1,
            LoadMode::OpenLoop { .. } | LoadMode::MaxThroughput => fitting.max(1) as u64,
        };
        Batching { records_max, linger: self.linger }
    }

    /// Returns the number of independent producers (`load.producers`), each of which batches like a
    /// separate Kafka client. A closed loop, such as the one that warms up Apache Kafka, has none.
    pub(super) fn independent_producers(&self) -> usize {
        match self.load {
            LoadMode::OpenLoop { .. } | LoadMode::MaxThroughput => self.producers.count as usize,
            LoadMode::ClosedLoop { .. } => 0,
        }
    }

    /// Returns the number of producer threads that would have work. With `load.producers`, each
    /// thread needs at least one of those producers. Otherwise each thread needs a partition and,
    /// in a closed loop, one of the batches in flight.
    pub(super) fn producer_threads(&self) -> usize {
        if let producers @ 1.. = self.independent_producers() {
            return self.threads.min(producers);
        }
        let threads = self.threads.min(self.partitions as usize);
        match self.load {
            LoadMode::ClosedLoop { in_flight } => threads.min(in_flight),
            LoadMode::OpenLoop { .. } | LoadMode::MaxThroughput => threads,
        }
    }
}
