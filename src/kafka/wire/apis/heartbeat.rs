//! Heartbeat (12): a member renews its session with its coordinator. In a tagged field that only
//! ackmark has, the response may say that the member's JoinGroup has arrived and is waiting for the
//! other members (spec/rebalancing.md 6.3).

use bytes::Bytes;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::prelude::*;

pub(super) type Request = HeartbeatRequest;
pub(super) type Response = HeartbeatResponse;

pub(super) const SPEC: Spec = Spec::new(12, versions(0, 4), JOINED_FROM, Served::Broker);

/// The first version whose response can carry [`JOINED`].
const JOINED_FROM: i16 = 4;

/// The tag of the response field that says that the member's JoinGroup is waiting at the
/// coordinator. It has no value.
const JOINED: i32 = 10_000;

/// Marks `response` as being for a member whose JoinGroup is waiting, if `version` has tagged
/// fields.
pub fn with_joined(response: HeartbeatResponse, version: i16) -> HeartbeatResponse {
    if version < JOINED_FROM {
        return response;
    }
    response.with_unknown_tagged_field(JOINED, Bytes::new())
}

/// Returns whether the coordinator has the member's JoinGroup and has not answered it.
pub fn is_joined(response: &HeartbeatResponse) -> bool {
    response.unknown_tagged_fields.contains_key(&JOINED)
}

schema_message!(HeartbeatRequest, {
    group_id 0: String,
    generation_id 0: I32,
    member_id 0: String,
    group_instance_id 3: String,
});

schema_message!(HeartbeatResponse, {
    throttle_time_ms 1: I32,
    error_code 0: I16,
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::GroupId;

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        HeartbeatRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_generation_id(3)
            .with_member_id(text("member-1"))
            .with_group_instance_id((version >= 3).then(|| text("instance")))
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        with_joined(HeartbeatResponse::default().with_error_code(27), version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_flexible_versions_say_that_a_member_has_joined() {
        let answer = |version| with_joined(HeartbeatResponse::default(), version);
        assert_eq!([3, 4].map(|version| is_joined(&answer(version))), [false, true]);
        assert!(!is_joined(&HeartbeatResponse::default()));
    }
}
