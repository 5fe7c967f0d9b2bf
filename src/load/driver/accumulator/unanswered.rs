//! Keeps the records of each sent batch until the batch is acknowledged or fails, so that they can
//! be encoded again if it has to be split.

use std::collections::VecDeque;

use super::Record;

#[derive(Debug, Default)]
pub(in crate::load::driver) struct Unanswered {
    /// Each batch's records with the sequence number of the first, sorted by that number.
    batches: VecDeque<(u64, Vec<Record>)>,
    spare: Vec<Vec<Record>>,
}

impl Unanswered {
    /// Returns an empty list for a new batch's records, reusing an old one if possible.
    pub(super) fn spare_list(&mut self) -> Vec<Record> {
        self.spare.pop().unwrap_or_default()
    }

    pub(in crate::load::driver) fn batch_count(&self) -> usize {
        self.batches.len()
    }

    pub(in crate::load::driver) fn add(&mut self, first_sequence: u64, records: Vec<Record>) {
        let place = self.batches.partition_point(|(first, _)| *first < first_sequence);
        debug_assert!(
            self.batches
                .get(place)
                .is_none_or(|(next, _)| first_sequence + records.len() as u64 <= *next),
            "no two batches share a sequence number"
        );
        self.batches.insert(place, (first_sequence, records));
    }

    pub(in crate::load::driver) fn take(&mut self, first_sequence: u64) -> Option<Vec<Record>> {
        let place = self.batches.binary_search_by_key(&first_sequence, |(first, _)| *first).ok()?;
        Some(self.batches.remove(place)?.1)
    }

    pub(in crate::load::driver) fn release(&mut self, first_sequence: u64) {
        if let Some(mut records) = self.take(first_sequence) {
            records.clear();
            self.spare.push(records);
        }
    }
}
