//! LeaveGroup (13): members leave a group, or are removed by name.

use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::prelude::*;

pub(super) type Request = LeaveGroupRequest;
pub(super) type Response = LeaveGroupResponse;

pub(super) const SPEC: Spec = Spec::new(13, versions(0, 5), 4, Served::Broker);

schema_message!(LeaveGroupRequest, {
    group_id 0: String,
    member_id 0 to 2: String,
    members 3: [{ member_id 3: String, group_instance_id 3: String, reason 5: String }],
});

schema_message!(LeaveGroupResponse, {
    throttle_time_ms 1: I32,
    error_code 0: I16,
    members 3: [{ member_id 3: String, group_instance_id 3: String, error_code 3: I16 }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{GroupId, leave_group_request, leave_group_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let request = LeaveGroupRequest::default().with_group_id(GroupId(text("group")));
        if version < 3 {
            return request.with_member_id(text("member-1"));
        }
        let member = leave_group_request::MemberIdentity::default()
            .with_member_id(text("member-1"))
            .with_group_instance_id(Some(text("instance")))
            .with_reason((version >= 5).then(|| text("closed")));
        request.with_members(vec![member])
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        if version < 3 {
            return LeaveGroupResponse::default().with_error_code(25);
        }
        let member = leave_group_response::MemberResponse::default()
            .with_member_id(text("member-1"))
            .with_group_instance_id(Some(text("instance")))
            .with_error_code(82);
        LeaveGroupResponse::default().with_members(vec![member])
    }
}
