//! The `[cluster]` table. A key whose value nodes take over as it is lends its default and bounds
//! to the node's key of the same name.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use super::buckets::BucketUrls;
use super::election::ElectionConfig;
use super::kafka::Properties;
use super::storage::{Directory, PREPARATIONS, SizeLimit};
use super::zones::{ZoneNames, Zones};
use crate::config::keys::defaults;
use crate::config::keys::rebalance::group::OffsetsTopic;
use crate::config::keys::table::{key, keys};
use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::{
    Flag, Values, bytes, choice, count, listed, time, time_above_zero,
};
use crate::kafka::types::{
    AlterPartitionPolicy, BucketUrl, CommitRoute, DurabilityMode, EngineKind, FetchPipeline, Idle,
    LogLayout, Preparation, Replication, Republish, ServeFollowers, StoreProfile, UncleanRecovery,
};

keys! {
    /// The cluster each cell runs on; a fresh one for each engine, durability mode and
    /// [`ClusterVariant`](super::matrix::ClusterVariant).
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Cluster in "cluster" {
        /// Controller processes that replicate the metadata log.
        // One has all of the controller path but the replication of its log, and leaves the CPUs to
        // the brokers.
        controllers: usize = key(1, Controllers);
        /// Broker processes.
        brokers: usize = key(3, count(1..=64));
        /// Zones (broker.rack), assigned to brokers and controllers round-robin: "a,b,c" gives each
        /// of three brokers its own. Results then report cross-zone traffic.
        zones: Zones = key(Zones::NONE, ZoneNames);
        /// Replicas of each partition; at most brokers.
        replication_factor: usize = key(3, count(1..=64));
        /// min.insync.replicas; at most replication_factor.
        // Kafka's own default is 1, its documentation's advice for RF 3 is 2.
        min_isr: usize = key(2, count(1..=64));
        /// unclean.recovery.strategy. Proactive also sets unclean.leader.election.enable, the only
        /// setting that applies below elr_level 2.
        unclean_recovery: UncleanRecovery =
            key(UncleanRecovery::Balanced, choice(&UncleanRecovery::ACCEPTED));
        /// The brokers' event loop. If none is named and io_uring is denied, it is epoll.
        engine: EngineKind = key(EngineKind::Uring, choice(&ENGINE_KINDS));
        /// Event loops per broker.
        // Several brokers share a host here, so one each.
        shards: usize = key(1, count(1..=defaults::SHARDS_MAX));
        /// Whether an idle event loop sleeps at once or first spins for up to 0.1 ms. Spinning
        /// needs spare CPUs.
        idle: Idle = key(Idle::Sleep, choice(&Idle::ALL));
        /// Whether broker threads are pinned to CPUs.
        // With more parties than cores, pinning raises latency (spec/io.md section 3).
        pin: bool = key(false, Flag);
        /// Size of a log segment; at least message_bytes_max.
        // With Kafka's 1 GiB a short cell would never roll.
        segment_bytes: u64 = key(64 << 20, bytes(1 << 20..=1 << 30));
        /// Recent batches kept in memory per partition.
        // Seconds of a modest rate, bounded under overload.
        memory_bytes: usize = key(32 << 20, bytes(1 << 20..=1 << 36));
        /// Recent batches kept in memory per shard, over all its partitions.
        // A thousand would take 32 GiB otherwise.
        memory_bytes_max: usize = key(128 << 20, bytes(1 << 20..=1 << 36));
        /// max.message.bytes: the largest record batch.
        message_bytes_max: usize = key(1_048_588, bytes(1 << 10..=64 << 20));
        /// A shard stops reading from producers while this many appended bytes are not yet durable.
        undurable_bytes_max: usize = key(64 << 20, bytes(1 << 20..=1 << 36));
        /// How a commit group (appends that share a sync) is written and synced.
        commit_route: CommitRouteChoice =
            key(CommitRouteChoice::ByMode, choice(&COMMIT_ROUTES));
        /// Commit groups in flight per partition.
        // One, so that whatever arrives meanwhile is the next group.
        commit_pipeline_depth: usize = key(1, count(1..=64));
        /// replica.lag.time.max.ms.
        replica_lag_time_max: Duration = key(Duration::from_secs(30), time_above_zero());
        /// replica.fetch.wait.max.ms.
        replica_fetch_wait_max: Duration = key(Duration::from_millis(500), time_above_zero());
        /// replica.fetch.backoff.ms.
        replica_fetch_backoff: Duration = key(Duration::from_secs(1), time_above_zero());
        /// replica.fetch.max.bytes, per partition.
        replica_fetch_bytes_max: usize = key(1 << 20, bytes(1 << 10..=1 << 30));
        /// broker.heartbeat.interval.ms; shorter than session_timeout.
        heartbeat_interval: Duration = key(Duration::from_secs(2), time_above_zero());
        /// broker.session.timeout.ms.
        session_timeout: Duration = key(Duration::from_secs(9), time_above_zero());
        /// controller.quorum.election.timeout.ms: how long a controller waits for a silent leader
        /// before starting an election. Only with 3 controllers.
        controller_election_timeout: Duration = key(Duration::from_secs(1), time_above_zero());
        /// Maximum batching delay of metadata records.
        // Not at all (Kafka waits 25 ms), so that the rest of an ISR change shows.
        metadata_append_linger: Duration = key(Duration::ZERO, time());
        /// Whether a broker has at most one AlterPartition request in flight.
        alter_partition_single_flight: bool =
            key(AlterPartitionPolicy::default().single_flight, Flag);
        /// Whether ISR changes of several partitions share an AlterPartition.
        alter_partition_batched: bool = key(AlterPartitionPolicy::default().batched, Flag);
        /// Delay added to each metadata commit; to compare several, use matrix.commit_delay.
        commit_delay: Duration = key(Duration::ZERO, time());
        /// classic: a follower fetches again once the previous records are durable; pipelined:
        /// immediately.
        // As Kafka, which fetches again once the last answer is appended.
        fetch_pipeline: FetchPipeline = key(FetchPipeline::Classic, choice(&FetchPipeline::ALL));
        /// Whether the leader serves an append to followers before or after its own sync.
        // As Kafka, which never waits for a sync of its own.
        serve_followers: ServeFollowers =
            key(ServeFollowers::BeforeSync, choice(&ServeFollowers::ALL));
        /// direct: followers fetch records from the leader. remote-wal: they read objects that the
        /// leader uploads. remote-wal-topic: each object is also announced to all brokers first, so
        /// that the next leader knows it.
        replication: Replication = key(Replication::Direct, choice(&Replication::ALL));
        /// remote-wal: how long an object collects batches before it is uploaded.
        upload_interval: Duration = key(Duration::from_millis(20), time_above_zero());
        /// remote-wal: maximum size of an object.
        upload_bytes_max: usize = key(4 << 20, bytes(1 << 10..=64 << 20));
        /// remote-wal: whether an object is uploaded as soon as the broker is idle.
        upload_eager: bool = key(false, Flag);
        /// remote-wal: emulated store latency. The median GET and PUT take 4 and 6 ms with express,
        /// 30 and 70 ms with standard.
        store_profile: StoreProfile = key(StoreProfile::None, choice(&StoreProfile::ALL));
        /// remote-wal: what a new leader uploads again. minimal: records in memory that followers
        /// lack and no bucket has. none: nothing; followers fetch them. comprehensive: also the
        /// whole log if a bucket is lost. optimized: the same, except closed segments already
        /// copied to a slow tier. The last two need remote-wal-topic.
        republish: Republish = key(Republish::Minimal, choice(&Republish::ALL));
        /// remote-wal: an S3-compatible store instead of folders beside the brokers' data. Credentials
        /// come from the environment (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY). {zone} in the URL is
        /// the broker's zone; without it the zones are folders of one bucket.
        buckets: Option<BucketUrl> = key(None, BucketUrls);
        /// Extra partitions that are created and replicated but never written to.
        idle_partitions: u32 = key(0, count(0..=1_000_000));
        /// Where an append is made durable: in the partition's own segment, as in Kafka, or in one
        /// journal per shard, with one sync for all partitions. The page-cache modes use no journal.
        log_layout: LogLayout = key(LogLayout::Segments, choice(&LogLayout::ALL));
        /// How a segment's space is allocated before appends reach it; zero-fill writes every byte
        /// twice. Segments behind a journal always grow; recycle overwrites expired segments.
        segment_preparation: Option<Preparation> = key(None, choice(&PREPARATIONS));
        /// An existing directory, for example on another device, in which each broker gets a
        /// directory for its journals until the run ends. Relative to the working directory.
        journal_directory: Option<PathBuf> = key(None, Directory);
        /// Size of each shard's journal.
        journal_bytes: u64 = key(256 << 20, bytes(4 << 20..=1 << 36));
        /// retention.bytes of the cells' topics, per partition. With -1 nothing is deleted, unless
        /// the run would not fit the disk: then it chooses a limit and reports it.
        retention_bytes: Option<u64> = key(None, SizeLimit);
        /// Java heap of each Apache Kafka broker. With Kafka the default fits the host: up to 6GiB.
        // Small enough for several brokers on one host.
        kafka_heap_bytes: u64 = key(256 << 20, bytes(128 << 20..=1 << 40));
        /// Further properties of Apache Kafka's brokers, such as "num.io.threads=4".
        kafka_properties: Vec<(String, String)> = key(Vec::new(), Properties);
    }
    besides {
        /// How leaders are elected and recovered; the `[election]` table.
        election: ElectionConfig = ElectionConfig::plain();
        /// Where consumer groups and their offsets are; the `[offsets_topic]` table.
        offsets_topic: OffsetsTopic = OffsetsTopic::plain();
        /// The data directories after the first: a repeated `--data`.
        more_data_dirs: Vec<PathBuf> = Vec::new();
        /// The most ballast per file system, if the drives are preconditioned: `--precondition`.
        precondition_bytes: Option<u64> = None;
    }
}

impl Cluster {
    /// How brokers send ISR proposals.
    pub fn alter_partition(&self) -> AlterPartitionPolicy {
        AlterPartitionPolicy {
            single_flight: self.alter_partition_single_flight,
            batched: self.alter_partition_batched,
        }
    }
}

/// Event loops by name.
pub const ENGINES: [(&str, EngineKind); 2] =
    [("uring", EngineKind::Uring), ("glommio", EngineKind::Glommio)];

/// The kind of every engine.
const ENGINE_KINDS: [(&str, EngineKind); 3] =
    [ENGINES[0], ENGINES[1], ("epoll", EngineKind::Uring)];

/// `commit.route` as chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitRouteChoice {
    /// Each durability mode's own default ([`defaults::commit_route`]).
    ByMode,
    /// The same for every mode.
    Fixed(CommitRoute),
}

const COMMIT_ROUTES: [(&str, CommitRouteChoice); 6] = [
    ("by-mode", CommitRouteChoice::ByMode),
    ("async", CommitRouteChoice::Fixed(CommitRoute::Async)),
    ("async-dsync", CommitRouteChoice::Fixed(CommitRoute::AsyncDsync)),
    ("linked-fsync", CommitRouteChoice::Fixed(CommitRoute::LinkedFsync)),
    ("blocking-helper", CommitRouteChoice::Fixed(CommitRoute::BlockingHelper)),
    ("inline", CommitRouteChoice::Fixed(CommitRoute::Inline)),
];

impl CommitRouteChoice {
    /// The route under `durability`.
    pub fn under(self, durability: DurabilityMode) -> CommitRoute {
        match self {
            CommitRouteChoice::ByMode => defaults::commit_route(durability),
            CommitRouteChoice::Fixed(route) => route,
        }
    }
}

/// A majority of two is both: a second voter would only add a way to stop.
struct Controllers;

impl Values for Controllers {
    type Value = usize;

    fn read(&self, written: &Scalar) -> Result<usize, String> {
        match units::count(1..=3)(written) {
            Ok(1) => Ok(1),
            Ok(3) => Ok(3),
            Ok(_) | Err(_) => Err("must be 1 or 3".to_owned()),
        }
    }

    fn write(&self, value: &usize) -> Scalar {
        Scalar::Integer(*value as i64)
    }

    fn schema(&self) -> Value {
        json!({ "enum": [1, 3] })
    }

    fn allowed(&self) -> String {
        listed(["1", "3"].into_iter())
    }
}
