//! The `[load]` and `[flush]` tables, and the types that say when records are sent.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::backlog::Pace;
use super::producers::{Client, Codec, JAVA_SEND_BUFFER_BYTES, PRODUCERS_MAX, STICKY_MS_MAX};
use super::samples::Samples;
use crate::config::keys::table::{key, keys};
use crate::config::keys::units::Scalar;
use crate::config::keys::values::{
    Flag, Ratio, Values, bytes, choice, count, time, time_above_zero, time_up_to, words,
};
use crate::kafka::types::Flush;

/// The longest measured time. It is one day, so that sums of times stay far from overflow.
const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);

/// The upper bound of an otherwise unbounded count: TOML's largest integer.
const UNBOUNDED: u64 = i64::MAX as u64;
/// The upper bound of `load.consumers`.
pub(crate) const CONSUMERS_MAX: u64 = 1_024;

keys! {
    /// The load that the load generator puts on the cluster.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Load in "load" {
        /// How long the load runs before measuring starts. It must not exceed duration, unless
        /// cluster.retention_bytes is set.
        warmup: Duration = key(Duration::from_millis(500), time());
        /// The window length for warming up Apache Kafka's JVMs. The load runs in such windows
        /// until the p50 latency of three in a row agrees within 10 % and the JIT compilers are
        /// idle. It defaults to 5s with Kafka.
        level_window: Duration = key(Duration::ZERO, time());
        /// The measured time of each cell in each repeat. With steady, a cell runs until five
        /// consecutive rounds of steady_round show a steady state.
        duration: Duration = key(Duration::from_secs(5), Length);
        /// The duration of each trial load in the search for the highest sustained rate.
        // The default is 2 s: in that time, an overload of 3 % leaves the cluster 60 ms behind,
        // which can be told from a slow sync.
        saturation_probe: Duration = key(Duration::from_secs(2), time_above_zero());
        /// The number of times that the matrix is run. Repeats are interleaved: every cell runs
        /// once before any runs again.
        repeats: usize = key(2, count(1..=1000));
        /// The seed of the random payloads and arrival times.
        seed: u64 = key(1, count(0..=UNBOUNDED));
        /// The number of producer connections from each load generator thread to each leader.
        connections: usize = key(1, count(1..=1024));
        /// The most unanswered produce requests per connection
        /// (max.in.flight.requests.per.connection). It defaults to 5 under `ackmark drive`, and if
        /// matrix.system includes kafka.
        // The default is 256, because with Kafka's 5 the limit would hold records back, and turn an
        // open loop into a closed one.
        in_flight_max: usize = key(256, count(1..=65_536));
        /// The size of the largest record batch that a producer builds (batch.size); at most
        /// cluster.message_bytes_max.
        batch_bytes: usize = key(16_384, bytes(128..=64 << 20));
        /// The longest time that a batch waits for more records before it is sent (linger.ms).
        // The default is zero, to keep the client's own wait out of the latency.
        linger: Duration = key(Duration::ZERO, time());
        /// With broker, a batch that is ready takes the other partitions' batches for the same
        /// broker along, as in Kafka's producer. With partition, each batch waits for its own
        /// linger.
        linger_scope: LingerScope = key(LingerScope::Broker, choice(&LingerScope::ALL));
        /// The fraction of each payload that compression can remove.
        // The default is zero, so that no layer can shrink the writes (spec/measurement.md M35).
        compressibility: f64 = key(0.0, Ratio);
        /// Which failed batches are sent again: none (never), only those known not to be appended
        /// (if-refused), or all (until-acknowledged). It defaults to if-refused with faults, and to
        /// until-acknowledged with idempotence.
        retry: Retry = key(Retry::Never, choice(&Retry::ALL));
        /// Whether producers are idempotent, so that a retried batch is appended only once
        /// (enable.idempotence).
        idempotent: bool = key(false, Flag);
        /// How long a producer waits for the response to a request (request.timeout.ms).
        request_timeout: Duration = key(Duration::from_secs(30), time_above_zero());
        /// When records are sent. With open, they follow a fixed schedule. With closed, a
        /// connection sends one record after each response. With max, every connection keeps
        /// in_flight_max requests in flight, but a partition waits if a consumer is about to fall
        /// behind its retention.bytes.
        mode: Mode = key(Mode::Open, choice(&Mode::ALL));
        /// Under mode = "max", ends a repeat before its duration once the records of the measured
        /// period add up to this size on all replicas together; 0 for no limit.
        write_bytes_max: u64 = key(0, bytes(0..=1 << 50));
        /// The distribution of the intervals between records in an open loop.
        arrival: Arrival = key(Arrival::Uniform, choice(&Arrival::ALL));
        /// The number of the load generator's producer threads. A cell uses at most one per
        /// partition.
        threads: usize = key(1, count(1..=256));
        /// Whether each producer thread has a separate consumer thread, or runs the consumer
        /// itself. With auto, it is separate if there are CPUs for both.
        consumer_thread: ConsumerThread = key(ConsumerThread::Auto, choice(&ConsumerThread::ALL));
        /// How records are assigned to partitions.
        partitioner: Partitioner = key(Partitioner::RoundRobin, choice(&Partitioner::ALL));
        /// The number of distinct record keys under the partitioners key-round-robin and
        /// key-random.
        key_count: usize = key(10_000, count(1..=1_000_000));
        /// The longest measured time of a cell with duration = "steady".
        duration_max: Duration = key(Duration::from_secs(25 * 60), time_up_to(DURATION_MAX));
        /// The length of each round of the steady-state test under duration = "steady"; at least
        /// 1s.
        steady_round: Duration = key(Duration::from_secs(60), time_up_to(DURATION_MAX));
        /// The bytes that must be written to each disk before a cell can count as steady, so that
        /// the disk's write cache is exhausted. It is capped at a third of the disk's capacity.
        // The default of 320 GiB is larger than the fast write caches (SLC caches) of common SSDs.
        device_cache_bytes: u64 = key(320 << 30, bytes(0..=1 << 50));
        /// The number of independent consumers, each of which reads every record. A workload with
        /// faults always gets at least one.
        subscriptions: usize = key(1, count(0..=1024));
        /// The number of connections to each leader among which a subscription divides that
        /// leader's partitions, as that number of consumers would.
        consumers: usize = key(1, count(1..=CONSUMERS_MAX));
        /// The size of a backlog that builds up and is then read from disk with a cold page cache;
        /// 0 for none.
        backlog_bytes: u64 = key(0, bytes(0..=1 << 50));
        /// The number of additional consumers that read the backlog.
        backlog_subscriptions: usize = key(1, count(1..=1024));
        /// The rate at which the backlog is read, as a multiple of the producers' rate.
        backlog_pace: Option<f64> = key(None, Pace);
        /// The number of independent producers, each of which writes to all partitions and batches
        /// like the library that the key client names. They cannot run in a closed loop, with
        /// faults or with a consumer group. With 0, the load generator's threads divide the
        /// partitions among themselves instead.
        producers: u32 = key(0, count(0..=PRODUCERS_MAX.into()));
        /// The number of equal groups into which the partitions and the independent producers are
        /// divided. A producer writes only to the partitions of its group, as if each group were a
        /// topic.
        // Each group needs a producer and a partition, and their product is at most a million.
        partition_groups: u32 = key(1, count(1..=1000));
        /// The client library whose batching the independent producers imitate. It does not change
        /// the default of any other key.
        client: Client = key(Client::Java, choice(&Client::ALL));
        /// The size of each producer socket's send buffer (send.buffer.bytes). With 0, the kernel
        /// chooses it.
        send_buffer_bytes: u64 = key(JAVA_SEND_BUFFER_BYTES, bytes(0..=1 << 31));
        /// The size at which an independent producer stops adding batches to a produce request
        /// (max.request.size). A single batch that is larger is still sent.
        request_bytes_max: u64 = key(1 << 20, bytes(1..=1 << 31));
        /// The most records in one batch (batch.num.messages); only for client = "librdkafka".
        batch_records_max: u32 = key(10_000, count(1..=1_000_000));
        /// The milliseconds for which a producer sends to one partition before it picks another
        /// (sticky.partitioning.linger.ms); only for client = "librdkafka".
        sticky_ms: u32 = key(10, count(0..=STICKY_MS_MAX));
        /// The memory that each producer has for records that are not yet acknowledged
        /// (buffer.memory); only for client = "java".
        buffer_bytes: u64 = key(32 << 20, bytes(1 << 10..=1 << 40));
        /// The codec with which the producers compress their batches (compression.type).
        compression: Codec = key(Codec::None, choice(&Codec::ALL));
        /// A file or directory of sample records from which the producers draw their values.
        /// matrix.record_bytes must be the samples' mean length.
        payload_file: String = key(String::new(), words("a path"));
        /// The number of distinct values from which the independent producers draw, each with the
        /// given compressibility. With 0, no value repeats.
        payload_pool: usize = key(0, count(0..=1 << 21));
        /// The client.id of produce requests. If it is empty, ackmark-driver is used.
        client_id: String = key(String::new(), words("up to 255 bytes"));
    }
    besides {
        /// The sample records read from `payload_file`, or generated for `payload_pool`.
        samples: Option<Arc<Samples>> = None;
        /// A deliberate delay of each acknowledgement, as a fraction of its latency, to show that
        /// the regression gate notices it. Only `--inject-slowdown` sets it, and the result then
        /// carries a warning.
        injected_slowdown: f64 = 0.0;
        /// Whether the workload has `duration = "steady"`, in which case `duration` holds the upper
        /// bound.
        until_steady: bool = false;
    }
}

impl Load {
    /// The number of consecutive periods of `load.steady_round` over which the test for a steady
    /// state is made.
    pub(crate) const STEADY_ROUNDS: u32 = 5;
}

/// Parses `load.duration`: a duration, or "steady", which reads as zero until the workload's reader
/// replaces it.
struct Length;

impl Values for Length {
    type Value = Duration;

    fn read(&self, written: &Scalar) -> Result<Duration, String> {
        if matches!(written, Scalar::Text(text) if text.trim().eq_ignore_ascii_case("steady")) {
            return Ok(Duration::ZERO);
        }
        time_up_to(DURATION_MAX)
            .read(written)
            .map_err(|problem| format!("{problem}, or \"steady\""))
    }

    fn write(&self, value: &Duration) -> Scalar {
        if value.is_zero() { Scalar::Text("steady".to_owned()) } else { time().write(value) }
    }

    fn schema(&self) -> Value {
        json!({ "anyOf": [time_up_to(DURATION_MAX).schema(), { "enum": ["steady"] }] })
    }

    fn allowed(&self) -> String {
        format!("{}, or `steady`", time_up_to(DURATION_MAX).allowed())
    }
}

keys! {
    /// The sync thresholds of the durability mode `page-cache-flush`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct FlushTable in "flush" {
        /// The number of unsynced records at which a partition is synced (flush.messages).
        // With the default of 100 messages, 2000 records/s cause a sync every 50 ms, so that the
        // p50 latency shows the page cache and the p99 shows the sync.
        messages: u64 = key(100, count(1..=UNBOUNDED));
        /// The longest time that a record stays unsynced before a sync starts (flush.ms).
        interval: Duration = key(Duration::from_secs(1), time_above_zero());
    }
    besides {}
}

impl FlushTable {
    /// Converts the table to a [`Flush`].
    pub fn flush(&self) -> Flush {
        Flush { messages: self.messages, interval: self.interval }
    }

    /// Returns the table with the thresholds of `flush`.
    pub fn of(flush: Flush) -> FlushTable {
        FlushTable { messages: flush.messages, interval: flush.interval }
    }
}

/// `load.mode`: what a record waits for before it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Open loop: a record waits only for its scheduled time.
    Open,
    /// Closed loop: a record waits for the response to the previous one.
    Closed,
    /// Maximum throughput: a record waits only until its connection has fewer than `in_flight_max`
    /// requests in flight.
    Max,
}

impl Mode {
    /// Every mode by its name in a workload.
    pub const ALL: [(&'static str, Mode); 3] =
        [("open", Mode::Open), ("closed", Mode::Closed), ("max", Mode::Max)];
}

/// `load.linger_scope`: which batches a ready batch is sent with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LingerScope {
    /// A ready batch is sent with the oldest batch of every partition on its connection, ready or
    /// not, as in Kafka's producer.
    Broker,
    /// A ready batch is sent only with other ready batches.
    Partition,
}

impl LingerScope {
    pub(crate) const ALL: [(&'static str, LingerScope); 2] =
        [("broker", LingerScope::Broker), ("partition", LingerScope::Partition)];
}

/// `load.consumer_thread`: where the measuring consumer runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerThread {
    /// `Separate` if the load generator has two CPUs per producer thread, and otherwise `Shared`.
    Auto,
    /// The consumer runs on the producer threads.
    Shared,
    /// The consumer runs on one extra thread per producer thread.
    Separate,
}

impl ConsumerThread {
    const ALL: [(&'static str, ConsumerThread); 3] = [
        ("auto", ConsumerThread::Auto),
        ("shared", ConsumerThread::Shared),
        ("separate", ConsumerThread::Separate),
    ];
}

/// `load.partitioner`: how records are assigned to partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Partitioner {
    /// No keys; each record goes to the next partition.
    RoundRobin,
    /// No keys; a random partition gets at least a batch's worth of bytes at a time (KIP-794).
    Sticky,
    /// Keys are used round-robin, and hashed with murmur2.
    KeyRoundRobin,
    /// Keys are used in random order, and hashed with murmur2.
    KeyRandom,
}

impl Partitioner {
    const ALL: [(&'static str, Partitioner); 4] = [
        ("round-robin", Partitioner::RoundRobin),
        ("sticky", Partitioner::Sticky),
        ("key-round-robin", Partitioner::KeyRoundRobin),
        ("key-random", Partitioner::KeyRandom),
    ];
}

/// `load.retry`: what becomes of a batch whose produce request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The batch is not retried, and counts as failed.
    Never,
    /// The batch is retried if the response says that nothing was appended, which creates no
    /// duplicates. Otherwise it counts as failed, and may or may not be in the log.
    IfRefused,
    /// The batch is retried until it is acknowledged. A lost response may create a duplicate,
    /// unless the producer is idempotent.
    UntilAcknowledged,
}

impl Retry {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, Retry); 3] = [
        ("never", Retry::Never),
        ("if-refused", Retry::IfRefused),
        ("until-acknowledged", Retry::UntilAcknowledged),
    ];
}

/// The rule that says when a cell's records are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pacing {
    /// Open loop: sends on schedule, regardless of responses. Latency starts at the scheduled time.
    Open {
        /// The rate in records per second, over all partitions.
        rate_per_s: u64,
        /// The distribution of the intervals between records.
        arrival: Arrival,
    },
    /// An open loop at a percentage of the saturation rate: the highest that the cell sustains,
    /// which the run finds first.
    Share {
        /// The percentage of the saturation rate.
        percent: u32,
        /// The saturation rate in records per second; `None` until the run has found it.
        saturation_per_s: Option<u64>,
        /// The distribution of the intervals between records.
        arrival: Arrival,
    },
    /// Closed loop: a connection sends its next record when the previous one was answered.
    Closed,
    /// Maximum throughput: every connection keeps its window of requests full.
    Max,
}

impl Pacing {
    /// Returns the requested rate in records per second, or `None` unless the loop is open and the
    /// rate is known.
    pub fn rate_per_s(&self) -> Option<u64> {
        match *self {
            Pacing::Open { rate_per_s, .. } => Some(rate_per_s),
            Pacing::Share { percent, saturation_per_s, .. } => {
                let saturation_per_s = saturation_per_s?;
                Some((saturation_per_s.saturating_mul(percent.into()) / 100).max(1))
            }
            Pacing::Closed | Pacing::Max => None,
        }
    }

    /// Returns the requested percentage of the saturation rate, if the rate was given that way.
    pub fn percent(&self) -> Option<u32> {
        match self {
            Pacing::Share { percent, .. } => Some(*percent),
            Pacing::Open { .. } | Pacing::Closed | Pacing::Max => None,
        }
    }

    /// Returns the distribution of the intervals between records, if the loop is open.
    pub fn arrival(&self) -> Option<Arrival> {
        match *self {
            Pacing::Open { arrival, .. } | Pacing::Share { arrival, .. } => Some(arrival),
            Pacing::Closed | Pacing::Max => None,
        }
    }

    /// Returns the name of the load mode: `open`, `closed` or `max`.
    pub fn mode_name(self) -> &'static str {
        match self {
            Pacing::Open { .. } | Pacing::Share { .. } => "open",
            Pacing::Closed => "closed",
            Pacing::Max => "max",
        }
    }
}

/// The distribution of the intervals between scheduled records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// All intervals are equal.
    Uniform,
    /// Intervals are exponentially distributed, and drawn from the workload's seed.
    Poisson,
}

impl Arrival {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, Arrival); 2] =
        [("uniform", Arrival::Uniform), ("poisson", Arrival::Poisson)];
}
