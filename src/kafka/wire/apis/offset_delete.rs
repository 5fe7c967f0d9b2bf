//! OffsetDelete (47): deletes a group's offsets of some partitions.

use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::prelude::*;

pub(super) type Request = OffsetDeleteRequest;
pub(super) type Response = OffsetDeleteResponse;

pub(super) const SPEC: Spec = Spec::new(47, versions(0, 0), NEWEST, Served::Broker);

schema_message!(OffsetDeleteRequest, {
    group_id 0: String,
    topics 0: [{ name 0: String, partitions 0: [{ partition_index 0: I32 }] }],
});

schema_message!(OffsetDeleteResponse, {
    error_code 0: I16,
    throttle_time_ms 0: I32,
    topics 0: [{ name 0: String, partitions 0: [{ partition_index 0: I32, error_code 0: I16 }] }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{GroupId, offset_delete_request, offset_delete_response};

    use super::*;
    use crate::kafka::wire::tests::samples::{name, text};

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        let partition = offset_delete_request::OffsetDeleteRequestPartition::default();
        let topic = offset_delete_request::OffsetDeleteRequestTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition.with_partition_index(1)]);
        OffsetDeleteRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_topics(vec![topic])
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let partition = offset_delete_response::OffsetDeleteResponsePartition::default()
            .with_partition_index(1)
            .with_error_code(86);
        let topic = offset_delete_response::OffsetDeleteResponseTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        OffsetDeleteResponse::default().with_topics(vec![topic])
    }
}
