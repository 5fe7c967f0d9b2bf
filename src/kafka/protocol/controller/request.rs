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
    /// The result of [`super::Output::AskReplicaLogs`]; it comes from the caller, not the network.
    ReplicaLogs(ReplicaLogs),
    /// Change partitions' assignments.
    Reassign(Vec<Reassignment>),
    /// A replica lives in this directory.
    AssignDirectory(DirectoryAssignment),
    /// Finalize features at levels.
    UpdateFeatures(UpdateFeatures),
    /// A block of producer ids.
    AllocateProducerIds {
        /// The requesting broker.
        broker: BrokerId,
        /// Its epoch.
        epoch: BrokerEpoch,
    },
}

/// The response to the [`Request`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    /// The broker's epoch.
    RegisterBroker(Result<BrokerEpoch, ErrorCode>),
    /// The broker's state.
    Heartbeat(Result<HeartbeatReply, ErrorCode>),
    /// Done, or not registered.
    UnregisterBroker(Result<(), ErrorCode>),
    /// Each partition's outcome in request order, or one error for all.
    AlterPartition(Result<Vec<ProposalOutcome>, ErrorCode>),
    /// Each topic's outcome in request order.
    CreateTopics(Vec<(String, Result<CreatedTopic, Refusal>)>),
    /// Each topic's outcome in request order: the topic as it was, or the error.
    DeleteTopics(Vec<(TopicSelector, Result<DeletedTopic, ErrorCode>)>),
    /// Each resource's outcome in request order.
    AlterConfigs(Vec<(ConfigResource, Result<(), Refusal>)>),
    /// Each partition's outcome. For a longest-log election, success means that logs are being
    /// inspected: the leader shows in the metadata once there is one.
    ElectLeaders(Vec<(PartitionName, Result<(), Refusal>)>),
    /// Has no content.
    ReplicaLogs,
    /// Each partition's outcome in request order: started or done at once, or refused.
    Reassign(Vec<(PartitionName, Result<(), Refusal>)>),
    /// Done, or refused.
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
    /// An error with this code and message.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { error, message: message.into() }
    }
}

/// BrokerRegistration.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Registration {
    /// Who.
    pub broker: BrokerId,
    /// The id of the cluster that it expects to join.
    pub cluster_id: String,
    /// Identifies the registering process.
    pub incarnation: IncarnationId,
    /// Its listeners.
    pub endpoints: Vec<Endpoint>,
    /// Its supported features.
    pub features: Vec<FeatureRange>,
    /// Its rack.
    pub rack: Option<String>,
    /// Its log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// Epoch that its last process left in the clean shutdown marker; `None` when there is no such
    /// marker, and for request versions below 3.
    pub previous_epoch: Option<BrokerEpoch>,
    /// Its replicas that have changed since the clean shutdown. They are treated as uncleanly shut
    /// down.
    pub damaged: Vec<TopicPartition>,
}

/// BrokerHeartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// Who.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: BrokerEpoch,
    /// Offset after the last metadata record it applied (the wire carries the offset before this).
    pub metadata_end: Offset,
    /// It wants to be or to stay fenced.
    pub want_fence: bool,
    /// It wants to stop.
    pub want_shut_down: bool,
    /// Its log directories that failed.
    pub offline_log_dirs: Vec<DirectoryId>,
    /// Its capacity for replicas, if reported.
    pub resources: Option<Resources>,
}

/// The response to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeartbeatReply {
    /// It applied its own registration.
    pub is_caught_up: bool,
    /// It is fenced.
    pub is_fenced: bool,
    /// It may stop now.
    pub should_shut_down: bool,
}

/// AlterPartition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterPartition {
    /// The requesting leader.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: BrokerEpoch,
    /// What it proposes.
    pub proposals: Vec<(TopicPartition, IsrProposal)>,
}

/// The outcome of one proposal.
pub type ProposalOutcome = (TopicPartition, Result<AlteredPartition, ErrorCode>);

/// A partition after an accepted proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlteredPartition {
    /// Leader, ISR and epochs.
    pub committed: IsrCommitted,
    /// Uncleanly elected, recovery not yet reported.
    pub recovering: bool,
}

/// CreateTopics.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CreateTopics {
    /// What to create.
    pub topics: Vec<NewTopic>,
    /// Check only.
    pub validate_only: bool,
}

/// One topic to create.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Its id, which the caller draws at random.
    pub id: TopicId,
    /// Number of partitions; `None` is 1 (wire value -1).
    pub partition_count: Option<i32>,
    /// Replicas of each partition; `None` is 1 (wire value -1).
    pub replication_factor: Option<i16>,
    /// Exactly these replicas, in assignment order; excludes the two counts. Empty: round-robin
    /// over active brokers.
    pub assignments: Vec<(PartitionId, Vec<BrokerId>)>,
    /// Its configuration.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic that was created, or would be.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CreatedTopic {
    /// Its id.
    pub id: TopicId,
    /// Number of partitions.
    pub partition_count: usize,
    /// Replicas of each.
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
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: TopicId,
}

/// IncrementalAlterConfigs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterConfigs {
    /// What to change.
    pub resources: Vec<ResourceChanges>,
    /// Check only.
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
    /// Its index.
    pub partition: PartitionId,
}

/// Kinds of election a client may ask for. The last three are the KIP's and need the unclean
/// recovery manager.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ElectionKind {
    /// Wire value 0: give leadership to the first replica.
    Preferred,
    /// Wire value 1: give a leaderless partition any live replica.
    Unclean,
    /// Wire value 2: elect the replica with the best log, after inspecting at least all last known
    /// ELR members.
    LongestLogBalanced,
    /// Wire value 3: give a leaderless partition the best log found within a few seconds.
    LongestLogProactive,
    /// Wire value 4: elect the given replicas, one per requested partition, in the same order.
    Designated(Vec<BrokerId>),
}

/// ElectLeaders.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ElectLeaders {
    /// The election type of ElectLeaders.
    pub kind: ElectionKind,
    /// The partitions. `None` means all, and omits those that need no election from the response.
    pub partitions: Option<Vec<PartitionName>>,
}

/// The result of one GetReplicaLogInfo request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaLogs {
    /// The request's id.
    pub query: QueryId,
    /// The broker it was sent to.
    pub broker: BrokerId,
    /// The response; `None` if the connection failed, it timed out or it was malformed.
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
    /// Each partition's log. Requested partitions that are missing are requested again.
    pub logs: Vec<(TopicPartition, Result<ReplicaLog, ErrorCode>)>,
}

/// The end of one replica's log. Ordered by leader epoch, then offset; the greater log is the
/// better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaLog {
    /// Leader epoch of the last record; `None` in a log without records (wire value -1).
    pub last_written_leader_epoch: Option<LeaderEpoch>,
    /// Log end offset.
    pub log_end_offset: Offset,
    /// Leader epoch of the partition as the broker knows it; `None` if it knows none yet.
    pub current_leader_epoch: Option<LeaderEpoch>,
}

/// AlterPartitionReassignments, of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reassignment {
    /// The partition.
    pub partition: PartitionName,
    /// The target replicas in assignment order; `None` cancels a reassignment in progress.
    pub target: Option<Vec<BrokerId>>,
}

/// AssignReplicasToDirs, of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DirectoryAssignment {
    /// The reporting broker.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: BrokerEpoch,
    /// The partition.
    pub id: TopicPartition,
    /// The replica's log directory.
    pub directory: DirectoryId,
}

/// UpdateFeatures: all levels are changed, or none.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UpdateFeatures {
    /// What to change.
    pub updates: Vec<FeatureUpdate>,
    /// Check only.
    pub validate_only: bool,
}

/// The level of one feature.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FeatureUpdate {
    /// The feature name.
    pub name: String,
    /// The level wanted; 0 turns it off.
    pub level: i16,
    /// The direction that the operator intends.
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
    /// An update of one feature from level `from` to `level`.
    pub fn single(name: &str, from: i16, level: i16) -> UpdateFeatures {
        let change = if level < from { LevelChange::Downgrade } else { LevelChange::Upgrade };
        let update = FeatureUpdate { name: name.to_owned(), level, change };
        UpdateFeatures { updates: vec![update], validate_only: false }
    }
}
