//! What one session reads. Each partition is asked once; its question stands with whoever has the
//! partition until there is news, so that a request touches what it names and what was answered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Marks;
use crate::types::TopicPartition;

/// A session's partitions. `A` is what its fetcher asks of one, `N` the news of one.
#[derive(Debug)]
pub struct Reading<A, N> {
    /// Its fetcher names a partition again after every answer that had news of it. Others need not,
    /// if they want the same again.
    is_follower: bool,
    parts: BTreeMap<TopicPartition, Part<A>>,
    /// To be asked with the next request, in turn. Who is not due any more is passed over.
    due: VecDeque<TopicPartition>,
    /// For the next answer.
    news: Vec<(TopicPartition, Marks, Found<N>)>,
    /// Have other marks than were told.
    moved: BTreeSet<TopicPartition>,
}

#[derive(Debug)]
struct Part<A> {
    asked: A,
    state: State,
    /// Asked already as it is.
    is_repeated: bool,
    marks: Option<Marks>,
    told: Option<Marks>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Due,
    /// The question of this number is out.
    Asked(u64),
    /// There is news for the next answer, or a follower has it.
    Answered,
}

/// What came of a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found<N> {
    /// It has stood long enough.
    Nothing,
    /// Records.
    News(N),
    /// An error, or that the logs diverge: nobody takes the marks beside it (KAFKA-14704).
    Failed(N),
}

/// A question to whoever has a partition.
#[derive(Debug)]
pub struct Question<'a, A> {
    /// Which.
    pub partition: TopicPartition,
    /// As the fetcher last said it.
    pub asked: &'a A,
    /// The fetcher has not said it again.
    pub is_repeated: bool,
    /// What the fetcher knows.
    pub told: Option<Marks>,
}

/// One partition of an answer.
#[derive(Debug, PartialEq, Eq)]
pub struct Told<N> {
    /// Which.
    pub partition: TopicPartition,
    /// Its marks.
    pub marks: Marks,
    /// Nothing: only the marks have moved.
    pub news: Option<N>,
}

impl<A, N> Reading<A, N> {
    /// Reads nothing yet.
    pub fn new(is_follower: bool) -> Reading<A, N> {
        Reading {
            is_follower,
            parts: BTreeMap::new(),
            due: VecDeque::new(),
            news: Vec::new(),
            moved: BTreeSet::new(),
        }
    }

    /// Partitions.
    pub fn len(&self) -> usize {
        self.parts.len()
    }

    /// Whether it reads nothing.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The answer that opened the session had this partition; without `marks` it had an error.
    pub fn opened(
        &mut self,
        partition: TopicPartition,
        asked: A,
        marks: Option<Marks>,
        had_news: bool,
    ) {
        let state = if had_news { State::Answered } else { State::Due };
        self.parts.insert(partition, Part { asked, state, is_repeated: true, marks, told: marks });
        self.settle(partition, marks.is_none());
    }

    /// The fetcher names a partition. Gives the question that is void now. A follower that does may not
    /// have taken its last answer, which was for an earlier fetch: it is told the marks again.
    pub fn change(&mut self, partition: TopicPartition, asked: A) -> Option<u64> {
        let told = self.parts.get(&partition).and_then(|part| part.told);
        let told = told.filter(|_| !self.is_follower);
        let part = Part { asked, state: State::Due, is_repeated: false, marks: told, told };
        let before = self.parts.insert(partition, part);
        self.due.push_back(partition);
        self.drop_news(partition, before?.state)
    }

    /// Makes a partition due again. Returns its outstanding question, which is void now.
    pub(crate) fn withdraw(&mut self, partition: TopicPartition) -> Option<u64> {
        let part = self.parts.get_mut(&partition)?;
        let State::Asked(number) = part.state else { return None };
        part.state = State::Due;
        self.due.push_back(partition);
        Some(number)
    }

    /// The fetcher no longer wants a partition. Gives the question that is void now.
    pub fn forget(&mut self, partition: TopicPartition) -> Option<u64> {
        let before = self.parts.remove(&partition)?;
        self.drop_news(partition, before.state)
    }

    /// What was to be told of a partition in this state is void. Gives the question that is, too.
    fn drop_news(&mut self, partition: TopicPartition, state: State) -> Option<u64> {
        self.moved.remove(&partition);
        match state {
            State::Asked(number) => return Some(number),
            State::Answered => self.news.retain(|(known, ..)| *known != partition),
            State::Due => {}
        }
        None
    }

    /// Sends a question for each partition that is due; `send` gives its number.
    pub fn ask(&mut self, mut send: impl FnMut(Question<'_, A>) -> u64) {
        for partition in self.due.drain(..) {
            let Some(part) = self.parts.get_mut(&partition) else { continue };
            if part.state == State::Due {
                let Part { asked, is_repeated, told, .. } = &*part;
                let (is_repeated, told) = (*is_repeated, *told);
                part.state = State::Asked(send(Question { partition, asked, is_repeated, told }));
                part.is_repeated = true;
            }
        }
    }

    /// The question of this number has ended.
    pub fn found(&mut self, partition: TopicPartition, number: u64, marks: Marks, found: Found<N>) {
        self.moved(partition, number, marks);
        let part = self.parts.get_mut(&partition);
        let Some(part) = part.filter(|part| part.state == State::Asked(number)) else { return };
        if let Found::Nothing = found {
            part.state = State::Due;
            self.due.push_back(partition);
        } else {
            part.state = State::Answered;
            self.news.push((partition, marks, found));
        }
    }

    /// Marks have moved where the question of this number stands. No news by itself (KAFKA-9952): the
    /// next answer tells it.
    pub fn moved(&mut self, partition: TopicPartition, number: u64, marks: Marks) {
        let part = self.parts.get_mut(&partition);
        let Some(part) = part.filter(|part| part.state == State::Asked(number)) else { return };
        part.marks = Some(marks);
        match part.told == part.marks {
            true => self.moved.remove(&partition),
            false => self.moved.insert(partition),
        };
    }

    /// Whether an answer need not wait.
    pub fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// The answer that leaves now: what there is news of, and where marks have moved.
    pub fn answer(&mut self) -> Vec<Told<N>> {
        let mut answer = Vec::with_capacity(self.news.len() + self.moved.len());
        let mut news = std::mem::take(&mut self.news);
        for (partition, marks, found) in news.drain(..) {
            self.moved.remove(&partition);
            // Once the error is gone, the marks are told again.
            let (told, has_failed) = match found {
                Found::Nothing => continue,
                Found::News(news) => (news, false),
                Found::Failed(news) => (news, true),
            };
            if let Some(part) = self.parts.get_mut(&partition) {
                part.told = (!has_failed).then_some(marks);
            }
            self.settle(partition, has_failed);
            answer.push(Told { partition, marks, news: Some(told) });
        }
        self.news = news;
        for partition in std::mem::take(&mut self.moved) {
            let Some(part) = self.parts.get_mut(&partition) else { continue };
            part.told = part.marks;
            answer.extend(part.marks.map(|marks| Told { partition, marks, news: None }));
        }
        answer
    }

    /// The questions that are out.
    pub fn questions(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        self.parts.iter().filter_map(|(&partition, part)| match part.state {
            State::Asked(number) => Some((partition, number)),
            State::Due | State::Answered => None,
        })
    }

    /// The fetcher was told of a partition: unless it is a follower, the same is asked again. One that
    /// failed a follower names anew or never.
    fn settle(&mut self, partition: TopicPartition, has_failed: bool) {
        let Some(part) = self.parts.get_mut(&partition) else { return };
        if !self.is_follower || part.state == State::Due {
            part.state = State::Due;
            self.due.push_back(partition);
        } else if has_failed {
            self.parts.remove(&partition);
        }
    }
}
