//! Parts of requests, answered by the machine of their partition. Fetches are in `serving`.

use super::Replicas;
use super::stepping::InputData;
use crate::host::env::{Log, ShardEnv};
use crate::host::log_info;
use crate::host::message::{
    Message, OffsetFound, OffsetQuery, Part, PartitionRequest, PartitionResponse, ProducePart,
};
use crate::host::shard::{Context, Shard};
use crate::protocol::group::coordinator as group;
use crate::protocol::partition::{Input, Partition, Sequence};
use crate::record::{self, BatchHeader};
use crate::types::{
    ErrorCode, KnownProducer, Offset, ProducerEpoch, ProducerId, TopicId, TopicPartition,
};

impl<L: Log> Replicas<L> {
    /// A part of a request, for a partition this shard owns.
    pub(in crate::host) fn ask<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        question: PartitionRequest,
    ) {
        let answer = match question {
            PartitionRequest::Produce(produce) => match self.produce(cx, part, &produce) {
                Ok(()) => return,
                Err(error) => PartitionResponse::Produced(Err(error), None),
            },
            PartitionRequest::Fetch(fetch) => return self.fetch(cx, part, fetch),
            PartitionRequest::Moment(id, moment) => return self.find_moment(cx, part, id, moment),
            PartitionRequest::DeleteRecords { partition, before, deadline } => {
                match self.delete_records(cx, part, partition, before, deadline) {
                    Ok(()) => return,
                    Err(error) => PartitionResponse::Offset(Err(error)),
                }
            }
            PartitionRequest::Offset(id, query) => {
                PartitionResponse::Offset(self.offset(id, query))
            }
            PartitionRequest::LogInfo(id) => {
                let replica = self.slot(id).and_then(|slot| self.get(slot));
                let absent = || log_info::absent(&cx.shard.metadata, id);
                PartitionResponse::LogInfo(replica.map_or_else(absent, log_info::present))
            }
            PartitionRequest::StoredBytes(id) => {
                let replica = self.slot(id).and_then(|slot| self.get(slot));
                PartitionResponse::StoredBytes(replica.map(|replica| replica.log.stored_bytes()))
            }
            // Coordinators have their own questions; a replica coordinates nothing.
            PartitionRequest::Group(_, asked) => {
                PartitionResponse::Group(asked.1.refused(ErrorCode::NotCoordinator))
            }
            PartitionRequest::Groups(_) => {
                PartitionResponse::Group(group::Answer::List(Err(ErrorCode::NotCoordinator)))
            }
        };
        cx.shard.post(part.origin, Message::Answer(part, answer));
    }

    fn produce<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        produce: &ProducePart,
    ) -> Result<(), ErrorCode> {
        let slot = self.slot(produce.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let replica = self.get_mut(slot).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let bytes_max = replica.retention.admit(cx.shard.config.log.message_bytes_max)?;
        let header = record::validate_produced(&produce.records, bytes_max)
            .map_err(|error| error.error_code())?;
        let append_started = cx.io.now();
        if replica.machine.is_leader() {
            replica.retention.check_timestamps(&header, cx.env)?;
            replica.roll_if_old(append_started);
            self.require_files(cx, slot)?;
        }
        let sequence =
            self.get(slot).and_then(|it| sequence(cx.shard, it.id.topic, &it.log, &header));
        let input = Input::Produce {
            request: part.into(),
            acks: produce.acks,
            record_count: header.record_count.unsigned_abs(),
            sequence,
            deadline: produce.deadline,
        };
        let input_data = InputData::Produced {
            part: produce,
            record_count: i64::from(header.record_count),
            append_started,
        };
        self.step_with(cx, slot, input, &input_data);
        Ok(())
    }

    fn offset(&self, id: TopicPartition, query: OffsetQuery) -> Result<OffsetFound, ErrorCode> {
        let replica = self.slot(id).and_then(|slot| self.get(slot));
        let replica = replica.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match replica.machine.is_leader() {
            true => answer_query(&replica.machine, query),
            false => Err(ErrorCode::NotLeaderOrFollower),
        }
    }
}

/// Where the batch of an idempotent producer belongs, and what the log says of that producer.
fn sequence(
    shard: &Shard,
    topic: TopicId,
    log: &impl Log,
    header: &BatchHeader,
) -> Option<Sequence> {
    let id = ProducerId(header.producer_id);
    (id.0 >= 0).then(|| Sequence {
        epoch: ProducerEpoch(header.producer_epoch),
        base_sequence: header.base_sequence,
        producer: match log.contents().producers.get(id) {
            KnownProducer::New if shard.deleted_topics.may_have_had(&shard.metadata, topic, id) => {
                KnownProducer::Forgotten
            }
            known => known,
        },
    })
}

fn answer_query(machine: &Partition, query: OffsetQuery) -> Result<OffsetFound, ErrorCode> {
    let leader_epoch = machine.leader_epoch();
    let found = |offset| OffsetFound { offset, leader_epoch, timestamp_ms: None };
    match query {
        OffsetQuery::Latest => machine.latest_offset_for_clients().map(found),
        OffsetQuery::LogEnd => Ok(found(machine.log_end_offset())),
        OffsetQuery::Earliest => {
            let start = machine.log_start_offset();
            let of_record = machine.leader_epochs().of_last_record(start.plus(1));
            Ok(OffsetFound { leader_epoch: of_record.or(leader_epoch), ..found(start) })
        }
        OffsetQuery::EpochEnd(epoch) => Ok(match machine.epoch_end(epoch) {
            Some((epoch, offset)) => OffsetFound { leader_epoch: Some(epoch), ..found(offset) },
            None => OffsetFound { leader_epoch: None, ..found(Offset(-1)) },
        }),
    }
}
