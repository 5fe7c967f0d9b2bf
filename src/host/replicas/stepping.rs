//! Inputs to the machines, and what they decide, carried out.

use std::time::Duration;

use bytes::Bytes;

use super::{Replicas, check};
use crate::host::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::host::error::HostError;
use crate::host::isr_watch::IsrEvents;
use crate::host::message::{Message, Part, PartitionResponse, ProducePart, ShardId, ToController};
use crate::host::remote_wal::StoreEvent;
use crate::host::shard::Context;
use crate::host::slots::Slot;
use crate::protocol::partition::{BatchSpan, FollowerFetch, Input, Output, PartitionMetadata};
use crate::protocol::remote_wal::Batch;
use crate::types::{BrokerId, MonotonicTime, TopicPartition};

const HOUR: Duration = Duration::from_secs(3600);

/// One batch of a leader's answer.
pub(in crate::host) struct FetchedBatch {
    pub(in crate::host) span: BatchSpan,
    pub(in crate::host) bytes: Bytes,
}

/// What the input at hand brought with it, for the outputs that refer to it.
pub(in crate::host) enum InputData<'a> {
    Nothing,
    Produced { part: &'a ProducePart, record_count: i64, append_started: MonotonicTime },
    Fetched { batches: &'a [FetchedBatch], received: MonotonicTime },
}

impl<L: Log> Replicas<L> {
    /// Gives a machine one input and carries out its outputs.
    pub(in crate::host) fn step<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        input: Input,
    ) {
        self.step_with(cx, slot, input, &InputData::Nothing);
    }

    pub(in crate::host) fn step_with<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        input: Input,
        input_data: &InputData<'_>,
    ) {
        if matches!(input, Input::Metadata(_) | Input::Settings(_) | Input::MetadataAndSettings(..))
        {
            self.configure(cx, slot);
        }
        let mut outputs = std::mem::take(&mut self.outputs);
        let now = cx.io.now();
        let mut may_change_isr = may_change_isr(&input);
        let mut has_moved = false;
        if let Some(replica) = self.get_mut(slot) {
            replica.machine.step(now, input, &mut outputs);
            if cfg!(debug_assertions) {
                replica.machine.check_invariants();
            }
        }
        for output in outputs.drain(..) {
            may_change_isr |= matches!(output, Output::ProposeIsr(_));
            has_moved |= matches!(output, Output::HighWatermark(_));
            self.carry_out(cx, slot, output, input_data);
        }
        self.outputs = outputs;
        if has_moved
            && let Some(replica) = self.slots.get_mut(slot)
            && replica.machine.waiting_fetches().next().is_some()
        {
            replica.tell_marks_soon(now);
        }
        self.retain(cx, slot, now);
        self.overview.update(slot, self.slots.get_mut(slot));
        if cx.env.events().is_open()
            && let Some(replica) = self.get_mut(slot)
        {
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
        output: Output,
        input_data: &InputData<'_>,
    ) {
        match output {
            Output::AnswerFetch { request, answer } => {
                return self.answer_or_later(cx, slot, request, answer);
            }
            Output::FetchFromLeader(fetch) => return self.want_fetch(slot, fetch),
            Output::Acknowledge(fetch) => return self.want_acknowledgement(slot, fetch),
            _ => {}
        }
        let Some(replica) = self.get_mut(slot) else { return };
        match output {
            Output::Append { request, base_offset, leader_epoch } => {
                let InputData::Produced { part, record_count, append_started, .. } = input_data
                else {
                    return;
                };
                let end = base_offset.plus(*record_count);
                let appended =
                    replica.log.append(&part.records, base_offset, end, leader_epoch, true);
                if part.wants_stamps {
                    let received = part.received;
                    replica.trace.appended(request, end, received, *append_started, cx.io.now());
                }
                check(cx.shard, appended);
                self.mark_dirty(slot);
                if cx.shard.config.replication.has_store() {
                    self.upload(cx, slot, BatchSpan { base_offset, end_offset: end, leader_epoch });
                }
            }
            Output::AppendFetched { count } => self.append_fetched(cx, slot, count, input_data),
            Output::AnswerProduce { request, result } => {
                let stamps = replica.trace.take(request);
                let part = Part::from(request);
                let answer = Message::Answer(part, PartitionResponse::Produced(result, stamps));
                cx.shard.post(part.origin, answer);
            }
            Output::HighWatermark(high_watermark) => {
                if replica.machine.is_leader() {
                    replica.trace.committed(high_watermark, cx.io.now());
                }
            }
            Output::ProposeIsr(proposal) => {
                let propose = ToController::Propose(replica.id, proposal);
                cx.shard.post(ShardId::FIRST, Message::ToController(propose));
            }
            Output::Truncate { to } => {
                replica.follower_trace.clear();
                cx.env.tell(format_args!(
                    "{}: cut from log end offset {} to {to}, where the leader's log differs",
                    replica.log.name(),
                    replica.log.contents().log_end_offset,
                ));
                let truncated = replica.log.truncate(cx.io, to);
                if let Some(end) = check(cx.shard, truncated)
                    && end != to
                {
                    cx.shard.fail(HostError::TruncatedInsideBatch { to, end });
                }
                self.mark_dirty(slot);
            }
            Output::Restart { at: offset } => {
                replica.follower_trace.clear();
                cx.env.tell(format_args!(
                    "{}: the leader's log does not continue this one, which ends at offset {}: \
                     restarting at {offset}",
                    replica.log.name(),
                    replica.log.contents().log_end_offset,
                ));
                let restarted = replica.log.restart(cx.io, offset);
                check(cx.shard, restarted);
                self.mark_dirty(slot);
            }
            Output::AskLeaderOffsets => {
                replica.wants_leader_offsets = true;
                if let Some(leader) = replica.machine.leader() {
                    self.followed.of(leader).asking.push(slot);
                }
            }
            Output::AnswerFetch { .. }
            | Output::FetchFromLeader(_)
            | Output::Acknowledge(_)
            | Output::Ignored(_) => {}
        }
    }

    /// Hands the batch that a leader just appended to the remote WAL, as the log has stamped it.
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
        // What memory does not hold any more followers get from the disk.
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
        // A fetch that has not left yet takes the news with it.
        match &mut replica.next_fetch {
            Some(unsent) => unsent.durable_offset = fetch.durable_offset,
            None => {
                replica.next_acknowledgement = Some(fetch);
                self.followed.of(fetch.leader).acknowledging.push(slot);
            }
        }
    }

    /// Machines and logs whose time has come.
    pub(in crate::host) fn tick<P: ShardEnv<Log = L>>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        let hour_ends = self.hour_ends <= now;
        if hour_ends {
            self.hour_ends = now.plus(HOUR);
            self.slots.values_mut().for_each(|replica| replica.log.age_producers());
        }
        let due: Vec<Slot> = std::iter::from_fn(|| self.overview.take_due(now)).collect();
        for slot in due {
            let Some(replica) = self.get_mut(slot) else { continue };
            replica.share.was_due();
            let tells_marks = replica.tells_marks_at.take_if(|at| *at <= now).is_some();
            let flushed = replica.log.on_deadline(cx.io, &mut replica.next_operation);
            check(cx.shard, flushed);
            if replica.machine.deadline().is_some_and(|due| due <= now) {
                self.step(cx, slot, Input::Tick);
            }
            self.retain(cx, slot, now);
            if tells_marks && let Some(replica) = self.slots.get(slot) {
                self.serving.tell_marks(cx.shard, &replica.machine);
            }
            self.overview.update(slot, self.slots.get_mut(slot));
        }
    }

    /// The controller's word on a proposal that left at `sent`, as an input.
    pub(in crate::host) fn decided<P: ShardEnv<Log = L>>(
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

    /// What an earlier role left behind must not outlive it, nor what was to be asked under an earlier
    /// leader epoch: the machine may wait for the disk before it wants the next fetch.
    pub(in crate::host) fn before_role(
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

/// Besides these, an input that ends in a proposal.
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
