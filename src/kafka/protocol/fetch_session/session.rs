//! The leader's side of a fetch session, like Kafka's `FetchSession`.
//!
//! Each partition keeps one read waiting at the shard (event-loop thread) that owns it, until there
//! are records or an error. A fetch request therefore touches only the partitions that it lists and
//! those in the previous response.

use super::LogOffsets;
use crate::kafka::types::{IdMap, TopicPartition};

/// The partitions of a session. `A` is one partition's fetch parameters and `N` its result.
#[derive(Debug)]
pub struct FetchSession<A, N> {
    /// Whether the fetcher is a follower, which must list a partition again after each result for
    /// it. A consumer need not: its last fetch is repeated.
    is_follower: bool,
    /// Whether this is a fetch stream: a follower's session in which the leader keeps reading and
    /// sending without waiting for the next request. The caller then advances the fetch parameters.
    is_stream: bool,
    partitions: IdMap<TopicPartition, CachedPartition<A>>,
    /// Partitions to read with the next request, in order. Entries no longer `Due` are skipped.
    due: Vec<TopicPartition>,
    /// Results for the next response, and whether each is a failure.
    results: Vec<(PartitionResult<N>, bool)>,
    /// The partitions whose high watermark or log start offset may differ from the values last sent
    /// to the fetcher.
    changed: Vec<TopicPartition>,
}

#[derive(Debug)]
struct CachedPartition<A> {
    params: A,
    state: State,
    /// Whether a read has already been started with these parameters.
    is_repeated: bool,
    /// The high watermark and log start offset to send in the next response, or `None` if the
    /// fetcher already has them.
    unsent: Option<LogOffsets>,
    sent: Option<LogOffsets>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Due,
    /// The read with this number is outstanding.
    Pending(u64),
    /// A result awaits the next response.
    Completed,
    /// A follower has been sent a result and must list the partition again.
    Sent,
}

/// The outcome of a partition read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOutcome<N> {
    /// The read's maximum wait expired without any records arriving.
    Nothing,
    /// The read returned records.
    News(N),
    /// An error or a diverging epoch. Fetchers ignore the offsets sent with it (KAFKA-14704).
    Failed(N),
}

/// A read of one partition, to be sent to the shard (event-loop thread) that owns the partition.
#[derive(Debug)]
pub struct PartitionRead<'a, A> {
    /// The partition to read.
    pub partition: TopicPartition,
    /// The fetcher's latest parameters.
    pub asked: &'a A,
    /// Whether this repeats the previous read, because the fetcher has not listed the partition
    /// since.
    pub is_repeated: bool,
    /// The high watermark and log start last sent to the fetcher.
    pub told: Option<LogOffsets>,
}

/// One partition of a fetch response.
#[derive(Debug, PartialEq, Eq)]
pub struct PartitionResult<N> {
    /// The partition.
    pub partition: TopicPartition,
    /// The partition's high watermark and log start offset.
    pub marks: LogOffsets,
    /// Records or an error; `None` if only the high watermark or log start changed.
    pub news: Option<N>,
}

impl<A, N> FetchSession<A, N> {
    /// Creates an empty session.
    pub fn new(is_follower: bool) -> FetchSession<A, N> {
        FetchSession {
            is_follower,
            is_stream: false,
            partitions: IdMap::default(),
            due: Vec::new(),
            results: Vec::new(),
            changed: Vec::new(),
        }
    }

    /// Creates the empty session of a follower to which the leader streams records without waiting
    /// for each fetch request.
    pub(crate) fn streaming() -> FetchSession<A, N> {
        FetchSession { is_stream: true, ..FetchSession::new(true) }
    }

    /// Returns the parameters of a partition's next read.
    pub(crate) fn params_mut(&mut self, partition: TopicPartition) -> Option<&mut A> {
        self.partitions.get_mut(&partition).map(|cached| &mut cached.params)
    }

    /// Returns a partition's fetch parameters so that the caller can advance them past read
    /// `number`. Returns `None` unless the leader streams to this fetcher without waiting for
    /// requests, and that read is the outstanding one.
    pub(crate) fn params_after(
        &mut self,
        partition: TopicPartition,
        number: u64,
    ) -> Option<&mut A> {
        if !self.is_stream {
            return None;
        }
        let cached = self.partitions.get_mut(&partition)?;
        (cached.state == State::Pending(number)).then_some(&mut cached.params)
    }

    /// Drops obsolete and duplicate entries from `due` and `changed`. They pile up while a
    /// streaming session receives requests but cannot respond.
    pub(crate) fn compact(&mut self) {
        for list in [&mut self.due, &mut self.changed] {
            if list.len() > 2 * self.partitions.len() {
                list.retain(|partition| self.partitions.contains_key(partition));
                list.sort_unstable();
                list.dedup();
            }
        }
    }

    /// Returns the number of partitions.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Returns whether the session has no partitions.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Adds a partition of the full fetch that created the session.
    ///
    /// `sent` holds the offsets that the response carried, or `None` if the partition had an error.
    /// `had_result` says whether the response had records or an error for it.
    pub fn add_initial(
        &mut self,
        partition: TopicPartition,
        params: A,
        sent: Option<LogOffsets>,
        had_result: bool,
    ) {
        let state = State::Due;
        let cached = CachedPartition { params, state, is_repeated: true, unsent: None, sent };
        self.partitions.insert(partition, cached);
        match had_result {
            true => self.result_sent(partition, sent),
            false => self.due.push(partition),
        }
    }

    /// Adds or updates a partition that a fetch request lists. Returns the number of the
    /// partition's outstanding read, if any, which the caller must cancel.
    ///
    /// A follower may have discarded the last response as stale, so it is sent the high watermark
    /// and log start again.
    pub fn update(&mut self, partition: TopicPartition, params: A) -> Option<u64> {
        self.due.push(partition);
        let state = State::Due;
        let new = CachedPartition { params, state, is_repeated: false, unsent: None, sent: None };
        let Some(cached) = self.partitions.get_mut(&partition) else {
            self.partitions.insert(partition, new);
            return None;
        };
        let before = cached.state;
        *cached = CachedPartition { sent: cached.sent.filter(|_| !self.is_follower), ..new };
        self.discard_result(partition, before)
    }

    /// Cancels a partition's outstanding read and queues the partition to be read again. Returns
    /// the number of the cancelled read.
    pub(crate) fn cancel_read(&mut self, partition: TopicPartition) -> Option<u64> {
        let cached = self.partitions.get_mut(&partition)?;
        let State::Pending(number) = cached.state else { return None };
        cached.state = State::Due;
        self.due.push(partition);
        Some(number)
    }

    /// Removes a partition that a fetch request lists as forgotten. Returns the number of the
    /// partition's outstanding read, if any, which the caller must cancel.
    pub fn forget(&mut self, partition: TopicPartition) -> Option<u64> {
        let before = self.partitions.remove(&partition)?;
        self.discard_result(partition, before.state)
    }

    /// Discards the partition's read result if it has not been sent yet. If the read is still
    /// outstanding, returns its number, so that it can be cancelled.
    fn discard_result(&mut self, partition: TopicPartition, state: State) -> Option<u64> {
        match state {
            State::Pending(number) => return Some(number),
            State::Completed => self.results.retain(|(result, _)| result.partition != partition),
            State::Due | State::Sent => {}
        }
        None
    }

    /// Calls `start` for each partition that is queued to be read. `start` begins the read and
    /// returns a number that identifies it.
    pub fn start_reads(&mut self, mut start: impl FnMut(PartitionRead<'_, A>) -> u64) {
        for partition in self.due.drain(..) {
            let Some(cached) = self.partitions.get_mut(&partition) else { continue };
            if cached.state == State::Due {
                let (is_repeated, told) = (cached.is_repeated, cached.sent);
                let read = PartitionRead { partition, asked: &cached.params, is_repeated, told };
                cached.state = State::Pending(start(read));
                cached.is_repeated = true;
            }
        }
    }

    /// Handles the outcome of read `number`. A cancelled read is ignored.
    pub fn complete_read(
        &mut self,
        partition: TopicPartition,
        number: u64,
        offsets: LogOffsets,
        outcome: ReadOutcome<N>,
    ) {
        let cached = self.partitions.get_mut(&partition);
        let Some(cached) = cached.filter(|cached| cached.state == State::Pending(number)) else {
            return;
        };
        let (result, has_failed) = match outcome {
            ReadOutcome::Nothing => {
                if cached.set_offsets(offsets) {
                    self.changed.push(partition);
                }
                cached.state = State::Due;
                return self.due.push(partition);
            }
            ReadOutcome::News(result) => (result, false),
            ReadOutcome::Failed(result) => (result, true),
        };
        (cached.state, cached.unsent) = (State::Completed, None);
        let result = PartitionResult { partition, marks: offsets, news: Some(result) };
        self.results.push((result, has_failed));
    }

    /// Records a new high watermark or log start while read `number` is outstanding. It goes into
    /// the next response but does not complete the fetch (KAFKA-9952).
    pub fn update_offsets(&mut self, partition: TopicPartition, number: u64, offsets: LogOffsets) {
        if let Some(cached) = self.partitions.get_mut(&partition)
            && cached.state == State::Pending(number)
            && cached.set_offsets(offsets)
        {
            self.changed.push(partition);
        }
    }

    /// Returns whether a partition has records or an error, so that the fetch can complete.
    pub fn has_results(&self) -> bool {
        !self.results.is_empty()
    }

    /// Passes the partitions of the next response to `add`: the results, then partitions whose
    /// offsets alone changed.
    pub fn take_response(&mut self, mut add: impl FnMut(PartitionResult<N>)) {
        let mut results = std::mem::take(&mut self.results);
        for (result, has_failed) in results.drain(..) {
            // After an error, the high watermark and log start offset count as not sent, because
            // fetchers ignore them in such a response.
            self.result_sent(result.partition, (!has_failed).then_some(result.marks));
            add(result);
        }
        self.results = results;
        for partition in self.changed.drain(..) {
            if let Some(cached) = self.partitions.get_mut(&partition)
                && let Some(offsets) = cached.unsent.take()
            {
                cached.sent = Some(offsets);
                add(PartitionResult { partition, marks: offsets, news: None });
            }
        }
    }

    /// Returns the outstanding reads and their numbers, by partition.
    pub fn pending_reads(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        let pending =
            self.partitions.iter().filter_map(|(&partition, cached)| match cached.state {
                State::Pending(number) => Some((partition, number)),
                State::Due | State::Completed | State::Sent => None,
            });
        let mut pending: Vec<_> = pending.collect();
        pending.sort_unstable();
        pending.into_iter()
    }

    /// Updates a partition after a response carried its records or, if `sent` is `None`, an error.
    ///
    /// A consumer's partition is read again, and so is that of a streaming follower after records.
    /// Any other follower must list the partition again, and after an error the partition leaves
    /// the session until then.
    fn result_sent(&mut self, partition: TopicPartition, sent: Option<LogOffsets>) {
        let Some(cached) = self.partitions.get_mut(&partition) else { return };
        cached.sent = sent;
        if !self.is_follower || self.is_stream && sent.is_some() {
            cached.state = State::Due;
            self.due.push(partition);
        } else if sent.is_some() {
            cached.state = State::Sent;
        } else {
            self.partitions.remove(&partition);
        }
    }
}

impl<A> CachedPartition<A> {
    /// Records the partition's latest high watermark and log start offset. Returns whether they now
    /// need to be sent and did not before.
    fn set_offsets(&mut self, offsets: LogOffsets) -> bool {
        let unsent = Some(offsets).filter(|_| self.sent != Some(offsets));
        std::mem::replace(&mut self.unsent, unsent).is_none() && unsent.is_some()
    }
}
