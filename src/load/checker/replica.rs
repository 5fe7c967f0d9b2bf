//! Summarises the records that were read from the log of one replica of one partition.

use crate::kafka::types::Offset;

use super::extents::Extents;

/// The contents of a replica's log. Records are added in offset order as the log is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The intact records that the checked load sent to this partition, with their offsets.
    pub found: Extents,
    /// The records whose bytes differ from those that were sent, or whose batch has a wrong CRC.
    pub damaged: Tally,
    /// The records that no producer of the checked load sent to this partition.
    pub phantom: Tally,
    /// The offset after the last record that was read.
    pub end: Offset,
}

/// A count of records, with their lowest offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of records counted.
    pub records: u64,
    /// The lowest offset at which a counted record was found or expected.
    pub first: Option<Offset>,
}

impl Tally {
    /// Counts `records` consecutive records that begin at `offset`.
    pub fn add(&mut self, records: u64, offset: Offset) {
        if records > 0 {
            self.records += records;
            self.first = Some(self.first.map_or(offset, |first| first.min(offset)));
        }
    }
}

/// The classification of a record read from a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// An intact record that the checked load sent to this partition.
    Record {
        /// The record's number within its partition.
        number: u64,
    },
    /// A record of another load, or one that was meant for another partition.
    Foreign,
    /// A record whose bytes differ from those sent.
    Damaged,
}

impl Default for Replica {
    fn default() -> Replica {
        Replica {
            found: Extents::default(),
            damaged: Tally::default(),
            phantom: Tally::default(),
            end: Offset::ZERO,
        }
    }
}

impl Replica {
    /// Adds the record that was read at `offset`. A record whose number is `sent_end` or higher was
    /// never sent, and counts as a phantom.
    pub fn found(&mut self, offset: Offset, found: Found, sent_end: u64) {
        self.end = offset.plus(1);
        match found {
            Found::Record { number } if number < sent_end => self.found.push(offset, number, 1),
            Found::Record { .. } | Found::Foreign => self.phantom.add(1, offset),
            Found::Damaged => self.damaged.add(1, offset),
        }
    }
}
