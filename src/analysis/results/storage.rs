//! What the brokers' logs did during a cell.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::Counts;
pub(crate) use crate::runtime::measure::storage::Counter;

/// The counters of bytes that reach the device.
const WRITTEN: [Counter; 4] =
    [Counter::PayloadBytes, Counter::PaddingBytes, Counter::JournalBytes, Counter::ZeroFillBytes];

/// Storage of one cell as its brokers reported it. Counts are sums over brokers and repeats, and
/// include topic creation and warm-up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Storage {
    /// The layout in use: `segments` or `journal`.
    pub log_layout: String,
    /// `zero-fill`, `fallocate`, `growing` or `recycle`.
    pub segment_preparation: String,
    /// What commit groups did in the measured part: `overwrite` if all went over written blocks,
    /// `allocating` if none did, else `mixed`. Only an overwrite can be a single FUA write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_path: Option<String>,
    /// `syncs`, `records`, `payload_bytes`, `padding_bytes`, `journal_bytes`, `zero_fill_bytes`,
    /// `rolls`, `checkpoints`, `deletions`, `segment_waits`, `journal_waits`, `republished_bytes`,
    /// `republish_ns`, `overwrites`, `allocating_writes`, `event_loop_stalls` and
    /// `event_loop_stall_ns`. Empty if a broker restarted or was gone at the end.
    pub counts: BTreeMap<String, u64>,
    /// Absent without syncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_per_sync: Option<f64>,
    /// Written to the data and journal devices by any process, as the kernel counts after
    /// write-back. Absent where the devices are not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_bytes: Option<u64>,
    /// Cache flushes of the same devices. A FUA write needs none, and concurrent syncs share one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_flushes: Option<u64>,
    /// Device bytes beyond those in `counts`: file system metadata, rewritten pages, other processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_bytes: Option<u64>,
    /// Device bytes over the bytes of all replicas' batches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_bytes_per_replicated_byte: Option<f64>,
    /// Transfers shorter than this may contain stall time that is not in the stage
    /// `event_loop_stall`.
    pub stall_resolution_ns: u64,
    /// Rolls, checkpoints and deletions in the measured part.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marks: Vec<StorageMark>,
}

/// Events of one kind in one second, on all brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StorageMark {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// Seconds since the measured part began.
    pub second: u64,
    /// `rolls`, `checkpoints` or `deletions`.
    pub kind: String,
    /// The count of events.
    pub count: u64,
}

impl Storage {
    pub(crate) fn count(&self, counter: Counter) -> Option<u64> {
        self.counts.get(counter.name()).copied()
    }

    /// Names the write path from the counts. `has_allocated` leaves out the warm-up.
    pub(crate) fn observed_write_path(&self, has_allocated: bool) -> Option<String> {
        let path = match (self.count(Counter::Overwrites)? > 0, has_allocated) {
            (true, false) => "overwrite",
            (true, true) => "mixed",
            (false, true) => "allocating",
            (false, false) => return None,
        };
        Some(path.to_owned())
    }

    /// Brokers count a write to a used file position as an overwrite, but a copy-on-write file
    /// system allocates for it. `copies_on_write` has an entry for each of their directories.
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

    /// The sum of a cell's `repeats`, with the ratios; `sent` gives the encoded size of a record.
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
            // Not the payload counter: behind a journal, segments are written late.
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
            let repeats = Vec::from_iter(repeats.iter().map(repeat));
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
