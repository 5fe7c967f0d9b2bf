//! DeleteRecords (21): raises log start offsets.

use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use super::prelude::*;

pub(super) type Request = DeleteRecordsRequest;
pub(super) type Response = DeleteRecordsResponse;

pub(super) const SPEC: Spec = Spec::new(21, versions(0, 2), 2, Served::Broker);

schema_message!(DeleteRecordsRequest, {
    topics 0: [{ name 0: String, partitions 0: [{ index 0: I32, offset 0: I64 }] }],
    timeout_ms 0: I32,
});

schema_message!(DeleteRecordsResponse, {
    throttle_time_ms 0: I32,
    topics 0: [{
        name 0: String,
        partitions 0: [{ index 0: I32, low_watermark 0: I64, error_code 0: I16 }],
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::{delete_records_request, delete_records_response};

    use super::*;
    use crate::kafka::wire::tests::samples::name;

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        let partition = delete_records_request::DeleteRecordsPartition::default()
            .with_partition_index(1)
            .with_offset(60);
        let topic = delete_records_request::DeleteRecordsTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(500)
    }

    pub(in crate::kafka::wire) fn response(_version: i16) -> Response {
        let partition = delete_records_response::DeleteRecordsPartitionResult::default()
            .with_partition_index(1)
            .with_low_watermark(60);
        let topic = delete_records_response::DeleteRecordsTopicResult::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        DeleteRecordsResponse::default().with_topics(vec![topic])
    }
}
