//! Group coordinators: one for each partition of the offsets topic that this shard owns.
//!
//! The rules are in `protocol::group::coordinator`. This module loads a partition on becoming its
//! leader (`loading`), appends a coordinator's records as an `acks=all` produce, and routes results
//! to the requesting shards. `requests` and `responses` convert wire types; `topic` handles
//! FindCoordinator and creates the offsets topic on first use.

mod compacting;
mod consumer_heartbeat;
mod loading;
mod requests;
mod responses;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use self::compacting::Compacting;
pub(super) use self::consumer_heartbeat::reconcile;
use self::loading::Load;
pub(super) use self::requests::{
    MemberIds, commit, delete, delete_offsets, describe, fetch, heartbeat, join, leave, list, sync,
};
pub(super) use self::responses::GroupResponse;
pub(super) use self::topic::OffsetsTopic;
use self::topic::offsets_topic;
use super::env::ShardEnv;
use super::message::{Message, Part, PartitionRequest, PartitionResponse, ProducePart};
use super::replicas::Replicas;
use super::state::{Context, Shard};
use crate::kafka::protocol::group::coordinator::{
    Answer, AppendId, Coordinator, Details, Input, Output, Record, Request, Settings,
};
use crate::kafka::protocol::group::topics::Topics;
use crate::kafka::protocol::partition::RequestId;
use crate::kafka::record::BatchBuilder;
use crate::kafka::types::{Acks, ErrorCode, LeaderEpoch, MonotonicTime, Offset, TopicPartition};
use crate::kafka::wire;

/// The longest that an append to the offsets topic waits for its replicas. The value is the default
/// of Kafka's `offsets.commit.timeout.ms`.
const APPEND_WAIT_MAX: Duration = Duration::from_secs(5);

/// The coordinator of one partition.
struct Hosted {
    machine: Coordinator,
    /// The leader epoch; `None` while another broker leads the partition.
    epoch: Option<LeaderEpoch>,
    load: Option<Load>,
    compacting: Compacting,
}

/// The purpose of a coordinator's request to its partition's replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Append(AppendId),
    /// An append that copies old records to the end of the log, for compaction.
    Copy,
    /// A fetch that loads the partition into its coordinator.
    Load,
}

/// The group coordinators of one shard.
#[derive(Default)]
pub(super) struct Groups {
    coordinators: BTreeMap<TopicPartition, Hosted>,
    /// Outstanding requests to replicas, with the leader epoch in which each was sent.
    in_flight: BTreeMap<RequestId, (TopicPartition, LeaderEpoch, Purpose)>,
    /// The topic metadata last given to the coordinators.
    topics: Arc<Topics>,
    tickets: u64,
    batch: BatchBuilder,
}

impl Groups {
    /// The earliest deadline of any coordinator.
    #[inline]
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        self.coordinators.values().filter_map(|hosted| hosted.machine.deadline()).min()
    }

    pub(super) fn tick<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>) {
        let now = cx.io.now();
        let is_due = |hosted: &Hosted| hosted.machine.deadline().is_some_and(|due| due <= now);
        let due = self.coordinators.iter().filter(|(_, hosted)| is_due(hosted)).map(|(id, _)| *id);
        for id in due.collect::<Vec<_>>() {
            self.step(cx, id, Input::Tick);
        }
    }

    /// Starts loading the group coordinator of each partition of the offsets topic that this shard
    /// now leads, and unloads the coordinators of partitions that it no longer leads.
    pub(super) fn follow_roles<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        replicas: &Replicas<P::Log>,
    ) {
        let partitions = offsets_topic(&cx.shard.metadata).into_iter().flat_map(|topic| {
            topic.partitions.keys().map(|&partition| TopicPartition { topic: topic.id, partition })
        });
        let owned = partitions.filter(|id| cx.shard.owner_of(*id) == cx.shard.id);
        let all: BTreeSet<TopicPartition> =
            self.coordinators.keys().copied().chain(owned).collect();
        if !all.is_empty() && !self.topics.is_current(&cx.shard.metadata) {
            self.topics = Arc::new(Topics::of(&cx.shard.metadata));
            all.iter().for_each(|&id| self.pass_topics(cx, id));
        }
        for id in all {
            let replica = replicas.slot(id).and_then(|slot| replicas.get(slot));
            let machine =
                replica.map(|replica| &replica.machine).filter(|machine| machine.is_leader());
            let led = machine.and_then(|machine| {
                Some((machine.leader_epoch()?, Load::of(machine, cx.io.now())))
            });
            self.set_role(cx, id, led);
        }
    }

    fn pass_topics<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, id: TopicPartition) {
        let topics = Arc::clone(&self.topics);
        self.drive(cx, id, |machine, now, out| machine.set_topics(now, &topics, out));
    }

    fn set_role<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        led: Option<(LeaderEpoch, Load)>,
    ) {
        let settings = settings(cx.shard);
        let hosted = self.coordinators.entry(id).or_insert_with(|| Hosted {
            machine: Coordinator::new(settings),
            epoch: None,
            load: None,
            compacting: Compacting::default(),
        });
        let (epoch, load) = led.unzip();
        if hosted.epoch == epoch {
            return;
        }
        let was_leading = std::mem::replace(&mut hosted.epoch, epoch).is_some();
        hosted.load = load;
        hosted.compacting = Compacting::default();
        if was_leading {
            self.step(cx, id, Input::Unload);
        }
        if epoch.is_some() {
            self.pass_topics(cx, id);
            self.step(cx, id, Input::BeginLoad);
            self.continue_load(cx, id);
        }
    }

    // --- client requests -------------------------------------------------------------------------

    /// Handles a request for one group of partition `id`.
    pub(super) fn on_request<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        id: TopicPartition,
        (group, request, details): (String, Request, Details),
    ) {
        if !self.coordinators.contains_key(&id) {
            return respond(cx.shard, part, request.refused(ErrorCode::NotCoordinator));
        }
        self.drive(cx, id, |machine, now, out| {
            machine.ask(now, part.into(), group, request, details, out);
        });
    }

    /// Handles ListGroups for partition `id`.
    pub(super) fn list<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        id: TopicPartition,
    ) {
        if !self.coordinators.contains_key(&id) {
            return respond(cx.shard, part, Answer::List(Err(ErrorCode::NotCoordinator)));
        }
        self.step(cx, id, Input::List(part.into()));
    }

    /// Cancels a JoinGroup whose client has disconnected.
    pub(super) fn abandoned<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, part: Part) {
        for id in self.coordinators.keys().copied().collect::<Vec<_>>() {
            self.step(cx, id, Input::Abandoned(part.into()));
        }
    }

    fn step<P: ShardEnv>(&mut self, cx: &mut Context<'_, P>, id: TopicPartition, input: Input) {
        self.drive(cx, id, |machine, now, out| machine.step(now, input, out));
    }

    /// Calls a coordinator and executes its outputs.
    fn drive<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        call: impl FnOnce(&mut Coordinator, MonotonicTime, &mut Vec<Output>),
    ) {
        let Some(hosted) = self.coordinators.get_mut(&id) else { return };
        let mut outputs = Vec::new();
        call(&mut hosted.machine, cx.io.now(), &mut outputs);
        for output in outputs {
            match output {
                Output::Answer(request, result) => respond(cx.shard, request.into(), result),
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
        if !self.coordinators.contains_key(&id) {
            return;
        }
        self.batch.start(wall_ms);
        for record in records {
            let (key, value) = wire::encode_group_record(record, wall_ms);
            self.batch.push_nullable(0, Some(&key), value.as_deref());
        }
        self.append_batch(cx, id, Purpose::Append(append));
    }

    /// Finishes the record batch in `self.batch`, and appends it to partition `id` of the offsets
    /// topic with `acks=all`.
    fn append_batch<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        purpose: Purpose,
    ) {
        let (now, records) = (cx.io.now(), self.batch.finish());
        if let Some(hosted) = self.coordinators.get_mut(&id) {
            hosted.compacting.appending(purpose, records.clone());
        }
        let produce = ProducePart {
            partition: id,
            acks: Acks::All,
            records,
            deadline: now.plus(APPEND_WAIT_MAX),
            received: now,
            wants_stamps: false,
        };
        self.send_to_replica(cx, id, purpose, PartitionRequest::Produce(produce));
    }

    fn send_to_replica<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        purpose: Purpose,
        request: PartitionRequest,
    ) {
        let Some(epoch) = self.coordinators.get(&id).and_then(|hosted| hosted.epoch) else {
            return;
        };
        self.tickets += 1;
        let part = Part::of_coordinator(cx.shard.id, self.tickets);
        self.in_flight.insert(part.into(), (id, epoch, purpose));
        cx.shard.post(cx.shard.id, Message::Ask(part, request));
    }

    /// Handles a replica's response, ignoring those from an earlier leader epoch. Returns the new
    /// log start offset if compaction has advanced it.
    pub(super) fn on_response<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        response: PartitionResponse,
    ) -> Option<(TopicPartition, Offset)> {
        let (id, epoch, purpose) = self.in_flight.remove(&part.into())?;
        self.coordinators.get(&id).filter(|hosted| hosted.epoch == Some(epoch))?;
        match (purpose, response) {
            (Purpose::Append(_) | Purpose::Copy, PartitionResponse::Produced(result, _)) => {
                if let Purpose::Append(append) = purpose {
                    self.step(cx, id, Input::Appended(append, result.map(|_| ())));
                }
                return Some((id, self.compact(cx, id, purpose, result.ok())?));
            }
            (Purpose::Load, PartitionResponse::Fetched(fetched)) => {
                self.take_records(cx, id, fetched)
            }
            // A response always has the type of its request.
            (_, response) => debug_assert!(false, "{response:?}"),
        }
        None
    }
}

fn respond(shard: &mut Shard, part: Part, answer: Answer) {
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
