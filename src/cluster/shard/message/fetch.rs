//! One partition's part of a fetch request, and its result.

use std::sync::Arc;

use bytes::Bytes;

use super::{Message, Part, PartitionResponse, Reservation, ResponseBudget};
use crate::cluster::shard::slots::Slot;
use crate::kafka::protocol::fetch_session::LogOffsets;
use crate::kafka::protocol::partition::{Fetch, FetchAnswer};
use crate::kafka::protocol::remote_wal::Location;
use crate::kafka::types::{
    ErrorCode, FollowerStamps, HighWatermarkStep, LeaderEpoch, MonotonicTime, Offset,
    TopicPartition,
};

/// A read of one partition.
#[derive(Debug)]
pub struct FetchPart {
    pub(in crate::cluster::shard) partition: TopicPartition,
    pub(in crate::cluster::shard) fetch: Fetch,
    pub(in crate::cluster::shard) deadline: MonotonicTime,
    pub(in crate::cluster::shard) bytes_max: usize,
    pub(in crate::cluster::shard) budget: Arc<ResponseBudget>,
    pub(in crate::cluster::shard) received: MonotonicTime,
    pub(in crate::cluster::shard) session: Option<InSession>,
    /// A follower's timestamps for the batches that it acknowledges.
    pub(in crate::cluster::shard) follower_stamps: Option<FollowerStamps>,
    /// Whether the response should include the times at which the high watermark passed its
    /// records.
    pub(in crate::cluster::shard) wants_steps: bool,
    /// Whether the follower accepts the locations of stored objects instead of records.
    pub(in crate::cluster::shard) takes_objects: bool,
    /// Whether the sender expects a result. It does not when a streaming follower only acknowledges
    /// records, because that request gets no response.
    pub(in crate::cluster::shard) needs_result: bool,
}

/// The state of a fetch session's read, which stays parked across requests until it has a result.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::shard) struct InSession {
    pub(in crate::cluster::shard) read: SessionRead,
    /// The high watermark and log start offset that the session already knows.
    pub(in crate::cluster::shard) known: Option<LogOffsets>,
    /// Whether the broker repeats the previous read on its own, because the fetcher has not listed
    /// the partition since.
    pub(in crate::cluster::shard) is_repeated: bool,
}

/// Identifies a fetch session's read.
#[derive(Clone, Copy, Debug)]
pub struct SessionRead {
    pub(in crate::cluster::shard) session: Slot,
    pub(in crate::cluster::shard) partition: TopicPartition,
    pub(in crate::cluster::shard) number: u64,
}

impl FetchPart {
    /// A fetch by the broker itself, outside any session.
    pub(in crate::cluster::shard) fn internal(
        partition: TopicPartition,
        fetch: Fetch,
        bytes_max: usize,
        received: MonotonicTime,
        deadline: MonotonicTime,
    ) -> FetchPart {
        FetchPart {
            partition,
            fetch,
            deadline,
            bytes_max,
            budget: ResponseBudget::new(bytes_max),
            received,
            session: None,
            follower_stamps: None,
            wants_steps: false,
            takes_objects: false,
            needs_result: true,
        }
    }

    /// Wraps `fetched` in the message that returns it to the component that sent this read.
    pub(in crate::cluster::shard) fn response(&self, part: Part, fetched: Fetched) -> Message {
        match self.session {
            Some(session) => Message::Found(session.read, fetched),
            None => Message::Answer(part, PartitionResponse::Fetched(fetched)),
        }
    }
}

/// The result of a [`FetchPart`].
#[derive(Debug)]
pub struct Fetched {
    pub(in crate::cluster::shard) answer: FetchAnswer,
    /// The records: whole batches, contiguous from `answer.offset`. For a Fetch request, one batch
    /// may be split over several elements.
    pub(in crate::cluster::shard) records: Vec<Bytes>,
    /// Whether some records were returned but more are available, because they end before
    /// `answer.until`.
    pub(in crate::cluster::shard) has_more: bool,
    /// The locations of the batches in the object store, for a follower that gets those instead of
    /// `records`.
    pub(in crate::cluster::shard) objects: Vec<Location>,
    pub(in crate::cluster::shard) steps: Vec<HighWatermarkStep>,
    /// The end offset of the returned records and the leader epoch of the last one. Set only for a
    /// follower that gets records.
    pub(in crate::cluster::shard) end: Option<(Offset, Option<LeaderEpoch>)>,
    /// The part of the response's budget that `records` occupy until they are sent or discarded.
    pub(in crate::cluster::shard) reservation: Reservation,
}

impl Fetched {
    pub(in crate::cluster::shard) fn empty(answer: FetchAnswer) -> Fetched {
        let (records, objects, steps, reservation) = Default::default();
        Fetched { answer, records, has_more: false, objects, steps, end: None, reservation }
    }

    /// Resizes `reservation`, this read's share of the fetch response's size limit, to the size of
    /// the records, and keeps it. If the records no longer fit, discards them and returns `false`.
    pub(in crate::cluster::shard) fn charge(&mut self, mut reservation: Reservation) -> bool {
        let fits = reservation.resize(self.record_bytes());
        match fits {
            true => self.reservation = reservation,
            false => self.records.clear(),
        }
        fits
    }

    /// Returns a result that holds only `error`. All of its offsets are unknown (-1).
    pub(in crate::cluster::shard) fn failed(error: ErrorCode) -> Fetched {
        let unknown = Offset(-1);
        Fetched::empty(FetchAnswer {
            error,
            offset: unknown,
            until: unknown,
            high_watermark: unknown,
            log_start_offset: unknown,
            diverging: None,
        })
    }

    /// Returns whether this result has records, object locations or a failure, so that the request
    /// need not wait for its other partitions.
    pub(in crate::cluster::shard) fn completes_fetch(&self) -> bool {
        !self.records.is_empty() || !self.objects.is_empty() || self.answer.has_failed()
    }

    pub(in crate::cluster::shard) fn record_bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }

    pub(in crate::cluster::shard) fn offsets(&self) -> LogOffsets {
        let FetchAnswer { high_watermark, log_start_offset, .. } = self.answer;
        LogOffsets { high_watermark, log_start_offset }
    }
}
