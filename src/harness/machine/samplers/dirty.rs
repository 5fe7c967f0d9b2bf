//! Tracks how many bytes in a set of folders have not been written back to disk yet.
//!
//! cachestat(2) counts them exactly, but older kernels lack it, and on overlayfs it returns zero.
//! The dirty total of the container or the machine is used instead, but only if syncing the folders
//! cleared nearly all of that total.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::drives;
use super::files::value;
use crate::harness::machine::filesystem::for_each_file;
use crate::harness::machine::{system_calls, text};

/// The dirty bytes of the whole container or machine are attributed to the logs only if syncing the
/// logs leaves less than this fraction of the bytes that it cleared. The value matches the 10 %
/// margin beyond which a verdict must be right.
const FOREIGN_FRACTION_MAX: f64 = 0.1;

/// One sample of the bytes not yet written back, as counted for the folders' own files, for the
/// container and for the whole machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DirtyReading {
    at_s: f64,
    /// The total size of the folders' files, in bytes.
    file_bytes: u64,
    own_bytes: u64,
    /// The bytes that are dirty or under write-back in the container's cgroup, and in the whole
    /// machine.
    totals: [Option<u64>; 2],
}

impl DirtyReading {
    pub(crate) fn take(folders: &[PathBuf], at_s: f64) -> DirtyReading {
        let of_group =
            |stat: String| Some(value(&stat, "file_dirty ")? + value(&stat, "file_writeback ")?);
        let totals = [
            text::read("/sys/fs/cgroup/memory.stat").and_then(of_group),
            text::read("/proc/meminfo").as_deref().and_then(drives::dirty_bytes),
        ];
        let (file_bytes, own_bytes) = count(folders, |_| true);
        DirtyReading { at_s, file_bytes, own_bytes, totals }
    }
}

/// Returns the total size of the files below `folders` that `is_wanted` selects, and how many of
/// those bytes cachestat(2) reports as not yet written back.
fn count(folders: &[PathBuf], is_wanted: fn(&Path) -> bool) -> (u64, u64) {
    let mut file_bytes = 0;
    let mut unwritten_bytes = 0;
    for folder in folders {
        // Ignore errors. A file that cannot be opened cannot be synced either, and the sync reports
        // that.
        let _ = for_each_file(folder, &mut |path| {
            if is_wanted(path) {
                let file = File::open(path)?;
                file_bytes += file.metadata()?.len();
                unwritten_bytes += system_calls::unwritten_bytes(&file).unwrap_or(0);
            }
            Ok(())
        });
    }
    (file_bytes, unwritten_bytes)
}

/// Returns the bytes in the log segments below `folders` that cachestat(2) reports as not yet
/// written back.
pub(crate) fn of_segments(folders: &[PathBuf]) -> u64 {
    count(folders, holds_records).1
}

/// Returns whether `path` is a segment, or a data file of a journal.
pub(crate) fn holds_records(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "log" || ending == "data")
}

/// Returns the folders' dirty bytes during a sync, as pairs of seconds and bytes, from the most
/// exact source that shows them.
///
/// The container's and the machine's totals do not distinguish disks, so they are used only if
/// `the_only_drive` says that no other disk was being synced. The result is empty if no source
/// qualifies.
pub(crate) fn own_series(readings: &[DirtyReading], the_only_drive: bool) -> Vec<(f64, u64)> {
    let Some((first, last)) = readings.first().zip(readings.last()) else { return Vec::new() };
    if first.own_bytes > 0 {
        return readings.iter().map(|reading| (reading.at_s, reading.own_bytes)).collect();
    }
    let of_total = |source: usize| {
        let foreign = last.totals[source]?;
        let cleared = first.totals[source]?.checked_sub(foreign)? as f64;
        let is_ours = the_only_drive
            && (foreign as f64) < FOREIGN_FRACTION_MAX * cleared
            && cleared <= (1.0 + FOREIGN_FRACTION_MAX) * first.file_bytes as f64;
        let own = |reading: &DirtyReading| {
            Some((reading.at_s, reading.totals[source]?.saturating_sub(foreign)))
        };
        if is_ours { readings.iter().map(own).collect() } else { None }
    };
    (0..first.totals.len()).find_map(of_total).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(own_bytes: u64, [before, after]: [u64; 2], the_only_drive: bool) -> Vec<(f64, u64)> {
        let first =
            DirtyReading { at_s: 0.0, file_bytes: 1_000, own_bytes, totals: [None, Some(before)] };
        let last = DirtyReading { at_s: 2.0, own_bytes: 0, totals: [None, Some(after)], ..first };
        own_series(&[first, last], the_only_drive)
    }

    #[test]
    fn a_total_counts_only_if_it_has_shown_our_own_bytes() {
        assert_eq!(series(700, [5_000, 9_000], false), [(0.0, 700), (2.0, 0)]);
        assert_eq!(series(0, [820, 20], true), [(0.0, 800), (2.0, 0)]);
        assert_eq!(series(0, [820, 20], false), []);
        for totals in [[0, 0], [800, 800], [800, 400], [100, 900], [5_000, 0]] {
            assert_eq!(series(0, totals, true), [], "{totals:?}");
        }
    }
}
