//! ConsumerGroupHeartbeat (68): a member of a KIP-848 group reports its partitions and receives its
//! assignment. ackmark's members send their session timeout in a tagged field; in Kafka it is a
//! broker setting.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::prelude::*;
use crate::kafka::wire::millis;

pub(super) type Request = ConsumerGroupHeartbeatRequest;
pub(super) type Response = ConsumerGroupHeartbeatResponse;

pub(super) const SPEC: Spec = Spec::new(68, versions(0, 1), 0, Served::Broker);

/// The tag of the request field that holds the member's session timeout, in milliseconds (int32).
const SESSION_TIMEOUT: i32 = 10_000;

/// Adds the member's session `timeout` to `request`.
pub fn with_session_timeout(
    request: ConsumerGroupHeartbeatRequest,
    timeout: Duration,
) -> ConsumerGroupHeartbeatRequest {
    let value = Bytes::copy_from_slice(&millis(timeout).to_be_bytes());
    request.with_unknown_tagged_field(SESSION_TIMEOUT, value)
}

/// Returns the session timeout that a member asks for, if it does.
pub fn session_timeout(request: &ConsumerGroupHeartbeatRequest) -> Option<Duration> {
    let value = request.unknown_tagged_fields.get(&SESSION_TIMEOUT)?;
    let value = i32::from_be_bytes(value.as_ref().try_into().ok()?);
    Some(Duration::from_millis(u64::try_from(value).ok()?))
}

schema_message!(ConsumerGroupHeartbeatRequest, {
    group_id 0: String,
    member_id 0: String,
    member_epoch 0: I32,
    instance_id 0: String,
    rack_id 0: String,
    rebalance_timeout_ms 0: I32,
    subscribed_topic_names 0: [String],
    subscribed_topic_regex 1: String,
    server_assignor 0: String,
    topic_partitions 0: [{ topic_id 0: UUID, partitions 0: [I32] }],
});

schema_message!(ConsumerGroupHeartbeatResponse, {
    throttle_time_ms 0: I32,
    error_code 0: I16,
    error_message 0: String,
    member_id 0: String,
    member_epoch 0: I32,
    heartbeat_interval_ms 0: I32,
    assignment 0: (nullable {
        topic_partitions 0: [{ topic_id 0: UUID, partitions 0: [I32] }]
    }),
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{
        GroupId, TopicName, consumer_group_heartbeat_request, consumer_group_heartbeat_response,
    };
    use uuid::Uuid;

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let owned = consumer_group_heartbeat_request::TopicPartitions::default()
            .with_topic_id(Uuid::from_u128(7))
            .with_partitions(vec![0, 2]);
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_member_id(text("member-1"))
            .with_member_epoch(3)
            .with_instance_id(Some(text("instance")))
            .with_rack_id(Some(text("rack")))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![TopicName(text("topic"))]))
            .with_subscribed_topic_regex((version >= 1).then(|| text("t.*")))
            .with_server_assignor(Some(text("uniform")))
            .with_topic_partitions(Some(vec![owned]));
        with_session_timeout(request, Duration::from_secs(1))
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let assigned = consumer_group_heartbeat_response::TopicPartitions::default()
            .with_topic_id(Uuid::from_u128(7))
            .with_partitions(vec![1]);
        let assignment = consumer_group_heartbeat_response::Assignment::default()
            .with_topic_partitions(vec![assigned]);
        ConsumerGroupHeartbeatResponse::default()
            .with_error_message(Some(text("why")))
            .with_member_id(Some(text("member-1")))
            .with_member_epoch(3)
            .with_heartbeat_interval_ms(5_000)
            .with_assignment(Some(assignment))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_says_when_it_is_missed() {
        let plain = ConsumerGroupHeartbeatRequest::default();
        assert_eq!(session_timeout(&plain), None);
        let told = with_session_timeout(plain, Duration::from_millis(1_500));
        assert_eq!(session_timeout(&told), Some(Duration::from_millis(1_500)));
    }
}
