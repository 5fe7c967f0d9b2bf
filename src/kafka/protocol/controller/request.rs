//! The controller's requests and responses, independent of wire versions.

use super::capacity::Resources;
use crate::kafka::protocol::metadata::{
    ConfigResource, DirectoryId, Endpoint, FeatureRange, IncarnationId,
};
use crate::kafka::protocol::partition::{IsrCommitted, IsrProposal};
use crate::kafka::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionId, TopicId, TopicPartition,
};

/// A request from a broker or a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(dead_code, reason = "only the conformance vectors unregister or assign a directory")]
pub enum Request {
    /// A broker starts, or amends its registration.
    RegisterBroker(Registration),
    /// A broker renews its session.
    Heartbeat(Heartbeat),
    /// A broker is removed permanently.
    UnregisterBroker(BrokerId),
    /// A leader proposes ISRs.
    AlterPartition(AlterPartition),
    /// Create topics.
    CreateTopics(CreateTopics),
    /// Delete topics.
    DeleteTopics(Vec<TopicSelector>),
    /// Change configuration values (incremental).
    AlterConfigs(AlterConfigs),
    /// Elect leaders.
    ElectLeaders(ElectLeaders),
    /// The result of a GetReplicaLogInfo request ([`super::Output::AskReplicaLogs`]). The
    /// controller's caller submits it; it is not a request from the network.
    ReplicaLogs(ReplicaLogs),
    /// Change partitions' assignments.
    Reassign(Vec<Reassignment>),
    /// A broker reports which log directory holds one of its replicas.
    AssignDirectory(DirectoryAssignment),
    /// Finalize features at levels.
    UpdateFeatures(UpdateFeatures),
    /// A broker asks for a block of producer ids.
    AllocateProducerIds {
        /// The requesting broker.
        broker: BrokerId,
        /// The requesting broker's epoch.
        epoch: BrokerEpoch,
    },
}

/// The response to the [`Request`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    /// The broker epoch that the registered broker now has, or the error.
    RegisterBroker(Result<BrokerEpoch, ErrorCode>),
    /// Whether the broker is caught up with the metadata, is fenced, and may shut down; or the
    /// error.
    Heartbeat(Result<HeartbeatReply, ErrorCode>),
    /// Success, or an error if the broker is not registered.
    UnregisterBroker(Result<(), ErrorCode>),
    /// Each partition's outcome in request order, or one error for all.
    AlterPartition(Result<Vec<ProposalOutcome>, ErrorCode>),
    /// Each topic's outcome in request order.
    CreateTopics(Vec<(String, Result<CreatedTopic, Refusal>)>),
    /// Each topic's outcome in request order: the name and id of the deleted topic, or the error.
    DeleteTopics(Vec<(TopicSelector, Result<DeletedTopic, ErrorCode>)>),
    /// Each resource's outcome in request order.
    AlterConfigs(Vec<(ConfigResource, Result<(), Refusal>)>),
    /// Each partition's outcome. For a longest-log election, success means only that the replicas'
    /// logs are being compared; the leader appears in the metadata later.
    ElectLeaders(Vec<(PartitionName, Result<(), Refusal>)>),
    /// The empty response to a submitted GetReplicaLogInfo result.
    ReplicaLogs,
    /// Each partition's outcome in request order. Success means that the reassignment has started
    /// or is already complete.
    Reassign(Vec<(PartitionName, Result<(), Refusal>)>),
    /// Success, or the reason why the assignment was rejected.
    AssignDirectory(Result<(), ErrorCode>),
    /// The names of the updated features, or why none was updated.
    UpdateFeatures(Result<Vec<String>, Refusal>),
    /// First id and number of ids of the block.
    AllocateProducerIds(Result<(i64, i32), ErrorCode>),
}

/// An error code with a message for the user.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Refusal {
    /// Kafka's code.
    pub error: ErrorCode,
    /// The error message, which names the invalid input and the allowed values.
    pub message: String,
}

impl Refusal {
    /// Creates an error with this code and message.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { error, message: message.into() }
    }
}

/// A BrokerRegistration request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Registration {
    /// The id of the registering broker.
    pub broker: BrokerId,
    /// The id of the cluster that the broker expects to join.
    pub cluster_id: String,
    /// Identifies the registering process.
    pub incarnation: IncarnationId,
    /// The broker's listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that the broker supports.
    pub features: Vec<FeatureRange>,
    /// The broker's rack.
    pub rack: Option<String>,
    /// The ids of the broker's log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// The broker epoch in the clean shutdown marker of the broker's previous process. `None` if
    /// there is no marker, and for request versions below 3.
    pub previous_epoch: Option<BrokerEpoch>,
    /// The partitions whose logs on this broker have changed since the clean shutdown. They are
    /// treated as uncleanly shut down.
    pub damaged: Vec<TopicPartition>,
}

/// A BrokerHeartbeat request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The id of the sending broker.
    pub broker: BrokerId,
    /// The sending broker's epoch.
    pub epoch: BrokerEpoch,
    /// The offset after the last metadata record that the broker applied. The wire format carries
    /// this value minus one.
    pub metadata_end: Offset,
    /// Whether the broker wants to become or stay fenced.
    pub want_fence: bool,
    /// Whether the broker wants to shut down.
    pub want_shut_down: bool,
    /// The broker's log directories that have failed.
    pub offline_log_dirs: Vec<DirectoryId>,
    /// The broker's capacity for replicas, if it reports one.
    pub resources: Option<Resources>,
}

/// The response to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeartbeatReply {
    /// Whether the broker has applied its own registration record.
    pub is_caught_up: bool,
    /// Whether the broker is fenced.
    pub is_fenced: bool,
    /// Whether the broker may stop now.
    pub should_shut_down: bool,
}

/// An AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterPartition {
    /// The requesting leader.
    pub broker: BrokerId,
    /// The requesting leader's broker epoch.
    pub epoch: BrokerEpoch,
    /// The proposed ISR of each partition.
    pub proposals: Vec<(TopicPartition, IsrProposal)>,
}

/// The outcome of one proposal.
pub type ProposalOutcome = (TopicPartition, Result<AlteredPartition, ErrorCode>);

/// A partition after an accepted proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlteredPartition {
    /// The partition's leader, ISR, leader epoch and partition epoch after the ISR change.
    pub committed: IsrCommitted,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered.
    pub recovering: bool,
}

/// A CreateTopics request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CreateTopics {
    /// The topics to create.
    pub topics: Vec<NewTopic>,
    /// Whether to validate the request without creating anything.
    pub validate_only: bool,
}

/// One topic to create.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NewTopic {
    /// The topic's name.
    pub name: String,
    /// The topic's id, which the caller draws at random.
    pub id: TopicId,
    /// The number of partitions. `None` (-1 on the wire) means the default of 1.
    pub partition_count: Option<i32>,
    /// The number of replicas per partition. `None` (-1 on the wire) means the default of 1.
    pub replication_factor: Option<i16>,
    /// The explicit replicas of each partition, in assignment order. If any are given,
    /// `partition_count` and `replication_factor` must be `None`. If empty, replicas are placed
    /// round-robin on the active brokers.
    pub assignments: Vec<(PartitionId, Vec<BrokerId>)>,
    /// The topic's configuration keys and values.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic that was created or, with `validate_only`, would have been.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CreatedTopic {
    /// The topic's id.
    pub id: TopicId,
    /// Number of partitions.
    pub partition_count: usize,
    /// The number of replicas per partition.
    pub replication_factor: usize,
}

/// A topic by name or by id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicSelector {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

/// A topic that was deleted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeletedTopic {
    /// The topic's name.
    pub name: String,
    /// The topic's id.
    pub id: TopicId,
}

/// An IncrementalAlterConfigs request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterConfigs {
    /// The resources and their changes.
    pub resources: Vec<ResourceChanges>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// The configuration changes of one resource, applied atomically.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ResourceChanges {
    /// The topic, broker or cluster.
    pub resource: ConfigResource,
    /// Key and new value; `None` removes the value.
    pub changes: Vec<(String, Option<String>)>,
}

/// A partition as clients name it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionName {
    /// The topic's name.
    pub topic: String,
    /// The partition's index within the topic.
    pub partition: PartitionId,
}

/// The kinds of leader election that a client may request. The longest-log and designated kinds
/// come from KIP-966 and need the unclean recovery manager.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ElectionKind {
    /// Wire value 0: give leadership to the first replica.
    Preferred,
    /// Wire value 1: give a leaderless partition any live replica.
    Unclean,
    /// Wire value 2: give a leaderless partition the replica with the highest leader epoch and then
    /// the longest log, once all members of the ELR and the last known ELR have reported their
    /// logs.
    LongestLogBalanced,
    /// Wire value 3: give a leaderless partition the replica with the highest leader epoch and then
    /// the longest log, among those that report their logs within a few seconds.
    LongestLogProactive,
    /// Wire value 4: elect the given replicas, one per requested partition, in the same order.
    Designated(Vec<BrokerId>),
}

/// An ElectLeaders request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ElectLeaders {
    /// The election type of ElectLeaders.
    pub kind: ElectionKind,
    /// The partitions to hold elections for. `None` means all partitions, and the response then
    /// omits those that need no election.
    pub partitions: Option<Vec<PartitionName>>,
}

/// The result of one GetReplicaLogInfo request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaLogs {
    /// The request's id.
    pub query: QueryId,
    /// The broker that the request was sent to.
    pub broker: BrokerId,
    /// The response, or `None` if the connection failed, the request timed out or the response was
    /// malformed.
    pub answer: Option<ReplicaLogsAnswer>,
}

/// Identifies a GetReplicaLogInfo request of one controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryId(pub u64);

/// A GetReplicaLogInfo response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaLogsAnswer {
    /// The responder's broker epoch; `None` if it is not registered (wire value -1).
    pub broker_epoch: Option<BrokerEpoch>,
    /// The end of each partition's log. The controller asks again for requested partitions that are
    /// missing here.
    pub logs: Vec<(TopicPartition, Result<ReplicaLog, ErrorCode>)>,
}

/// The end of one replica's log. Unclean recovery prefers the log with the higher leader epoch, and
/// then the one with the higher end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaLog {
    /// Leader epoch of the last record; `None` in a log without records (wire value -1).
    pub last_written_leader_epoch: Option<LeaderEpoch>,
    /// Log end offset.
    pub log_end_offset: Offset,
    /// Leader epoch of the partition as the broker knows it; `None` if it knows none yet.
    pub current_leader_epoch: Option<LeaderEpoch>,
}

/// One partition of an AlterPartitionReassignments request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reassignment {
    /// The partition.
    pub partition: PartitionName,
    /// The target replicas in assignment order; `None` cancels a reassignment in progress.
    pub target: Option<Vec<BrokerId>>,
}

/// One replica of an AssignReplicasToDirs request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DirectoryAssignment {
    /// The reporting broker.
    pub broker: BrokerId,
    /// The reporting broker's epoch.
    pub epoch: BrokerEpoch,
    /// The partition.
    pub id: TopicPartition,
    /// The replica's log directory.
    pub directory: DirectoryId,
}

/// An UpdateFeatures request, which changes either all of the levels or none.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UpdateFeatures {
    /// The features and their new levels.
    pub updates: Vec<FeatureUpdate>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// The level of one feature.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FeatureUpdate {
    /// The feature name.
    pub name: String,
    /// The requested level; 0 turns the feature off.
    pub level: i16,
    /// Whether the operator means this update as an upgrade or as a downgrade.
    pub change: LevelChange,
}

/// The direction of a feature update. An unchanged level is valid for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LevelChange {
    /// The level must not decrease.
    Upgrade,
    /// The level must not increase. Safe and unsafe downgrades differ only for `metadata.version`,
    /// which has a single level here.
    Downgrade,
}

impl UpdateFeatures {
    /// Creates a request that changes one feature from level `from` to `level`.
    pub fn single(name: &str, from: i16, level: i16) -> UpdateFeatures {
        let change = if level < from { LevelChange::Downgrade } else { LevelChange::Upgrade };
        let update = FeatureUpdate { name: name.to_owned(), level, change };
        UpdateFeatures { updates: vec![update], validate_only: false }
    }
}
