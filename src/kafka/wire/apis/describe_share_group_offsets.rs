//! DescribeShareGroupOffsets (90): the offsets of share groups (KIP-932). ackmark only sends it.

use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};

use super::prelude::*;

pub(super) type Request = DescribeShareGroupOffsetsRequest;
pub(super) type Response = DescribeShareGroupOffsetsResponse;

pub(super) const SPEC: Spec = Spec::new(90, versions(0, 0), 0, Served::Neither);

schema_message!(DescribeShareGroupOffsetsRequest, {
    groups 0: [{ group_id 0: String, topics 0: [{ topic_name 0: String, partitions 0: [I32] }] }],
});

schema_message!(DescribeShareGroupOffsetsResponse, {
    throttle_time_ms 0: I32,
    groups 0: [{
        group_id 0: String,
        topics 0: [{
            topic_name 0: String,
            topic_id 0: UUID,
            partitions 0: [{
                partition_index 0: I32,
                start_offset 0: I64,
                leader_epoch 0: I32,
                error_code 0: I16,
                error_message 0: String,
            }],
        }],
        error_code 0: I16,
        error_message 0: String,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::GroupId;
    use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
    use kafka_protocol::messages::describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
        DescribeShareGroupOffsetsResponseTopic,
    };

    use super::*;
    use crate::kafka::wire::tests::samples::{id, name, text};

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        let group = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(GroupId(text("group")))
            .with_topics(None);
        Request::default().with_groups(vec![group])
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let partition = DescribeShareGroupOffsetsResponsePartition::default().with_start_offset(60);
        let topic = DescribeShareGroupOffsetsResponseTopic::default()
            .with_topic_name(name("bench"))
            .with_topic_id(id())
            .with_partitions(vec![partition]);
        let group = DescribeShareGroupOffsetsResponseGroup::default()
            .with_group_id(GroupId(text("group")))
            .with_topics(vec![topic]);
        Response::default().with_groups(vec![group])
    }
}
