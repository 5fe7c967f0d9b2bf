//! The fetcher's side of a session, like Kafka's `FetchSessionHandler`. It tracks the fetches that
//! the leader holds, so that a request lists only changes.

use std::collections::{BTreeMap, VecDeque};

use super::{INITIAL_EPOCH, NO_SESSION, next};
use crate::types::TopicPartition;

/// A fetcher's session with one leader on one connection. `F` is one partition's fetch.
#[derive(Debug)]
pub struct FetchSessionHandler<F> {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    has_sent: bool,
    /// The fetches listed in each in-flight request, oldest first.
    in_flight: VecDeque<Vec<(TopicPartition, F)>>,
    /// The fetches that the leader holds, as of its last response.
    at_leader: BTreeMap<TopicPartition, F>,
}

/// The contents of a fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask<'a, F> {
    /// Session id and epoch.
    pub session: (i32, i32),
    /// The connection's first request. It must not wait for records, because the session exists
    /// only once its response has arrived.
    pub is_first: bool,
    /// The partitions to list.
    pub fetches: &'a [(TopicPartition, F)],
}

impl<F> Default for FetchSessionHandler<F> {
    fn default() -> FetchSessionHandler<F> {
        FetchSessionHandler {
            id: NO_SESSION,
            epoch: INITIAL_EPOCH,
            has_sent: false,
            in_flight: VecDeque::new(),
            at_leader: BTreeMap::new(),
        }
    }
}

impl<F> FetchSessionHandler<F> {
    /// Makes the next request a full fetch that closes the current session. Kafka's sessions
    /// outlive their connections.
    pub fn begin_anew(&mut self) {
        *self = FetchSessionHandler { id: self.id, ..FetchSessionHandler::default() };
    }
}

impl<F: Copy> FetchSessionHandler<F> {
    /// The number of in-flight requests.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether a request may be sent. Within a session, a second one may follow the one parked at
    /// the leader, which then completes the first. Later changes are batched until a response
    /// arrives.
    pub fn may_ask(&self) -> bool {
        self.in_flight.is_empty() || self.id != NO_SESSION && self.in_flight.len() < 2
    }

    /// Builds the next request: for the `new` fetches, or an empty one that waits for records.
    /// `None` if neither is needed.
    pub fn ask(&mut self, new: Vec<(TopicPartition, F)>) -> Option<Ask<'_, F>> {
        if new.is_empty() && (self.in_flight() > 0 || self.at_leader.is_empty()) {
            return None;
        }
        let (session, is_first) = ((self.id, self.epoch), !self.has_sent);
        self.has_sent = true;
        let mut fetches = new;
        if self.id == NO_SESSION {
            // Without a session, every request is a full fetch.
            self.at_leader.extend(fetches);
            fetches = self.at_leader.iter().map(|(&id, &fetch)| (id, fetch)).collect();
        } else {
            self.epoch = next(self.epoch);
        }
        self.in_flight.push_back(fetches);
        Some(Ask { session, is_first, fetches: self.in_flight.back()? })
    }

    /// Handles the response to the oldest request; `id` is the session id in it.
    pub fn answered(&mut self, id: i32) {
        self.at_leader.extend(self.in_flight.pop_front().into_iter().flatten());
        if self.id != id {
            (self.id, self.epoch) =
                (id, if id == NO_SESSION { INITIAL_EPOCH } else { next(INITIAL_EPOCH) });
        }
    }

    /// Returns the fetch that a partition in the response belongs to. If it has records or an error
    /// (`has_news`), the leader no longer holds that fetch.
    pub fn take(&mut self, partition: TopicPartition, has_news: bool) -> Option<F> {
        match has_news {
            true => self.at_leader.remove(&partition),
            false => self.at_leader.get(&partition).copied(),
        }
    }

    /// Ends the session when its connection closes. Returns the fetches that will get no response.
    pub fn end(&mut self) -> BTreeMap<TopicPartition, F> {
        let FetchSessionHandler { mut at_leader, in_flight, .. } = std::mem::take(self);
        at_leader.extend(in_flight.into_iter().flatten());
        at_leader
    }
}
