//! Routes partition requests to their replicas, and handles produces and offset lookups.

use super::Replicas;
use super::stepping::InputData;
use crate::cluster::shard::env::{Log, ShardEnv};
use crate::cluster::shard::log_info;
use crate::cluster::shard::message::{
    FetchPart, Message, OffsetFound, OffsetQuery, Part, PartitionRequest, PartitionResponse,
    ProducePart,
};
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::broker::Unable;
use crate::kafka::protocol::partition::{Input, Partition, Sequence};
use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{
    Acks, ErrorCode, KnownProducer, MonotonicTime, Offset, ProducerEpoch, ProducerId, TopicId,
    TopicPartition,
};

impl<L: Log> Replicas<L> {
    /// Appends a batch if its partition is on this shard, or posts it to its owner.
    pub(in crate::cluster::shard) fn submit_produce<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        produce: ProducePart,
    ) {
        let id = produce.partition;
        let Some(slot) = self.slot(id) else {
            let request = PartitionRequest::Produce(produce);
            return cx.shard.post_to_owner(id, Message::Ask(part, request));
        };
        if let Err(error) = self.produce(cx, slot, part, &produce) {
            cx.shard.respond(part, PartitionResponse::Produced(Err(error), None));
        }
    }

    /// Starts a read if its partition is on this shard, or posts it to its owner.
    pub(in crate::cluster::shard) fn submit_fetch<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        fetch: FetchPart,
    ) {
        let id = fetch.partition;
        match self.slot(id) {
            Some(slot) => self.fetch(cx, slot, part, fetch),
            None => cx.shard.post_to_owner(id, Message::Ask(part, PartitionRequest::Fetch(fetch))),
        }
    }

    /// Handles a partition request that was posted to this shard, and responds with an error if the
    /// shard has no such replica.
    pub(in crate::cluster::shard) fn dispatch<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        request: PartitionRequest,
    ) {
        let slot = self.slot(request.partition());
        let response = match request {
            PartitionRequest::Produce(produce) => {
                let slot = slot.ok_or(ErrorCode::UnknownTopicOrPartition);
                match slot.and_then(|slot| self.produce(cx, slot, part, &produce)) {
                    Ok(()) => return,
                    Err(error) => PartitionResponse::Produced(Err(error), None),
                }
            }
            PartitionRequest::Fetch(fetch) => {
                let Some(slot) = slot else { return fetch.fail_unknown(cx.shard, part) };
                return self.fetch(cx, slot, part, fetch);
            }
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
                let absent = || log_info::absent(&cx.shard.metadata, id);
                let mut info = self.find(id).map_or_else(absent, log_info::present);
                if cx.env.is_superseded(id) {
                    log_info::rank_superseded(cx.shard, id, &mut info);
                }
                PartitionResponse::LogInfo(info)
            }
            PartitionRequest::StoredBytes(id) => PartitionResponse::StoredBytes(
                self.find(id).map(|replica| replica.log.stored_bytes()),
            ),
            PartitionRequest::Group(..) | PartitionRequest::Groups(_) => {
                return cx.shard.fail_invariant("a group request reached a replica");
            }
        };
        cx.shard.respond(part, response);
    }

    /// Validates a batch and passes it to the state machine, which responds later. If an error is
    /// returned, the caller must respond instead.
    fn produce<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        part: Part,
        produce: &ProducePart,
    ) -> Result<(), ErrorCode> {
        if cx.shard.is_stopping {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let (mut acks, deadline) = self.completion(cx.shard, part, produce);
        let replica = self.get_mut(slot).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let admitted = replica.retention.admit(cx.shard.config.log.message_bytes_max);
        if admitted.is_err() && replica.machine.is_leader() {
            // This leader cannot honour the topic's flush settings, so look for an in-sync replica
            // to hand leadership to: another broker may have a durability mode that can.
            replica.seek_successor(cx, Unable::Append);
        }
        let bytes_max = admitted?;
        let header = record::validate_produced(&produce.records, bytes_max)
            .map_err(|error| error.error_code())?;
        let append_started = if produce.wants_stamps { cx.read_clock() } else { cx.shard.now };
        if replica.machine.is_leader() {
            replica.retention.check_timestamps(&header, cx.env)?;
            replica.require_space(cx)?;
            replica.roll_if_old(append_started);
            replica.require_files(cx)?;
            acks = cx.shard.handovers.admit(cx.shard.now, replica.id, acks);
        }
        let sequence = sequence(cx.shard, replica.id.topic, &replica.log, &header);
        let input = Input::Produce {
            request: part.into(),
            acks,
            record_count: header.record_count.unsigned_abs(),
            sequence,
            deadline,
        };
        let input_data = InputData::Produced {
            part: produce,
            record_count: i64::from(header.record_count),
            append_started,
        };
        self.step_with(cx, slot, input, &input_data);
        Ok(())
    }

    /// Returns the `acks` that a produce waits for, and its deadline.
    ///
    /// Normally these are the request's own. But while this shard has more than
    /// `undurable_bytes_max` waiting for the disk, an `acks=0` batch from another shard's
    /// connection is treated as `acks=1`. That shard cannot see this one's backlog, so keeping the
    /// batch in flight is what applies backpressure to its connection.
    fn completion(
        &self,
        shard: &Shard,
        part: Part,
        produce: &ProducePart,
    ) -> (Acks, MonotonicTime) {
        if produce.acks == Acks::None
            && part.origin != shard.id
            && self.overview.undurable_bytes > shard.config.undurable_bytes_max
        {
            return (Acks::Leader, shard.now.plus(shard.config.connections_idle_max));
        }
        (produce.acks, produce.deadline)
    }

    fn offset(&self, id: TopicPartition, query: OffsetQuery) -> Result<OffsetFound, ErrorCode> {
        let replica = self.find(id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match replica.machine.is_leader() {
            true => look_up(&replica.machine, query),
            false => Err(ErrorCode::NotLeaderOrFollower),
        }
    }
}

/// The sequence of an idempotent producer's batch, with the log's state of that producer.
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

fn look_up(machine: &Partition, query: OffsetQuery) -> Result<OffsetFound, ErrorCode> {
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
