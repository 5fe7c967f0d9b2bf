//! SyncGroup (14): the group leader submits the assignment, and each member receives its part.

use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::prelude::*;

pub(super) type Request = SyncGroupRequest;
pub(super) type Response = SyncGroupResponse;

pub(super) const SPEC: Spec = Spec::new(14, versions(0, 5), 4, Served::Broker);

schema_message!(SyncGroupRequest, {
    group_id 0: String,
    generation_id 0: I32,
    member_id 0: String,
    group_instance_id 3: String,
    protocol_type 5: String,
    protocol_name 5: String,
    assignments 0: [{ member_id 0: String, assignment 0: BYTES }],
});

schema_message!(SyncGroupResponse, {
    throttle_time_ms 1: I32,
    error_code 0: I16,
    protocol_type 5: String,
    protocol_name 5: String,
    assignment 0: BYTES,
});

#[cfg(test)]
pub(super) mod samples {
    use bytes::Bytes;
    use kafka_protocol::messages::{GroupId, sync_group_request};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let assignment = sync_group_request::SyncGroupRequestAssignment::default()
            .with_member_id(text("member-1"))
            .with_assignment(Bytes::from_static(&[0, 1, 2]));
        SyncGroupRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_generation_id(3)
            .with_member_id(text("member-1"))
            .with_group_instance_id((version >= 3).then(|| text("instance")))
            .with_protocol_type((version >= 5).then(|| text("consumer")))
            .with_protocol_name((version >= 5).then(|| text("range")))
            .with_assignments(vec![assignment])
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        SyncGroupResponse::default()
            .with_protocol_type((version >= 5).then(|| text("consumer")))
            .with_protocol_name((version >= 5).then(|| text("range")))
            .with_assignment(Bytes::from_static(&[0, 1, 2]))
    }
}
