//! ListPartitionReassignments (46): lists the reassignments in progress. `kafka-topics --describe`
//! sends it along with every description.

use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::prelude::*;

pub(super) type Request = ListPartitionReassignmentsRequest;
pub(super) type Response = ListPartitionReassignmentsResponse;

pub(super) const SPEC: Spec = Spec::new(46, versions(0, 0), 0, Served::Broker);

schema_message!(ListPartitionReassignmentsRequest, {
    timeout_ms 0: I32,
    topics 0: [{ name 0: String, partition_indexes 0: [I32] }],
});

schema_message!(ListPartitionReassignmentsResponse, {
    throttle_time_ms 0: I32,
    error_code 0: I16,
    error_message 0: String,
    topics 0: [{
        name 0: String,
        partitions 0: [{
            partition_index 0: I32,
            replicas 0: [I32],
            adding_replicas 0: [I32],
            removing_replicas 0: [I32],
        }],
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{
        list_partition_reassignments_request, list_partition_reassignments_response,
    };

    use super::*;
    use crate::kafka::wire::tests::samples::{name, nodes};

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        let topic =
            list_partition_reassignments_request::ListPartitionReassignmentsTopics::default()
                .with_name(name("bench"))
                .with_partition_indexes(vec![0, 1]);
        Request::default().with_topics(Some(vec![topic]))
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let partition =
            list_partition_reassignments_response::OngoingPartitionReassignment::default()
                .with_replicas(nodes())
                .with_adding_replicas(nodes());
        let topic = list_partition_reassignments_response::OngoingTopicReassignment::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        Response::default().with_topics(vec![topic])
    }
}
