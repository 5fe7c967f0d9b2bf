//! FindCoordinator (10): which broker coordinates a group.

use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::prelude::*;

pub(super) type Request = FindCoordinatorRequest;
pub(super) type Response = FindCoordinatorResponse;

pub(super) const SPEC: Spec = Spec::new(10, versions(0, 6), 3, Served::Broker);

schema_message!(FindCoordinatorRequest, {
    key 0 to 3: String,
    key_type 1: I8,
    coordinator_keys 4: [String],
});

schema_message!(FindCoordinatorResponse, {
    throttle_time_ms 1: I32,
    error_code 0 to 3: I16,
    error_message 1 to 3: String,
    node_id 0 to 3: I32,
    host 0 to 3: String,
    port 0 to 3: I32,
    coordinators 4: [{
        key 4: String,
        node_id 4: I32,
        host 4: String,
        port 4: I32,
        error_code 4: I16,
        error_message 4: String,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{BrokerId, find_coordinator_response};

    use super::*;
    use crate::kafka::wire::tests::samples::text;

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        if version >= 4 {
            let groups = vec![text("group"), text("other")];
            return FindCoordinatorRequest::default().with_coordinator_keys(groups);
        }
        FindCoordinatorRequest::default().with_key(text("group"))
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        if version >= 4 {
            let coordinator = find_coordinator_response::Coordinator::default()
                .with_key(text("group"))
                .with_node_id(BrokerId(2))
                .with_host(text("127.0.0.1"))
                .with_port(9092)
                .with_error_message(None);
            return FindCoordinatorResponse::default().with_coordinators(vec![coordinator]);
        }
        let response = FindCoordinatorResponse::default()
            .with_error_code(15)
            .with_node_id(BrokerId(-1))
            .with_port(-1);
        if version >= 1 { response.with_error_message(Some(text("no leader"))) } else { response }
    }
}
