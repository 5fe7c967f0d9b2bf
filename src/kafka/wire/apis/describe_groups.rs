//! DescribeGroups (15): groups with their members.

use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use super::prelude::*;

pub(super) type Request = DescribeGroupsRequest;
pub(super) type Response = DescribeGroupsResponse;

pub(super) const SPEC: Spec = Spec::new(15, versions(0, 6), 5, Served::Broker);

schema_message!(DescribeGroupsRequest, {
    groups 0: [String],
    include_authorized_operations 3: BOOL,
});

schema_message!(DescribeGroupsResponse, {
    throttle_time_ms 1: I32,
    groups 0: [{
        error_code 0: I16,
        error_message 6: String,
        group_id 0: String,
        group_state 0: String,
        protocol_type 0: String,
        protocol_data 0: String,
        members 0: [{
            member_id 0: String,
            group_instance_id 4: String,
            client_id 0: String,
            client_host 0: String,
            member_metadata 0: BYTES,
            member_assignment 0: BYTES,
        }],
        authorized_operations 3: I32,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use bytes::Bytes;
    use kafka_protocol::messages::{GroupId, describe_groups_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        DescribeGroupsRequest::default()
            .with_groups(vec![GroupId(text("group"))])
            .with_include_authorized_operations(version >= 3)
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        let member = describe_groups_response::DescribedGroupMember::default()
            .with_member_id(text("member-1"))
            .with_group_instance_id((version >= 4).then(|| text("instance")))
            .with_client_id(text("client"))
            .with_client_host(text("/127.0.0.1"))
            .with_member_metadata(Bytes::from_static(&[0, 1]))
            .with_member_assignment(Bytes::from_static(&[2, 3]));
        let group = describe_groups_response::DescribedGroup::default()
            .with_group_id(GroupId(text("group")))
            .with_error_message((version >= 6).then(|| text("no such group")))
            .with_group_state(text("Stable"))
            .with_protocol_type(text("consumer"))
            .with_protocol_data(text("range"))
            .with_members(vec![member]);
        DescribeGroupsResponse::default().with_groups(vec![group])
    }
}
