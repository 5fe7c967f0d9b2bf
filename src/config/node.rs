//! Configuration of one controller or broker process, as meant: every value present and checked.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use crate::config::keys::replication::election::ElectionConfig;

use super::storage::StorageConfig;
use crate::config::keys::defaults;
use crate::config::keys::rebalance::group::OffsetsTopic;
use crate::config::keys::replication::cluster::Cluster;
use crate::config::keys::replication::preset::Preset;
use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{Flag, bytes, count, time, time_above_zero};
use crate::kafka::types::{
    AlterPartitionPolicy, BrokerId, CommitRoute, DurabilityMode, Engine, EngineKind, FetchPipeline,
    Idle, Replication, ServeFollowers, StorePlace, StoreProfile,
};

keys! {
    /// How a broker's logs are kept.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LogConfig in "log" {
        /// Commit groups in flight per partition; at least 1.
        commit_pipeline_depth: usize = Cluster::commit_pipeline_depth();
        /// Segment size; a segment is rolled before it would grow past this.
        segment_bytes: u64 = Cluster::segment_bytes();
        /// Recent batches kept in memory per partition for followers and consumers.
        memory_bytes: usize = Cluster::memory_bytes();
        /// Largest batch accepted (Kafka `max.message.bytes`).
        message_bytes_max: usize = Cluster::message_bytes_max();
    }
    besides {
        /// What an acknowledgement promises.
        durability: DurabilityMode = DurabilityMode::PageCache;
        /// How a commit group reaches the disk.
        commit_route: CommitRoute = CommitRoute::Inline;
    }
}

keys! {
    /// What a coordinator of groups allows.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GroupConfig in "group" {
        /// `group.initial.rebalance.delay.ms`.
        // Kafka waits 3 s for company, which every first round would last.
        initial_rebalance_delay: Duration = key(Duration::ZERO, time());
        /// `group.min.session.timeout.ms`.
        // Scaled down from 6 s, as sessions of experiments are.
        session_timeout_min: Duration = key(Duration::from_millis(100), time_above_zero());
        /// `group.max.session.timeout.ms`.
        session_timeout_max: Duration = key(Duration::from_secs(1_800), time_above_zero());
        /// `group.max.size`: members of one group.
        size_max: usize = key(1_000, count(1..=1 << 20));
        /// Whether groups without rounds are served (KIP-848): clients use what a broker offers.
        reconcile: bool = key(false, Flag);
    }
    besides {}
}

keys! {
    /// The internal topic of groups and offsets, as this broker has it created.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OffsetsTopicConfig in "offsets_topic" {
        /// `offsets.topic.num.partitions`.
        partitions: usize = OffsetsTopic::partitions();
        /// `offsets.topic.replication.factor`.
        replication_factor: usize = key(3, count(1..=64));
        /// Its `min.insync.replicas`.
        min_isr: usize = OffsetsTopic::min_isr();
    }
    besides {
        /// What an acknowledgement in this broker's replicas of it promises; as in all others if
        /// `None`.
        durability: Option<DurabilityMode> = None;
    }
}

keys! {
    /// One broker.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BrokerConfig in "" {
        /// Which event loop.
        engine: EngineKind = Cluster::engine();
        /// Event loops, one thread each; at least 1.
        shards: usize = Cluster::shards();
        /// Pin shard *i* to the *i*-th CPU of the process's set; refused when shards exceed CPUs.
        pin: bool = Cluster::pin();
        /// What an event loop does once it has nothing to do.
        idle: Idle = Cluster::idle();
        /// `broker.heartbeat.interval.ms`.
        heartbeat_interval: Duration = Cluster::heartbeat_interval();
        /// `socket.request.max.bytes`.
        request_bytes_max: usize = key(104_857_600, bytes(1 << 10..=i32::MAX as u64));
        /// `max.connections`. By default one for every 16 files that the process may open; if more are
        /// asked for, up to three quarters of the files are theirs, and fewer replicas have room.
        connections_max: usize = key(i32::MAX as usize, count(1..=i32::MAX as u64));
        /// `connections.max.idle.ms`: a client that asks nothing for so long, and waits for nothing,
        /// is hung up on.
        connections_idle_max: Duration = key(Duration::from_secs(600), time_above_zero());
        /// The same in the middle of a frame.
        // Scaled down: nothing idles inside a frame for ten minutes.
        half_frame_idle_max: Duration = key(Duration::from_secs(30), time_above_zero());
        /// Unanswered requests per connection before reading pauses.
        in_flight_requests_max: usize = key(1_024, count(1..=1 << 20));
        /// Bytes of appends not yet durable per shard before producers are no longer read from.
        undurable_bytes_max: usize = Cluster::undurable_bytes_max();
        /// Recent batches kept in memory per shard.
        memory_bytes_max: usize = Cluster::memory_bytes_max();
        /// `replica.lag.time.max.ms`.
        replica_lag_time_max as "replica.lag_time_max": Duration = Cluster::replica_lag_time_max();
        /// `replica.fetch.wait.max.ms`.
        replica_fetch_wait_max as "replica.fetch_wait_max": Duration =
            Cluster::replica_fetch_wait_max();
        /// `replica.fetch.backoff.ms`.
        replica_fetch_backoff as "replica.fetch_backoff": Duration =
            Cluster::replica_fetch_backoff();
        /// `replica.fetch.max.bytes` per partition.
        replica_fetch_bytes_max as "replica.fetch_bytes_max": usize =
            Cluster::replica_fetch_bytes_max();
        /// `replica.fetch.pipeline`: when the next fetch leaves.
        replica_fetch_pipeline as "replica.fetch_pipeline": FetchPipeline =
            Cluster::fetch_pipeline();
        /// `replica.serve.followers`: from when on this broker serves an append to its followers.
        replica_serve_followers as "replica.serve_followers": ServeFollowers =
            Cluster::serve_followers();
        /// How what it leads gets to its followers: all brokers of a cluster should agree.
        replication: Replication = Cluster::replication();
        /// `remote.wal.upload.interval.ms`.
        upload_interval as "remote_wal.upload_interval": Duration = Cluster::upload_interval();
        /// `remote.wal.upload.max.bytes`.
        upload_bytes_max as "remote_wal.upload_max_bytes": usize = Cluster::upload_bytes_max();
        /// `remote.wal.upload.eager`.
        upload_eager as "remote_wal.upload_eager": bool = Cluster::upload_eager();
        /// `remote.wal.profile`.
        store_profile as "remote_wal.profile": StoreProfile = Cluster::store_profile();
    }
    besides {
        /// `node.id`.
        node_id: BrokerId = BrokerId(0);
        /// Must be the controller's.
        cluster_id: String = String::new();
        /// Where to listen; port 0 picks one. Every address of the machine only with `advertised`.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 0));
        /// `advertised.listeners`: where clients and followers are told to connect; `listen` if
        /// `None`.
        advertised: Option<SocketAddr> = None;
        /// Holds the partitions' directories.
        data_dir: PathBuf = PathBuf::new();
        /// The controllers' addresses, at least one; whichever is active is found by asking.
        controllers: Vec<SocketAddr> = Vec::new();
        /// `broker.rack`: the zone it is in.
        rack: Option<String> = None;
        /// Where to serve metrics over HTTP, if anywhere; port 0 picks one.
        metrics_listen: Option<SocketAddr> = None;
        /// Where to append what happens to ISRs, if anywhere: one JSON object a line. Best outside
        /// `data_dir`.
        events_file: Option<PathBuf> = None;
        /// Holds the bucket of each zone, for `replication = "remote-wal"`.
        buckets: Option<StorePlace> = None;
        /// How logs are kept.
        log: LogConfig = LogConfig::plain();
        /// What groups may do.
        group: GroupConfig = GroupConfig::plain();
        /// The topic that groups are stored in.
        offsets_topic: OffsetsTopicConfig = OffsetsTopicConfig::plain();
        /// Whether lines on standard input make its disk fail (the harness's tool; see
        /// `node::broker`).
        fault_control: bool = false;
        /// How ISR proposals are sent.
        alter_partition: AlterPartitionPolicy = AlterPartitionPolicy::default();
        /// Log layout, segment preparation and journal.
        storage: StorageConfig = StorageConfig::default();
    }
}

impl BrokerConfig {
    /// [`BrokerConfig::plain`] under `preset=fast`.
    pub(crate) fn fast() -> BrokerConfig {
        let plain = BrokerConfig::plain();
        let cluster = Cluster::plain().with_preset(Preset::Fast, plain.log.durability);
        BrokerConfig {
            replica_fetch_pipeline: cluster.fetch_pipeline,
            storage: StorageConfig::of(&cluster, plain.storage.layout),
            ..plain
        }
    }

    /// `None` leaves the choice to what the host allows.
    pub(crate) fn named_engine(&self) -> Option<Engine> {
        let named = self.storage.named_engine;
        (named.is_some() || self.engine != EngineKind::Uring)
            .then(|| Engine::of(self.engine, named))
    }

    pub(crate) fn on_engine(mut self, engine: Option<Engine>) -> BrokerConfig {
        self.engine = engine.map_or(EngineKind::Uring, Engine::kind);
        self.storage.named_engine = engine.filter(|it| *it != Engine::Glommio);
        self
    }

    /// The depth that takes effect: only pipelined followers that fetch records use streams.
    pub(crate) fn fetch_depth(&self) -> usize {
        let is_pipelined = self.replica_fetch_pipeline == FetchPipeline::Pipelined;
        if is_pipelined && !self.replication.has_store() { self.storage.fetch_depth } else { 1 }
    }

    /// How the logs of the offsets topic are kept.
    pub fn offsets_log(&self) -> LogConfig {
        match self.offsets_topic.durability {
            Some(durability) if durability != self.log.durability => {
                // A route that every mode has stays.
                let commit_route = match self.log.commit_route {
                    CommitRoute::Inline => CommitRoute::Inline,
                    _ => defaults::commit_route(durability),
                };
                LogConfig { durability, commit_route, ..self.log }
            }
            _ => self.log,
        }
    }
}

keys! {
    /// The controller.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ControllerConfig in "" {
        /// `broker.session.timeout.ms`.
        session_timeout: Duration = Cluster::session_timeout();
        /// `metadata.append.linger`: maximum batching delay before the append.
        metadata_append_linger: Duration = Cluster::metadata_append_linger();
        /// `commit.delay`: each batch of records is held this long before it is proposed to the
        /// quorum, as if every commit took so much longer. For experiments.
        commit_delay: Duration = Cluster::commit_delay();
        /// `socket.request.max.bytes`.
        request_bytes_max: usize = BrokerConfig::request_bytes_max();
        /// `controller.quorum.election.timeout.ms`: a voter that heard from no leader for once to
        /// twice this long, after twice this long in which the last leader must not be replaced,
        /// stands itself.
        election_timeout: Duration = Cluster::controller_election_timeout();
        /// A snapshot replaces the entries of the metadata log each time it grew by so many.
        // They are kept in memory: at a few hundred bytes each, some megabytes. Kafka counts bytes,
        // 20 MiB.
        snapshot_interval_entries: u64 = key(10_000, count(2..=1 << 32));
    }
    besides {
        /// `node.id`.
        node_id: BrokerId = BrokerId(0);
        /// Shared by all nodes of the cluster.
        cluster_id: String = String::new();
        /// Where to listen; port 0 picks one.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 0));
        /// Holds the metadata log.
        data_dir: PathBuf = PathBuf::new();
        /// `controller.quorum.voters`: all of them, this one included. Empty if it is the only one.
        voters: Vec<(BrokerId, SocketAddr)> = Vec::new();
        /// Where to serve metrics over HTTP, if anywhere; port 0 picks one.
        metrics_listen: Option<SocketAddr> = None;
        /// How leaders are elected and recovered.
        election: ElectionConfig = ElectionConfig::plain();
    }
}
