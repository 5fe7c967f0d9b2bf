//! DeleteGroups (42): deletes groups and their offsets.

use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::prelude::*;

pub(super) type Request = DeleteGroupsRequest;
pub(super) type Response = DeleteGroupsResponse;

pub(super) const SPEC: Spec = Spec::new(42, versions(0, 2), 2, Served::Broker);

schema_message!(DeleteGroupsRequest, { groups_names 0: [String] });

schema_message!(DeleteGroupsResponse, {
    throttle_time_ms 0: I32,
    results 0: [{ group_id 0: String, error_code 0: I16 }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{GroupId, delete_groups_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("group"))])
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let result = delete_groups_response::DeletableGroupResult::default()
            .with_group_id(GroupId(text("group")))
            .with_error_code(68);
        DeleteGroupsResponse::default().with_results(vec![result])
    }
}
