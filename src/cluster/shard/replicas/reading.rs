//! Reads the records for a fetch from memory or disk, and sends the result to the fetch's shard.

use std::io;

use bytes::BytesMut;

use super::{Replica, Replicas, check};
use crate::cluster::shard::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::cluster::shard::message::{FetchPart, Fetched, Part, Reservation, Sender};
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::partition::{FetchAnswer, Fetcher, RequestId};
use crate::kafka::protocol::remote_wal::Location;
use crate::kafka::types::{ErrorCode, Offset};
use crate::runtime::engine::OperationId;

/// Where the records for a fetch come from.
pub(in crate::cluster::shard) enum Located {
    /// The records are in these stored objects, up to the given offset.
    Objects(Vec<Location>, Offset),
    /// The records' object is still being uploaded, so the fetch waits.
    Wait,
    /// The records are read from the log and sent directly.
    Records,
}

/// A read that waits for the disk.
pub(super) struct DiskFetch<L: Log> {
    request: RequestId,
    answer: FetchAnswer,
    slot: Slot,
    read: L::DiskRead,
    reservation: Reservation,
}

impl<L: Log> Replicas<L> {
    /// Completes one partition's read for a fetch, covering the offsets that the state machine
    /// chose in `answer`. Depending on `located`, responds with object store locations, reads the
    /// records from the log, or leaves the read waiting for an upload.
    pub(in crate::cluster::shard) fn serve<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        request: RequestId,
        answer: FetchAnswer,
        located: Located,
    ) {
        if matches!(located, Located::Wait) {
            return;
        }
        let Some(mut active) = self.serving.active.remove(&request) else { return };
        let (mut fetched, mut end) = (Fetched::empty(answer), answer.offset);
        if let Located::Objects(objects, objects_end) = located {
            (fetched.objects, end) = (objects, objects_end);
        } else if answer.offset < answer.until {
            let operation = self.serving.next_read();
            // If the response's size limit is used up, no records are returned, and the partition
            // comes first in the next response.
            if let Some(replica) = self.readable(slot, &mut fetched.answer)
                && let Some(mut reservation) =
                    active.fetch.budget.reserve(active.fetch.bytes_max.max(1))
            {
                let bytes_max = reservation.bytes();
                fetched.records = cx.shard.spare_records.take();
                let range = ReadRange { from: answer.offset, until: answer.until, bytes_max };
                let (log, records) = (&replica.log, &mut fetched.records);
                let read = match Part::from(request).sender {
                    Sender::FullFetch | Sender::FetchSession => {
                        log.read_to_send(cx.io, operation, range, records)
                    }
                    _ => log.read(cx.io, operation, range, records),
                };
                cx.shard.spare_records.reclaim_if_empty(&mut fetched.records);
                match check(cx.shard, read) {
                    None => return,
                    Some(LogRead::Done(reached)) => {
                        if fetched.charge(reservation) {
                            end = reached;
                        }
                    }
                    Some(LogRead::Started(read)) => {
                        // The reservation is this read's share of the response's size limit. If it
                        // cannot grow now, that is tried again when the disk read completes.
                        reservation.resize(replica.log.disk_read_bytes(&read).unwrap_or(bytes_max));
                        let waiting = DiskFetch { request, answer, slot, read, reservation };
                        self.serving.disk_reads.insert(operation, waiting);
                        active.waits_for_disk = true;
                        self.serving.active.insert(request, active);
                        return;
                    }
                }
            }
        }
        self.send_fetched(cx, slot, request.into(), &active.fetch, fetched, end);
    }

    /// Handles the completion of a disk read.
    pub(in crate::cluster::shard) fn read_done<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        operation: OperationId,
        result: io::Result<BytesMut>,
    ) {
        let Some(waiting) = self.serving.disk_reads.remove(&operation) else {
            return self.continue_search(cx, operation, result);
        };
        let DiskFetch { request, answer, slot, read, reservation } = waiting;
        let Some(active) = self.serving.active.remove(&request) else { return };
        let (mut fetched, mut end) = (Fetched::empty(answer), answer.offset);
        if let Some(replica) = self.readable(slot, &mut fetched.answer) {
            match replica.finish_read(cx, &read, result, &mut fetched.records) {
                Some(reached) => end = reached,
                None => fetched.answer.error = ErrorCode::KafkaStorageError,
            }
        }
        if !fetched.charge(reservation) {
            end = answer.offset;
        }
        self.send_fetched(cx, slot, request.into(), &active.fetch, fetched, end);
    }

    /// Returns the replica to read from. If the replica or the records were deleted after `answer`
    /// was decided, sets the error in `answer` and returns `None`.
    fn readable(&self, slot: Slot, answer: &mut FetchAnswer) -> Option<&Replica<L>> {
        match self.get(slot) {
            Some(replica) if answer.offset >= replica.machine.log_start_offset() => {
                return Some(replica);
            }
            Some(replica) => {
                answer.error = ErrorCode::OffsetOutOfRange;
                answer.high_watermark = replica.machine.high_watermark();
                answer.log_start_offset = replica.machine.log_start_offset();
            }
            None => answer.error = ErrorCode::NotLeaderOrFollower,
        }
        answer.until = answer.offset;
        None
    }

    /// Sends `fetched` to the shard that holds the fetch request. `end` is the offset after the
    /// last record in `fetched`. For latency tracing, first notes when a follower was served, or
    /// adds the times of high watermark advances for a consumer that asked for them.
    fn send_fetched<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        part: Part,
        fetch: &FetchPart,
        mut fetched: Fetched,
        end: Offset,
    ) {
        let FetchAnswer { offset, until, .. } = fetched.answer;
        fetched.has_more = !fetched.records.is_empty() && end != until;
        match (fetch.fetch.fetcher, self.get_mut(slot)) {
            (Fetcher::Follower { id, .. }, Some(replica)) if end > offset => {
                fetched.end = Some((end, replica.machine.leader_epochs().of_last_record(end)));
                replica.trace.served(id, end, cx.read_clock());
                cx.count_fallback(fetch.partition.topic, &fetched.records);
            }
            (Fetcher::Consumer, Some(replica)) if fetch.wants_steps && until > offset => {
                fetched.steps = cx.shard.spare_steps.take();
                fetched.steps.extend(replica.trace.steps(offset, until));
                cx.shard.spare_steps.reclaim_if_empty(&mut fetched.steps);
            }
            _ => {}
        }
        cx.shard.post(part.origin, fetch.response(part, fetched));
    }
}
