//! The Kafka error codes that ackmark returns or understands.

use kafka_protocol::error::ResponseError;

macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $code:literal, $name:literal;)*) => {
        /// A Kafka protocol error code. The numbers are Kafka's (spec/kafka-wire.md).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorCode {
            $($(#[$doc])* $variant,)*
            /// A code that has no variant of its own.
            Other(i16),
        }

        impl ErrorCode {
            /// Returns the wire value.
            #[inline]
            pub fn code(self) -> i16 {
                match self {
                    $(ErrorCode::$variant => $code,)*
                    ErrorCode::Other(code) => code,
                }
            }

            /// Converts a wire value. Codes without a variant become [`ErrorCode::Other`].
            #[inline]
            pub fn from_code(code: i16) -> ErrorCode {
                match code {
                    $($code => ErrorCode::$variant,)*
                    other => ErrorCode::Other(other),
                }
            }

            /// Returns Kafka's name for the code.
            pub fn name(self) -> &'static str {
                match self {
                    $(ErrorCode::$variant => $name,)*
                    ErrorCode::Other(_) => "OTHER",
                }
            }
        }
    };
}

error_codes! {
    /// No error.
    None = 0, "NONE";
    /// The server failed in a way no other code names.
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR";
    /// The offset lies outside the log.
    OffsetOutOfRange = 1, "OFFSET_OUT_OF_RANGE";
    /// The batch's checksum or size is wrong.
    CorruptMessage = 2, "CORRUPT_MESSAGE";
    /// No such topic or partition.
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION";
    /// The partition has no leader now.
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE";
    /// This broker does not lead the partition.
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER";
    /// The request's own timeout passed first.
    RequestTimedOut = 7, "REQUEST_TIMED_OUT";
    /// The batch is larger than `max.message.bytes`.
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE";
    /// A committed offset's metadata string is too long.
    OffsetMetadataTooLarge = 12, "OFFSET_METADATA_TOO_LARGE";
    /// The connection to the server broke.
    NetworkException = 13, "NETWORK_EXCEPTION";
    /// The group's offsets and members are being read.
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS";
    /// The group has no coordinator now.
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE";
    /// This broker does not coordinate the group.
    NotCoordinator = 16, "NOT_COORDINATOR";
    /// The topic name is not allowed.
    InvalidTopic = 17, "INVALID_TOPIC_EXCEPTION";
    /// The committed ISR is under min ISR; nothing was appended.
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS";
    /// The batch was appended, but the ISR fell under min ISR before it was committed.
    NotEnoughReplicasAfterAppend = 20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND";
    /// `acks` is none of -1, 0, 1.
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS";
    /// The generation is not the group's.
    IllegalGeneration = 22, "ILLEGAL_GENERATION";
    /// The member has no protocol in common with the group.
    InconsistentGroupProtocol = 23, "INCONSISTENT_GROUP_PROTOCOL";
    /// The group id is empty.
    InvalidGroupId = 24, "INVALID_GROUP_ID";
    /// The group has no such member.
    UnknownMemberId = 25, "UNKNOWN_MEMBER_ID";
    /// The session timeout is outside what the coordinator allows.
    InvalidSessionTimeout = 26, "INVALID_SESSION_TIMEOUT";
    /// The group is rebalancing, and the member must rejoin.
    RebalanceInProgress = 27, "REBALANCE_IN_PROGRESS";
    /// The committed offsets do not fit into a batch.
    InvalidCommitOffsetSize = 28, "INVALID_COMMIT_OFFSET_SIZE";
    /// Not authorised for the cluster.
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED";
    /// A batch's timestamp lies too far in the future.
    InvalidTimestamp = 32, "INVALID_TIMESTAMP";
    /// The SASL mechanism is not enabled.
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM";
    /// The request is not valid in the connection's SASL state.
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE";
    /// The API version is not supported.
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION";
    /// The topic exists already.
    TopicAlreadyExists = 36, "TOPIC_ALREADY_EXISTS";
    /// The number of partitions is not allowed.
    InvalidPartitions = 37, "INVALID_PARTITIONS";
    /// The replication factor is not allowed.
    InvalidReplicationFactor = 38, "INVALID_REPLICATION_FACTOR";
    /// The replica assignment is not allowed.
    InvalidReplicaAssignment = 39, "INVALID_REPLICA_ASSIGNMENT";
    /// A configuration value is not allowed.
    InvalidConfig = 40, "INVALID_CONFIG";
    /// This controller is not the active one, or its metadata is older than the sender's.
    NotController = 41, "NOT_CONTROLLER";
    /// The request is malformed or inconsistent.
    InvalidRequest = 42, "INVALID_REQUEST";
    /// The request violates a cluster policy, for example because the brokers could not hold the
    /// replicas.
    PolicyViolation = 44, "POLICY_VIOLATION";
    /// An idempotent producer's batch is not the one that follows its last.
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER";
    /// The batch is of an earlier epoch of its producer.
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH";
    /// The producer is in no transaction.
    InvalidTxnState = 48, "INVALID_TXN_STATE";
    /// The operation was not attempted.
    OperationNotAttempted = 55, "OPERATION_NOT_ATTEMPTED";
    /// The credentials were rejected.
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED";
    /// The group has members.
    NonEmptyGroup = 68, "NON_EMPTY_GROUP";
    /// There is no such group.
    GroupIdNotFound = 69, "GROUP_ID_NOT_FOUND";
    /// The sender's leader epoch is older than the current one.
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH";
    /// The sender's leader epoch is newer than the one known here.
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH";
    /// The compression type is not allowed for this version.
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE";
    /// The sender's broker epoch is not the registered one.
    StaleBrokerEpoch = 77, "STALE_BROKER_EPOCH";
    /// The latest offset is not known yet after an election.
    OffsetNotAvailable = 78, "OFFSET_NOT_AVAILABLE";
    /// The member must rejoin with the id in this response.
    MemberIdRequired = 79, "MEMBER_ID_REQUIRED";
    /// The preferred leader cannot lead now.
    PreferredLeaderNotAvailable = 80, "PREFERRED_LEADER_NOT_AVAILABLE";
    /// The group has reached its maximum number of members.
    GroupMaxSizeReached = 81, "GROUP_MAX_SIZE_REACHED";
    /// Another member has taken this static member's place.
    FencedInstanceId = 82, "FENCED_INSTANCE_ID";
    /// No eligible replica is available to lead.
    EligibleLeadersNotAvailable = 83, "ELIGIBLE_LEADERS_NOT_AVAILABLE";
    /// No election is needed.
    ElectionNotNeeded = 84, "ELECTION_NOT_NEEDED";
    /// The partition's replicas are not being moved.
    NoReassignmentInProgress = 85, "NO_REASSIGNMENT_IN_PROGRESS";
    /// The group still subscribes to the topic whose offsets were to be deleted.
    GroupSubscribedToTopic = 86, "GROUP_SUBSCRIBED_TO_TOPIC";
    /// A record or batch failed validation.
    InvalidRecord = 87, "INVALID_RECORD";
    /// The partition epoch in the request is stale.
    InvalidUpdateVersion = 95, "INVALID_UPDATE_VERSION";
    /// No topic has this id.
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID";
    /// Another live broker has this id.
    DuplicateBrokerRegistration = 101, "DUPLICATE_BROKER_REGISTRATION";
    /// The broker id is not registered.
    BrokerIdNotRegistered = 102, "BROKER_ID_NOT_REGISTERED";
    /// The topic id does not match the topic.
    InconsistentTopicId = 103, "INCONSISTENT_TOPIC_ID";
    /// The cluster id differs.
    InconsistentClusterId = 104, "INCONSISTENT_CLUSTER_ID";
    /// A proposed ISR member may not join now.
    IneligibleReplica = 107, "INELIGIBLE_REPLICA";
    /// The change was applied and moved leadership away from the sender.
    NewLeaderElected = 108, "NEW_LEADER_ELECTED";
    /// The request asked a controller for broker endpoints, or a broker for controller endpoints.
    MismatchedEndpointType = 114, "MISMATCHED_ENDPOINT_TYPE";
    /// The member's epoch is not the one that the coordinator gave it, so it must rejoin.
    FencedMemberEpoch = 110, "FENCED_MEMBER_EPOCH";
    /// Another member still uses this instance id.
    UnreleasedInstanceId = 111, "UNRELEASED_INSTANCE_ID";
    /// The coordinator has no assignor of this name.
    UnsupportedAssignor = 112, "UNSUPPORTED_ASSIGNOR";
    /// The member epoch in an offset commit or fetch is not the member's current one.
    StaleMemberEpoch = 113, "STALE_MEMBER_EPOCH";
    /// The request asked for endpoints of neither brokers nor controllers.
    UnsupportedEndpointType = 115, "UNSUPPORTED_ENDPOINT_TYPE";
    /// The registration is not valid.
    InvalidRegistration = 119, "INVALID_REGISTRATION";
    /// The pattern of a subscription is not a valid regular expression.
    InvalidRegularExpression = 128, "INVALID_REGULAR_EXPRESSION";
    /// The log directory has failed.
    KafkaStorageError = 56, "KAFKA_STORAGE_ERROR";
    /// The fetch session id is unknown.
    FetchSessionIdNotFound = 70, "FETCH_SESSION_ID_NOT_FOUND";
    /// The fetch session epoch is not the expected one.
    InvalidFetchSessionEpoch = 71, "INVALID_FETCH_SESSION_EPOCH";
}

impl std::fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ErrorCode::Other(code) => match ResponseError::try_from_code(*code) {
                None | Some(ResponseError::Unknown(_)) => write!(f, "error {code}"),
                Some(error) => f.write_str(&upper_snake_case(&format!("{error:?}"))),
            },
            known => f.write_str(known.name()),
        }
    }
}

fn upper_snake_case(camel_case: &str) -> String {
    let mut name = String::new();
    for letter in camel_case.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_of_kafka_is_shown_by_name() {
        let shown = |code| ErrorCode::from_code(code).to_string();
        assert_eq!(shown(29), "TOPIC_AUTHORIZATION_FAILED");
        assert_eq!(shown(89), "THROTTLING_QUOTA_EXCEEDED");
        assert_eq!((-1..=127).find(|&code| shown(code).starts_with("error")), None);
        assert_eq!(shown(9_999), "error 9999");
    }
}
