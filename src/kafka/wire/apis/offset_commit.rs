//! OffsetCommit (8): commits a group's offsets.

use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::prelude::*;

pub(super) type Request = OffsetCommitRequest;
pub(super) type Response = OffsetCommitResponse;

pub(super) const SPEC: Spec = Spec::new(8, versions(2, 9), 8, Served::Broker);

schema_message!(OffsetCommitRequest, {
    group_id 0: String,
    generation_id_or_member_epoch 0: I32,
    member_id 0: String,
    group_instance_id 7: String,
    retention_time_ms 2 to 4: I64,
    topics 0: [{
        name 0: String,
        partitions 0: [{
            partition_index 0: I32,
            committed_offset 0: I64,
            committed_leader_epoch 6: I32,
            committed_metadata 0: String,
        }],
    }],
});

schema_message!(OffsetCommitResponse, {
    throttle_time_ms 3: I32,
    topics 0: [{ name 0: String, partitions 0: [{ partition_index 0: I32, error_code 0: I16 }] }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{GroupId, offset_commit_request, offset_commit_response};

    use super::*;
    use crate::kafka::wire::tests::samples::{name, text};

    pub(in crate::kafka::wire) fn request(version: i16) -> Request {
        let partition = offset_commit_request::OffsetCommitRequestPartition::default()
            .with_partition_index(1)
            .with_committed_offset(60)
            .with_committed_leader_epoch(if version >= 6 { 4 } else { -1 })
            .with_committed_metadata(Some(text("note")));
        let topic = offset_commit_request::OffsetCommitRequestTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        OffsetCommitRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_generation_id_or_member_epoch(3)
            .with_member_id(text("member-1"))
            .with_group_instance_id((version >= 7).then(|| text("instance")))
            .with_topics(vec![topic])
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let partition = offset_commit_response::OffsetCommitResponsePartition::default()
            .with_partition_index(1)
            .with_error_code(22);
        let topic = offset_commit_response::OffsetCommitResponseTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        OffsetCommitResponse::default().with_topics(vec![topic])
    }
}
