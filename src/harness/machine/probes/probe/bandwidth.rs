//! Measures sequential write bandwidth: buffered, buffered with a sync, and direct.

use std::io;

use serde_json::{Value, json};

use crate::kafka::types::{DurabilityMode, MonotonicTime, Preparation};
use crate::runtime::measure::clock;

use super::super::pattern::{Pattern, PatternFile};
use super::{ProbeError, Site};
use crate::harness::machine::text;

/// The bytes that each of the bandwidth measurements writes.
pub(super) const WRITTEN_BYTES: u64 = 192 << 20;

/// The size of one write in bytes, which is the largest that most devices accept without splitting.
const WRITE_BYTES: usize = 1 << 20;

/// The bandwidth of sequential 1 MiB writes, in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bandwidth {
    /// The bytes per second of appends to the page cache.
    pub buffered: f64,
    /// The bytes per second of the same appends, including the time of a final sync.
    pub buffered_synced: f64,
    /// The bytes per second of `O_DIRECT` overwrites, or `None` if direct I/O is unavailable.
    pub direct: Option<f64>,
}

pub(super) fn measure(site: &Site<'_>, direct: bool) -> Result<Bandwidth, ProbeError> {
    let (buffered, buffered_synced) =
        buffered(site).map_err(site.failed("sequential buffered writes"))?;
    let direct = match direct {
        true => Some(direct_writes(site).map_err(site.failed("sequential O_DIRECT writes"))?),
        false => None,
    };
    Ok(Bandwidth { buffered, buffered_synced, direct })
}

fn buffered(site: &Site<'_>) -> io::Result<(f64, f64)> {
    let path = site.path.with_file_name("growing");
    let mut file = PatternFile::create(Pattern {
        path: path.clone(),
        preparation: Preparation::Fallocate,
        file_bytes: WRITTEN_BYTES,
        ..site.pattern(DurabilityMode::PageCache, WRITE_BYTES)
    })?;
    let started = clock::now();
    write_all(&mut file)?;
    let cached = rate(started);
    file.finish()?;
    let synced = rate(started);
    std::fs::remove_file(path)?;
    Ok((cached, synced))
}

fn direct_writes(site: &Site<'_>) -> io::Result<f64> {
    let mut file = PatternFile::open(site.pattern(DurabilityMode::Direct, WRITE_BYTES))?;
    let started = clock::now();
    write_all(&mut file)?;
    Ok(rate(started))
}

fn write_all(file: &mut PatternFile) -> io::Result<()> {
    (0..WRITTEN_BYTES / WRITE_BYTES as u64).try_for_each(|_| file.write_next().map(drop))
}

fn rate(started: MonotonicTime) -> f64 {
    WRITTEN_BYTES as f64 / clock::now().since(started).as_secs_f64()
}

impl Bandwidth {
    pub(super) fn to_json(self) -> Value {
        json!({
            "write_bytes": WRITE_BYTES,
            "written_bytes": WRITTEN_BYTES,
            "buffered_bytes_per_second": self.buffered,
            "buffered_synced_bytes_per_second": self.buffered_synced,
            "direct_bytes_per_second": text::json(self.direct),
        })
    }

    pub(super) fn rows(self) -> Vec<Vec<String>> {
        let mebibytes = |rate: f64| format!("{:.0}", rate / f64::from(1 << 20));
        let direct = self.direct.map_or_else(|| "n/a".to_owned(), mebibytes);
        vec![
            vec!["buffered".to_owned(), mebibytes(self.buffered)],
            vec!["buffered, synced at the end".to_owned(), mebibytes(self.buffered_synced)],
            vec!["direct".to_owned(), direct],
        ]
    }
}
