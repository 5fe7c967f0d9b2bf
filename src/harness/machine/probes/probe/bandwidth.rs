//! Measures sequential write bandwidth: buffered, buffered with a sync, and direct.

use std::io;
use std::time::Duration;

use serde_json::{Value, json};

use crate::config::units::show_duration;
use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::measure::clock;

use super::super::pattern::{Pattern, PatternFile};
use super::{ProbeError, Site};
use crate::harness::machine::text;

/// The bytes that each run writes unless the user chose a duration, and the size of each file of
/// the buffered run.
pub(super) const BURST_BYTES: u64 = 192 << 20;

/// The number of runs: one with buffered writes, and one with direct writes.
pub(super) const RUNS: u32 = 2;

/// The size of one write in bytes, which is the largest that most devices accept without splitting.
const WRITE_BYTES: usize = 1 << 20;

/// The bandwidth of sequential 1 MiB writes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bandwidth {
    /// The user's duration for each run, if there is one.
    chosen: Option<Duration>,
    /// The appends to the page cache.
    buffered: Written,
    /// The same appends, including the time of each file's final sync.
    pub(super) buffered_synced: Written,
    /// The `O_DIRECT` overwrites, or `None` if direct I/O is unavailable.
    pub(super) direct: Option<Written>,
}

/// The bytes that were written, and the time that they took.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Written {
    bytes: u64,
    pub(super) elapsed: Duration,
}

impl Written {
    fn add(&mut self, bytes: u64, elapsed: Duration) {
        self.bytes += bytes;
        self.elapsed += elapsed;
    }

    /// Returns whether a run is over: after the `chosen` duration, or else after one burst.
    fn is_enough(self, chosen: Option<Duration>) -> bool {
        chosen.map_or(self.bytes >= BURST_BYTES, |duration| self.elapsed >= duration)
    }

    fn bytes_per_s(self) -> f64 {
        self.bytes as f64 / self.elapsed.as_secs_f64()
    }
}

pub(super) fn measure(
    site: &Site<'_>,
    direct: bool,
    chosen: Option<Duration>,
) -> Result<Bandwidth, ProbeError> {
    let (buffered, buffered_synced) =
        buffered(site, chosen).map_err(site.failed("sequential buffered writes"))?;
    let direct = direct.then(|| direct_writes(site, chosen)).transpose();
    let direct = direct.map_err(site.failed("sequential O_DIRECT writes"))?;
    Ok(Bandwidth { chosen, buffered, buffered_synced, direct })
}

/// Fills, syncs and removes one file after another, so that a long run needs no more space than a
/// short one. Returns what was written, without and with the time of the syncs.
fn buffered(site: &Site<'_>, chosen: Option<Duration>) -> io::Result<(Written, Written)> {
    let path = site.path.with_file_name("growing");
    let (mut cached, mut synced) = (Written::default(), Written::default());
    while !synced.is_enough(chosen) {
        let mut file = PatternFile::create(Pattern {
            path: path.clone(),
            preparation: Preparation::Fallocate,
            file_bytes: BURST_BYTES,
            ..site.pattern(DurabilityMode::PageCache, WRITE_BYTES)
        })?;
        let started = clock::now();
        (0..BURST_BYTES / WRITE_BYTES as u64).try_for_each(|_| file.write_next().map(drop))?;
        cached.add(BURST_BYTES, clock::now().since(started));
        file.finish()?;
        synced.add(BURST_BYTES, clock::now().since(started));
        std::fs::remove_file(&path)?;
    }
    Ok((cached, synced))
}

fn direct_writes(site: &Site<'_>, chosen: Option<Duration>) -> io::Result<Written> {
    let mut file = PatternFile::open(site.pattern(DurabilityMode::Direct, WRITE_BYTES))?;
    let mut written = Written::default();
    while !written.is_enough(chosen) {
        written.add(WRITE_BYTES as u64, file.write_next()?.total());
    }
    Ok(written)
}

impl Bandwidth {
    pub(super) fn to_json(self) -> Value {
        json!({
            "write_bytes": WRITE_BYTES,
            "written_bytes": self.buffered.bytes,
            "buffered_bytes_per_second": self.buffered.bytes_per_s(),
            "buffered_synced_bytes_per_second": self.buffered_synced.bytes_per_s(),
            "direct_written_bytes": text::json(self.direct.map(|direct| direct.bytes)),
            "direct_bytes_per_second": text::json(self.direct.map(Written::bytes_per_s)),
        })
    }

    pub(super) fn title(self) -> String {
        let length = match self.chosen {
            Some(duration) => format!("the mean over at least {}", show_duration(duration)),
            None => format!("one burst of {} MiB", BURST_BYTES >> 20),
        };
        format!("Sequential 1 MiB writes, {length} (MiB/s)")
    }

    pub(super) fn rows(self) -> Vec<Vec<String>> {
        let mebibytes =
            |written: Written| format!("{:.0}", written.bytes_per_s() / f64::from(1 << 20));
        let direct = self.direct.map_or_else(|| "n/a".to_owned(), mebibytes);
        vec![
            vec!["buffered".to_owned(), mebibytes(self.buffered)],
            vec!["buffered, synced at the end".to_owned(), mebibytes(self.buffered_synced)],
            vec!["direct".to_owned(), direct],
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chosen_duration_outlasts_burst_credits_and_the_default_is_one_burst() {
        // The volume writes 400 MiB at 500 MiB/s, and the rest at 20 MiB/s.
        let mebibytes_per_s = |chosen| {
            let mut written = Written::default();
            while !written.is_enough(chosen) {
                let ms = if written.bytes < 400 << 20 { 2 } else { 50 };
                written.add(1 << 20, Duration::from_millis(ms));
            }
            (written.bytes_per_s() / f64::from(1 << 20)).round() as u64
        };
        let durations = [None, Some(5), Some(600)].map(|chosen| chosen.map(Duration::from_secs));
        assert_eq!(durations.map(mebibytes_per_s), [500, 97, 21]);
    }
}
