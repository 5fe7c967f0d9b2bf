//! The records of the batches that were sent and have not ended, which a split encodes again.

use std::collections::VecDeque;

use super::Record;

#[derive(Debug, Default)]
pub(in crate::load::driver) struct Unanswered {
    /// They are sorted by the number of their first record.
    batches: VecDeque<(u64, Vec<Record>)>,
    spare: Vec<Vec<Record>>,
}

impl Unanswered {
    /// An empty list for a new batch.
    pub(super) fn spare_list(&mut self) -> Vec<Record> {
        self.spare.pop().unwrap_or_default()
    }

    pub(in crate::load::driver) fn add(&mut self, first_sequence: u64, records: Vec<Record>) {
        let place = self.batches.partition_point(|(first, _)| *first < first_sequence);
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
