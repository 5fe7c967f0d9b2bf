//! JoinGroup (11): a member takes part in its group's next generation.

use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::prelude::*;

pub(super) type Request = JoinGroupRequest;
pub(super) type Response = JoinGroupResponse;

pub(super) const SPEC: Spec = Spec::new(11, versions(0, 9), 6, Served::Broker);

schema_message!(JoinGroupRequest, {
    group_id 0: String,
    session_timeout_ms 0: I32,
    rebalance_timeout_ms 1: I32,
    member_id 0: String,
    group_instance_id 5: String,
    protocol_type 0: String,
    protocols 0: [{ name 0: String, metadata 0: BYTES }],
    reason 8: String,
});

schema_message!(JoinGroupResponse, {
    throttle_time_ms 2: I32,
    error_code 0: I16,
    generation_id 0: I32,
    protocol_type 7: String,
    protocol_name 0: String,
    leader 0: String,
    skip_assignment 9: BOOL,
    member_id 0: String,
    members 0: [{ member_id 0: String, group_instance_id 5: String, metadata 0: BYTES }],
});

#[cfg(test)]
pub(super) mod samples {
    use bytes::Bytes;
    use kafka_protocol::messages::{GroupId, join_group_request, join_group_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let protocol = join_group_request::JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(&[0, 1, 2]));
        let instance = (version >= 5).then(|| text("instance"));
        JoinGroupRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_session_timeout_ms(10_000)
            .with_rebalance_timeout_ms(if version >= 1 { 60_000 } else { -1 })
            .with_member_id(text("member-1"))
            .with_group_instance_id(instance)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol])
            .with_reason((version >= 8).then(|| text("rebalance")))
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        let member = join_group_response::JoinGroupResponseMember::default()
            .with_member_id(text("member-1"))
            .with_group_instance_id((version >= 5).then(|| text("instance")))
            .with_metadata(Bytes::from_static(&[0, 1, 2]));
        JoinGroupResponse::default()
            .with_generation_id(3)
            .with_protocol_type((version >= 7).then(|| text("consumer")))
            .with_protocol_name(Some(text("range")))
            .with_leader(text("member-1"))
            .with_skip_assignment(version >= 9)
            .with_member_id(text("member-1"))
            .with_members(vec![member])
    }
}
