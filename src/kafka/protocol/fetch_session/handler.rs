//! The fetcher's side of a session, like Kafka's `FetchSessionHandler`. It tracks the fetches that
//! the leader holds, so that a request lists only changes.

use std::collections::{BTreeMap, VecDeque};

use super::{INITIAL_EPOCH, NO_SESSION, next};
use crate::kafka::types::{IdMap, TopicPartition};

/// The number of empty partition lists kept for reuse: at most two requests are in flight while a
/// third is built.
const SPARE_LISTS_MAX: usize = 3;

/// A fetcher's session with one leader on one connection. `F` is one partition's fetch.
#[derive(Debug)]
pub struct FetchSessionHandler<F> {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    has_sent: bool,
    /// The fetches listed in each in-flight request, oldest first.
    in_flight: VecDeque<Vec<(TopicPartition, F)>>,
    /// Each partition's fetch parameters as the leader's session has them cached, as of its last
    /// response.
    at_leader: IdMap<TopicPartition, F>,
    /// Emptied partition lists of earlier requests, kept to reuse their allocations.
    spare: Vec<Vec<(TopicPartition, F)>>,
}

/// The contents of a fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRequest<'a, F> {
    /// Session id and epoch.
    pub session: (i32, i32),
    /// Whether this is the connection's first request. It must not wait for records, because the
    /// session exists only once its response has arrived.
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
            at_leader: IdMap::default(),
            spare: Vec::new(),
        }
    }
}

impl<F> FetchSessionHandler<F> {
    /// Makes the next request a full fetch that closes the current session. The session id is kept
    /// for this purpose, because Kafka's sessions outlive their connections.
    pub fn reset(&mut self) {
        *self = FetchSessionHandler { id: self.id, ..FetchSessionHandler::default() };
    }
}

impl<F: Copy> FetchSessionHandler<F> {
    /// Returns the number of in-flight requests.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns whether a request may be sent.
    ///
    /// Within a session, a second request may follow the one that is parked at the leader, and
    /// makes the leader complete the first. Later changes are batched until a response arrives.
    pub fn may_send(&self) -> bool {
        self.in_flight.is_empty() || self.id != NO_SESSION && self.in_flight.len() < 2
    }

    /// Returns an empty list for [`FetchSessionHandler::next_request`], reusing an earlier list's
    /// allocation.
    pub(crate) fn spare_list(&mut self) -> Vec<(TopicPartition, F)> {
        self.spare.pop().unwrap_or_default()
    }

    fn keep(&mut self, empty: Vec<(TopicPartition, F)>) {
        if empty.capacity() > 0 && self.spare.len() < SPARE_LISTS_MAX {
            self.spare.push(empty);
        }
    }

    /// Builds the next request: for the `new` fetches, or an empty one that waits for records.
    /// `None` if neither is needed.
    pub fn next_request(&mut self, new: Vec<(TopicPartition, F)>) -> Option<SessionRequest<'_, F>> {
        if new.is_empty() && (self.in_flight() > 0 || self.at_leader.is_empty()) {
            self.keep(new);
            return None;
        }
        let (session, is_first) = ((self.id, self.epoch), !self.has_sent);
        self.has_sent = true;
        let mut fetches = new;
        if self.id == NO_SESSION {
            // Without a session, every request is a full fetch.
            self.at_leader.extend(fetches.drain(..));
            fetches.extend(self.at_leader.iter().map(|(&id, &fetch)| (id, fetch)));
            fetches.sort_unstable_by_key(|&(id, _)| id);
        } else {
            self.epoch = next(self.epoch);
        }
        self.in_flight.push_back(fetches);
        Some(SessionRequest { session, is_first, fetches: self.in_flight.back()? })
    }

    /// Handles the response to the oldest request; `id` is the session id in it.
    pub fn handle_response(&mut self, id: i32) {
        if let Some(mut listed) = self.in_flight.pop_front() {
            self.at_leader.extend(listed.drain(..));
            self.keep(listed);
        }
        if self.id != id {
            (self.id, self.epoch) =
                (id, if id == NO_SESSION { INITIAL_EPOCH } else { next(INITIAL_EPOCH) });
        }
    }

    /// Returns the fetch parameters that a partition in the response answers. If the partition has
    /// records or an error (`is_complete`), they are also removed, because the leader has stopped
    /// reading with them.
    pub fn take(&mut self, partition: TopicPartition, is_complete: bool) -> Option<F> {
        match is_complete {
            true => self.at_leader.remove(&partition),
            false => self.at_leader.get(&partition).copied(),
        }
    }

    /// Ends the session when its connection closes. Returns the partitions' fetches that were in
    /// flight or held by the leader, which will get no response.
    pub fn end(&mut self) -> BTreeMap<TopicPartition, F> {
        let FetchSessionHandler { mut at_leader, in_flight, .. } = std::mem::take(self);
        at_leader.extend(in_flight.into_iter().flatten());
        at_leader.into_iter().collect()
    }
}
