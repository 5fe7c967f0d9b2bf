//! The result types for the activity of the brokers' logs during a cell.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::schema::Counts;
pub(crate) use crate::runtime::measure::storage::Counter;

/// The counters of bytes that reach the device.
const WRITTEN: [Counter; 4] =
    [Counter::PayloadBytes, Counter::PaddingBytes, Counter::JournalBytes, Counter::ZeroFillBytes];

/// The storage activity of one cell, as its brokers reported it. Counts are sums over brokers and
/// repeats, and include topic creation and the warm-up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Storage {
    /// The log layout that was used: `segments` or `journal`.
    pub log_layout: String,
    /// How new segment files were prepared: `zero-fill`, `fallocate`, `growing` or `recycle`.
    pub segment_preparation: String,
    /// How the groups of batches that were committed together were written in the measured period:
    /// `overwrite` if all went to blocks that had been written before, `allocating` if none did,
    /// and otherwise `mixed`. Only an overwrite can be a single FUA write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_path: Option<String>,
    /// The brokers' storage counters by name: `syncs`, `records`, `payload_bytes`, `padding_bytes`,
    /// `journal_bytes`, `zero_fill_bytes`, `rolls`, `checkpoints`, `deletions`, `segment_waits`,
    /// `journal_waits`, `republished_bytes`, `republish_ns`, `overwrites`, `allocating_writes`,
    /// `event_loop_stalls` and `event_loop_stall_ns`. The map is empty if a broker restarted or was
    /// down at the end.
    pub counts: BTreeMap<String, u64>,
    /// The mean number of records per sync; absent if there were no syncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_per_sync: Option<f64>,
    /// The bytes that any process wrote to the data devices, as the kernel counts them after
    /// write-back. The value is absent if the devices are not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_bytes: Option<u64>,
    /// The number of cache flushes of the data devices. A FUA write needs none, and concurrent
    /// syncs share one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_flushes: Option<u64>,
    /// The part of `device_bytes` that the byte counters in `counts` do not explain: file system
    /// metadata, rewritten pages and other processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_bytes: Option<u64>,
    /// The write amplification: `device_bytes` divided by the bytes of the batches on all replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_bytes_per_replicated_byte: Option<f64>,
    /// The resolution with which event-loop stalls are attributed, in nanoseconds. A transfer that
    /// is shorter than this may contain stall time that is missing from the stage
    /// `event_loop_stall`.
    pub stall_resolution_ns: u64,
    /// The segment rolls, checkpoints and deletions in the measured period, by second.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marks: Vec<StorageMark>,
}

/// The storage events of one kind in one second, on all brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StorageMark {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The second in which the events happened, counted from the start of the measured period.
    pub second: u64,
    /// The kind of event: `rolls`, `checkpoints` or `deletions`.
    pub kind: String,
    /// The number of events.
    pub count: u64,
}

impl Storage {
    pub(crate) fn count(&self, counter: Counter) -> Option<u64> {
        self.counts.get(counter.name()).copied()
    }

    /// Returns the observed `write_path`: `overwrite` if log writes reused disk blocks,
    /// `allocating` if they needed new ones, `mixed` if both happened, and `None` if neither did.
    /// `has_allocated` says whether any write allocated after the warm-up.
    pub(crate) fn observed_write_path(&self, has_allocated: bool) -> Option<String> {
        let path = match (self.count(Counter::Overwrites)? > 0, has_allocated) {
            (true, false) => "overwrite",
            (true, true) => "mixed",
            (false, true) => "allocating",
            (false, false) => return None,
        };
        Some(path.to_owned())
    }

    /// Reclassifies overwrites on copy-on-write file systems. Brokers count a write to a used file
    /// position as an overwrite, but such a file system allocates for it. `copies_on_write` has an
    /// entry for each of the brokers' directories.
    pub(crate) fn correct_overwrites(&mut self, copies_on_write: &[bool]) {
        let overwrites = self.count(Counter::Overwrites).unwrap_or(0);
        if overwrites == 0 || !copies_on_write.contains(&true) {
            return;
        }
        if copies_on_write.contains(&false) {
            self.write_path = Some("mixed".to_owned());
            return;
        }
        self.counts.insert(Counter::Overwrites.name().to_owned(), 0);
        *self.counts.entry(Counter::AllocatingWrites.name().to_owned()).or_default() += overwrites;
        self.write_path = Some("allocating".to_owned());
    }

    /// Sums the storage activity of a cell's `repeats` and computes the ratios. `sent` gives the
    /// encoded size of a record. Returns `None` without repeats.
    pub(crate) fn merged(repeats: &[Storage], sent: &Counts) -> Option<Storage> {
        let (first, rest) = repeats.split_first()?;
        let mut all = first.clone();
        for repeat in rest {
            all.counts.retain(|name, sum| {
                let Some(count) = repeat.counts.get(name) else { return false };
                *sum = sum.saturating_add(*count);
                true
            });
            all.device_bytes = all.device_bytes.zip(repeat.device_bytes).map(|(a, b)| a + b);
            all.device_flushes = all.device_flushes.zip(repeat.device_flushes).map(|(a, b)| a + b);
            let paths = all.write_path.take().zip(repeat.write_path.as_ref());
            all.write_path = paths.map(|(a, b)| if a == *b { a } else { "mixed".to_owned() });
            all.stall_resolution_ns = all.stall_resolution_ns.max(repeat.stall_resolution_ns);
            all.marks.extend_from_slice(&repeat.marks);
        }
        let Some(records) = all.count(Counter::Records) else { return Some(all) };
        let ratio = |a: u64, b: f64| (b > 0.0).then(|| (a as f64 / b * 1e3).round() / 1e3);
        all.records_per_sync =
            all.count(Counter::Syncs).and_then(|syncs| ratio(records, syncs as f64));
        if let Some(device) = all.device_bytes {
            let bytes = WRITTEN.iter().filter_map(|counter| all.count(*counter));
            all.other_bytes = Some(bytes.fold(device, u64::saturating_sub));
            // The replicated bytes are estimated from the size of the sent records. The brokers'
            // counter of payload bytes would not do, because it leaves out a journal's batches.
            let record_bytes = sent.sent_batch_bytes as f64 / sent.sent_records.max(1) as f64;
            all.device_bytes_per_replicated_byte = ratio(device, records as f64 * record_bytes);
        }
        Some(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_write_path_is_one_of_overwrites_only_if_every_repeat_had_no_other_write() {
        let path = |repeats: &[(u64, bool)]| {
            let repeat = |&(overwrites, has_allocated): &(u64, bool)| {
                let counts = [("overwrites".to_owned(), overwrites)].into();
                let storage = Storage { counts, ..Storage::default() };
                Storage { write_path: storage.observed_write_path(has_allocated), ..storage }
            };
            let repeats: Vec<_> = repeats.iter().map(repeat).collect();
            Storage::merged(&repeats, &Counts::default()).unwrap().write_path
        };
        assert_eq!(path(&[(9, false), (1, false)]).unwrap(), "overwrite");
        assert_eq!(path(&[(0, true)]).unwrap(), "allocating");
        assert_eq!(path(&[(9, true)]).unwrap(), "mixed");
        assert_eq!(path(&[(9, false), (0, true)]).unwrap(), "mixed");
        assert_eq!(path(&[(0, false)]), None);
    }

    #[test]
    fn a_copy_on_write_file_system_never_overwrites() {
        for (copies, path, overwrites) in [
            ([false, false], "overwrite", 9),
            ([true, false], "mixed", 9),
            ([true, true], "allocating", 0),
        ] {
            let counts = [("overwrites".to_owned(), 9), ("allocating_writes".to_owned(), 1)].into();
            let mut storage =
                Storage { counts, write_path: Some("overwrite".to_owned()), ..Storage::default() };
            storage.correct_overwrites(&copies);
            assert_eq!(storage.write_path.as_deref(), Some(path));
            assert_eq!(storage.count(Counter::Overwrites), Some(overwrites));
            assert_eq!(storage.count(Counter::AllocatingWrites), Some(10 - overwrites));
        }
    }

    #[test]
    fn repeats_add_up_unless_one_has_no_counts() {
        let counts = [
            ("records", 30),
            ("syncs", 4),
            ("payload_bytes", 2_000),
            ("journal_bytes", 3_500),
            ("republished_bytes", 100),
        ];
        let one = Storage {
            counts: counts.map(|(name, count)| (name.to_owned(), count)).into(),
            device_bytes: Some(6_000),
            ..Storage::default()
        };
        let sent = Counts { sent_records: 5, sent_batch_bytes: 500, ..Counts::default() };
        let all = Storage::merged(&[one.clone(), one.clone()], &sent).expect("repeats");
        assert_eq!((all.count(Counter::Syncs), all.other_bytes), (Some(8), Some(1_000)));
        assert_eq!(
            (all.records_per_sync, all.device_bytes_per_replicated_byte),
            (Some(7.5), Some(2.0))
        );
        assert_eq!(Storage::merged(&[one, Storage::default()], &sent), Some(Storage::default()));
    }
}
