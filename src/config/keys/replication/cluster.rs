//! The `[cluster]` table of a workload. Where a broker's or a controller's own file has the same
//! key, it uses the default and the bounds that are declared here.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use super::buckets::BucketUrls;
use super::election::ElectionConfig;
use super::fetching::Fetching;
use super::kafka::Properties;
use super::preset::Preset;
use super::storage::{PREPARATIONS, SizeLimit, TimeLimit};
use super::zones::{RoundTrip, ZoneNames, Zones};
use crate::config::keys::defaults;
use crate::config::keys::rebalance::group::OffsetsTopic;
use crate::config::keys::table::{key, keys};
use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::{
    Flag, Values, bytes, choice, count, listed, time, time_above_zero, words,
};
use crate::kafka::types::{
    AlterPartitionPolicy, BucketUrl, CommitRoute, DurabilityMode, Engine, FetchPipeline,
    GroupCommit, Idle, LogLayout, Preparation, Replication, Republish, ServeFollowers,
    StoreProfile, UncleanRecovery, WriteBack,
};

keys! {
    /// The cluster that each cell runs on. A fresh one is started for each engine, durability mode,
    /// preset and [`ClusterVariant`](super::matrix::ClusterVariant); Apache Kafka's cells share one
    /// across durability modes.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Cluster in "cluster" {
        /// The number of controller processes, which replicate the metadata log.
        // The default is one controller, which exercises the whole controller path except the
        // replication of its log, and leaves the CPUs to the brokers.
        controllers: usize = key(1, Controllers);
        /// The number of broker processes.
        brokers: usize = key(3, count(1..=64));
        /// The zones (broker.rack), which are assigned to brokers and controllers round-robin:
        /// "a,b,c" gives each of three brokers its own. Results then report cross-zone traffic.
        zones: Zones = key(Zones::NONE, ZoneNames);
        /// The number of replicas of each partition; at most brokers.
        replication_factor: usize = key(3, count(1..=64));
        /// The fewest in-sync replicas with which a partition accepts acks=all writes
        /// (min.insync.replicas); at most replication_factor.
        // Kafka's own default is 1, but its documentation advises 2 for three replicas.
        min_isr: usize = key(2, count(1..=64));
        /// How a partition without an eligible leader recovers (unclean.recovery.strategy).
        /// Proactive also sets unclean.leader.election.enable, which is the only setting that
        /// applies if election.elr_level is below 2.
        unclean_recovery: UncleanRecovery =
            key(UncleanRecovery::Balanced, choice(&UncleanRecovery::ACCEPTED));
        /// The I/O engine of the brokers' event loops. If the key is not set and io_uring is
        /// denied, epoll is used.
        engine: Engine = key(Engine::Uring, choice(&Engine::ALL));
        /// The number of event loops per broker, each on its own thread.
        // The default is one shard (event-loop thread) per broker, because several brokers share a
        // host.
        shards: usize = key(1, count(1..=defaults::SHARDS_MAX));
        /// Whether an idle event loop sleeps at once or first spins for up to 0.1 ms. Spinning
        /// needs spare CPUs.
        idle: Idle = key(Idle::Sleep, choice(&Idle::ALL));
        /// Whether broker threads are pinned to CPUs.
        // Off by default, because pinning raises latency when threads outnumber cores (spec/io.md
        // section 3).
        pin: bool = key(false, Flag);
        /// The size of a log segment (segment.bytes); at least message_bytes_max.
        // The default is 64 MiB, because with Kafka's 1 GiB a short measurement would never roll a
        // segment.
        segment_bytes: u64 = key(64 << 20, bytes(1 << 20..=1 << 30));
        /// The most memory that each partition uses for its recent batches. Older batches are read
        /// from disk.
        // The default holds some seconds of a modest rate, and bounds the memory under overload.
        memory_bytes: usize = key(32 << 20, bytes(1 << 20..=1 << 36));
        /// The most memory that each shard uses for recent batches, over all its partitions.
        // Without this limit, a thousand partitions at the default `memory_bytes` could take 32
        // GiB.
        memory_bytes_max: usize = key(128 << 20, bytes(1 << 20..=1 << 36));
        /// The size of the largest record batch that a broker accepts (max.message.bytes).
        message_bytes_max: usize = key(1_048_588, bytes(1 << 10..=64 << 20));
        /// A shard stops reading from producers while this many appended bytes are not yet durable.
        undurable_bytes_max: usize = key(64 << 20, bytes(1 << 20..=1 << 36));
        /// The kind of I/O with which a commit group (the appends that share a sync) is written and
        /// synced. With by-mode, each durability mode uses its own default.
        commit_route: CommitRouteChoice =
            key(CommitRouteChoice::ByMode, choice(&COMMIT_ROUTES));
        /// The most commit groups (appends that share a sync) that a partition has in flight at
        /// once.
        // The default is one write and sync in flight per partition, so that all appends that
        // arrive during a sync are committed together by the next.
        commit_pipeline_depth: usize = key(1, count(1..=64));
        /// How long a follower may lag before the leader removes it from the ISR
        /// (replica.lag.time.max.ms).
        replica_lag_time_max: Duration = key(Duration::from_secs(30), time_above_zero());
        /// How long a follower's fetch waits at the leader for new records
        /// (replica.fetch.wait.max.ms).
        replica_fetch_wait_max: Duration = key(Duration::from_millis(500), time_above_zero());
        /// How long a follower waits before it retries a failed fetch (replica.fetch.backoff.ms).
        replica_fetch_backoff: Duration = key(Duration::from_secs(1), time_above_zero());
        /// The most bytes that a follower fetches per partition and request
        /// (replica.fetch.max.bytes).
        replica_fetch_bytes_max: usize = key(1 << 20, bytes(1 << 10..=1 << 30));
        /// The interval between a broker's heartbeats to the controller
        /// (broker.heartbeat.interval.ms); shorter than session_timeout.
        heartbeat_interval: Duration = key(Duration::from_secs(2), time_above_zero());
        /// The time without a heartbeat after which the controller fences a broker
        /// (broker.session.timeout.ms).
        session_timeout: Duration = key(Duration::from_secs(9), time_above_zero());
        /// The controllers' election timeout (controller.quorum.election.timeout.ms). A controller
        /// starts an election after 1 to 1.5 times this time without hearing from the quorum's
        /// leader. It applies only with 3 controllers.
        controller_election_timeout: Duration = key(Duration::from_secs(1), time_above_zero());
        /// The longest time that the controller waits to batch metadata records before it appends
        /// them.
        // The default is zero (Kafka waits 25 ms), so that this wait does not hide the remaining
        // steps in the latency of an ISR change.
        metadata_append_linger: Duration = key(Duration::ZERO, time());
        /// Whether a broker has at most one AlterPartition request in flight.
        alter_partition_single_flight: bool =
            key(AlterPartitionPolicy::default().single_flight, Flag);
        /// Whether the ISR changes of several partitions share one AlterPartition request.
        alter_partition_batched: bool = key(AlterPartitionPolicy::default().batched, Flag);
        /// A delay that is added to each commit of the metadata log. To compare several values, use
        /// matrix.commit_delay.
        commit_delay: Duration = key(Duration::ZERO, time());
        /// When a follower sends its next fetch: with classic, once the previous records are
        /// durable; with pipelined, immediately.
        // The default follows Kafka, which fetches again once the last response is appended.
        fetch_pipeline: FetchPipeline = key(FetchPipeline::Classic, choice(&FetchPipeline::ALL));
        /// Whether the leader serves an append to followers before or after its own sync.
        // The default follows Kafka, whose leader never waits for its own sync.
        serve_followers: ServeFollowers =
            key(ServeFollowers::BeforeSync, choice(&ServeFollowers::ALL));
        /// How records reach followers. With direct, followers fetch them from the leader. With
        /// remote-wal, followers read objects that the leader uploads to an object store. With
        /// remote-wal-topic, each object is also announced to all brokers first, so that the next
        /// leader knows of it.
        replication: Replication = key(Replication::Direct, choice(&Replication::ALL));
        /// Under the remote WAL, how long an object collects batches before it is uploaded.
        upload_interval: Duration = key(Duration::from_millis(20), time_above_zero());
        /// Under the remote WAL, the largest size of an object.
        upload_bytes_max: usize = key(4 << 20, bytes(1 << 10..=64 << 20));
        /// Under the remote WAL, whether an object is uploaded as soon as the broker is idle,
        /// without waiting for upload_interval.
        upload_eager: bool = key(false, Flag);
        /// Under the remote WAL, the object store latency that is emulated. With express, the
        /// median GET takes 4 ms and the median PUT 6 ms; with standard, they take 30 ms and 70 ms.
        store_profile: StoreProfile = key(StoreProfile::None, choice(&StoreProfile::ALL));
        /// Under the remote WAL, what a new leader uploads again. With minimal, it uploads the
        /// records in its memory that followers lack and no bucket has. With none, it uploads
        /// nothing, and followers fetch those records. With comprehensive, it also uploads the
        /// whole log if a bucket is lost. With optimized, it does the same but skips closed
        /// segments that were copied to the slow tier, a bucket outside all zones. The last two
        /// need replication = "remote-wal-topic".
        republish: Republish = key(Republish::Minimal, choice(&Republish::ALL));
        /// Under the remote WAL, an S3-compatible store to use instead of folders beside the
        /// brokers' data. Credentials come from the environment (AWS_ACCESS_KEY_ID,
        /// AWS_SECRET_ACCESS_KEY). {zone} in the URL stands for the broker's zone; without it, the
        /// zones are folders of one bucket.
        buckets: Option<BucketUrl> = key(None, BucketUrls);
        /// The number of extra partitions that are created and replicated but never written to.
        idle_partitions: u32 = key(0, count(0..=1_000_000));
        /// Where an append is made durable: in the partition's own segment, as in Kafka, or in one
        /// journal per shard, with one sync for all partitions. The page-cache modes use no journal.
        log_layout: LogLayout = key(LogLayout::Segments, choice(&LogLayout::ALL));
        /// How a segment's disk space is allocated before appends reach it. With zero-fill, every
        /// byte is written twice; with recycle, the files of expired segments are overwritten. With
        /// by-mode, each durability mode uses its own default. Where a journal is used, segments
        /// are never allocated ahead.
        segment_preparation: Option<Preparation> = key(None, choice(&PREPARATIONS));
        /// The size above which each partition of the cells' topics deletes old segments
        /// (retention.bytes). With -1 nothing is deleted, unless the run would not fit on the disk;
        /// ackmark then chooses a limit and reports it.
        retention_bytes: Option<u64> = key(None, SizeLimit);
        /// The Java heap size of each Apache Kafka broker. In a workload with Kafka, the default is
        /// sized to the host's memory, up to 6GiB.
        // The default is small enough for several brokers on one host.
        kafka_heap_bytes: u64 = key(256 << 20, bytes(128 << 20..=1 << 40));
        /// Additional properties for Apache Kafka's brokers, such as "num.io.threads=4".
        kafka_properties: Vec<(String, String)> = key(Vec::new(), Properties);
        /// A set of defaults for other keys. With default, brokers replicate as Kafka does, except
        /// that waiting appends share a sync, segments are smaller and metadata_append_linger is 0.
        /// With fast, they use faster settings that keep each durability mode's guarantees and help
        /// the synced modes most. Keys that the workload sets override the preset.
        preset: Preset = key(Preset::Default, choice(&Preset::ALL));
        /// The round-trip time that is added to every connection between zones. Without zones, each
        /// broker is its own zone.
        zone_rtt: Duration = key(Duration::ZERO, RoundTrip);
        /// The most by which each emulated round trip is randomly shorter or longer; at most the
        /// shortest of zone_rtt and controller_rtt that is not 0.
        zone_jitter: Duration = key(Duration::ZERO, RoundTrip);
        /// The zone of the load generator under zone_rtt; own means a zone without brokers. It
        /// defaults to the first of zones, or to own if there are none.
        driver_zone: String = key(String::new(), words("one of zones (without them `broker-1`, …), or `own`"));
        /// The round-trip time that is added between brokers and controllers. With 0, zone_rtt
        /// applies.
        controller_rtt: Duration = key(Duration::ZERO, RoundTrip);
        /// The local.retention.ms of the cells' topics, which matters only under the remote WAL
        /// with republish = "comprehensive". A new leader that uploads its log again because a
        /// bucket is lost then skips segments older than this. No segment is deleted.
        local_retention: Option<Duration> = key(None, TimeLimit);
        /// Above 1, a leader streams records to a follower without waiting for its next fetch. The
        /// bytes in flight are then limited to this number times replica_fetch_bytes_max. It needs
        /// fetch_pipeline = "pipelined", and does not apply to the remote WAL.
        fetch_depth: usize = key(1, count(1..=1_024));
        /// How much a commit group (the appends that share a sync) may hold. With bounded, it is
        /// one write of at most about 1 MiB. With whole, it takes all of a partition's waiting
        /// appends to one segment, in up to 16 writes. A journal's write holds up to 512 KiB with
        /// bounded, and 4 MiB with whole.
        group_commit: GroupCommit = key(GroupCommit::Bounded, choice(&GroupCommit::ALL));
        /// When the segments of the page-cache mode are written to the disk. With at-roll, they are
        /// synced when they roll, as in Kafka. With paced, write-back also follows the appends
        /// closely, so that this sync has little left to do.
        write_back: WriteBack = key(WriteBack::AtRoll, choice(&WriteBack::ALL));
    }
    besides {
        /// Whether the workload leaves the min ISR to the cluster. Its topics then get no
        /// `min.insync.replicas` of their own.
        inherits_min_isr: bool = false;
        /// The keys of the workload's presets that the workload sets itself.
        preset_overrides: Vec<&'static str> = Vec::new();
        /// Whether the workload sets `log_layout` itself, so that a preset may not choose it.
        is_log_layout_set: bool = false;
        /// The `[election]` table: the rules for electing leaders and for unclean recovery.
        election: ElectionConfig = ElectionConfig::plain();
        /// The `[offsets_topic]` table: the settings of the topic that stores consumer groups and
        /// their offsets.
        offsets_topic: OffsetsTopic = OffsetsTopic::plain();
        /// The data directories after the first, from a repeated `--data`.
        more_data_dirs: Vec<PathBuf> = Vec::new();
        /// The most bytes of filler data to write to each file system before measuring, if
        /// `--precondition` is given.
        precondition_bytes: Option<u64> = None;
        /// Kafka's limits on the followers' fetches, which only `isr-cost` imposes.
        fetching: Option<Fetching> = None;
    }
}

impl Cluster {
    /// Returns how brokers batch and pipeline their AlterPartition requests.
    pub fn alter_partition(&self) -> AlterPartitionPolicy {
        AlterPartitionPolicy {
            single_flight: self.alter_partition_single_flight,
            batched: self.alter_partition_batched,
        }
    }
}

/// The value of `cluster.commit_route`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitRouteChoice {
    /// Each durability mode's own default ([`defaults::commit_route`]).
    ByMode,
    /// The same route for every durability mode.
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
    /// Returns the commit route (the kind of I/O that writes and syncs appends): the fixed one, or
    /// else the default of `durability`.
    pub fn under(self, durability: DurabilityMode) -> CommitRoute {
        match self {
            CommitRouteChoice::ByMode => defaults::commit_route(durability),
            CommitRouteChoice::Fixed(route) => route,
        }
    }
}

/// Parses the number of controllers, which is 1 or 3. Two would both be needed for a majority, so
/// the second would only add a point of failure.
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
