//! Fetches, of followers and consumers: parked in the machines, answered from memory or disk.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::by_time::Searches;
use super::copying::{is_for_copy, read_for_copy};
use super::storing::Told;
use super::{Replicas, check};
use crate::engine::OperationId;
use crate::host::message::{FetchPart, Fetched, Message, Part};
use crate::host::place::{Log, Place, Reading, Wanted};
use crate::host::shard::{Shard, Surroundings};
use crate::host::slots::Slot;
use crate::protocol::fetch_session::Marks;
use crate::protocol::partition::{Fetch, FetchAnswer, Fetcher, Input, Partition, RequestId};
use crate::protocol::remote_wal::Location;
use crate::types::{CommitRoute, DurabilityMode, ErrorCode, MonotonicTime, Offset};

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

    /// A fetch that is not answered, and until when it may wait.
    pub(super) fn parked(&self, request: RequestId) -> Option<(Fetch, MonotonicTime)> {
        self.fetching.get(&request).map(|part| (part.fetch, part.deadline))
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
    pub(in crate::host) fn fetch<P: Place<Log = L>>(
        &mut self,
        at: &mut Surroundings<'_, P>,
        part: Part,
        mut fetch: FetchPart,
    ) {
        let Some(slot) = self.slot(fetch.partition) else {
            let failed = fetch.answer(part, Fetched::failed(ErrorCode::UnknownTopicId));
            return at.shard.post(part.origin, failed);
        };
        if let (Fetcher::Follower { id, .. }, Some(stamps), Some(replica)) =
            (fetch.fetch.fetcher, fetch.follower_stamps, self.get_mut(slot))
        {
            let acknowledged = fetch.fetch.acknowledged();
            replica.trace.acknowledged(id, acknowledged, stamps, fetch.received);
        }
        if let Some(replica) = self.get_mut(slot) {
            stand(&replica.machine, &mut fetch, at.shard.config.replica_lag_time_max / 4);
            if fetch.standing.is_some_and(|it| it.told != Some(marks(&replica.machine))) {
                replica.tell_marks_soon(fetch.received);
            }
        }
        let (request, deadline) = (RequestId::from(part), fetch.deadline);
        let input = Input::Fetch { request, fetch: fetch.fetch, deadline };
        self.serving.fetching.insert(request, fetch);
        self.step(at, slot, input);
    }

    /// Answers a parked fetch now, with what there is: another part of its request has news.
    pub(in crate::host) fn finish_fetch<P: Place<Log = L>>(
        &mut self,
        at: &mut Surroundings<'_, P>,
        part: Part,
    ) {
        let request = RequestId::from(part);
        let Some(fetch) = self.serving.fetching.get(&request) else { return };
        if self.serving.later.contains_key(&request) {
            return;
        }
        let offset = fetch.fetch.offset;
        let Some(slot) = self.slot(fetch.partition) else {
            // Deleted, while the fetch waited for an object and not in the machine.
            let Some(fetch) = self.serving.fetching.remove(&request) else { return };
            let failed = fetch.answer(part, Fetched::failed(ErrorCode::UnknownTopicId));
            return at.shard.post(part.origin, failed);
        };
        self.step(at, slot, Input::ForgetFetch(request));
        let Some(replica) = self.get(slot) else { return };
        let answer = FetchAnswer {
            error: ErrorCode::None,
            offset,
            until: offset,
            high_watermark: replica.machine.high_watermark(),
            log_start_offset: replica.machine.log_start_offset(),
            diverging: None,
        };
        self.answer_fetch(at, slot, request, answer);
    }

    /// A machine answers a fetch: a consumer's after this event batch's writes and produce answers; a
    /// follower's too, unless the leader's write blocks or a producer waits for followers.
    pub(in crate::host) fn answer_or_later<P: Place<Log = L>>(
        &mut self,
        at: &mut Surroundings<'_, P>,
        slot: Slot,
        request: RequestId,
        answer: FetchAnswer,
    ) {
        let Some(fetch) = self.serving.fetching.get(&request) else { return };
        let is_awaited = || self.get(slot).is_some_and(|it| it.machine.awaits_followers());
        let is_urgent = matches!(fetch.fetch.fetcher, Fetcher::Follower { .. })
            && (writes_block(at.shard) || is_awaited());
        if is_urgent {
            self.answer_fetch(at, slot, request, answer);
        } else {
            self.serving.later.insert(request, (slot, answer));
        }
    }

    pub(in crate::host) fn has_served_later(&self) -> bool {
        !self.serving.later.is_empty()
    }

    pub(in crate::host) fn serve_later<P: Place<Log = L>>(&mut self, at: &mut Surroundings<'_, P>) {
        while let Some((request, (slot, answer))) = self.serving.later.pop_first() {
            self.answer_fetch(at, slot, request, answer);
        }
    }

    fn answer_fetch<P: Place<Log = L>>(
        &mut self,
        at: &mut Surroundings<'_, P>,
        slot: Slot,
        request: RequestId,
        answer: FetchAnswer,
    ) {
        let Some(fetch) = self.serving.fetching.remove(&request) else { return };
        let part = Part::from(request);
        let mut records = Vec::new();
        let mut end = answer.offset;
        let storing = self.storing.as_mut().filter(|_| fetch.takes_objects);
        if answer.offset < answer.until
            && let (Some(storing), Some(replica)) = (storing, self.slots.get(slot))
        {
            let operation = self.serving.next_read();
            match storing.tell(at, (slot, replica), (request, operation), &answer) {
                Told::Wait => {
                    self.serving.fetching.insert(request, fetch);
                    return;
                }
                Told::Objects(objects, end) => {
                    let found = Payload { objects, ..Payload::records(Vec::new(), end) };
                    return self.send_fetched(at, slot, part, &fetch, answer, found);
                }
                Told::Records => {}
            }
        }
        if answer.offset < answer.until {
            let operation = self.serving.next_read();
            let Some(replica) = self.get(slot) else {
                let nothing = Payload::records(records, end);
                return self.send_fetched(at, slot, part, &fetch, gone(answer), nothing);
            };
            // Without any left, its turn comes with the next answer.
            let bytes_max = fetch.allowance.take(fetch.bytes_max.max(1));
            if bytes_max == 0 {
                let nothing = Payload::records(records, end);
                return self.send_fetched(at, slot, part, &fetch, answer, nothing);
            }
            let wanted = Wanted { from: answer.offset, until: answer.until, bytes_max };
            let read = replica.log.read(at.io, operation, wanted, &mut records);
            match check(at.shard, read) {
                None => return,
                Some(Reading::Done(reached)) => {
                    end = reached;
                    fetch.allowance.give_back(bytes_max.saturating_sub(length(&records)));
                }
                Some(Reading::Started(read)) => {
                    let waiting = DiskFetch { part, answer, slot, read, bytes_max };
                    self.serving.reads.insert(operation, waiting);
                    self.serving.fetching.insert(request, fetch);
                    return;
                }
            }
        }
        self.send_fetched(at, slot, part, &fetch, answer, Payload::records(records, end));
    }

    fn send_fetched<P: Place<Log = L>>(
        &mut self,
        at: &mut Surroundings<'_, P>,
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
                    replica.trace.served(id, end, at.io.now());
                    at.count_fallback(fetch.partition.topic, &records);
                }
                Fetcher::Consumer if fetch.wants_steps => {
                    steps = replica.trace.steps(answer.offset, answer.until);
                }
                _ => {}
            }
        }
        let fetched = Fetched { answer, records, objects, steps };
        at.shard.post(part.origin, fetch.answer(part, fetched));
    }

    /// A disk read is done.
    pub(in crate::host) fn read_done<P: Place<Log = L>>(
        &mut self,
        at: &mut Surroundings<'_, P>,
        operation: OperationId,
        result: io::Result<BytesMut>,
    ) {
        let Some(waiting) = self.serving.reads.remove(&operation) else {
            if is_for_copy(self, operation) {
                return read_for_copy(self, at, result);
            }
            return self.continue_search(at, operation, result.ok().map(BytesMut::freeze));
        };
        let DiskFetch { part, mut answer, slot, read, bytes_max } = waiting;
        let Some(fetch) = self.serving.fetching.remove(&part.into()) else { return };
        let mut records = Vec::new();
        let mut end = answer.offset;
        match (result, self.get(slot)) {
            // The replica it was read for is gone, whoever has its place.
            (_, None) => answer = gone(answer),
            (Err(error), Some(replica)) => {
                at.place.tell(format_args!("{}: read: {error}", replica.log.name()));
                answer.error = ErrorCode::KafkaStorageError;
            }
            (Ok(bytes), Some(replica)) => {
                match replica.log.finish_read(&read, bytes.freeze(), &mut records) {
                    Ok(reached) => end = reached,
                    Err(error) => {
                        at.place.tell(format_args!("{}: read: {error}", replica.log.name()));
                        answer.error = ErrorCode::KafkaStorageError;
                    }
                }
            }
        }
        fetch.allowance.give_back(bytes_max.saturating_sub(length(&records)));
        self.send_fetched(at, slot, part, &fetch, answer, Payload::records(records, end));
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
pub(super) fn length(records: &[Bytes]) -> usize {
    records.iter().map(Bytes::len).sum()
}

/// The replica was deleted meanwhile: whoever fetches looks for the leader again.
fn gone(answer: FetchAnswer) -> FetchAnswer {
    FetchAnswer { error: ErrorCode::NotLeaderOrFollower, until: answer.offset, ..answer }
}
