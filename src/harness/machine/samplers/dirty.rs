//! Follows how many bytes of some folders are not on their drive yet.
//!
//! cachestat(2) counts them exactly, but older kernels lack it, and on overlayfs it reads zero. The
//! totals of a container or a machine stand in for it only if syncing the folders has cleared them.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::drives;
use super::files::value;
use crate::harness::machine::filesystem::for_each_file;
use crate::harness::machine::{system_calls, text};

/// Others may own this share of a total. Derived from the 10 % beyond which a verdict must be right.
const FOREIGN_SHARE_MAX: f64 = 0.1;

/// What each source showed at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DirtyReading {
    at_s: f64,
    /// The length of the folders' files.
    file_bytes: u64,
    own_bytes: u64,
    /// The totals of the container and of the machine.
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

/// The length of the wanted files, and the part of it that is known to be unwritten.
fn count(folders: &[PathBuf], is_wanted: fn(&Path) -> bool) -> (u64, u64) {
    let mut file_bytes = 0;
    let mut unwritten_bytes = 0;
    for folder in folders {
        // A file that cannot be opened cannot be synced either, and is reported then.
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

/// The bytes of the segments below `folders` that are known to be unwritten.
pub(crate) fn of_segments(folders: &[PathBuf]) -> u64 {
    count(folders, |path| path.extension().is_some_and(|ending| ending == "log")).1
}

/// The readings during a sync, from the best source that has shown the folders' own bytes. The totals
/// cannot tell drives apart, so they count only if it was `the_only_drive`.
pub(crate) fn own_series(readings: &[DirtyReading], the_only_drive: bool) -> Vec<(f64, u64)> {
    let Some((first, last)) = readings.first().zip(readings.last()) else { return Vec::new() };
    if first.own_bytes > 0 {
        return readings.iter().map(|reading| (reading.at_s, reading.own_bytes)).collect();
    }
    let of_total = |source: usize| {
        let foreign = last.totals[source]?;
        let cleared = first.totals[source]?.checked_sub(foreign)? as f64;
        let is_ours = the_only_drive
            && (foreign as f64) < FOREIGN_SHARE_MAX * cleared
            && cleared <= (1.0 + FOREIGN_SHARE_MAX) * first.file_bytes as f64;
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
