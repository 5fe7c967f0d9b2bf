//! The fetch session cache: one session per connection, with a limit for consumers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{INITIAL_EPOCH, NO_SESSION, SESSIONLESS, next};
use crate::kafka::types::{ErrorCode, MonotonicTime};

/// How old, or how long unused, a session must be before it may be evicted (Kafka's
/// `min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE_MIN: Duration = Duration::from_secs(120);

/// The kind of a fetch request, by its session id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchKind {
    /// A full fetch. It closes the session that it names, if any.
    Whole {
        /// Whether the request asks for a new session.
        opens: bool,
    },
    /// An incremental fetch.
    Next,
}

/// The fetch sessions of a broker, or of one of its shards (event-loop threads). `C` identifies a
/// connection, and `S` is a session's state.
#[derive(Debug)]
pub struct FetchSessionCache<C, S> {
    open: BTreeMap<C, Entry<S>>,
    slots: usize,
    last_id: i32,
}

#[derive(Debug)]
struct Entry<S> {
    id: i32,
    /// The epoch expected in the next request.
    epoch: i32,
    is_follower: bool,
    opened: MonotonicTime,
    used: MonotonicTime,
    session: S,
}

impl<C: Ord + Copy, S> FetchSessionCache<C, S> {
    /// Creates an empty cache for at most `slots` consumer sessions (Kafka's
    /// `max.incremental.fetch.session.cache.slots`). Followers are few and always get a session.
    pub fn new(slots: usize) -> FetchSessionCache<C, S> {
        FetchSessionCache { open: BTreeMap::new(), slots, last_id: NO_SESSION }
    }

    /// Validates a request's session id and epoch, and advances the expected epoch.
    ///
    /// # Errors
    /// FETCH_SESSION_ID_NOT_FOUND or INVALID_FETCH_SESSION_EPOCH: the fetcher must send a full
    /// fetch.
    pub fn classify(
        &mut self,
        connection: C,
        (id, epoch): (i32, i32),
        now: MonotonicTime,
    ) -> Result<FetchKind, ErrorCode> {
        if let SESSIONLESS | INITIAL_EPOCH = epoch {
            return Ok(FetchKind::Whole { opens: epoch == INITIAL_EPOCH });
        }
        let open = self.open.get_mut(&connection).filter(|open| open.id == id);
        let open = open.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if open.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        (open.epoch, open.used) = (next(epoch), now);
        Ok(FetchKind::Next)
    }

    /// Creates a session for a connection that has none. Returns its id, or [`NO_SESSION`] if the
    /// cache is full, and the evicted session.
    ///
    /// A full cache evicts a session unused for two minutes; failing that, the smallest one older
    /// than two minutes, if it is smaller than the new one.
    pub fn open(
        &mut self,
        connection: C,
        is_follower: bool,
        now: MonotonicTime,
        session: S,
        size: impl Fn(&S) -> usize,
    ) -> (i32, Option<S>) {
        let consumers = || self.open.iter().filter(|(_, open)| !open.is_follower);
        let mut evicted = None;
        if !is_follower && consumers().count() >= self.slots {
            let unused = consumers().min_by_key(|(_, open)| open.used);
            let unused = unused.filter(|(_, open)| now.since(open.used) > EVICTION_AGE_MIN);
            let smallest = || {
                let old = consumers().filter(|(_, open)| now.since(open.opened) > EVICTION_AGE_MIN);
                let smallest = old.min_by_key(|(_, open)| size(&open.session));
                smallest.filter(|(_, open)| size(&open.session) < size(&session))
            };
            let Some(victim) = unused.or_else(smallest).map(|(&victim, _)| victim) else {
                return (NO_SESSION, None);
            };
            evicted = self.end(victim);
        }
        self.last_id = next(self.last_id);
        let (id, epoch) = (self.last_id, next(INITIAL_EPOCH));
        let open = Entry { id, epoch, is_follower, opened: now, used: now, session };
        self.open.insert(connection, open);
        (id, evicted)
    }

    /// Returns the id and state of a connection's session.
    pub fn get_mut(&mut self, connection: C) -> Option<(i32, &mut S)> {
        self.open.get_mut(&connection).map(|open| (open.id, &mut open.session))
    }

    /// Removes a connection's session.
    pub fn end(&mut self, connection: C) -> Option<S> {
        self.open.remove(&connection).map(|open| open.session)
    }
}
