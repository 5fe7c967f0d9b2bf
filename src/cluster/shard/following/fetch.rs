//! Builds a follower's fetch requests, and passes the partitions of a response to their state machines.

use bytes::Bytes;

use crate::cluster::shard::env::ShardEnv;
use crate::cluster::shard::replicas::{FetchedBatch, Replica, Replicas};
use crate::cluster::shard::state::{Context, Shard};
use crate::kafka::protocol::fetch_session::{NO_SESSION, SESSIONLESS};
use crate::kafka::protocol::partition::{BatchSpan, Fetched, FollowerFetch, Input};
use crate::kafka::record;
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset, TopicPartition};
use crate::kafka::wire::{
    FetchParams, FetchPartition, FetchPartitionResponse, FetchTopics, FetchingReplica, FrameEncoder,
};
use crate::runtime::engine::ConnectionId;

/// The Fetch version that followers send. It names topics by id and carries the replica's broker
/// epoch.
pub(super) const FETCH_VERSION: i16 = 17;

/// The wait, size and session of a fetch request.
pub(super) struct FetchLimits {
    pub(super) max_wait_ms: i32,
    pub(super) partition_max_bytes: i32,
    /// The id and the epoch of the fetch session.
    pub(super) session: (i32, i32),
}

impl FetchLimits {
    /// The limits of a request that only acknowledges. It is sent outside the fetch session, so
    /// that the fetch in flight stays parked.
    pub(super) const ACKNOWLEDGEMENT: FetchLimits =
        FetchLimits { max_wait_ms: 0, partition_max_bytes: 0, session: (NO_SESSION, SESSIONLESS) };
}

/// Builds one connection's requests in reused memory.
#[derive(Default)]
pub(super) struct FetchWriter {
    topics: FetchTopics,
    encoder: FrameEncoder,
}

impl FetchWriter {
    /// Adds a partition to the next request.
    pub(super) fn add<L>(
        &mut self,
        shard: &Shard,
        replica: &mut Replica<L>,
        fetch: &FollowerFetch,
        limits: &FetchLimits,
    ) {
        let takes_objects = limits.partition_max_bytes > 0
            && shard.config.replication.has_store()
            && replica.wants_records_until <= shard.now;
        let partition = FetchPartition {
            partition: replica.id.partition,
            current_leader_epoch: Some(fetch.leader_epoch),
            fetch_offset: fetch.offset,
            last_fetched_epoch: fetch.last_fetched_epoch,
            log_start_offset: Some(fetch.log_start_offset),
            partition_max_bytes: limits.partition_max_bytes,
            stamps: replica.follower_trace.take(),
            durable_offset: fetch.durable_offset,
            takes_objects,
        };
        self.topics.push_by_id(replica.id.topic, partition);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.partitions().is_empty()
    }

    /// Sends a request with the partitions added since the last one.
    pub(super) fn send<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        limits: &FetchLimits,
    ) {
        self.send_with(cx, connection, limits, None, &[]);
    }

    /// Sends a request like [`FetchWriter::send`], with the extra fields of a fetch stream's
    /// request: `stream_credit`, the total bytes that the leader may push, and the partitions to
    /// drop from the stream.
    pub(super) fn send_with<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        connection: ConnectionId,
        limits: &FetchLimits,
        stream_credit: Option<u64>,
        forgotten: &[TopicPartition],
    ) {
        let config = &cx.shard.config;
        let params = FetchParams {
            replica: Some(FetchingReplica { id: config.node_id, epoch: cx.shard.epoch }),
            max_wait_ms: limits.max_wait_ms,
            min_bytes: i32::from(limits.max_wait_ms > 0),
            max_bytes: config.replica_fetch_response_bytes_max as i32,
            session_id: limits.session.0,
            session_epoch: limits.session.1,
            trace_high_watermark: false,
            stream_credit,
        };
        self.encoder.fetch_request(
            &cx.shard.client_id,
            FETCH_VERSION,
            &params,
            &self.topics,
            forgotten,
        );
        self.topics.clear();
        // Without records, the frame is one piece.
        self.encoder.finish(|pieces| cx.io.send(connection, std::mem::take(&mut pieces[0]), &[]));
    }
}

/// One partition of a fetch response.
pub(super) struct PartitionData<'a> {
    pub(super) response: &'a FetchPartitionResponse,
    /// The partition's record batches, either from the response itself or read from the object
    /// store at the locations that the response names.
    pub(super) records: &'a [Bytes],
    pub(super) received: MonotonicTime,
}

/// Scratch space for one partition's batches.
#[derive(Default)]
pub(super) struct BatchLists {
    batches: Vec<FetchedBatch>,
    spans: Vec<BatchSpan>,
}

impl BatchLists {
    /// Passes one partition of a fetch session's response to the follower's state machine, and
    /// drops the next fetch if it would only repeat `fetch`, which the leader still holds.
    pub(super) fn apply<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        id: TopicPartition,
        fetch: &FollowerFetch,
        data: &PartitionData<'_>,
    ) {
        self.step(cx, replicas, id, fetch, data);
        // If the response carried only a high watermark and log start offset, the leader still
        // holds the fetch and waits for records, so an identical next fetch need not be sent.
        if data.records.is_empty()
            && !data.response.has_news()
            && let Some(replica) = replicas.slot(id).and_then(|slot| replicas.get_mut(slot))
        {
            let not_before = fetch.not_before;
            replica.next_fetch.take_if(|next| FollowerFetch { not_before, ..*next } == *fetch);
        }
    }

    /// Passes the response to `fetch` to the partition's state machine. Returns the fetch for the
    /// records after this response, or `None` if the response failed.
    pub(super) fn step<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &mut Replicas<P::Log>,
        id: TopicPartition,
        fetch: &FollowerFetch,
        data: &PartitionData<'_>,
    ) -> Option<FollowerFetch> {
        let slot = replicas.slot(id)?;
        let replica = replicas.get_mut(slot)?;
        let (response, request_leader_epoch) = (data.response, fetch.leader_epoch);
        let mut checked = match response.error {
            ErrorCode::None => {
                self.split(fetch.offset, data).map_err(|_| ErrorCode::CorruptMessage)
            }
            error => Err(error),
        };
        // A divergence also needs the log's files to exist: it may restart the log at a later
        // offset, and a log without files would reopen at offset 0.
        if checked.is_ok() && (!self.batches.is_empty() || response.diverging.is_some()) {
            checked = replica.require_files(cx);
        }
        if checked.is_ok() {
            // On a full disk the records are dropped, but the leader's offsets are still applied,
            // because retention needs them to free space.
            if !self.batches.is_empty()
                && let Err(error) = replica.require_space(cx)
            {
                self.batches.clear();
                self.spans.clear();
                checked = Err(error);
            }
            let fetched = Fetched {
                request_offset: fetch.offset,
                request_leader_epoch,
                batches: &self.spans,
                leader_start: response.log_start_offset.unwrap_or(Offset::ZERO),
                leader_high_watermark: response.high_watermark.unwrap_or(Offset::ZERO),
                diverging: response.diverging,
            };
            let records = match data.records {
                [records] if response.objects.is_empty() => Some(records),
                _ => None,
            };
            replicas.step_fetched(cx, slot, &fetched, &self.batches, records, data.received);
        }
        if let Err(error) = checked {
            replicas.step(cx, slot, Input::FetchFailed { request_leader_epoch, error });
        }
        let continued = (checked.is_ok() && !response.has_failed())
            .then(|| self.spans.last().map_or(*fetch, |last| fetch.continued(last)));
        self.batches.clear();
        self.spans.clear();
        continued
    }

    /// Splits the records into whole batches and checks their CRCs. A slice of an object may begin
    /// below the log end offset `end`, and continue beyond what the leader has: such batches are skipped.
    fn split(
        &mut self,
        mut end: Offset,
        data: &PartitionData<'_>,
    ) -> Result<(), record::BatchError> {
        for (index, chunk) in data.records.iter().enumerate() {
            let leaders_end = data.response.objects.get(index).map(|object| object.end_offset);
            for batch in record::batches(chunk) {
                let (header, range) = batch?;
                let bytes = chunk.slice(range);
                record::check_crc(&bytes, &header)?;
                let span = BatchSpan {
                    base_offset: header.base_offset,
                    end_offset: header.end_offset(),
                    leader_epoch: header.leader_epoch,
                };
                let is_wanted = |until| span.end_offset > end && span.end_offset <= until;
                if leaders_end.is_none_or(is_wanted) {
                    end = span.end_offset;
                    self.spans.push(span);
                    self.batches.push(FetchedBatch { span, bytes });
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::protocol::remote_wal::Location;
    use crate::kafka::record::BatchBuilder;
    use crate::kafka::types::{LeaderEpoch, PartitionId};

    /// Builds one batch with one record for each offset in `offsets`.
    fn batches(offsets: std::ops::Range<i64>) -> Bytes {
        let batch = |offset| {
            let mut builder = BatchBuilder::default();
            builder.start(0);
            builder.push(0, None, b"value");
            let mut batch = builder.finish().to_vec();
            record::stamp(&mut batch, Offset(offset), LeaderEpoch(1));
            batch
        };
        offsets.flat_map(batch).collect::<Vec<u8>>().into()
    }

    #[test]
    fn an_object_slice_is_trimmed_to_the_log_end_and_the_leaders_end() {
        let object = |end| Location {
            zone: None,
            key: String::new(),
            position: 0,
            length: 0,
            crc32c: 0,
            end_offset: Offset(end),
        };
        let mut response = FetchPartitionResponse {
            records: vec![batches(0..4), batches(3..9)],
            objects: vec![object(7), object(7)],
            ..FetchPartitionResponse::empty(PartitionId(0))
        };
        let taken = |response: &FetchPartitionResponse| {
            let (records, received) = (&response.records[..], MonotonicTime::ZERO);
            let (data, mut lists) =
                (PartitionData { response, records, received }, BatchLists::default());
            lists.split(Offset(2), &data).expect("they are whole");
            lists.spans.iter().map(|span| span.base_offset.0).collect::<Vec<_>>()
        };
        assert_eq!(taken(&response), [2, 3, 4, 5, 6]);
        response.objects.clear();
        response.records.truncate(1);
        assert_eq!(taken(&response), [0, 1, 2, 3], "records in the response are not filtered");
    }
}
