//! The coordinators of groups: one for each partition of the offsets topic that this shard owns.
//!
//! Their rules are `protocol::group::coordinator`'s. Here is what lies around them: a partition's log is
//! read when this broker comes to lead it (`loading`), what a coordinator appends is a produce like a
//! client's, and answers go to the shards that asked. `requests` and `answers` translate; `topic` says
//! who coordinates what, and has the offsets topic created when it is first needed.

mod answers;
mod compacting;
mod consumer_heartbeat;
mod loading;
mod requests;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(super) use self::answers::GroupResponse;
use self::compacting::Compacting;
pub(super) use self::consumer_heartbeat::reconcile;
use self::loading::Load;
pub(super) use self::requests::{
    MemberIds, commit, delete, delete_offsets, describe, fetch, heartbeat, join, leave, list, sync,
};
pub(super) use self::topic::OffsetsTopic;
use self::topic::offsets_topic;
use super::env::ShardEnv;
use super::message::{Message, Part, PartitionRequest, PartitionResponse, ProducePart};
use super::replicas::Replicas;
use super::shard::{Context, Shard};
use crate::protocol::group::coordinator::{
    Answer, AppendId, Coordinator, Details, Input, Output, Record, Request, Settings,
};
use crate::protocol::group::topics::Topics;
use crate::protocol::partition::RequestId;
use crate::record::BatchBuilder;
use crate::types::{Acks, ErrorCode, LeaderEpoch, MonotonicTime, Offset, TopicPartition};
use crate::wire;

/// `offsets.commit.timeout.ms`: whoever waits for an append that is not committed by then is told so.
const APPEND_WAIT_MAX: Duration = Duration::from_secs(5);

/// The coordinator of one partition.
struct Seat {
    machine: Coordinator,
    /// The leader epoch under which it coordinates; `None` while another broker does.
    epoch: Option<LeaderEpoch>,
    load: Option<Load>,
    compacting: Compacting,
}

/// What a coordinator asked of its partition's replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Asked {
    Append(AppendId),
    /// An append of old records, for compaction.
    Copy,
    /// More of its log.
    Records,
}

/// See the module.
#[derive(Default)]
pub(super) struct Groups {
    seats: BTreeMap<TopicPartition, Seat>,
    /// Whose question it was, and under which leader epoch.
    asked: BTreeMap<RequestId, (TopicPartition, LeaderEpoch, Asked)>,
    /// As the coordinators know them.
    topics: Arc<Topics>,
    tickets: u64,
    batch: BatchBuilder,
}

impl Groups {
    /// When some coordinator wants to be looked at again.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.seats.values().filter_map(|seat| seat.machine.deadline()).min()
    }

    pub(super) fn tick<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        let is_due = |seat: &Seat| seat.machine.deadline().is_some_and(|due| due <= now);
        let due = self.seats.iter().filter(|(_, seat)| is_due(seat)).map(|(id, _)| *id);
        for id in due.collect::<Vec<_>>() {
            self.step(cx, id, Input::Tick);
        }
    }

    /// Roles may have changed: takes over the partitions that this broker leads now, lets go of the
    /// others.
    pub(super) fn follow_roles<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &Replicas<P::Log>,
    ) {
        let partitions = offsets_topic(&cx.shard.metadata).into_iter().flat_map(|topic| {
            topic.partitions.keys().map(|&partition| TopicPartition { topic: topic.id, partition })
        });
        let owned = partitions.filter(|id| cx.shard.owner_of(*id) == cx.shard.id);
        let all: BTreeSet<TopicPartition> = self.seats.keys().copied().chain(owned).collect();
        if !all.is_empty() && !self.topics.is_current(&cx.shard.metadata) {
            self.topics = Arc::new(Topics::of(&cx.shard.metadata));
            all.iter().for_each(|&id| self.pass_topics(cx, id));
        }
        for id in all {
            let replica = replicas.slot(id).and_then(|slot| replicas.get(slot));
            let machine = replica.map(|replica| &replica.machine).filter(|it| it.is_leader());
            let led = machine.and_then(|machine| {
                Some((machine.leader_epoch()?, Load::of(machine, cx.io.now())))
            });
            self.take_seat(cx, id, led);
        }
    }

    fn pass_topics<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, id: TopicPartition) {
        let topics = Arc::clone(&self.topics);
        self.drive(cx, id, |machine, now, out| machine.set_topics(now, &topics, out));
    }

    fn take_seat<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        led: Option<(LeaderEpoch, Load)>,
    ) {
        let settings = settings(cx.shard);
        let seat = self.seats.entry(id).or_insert_with(|| Seat {
            machine: Coordinator::new(settings),
            epoch: None,
            load: None,
            compacting: Compacting::default(),
        });
        let (epoch, load) = led.unzip();
        if seat.epoch == epoch {
            return;
        }
        let was_leading = std::mem::replace(&mut seat.epoch, epoch).is_some();
        seat.load = load;
        seat.compacting = Compacting::default();
        if was_leading {
            self.step(cx, id, Input::Unload);
        }
        if epoch.is_some() {
            self.pass_topics(cx, id);
            self.step(cx, id, Input::BeginLoad);
            self.read_on(cx, id);
        }
    }

    // --- questions -------------------------------------------------------------------------------

    /// A part of a request, for a group of this partition.
    pub(super) fn ask<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        id: TopicPartition,
        (group, request, details): (String, Request, Details),
    ) {
        if !self.seats.contains_key(&id) {
            return answer(cx.shard, part, request.refused(ErrorCode::NotCoordinator));
        }
        self.drive(cx, id, |machine, now, out| {
            machine.ask(now, part.into(), group, request, details, out);
        });
    }

    /// A part of a request for all groups.
    pub(super) fn list<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        id: TopicPartition,
    ) {
        if !self.seats.contains_key(&id) {
            return answer(cx.shard, part, Answer::List(Err(ErrorCode::NotCoordinator)));
        }
        self.step(cx, id, Input::List(part.into()));
    }

    /// The client is gone whose JoinGroup this was.
    pub(super) fn abandoned<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, part: Part) {
        for id in self.seats.keys().copied().collect::<Vec<_>>() {
            self.step(cx, id, Input::Abandoned(part.into()));
        }
    }

    fn step<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, id: TopicPartition, input: Input) {
        self.drive(cx, id, |machine, now, out| machine.step(now, input, out));
    }

    /// Calls a coordinator and carries out what it outputs.
    fn drive<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        call: impl FnOnce(&mut Coordinator, MonotonicTime, &mut Vec<Output>),
    ) {
        let Some(seat) = self.seats.get_mut(&id) else { return };
        let mut outputs = Vec::new();
        call(&mut seat.machine, cx.io.now(), &mut outputs);
        for output in outputs {
            match output {
                Output::Answer(request, told) => answer(cx.shard, request.into(), told),
                Output::Append(append, records) => self.append(cx, id, append, &records),
            }
        }
    }

    // --- the partition's replica -----------------------------------------------------------------

    fn append<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        append: AppendId,
        records: &[Record],
    ) {
        let wall_ms = cx.env.wall_ms();
        let Some(seat) = self.seats.get(&id) else { return };
        self.batch.start(wall_ms);
        for record in records {
            let annotation = seat.machine.annotation(record);
            let (key, value) = wire::encode_annotated_record(record, &annotation, wall_ms);
            self.batch.push_nullable(0, Some(&key), value.as_deref());
        }
        self.append_batch(cx, id, Asked::Append(append));
    }

    /// Appends the batch that is being built.
    fn append_batch<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        asked: Asked,
    ) {
        let (now, records) = (cx.io.now(), self.batch.finish());
        if let Some(seat) = self.seats.get_mut(&id) {
            seat.compacting.appending(asked, records.clone());
        }
        let produce = ProducePart {
            partition: id,
            acks: Acks::All,
            records,
            deadline: now.plus(APPEND_WAIT_MAX),
            received: now,
            wants_stamps: false,
        };
        self.ask_replica(cx, id, asked, PartitionRequest::Produce(produce));
    }

    fn ask_replica<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        asked: Asked,
        question: PartitionRequest,
    ) {
        let Some(epoch) = self.seats.get(&id).and_then(|seat| seat.epoch) else { return };
        self.tickets += 1;
        let part = Part::of_coordinator(cx.shard.id, self.tickets);
        self.asked.insert(part.into(), (id, epoch, asked));
        cx.shard.post(cx.shard.id, Message::Ask(part, question));
    }

    /// A replica has answered. What was asked under another leader epoch concerns nobody any more.
    /// Returns the new log start of a partition that compaction has moved.
    pub(super) fn answered<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        answered: PartitionResponse,
    ) -> Option<(TopicPartition, Offset)> {
        let (id, epoch, asked) = self.asked.remove(&part.into())?;
        self.seats.get(&id).filter(|seat| seat.epoch == Some(epoch))?;
        match (asked, answered) {
            (Asked::Append(_) | Asked::Copy, PartitionResponse::Produced(result, _)) => {
                if let Asked::Append(append) = asked {
                    self.step(cx, id, Input::Appended(append, result.map(|_| ())));
                }
                return Some((id, self.compact(cx, id, asked, result.ok())?));
            }
            (Asked::Records, PartitionResponse::Fetched(fetched)) => {
                self.take_records(cx, id, fetched)
            }
            // A question is answered by what it asks for.
            (_, answered) => debug_assert!(false, "{answered:?}"),
        }
        None
    }
}

fn answer(shard: &mut Shard, part: Part, answer: Answer) {
    shard.post(part.origin, Message::Answer(part, PartitionResponse::Group(answer)));
}

fn settings(shard: &Shard) -> Settings {
    let group = &shard.config.group;
    Settings {
        initial_rebalance_delay: group.initial_rebalance_delay,
        session_timeout_min: group.session_timeout_min,
        session_timeout_max: group.session_timeout_max,
        size_max: group.size_max,
    }
}
