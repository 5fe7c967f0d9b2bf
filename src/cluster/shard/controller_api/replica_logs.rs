//! The controller's side of GetReplicaLogInfo, which finds log ends for an unclean recovery.

use bytes::Bytes;

use crate::kafka::protocol::controller::{ReplicaLog, ReplicaLogsAnswer};
use crate::kafka::types::{ErrorCode, TopicId, TopicPartition};
use crate::kafka::wire::{self, ApiKey, ReplicaLogInfo, ReplicaLogInfoRequest};

const VERSION: i16 = 0;

/// Encodes a GetReplicaLogInfo request for `partitions`. Returns `None` if encoding fails.
pub fn request(partitions: &[TopicPartition]) -> Option<Bytes> {
    let mut topics: Vec<(TopicId, Vec<_>)> = Vec::new();
    for id in partitions {
        match topics.last_mut().filter(|(topic, _)| *topic == id.topic) {
            Some((_, indexes)) => indexes.push(id.partition),
            None => topics.push((id.topic, vec![id.partition])),
        }
    }
    let request = wire::Request::GetReplicaLogInfo(ReplicaLogInfoRequest { topics: Some(topics) });
    wire::encode_request(0, "ackmark-controller", VERSION, &request).ok()
}

/// Decodes a broker's response; `None` if it is malformed.
pub fn answer(frame: Bytes) -> Option<ReplicaLogsAnswer> {
    let response = wire::parse_response(ApiKey::GetReplicaLogInfo, VERSION, frame);
    let Ok((_, wire::Response::GetReplicaLogInfo(response))) = response else { return None };
    let logs = response.topics.into_iter().flat_map(|(topic, replicas)| {
        replicas.into_iter().map(move |replica| {
            let partition = replica.partition;
            (TopicPartition { topic, partition }, log(&replica))
        })
    });
    Some(ReplicaLogsAnswer { broker_epoch: response.broker_epoch, logs: logs.collect() })
}

fn log(replica: &ReplicaLogInfo) -> Result<ReplicaLog, ErrorCode> {
    match replica.error {
        ErrorCode::None => Ok(ReplicaLog {
            last_written_leader_epoch: replica.last_written_leader_epoch,
            log_end_offset: replica.log_end_offset,
            current_leader_epoch: replica.current_leader_epoch,
        }),
        error => Err(error),
    }
}
