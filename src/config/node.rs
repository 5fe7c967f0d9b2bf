//! The validated configuration of one controller or broker process, with every default filled in.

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
    AlterPartitionPolicy, BrokerId, CommitRoute, DurabilityMode, Engine, FetchMode, FetchPipeline,
    Idle, Replication, ServeFollowers, StorePlace, StoreProfile,
};

keys! {
    /// The settings of a broker's partition logs.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LogConfig in "log" {
        /// The most commit groups (sets of appends that are written and synced together) in flight
        /// per partition; at least 1.
        commit_pipeline_depth: usize = Cluster::commit_pipeline_depth();
        /// The size of a segment in bytes. A segment is rolled before it would grow past this.
        segment_bytes: u64 = Cluster::segment_bytes();
        /// The most bytes of recent batches kept in memory per partition, for followers and
        /// consumers.
        memory_bytes: usize = Cluster::memory_bytes();
        /// The largest batch accepted, in bytes (Kafka's `max.message.bytes`).
        message_bytes_max: usize = Cluster::message_bytes_max();
    }
    besides {
        /// The durability mode, which says how a record is stored before it is acknowledged.
        durability: DurabilityMode = DurabilityMode::PageCache;
        /// The kind of I/O with which appends are written and synced.
        commit_route: CommitRoute = CommitRoute::Inline;
    }
}

keys! {
    /// The settings of a broker's group coordinator.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GroupConfig in "group" {
        /// How long a new group's first rebalance waits for more members
        /// (`group.initial.rebalance.delay.ms`).
        // Kafka's default of 3 s would be added to every group's first rebalance.
        initial_rebalance_delay: Duration = key(Duration::ZERO, time());
        /// The shortest session timeout that a member may ask for (`group.min.session.timeout.ms`).
        // Lower than Kafka's 6 s, because experiments use short session timeouts.
        session_timeout_min: Duration = key(Duration::from_millis(100), time_above_zero());
        /// The longest session timeout that a member may ask for (`group.max.session.timeout.ms`).
        session_timeout_max: Duration = key(Duration::from_secs(1_800), time_above_zero());
        /// The most members of one group (`group.max.size`).
        size_max: usize = key(1_000, count(1..=1 << 20));
        /// Whether the broker offers server-side assignment (KIP-848). Clients use it if it is
        /// offered.
        reconcile: bool = key(false, Flag);
    }
    besides {}
}

keys! {
    /// The settings with which this broker creates `__consumer_offsets`, the internal topic of
    /// groups and offsets.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OffsetsTopicConfig in "offsets_topic" {
        /// The topic's number of partitions (`offsets.topic.num.partitions`).
        partitions: usize = OffsetsTopic::partitions();
        /// The topic's replication factor (`offsets.topic.replication.factor`).
        replication_factor: usize = key(3, count(1..=64));
        /// The topic's `min.insync.replicas`.
        min_isr: usize = OffsetsTopic::min_isr();
    }
    besides {
        /// The durability mode of this broker's replicas of the topic; `None` uses that of its
        /// other logs.
        durability: Option<DurabilityMode> = None;
    }
}

keys! {
    /// The configuration of one broker.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BrokerConfig in "" {
        /// The number of shards, each an event loop on its own thread; at least 1.
        shards: usize = Cluster::shards();
        /// Whether shard (event-loop thread) *i* is pinned to the *i*-th CPU of the process's set.
        /// Pinning fails if shards outnumber CPUs.
        pin: bool = Cluster::pin();
        /// Whether an idle event loop sleeps at once or spins first.
        idle: Idle = Cluster::idle();
        /// The interval between heartbeats to the controller (`broker.heartbeat.interval.ms`).
        heartbeat_interval: Duration = Cluster::heartbeat_interval();
        /// The largest request accepted, in bytes (`socket.request.max.bytes`).
        request_bytes_max: usize = key(104_857_600, bytes(1 << 10..=i32::MAX as u64));
        /// The most client connections (`max.connections`). The default is one for every 16 files
        /// that the process may open. A higher value may take up to three quarters of those files,
        /// which leaves room for fewer replicas.
        connections_max: usize = key(i32::MAX as usize, count(1..=i32::MAX as u64));
        /// The time after which a connection with no new or pending request is closed
        /// (`connections.max.idle.ms`).
        connections_idle_max: Duration = key(Duration::from_secs(600), time_above_zero());
        /// The time after which a connection that has stalled in the middle of a frame is closed.
        // Shorter than `connections_idle_max`, because no working client pauses inside a frame for
        // ten minutes.
        half_frame_idle_max: Duration = key(Duration::from_secs(30), time_above_zero());
        /// The number of unanswered requests on a connection at which the broker stops reading from
        /// it.
        in_flight_requests_max: usize = key(1_024, count(1..=1 << 20));
        /// The bytes of appends that may wait to become durable in one shard (event-loop thread)
        /// before that shard stops reading from producers.
        undurable_bytes_max: usize = Cluster::undurable_bytes_max();
        /// The most bytes of recent batches that one shard (event-loop thread) keeps in memory,
        /// over all its partitions.
        memory_bytes_max: usize = Cluster::memory_bytes_max();
        /// How long a follower may lag before it is removed from the ISR
        /// (`replica.lag.time.max.ms`).
        replica_lag_time_max as "replica.lag_time_max": Duration = Cluster::replica_lag_time_max();
        /// How long a follower's fetch waits for new records (`replica.fetch.wait.max.ms`).
        replica_fetch_wait_max as "replica.fetch_wait_max": Duration =
            Cluster::replica_fetch_wait_max();
        /// How long a follower waits after a failed fetch (`replica.fetch.backoff.ms`).
        replica_fetch_backoff as "replica.fetch_backoff": Duration =
            Cluster::replica_fetch_backoff();
        /// The most bytes that a follower fetches per partition and request
        /// (`replica.fetch.max.bytes`).
        replica_fetch_bytes_max as "replica.fetch_bytes_max": usize =
            Cluster::replica_fetch_bytes_max();
        /// The most bytes that a follower fetches per request, over all partitions
        /// (`replica.fetch.response.max.bytes`).
        replica_fetch_response_bytes_max as "replica.fetch_response_bytes_max": usize =
            key(10 << 20, bytes(1 << 10..=i32::MAX as u64));
        /// Whether a classic follower with a backlog has one request in flight, as in Kafka, instead
        /// of two.
        replica_single_fetch as "replica.single_fetch": bool = key(false, Flag);
        /// The size of the receive buffer of a follower's sockets
        /// (`replica.socket.receive.buffer.bytes`). With 0, the kernel sizes it.
        replica_socket_buffer_bytes as "replica.socket_buffer_bytes": usize =
            key(0, bytes(0..=i32::MAX as u64));
        /// Whether a follower fetches again at once, or only when the previous records are durable.
        replica_fetch_pipeline as "replica.fetch_pipeline": FetchPipeline =
            Cluster::fetch_pipeline();
        /// Whether a leader serves an append to its followers before or after its own sync.
        replica_serve_followers as "replica.serve_followers": ServeFollowers =
            Cluster::serve_followers();
        /// Above 1, a leader streams records to a pipelined follower, with at most this number times
        /// `replica_fetch_bytes_max` in flight.
        replica_fetch_depth as "replica.fetch_depth": usize = Cluster::fetch_depth();
        /// How records get from this broker to its followers. All brokers of a cluster should have
        /// the same value.
        replication: Replication = Cluster::replication();
        /// How long a broker collects batches for one object of the remote WAL (a write-ahead log
        /// in object storage) before it uploads the object.
        upload_interval as "remote_wal.upload_interval": Duration = Cluster::upload_interval();
        /// The largest remote WAL object, in bytes.
        upload_bytes_max as "remote_wal.upload_max_bytes": usize = Cluster::upload_bytes_max();
        /// Whether a remote WAL object is uploaded as soon as the broker is idle.
        upload_eager as "remote_wal.upload_eager": bool = Cluster::upload_eager();
        /// The latency profile that is emulated for the object store.
        store_profile as "remote_wal.profile": StoreProfile = Cluster::store_profile();
    }
    besides {
        /// The broker's id (`node.id`).
        node_id: BrokerId = BrokerId(0);
        /// The cluster id, which must equal the controllers'.
        cluster_id: String = String::new();
        /// The address to listen on; port 0 picks a free one. A wildcard address needs
        /// `advertised`.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 0));
        /// The address that clients and followers are told to connect to (`advertised.listeners`);
        /// `None` uses `listen`.
        advertised: Option<SocketAddr> = None;
        /// The I/O engine of the broker's event loops; `None` uses `uring`, or `epoll` where the
        /// host denies io_uring.
        engine: Option<Engine> = None;
        /// The directory that holds the partitions' directories.
        data_dir: PathBuf = PathBuf::new();
        /// The controllers' addresses, at least one. The broker asks them to find the active one.
        controllers: Vec<SocketAddr> = Vec::new();
        /// The broker's zone (`broker.rack`).
        rack: Option<String> = None;
        /// The address at which metrics are served over HTTP, if any; port 0 picks a free one.
        metrics_listen: Option<SocketAddr> = None;
        /// The file to which ISR events are appended, one JSON object per line. It is best kept
        /// outside `data_dir`.
        events_file: Option<PathBuf> = None;
        /// The location of the zones' buckets, for `replication = "remote-wal"`.
        buckets: Option<StorePlace> = None;
        /// The settings of the partition logs.
        log: LogConfig = LogConfig::plain();
        /// The settings of the group coordinator.
        group: GroupConfig = GroupConfig::plain();
        /// The settings of the topic that stores groups and their offsets.
        offsets_topic: OffsetsTopicConfig = OffsetsTopicConfig::plain();
        /// Whether commands on standard input can inject disk faults. The harness uses this; see
        /// `node::broker`.
        fault_control: bool = false;
        /// How AlterPartition requests are batched and pipelined.
        alter_partition: AlterPartitionPolicy = AlterPartitionPolicy::default();
        /// The log layout, segment preparation and journal settings.
        storage: StorageConfig = StorageConfig::default();
    }
}

impl BrokerConfig {
    /// Returns [`BrokerConfig::plain`] with the preset `fast` applied.
    pub(crate) fn fast() -> BrokerConfig {
        let plain = BrokerConfig::plain();
        let cluster = Cluster::plain().with_preset(Preset::Fast, plain.log.durability);
        BrokerConfig {
            replica_fetch_pipeline: cluster.fetch_pipeline,
            replica_fetch_depth: cluster.fetch_depth,
            storage: StorageConfig::of(&cluster, plain.storage.layout),
            ..plain
        }
    }

    /// Returns whether this broker's followers poll their leaders or get a stream.
    pub(crate) fn fetch_mode(&self) -> FetchMode {
        FetchMode::of(self.replica_fetch_pipeline, self.replication, self.replica_fetch_depth)
    }

    /// Returns the log configuration for the offsets topic.
    pub fn offsets_log(&self) -> LogConfig {
        match self.offsets_topic.durability {
            Some(durability) if durability != self.log.durability => {
                // Keep the commit route (the kind of I/O that writes and syncs) if it is `inline`,
                // which every durability mode supports. Any other route is replaced by the default
                // of the offsets topic's durability mode.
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
    /// The configuration of one controller.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ControllerConfig in "" {
        /// The time without a heartbeat after which a broker is fenced
        /// (`broker.session.timeout.ms`).
        session_timeout: Duration = Cluster::session_timeout();
        /// The longest time that metadata records wait to be batched before they are appended.
        metadata_append_linger: Duration = Cluster::metadata_append_linger();
        /// A delay before each batch of metadata records is proposed to the quorum. Experiments use
        /// it to emulate slower commits.
        commit_delay: Duration = Cluster::commit_delay();
        /// The largest request accepted, in bytes (`socket.request.max.bytes`).
        request_bytes_max: usize = BrokerConfig::request_bytes_max();
        /// The election timeout (`controller.quorum.election.timeout.ms`). A voter rejects other
        /// candidates for this time after it has heard from a leader. It starts an election itself
        /// after a random 1 to 1.5 times this time without hearing from one.
        election_timeout: Duration = Cluster::controller_election_timeout();
        /// The number of new metadata log entries after which a snapshot replaces them.
        // The entries are kept in memory, where this many take a few megabytes. Kafka's limit is 20
        // MiB.
        snapshot_interval_entries: u64 = key(10_000, count(2..=1 << 32));
    }
    besides {
        /// The controller's id (`node.id`).
        node_id: BrokerId = BrokerId(0);
        /// The cluster id, which all nodes of the cluster share.
        cluster_id: String = String::new();
        /// The address to listen on; port 0 picks a free one.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 0));
        /// The directory that holds the metadata log.
        data_dir: PathBuf = PathBuf::new();
        /// All voters, including this one (`controller.quorum.voters`). The list is empty for a
        /// single controller.
        voters: Vec<(BrokerId, SocketAddr)> = Vec::new();
        /// The address at which metrics are served over HTTP, if any; port 0 picks a free one.
        metrics_listen: Option<SocketAddr> = None;
        /// The rules for electing partition leaders and for unclean recovery.
        election: ElectionConfig = ElectionConfig::plain();
    }
}
