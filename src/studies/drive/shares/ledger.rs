//! Checks that no record was lost when several processes (`--share`) load one topic. All of them
//! write to each partition, and the one that reads it must have received all their records.
//!
//! A process times only its own records, but counts those of all processes. Records are compared by
//! offset, so no clock is needed. These rules do no I/O.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::load::client::gauges::LoadGauges;

/// The records that one share wrote to and read from an existing topic, including its warm-up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ShareLedger"))]
pub(crate) struct Ledger {
    /// The share's own records that the brokers acknowledged. A partition without any has no entry.
    pub(crate) acknowledged: Vec<Entry>,
    /// The records of all shares that this share consumed, with an entry for each partition that it read.
    pub(crate) consumed: Vec<Entry>,
}

/// A number of records in one partition, whose offsets are at least `start` and less than `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ShareLedgerEntry"))]
pub(crate) struct Entry {
    /// The partition's index.
    pub(crate) partition: usize,
    /// The number of records.
    pub(crate) records: u64,
    /// The offset at which the range begins.
    pub(crate) start: i64,
    /// The first offset after the range.
    pub(crate) end: i64,
}

impl Ledger {
    /// Builds this share's ledger. `first_offsets` has, for each partition, the offset at which the
    /// consumers began.
    pub(crate) fn of(gauges: &LoadGauges, first_offsets: &[i64]) -> Ledger {
        let mut ledger = Ledger::default();
        for (partition, &start) in first_offsets.iter().enumerate() {
            if let (records @ 1.., span) = gauges.acknowledged_in(partition) {
                let (start, end) = (span.start, span.end);
                ledger.acknowledged.push(Entry { partition, records, start, end });
            }
            if gauges.read_partitions.contains(partition) {
                let (records, end) = gauges.consumed_in(partition);
                ledger.consumed.push(Entry { partition, records, start, end });
            }
        }
        ledger
    }
}

/// The acknowledged records that no share consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Balance {
    /// The number of missing records within the offsets that their reader fetched.
    pub(crate) lost_records: u64,
    /// The number of missing records that may lie before or after the offsets that their reader
    /// fetched.
    pub(crate) unchecked_records: u64,
}

pub(super) fn balance(ledgers: &[&Ledger]) -> Balance {
    let mut written: BTreeMap<usize, Entry> = BTreeMap::new();
    for entry in ledgers.iter().flat_map(|ledger| &ledger.acknowledged) {
        let all = written.entry(entry.partition).or_insert(Entry { records: 0, ..*entry });
        all.records = all.records.saturating_add(entry.records);
        all.start = all.start.min(entry.start);
        all.end = all.end.max(entry.end);
    }
    let mut balance = Balance::default();
    for read in ledgers.iter().flat_map(|ledger| &ledger.consumed) {
        let Some(all) = written.get(&read.partition) else { continue };
        let [before, after] = [(all.start, read.start), (read.end, all.end)]
            .map(|(from, to)| to.saturating_sub(from).max(0) as u64);
        let missing = all.records.saturating_sub(read.records);
        let unchecked = missing.min(before + after);
        balance.unchecked_records = balance.unchecked_records.saturating_add(unchecked);
        balance.lost_records = balance.lost_records.saturating_add(missing - unchecked);
    }
    balance
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_lost_only_if_its_reader_has_passed_its_offset() {
        let entry = |records, start, end| Entry { partition: 1, records, start, end };
        let writer = Ledger { acknowledged: vec![entry(60, 100, 200)], consumed: Vec::new() };
        for (read, lost_records, unchecked_records) in [
            (entry(100, 100, 200), 0, 0),
            (entry(99, 100, 200), 1, 0),
            (entry(99, 20, 900), 1, 0),
            (entry(103, 100, 203), 0, 0),
            (entry(85, 105, 190), 0, 15),
            (entry(83, 105, 190), 2, 15),
            (entry(0, 100, 100), 0, 100),
        ] {
            let reader = Ledger { acknowledged: vec![entry(40, 102, 180)], consumed: vec![read] };
            let expected = Balance { lost_records, unchecked_records };
            assert_eq!(balance(&[&writer, &reader]), expected, "{read:?}");
        }
    }
}
