//! After OFFSET_OUT_OF_RANGE, looks up the leader's log start and then its log end with
//! ListOffsets, on the fetch connection. The partition's state machine interprets them.

use std::ops::ControlFlow;

use bytes::Bytes;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ListOffsetsRequest, TopicName};

use crate::cluster::shard::env::Log;
use crate::cluster::shard::replicas::{Replica, Replicas};
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::Shard;
use crate::kafka::protocol::partition::{FollowerFetch, Input};
use crate::kafka::types::{BrokerId, ErrorCode, MonotonicTime, Offset};
use crate::kafka::wire::{self, ApiKey, Request, Response};

const LIST_OFFSETS_VERSION: i16 = 7;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A lookup in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetLookup {
    pub(super) slot: Slot,
    /// The replica's fetch position.
    pub(super) fetch: FollowerFetch,
    /// The leader's log start offset, from the first response. Once it is set, the second request
    /// asks for the log end.
    log_start_offset: Option<Offset>,
}

/// Takes the next offset lookup that a replica following `leader` has requested, if there is one.
pub(super) fn wanted<L: Log>(replicas: &mut Replicas<L>, leader: BrokerId) -> Option<OffsetLookup> {
    let slot = loop {
        let slot = replicas.followed.of(leader).asking.pop()?;
        let take_request = |replica: &mut Replica<L>| {
            // The replica may have changed leaders since it was listed under `leader`. Its wish for
            // an offset lookup is then meant for the new leader, and must not be cleared here.
            replica.machine.leader() == Some(leader)
                && std::mem::take(&mut replica.wants_leader_offsets)
        };
        if replicas.get_mut(slot).is_some_and(take_request) {
            break slot;
        }
    };
    let replica = replicas.get(slot)?;
    let offset = replica.machine.log_end_offset();
    let fetch = FollowerFetch {
        leader,
        leader_epoch: replica.machine.leader_epoch()?,
        offset,
        durable_offset: None,
        last_fetched_epoch: replica.machine.leader_epochs().of_last_record(offset),
        log_start_offset: replica.machine.log_start_offset(),
        not_before: MonotonicTime::ZERO,
    };
    Some(OffsetLookup { slot, fetch, log_start_offset: None })
}

/// Encodes the next request; `None` if the replica or the topic no longer exists.
pub(super) fn request<L: Log>(
    shard: &Shard,
    replicas: &Replicas<L>,
    lookup: &OffsetLookup,
) -> Option<Bytes> {
    let id = replicas.get(lookup.slot)?.id;
    let name = shard.metadata.topic(id.topic)?.name.clone();
    let timestamp = if lookup.log_start_offset.is_none() { EARLIEST } else { LATEST };
    let partition = ListOffsetsPartition::default()
        .with_partition_index(id.partition.0)
        .with_current_leader_epoch(lookup.fetch.leader_epoch.0)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(name.into()))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(shard.config.node_id.0.into())
        .with_topics(vec![topic]);
    let request = Request::ListOffsets(request);
    wire::encode_request(0, &shard.client_id, LIST_OFFSETS_VERSION, &request).ok()
}

/// Decodes the offset or the leader's error; `None` if the response is malformed.
pub(super) fn answer(frame: Bytes) -> Option<Result<Offset, ErrorCode>> {
    let response = wire::parse_response(ApiKey::ListOffsets, LIST_OFFSETS_VERSION, frame);
    let Ok((_, Response::ListOffsets(response))) = response else { return None };
    let entry = response.topics.first().and_then(|topic| topic.partitions.first());
    let found = entry.map(|entry| match ErrorCode::from_code(entry.error_code) {
        ErrorCode::None => Ok(Offset(entry.offset)),
        error => Err(error),
    });
    Some(found.unwrap_or(Err(ErrorCode::UnknownServerError)))
}

impl OffsetLookup {
    /// Handles the leader's offset or error from a ListOffsets response. After the log start
    /// offset, returns `Continue`, so that the log end is requested next. After the log end or an
    /// error, returns `Break` with the input for the follower's state machine.
    pub(super) fn found(
        self,
        found: Result<Offset, ErrorCode>,
    ) -> ControlFlow<Input, OffsetLookup> {
        let request_leader_epoch = self.fetch.leader_epoch;
        let failed = |error| ControlFlow::Break(Input::FetchFailed { request_leader_epoch, error });
        match (found, self.log_start_offset) {
            (Ok(start), None) => {
                ControlFlow::Continue(OffsetLookup { log_start_offset: Some(start), ..self })
            }
            (Ok(end), Some(_)) if self.is_of_another_topic(end) => {
                failed(ErrorCode::UnknownTopicId)
            }
            (Ok(log_end_offset), Some(log_start_offset)) => {
                ControlFlow::Break(Input::LeaderOffsets { log_start_offset, log_end_offset })
            }
            (Err(error), _) => failed(error),
        }
    }

    /// Returns whether the leader's `log_end_offset` must be that of a new topic with the same name,
    /// which ListOffsets cannot tell apart. A leader with a shorter log answers a fetch from an
    /// epoch that it knows with a divergence, and not with OFFSET_OUT_OF_RANGE.
    fn is_of_another_topic(&self, log_end_offset: Offset) -> bool {
        let FollowerFetch { offset, leader_epoch, last_fetched_epoch, .. } = self.fetch;
        log_end_offset < offset && last_fetched_epoch.is_some_and(|last| last <= leader_epoch)
    }
}
