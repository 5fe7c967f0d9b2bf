//! ConsumerGroupDescribe (69): KIP-848 groups with their members. ackmark only sends it.

use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use super::prelude::*;

pub(super) type Request = ConsumerGroupDescribeRequest;
pub(super) type Response = ConsumerGroupDescribeResponse;

pub(super) const SPEC: Spec = Spec::new(69, versions(0, 0), 0, Served::Neither);

schema_message!(ConsumerGroupDescribeRequest, {
    group_ids 0: [String],
    include_authorized_operations 0: BOOL,
});

schema_message!(ConsumerGroupDescribeResponse, {
    throttle_time_ms 0: I32,
    groups 0: [{
        error_code 0: I16,
        error_message 0: String,
        group_id 0: String,
        group_state 0: String,
        group_epoch 0: I32,
        assignment_epoch 0: I32,
        assignor_name 0: String,
        members 0: [{
            member_id 0: String,
            instance_id 0: String,
            rack_id 0: String,
            member_epoch 0: I32,
            client_id 0: String,
            client_host 0: String,
            subscribed_topic_names 0: [String],
            subscribed_topic_regex 0: String,
            assignment 0: {
                topic_partitions 0: [{ topic_id 0: UUID, topic_name 0: String, partitions 0: [I32] }]
            },
            target_assignment 0: {
                topic_partitions 0: [{ topic_id 0: UUID, topic_name 0: String, partitions 0: [I32] }]
            },
        }],
        authorized_operations 0: I32,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::GroupId;
    use kafka_protocol::messages::consumer_group_describe_response::{
        Assignment, DescribedGroup, Member, TopicPartitions,
    };

    use super::*;
    use crate::kafka::wire::tests::samples::{id, name, text};

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        Request::default().with_group_ids(vec![GroupId(text("group"))])
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let assigned = TopicPartitions::default()
            .with_topic_id(id())
            .with_topic_name(name("bench"))
            .with_partitions(vec![1]);
        let assignment = Assignment::default().with_topic_partitions(vec![assigned]);
        let member = Member::default()
            .with_member_id(text("member-1"))
            .with_subscribed_topic_names(vec![name("bench")])
            .with_assignment(assignment.clone())
            .with_target_assignment(assignment);
        let group = DescribedGroup::default()
            .with_group_id(GroupId(text("group")))
            .with_members(vec![member]);
        Response::default().with_groups(vec![group])
    }
}
