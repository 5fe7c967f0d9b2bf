//! OffsetFetch (9): reads committed offsets; several groups at once from version 8.

use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};

use super::prelude::*;

pub(super) type Request = OffsetFetchRequest;
pub(super) type Response = OffsetFetchResponse;

pub(super) const SPEC: Spec = Spec::new(9, versions(1, 9), 6, Served::Broker);

schema_message!(OffsetFetchRequest, {
    group_id 0 to 7: String,
    topics 0 to 7: [{ name 0: String, partition_indexes 0: [I32] }],
    groups 8: [{
        group_id 8: String,
        member_id 9: String,
        member_epoch 9: I32,
        topics 8: [{ name 8: String, partition_indexes 8: [I32] }],
    }],
    require_stable 7: BOOL,
});

schema_message!(OffsetFetchResponse, {
    throttle_time_ms 3: I32,
    topics 0 to 7: [{
        name 0: String,
        partitions 0: [{
            partition_index 0: I32,
            committed_offset 0: I64,
            committed_leader_epoch 5: I32,
            metadata 0: String,
            error_code 0: I16,
        }],
    }],
    error_code 2 to 7: I16,
    groups 8: [{
        group_id 8: String,
        topics 8: [{
            name 8: String,
            partitions 8: [{
                partition_index 8: I32,
                committed_offset 8: I64,
                committed_leader_epoch 8: I32,
                metadata 8: String,
                error_code 8: I16,
            }],
        }],
        error_code 8: I16,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{GroupId, offset_fetch_request, offset_fetch_response};

    use super::*;
    use crate::kafka::wire::tests::samples::{name, text};

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let request = OffsetFetchRequest::default().with_require_stable(version >= 7);
        if version >= 8 {
            let topic = offset_fetch_request::OffsetFetchRequestTopics::default()
                .with_name(name("bench"))
                .with_partition_indexes(vec![0, 1]);
            let group = offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(GroupId(text("group")))
                .with_topics(Some(vec![topic]));
            let every_topic = group.clone().with_topics(None);
            return request.with_groups(vec![group, every_topic]);
        }
        let topic = offset_fetch_request::OffsetFetchRequestTopic::default()
            .with_name(name("bench"))
            .with_partition_indexes(vec![0, 1]);
        request.with_group_id(GroupId(text("group"))).with_topics(Some(vec![topic]))
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        if version >= 8 {
            let partition = offset_fetch_response::OffsetFetchResponsePartitions::default()
                .with_partition_index(1)
                .with_committed_offset(60)
                .with_committed_leader_epoch(4)
                .with_metadata(Some(text("note")));
            let topic = offset_fetch_response::OffsetFetchResponseTopics::default()
                .with_name(name("bench"))
                .with_partitions(vec![partition]);
            let group = offset_fetch_response::OffsetFetchResponseGroup::default()
                .with_group_id(GroupId(text("group")))
                .with_topics(vec![topic]);
            return OffsetFetchResponse::default().with_groups(vec![group]);
        }
        let partition = offset_fetch_response::OffsetFetchResponsePartition::default()
            .with_partition_index(1)
            .with_committed_offset(60)
            .with_committed_leader_epoch(if version >= 5 { 4 } else { -1 })
            .with_metadata(Some(text("note")));
        let topic = offset_fetch_response::OffsetFetchResponseTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        OffsetFetchResponse::default().with_topics(vec![topic])
    }
}
