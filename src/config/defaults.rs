//! Defaults that are not in a key table, and the deprecated constants of release 1722c1f.

use std::time::Duration;

use super::node::ElectionConfig;
pub use crate::config::keys::defaults::*;
use crate::kafka::types::{Compat, EngineKind, FetchPipeline, Flush, ServeFollowers};

macro_rules! released {
    ($($name:ident: $type:ty = $value:expr;)*) => {$(
        /// The default of this setting in release 1722c1f.
        #[deprecated(note = "read the value from a parsed workload or node file")]
        pub const $name: $type = $value;
    )*};
}

released! {
    BATCH_BYTES: u64 = 16_384;
    BROKERS: u64 = 3;
    COMMIT_DELAY: Duration = Duration::ZERO;
    COMMIT_PIPELINE_DEPTH: u64 = 1;
    COMPRESSIBILITY: f64 = 0.0;
    CONNECTIONS: u64 = 1;
    CONTROLLERS: usize = 1;
    DURATION: Duration = Duration::from_secs(5);
    ELECTION: ElectionConfig =
        ElectionConfig { compat: Compat::Kip, elr_level: 2, unclean_recovery_manager: true };
    ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
    ENGINE: EngineKind = EngineKind::Uring;
    FETCH_PIPELINE: FetchPipeline = FetchPipeline::Classic;
    FLUSH: Flush = Flush { messages: 100, interval: Duration::from_secs(1) };
    FLUSH_INTERVAL: Duration = Duration::from_secs(1);
    FLUSH_MESSAGES: u64 = 100;
    HALF_FRAME_IDLE_MAX: Duration = Duration::from_secs(30);
    HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
    IN_FLIGHT_MAX: u64 = 256;
    IN_FLIGHT_REQUESTS_MAX: u64 = 1_024;
    LINGER: Duration = Duration::ZERO;
    MEMORY_BYTES: u64 = 32 << 20;
    MESSAGE_BYTES_MAX: u64 = 1_048_588;
    METADATA_APPEND_LINGER: Duration = Duration::ZERO;
    MIN_ISR: u64 = 2;
    PARTITIONS: u64 = 1;
    PIN: bool = false;
    RATE_PER_S: u64 = 1_000;
    RECORD_BYTES: u64 = 1_024;
    REPEATS: u64 = 2;
    REPLICATION_FACTOR: u64 = 3;
    REPLICA_FETCH_BACKOFF: Duration = Duration::from_secs(1);
    REPLICA_FETCH_BYTES_MAX: u64 = 1_048_576;
    REPLICA_FETCH_WAIT_MAX: Duration = Duration::from_millis(500);
    REPLICA_LAG_TIME_MAX: Duration = Duration::from_secs(30);
    REQUEST_BYTES_MAX: u64 = 104_857_600;
    REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
    SATURATION_PROBE: Duration = Duration::from_secs(2);
    SEED: u64 = 1;
    SEGMENT_BYTES: u64 = 64 << 20;
    SERVE_FOLLOWERS: ServeFollowers = ServeFollowers::BeforeSync;
    SESSION_TIMEOUT: Duration = Duration::from_secs(9);
    SHARDS: u64 = 1;
    SNAPSHOT_INTERVAL_ENTRIES: u64 = 10_000;
    UNDURABLE_BYTES_MAX: u64 = 64 << 20;
    WARMUP: Duration = Duration::from_millis(500);
}
