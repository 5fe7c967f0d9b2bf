//! ListOffsets by timestamp: finds the first record at or after a given time, or the newest record.
//!
//! Timestamps are assumed to increase along the log, so the search is binary. A compressed batch is
//! not decompressed, so its first offset is reported for any record in it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;

use bytes::{Bytes, BytesMut};

use super::{Replicas, check};
use crate::cluster::shard::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::cluster::shard::message::{Moment, OffsetFound, Part, PartitionResponse};
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::Context;
use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::{ErrorCode, Offset, TopicPartition};
use crate::runtime::engine::OperationId;

/// Searches that wait for the disk.
pub(super) struct Searches<L: Log>(BTreeMap<OperationId, (Search, L::DiskRead)>);

impl<L: Log> Default for Searches<L> {
    fn default() -> Searches<L> {
        Searches(BTreeMap::new())
    }
}

/// A binary search in progress. The batches below `low` are too old. `found` is the best match so
/// far, and its batch begins at `high`.
struct Search {
    part: Part,
    slot: Slot,
    moment: Moment,
    low: Offset,
    high: Offset,
    found: Option<(Offset, i64)>,
}

impl Search {
    /// The offset to probe next; `None` once the search has ended.
    fn next(&self) -> Option<Offset> {
        (self.low < self.high).then(|| match self.moment {
            Moment::Since(_) => Offset(self.low.0 + (self.high.0 - self.low.0) / 2),
            Moment::Newest => Offset(self.high.0 - 1),
        })
    }

    /// Narrows the search by the probed batch. Returns whether the batch is valid.
    fn take(&mut self, batch: &[u8]) -> bool {
        let Ok(mut header) = record::parse_batch(batch) else { return false };
        header.max_timestamp_ms = record::largest_timestamp_ms(batch, &header);
        match self.moment {
            Moment::Since(time) if header.max_timestamp_ms < time => {
                self.low = header.end_offset();
            }
            Moment::Since(time) => {
                match timestamps(batch, &header, self.low).find(|record| record.1 >= time) {
                    Some(found) => (self.high, self.found) = (header.base_offset, Some(found)),
                    None => self.low = header.end_offset(),
                }
            }
            Moment::Newest => {
                self.found =
                    timestamps(batch, &header, self.low).min_by_key(|record| Reverse(record.1));
                self.high = self.low;
            }
        }
        true
    }
}

/// Returns the offset and timestamp of each of a batch's records from `start` on. Earlier records
/// are skipped because a log may start inside a batch.
fn timestamps(
    batch: &[u8],
    header: &BatchHeader,
    start: Offset,
) -> impl Iterator<Item = (Offset, i64)> {
    let records = record::records(batch);
    let whole = records.is_err().then(|| (header.base_offset.max(start), header.max_timestamp_ms));
    let records = records.into_iter().flatten().map_while(Result::ok).map(|record| {
        let timestamp_ms = header.base_timestamp_ms.saturating_add(record.timestamp_delta_ms);
        (header.base_offset.plus(record.offset_delta.into()), timestamp_ms)
    });
    records.filter(move |(offset, _)| *offset >= start).chain(whole)
}

impl<L: Log> Replicas<L> {
    /// Starts a search in a partition that this broker leads.
    pub(super) fn find_moment<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        id: TopicPartition,
        moment: Moment,
    ) {
        let bounds = self.slot(id).and_then(|slot| Some((slot, self.get(slot)?))).map_or(
            Err(ErrorCode::UnknownTopicOrPartition),
            |(slot, replica)| match replica.machine.is_leader() {
                true => Ok((slot, replica.machine.latest_offset_for_clients()?)),
                false => Err(ErrorCode::NotLeaderOrFollower),
            },
        );
        match bounds {
            Ok((slot, high)) => {
                let low = self.get(slot).map_or(high, |replica| replica.machine.log_start_offset());
                run_search(self, cx, Search { part, slot, moment, low, high, found: None });
            }
            Err(error) => {
                cx.shard.respond(part, PartitionResponse::Offset(Err(error)));
            }
        }
    }

    /// Continues the search that waited for this disk read, if any.
    pub(super) fn continue_search<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        operation: OperationId,
        result: io::Result<BytesMut>,
    ) {
        let Some((mut search, read)) = self.serving.searches.0.remove(&operation) else { return };
        let mut batches = Vec::new();
        let is_read = self
            .get(search.slot)
            .is_some_and(|replica| replica.finish_read(cx, &read, result, &mut batches).is_some());
        match is_read && probe(&mut search, &batches) {
            true => run_search(self, cx, search),
            false => {
                let failed = PartitionResponse::Offset(Err(ErrorCode::NotLeaderOrFollower));
                cx.shard.respond(search.part, failed);
            }
        }
    }
}

/// Probes batches until the search ends or waits for the disk.
fn run_search<L: Log, P: ShardEnv<Log = L>>(
    replicas: &mut Replicas<L>,
    cx: &mut Context<'_, P>,
    mut search: Search,
) {
    // Retention may have advanced the log start while the search waited for the disk.
    if let Some(replica) = replicas.get(search.slot) {
        search.low = search.low.max(replica.machine.log_start_offset());
    }
    while let Some(from) = search.next() {
        let operation = replicas.serving.next_read();
        let Some(replica) = replicas.get(search.slot) else { break };
        let mut batches = Vec::new();
        let wanted = ReadRange { from, until: search.high, bytes_max: 1 };
        let read = replica.log.read(cx.io, operation, wanted, &mut batches);
        match check(cx.shard, read) {
            None => return,
            Some(LogRead::Started(read)) => {
                replicas.serving.searches.0.insert(operation, (search, read));
                return;
            }
            Some(LogRead::Done(_)) if probe(&mut search, &batches) => {}
            Some(LogRead::Done(_)) => break,
        }
    }
    let epochs = replicas.get(search.slot).map(|replica| replica.machine.leader_epochs());
    let found = match search.found {
        Some((offset, timestamp_ms)) => {
            let leader_epoch = epochs.and_then(|epochs| epochs.of_last_record(offset.plus(1)));
            OffsetFound { offset, leader_epoch, timestamp_ms: Some(timestamp_ms) }
        }
        None => OffsetFound { offset: Offset(-1), leader_epoch: None, timestamp_ms: None },
    };
    cx.shard.respond(search.part, PartitionResponse::Offset(Ok(found)));
}

fn probe(search: &mut Search, batches: &[Bytes]) -> bool {
    batches.first().is_some_and(|batch| search.take(batch))
}
