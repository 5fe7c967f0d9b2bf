//! Bounds the size of a keyed log (the offsets topic) without rewriting its segments.
//!
//! The log keeps a window of recent records. When the latest record of a key falls out of the
//! window, the leader appends a copy of it, and raises the log start offset once that copy is
//! committed. Keys that change often are never copied, and followers just replicate the result.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::kafka::types::Offset;

/// The minimum size in bytes of the window of recent records that the log keeps. The window is also
/// at least twice the size of the latest records of all keys, so that copying them terminates.
const WINDOW_BYTES_MIN: usize = 4 << 20;
/// The approximate number of bytes between two offsets to which the log start may move.
const STEP_BYTES: usize = 256 << 10;
/// The maximum size of a record without its key and value, in bytes.
const FRAMING_BYTES_MAX: usize = 24;

/// The next action of a compaction, which copies or deletes the records that are older than the
/// window of recent records.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    /// Append these keys and values again, in one batch.
    Copy(Vec<(&'a [u8], &'a [u8])>),
    /// No record before this offset is needed.
    DeleteBefore(Offset),
    /// Do nothing until another append completes.
    Wait,
}

/// The leader's compaction state for one log.
#[derive(Debug, Default)]
pub(crate) struct Compaction {
    /// The latest committed value of each key, with the base offset of its batch.
    live: BTreeMap<Vec<u8>, (Offset, Vec<u8>)>,
    live_bytes: usize,
    /// The batch boundaries to which the log start may move, about `STEP_BYTES` apart, each with
    /// the value of `written_bytes` at that offset.
    steps: VecDeque<(Offset, usize)>,
    written_bytes: usize,
}

fn size(key: &[u8], value: &[u8]) -> usize {
    key.len() + value.len() + FRAMING_BYTES_MAX
}

impl Compaction {
    /// Records a committed batch, in log order. A record without a value is a tombstone.
    pub(crate) fn committed<'a>(
        &mut self,
        base_offset: Offset,
        records: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) {
        if self.steps.back().is_none_or(|(_, bytes)| self.written_bytes - bytes >= STEP_BYTES) {
            self.steps.push_back((base_offset, self.written_bytes));
        }
        for (key, value) in records {
            self.written_bytes += size(key, value.unwrap_or_default());
            let known = self.live.get_mut(key);
            self.live_bytes -= known.as_ref().map_or(0, |(_, old)| size(key, old));
            self.live_bytes += value.map_or(0, |value| size(key, value));
            match (known, value) {
                (Some((offset, old)), Some(value)) => {
                    *offset = base_offset;
                    value.clone_into(old);
                }
                (None, Some(value)) => {
                    _ = self.live.insert(key.to_vec(), (base_offset, value.to_vec()))
                }
                (_, None) => _ = self.live.remove(key),
            }
        }
    }

    /// Returns the next step of the compaction.
    ///
    /// `appending` lists the keys of appends in flight. These are not copied, because the copy
    /// would overwrite the newer value. A batch of copies holds at most `bytes_max` bytes, unless a
    /// single record is larger.
    pub(crate) fn step<'k>(
        &mut self,
        appending: impl Iterator<Item = &'k [u8]>,
        bytes_max: usize,
    ) -> Step<'_> {
        let window = WINDOW_BYTES_MIN.max(2 * self.live_bytes);
        let passed = self.steps.partition_point(|(_, bytes)| self.written_bytes - bytes >= window);
        let Some(&(edge, _)) = self.steps.range(..passed).next_back() else { return Step::Wait };
        let oldest = self.live.values().map(|(offset, _)| *offset).fold(edge, Offset::min);
        let free = self.steps.partition_point(|(offset, _)| *offset <= oldest);
        if let Some((start, _)) = self.steps.drain(..free).next_back() {
            return Step::DeleteBefore(start);
        }
        let old = self.live.iter().filter(|(_, (offset, _))| *offset < edge);
        let appending: BTreeSet<&[u8]> = appending.collect();
        let (mut copies, mut bytes) = (Vec::new(), 0);
        for (key, (_, value)) in old.filter(|(key, _)| !appending.contains(&key[..])) {
            bytes += size(key, value);
            if bytes > bytes_max && !copies.is_empty() {
                break;
            }
            copies.push((&key[..], &value[..]));
        }
        if copies.is_empty() { Step::Wait } else { Step::Copy(copies) }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    type Batch = Vec<(Vec<u8>, Option<Vec<u8>>)>;

    fn replay<'a>(batches: impl Iterator<Item = &'a Batch>) -> BTreeMap<&'a [u8], &'a [u8]> {
        let mut state = BTreeMap::new();
        for (key, value) in batches.flatten() {
            match value {
                Some(value) => state.insert(&key[..], &value[..]),
                None => state.remove(&key[..]),
            };
        }
        state
    }

    /// Compacts a random workload of hot and cold keys, tombstones and appends in flight. The
    /// remaining log must stay bounded and replay to the same values as everything written.
    #[test]
    fn what_is_left_replays_as_everything_that_was_written_and_stays_bounded() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let mut compaction = Compaction::default();
        let (mut log, mut written): (Vec<Batch>, Vec<Batch>) = Default::default();
        let (mut start, mut committed, mut copies) = (0, 0, 0);
        for number in 0..2_000_u32 {
            let keys = if random.random_bool(0.5) { 3 } else { 100 };
            let value = random.random_bool(0.9).then(|| number.to_be_bytes().repeat(4 << 10));
            let batch = vec![(vec![random.random_range(0..keys)], value)];
            written.push(batch.clone());
            log.push(batch);
            while log.len() - committed > 30 {
                let records =
                    log[committed].iter().map(|(key, value)| (&key[..], value.as_deref()));
                compaction.committed(Offset(committed as i64), records);
                committed += 1;
                let appending = log[committed..].iter().flatten().map(|(key, _)| &key[..]);
                match compaction.step(appending, 40 << 10) {
                    Step::Copy(old) => {
                        assert!(old.len() <= 2);
                        copies += old.len();
                        log.push(
                            old.iter()
                                .map(|(key, value)| (key.to_vec(), Some(value.to_vec())))
                                .collect(),
                        );
                    }
                    Step::DeleteBefore(offset) => {
                        start = offset.0 as usize;
                        let is_same =
                            replay(log[start..committed].iter()) == replay(log[..committed].iter());
                        assert!(is_same, "a committed value is deleted at {number}");
                    }
                    Step::Wait => {}
                }
            }
            assert!(log.len() - start < 450, "{} batches at {number}", log.len() - start);
            let is_same = number % 50 != 0 || replay(log[start..].iter()) == replay(written.iter());
            assert!(is_same, "a copy hides a newer value at {number}");
        }
        assert!(copies > 50, "{copies}");
    }
}
