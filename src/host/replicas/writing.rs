//! Logs and the disk: what was appended is written once a batch of events, and what a write made
//! durable is told to the machine.

use super::followed::Followed;
use super::overview::Overview;
use super::stepping::InputData;
use super::{OPERATION_BITS, Replicas, check, object_events};
use crate::engine::OperationId;
use crate::host::env::{Log, ShardEnv};
use crate::host::shard::Context;
use crate::host::slots::Slot;
use crate::protocol::broker::VouchedLog;
use crate::protocol::partition::{BatchSpan, Input};
use crate::types::{ErrorCode, FollowerStamps, MonotonicTime, Offset, TopicPartition};

impl<L: Log> Replicas<L> {
    pub(super) fn mark_dirty(&mut self, slot: Slot) {
        if let Some(replica) = self.slots.get_mut(slot)
            && !replica.is_dirty
        {
            replica.is_dirty = true;
            self.dirty.push(slot);
        }
    }

    /// Whether the log of a replica can take records: an error of its own if a limit is in the way, since
    /// everything else goes on.
    pub(in crate::host) fn require_files<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
    ) -> Result<(), ErrorCode> {
        let Some(replica) = self.get_mut(slot) else { return Ok(()) };
        match check(cx.shard, replica.log.make_files()) {
            Some(true) => Ok(()),
            Some(false) | None => Err(ErrorCode::KafkaStorageError),
        }
    }

    /// Starts what the last batch of events made possible.
    pub(in crate::host) fn start_writes<P: ShardEnv<Log = L>>(&mut self, cx: &mut Context<'_, P>) {
        loop {
            self.queue_writes(cx);
            check(cx.shard, cx.env.commit(cx.io, &mut self.ready));
            while let Some(id) = self.ready.pop() {
                self.slot(id).into_iter().for_each(|slot| self.mark_dirty(slot));
            }
            if self.dirty.is_empty() {
                break;
            }
        }
        self.overview.limit_memory(&mut self.slots, cx.shard.config.memory_bytes_max);
    }

    fn queue_writes<P: ShardEnv<Log = L>>(&mut self, cx: &mut Context<'_, P>) {
        while let Some(slot) = self.dirty.pop() {
            let Some(replica) = self.slots.get_mut(slot) else { continue };
            replica.is_dirty = false;
            let started = cx.env.start_writes(
                replica.id,
                &mut replica.log,
                cx.io,
                &mut replica.next_operation,
            );
            self.overview.update(slot, self.slots.get_mut(slot));
            if let Some(Some(offset)) = check(cx.shard, started) {
                let now = cx.io.now();
                self.durable(cx, slot, offset, now);
            }
        }
    }

    /// A write or sync is done.
    pub(in crate::host) fn written<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        operation: OperationId,
        result: std::io::Result<()>,
        completed: MonotonicTime,
    ) {
        let index = (operation.0 >> OPERATION_BITS) as u32 - 1;
        let Some(slot) = self.slots.at(index) else { return };
        let Some(replica) = self.slots.get_mut(slot) else { return };
        let written = replica.log.written(operation, result);
        let is_doomed = replica.is_doomed;
        self.overview.update(slot, self.slots.get_mut(slot));
        if is_doomed {
            return self.bury(cx, slot);
        }
        if let Some(Some(offset)) = check(cx.shard, written) {
            self.durable(cx, slot, offset, completed);
        }
        // More may have been appended while this group was in flight.
        self.mark_dirty(slot);
    }

    fn durable<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        offset: Offset,
        when: MonotonicTime,
    ) {
        let Some(replica) = self.get_mut(slot) else { return };
        if replica.machine.is_leader() {
            replica.trace.durable(offset, when);
        } else {
            replica.follower_trace.durable(offset, when);
        }
        self.step(cx, slot, Input::Durable(offset));
    }

    pub(super) fn append_fetched<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        count: usize,
        input_data: &InputData<'_>,
    ) {
        let InputData::Fetched { batches, received } = input_data else { return };
        let Some(replica) = self.get_mut(slot) else { return };
        if count > 0 {
            replica.roll_if_old(*received);
        }
        let appended = batches.iter().take(count).try_for_each(|batch| {
            let BatchSpan { base_offset, end_offset, leader_epoch } = batch.span;
            replica.log.append(&batch.bytes, base_offset, end_offset, leader_epoch, false)
        });
        let (id, end) = (replica.id, replica.log.contents().log_end_offset);
        let stamps = FollowerStamps {
            clock: cx.shard.clock,
            received: *received,
            appended: cx.io.now(),
            durable: MonotonicTime::ZERO,
        };
        replica.follower_trace.appended(end, stamps);
        check(cx.shard, appended);
        if object_events::is_of_topic(cx.shard, id) {
            object_events::hear(cx, id.partition, &batches[..count]);
        }
        self.mark_dirty(slot);
    }

    /// Deletes a replica with its log, once nothing is in flight for it.
    pub(in crate::host) fn delete<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
    ) {
        let Some(slot) = self.by_partition.remove(&id) else { return };
        self.follow(slot, None);
        if let Some(replica) = self.slots.get_mut(slot) {
            replica.is_doomed = true;
            check(cx.shard, cx.env.begin_delete(id, &mut replica.log, cx.io));
            replica.isr_watch.end(cx.env.events());
        }
        self.bury(cx, slot);
    }

    fn bury<P: ShardEnv<Log = L>>(&mut self, cx: &mut Context<'_, P>, slot: Slot) {
        let is_idle = self.slots.get(slot).is_some_and(|replica| replica.log.in_flight() == 0);
        if is_idle && let Some(replica) = self.slots.remove(slot) {
            self.overview.forget(slot, &replica);
            check(cx.shard, replica.log.delete(cx.io));
        }
    }

    /// Closes every log with a checkpoint, so that the next start scans nothing; gives what may be
    /// vouched for.
    pub(in crate::host) fn close<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
    ) -> Vec<VouchedLog> {
        let mut logs = Vec::new();
        for mut replica in std::mem::take(&mut self.slots).into_values() {
            replica.isr_watch.end(cx.env.events());
            logs.push((replica.id, replica.log));
        }
        self.by_partition.clear();
        self.overview = Overview::default();
        self.followed = Followed::default();
        let closed = cx.env.close_logs(logs, cx.io);
        closed.into_iter().filter_map(|closed| check(cx.shard, closed)).collect()
    }
}
