//! Fetches, of followers and consumers: parked in the machines, answered from memory or disk.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::by_time::Searches;
use super::{Replicas, check};
use crate::engine::OperationId;
use crate::host::env::{Log, LogRead, ReadRange, ShardEnv};
use crate::host::message::{FetchPart, Fetched, Message, Part};
use crate::host::remote_wal::StoreEvent;
use crate::host::shard::{Context, Shard};
use crate::host::slots::Slot;
use crate::protocol::fetch_session::Marks;
use crate::protocol::partition::{FetchAnswer, Fetcher, Input, Partition, RequestId};
use crate::protocol::remote_wal::Location;
use crate::types::{CommitRoute, DurabilityMode, ErrorCode, Offset};

/// The parts of fetches that wait in machines, or for the disk.
pub(in crate::host) struct Serving<L: Log> {
    fetching: BTreeMap<RequestId, FetchPart>,
    reads: BTreeMap<OperationId, DiskFetch<L>>,
    reads_started: u64,
    pub(super) searches: Searches<L>,
    /// To be answered once the writes of the event batch are on their way, and not before in another way:
    /// the answer may be that the follower's log diverges.
    later: BTreeMap<RequestId, (Slot, FetchAnswer)>,
}

/// Where the records for a fetch come from.
pub(in crate::host) enum Located {
    /// These objects hold them, up to this offset.
    Objects(Vec<Location>, Offset),
    /// Their object is being uploaded: the fetch waits.
    Wait,
    /// The log.
    Records,
}

/// What a fetch gets.
struct Payload {
    records: Vec<Bytes>,
    /// Where they are stored, in place of them.
    objects: Vec<Location>,
    /// The offset behind.
    end: Offset,
}

impl Payload {
    fn records(records: Vec<Bytes>, end: Offset) -> Payload {
        Payload { records, objects: Vec::new(), end }
    }
}

/// A fetch answer whose records come from the disk.
struct DiskFetch<L: Log> {
    part: Part,
    answer: FetchAnswer,
    slot: Slot,
    read: L::DiskRead,
    /// Taken of the answer's allowance.
    bytes_max: usize,
}

impl<L: Log> Default for Serving<L> {
    fn default() -> Serving<L> {
        let (fetching, reads) = (BTreeMap::new(), BTreeMap::new());
        let searches = Searches::default();
        Serving { fetching, reads, reads_started: 0, searches, later: BTreeMap::new() }
    }
}

impl<L: Log> Serving<L> {
    /// Names a disk read, should there be one.
    pub(super) fn next_read(&mut self) -> OperationId {
        self.reads_started += 1;
        OperationId(self.reads_started)
    }

    /// Tells the fetch sessions whose questions stand at `machine` where its high watermark and log
    /// start are.
    pub(super) fn tell_marks(&mut self, shard: &mut Shard, machine: &Partition) {
        let marks = marks(machine);
        for request in machine.waiting_fetches() {
            if let Some(fetch) = self.fetching.get_mut(&request)
                && let Some(standing) = &mut fetch.standing
                && standing.told.replace(marks) != Some(marks)
            {
                let part = Part::from(request);
                let standing = standing.part(part, fetch.partition);
                shard.post(part.origin, Message::Moved(standing, marks));
            }
        }
    }
}

impl<L: Log> Replicas<L> {
    pub(in crate::host) fn fetch<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
        mut fetch: FetchPart,
    ) {
        let Some(slot) = self.slot(fetch.partition) else {
            let failed = fetch.answer(part, Fetched::failed(ErrorCode::UnknownTopicId));
            return cx.shard.post(part.origin, failed);
        };
        if let (Fetcher::Follower { id, .. }, Some(stamps), Some(replica)) =
            (fetch.fetch.fetcher, fetch.follower_stamps, self.get_mut(slot))
        {
            let acknowledged = fetch.fetch.acknowledged();
            replica.trace.acknowledged(id, acknowledged, stamps, fetch.received);
        }
        if let Some(replica) = self.get_mut(slot) {
            stand(&replica.machine, &mut fetch, cx.shard.config.replica_lag_time_max / 4);
            if fetch.standing.is_some_and(|it| it.told != Some(marks(&replica.machine))) {
                replica.tell_marks_soon(fetch.received);
            }
        }
        let (request, deadline) = (RequestId::from(part), fetch.deadline);
        let input = Input::Fetch { request, fetch: fetch.fetch, deadline };
        self.serving.fetching.insert(request, fetch);
        self.step(cx, slot, input);
    }

    /// Names a disk read, should there be one.
    pub(in crate::host) fn next_read(&mut self) -> OperationId {
        self.serving.next_read()
    }

    /// Gives the machine a fetch again that waited for an object. Returns `false` if it was answered
    /// meanwhile, or its topic is deleted.
    pub(in crate::host) fn repeat_fetch<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        request: RequestId,
    ) -> bool {
        let waiting = self.serving.fetching.get(&request).filter(|_| self.get(slot).is_some());
        let Some(&FetchPart { fetch, deadline, .. }) = waiting else {
            self.finish_fetch(cx, request.into());
            return false;
        };
        // Should the machine have parked it meanwhile, it is there once.
        self.step(cx, slot, Input::ForgetFetch(request));
        self.step(cx, slot, Input::Fetch { request, fetch, deadline });
        true
    }

    /// Answers a parked fetch now, with what there is: another part of its request has news.
    pub(in crate::host) fn finish_fetch<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        part: Part,
    ) {
        let request = RequestId::from(part);
        let Some(fetch) = self.serving.fetching.get(&request) else { return };
        // Without its disk read, a partition would starve beside one that always has news.
        let is_reading = self.serving.reads.values().any(|it| RequestId::from(it.part) == request);
        if is_reading || self.serving.later.contains_key(&request) {
            return;
        }
        let offset = fetch.fetch.offset;
        let Some(slot) = self.slot(fetch.partition) else {
            // Deleted, while the fetch waited for an object and not in the machine.
            let Some(fetch) = self.serving.fetching.remove(&request) else { return };
            let failed = fetch.answer(part, Fetched::failed(ErrorCode::UnknownTopicId));
            return cx.shard.post(part.origin, failed);
        };
        self.step(cx, slot, Input::ForgetFetch(request));
        let Some(replica) = self.get(slot) else { return };
        let answer = FetchAnswer {
            error: ErrorCode::None,
            offset,
            until: offset,
            high_watermark: replica.machine.high_watermark(),
            log_start_offset: replica.machine.log_start_offset(),
            diverging: None,
        };
        self.answer_fetch(cx, slot, request, answer);
    }

    /// A machine answers a fetch: a consumer's after this event batch's writes and produce answers; a
    /// follower's too, unless the leader's write blocks or a producer waits for followers.
    pub(in crate::host) fn answer_or_later<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        request: RequestId,
        answer: FetchAnswer,
    ) {
        let Some(fetch) = self.serving.fetching.get(&request) else { return };
        let is_awaited = || self.get(slot).is_some_and(|it| it.machine.awaits_followers());
        let is_urgent = matches!(fetch.fetch.fetcher, Fetcher::Follower { .. })
            && (writes_block(cx.shard) || is_awaited());
        if is_urgent {
            self.answer_fetch(cx, slot, request, answer);
        } else {
            self.serving.later.insert(request, (slot, answer));
        }
    }

    pub(in crate::host) fn has_served_later(&self) -> bool {
        !self.serving.later.is_empty()
    }

    pub(in crate::host) fn serve_later<P: ShardEnv<Log = L>>(&mut self, cx: &mut Context<'_, P>) {
        while let Some((request, (slot, answer))) = self.serving.later.pop_first() {
            self.answer_fetch(cx, slot, request, answer);
        }
    }

    fn answer_fetch<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        request: RequestId,
        answer: FetchAnswer,
    ) {
        if cx.shard.config.replication.has_store()
            && answer.offset < answer.until
            && let Some(fetch) = self.serving.fetching.get(&request).filter(|it| it.takes_objects)
        {
            let locate = StoreEvent::Locate(fetch.partition, request, answer);
            return cx.shard.post(cx.shard.id, Message::Objects(locate));
        }
        self.serve(cx, slot, request, answer, Located::Records);
    }

    /// Sends a fetch what `answer` lets it read.
    pub(in crate::host) fn serve<P: ShardEnv<Log = L>>(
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
        let Some(fetch) = self.serving.fetching.remove(&request) else { return };
        let part = Part::from(request);
        let mut records = Vec::new();
        let mut end = answer.offset;
        if let Located::Objects(objects, end) = located {
            let found = Payload { records, objects, end };
            return self.send_fetched(cx, slot, part, &fetch, answer, found);
        }
        if answer.offset < answer.until {
            let operation = self.serving.next_read();
            let Some(replica) = self.get(slot) else {
                let nothing = Payload::records(records, end);
                return self.send_fetched(cx, slot, part, &fetch, gone(answer), nothing);
            };
            if answer.offset < replica.machine.log_start_offset() {
                let (answer, nothing) =
                    (expired(answer, &replica.machine), Payload::records(records, end));
                return self.send_fetched(cx, slot, part, &fetch, answer, nothing);
            }
            // Without any left, its turn comes with the next answer.
            let bytes_max = fetch.allowance.take(fetch.bytes_max.max(1));
            if bytes_max == 0 {
                let nothing = Payload::records(records, end);
                return self.send_fetched(cx, slot, part, &fetch, answer, nothing);
            }
            let wanted = ReadRange { from: answer.offset, until: answer.until, bytes_max };
            let read = replica.log.read(cx.io, operation, wanted, &mut records);
            match check(cx.shard, read) {
                None => return,
                Some(LogRead::Done(reached)) => {
                    end = reached;
                    fetch.allowance.give_back(bytes_max.saturating_sub(length(&records)));
                }
                Some(LogRead::Started(read)) => {
                    let waiting = DiskFetch { part, answer, slot, read, bytes_max };
                    self.serving.reads.insert(operation, waiting);
                    self.serving.fetching.insert(request, fetch);
                    return;
                }
            }
        }
        self.send_fetched(cx, slot, part, &fetch, answer, Payload::records(records, end));
    }

    fn send_fetched<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        slot: Slot,
        part: Part,
        fetch: &FetchPart,
        answer: FetchAnswer,
        Payload { records, objects, end }: Payload,
    ) {
        let mut steps = Vec::new();
        if let Some(replica) = self.get_mut(slot) {
            match fetch.fetch.fetcher {
                Fetcher::Follower { id, .. } if end > answer.offset => {
                    replica.trace.served(id, end, cx.io.now());
                    cx.count_fallback(fetch.partition.topic, &records);
                }
                Fetcher::Consumer if fetch.wants_steps => {
                    steps = replica.trace.steps(answer.offset, answer.until);
                }
                _ => {}
            }
        }
        let fetched = Fetched { answer, records, objects, steps };
        cx.shard.post(part.origin, fetch.answer(part, fetched));
    }

    /// A disk read is done.
    pub(in crate::host) fn read_done<P: ShardEnv<Log = L>>(
        &mut self,
        cx: &mut Context<'_, P>,
        operation: OperationId,
        result: io::Result<BytesMut>,
    ) {
        let Some(waiting) = self.serving.reads.remove(&operation) else {
            return self.continue_search(cx, operation, result);
        };
        let DiskFetch { part, mut answer, slot, read, bytes_max } = waiting;
        let Some(fetch) = self.serving.fetching.remove(&part.into()) else { return };
        let mut records = Vec::new();
        let mut end = answer.offset;
        match (result, self.get(slot)) {
            // The replica it was read for is gone, whoever has its place.
            (_, None) => answer = gone(answer),
            (_, Some(replica)) if answer.offset < replica.machine.log_start_offset() => {
                answer = expired(answer, &replica.machine);
            }
            (result, Some(replica)) => match replica.finish_read(cx, &read, result, &mut records) {
                Some(reached) => end = reached,
                None => answer.error = ErrorCode::KafkaStorageError,
            },
        }
        fetch.allowance.give_back(bytes_max.saturating_sub(length(&records)));
        self.send_fetched(cx, slot, part, &fetch, answer, Payload::records(records, end));
    }
}

/// A fetch session's question stands for `rest`, if it may wait at all: then it is asked anew, which
/// shows that its follower is still there. What was acknowledged beside it meanwhile stays so.
fn stand(machine: &Partition, fetch: &mut FetchPart, rest: Duration) {
    let Some(standing) = fetch.standing else { return };
    if fetch.deadline > fetch.received && machine.lets_stand(fetch.fetch.fetcher) {
        fetch.deadline = fetch.deadline.max(fetch.received.plus(rest));
    }
    if standing.is_repeated
        && let Fetcher::Follower { id, .. } = fetch.fetch.fetcher
        && let Some(durable) = &mut fetch.fetch.durable_offset
    {
        *durable = machine.acknowledged_by(id).map_or(*durable, |known| known.max(*durable));
    }
}

/// The leader's write keeps the shard until the device has it. In `page-cache-flush` few do.
fn writes_block(shard: &Shard) -> bool {
    let log = &shard.config.log;
    let is_cached =
        matches!(log.durability, DurabilityMode::PageCache | DurabilityMode::PageCacheFlush(_));
    log.commit_route == CommitRoute::Inline && !is_cached
}

fn marks(machine: &Partition) -> Marks {
    Marks { high_watermark: machine.high_watermark(), log_start_offset: machine.log_start_offset() }
}

/// Bytes of all of them.
fn length(records: &[Bytes]) -> usize {
    records.iter().map(Bytes::len).sum()
}

/// The replica was deleted meanwhile: whoever fetches looks for the leader again.
fn gone(answer: FetchAnswer) -> FetchAnswer {
    FetchAnswer { error: ErrorCode::NotLeaderOrFollower, until: answer.offset, ..answer }
}

/// Retention deleted the records after the machine had answered.
fn expired(answer: FetchAnswer, machine: &Partition) -> FetchAnswer {
    let Marks { high_watermark, log_start_offset } = marks(machine);
    let (error, until) = (ErrorCode::OffsetOutOfRange, answer.offset);
    FetchAnswer { error, until, high_watermark, log_start_offset, ..answer }
}
