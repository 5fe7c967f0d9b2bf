//! Maps record numbers to offsets, with run-length encoding.

use std::ops::Range;

use crate::kafka::types::Offset;

/// Records with consecutive numbers at consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The offset of the first record.
    pub offset: Offset,
    /// The number of the first record.
    pub number: u64,
    /// The number of records in the extent, at least 1.
    pub records: u64,
}

impl Extent {
    /// Returns the range of the extent's record numbers.
    pub fn numbers(&self) -> Range<u64> {
        self.number..self.number + self.records
    }

    /// Returns the offset of record `number`, which must be in this extent.
    pub fn offset_of(&self, number: u64) -> Offset {
        self.offset.plus(number as i64 - self.number as i64)
    }

    /// Returns the offset minus the record number. Two extents with the same difference would put
    /// the same record at the same offset.
    fn offset_minus_number(&self) -> i64 {
        self.offset.0.wrapping_sub(self.number as i64)
    }
}

/// A list of extents in the order in which they were added. An extent that continues the previous
/// one is merged with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extents {
    extents: Vec<Extent>,
}

impl Extents {
    /// Adds `records` consecutive records, the first of which has `number` and `offset`.
    pub fn push(&mut self, offset: Offset, number: u64, records: u64) {
        if records == 0 {
            return;
        }
        if let Some(last) = self.extents.last_mut()
            && last.number + last.records == number
            && last.offset.plus(last.records as i64) == offset
        {
            last.records += records;
            return;
        }
        self.extents.push(Extent { offset, number, records });
    }

    /// Iterates over the extents in the order they were added.
    pub fn iter(&self) -> impl Iterator<Item = &Extent> {
        self.extents.iter()
    }

    /// Returns the number of extents.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.extents.len()
    }

    /// Returns whether there are no extents.
    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// Returns the number of records in all extents, including duplicates.
    #[cfg(test)]
    pub fn records(&self) -> u64 {
        self.extents.iter().map(|extent| extent.records).sum()
    }

    /// Builds an index for looking up records by number.
    pub fn index(&self) -> Index {
        let mut extents = self.extents.clone();
        extents.sort_by_key(|extent| extent.number);
        let longest = extents.iter().map(|extent| extent.records).max().unwrap_or(0);
        Index { extents, longest }
    }
}

/// Extents sorted by their first record number.
#[derive(Clone, Debug)]
pub struct Index {
    extents: Vec<Extent>,
    longest: u64,
}

impl Index {
    /// Returns the numbers of those records of `extent` that the index has at the same offsets as
    /// `extent`.
    pub fn at_the_same_offsets(&self, extent: &Extent) -> super::numbers::Numbers {
        let wanted = extent.numbers();
        let first = wanted.start.saturating_sub(self.longest);
        let from = self.extents.partition_point(|one| one.number < first);
        let mut same = super::numbers::Numbers::default();
        for one in self.extents[from..].iter().take_while(|one| one.number < wanted.end) {
            if one.offset_minus_number() == extent.offset_minus_number() {
                let own = one.numbers();
                same.insert(own.start.max(wanted.start)..own.end.min(wanted.end));
            }
        }
        same
    }
}
