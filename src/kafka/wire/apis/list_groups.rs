//! ListGroups (16): the groups that one broker coordinates.

use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use super::prelude::*;

pub(super) type Request = ListGroupsRequest;
pub(super) type Response = ListGroupsResponse;

pub(super) const SPEC: Spec = Spec::new(16, versions(0, 5), 3, Served::Broker);

schema_message!(ListGroupsRequest, {
    states_filter 4: [String],
    types_filter 5: [String],
});

schema_message!(ListGroupsResponse, {
    throttle_time_ms 1: I32,
    error_code 0: I16,
    groups 0: [{
        group_id 0: String,
        protocol_type 0: String,
        group_state 4: String,
        group_type 5: String,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{GroupId, list_groups_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let states = if version >= 4 { vec![text("Stable")] } else { vec![] };
        let types = if version >= 5 { vec![text("classic")] } else { vec![] };
        ListGroupsRequest::default().with_states_filter(states).with_types_filter(types)
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        let mut group = list_groups_response::ListedGroup::default()
            .with_group_id(GroupId(text("group")))
            .with_protocol_type(text("consumer"));
        if version >= 4 {
            group.group_state = text("Stable");
        }
        if version >= 5 {
            group.group_type = text("classic");
        }
        ListGroupsResponse::default().with_groups(vec![group])
    }
}
