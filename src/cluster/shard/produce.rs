//! Handles Produce: passes each batch to its partition, and responds to the client once every
//! partition has responded.

use std::ops::Range;
use std::time::Duration;

use super::clients::{Clients, RequestContext};
use super::describe::is_internal;
use super::env::ShardEnv;
use super::limits::REUSED_ENTRIES_MAX;
use super::message::{Part, ProducePart, Sender};
use super::replicas::Replicas;
use super::state::Context;
use crate::kafka::types::{Acks, BrokerStamps, ErrorCode, Offset, TopicId, TopicPartition};
use crate::kafka::wire::{ByTopic, FlatProduce, ProducePartitionResponse};

/// First version of Produce that may carry zstd.
const ZSTD_VERSION_MIN: i16 = 7;

/// The produce requests in flight, in a slab whose entries keep their lists for reuse. A request's
/// ticket is its index in the slab. The index becomes free once every partition of the request has
/// responded.
#[derive(Default)]
pub(super) struct Produces {
    entries: Vec<PendingProduce>,
    free: Vec<usize>,
    has_responded: bool,
}

#[derive(Default)]
struct PendingProduce {
    /// The request to respond to, or `None` if this entry of the slab is free.
    request: Option<RequestContext>,
    acks: Option<Acks>,
    /// The number of partitions that have not responded yet.
    waiting: usize,
    /// The topic names, copied so that the frame's read buffer can be reused.
    names: String,
    response: ByTopic<Topic, ProducePartitionResponse>,
}

struct Topic {
    /// The range of the topic's name in [`PendingProduce::names`].
    name: Range<usize>,
    id: Option<TopicId>,
}

impl Produces {
    /// Takes the batches out of `produce` and submits them.
    pub(super) fn start<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        replicas: &mut Replicas<P::Log>,
        request: RequestContext,
        produce: &mut FlatProduce,
    ) {
        let ticket = self.free.pop().unwrap_or_else(|| {
            self.entries.push(PendingProduce::default());
            self.entries.len() - 1
        });
        let pending = &mut self.entries[ticket];
        let first_part = Part::new(cx.shard.id, Sender::Produce, ticket as u64);
        let (acks, received) = (Acks::from_wire(produce.acks), request.received);
        let timeout = Duration::from_millis(produce.timeout_ms.unsigned_abs().into());
        let (deadline, wants_stamps) = (received.plus(timeout), produce.wants_stamps);
        for (name, batches) in produce.topics.iter_mut() {
            let id = cx.shard.metadata.topic_id(name);
            pending.push_topic(name, id);
            for batch in batches {
                let part = first_part.with_index(pending.response.partitions().len());
                let checked = check(request.head.version, acks, name, id, &batch.records);
                pending.response.push(ProducePartitionResponse {
                    partition: batch.partition,
                    error: checked.err().unwrap_or(ErrorCode::None),
                    base_offset: None,
                    log_start_offset: None,
                    error_message: None,
                    current_leader: None,
                    stamps: None,
                });
                let Ok((acks, topic)) = checked else { continue };
                let partition = TopicPartition { topic, partition: batch.partition };
                let records = std::mem::take(&mut batch.records);
                let batch =
                    ProducePart { partition, acks, records, deadline, received, wants_stamps };
                replicas.submit_produce(cx, part, batch);
                pending.waiting += 1;
            }
        }
        (pending.request, pending.acks) = (Some(request), acks);
        if pending.waiting == 0 {
            self.respond(cx, clients, ticket);
        }
    }

    /// Handles the response of one partition.
    pub(super) fn complete_part<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        part: Part,
        result: Result<Offset, ErrorCode>,
        stamps: Option<BrokerStamps>,
    ) {
        let ticket = part.ticket as usize;
        let Some(pending) = self.entries.get_mut(ticket).filter(|entry| entry.waiting > 0) else {
            return cx.shard.fail_invariant("a partition responded to a finished produce");
        };
        let partition = &mut pending.response.partitions_mut()[part.place()];
        match result {
            Ok(base_offset) => partition.base_offset = Some(base_offset),
            Err(error) => partition.error = error,
        }
        partition.stamps = stamps;
        pending.waiting -= 1;
        if pending.waiting == 0 {
            self.respond(cx, clients, ticket);
        }
    }

    /// Whether a response was sent since the last call.
    pub(super) fn take_has_responded(&mut self) -> bool {
        std::mem::take(&mut self.has_responded)
    }

    fn respond<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        clients: &mut Clients,
        ticket: usize,
    ) {
        let pending = &mut self.entries[ticket];
        let Some(request) = pending.request.take() else {
            return cx.shard.fail_invariant("a produce completed twice");
        };
        if pending.acks != Some(Acks::None) {
            pending.finish_response(cx);
            let (names, topics) = (&pending.names, pending.response.iter());
            let topics = topics.map(|(topic, partitions)| (&names[topic.name.clone()], partitions));
            clients.respond_with(cx.io, request, |out, head| out.produce_response(head, topics));
            self.has_responded = true;
        } else if pending
            .response
            .partitions()
            .iter()
            .all(|partition| partition.error == ErrorCode::None)
        {
            clients.skip_response(cx.io, request);
        } else {
            // An `acks=0` request gets no response, so closing the connection is the only way to
            // tell the client of the error.
            clients.close(cx.io, request.connection);
        }
        if pending.response.entries().max(pending.names.len()) > REUSED_ENTRIES_MAX {
            *pending = PendingProduce::default();
        }
        pending.names.clear();
        pending.response.clear();
        self.free.push(ticket);
    }
}

impl PendingProduce {
    fn push_topic(&mut self, name: &str, id: Option<TopicId>) {
        let start = self.names.len();
        self.names.push_str(name);
        self.response.push_topic(Topic { name: start..self.names.len(), id });
    }

    /// Turns unknown-topic errors for partitions that exist on other brokers into
    /// NOT_LEADER_OR_FOLLOWER (see `Shard::refine_error`), and sets the `answered` timestamp of
    /// each traced batch.
    fn finish_response<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let mut now = None;
        for (topic, partitions) in self.response.iter_mut() {
            let Some(topic) = topic.id else { continue };
            for response in partitions {
                let id = TopicPartition { topic, partition: response.partition };
                cx.shard.refine_error(&mut response.error, id);
                if let Some(stamps) = &mut response.stamps {
                    stamps.answered = *now.get_or_insert_with(|| cx.read_clock());
                }
            }
        }
    }
}

/// Performs the checks of a batch that do not need its partition's state. Returns the validated
/// `acks` and topic id.
fn check(
    version: i16,
    acks: Option<Acks>,
    topic_name: &str,
    topic: Option<TopicId>,
    records: &[u8],
) -> Result<(Acks, TopicId), ErrorCode> {
    let acks = acks.ok_or(ErrorCode::InvalidRequiredAcks)?;
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if is_internal(topic_name) {
        return Err(ErrorCode::InvalidTopic);
    }
    if version < ZSTD_VERSION_MIN && is_zstd(records) {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    Ok((acks, topic))
}

/// Returns whether the first batch in `records` is compressed with zstd. The compression type is in
/// the low three bits of the header's attributes.
fn is_zstd(records: &[u8]) -> bool {
    const ATTRIBUTES_AT: usize = 22;
    const ZSTD: u8 = 4;
    records.get(ATTRIBUTES_AT).is_some_and(|attributes| attributes & 7 == ZSTD)
}
