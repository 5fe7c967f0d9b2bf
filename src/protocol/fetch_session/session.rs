//! The leader's side of a session, like Kafka's `FetchSession`.
//!
//! Each partition has one read outstanding at its shard until there are records or an error. A
//! request therefore touches only the partitions that it lists and those in the previous response.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Marks;
use crate::types::TopicPartition;

/// The partitions of a session. `A` is one partition's fetch parameters and `N` its result.
#[derive(Debug)]
pub struct FetchSession<A, N> {
    /// A follower lists a partition again after each result for it. A consumer need not: its last
    /// fetch is repeated.
    is_follower: bool,
    partitions: BTreeMap<TopicPartition, CachedPartition<A>>,
    /// Partitions to read with the next request, in order. Entries no longer `Due` are skipped.
    due: VecDeque<TopicPartition>,
    /// Results for the next response.
    news: Vec<(TopicPartition, Marks, Found<N>)>,
    /// Partitions whose high watermark or log start differs from what was last sent.
    moved: BTreeSet<TopicPartition>,
}

#[derive(Debug)]
struct CachedPartition<A> {
    asked: A,
    state: State,
    /// These parameters have been read with before.
    is_repeated: bool,
    marks: Option<Marks>,
    told: Option<Marks>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Due,
    /// The read with this number is outstanding.
    Pending(u64),
    /// A result awaits the next response, or was sent to a follower.
    Completed,
}

/// The outcome of a partition read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found<N> {
    /// The wait expired without records.
    Nothing,
    /// Records.
    News(N),
    /// An error or a diverging epoch. Fetchers ignore the offsets sent with it (KAFKA-14704).
    Failed(N),
}

/// A read to send to the shard that owns the partition.
#[derive(Debug)]
pub struct Question<'a, A> {
    /// The partition to read.
    pub partition: TopicPartition,
    /// The fetcher's latest parameters.
    pub asked: &'a A,
    /// The fetcher has not listed the partition since the previous read.
    pub is_repeated: bool,
    /// The high watermark and log start last sent to the fetcher.
    pub told: Option<Marks>,
}

/// One partition of a fetch response.
#[derive(Debug, PartialEq, Eq)]
pub struct Told<N> {
    /// The partition.
    pub partition: TopicPartition,
    /// Its high watermark and log start.
    pub marks: Marks,
    /// Records or an error; `None` if only the high watermark or log start changed.
    pub news: Option<N>,
}

impl<A, N> FetchSession<A, N> {
    /// An empty session.
    pub fn new(is_follower: bool) -> FetchSession<A, N> {
        FetchSession {
            is_follower,
            partitions: BTreeMap::new(),
            due: VecDeque::new(),
            news: Vec::new(),
            moved: BTreeSet::new(),
        }
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Whether the session has no partitions.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Adds a partition of the full fetch that created the session. `marks` is `None` if it failed.
    pub fn opened(
        &mut self,
        partition: TopicPartition,
        asked: A,
        marks: Option<Marks>,
        had_news: bool,
    ) {
        let state = if had_news { State::Completed } else { State::Due };
        self.partitions.insert(
            partition,
            CachedPartition { asked, state, is_repeated: true, marks, told: marks },
        );
        self.after_response(partition, marks.is_none());
    }

    /// Adds or updates a partition that a request lists. Returns the read to cancel, if any.
    ///
    /// A follower may have discarded the last response as stale, so it is sent the high watermark
    /// and log start again.
    pub fn change(&mut self, partition: TopicPartition, asked: A) -> Option<u64> {
        let told = self.partitions.get(&partition).and_then(|cached| cached.told);
        let told = told.filter(|_| !self.is_follower);
        let cached =
            CachedPartition { asked, state: State::Due, is_repeated: false, marks: told, told };
        let before = self.partitions.insert(partition, cached);
        self.due.push_back(partition);
        self.discard_result(partition, before?.state)
    }

    /// Makes a partition due again. Returns its outstanding read, which is now cancelled.
    pub(crate) fn withdraw(&mut self, partition: TopicPartition) -> Option<u64> {
        let cached = self.partitions.get_mut(&partition)?;
        let State::Pending(number) = cached.state else { return None };
        cached.state = State::Due;
        self.due.push_back(partition);
        Some(number)
    }

    /// Removes a partition that the fetcher has forgotten. Returns the read to cancel, if any.
    pub fn forget(&mut self, partition: TopicPartition) -> Option<u64> {
        let before = self.partitions.remove(&partition)?;
        self.discard_result(partition, before.state)
    }

    /// Discards a partition's unsent result. Returns the read to cancel, if any.
    fn discard_result(&mut self, partition: TopicPartition, state: State) -> Option<u64> {
        self.moved.remove(&partition);
        match state {
            State::Pending(number) => return Some(number),
            State::Completed => self.news.retain(|(known, ..)| *known != partition),
            State::Due => {}
        }
        None
    }

    /// Starts a read for each due partition. `send` returns the read's number.
    pub fn ask(&mut self, mut send: impl FnMut(Question<'_, A>) -> u64) {
        for partition in self.due.drain(..) {
            let Some(cached) = self.partitions.get_mut(&partition) else { continue };
            if cached.state == State::Due {
                let CachedPartition { asked, is_repeated, told, .. } = &*cached;
                let (is_repeated, told) = (*is_repeated, *told);
                cached.state =
                    State::Pending(send(Question { partition, asked, is_repeated, told }));
                cached.is_repeated = true;
            }
        }
    }

    /// Handles the outcome of read `number`. A cancelled read is ignored.
    pub fn found(&mut self, partition: TopicPartition, number: u64, marks: Marks, found: Found<N>) {
        self.moved(partition, number, marks);
        let cached = self.partitions.get_mut(&partition);
        let Some(cached) = cached.filter(|cached| cached.state == State::Pending(number)) else {
            return;
        };
        if let Found::Nothing = found {
            cached.state = State::Due;
            self.due.push_back(partition);
        } else {
            cached.state = State::Completed;
            self.news.push((partition, marks, found));
        }
    }

    /// Records a new high watermark or log start while read `number` is outstanding. It goes into
    /// the next response but does not complete the fetch (KAFKA-9952).
    pub fn moved(&mut self, partition: TopicPartition, number: u64, marks: Marks) {
        let cached = self.partitions.get_mut(&partition);
        let Some(cached) = cached.filter(|cached| cached.state == State::Pending(number)) else {
            return;
        };
        cached.marks = Some(marks);
        match cached.told == cached.marks {
            true => self.moved.remove(&partition),
            false => self.moved.insert(partition),
        };
    }

    /// Whether a partition has records or an error, so that the fetch can complete.
    pub fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// Takes the next response: the results, then partitions whose offsets alone changed.
    pub fn answer(&mut self) -> Vec<Told<N>> {
        let mut answer = Vec::with_capacity(self.news.len() + self.moved.len());
        let mut news = std::mem::take(&mut self.news);
        for (partition, marks, found) in news.drain(..) {
            self.moved.remove(&partition);
            // After an error, the offsets must be sent again.
            let (told, has_failed) = match found {
                Found::Nothing => continue,
                Found::News(news) => (news, false),
                Found::Failed(news) => (news, true),
            };
            if let Some(cached) = self.partitions.get_mut(&partition) {
                cached.told = (!has_failed).then_some(marks);
            }
            self.after_response(partition, has_failed);
            answer.push(Told { partition, marks, news: Some(told) });
        }
        self.news = news;
        for partition in std::mem::take(&mut self.moved) {
            let Some(cached) = self.partitions.get_mut(&partition) else { continue };
            cached.told = cached.marks;
            answer.extend(cached.marks.map(|marks| Told { partition, marks, news: None }));
        }
        answer
    }

    /// The outstanding reads and their numbers.
    pub fn questions(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        self.partitions.iter().filter_map(|(&partition, cached)| match cached.state {
            State::Pending(number) => Some((partition, number)),
            State::Due | State::Completed => None,
        })
    }

    /// Updates a partition that was in a response. A consumer's fetch is repeated. A follower's
    /// failed partition leaves the session until the follower lists it again.
    fn after_response(&mut self, partition: TopicPartition, has_failed: bool) {
        let Some(cached) = self.partitions.get_mut(&partition) else { return };
        if !self.is_follower || cached.state == State::Due {
            cached.state = State::Due;
            self.due.push_back(partition);
        } else if has_failed {
            self.partitions.remove(&partition);
        }
    }
}
