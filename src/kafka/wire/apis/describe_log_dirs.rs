//! DescribeLogDirs (35): reports the size of each of a broker's replicas on disk. `kafka-log-dirs`
//! sends it.

use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::prelude::*;

pub(super) type Request = DescribeLogDirsRequest;
pub(super) type Response = DescribeLogDirsResponse;

pub(super) const SPEC: Spec = Spec::new(35, versions(1, 4), 2, Served::Broker);

schema_message!(DescribeLogDirsRequest, { topics 0: [{ topic 0: String, partitions 0: [I32] }] });

schema_message!(DescribeLogDirsResponse, {
    throttle_time_ms 0: I32,
    error_code 3: I16,
    results 0: [{
        error_code 0: I16,
        log_dir 0: String,
        topics 0: [{
            name 0: String,
            partitions 0: [{
                partition_index 0: I32,
                partition_size 0: I64,
                offset_lag 0: I64,
                is_future_key 0: BOOL,
            }],
        }],
        total_bytes 4: I64,
        usable_bytes 4: I64,
    }],
});

#[cfg(test)]
pub(super) mod samples {
    use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
    use kafka_protocol::messages::describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
    };

    use super::*;
    use crate::kafka::wire::tests::samples::name;

    pub(in crate::kafka::wire) fn request(_version: i16) -> Request {
        let topic =
            DescribableLogDirTopic::default().with_topic(name("bench")).with_partitions(vec![0, 1]);
        Request::default().with_topics(Some(vec![topic]))
    }

    pub(in crate::kafka::wire) fn response(version: i16) -> Response {
        let partition = DescribeLogDirsPartition::default().with_partition_size(4096);
        let topic = DescribeLogDirsTopic::default()
            .with_name(name("bench"))
            .with_partitions(vec![partition]);
        let result =
            DescribeLogDirsResult::default().with_log_dir("/data".into()).with_topics(vec![topic]);
        let result = if version < 4 { result } else { result.with_usable_bytes(1 << 40) };
        Response::default().with_results(vec![result])
    }
}
