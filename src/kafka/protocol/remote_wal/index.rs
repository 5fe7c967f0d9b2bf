//! Finds the objects that hold an offset. A record is identified by its leader epoch and offset
//! alone.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::kafka::types::{LeaderEpoch, Offset};

/// Leader epochs and the first offset of each, oldest first.
pub type Epochs<'a> = &'a [(LeaderEpoch, Offset)];

/// An index entry: the batches of one partition in one stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<T> {
    /// The leader epoch of the leader that uploaded the object.
    pub publisher_epoch: LeaderEpoch,
    /// The offset of the slice's first record.
    pub base_offset: Offset,
    /// The offset after the slice's last record.
    pub end_offset: Offset,
    /// The leader epochs of the slice's batches, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The zone of the bucket that holds the object.
    pub zone: Option<String>,
    /// Where to read the slice.
    pub location: T,
}

/// The index of the stored objects that hold batches of one partition, with one entry per object.
///
/// An entry that holds an offset starts at most `longest` records before it. A partition's objects
/// are of similar length, so a lookup is one short range scan for each leader epoch in which
/// objects were uploaded.
#[derive(Clone, Debug)]
pub struct Index<T> {
    /// The entries, keyed by the uploading leader's epoch, the base offset and the insertion order.
    entries: BTreeMap<(LeaderEpoch, Offset, u64), Entry<T>>,
    read: u64,
    /// The record count of the longest entry so far.
    longest: i64,
    /// For each epoch, the offset from which entries of earlier epochs are invalid. Offsets rise
    /// with the epoch, since a newer epoch with a lower offset subsumes an older one.
    voided: BTreeMap<LeaderEpoch, Offset>,
}

impl<T> Default for Index<T> {
    fn default() -> Index<T> {
        let (entries, voided) = (BTreeMap::new(), BTreeMap::new());
        Index { entries, read: 0, longest: 0, voided }
    }
}

impl<T> Index<T> {
    /// Adds the entry of a published object.
    pub fn add(&mut self, entry: Entry<T>) {
        self.read += 1;
        self.longest = self.longest.max(entry.end_offset.0 - entry.base_offset.0);
        self.entries.insert((entry.publisher_epoch, entry.base_offset, self.read), entry);
    }

    /// Removes and returns the oldest entries beyond `entries_max`, except those for which `stays`
    /// holds.
    pub fn shrink(
        &mut self,
        entries_max: usize,
        stays: impl Fn(&Entry<T>) -> bool,
    ) -> Vec<Entry<T>> {
        let surplus = self.entries.len().saturating_sub(entries_max);
        let oldest = self.entries.iter().filter(|(_, entry)| surplus > 0 && !stays(entry));
        let oldest: Vec<_> = oldest.take(surplus).map(|(key, _)| *key).collect();
        oldest.into_iter().filter_map(|key| self.entries.remove(&key)).collect()
    }

    /// Invalidates offsets from `from` on in all entries published before `epoch`, including
    /// entries added later.
    pub fn delete_range(&mut self, epoch: LeaderEpoch, from: Offset) {
        let known = self.voided.range(epoch..).next();
        if known.is_none_or(|(_, known)| from < *known) {
            self.voided.retain(|known, offset| *known > epoch || *offset < from);
            self.voided.insert(epoch, from);
        }
    }

    /// Returns the last valid offset that leaders before `epoch` have uploaded.
    pub fn last_before(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let earlier = self.entries.range(..(epoch, Offset(i64::MIN), 0));
        let ends = earlier.map(|(_, entry)| self.end_of(entry));
        ends.max().map(|end| end.plus(-1))
    }

    /// Returns the offset at which the valid records of `entry` end. This is below its end offset
    /// if a later leader has invalidated the records from there on.
    fn end_of(&self, entry: &Entry<T>) -> Offset {
        let voided = self.voided.range(LeaderEpoch(entry.publisher_epoch.0 + 1)..).next();
        voided.map_or(entry.end_offset, |(_, from)| entry.end_offset.min(*from))
    }

    /// Removes and returns the entries that are invalid or rejected by `is_kept`, which also gets
    /// the end of the entry's valid part.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&Entry<T>, Offset) -> bool) -> Vec<Entry<T>> {
        let mut is_gone = |entry: &Entry<T>| {
            let end = self.end_of(entry);
            end <= entry.base_offset || !is_kept(entry, end)
        };
        let gone = self.entries.iter().filter(|(_, entry)| is_gone(entry));
        let gone: Vec<_> = gone.map(|(key, _)| *key).collect();
        gone.into_iter().filter_map(|key| self.entries.remove(&key)).collect()
    }

    /// Returns whether the index has neither entries nor invalidations.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.voided.is_empty()
    }

    /// Returns all entries.
    pub fn entries(&self) -> impl Iterator<Item = &Entry<T>> {
        self.entries.values()
    }

    /// Returns the ranges of `offsets`, ascending, for which no entry matches the leader's log.
    /// Entries in zones whose bucket is unreadable (`is_lost`) do not count.
    pub fn missing(
        &self,
        offsets: Range<Offset>,
        leader: Epochs<'_>,
        is_lost: impl Fn(Option<&str>) -> bool,
    ) -> Vec<Range<Offset>> {
        let is_there = |entry: &&Entry<T>| !is_lost(entry.zone.as_deref());
        let (mut missing, mut at) = (Vec::<Range<Offset>>::new(), offsets.start);
        while at < offsets.end {
            let serving = self.candidates(at, leader, None).filter(|(entry, _)| is_there(entry));
            if let Some(until) = serving.map(|(_, until)| until).max() {
                at = until;
                continue;
            }
            // The next offset at which an entry could match the leader's log.
            let entries = self.entries.values().filter(is_there);
            let starts = entries.flat_map(|entry| &entry.epochs).chain(leader);
            let next = starts.map(|(_, start)| *start).filter(|start| *start > at).min();
            let next = next.map_or(offsets.end, |next| next.min(offsets.end));
            match missing.last_mut().filter(|last| last.end == at) {
                Some(last) => last.end = next,
                None => missing.push(at..next),
            }
            at = next;
        }
        missing
    }

    /// Returns the entries that match the leader's log at `offset`, each with the end of the match.
    /// The order is by preference: uploaded in the newest leader epoch, then in the local
    /// `zone`, then most recently added.
    pub fn candidates<'a>(
        &'a self,
        offset: Offset,
        leader: Epochs<'_>,
        zone: Option<&str>,
    ) -> impl Iterator<Item = (&'a Entry<T>, Offset)> {
        let newest = self.entries.last_key_value().map(|(&(epoch, ..), _)| epoch);
        let publishers = std::iter::successors(newest, |&epoch| {
            let older = self.entries.range(..(epoch, Offset(i64::MIN), 0)).next_back();
            older.map(|(&(epoch, ..), _)| epoch)
        });
        let first = Offset(offset.0.saturating_sub(self.longest));
        publishers.flat_map(move |epoch| {
            let begun = self.entries.range((epoch, first, 0)..=(epoch, offset, u64::MAX));
            let serving = begun.filter_map(|(&(.., read), entry)| {
                let until = entry.serves_until(offset, leader)?.min(self.end_of(entry));
                (until > offset).then_some((entry, until, read))
            });
            let mut serving: Vec<_> = serving.collect();
            serving
                .sort_by_key(|(entry, _, read)| (entry.zone.as_deref() != zone, u64::MAX - read));
            serving.into_iter().map(|(entry, until, _)| (entry, until))
        })
    }
}

impl<T> Entry<T> {
    /// Returns whether the entry holds any of the leader's records in `offsets`.
    pub fn serves_any(&self, offsets: &Range<Offset>, leader: Epochs<'_>) -> bool {
        let from = self.base_offset.max(offsets.start);
        let changes = self.epochs.iter().chain(leader).map(|&(_, start)| start);
        let mut starts = changes.filter(|start| *start > from).chain([from]);
        starts.any(|at| at < offsets.end && self.serves_until(at, leader).is_some())
    }

    /// Returns the offset up to which the entry matches the leader's log, starting at `offset`.
    /// Returns `None` if it does not match at `offset`.
    fn serves_until(&self, offset: Offset, leader: Epochs<'_>) -> Option<Offset> {
        if !(self.base_offset..self.end_offset).contains(&offset) {
            return None;
        }
        let own = &self.epochs[..];
        let is_same =
            |at: Offset| epoch_at(own, at).is_some() && epoch_at(own, at) == epoch_at(leader, at);
        if !is_same(offset) {
            return None;
        }
        let changes = own.iter().chain(leader).map(|&(_, start)| start);
        let within = changes.filter(|start| (offset..self.end_offset).contains(start));
        let differs = within.filter(|&start| !is_same(start)).min();
        Some(differs.unwrap_or(self.end_offset))
    }
}

/// Returns the leader's log end offset at the start of `epoch`.
pub fn end_at_election(epochs: Epochs<'_>, epoch: LeaderEpoch, log_end: Offset) -> Offset {
    let own = epochs.last().filter(|(last, _)| *last == epoch);
    own.map_or(log_end, |(_, start)| *start)
}

/// Returns the leader epoch of the record at `offset`.
pub(super) fn epoch_at(epochs: Epochs<'_>, offset: Offset) -> Option<LeaderEpoch> {
    epochs.iter().rev().find(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
}
