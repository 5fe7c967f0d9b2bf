//! Maps each Kafka error code to the client's reaction, which follows Kafka's Java client, and to
//! advice for the user. A code that is not in the table is not retried, and is reported by its name
//! alone.

use std::time::Duration;

use kafka_protocol::error::ResponseError;

use crate::kafka::types::ErrorCode;

/// The pause before a retry, which is the default of the Java client's `retry.backoff.ms`.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The total time for which quotas may delay a request before the client gives up. The value is a
/// convention.
pub(crate) const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    /// The client sends the request again after `RETRY_BACKOFF`.
    Retry,
    /// The client looks up the leader or the coordinator again, and sends the request there after
    /// `RETRY_BACKOFF`.
    RefreshMetadata,
    /// The client sends the request again after the response's `throttle_time_ms`.
    AwaitQuota,
    /// The client immediately fetches all partitions in a new fetch session.
    NewSession,
    /// An idempotent producer sends the batch again in sequence order, although Kafka does not
    /// classify the error as retriable.
    Resend,
    GiveUp,
}

/// Groups of errors, each with the client's reaction and with advice for the user in case the error
/// persists.
const TABLE: &[(&[ResponseError], Reaction, &str)] = {
    use Reaction::*;
    use ResponseError::*;
    &[
        (
            &[
                LeaderNotAvailable,
                NotLeaderOrFollower,
                ReplicaNotAvailable,
                FencedLeaderEpoch,
                UnknownLeaderEpoch,
                PreferredLeaderNotAvailable,
                EligibleLeadersNotAvailable,
                ElectionNotNeeded,
            ],
            RefreshMetadata,
            "try again once every partition has a stable leader",
        ),
        (
            &[UnknownTopicOrPartition, UnknownTopicId, InconsistentTopicId],
            RefreshMetadata,
            "check that nothing else deletes the run's topics",
        ),
        (&[NotController], RefreshMetadata, "check that the cluster has an active controller"),
        (
            &[NotCoordinator, CoordinatorNotAvailable],
            RefreshMetadata,
            "check that the internal topics have leaders",
        ),
        (
            &[NetworkException, ListenerNotFound],
            RefreshMetadata,
            "check the brokers' listeners and network",
        ),
        (&[KafkaStorageError], RefreshMetadata, "look for a full or offline log directory"),
        (&[RequestTimedOut], Retry, "look for a slow follower or controller"),
        (
            &[NotEnoughReplicas, NotEnoughReplicasAfterAppend],
            Retry,
            "bring the missing replicas back into the ISR",
        ),
        (
            &[
                CoordinatorLoadInProgress,
                OffsetNotAvailable,
                UnstableOffsetCommit,
                ShareSessionLimitReached,
            ],
            Retry,
            "try again once the brokers have settled",
        ),
        (&[CorruptMessage], Retry, "the broker's log says why it rejected a batch as corrupt"),
        (
            &[ThrottlingQuotaExceeded],
            AwaitQuota,
            "use fewer --partitions, or raise this user's controller_mutation_rate",
        ),
        (
            &[
                FetchSessionIdNotFound,
                InvalidFetchSessionEpoch,
                FetchSessionTopicIdError,
                ShareSessionNotFound,
                InvalidShareSessionEpoch,
            ],
            NewSession,
            "raise max.incremental.fetch.session.cache.slots",
        ),
        (
            &[OutOfOrderSequenceNumber, UnknownProducerId, InvalidProducerEpoch],
            Resend,
            "look for the error with which an earlier batch failed",
        ),
        (
            &[TopicAuthorizationFailed, ClusterAuthorizationFailed],
            GiveUp,
            "grant this user Describe, Write and Read on the run's topics, and Create and Delete unless \
             you name one with --topic",
        ),
        (
            &[SaslAuthenticationFailed, UnsupportedSaslMechanism, IllegalSaslState],
            GiveUp,
            "check the login and its sasl.mechanism",
        ),
        (
            &[MessageTooLarge, RecordListTooLarge],
            GiveUp,
            "lower --batch-size and --record-bytes, or raise message.max.bytes",
        ),
        (
            &[
                PolicyViolation,
                InvalidConfig,
                InvalidPartitions,
                InvalidReplicationFactor,
                InvalidReplicaAssignment,
                InvalidTopicException,
            ],
            GiveUp,
            "choose a --replication-factor, --min-isr, --partitions, --topic-prefix or \
             --topic-config that the cluster allows",
        ),
        (&[TopicDeletionDisabled], GiveUp, "deleting needs delete.topic.enable=true"),
        (&[InvalidTimestamp], GiveUp, "synchronise this machine's clock with the brokers' clocks"),
        (&[UnsupportedCompressionType], GiveUp, "choose another --compression"),
        (
            &[
                UnknownServerError,
                InvalidRecord,
                InvalidRequest,
                InvalidRequiredAcks,
                UnsupportedVersion,
                UnsupportedForMessageFormat,
            ],
            GiveUp,
            "the broker's log has the reason",
        ),
    ]
};

fn row(code: ErrorCode) -> Option<(Reaction, &'static str)> {
    let error = ResponseError::try_from_code(code.code())?;
    let (_, reaction, advice) = TABLE.iter().find(|(errors, ..)| errors.contains(&error))?;
    Some((*reaction, advice))
}

/// Returns the client's reaction to `code`. A code that is not in the table, including success,
/// yields `GiveUp`: the request is not sent again.
pub(crate) fn reaction(code: ErrorCode) -> Reaction {
    row(code).map_or(Reaction::GiveUp, |(reaction, _)| reaction)
}

pub(crate) fn is_retriable(code: ErrorCode) -> bool {
    !matches!(reaction(code), Reaction::GiveUp | Reaction::Resend)
}

pub(crate) fn is_unauthorized(code: ErrorCode) -> bool {
    matches!(
        ResponseError::try_from_code(code.code()),
        Some(ResponseError::TopicAuthorizationFailed | ResponseError::ClusterAuthorizationFailed)
    )
}

pub(crate) fn advice(code: ErrorCode) -> Option<&'static str> {
    row(code).map(|(_, advice)| advice)
}

/// Works like [`advice`] for an error that a result stores by its name.
pub(crate) fn advice_by_name(name: &str) -> Option<&'static str> {
    let errors = TABLE.iter().flat_map(|(errors, ..)| *errors);
    advice(
        errors
            .map(|error| ErrorCode::from_code(error.code()))
            .find(|code| code.to_string() == name)?,
    )
}

/// Returns how long to wait for [`Reaction::AwaitQuota`]: the response's `throttle_time_ms`, but at
/// least the retry backoff.
pub(crate) fn throttle(throttle_time_ms: i32) -> Duration {
    Duration::from_millis(throttle_time_ms.try_into().unwrap_or(0)).max(RETRY_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_kafkas_retriable_errors_are_retried_and_none_has_two_rows() {
        for error in (-1..1_000).filter_map(ResponseError::try_from_code) {
            let code = ErrorCode::from_code(error.code());
            assert_eq!(is_retriable(code), error.is_retriable(), "{code}");
            assert!(TABLE.iter().filter(|row| row.0.contains(&error)).count() <= 1, "{code}");
            assert_eq!(advice_by_name(&code.to_string()), advice(code), "{code}");
        }
    }
}
