//! Probes one durability mode at one write size: with back-to-back writes, optionally interleaved
//! with fio, and with writes at a fixed, low rate.

use std::time::Duration;
use std::{fs, io};

use serde_json::{Value, json};

use crate::analysis::statistics::median::lower_median;
use crate::kafka::types::{DurabilityMode, Preparation};
use crate::runtime::measure::clock;

use super::super::fio::{self, FioEnd, FioPattern, FioResult};
use super::super::pattern::{Pattern, PatternFile, WriteTime, syncs_apart};
use super::latencies::Latencies;
use super::length::Length;
use super::{PACED_DURATION, PACED_RATE_PER_SECOND, ProbeError, ROUNDS_WITH_FIO, Site};
use crate::harness::machine::DeviceCounters;

/// The latencies of back-to-back writes in one durability mode and at one write size.
#[derive(Clone, Debug)]
pub struct ProbeCell {
    /// The durability mode.
    pub mode: DurabilityMode,
    /// The size of one write, in bytes.
    pub write_bytes: usize,
    /// The writes per second, each including its sync. With several rounds, this is their median.
    pub iops: f64,
    /// The latencies of the write calls alone.
    pub(super) write: Latencies,
    /// The latencies of the sync calls, in the modes that sync with a separate call.
    pub(super) sync: Option<Latencies>,
    /// The latencies of each write and its sync together.
    pub(super) total: Latencies,
    /// The reason to doubt that this mode's synced writes survive a power loss, if there is one.
    pub power_loss_doubt: Option<String>,
    /// The results of the same pattern with fio, if it was run.
    pub fio: Option<FioCell>,
}

/// The results of fio for one durability mode and write size, as medians over its rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FioCell {
    /// The writes per second, each including its sync.
    pub iops: f64,
    /// The median latency of a write and its sync, in nanoseconds. See [`fio`] for how the two are
    /// summed.
    pub p50_ns: u64,
    /// The p99 latency of a write and its sync, in nanoseconds.
    pub p99_ns: u64,
    /// The probe's own IOPS divided by fio's, as the median over the rounds.
    pub ratio: f64,
}

/// The latencies of writes at a fixed rate in one durability mode.
#[derive(Clone, Debug)]
pub struct PacedCell {
    /// The durability mode.
    pub mode: DurabilityMode,
    /// The size of one write, in bytes.
    pub write_bytes: usize,
    /// The requested writes per second.
    pub rate_per_second: u32,
    /// The latencies of each write and its sync together.
    pub(super) total: Latencies,
}

/// Measures back-to-back writes of `pattern`. If fio is enabled, measures three rounds, each
/// followed by a run of fio.
pub(super) fn measure(
    site: &Site<'_>,
    pattern: &Pattern,
    length: Length,
) -> Result<ProbeCell, ProbeError> {
    let Pattern { mode, write_bytes, .. } = *pattern;
    let rounds = if site.with_fio { ROUNDS_WITH_FIO } else { 1 };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    let mut cell = ProbeCell::empty(mode, write_bytes);
    for _ in 0..rounds {
        let before = DeviceCounters::sample(site.directory);
        let round = tight(pattern, length.per_round(rounds), &mut cell)
            .map_err(site.failed(mode.name()))?;
        if mode.is_synced() {
            let after = DeviceCounters::sample(site.directory);
            let sent = after.zip(before).map(|(now, then)| now.since(&then));
            // With a single writer, syncs cannot be merged, so each write needs its own flush.
            let doubt = site.sync_path.doubt(mode, round.writes as u64, sent.as_ref());
            cell.power_loss_doubt = cell.power_loss_doubt.or(doubt);
        }
        if site.with_fio {
            theirs.push(run_fio(site, pattern, &round)?);
        }
        ours.push(round);
    }
    let fio = compare(&ours, &theirs);
    let iops = lower_median(ours.iter().map(Round::iops)).unwrap_or(0.0);
    Ok(ProbeCell { iops, fio, ..cell })
}

/// Measures overwrites at `PACED_RATE_PER_SECOND`. `chosen` is the user's duration, if there is one.
pub(super) fn measure_paced(
    site: &Site<'_>,
    mode: DurabilityMode,
    write_bytes: usize,
    chosen: Option<Duration>,
) -> Result<PacedCell, ProbeError> {
    let paced = || {
        let mut file = PatternFile::open(site.pattern(mode, write_bytes))?;
        let mut pace = super::super::pace::Pace::new(PACED_RATE_PER_SECOND);
        let duration = chosen.unwrap_or_default().max(PACED_DURATION);
        let count = pace.ticks_in(duration);
        // Set a deadline, because a disk that cannot sustain the rate would take too long for all
        // the writes.
        let deadline = clock::now().plus(Length::of_row(chosen).duration_max.max(duration));
        let mut total = Latencies::default();
        for _ in (0..count).take_while(|_| clock::now() < deadline) {
            pace.wait();
            total.record(file.write_next()?.total());
        }
        file.finish()?;
        Ok(total)
    };
    let total = paced().map_err(site.failed(mode.name()))?;
    Ok(PacedCell { mode, write_bytes, rate_per_second: PACED_RATE_PER_SECOND, total })
}

struct Round {
    /// The time spent writing, excluding the preparation of files.
    elapsed: Duration,
    writes: usize,
}

impl Round {
    fn iops(&self) -> f64 {
        self.writes as f64 / self.elapsed.as_secs_f64()
    }
}

fn is_append(pattern: &Pattern) -> bool {
    pattern.preparation != Preparation::ZeroFill
}

/// Writes without a pause until `length` is reached, and records the latencies in `cell`. Appends
/// continue in a new file when theirs is full. Each file is synced at the end, so that one row's
/// dirty pages do not burden the next.
fn tight(pattern: &Pattern, length: Length, cell: &mut ProbeCell) -> io::Result<Round> {
    let Pattern { write_bytes, file_bytes, .. } = *pattern;
    let mut round = Round { elapsed: Duration::ZERO, writes: 0 };
    let is_over = |round: &Round| length.is_reached(round.elapsed, round.writes, write_bytes);
    while !is_over(&round) {
        let (mut file, writes_max) = match is_append(pattern) {
            true => (PatternFile::create(pattern.clone())?, file_bytes / write_bytes as u64),
            false => (PatternFile::open(pattern.clone())?, u64::MAX),
        };
        let (started, elapsed_before) = (clock::now(), round.elapsed);
        for _ in 0..writes_max {
            cell.record(file.write_next()?);
            round.writes += 1;
            round.elapsed = elapsed_before + clock::now().since(started);
            if is_over(&round) {
                break;
            }
        }
        file.finish()?;
        if is_append(pattern) {
            fs::remove_file(&pattern.path)?;
        }
    }
    Ok(round)
}

/// Runs `pattern` through fio for as long as the probe's own `round` took.
fn run_fio(site: &Site<'_>, pattern: &Pattern, round: &Round) -> Result<FioResult, ProbeError> {
    let Pattern { mode, write_bytes, file_bytes, preparation, .. } = *pattern;
    let path = pattern.path.clone();
    let end = if is_append(pattern) { FioEnd::FileGrown } else { FioEnd::Time(round.elapsed) };
    let job = FioPattern { path, mode, write_bytes, file_bytes, end, rate_per_second: None };
    if !is_append(pattern) {
        return Ok(fio::run(&job)?);
    }
    let result = fio::run_prepared(&job, preparation, round.elapsed)?;
    fs::remove_file(&job.path).map_err(site.failed("appends with fio"))?;
    Ok(result)
}

fn compare(ours: &[Round], theirs: &[FioResult]) -> Option<FioCell> {
    let quantile = |quantile: f64| {
        let of_round = |round: &FioResult| Some(round.total.quantile_ns(quantile)? as f64);
        lower_median(theirs.iter().filter_map(of_round)).map(|ns| ns as u64)
    };
    let ratios = ours.iter().zip(theirs).map(|(our, their)| our.iops() / their.iops);
    Some(FioCell {
        iops: lower_median(theirs.iter().map(|round| round.iops))?,
        p50_ns: quantile(0.5)?,
        p99_ns: quantile(0.99)?,
        ratio: lower_median(ratios)?,
    })
}

impl ProbeCell {
    /// Returns a row in which no write has been recorded.
    pub(super) fn empty(mode: DurabilityMode, write_bytes: usize) -> ProbeCell {
        ProbeCell {
            mode,
            write_bytes,
            iops: 0.0,
            write: Latencies::default(),
            sync: syncs_apart(mode).then(Latencies::default),
            total: Latencies::default(),
            power_loss_doubt: None,
            fio: None,
        }
    }

    pub(super) fn record(&mut self, time: WriteTime) {
        self.write.record(time.write);
        if let Some(sync) = &mut self.sync {
            sync.record(time.sync);
        }
        self.total.record(time.total());
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "durability": self.mode.name(),
            "write_bytes": self.write_bytes,
            "iops": self.iops,
            "write": self.write.to_json(),
            "sync": self.sync.as_ref().map(Latencies::to_json),
            "total": self.total.to_json(),
            "power_loss_doubt": self.power_loss_doubt,
            "fio": self.fio.map(|fio| json!({
                "iops": fio.iops,
                "p50_ns": fio.p50_ns,
                "p99_ns": fio.p99_ns,
                "iops_ratio": fio.ratio,
            })),
        })
    }

    pub(super) fn row(&self) -> Vec<String> {
        let sync = |quantile: fn(&Latencies) -> Option<u64>| match &self.sync {
            Some(sync) => microseconds(quantile(sync)),
            None => "-".to_owned(),
        };
        let mark = if self.power_loss_doubt.is_some() { " !" } else { "" };
        let mut row = vec![
            format!("{}{mark}", self.mode.name()),
            size(self.write_bytes),
            format!("{:.0}", self.iops),
            microseconds(self.write.median_ns()),
            microseconds(self.write.percentile_ns("p99")),
            sync(Latencies::median_ns),
            sync(|sync| sync.percentile_ns("p99")),
            microseconds(self.total.median_ns()),
            microseconds(self.total.percentile_ns("p99")),
            microseconds(self.total.percentile_ns("p99.9")),
            microseconds(self.total.max_ns()),
        ];
        if let Some(fio) = self.fio {
            row.extend([
                format!("{:.0}", fio.iops),
                microseconds(Some(fio.p50_ns)),
                microseconds(Some(fio.p99_ns)),
                format!("{:.2}", fio.ratio),
            ]);
        }
        row
    }
}

impl PacedCell {
    pub(super) fn to_json(&self) -> Value {
        json!({
            "durability": self.mode.name(),
            "write_bytes": self.write_bytes,
            "rate_per_second": self.rate_per_second,
            "total": self.total.to_json(),
        })
    }

    pub(super) fn row(&self) -> Vec<String> {
        vec![
            self.mode.name().to_owned(),
            microseconds(self.total.median_ns()),
            microseconds(self.total.percentile_ns("p90")),
            microseconds(self.total.max_ns()),
        ]
    }
}

/// Formats the size of a write, such as `4 KiB` or `2300 B`.
pub(super) fn size(bytes: usize) -> String {
    if bytes.is_multiple_of(1024) { format!("{} KiB", bytes / 1024) } else { format!("{bytes} B") }
}

/// Formats nanoseconds as microseconds, or `n/a` for a percentile with too few samples.
pub(super) fn microseconds(ns: Option<u64>) -> String {
    match ns {
        Some(ns) if ns < 100_000 => format!("{:.1}", ns as f64 / 1e3),
        Some(ns) => format!("{:.0}", ns as f64 / 1e3),
        None => "n/a".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_a_tenth_only_where_it_shows() {
        assert_eq!(microseconds(Some(1_640)), "1.6");
        assert_eq!(microseconds(Some(187_400)), "187");
        assert_eq!(microseconds(None), "n/a");
    }
}
