//! AlterPartitionReassignments (45): starts or cancels reassignments. `kafka-reassign-partitions`
//! sends it.

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use super::prelude::*;

pub(super) type Request = AlterPartitionReassignmentsRequest;
pub(super) type Response = AlterPartitionReassignmentsResponse;

pub(super) const SPEC: Spec = Spec::new(45, versions(0, 0), 0, Served::Both);

schema_message!(AlterPartitionReassignmentsRequest, {
    timeout_ms 0: I32,
    topics 0: [{ name 0: String, partitions 0: [{ partition_index 0: I32, replicas 0: [I32] }] }],
});

schema_message!(AlterPartitionReassignmentsResponse, {
    throttle_time_ms 0: I32,
    error_code 0: I16,
    error_message 0: String,
    responses 0: [{
        name 0: String,
        partitions 0: [{ partition_index 0: I32, error_code 0: I16, error_message 0: String }],
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{
        alter_partition_reassignments_request, alter_partition_reassignments_response,
    };

    use super::*;
    use crate::kafka::wire::tests::samples::{name, nodes};

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        let partition = alter_partition_reassignments_request::ReassignablePartition::default()
            .with_partition_index(1)
            .with_replicas(Some(nodes()));
        let topic = alter_partition_reassignments_request::ReassignableTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        Request::default().with_topics(vec![topic])
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let partition =
            alter_partition_reassignments_response::ReassignablePartitionResponse::default()
                .with_partition_index(1)
                .with_error_code(39);
        let topic = alter_partition_reassignments_response::ReassignableTopicResponse::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        Response::default().with_responses(vec![topic])
    }
}
