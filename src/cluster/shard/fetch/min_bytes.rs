//! Implements `fetch.min.bytes`. Records are held back, and each partition is read further from
//! where its held records end, until the response is large enough or its wait is over. No record is
//! read twice.

use std::collections::BTreeMap;

use super::bytes;
use crate::cluster::shard::message::{FetchPart, Fetched};
use crate::kafka::wire::FetchParams;

/// The records that one request has gathered so far, keyed by partition (`K`).
pub(super) struct Accumulator<K> {
    missing_bytes: usize,
    held: BTreeMap<K, Held>,
}

struct Held {
    fetched: Fetched,
    bytes: usize,
    /// The partition's size limit in bytes. It is `usize::MAX` until `resume` supplies it.
    bytes_max: usize,
}

impl<K: Ord> Accumulator<K> {
    /// Creates an accumulator, or returns `None` if a single record would complete the request.
    /// That is always so for a follower: its fetch offset is an acknowledgement, so the broker must
    /// not advance it.
    pub(super) fn of(params: &FetchParams) -> Option<Accumulator<K>> {
        let missing_bytes = bytes(params.min_bytes.min(params.max_bytes));
        let waits = missing_bytes > 1 && params.max_wait_ms > 0 && params.replica.is_none();
        waits.then(|| Accumulator { missing_bytes, held: BTreeMap::new() })
    }

    /// Returns whether the request can be answered: it has enough bytes, an error, or more records
    /// than fit into the response.
    pub(super) fn is_complete(&self) -> bool {
        self.missing_bytes == 0
    }

    pub(super) fn add(&mut self, key: K, mut new: Fetched) {
        let bytes = new.record_bytes();
        self.missing_bytes = match new.has_more || new.answer.has_failed() {
            true => 0,
            false => self.missing_bytes.saturating_sub(bytes),
        };
        match self.held.get_mut(&key).filter(|held| held.bytes > 0) {
            None => {
                self.held.insert(key, Held { fetched: new, bytes, bytes_max: usize::MAX });
            }
            // The new read returned no records, so keep those already gathered for this partition.
            // If it failed, the client's next request will get the error.
            Some(_) if bytes == 0 => {}
            Some(held) if held.bytes + bytes > held.bytes_max => self.missing_bytes = 0,
            Some(held) => {
                held.bytes += bytes;
                held.fetched.reservation.absorb(&mut new.reservation);
                held.fetched.answer = new.answer;
                held.fetched.records.extend(new.records);
                held.fetched.steps.extend(new.steps);
            }
        }
    }

    /// Adjusts the offset and the size limit of the read `part` so that it continues after the
    /// records held for `key`.
    pub(super) fn resume(&mut self, key: &K, part: &mut FetchPart) {
        if let Some(held) = self.held.get_mut(key).filter(|held| held.bytes > 0) {
            held.bytes_max = part.bytes_max;
            part.bytes_max = part.bytes_max.saturating_sub(held.bytes);
            part.fetch.offset = held.fetched.answer.until;
            part.fetch.last_fetched_epoch = None;
        }
    }

    pub(super) fn into_fetched(self) -> impl Iterator<Item = (K, Fetched)> {
        self.held.into_iter().map(|(key, held)| (key, held.fetched))
    }
}
