//! The `[load]` and `[flush]` tables, and when records are sent.

use std::time::Duration;

use serde_json::{Value, json};

use super::backlog::Pace;
use crate::config::keys::table::{key, keys};
use crate::config::keys::units::Scalar;
use crate::config::keys::values::{
    Flag, Ratio, Values, bytes, choice, count, time, time_above_zero, time_up_to,
};
use crate::kafka::types::Flush;

/// Longest measured time: a day, so that sums of times stay far from overflow.
const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);

/// The upper bound of an otherwise unbounded count: TOML's largest integer.
const UNBOUNDED: u64 = i64::MAX as u64;

keys! {
    /// How load is made.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Load in "load" {
        /// Load before measuring starts; at most duration, except with retention_bytes.
        warmup: Duration = key(Duration::from_millis(500), time());
        /// Warm-up of Apache Kafka's JVMs: load in windows of this length until the p50 of three in
        /// a row agrees within 10 % and the JIT compilers are idle. Defaults to 5s with Kafka.
        level_window: Duration = key(Duration::ZERO, time());
        /// Measured time per cell and repeat; steady: until five rounds are steady.
        duration: Duration = key(Duration::from_secs(5), Length);
        /// Duration of each probe in the search for the highest sustained rate.
        // An overload of 3 % leaves the cluster 60 ms behind, which is told from a slow sync.
        saturation_probe: Duration = key(Duration::from_secs(2), time_above_zero());
        /// Times the matrix is run, interleaved.
        repeats: usize = key(2, count(1..=1000));
        /// Seed of payloads and arrivals.
        seed: u64 = key(1, count(0..=UNBOUNDED));
        /// Producer connections per leader and driver thread.
        connections: usize = key(1, count(1..=1024));
        /// Produce requests in flight per connection. Defaults to 5 if `matrix.system` has `kafka`.
        // Kafka's 5 would turn an open loop into a closed one.
        in_flight_max: usize = key(256, count(1..=65_536));
        /// Largest record batch; at most cluster.message_bytes_max.
        batch_bytes: usize = key(16_384, bytes(128..=64 << 20));
        /// Maximum batching delay (linger.ms).
        // Not at all, to keep the client's own wait out of the latency.
        linger: Duration = key(Duration::ZERO, time());
        /// broker: as in Kafka's producer, one ready batch takes the others for its broker along;
        /// partition: each batch waits for its own linger.
        linger_scope: LingerScope = key(LingerScope::Broker, choice(&LingerScope::ALL));
        /// Share of each payload that compresses away.
        // None, so that no layer can shrink the writes (M35).
        compressibility: f64 = key(0.0, Ratio);
        /// Which failed batches are retried. Defaults to if-refused with faults, and to
        /// until-acknowledged with idempotence.
        retry: Retry = key(Retry::Never, choice(&Retry::ALL));
        /// enable.idempotence: a retried batch is appended once.
        idempotent: bool = key(false, Flag);
        /// request.timeout.ms.
        request_timeout: Duration = key(Duration::from_secs(30), time_above_zero());
        /// open: on a fixed schedule; closed: one record per response; max: every window kept full.
        mode: Mode = key(Mode::Open, choice(&Mode::ALL));
        /// Distribution of the intervals between records in an open loop.
        arrival: Arrival = key(Arrival::Uniform, choice(&Arrival::ALL));
        /// Producer threads of the driver; a cell uses at most one per partition.
        threads: usize = key(1, count(1..=256));
        /// Whether each producer thread has a separate consumer thread; auto: if there are CPUs for
        /// both.
        consumer_thread: ConsumerThread = key(ConsumerThread::Auto, choice(&ConsumerThread::ALL));
        /// How records are assigned to partitions.
        partitioner: Partitioner = key(Partitioner::RoundRobin, choice(&Partitioner::ALL));
        /// Distinct keys under key-round-robin and key-random.
        key_count: usize = key(10_000, count(1..=1_000_000));
        /// Upper bound of duration = "steady".
        duration_max: Duration = key(Duration::from_secs(25 * 60), time_up_to(DURATION_MAX));
        /// Length of a round of the steady-state test; at least 1s.
        steady_round: Duration = key(Duration::from_secs(60), time_up_to(DURATION_MAX));
        /// Bytes that must be written to each device before a cell counts as steady; capped at a
        /// third of its capacity.
        // Above the SLC caches of common drives.
        device_cache_bytes: u64 = key(320 << 30, bytes(0..=1 << 50));
        /// Independent consumers of every record; faults need and get at least one.
        subscriptions: usize = key(1, count(0..=1024));
        /// Backlog that builds up and is then drained from cold disk; 0 for none.
        backlog_bytes: u64 = key(0, bytes(0..=1 << 50));
        /// Further subscriptions that drain the backlog.
        backlog_subscriptions: usize = key(1, count(1..=1024));
        /// Rate of the drain as a multiple of the producers' rate.
        backlog_pace: Option<f64> = key(None, Pace);
    }
    besides {
        /// Delay of each acknowledgement, as a share of its latency: to show that a gate notices.
        /// Never from a file; 0 but for `--inject-slowdown`, and said loudly in the result.
        injected_slowdown: f64 = 0.0;
        /// Set by `duration = "steady"`; `duration` is then the upper bound.
        until_steady: bool = false;
    }
}

impl Load {
    /// Rounds in the window of the steady-state test.
    pub(crate) const STEADY_ROUNDS: u32 = 5;
}

/// A time, or "steady", which reads as zero until the workload's reader replaces it.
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
    /// The thresholds of `page-cache-flush`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct FlushTable in "flush" {
        /// Sync after this many messages.
        // At 2000 records/s a sync each 50 ms, so that p50 shows the page cache and p99 the sync.
        messages: u64 = key(100, count(1..=UNBOUNDED));
        /// Sync after this interval.
        interval: Duration = key(Duration::from_secs(1), time_above_zero());
    }
    besides {}
}

impl FlushTable {
    /// Converts the table to a [`Flush`].
    pub fn flush(&self) -> Flush {
        Flush { messages: self.messages, interval: self.interval }
    }

    /// The table that means `flush`.
    pub fn of(flush: Flush) -> FlushTable {
        FlushTable { messages: flush.messages, interval: flush.interval }
    }
}

/// `load.mode`: what a record waits for before it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Open loop: a record waits only for its scheduled time.
    Open,
    /// The answer to the one before.
    Closed,
    /// A record waits only for a free slot in the request window.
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
    /// With the oldest batch of every partition on its connection, ready or not, as in Kafka's
    /// producer.
    Broker,
    /// Only with other ready batches.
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
    /// `Separate` if the driver has two CPUs per producer thread, else `Shared`.
    Auto,
    /// On the producer threads.
    Shared,
    /// On one further thread per producer thread.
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
    /// Keys in turn, hashed with murmur2.
    KeyRoundRobin,
    /// Keys in random order, hashed with murmur2.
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
    /// It has failed.
    Never,
    /// Sent again if the answer says that nothing was appended; else it has failed, and whether it
    /// is in the log is unknown. Makes no duplicates.
    IfRefused,
    /// Sent again until it is acknowledged: a lost answer may make a duplicate, unless the producer
    /// is idempotent.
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

/// When records are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pacing {
    /// Open loop: sends on schedule, regardless of responses. Latency starts at the scheduled time.
    Open {
        /// Records per second over all partitions.
        rate_per_s: u64,
        /// Gaps between records.
        arrival: Arrival,
    },
    /// As `Open`, at a share of the highest rate the cell's mode sustains, which the run finds
    /// first.
    Share {
        /// Percent of the saturation.
        percent: u32,
        /// The saturation, records per second; `None` in a workload, set once it is found.
        saturation_per_s: Option<u64>,
        /// Gaps between records.
        arrival: Arrival,
    },
    /// The next record of a connection leaves when the one before was answered.
    Closed,
    /// Every connection's window is kept full.
    Max,
}

impl Pacing {
    /// Records per second asked for; `None` unless the loop is open and the rate is known.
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

    /// The share of the saturation asked for, if it was one.
    pub fn percent(&self) -> Option<u32> {
        match self {
            Pacing::Share { percent, .. } => Some(*percent),
            Pacing::Open { .. } | Pacing::Closed | Pacing::Max => None,
        }
    }

    /// How gaps are chosen, if the loop is open.
    pub fn arrival(&self) -> Option<Arrival> {
        match *self {
            Pacing::Open { arrival, .. } | Pacing::Share { arrival, .. } => Some(arrival),
            Pacing::Closed | Pacing::Max => None,
        }
    }

    /// `open`, `closed` or `max`.
    pub fn mode_name(self) -> &'static str {
        match self {
            Pacing::Open { .. } | Pacing::Share { .. } => "open",
            Pacing::Closed => "closed",
            Pacing::Max => "max",
        }
    }
}

/// Gaps between scheduled records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Equal gaps.
    Uniform,
    /// Exponential gaps, seeded.
    Poisson,
}

impl Arrival {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, Arrival); 2] =
        [("uniform", Arrival::Uniform), ("poisson", Arrival::Poisson)];
}
