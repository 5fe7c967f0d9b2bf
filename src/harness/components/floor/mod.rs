//! Compares the log writer with fio on the same file pattern, in each mode. The target is at least
//! 0.95 of fio's IOPS and at most 1.25 times its p99.
//!
//! Both run unthrottled at queue depth 1, and alternate so that drift affects them alike. Both
//! write a new file with the mode's default preparation, as a broker does. fio uses io_uring for
//! the direct modes and psync for the buffered ones. The log writer is a
//! [`PartitionLog`](crate::cluster::storage::PartitionLog) on the `uring` engine, and its times include the
//! header checks and the copy into the log's memory. glommio is shown without a target.
//!
//! Users choose the commit route, so a mode with an alternative to its default shows both, and the
//! target applies to the better one. A helper thread costs two context switches, but keeps the
//! shard's other work going during a sync, which fio does not need.

mod render;
#[cfg(test)]
mod tests;
mod writer;

use std::path::Path;
use std::time::Duration;

use super::rounds::{Ratios, interleaved};
use crate::analysis::statistics::median::median_of_rounds;
use crate::cluster::storage::default_route;
use crate::harness::machine::fio::{self, FioEnd, FioError, FioPattern};
use crate::harness::machine::probe::{MODES, WRITE_BYTES};
use crate::harness::machine::scratch::{Scratch, ScratchError};
use crate::harness::machine::{
    Contamination, DirectIoUnavailable, HostSample, NotEnoughSpace, direct_io, require_free_space,
};
use crate::kafka::types::{CommitRoute, DurabilityMode, Engine, Preparation};

pub(crate) use render::render;
pub use writer::WriterError;

/// The lowest acceptable ratio to fio's IOPS.
pub const IOPS_RATIO_MIN: f64 = 0.95;

/// The highest acceptable ratio to fio's p99.
pub const P99_RATIO_MAX: f64 = 1.25;

/// How long the log writer or fio is measured in one round, which is enough for a thousand writes
/// on a fast disk. The measurement may end earlier if the file reaches its full size.
const SIDE_DURATION: Duration = Duration::from_millis(350);

/// Rounds on glommio, which is shown for reference and has no target.
const GLOMMIO_ROUNDS: usize = if cfg!(feature = "glommio") { 2 } else { 0 };

/// The fewest writes for which a round reports a p99, so that ten samples lie above the percentile.
const P99_COUNT_MIN: u64 = 1_000;

/// The bytes that are appended to a file before the benchmark starts again with an empty one. This
/// is enough to time, and little enough to be written before the kernel begins write-back.
const GROWN_BYTES: u64 = 256 << 20;

/// The throughput and latency of one writer (the log writer or fio) in one cell, as medians over
/// the rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Side {
    /// The writes per second, each including its sync.
    pub iops: f64,
    /// The median latency of a write and its sync, in nanoseconds.
    pub p50_ns: u64,
    /// The p99 latency of a write and its sync, in nanoseconds, or `None` if a round had fewer than
    /// 1,000 writes.
    ///
    /// fio has separate histograms for writes and syncs, so its value is the p99 of their sum,
    /// assuming that the two are independent.
    pub p99_ns: Option<u64>,
}

/// The results for one durability mode, write size and commit route.
#[derive(Clone, Debug, PartialEq)]
pub struct BenchCell {
    /// The durability mode.
    pub mode: DurabilityMode,
    /// The size of one write, in bytes.
    pub write_bytes: usize,
    /// How the log writer issues its writes and syncs, such as on the event loop's own thread or on
    /// a helper thread. Among the results for one mode, the default route comes first.
    pub route: CommitRoute,
    /// The log writer's measurements on the `uring` engine.
    pub uring: Side,
    /// The measurements of fio.
    pub fio: Side,
    /// The log writer's measurements on the `glommio` engine, which are taken only with the default
    /// commit route and in builds with that feature.
    pub glommio: Option<Side>,
    /// The log writer's IOPS on `uring` divided by fio's, in each round.
    pub iops_ratio: Ratios,
    /// The log writer's p99 on `uring` divided by fio's in each round, or `None` if either has too
    /// few samples.
    pub p99_ratio: Option<Ratios>,
}

/// The results of the comparison with fio.
#[derive(Clone, Debug, PartialEq)]
pub struct BenchFloor {
    /// The results for each combination of write size, durability mode and commit route, sorted in
    /// that order.
    pub cells: Vec<BenchCell>,
    /// The number of rounds in each cell. A round measures the log writer and fio once each.
    pub pairs: usize,
    /// fio's version line.
    pub fio_version: String,
    /// Interference on the host during the measurement.
    pub contamination: Contamination,
}

/// An error that ended the comparison with fio.
#[derive(Debug, thiserror::Error)]
pub enum BenchFloorError {
    /// Zero rounds (pairs of one log writer run and one fio run) were requested.
    #[error("pairs = 0: must be at least 1, and at least 5 for the target to apply")]
    NoPairs,
    /// The directory does not support direct I/O, which the direct modes need.
    #[error(transparent)]
    Direct(#[from] DirectIoUnavailable),
    /// There is not enough free space for the files.
    #[error(transparent)]
    Space(#[from] NotEnoughSpace),
    /// The scratch folder could not be created.
    #[error(transparent)]
    Scratch(#[from] ScratchError),
    /// fio gave no result.
    #[error(transparent)]
    Fio(#[from] FioError),
    /// The log writer's measurement failed.
    #[error(transparent)]
    Writer(#[from] WriterError),
}

/// Compares the log writer with fio in every durability mode and at two write sizes. Each of the
/// `pairs` rounds takes about twenty seconds in total.
///
/// All files are in one folder below `directory`, which is removed afterwards, even after an error.
pub(crate) fn run(directory: &Path, pairs: usize) -> Result<BenchFloor, BenchFloorError> {
    if pairs == 0 {
        return Err(BenchFloorError::NoPairs);
    }
    let fio_version = fio::version().ok_or(FioError::NotInstalled)?;
    direct_io(directory)?;
    require_free_space(directory, 3 * GROWN_BYTES)?;
    let scratch = Scratch::create(directory)?;
    let host = HostSample::sample();
    let mut cells = Vec::new();
    for write_bytes in WRITE_BYTES {
        for mode in MODES {
            cells.extend(Cell { folder: scratch.path(), mode, write_bytes }.measure(pairs)?);
        }
    }
    let contamination = HostSample::sample().since(&host);
    Ok(BenchFloor { cells, pairs, fio_version, contamination })
}

impl BenchCell {
    /// Describes each missed target.
    pub fn shortfalls(&self) -> Vec<String> {
        let (kibibytes, route) = (self.write_bytes >> 10, self.route.name());
        let name = format!("{} {kibibytes} KiB by {route}", self.mode);
        let mut shortfalls = Vec::new();
        let ratio = self.iops_ratio.median();
        if ratio < IOPS_RATIO_MIN {
            shortfalls.push(format!("{name}: IOPS {ratio:.2}x, at least {IOPS_RATIO_MIN}x"));
        }
        match self.p99_ratio.as_ref().map(Ratios::median) {
            Some(ratio) if ratio <= P99_RATIO_MAX => {}
            Some(ratio) => {
                shortfalls.push(format!("{name}: p99 {ratio:.2}x, at most {P99_RATIO_MAX}x"));
            }
            None => shortfalls.push(format!("{name}: too few writes for a p99")),
        }
        shortfalls
    }
}

impl BenchFloor {
    /// Describes each missed target. For each mode and write size, only the best route counts.
    pub fn shortfalls(&self) -> Vec<String> {
        let same =
            |a: &BenchCell, b: &BenchCell| (a.mode, a.write_bytes) == (b.mode, b.write_bytes);
        let least = |routes: &[BenchCell]| {
            routes.iter().map(BenchCell::shortfalls).min_by_key(Vec::len).unwrap_or_default()
        };
        self.cells.chunk_by(same).flat_map(least).collect()
    }
}

/// One durability mode and write size to be measured, and the folder for the files.
struct Cell<'a> {
    folder: &'a Path,
    mode: DurabilityMode,
    write_bytes: usize,
}

impl Cell<'_> {
    fn measure(&self, pairs: usize) -> Result<Vec<BenchCell>, BenchFloorError> {
        let job = self.fio_job();
        if is_page_cache(self.mode) {
            // Run fio once and discard the result. The first file may get memory pages that the
            // machine has never used, whereas every later file reuses the pages that the previous
            // one freed.
            run_fio(&job)?;
        }
        let routes = routes(self.mode);
        let mut uring = vec![Vec::new(); routes.len()];
        let (mut fio, mut glommio) = (Vec::new(), Vec::new());
        for round in 0..pairs {
            for side in interleaved(round, routes.len() + 1) {
                match routes.get(side) {
                    Some(&route) => uring[side].push(self.log_writer(Engine::Uring, route)?),
                    None => fio.push(run_fio(&job)?),
                }
            }
            if round < GLOMMIO_ROUNDS {
                glommio.push(self.log_writer(Engine::Glommio, routes[0])?);
            }
        }
        let cell = |(index, uring): (usize, &Vec<Side>)| BenchCell {
            mode: self.mode,
            write_bytes: self.write_bytes,
            route: routes[index],
            iops_ratio: Ratios(iops_ratios(uring, &fio)),
            p99_ratio: p99_ratios(uring, &fio).map(Ratios),
            uring: medians(uring),
            fio: medians(&fio),
            glommio: (index == 0 && !glommio.is_empty()).then(|| medians(&glommio)),
        };
        Ok(uring.iter().enumerate().map(cell).collect())
    }

    fn log_writer(&self, engine: Engine, route: CommitRoute) -> Result<Side, WriterError> {
        writer::measure(&writer::Job {
            folder: &self.folder.join("log"),
            engine,
            mode: self.mode,
            route,
            write_bytes: self.write_bytes,
            pass_bytes: GROWN_BYTES,
            duration: SIDE_DURATION,
        })
    }

    fn fio_job(&self) -> FioPattern {
        FioPattern {
            path: self.folder.join("fio"),
            mode: self.mode,
            write_bytes: self.write_bytes,
            file_bytes: GROWN_BYTES,
            end: FioEnd::FileGrown,
            rate_per_second: None,
        }
    }
}

/// Returns the commit routes (ways of issuing writes and syncs) to measure: the default of `mode`,
/// and blocking calls on the event loop's own thread (`Inline`) if that is not the default.
fn routes(mode: DurabilityMode) -> Vec<CommitRoute> {
    match default_route(mode) {
        CommitRoute::Inline => vec![CommitRoute::Inline],
        route => vec![route, CommitRoute::Inline],
    }
}

fn is_page_cache(mode: DurabilityMode) -> bool {
    mode == DurabilityMode::PageCache
}

/// Runs fio once and returns its measurements. The file is removed at once, so that the next file,
/// whether fio's or the log writer's, reuses its memory pages.
fn run_fio(job: &FioPattern) -> Result<Side, FioError> {
    let result = fio::run_prepared(job, Preparation::default_for(job.mode), SIDE_DURATION)?;
    let _ = std::fs::remove_file(&job.path);
    let quantile = |quantile| result.total.quantile_ns(quantile);
    let has_p99 = result.write.count() >= P99_COUNT_MIN;
    Ok(Side {
        iops: result.iops,
        p50_ns: quantile(0.5).unwrap_or(0),
        p99_ns: quantile(0.99).filter(|_| has_p99),
    })
}

fn iops_ratios(ours: &[Side], theirs: &[Side]) -> Vec<f64> {
    ours.iter().zip(theirs).map(|(our, their)| our.iops / their.iops).collect()
}

fn p99_ratios(ours: &[Side], theirs: &[Side]) -> Option<Vec<f64>> {
    let ratio = |(our, their): (&Side, &Side)| Some(our.p99_ns? as f64 / their.p99_ns? as f64);
    ours.iter().zip(theirs).map(ratio).collect()
}

fn medians(sides: &[Side]) -> Side {
    let p99_ns: Option<Vec<f64>> =
        sides.iter().map(|side| side.p99_ns.map(|ns| ns as f64)).collect();
    Side {
        iops: median_of_rounds(sides.iter().map(|side| side.iops)),
        p50_ns: median_of_rounds(sides.iter().map(|side| side.p50_ns as f64)) as u64,
        p99_ns: p99_ns.map(|values| median_of_rounds(values) as u64),
    }
}
