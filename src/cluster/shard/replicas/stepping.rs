//! Steps a partition's state machine and carries out its outputs.

use std::time::Duration;

use bytes::Bytes;

use super::{Replica, Replicas, check};
use crate::cluster::shard::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::cluster::shard::error::HostError;
use crate::cluster::shard::isr_watch::IsrEvents;
use crate::cluster::shard::message::{
    Message, Part, PartitionResponse, ProducePart, ShardId, ToController,
};
use crate::cluster::shard::remote_wal::StoreEvent;
use crate::cluster::shard::slots::Slot;
use crate::cluster::shard::state::Context;
use crate::kafka::protocol::partition::{
    BatchSpan, Fetched, FollowerFetch, Input, Output, PartitionMetadata,
};
use crate::kafka::protocol::remote_wal::Batch;
use crate::kafka::types::{BrokerId, MonotonicTime, Offset, TopicPartition};

const HOUR: Duration = Duration::from_secs(3600);

/// One batch of a fetch response.
pub(in crate::cluster::shard) struct FetchedBatch {
    pub(in crate::cluster::shard) span: BatchSpan,
    pub(in crate::cluster::shard) bytes: Bytes,
}

/// The records that accompany a state machine's input. The outputs that append records take them
/// from here.
pub(super) enum InputData<'a> {
    Nothing,
    Produced { part: &'a ProducePart, record_count: i64, append_started: MonotonicTime },
    Fetched { batches: &'a [FetchedBatch], records: Option<&'a Bytes>, received: MonotonicTime },
}

impl<L: Log> Replicas<L> {
    /// Passes `input` to the state machine of the replica in `slot`, and carries out the outputs.
    /// Reads the clock first, and applies the topic's log settings if `input` brings metadata or
    /// settings. The hot path of produces and fetches uses `step_with` instead.
    pub(in crate::cluster::shard) fn step<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        input: Input,
    ) {
        cx.read_clock();
        if matches!(input, Input::Metadata(_) | Input::Settings(_) | Input::MetadataAndSettings(..))
        {
            self.configure(cx, slot);
        }
        self.step_with(cx, slot, input, &InputData::Nothing);
    }

    /// Steps a state machine like [`Replicas::step`], but without reading the clock or applying
    /// topic settings.
    pub(super) fn step_with<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        input: Input,
        input_data: &InputData<'_>,
    ) {
        let Some(replica) = self.slots.get_mut(slot).filter(|replica| !replica.is_deleted) else {
            return;
        };
        let may_change_isr = may_change_isr(&input);
        replica.machine.step(cx.shard.now, input, &mut self.outputs);
        self.finish_step(cx, slot, input_data, may_change_isr);
    }

    /// Steps a follower's state machine with a fetch response. `batches` holds the bytes of the
    /// batches that `fetched` describes. If the response's records arrived in one buffer, `records`
    /// is that buffer, and begins with those batches.
    pub(in crate::cluster::shard) fn step_fetched<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        fetched: &Fetched<'_>,
        batches: &[FetchedBatch],
        records: Option<&Bytes>,
        received: MonotonicTime,
    ) {
        let Some(replica) = self.slots.get_mut(slot).filter(|replica| !replica.is_deleted) else {
            return;
        };
        replica.machine.step_fetched(cx.shard.now, fetched, &mut self.outputs);
        self.finish_step(cx, slot, &InputData::Fetched { batches, records, received }, false);
    }

    /// Tells a replica's state machine which log start offset is stored on disk and whether a
    /// truncation is still pending, and carries out any resulting outputs.
    pub(in crate::cluster::shard) fn report_stored<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
    ) {
        let Some(replica) = self.slots.get_mut(slot).filter(|replica| !replica.is_deleted) else {
            return;
        };
        let Replica { machine, log, .. } = replica;
        if let Some(start) = log.stored_start_offset()
            && machine.step_stored(start, log.has_pending_cut(), &mut self.outputs)
        {
            self.finish_step(cx, slot, &InputData::Nothing, false);
        }
    }

    fn finish_step<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        input_data: &InputData<'_>,
        mut may_change_isr: bool,
    ) {
        let mut outputs = std::mem::take(&mut self.outputs);
        for output in &outputs {
            may_change_isr |= matches!(output, Output::ProposeIsr(_));
            self.carry_out(cx, slot, output, input_data);
        }
        outputs.clear();
        self.outputs = outputs;
        let now = cx.shard.now;
        // Skip retention after a produce, because appended records do not affect retention until
        // they are durable.
        if !matches!(input_data, InputData::Produced { .. }) {
            self.retain(cx, slot, now);
        }
        let Some(replica) = self.slots.get_mut(slot) else { return };
        self.overview.touch(slot, replica);
        if cx.env.events().is_open() {
            match may_change_isr {
                true => replica.isr_watch.changed(now, &replica.machine, cx.env.events()),
                false => replica.isr_watch.moved(now, &replica.machine, cx.env.events()),
            }
        }
    }

    fn carry_out<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        output: &Output,
        input_data: &InputData<'_>,
    ) {
        let Some(replica) = self.get_mut(slot) else {
            return cx.shard.fail_invariant("a replica was deleted during its step");
        };
        match *output {
            Output::AnswerFetch { request, answer } => self.defer_read(cx, slot, request, answer),
            Output::FetchFromLeader(fetch) => self.want_fetch(slot, fetch),
            Output::Acknowledge(fetch) => self.want_acknowledgement(slot, fetch),
            Output::Append { request, base_offset, leader_epoch } => {
                let InputData::Produced { part, record_count, append_started } = input_data else {
                    return cx.shard.fail_invariant("a leader was to append without a batch");
                };
                let end = base_offset.plus(*record_count);
                let appended =
                    replica.log.append(&part.records, base_offset, end, leader_epoch, true);
                if part.wants_stamps {
                    let (received, now) = (part.received, cx.read_clock());
                    replica.trace.appended(request, end, received, *append_started, now);
                }
                check(cx.shard, appended);
                self.mark_dirty(slot);
                if cx.shard.config.replication.has_store() {
                    self.upload(cx, slot, BatchSpan { base_offset, end_offset: end, leader_epoch });
                }
            }
            Output::AppendFetched { count } => self.append_fetched(cx, slot, count, input_data),
            Output::AnswerProduce { request, result } => {
                let stamps = replica.trace.take(request, result.ok());
                cx.shard.respond(Part::from(request), PartitionResponse::Produced(result, stamps));
            }
            Output::HighWatermark(high_watermark) => {
                if replica.machine.is_leader() {
                    replica.trace.committed(high_watermark, cx.read_clock());
                    if replica.machine.waiting_fetches().next().is_some() {
                        replica.send_offsets_soon(cx.shard.now);
                    }
                }
            }
            Output::ProposeIsr(ref proposal) => {
                let propose = ToController::Propose(replica.id, proposal.clone());
                cx.shard.post(ShardId::FIRST, Message::ToController(propose));
            }
            Output::Truncate { to } => {
                replica.truncate(cx, to);
                self.mark_dirty(slot);
            }
            Output::Restart { at: offset } => {
                replica.restart(cx, offset);
                self.mark_dirty(slot);
            }
            Output::AskLeaderOffsets => {
                replica.wants_leader_offsets = true;
                if let Some(leader) = replica.machine.leader() {
                    self.followed.of(leader).asking.push(slot);
                }
            }
            Output::Ignored(_) => {}
        }
    }

    /// Passes the batch that a leader has just appended to the remote WAL. The batch is read back
    /// from the log, so that it has its offset and leader epoch.
    #[inline(never)]
    fn upload<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        span: BatchSpan,
    ) {
        let BatchSpan { base_offset, end_offset, leader_epoch } = span;
        let (operation, mut batches) = (self.next_read(), Vec::new());
        let Some(replica) = self.get(slot) else { return };
        let wanted = ReadRange { from: base_offset, until: end_offset, bytes_max: 0 };
        let read = replica.log.read(cx.io, operation, wanted, &mut batches);
        // If the batch is no longer in memory, it is not uploaded, and followers get it from the
        // leader's disk.
        let (Ok(LogRead::Done(_)), [data]) = (read, &batches[..]) else { return };
        let (publisher_epoch, bytes, data) = (leader_epoch, data.len(), data.clone());
        let batch = Batch { base_offset, end_offset, leader_epoch, publisher_epoch, bytes, data };
        cx.shard.post(cx.shard.id, Message::Objects(StoreEvent::Appended(replica.id, batch)));
    }

    fn want_fetch(&mut self, slot: Slot, fetch: FollowerFetch) {
        let Some(replica) = self.get_mut(slot) else { return };
        replica.next_fetch = Some(fetch);
        replica.next_acknowledgement = None;
        self.follow(slot, Some(fetch.leader));
        self.followed.of(fetch.leader).fetching.push(slot);
    }

    fn want_acknowledgement(&mut self, slot: Slot, fetch: FollowerFetch) {
        let Some(replica) = self.get_mut(slot) else { return };
        // If the follower's next fetch has not been sent yet, it carries the acknowledgement. Only
        // a pipelined fetch has a durable offset to update; any other acknowledges by its fetch
        // offset, as in Kafka.
        match &mut replica.next_fetch {
            Some(unsent) => {
                unsent.durable_offset = unsent.durable_offset.and(fetch.durable_offset);
                unsent.log_start_offset = fetch.log_start_offset;
            }
            None => {
                replica.next_acknowledgement = Some(fetch);
                self.followed.of(fetch.leader).acknowledging.push(slot);
            }
        }
    }

    /// Handles the expired deadlines of state machines and logs.
    pub(in crate::cluster::shard) fn tick<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
    ) {
        let now = cx.shard.now;
        if self.hour_ends <= now {
            self.hour_ends = now.plus(HOUR);
            self.slots.values_mut().for_each(|replica| replica.log.age_producers());
        }
        self.refresh_overview();
        // This loop terminates, because a popped timer is set again only by the next
        // `refresh_overview`.
        while let Some(slot) = self.overview.pop_due(now) {
            let Some(replica) = self.get_mut(slot) else { continue };
            let sends_offsets = replica.sends_offsets_at.take_if(|at| *at <= now).is_some();
            let flushed = replica.log.on_deadline(cx.io, &mut replica.next_operation);
            check(cx.shard, flushed);
            if replica.machine.deadline().is_some_and(|due| due <= now) {
                self.step(cx, slot, Input::Tick);
            }
            self.retain(cx, slot, now);
            if sends_offsets && let Some(replica) = self.slots.get(slot) {
                self.serving.send_offsets(cx.shard, &replica.machine);
            }
            self.touch(slot);
        }
    }

    /// Handles the controller's response to a proposal that was sent at `sent`.
    pub(in crate::cluster::shard) fn decided<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        sent: MonotonicTime,
        input: Input,
    ) {
        let Some(slot) = self.slot(id) else { return };
        if let Some(replica) = self.get_mut(slot) {
            replica.isr_watch.decided(sent);
        }
        self.step(cx, slot, input);
    }

    /// Prepares a replica for the role (leader or follower) that `metadata` gives it. Drops its
    /// latency timestamps if it gains or loses leadership, and its unsent requests if the leader
    /// epoch rises. The requests are dropped here because the state machine may wait for the disk
    /// before it replaces them.
    pub(in crate::cluster::shard) fn before_role(
        &mut self,
        slot: Slot,
        metadata: &PartitionMetadata,
        own: BrokerId,
    ) {
        let leads = metadata.leader == Some(own);
        if leads || metadata.leader.is_none() || !metadata.replicas.contains(&own) {
            self.follow(slot, None);
        }
        let Some(replica) = self.get_mut(slot) else { return };
        if leads != replica.machine.is_leader() {
            replica.trace.clear();
            replica.follower_trace.clear();
        }
        if Some(metadata.leader_epoch) > replica.machine.leader_epoch() {
            replica.next_fetch = None;
            replica.next_acknowledgement = None;
            replica.wants_leader_offsets = false;
        }
    }
}

impl<L: Log> Replica<L> {
    /// Drops the unsent requests and timestamps, which describe the log as it was before a
    /// truncation or restart.
    fn forget_unsent(&mut self) {
        self.follower_trace.clear();
        (self.next_fetch, self.next_acknowledgement) = (None, None);
    }

    #[cold]
    fn truncate<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, to: Offset) {
        self.forget_unsent();
        let from = self.log.contents().log_end_offset;
        if to < from {
            cx.env.log(format_args!(
                "{}: truncating from log end offset {from} to {to}, where the leader's log diverges",
                self.log.name(),
            ));
        }
        let truncated = self.log.truncate(cx.io, to);
        if let Some(end) = check(cx.shard, truncated)
            && end != to
        {
            cx.shard.fail(HostError::TruncatedInsideBatch { to, end });
        }
    }

    /// Empties the log, which then starts at `offset`.
    #[cold]
    fn restart<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, offset: Offset) {
        self.forget_unsent();
        cx.env.log(format_args!(
            "{}: the leader's log does not continue this one, which ends at offset {}: \
             restarting at {offset}",
            self.log.name(),
            self.log.contents().log_end_offset,
        ));
        let restarted = self.log.restart(cx.io, offset);
        check(cx.shard, restarted);
    }
}

/// Whether an input can change leadership or the ISR other than by a proposal.
fn may_change_isr(input: &Input) -> bool {
    matches!(
        input,
        Input::Metadata(_)
            | Input::Settings(_)
            | Input::MetadataAndSettings(..)
            | Input::IsrCommitted { .. }
            | Input::IsrRefused { .. }
    )
}
