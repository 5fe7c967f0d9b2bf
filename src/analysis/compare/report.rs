//! Compares all cells of two results, or of rounds in which both sides alternated.

use serde::Serialize;

use crate::analysis::results::schema::{Cell, RunResult};
use crate::runtime::measure::histogram::{PERCENTILES, Percentile};

use super::blocks::{BlockError, Blocks, Endpoint, complete_repeats, per_repeat, whole_run};
use super::comparable::{Obstacle, are_twins};
use super::floors::{BaselineFloor, Floor, FloorPair};
use super::outages;
use super::reason::Reason;
use super::row::{CellBlocks, Pair, RateSource, Row, rows};
use super::steal::{self, Rise};
use super::verdict::{self, Correction, Verdict};
use crate::analysis::statistics::bootstrap::{CONFIDENCE, Estimate};

/// The version of the format that `--json` prints.
const REPORT_VERSION: u32 = 1;

/// What is compared, and how strictly.
#[derive(Clone, Debug)]
pub struct Options {
    /// The largest change that counts as no change, as a fraction: 0.03 is 3 %.
    pub same_within: f64,
    /// The bootstrap seed. The same seed gives the same report.
    pub seed: u64,
    /// The correction for multiple comparisons.
    pub correction: Correction,
    /// The latency endpoints to compare.
    pub endpoints: Endpoints,
    /// The percentiles to compare.
    pub percentiles: Vec<&'static Percentile>,
}

/// Which end points of each cell are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoints {
    /// Every endpoint that has samples.
    All,
    /// The latencies that clients observe: all except the commit.
    Main,
}

impl Options {
    /// Returns options that compare every metric, for an exploratory table.
    pub fn everything(same_within: f64, seed: u64) -> Options {
        Options {
            same_within,
            seed,
            correction: Correction::FalseDiscovery,
            endpoints: Endpoints::All,
            percentiles: PERCENTILES.iter().collect(),
        }
    }
}

/// The comparison of two sides.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The version of this JSON format.
    pub report_version: u32,
    /// The baseline.
    pub base: Side,
    /// The side that is compared with the baseline.
    pub new: Side,
    /// Whether the sides ran in interleaved rounds, so that their blocks are compared in pairs.
    pub paired: bool,
    /// The confidence level of the intervals, as a fraction.
    pub confidence: f64,
    /// The largest change that gets the verdict `same`, as a fraction.
    pub same_within: f64,
    /// The bootstrap seed.
    pub seed: u64,
    /// The obstacles to the comparison that the user overrode.
    pub allowed: Vec<Obstacle>,
    /// The comparisons of the cells that both sides have, in the order of NEW.
    pub cells: Vec<CellReport>,
    /// The names of the cells that only BASE has.
    pub only_in_base: Vec<String>,
    /// The names of the cells that only NEW has.
    pub only_in_new: Vec<String>,
}

/// One side of a comparison.
#[derive(Clone, Debug, Serialize)]
pub struct Side {
    /// The workload's name.
    pub workload: String,
    /// The ids of this side's runs.
    pub run_ids: Vec<String>,
    /// The start time of this side's first run.
    pub started_at: String,
    /// The version of ackmark that made the measurements.
    pub version: String,
    /// The version of Apache Kafka, if the runs started it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka_version: Option<String>,
}

/// The comparison of one cell.
#[derive(Clone, Debug, Serialize)]
pub struct CellReport {
    /// The cell's name in NEW.
    pub name: String,
    /// One row for each metric of the cell.
    pub rows: Vec<Row>,
    /// The floors of both sides. Interleaved rounds have none, since a slower machine slows both
    /// sides.
    #[serde(skip)]
    pub(crate) floors: Option<FloorPair>,
}

/// Compares `new` with `base`, with their repeats as the blocks.
///
/// # Errors
/// [`BlockError`]
pub fn compare(base: &RunResult, new: &RunResult, options: &Options) -> Result<Report, BlockError> {
    let (mut pairs, mut twins) = (Vec::new(), Vec::new());
    for cell in &new.cells {
        let Some(other) = twin(base, cell) else { continue };
        twins.push((other, cell));
        pairs.push(Pair {
            name: cell.name.clone(),
            rate: rate_source(new, cell),
            base: repeats_of(other)?,
            new: repeats_of(cell)?,
        });
    }
    let mut report = report(&[(base, new)], pairs, false, options);
    for (cell, (base, new)) in report.cells.iter_mut().zip(twins) {
        cell.floors = BaselineFloor::of(Floor::of(base)).zip(Floor::of(new));
        let Some(rise) = Rise::between(steal::percent(base), steal::percent(new)) else { continue };
        for row in cell.rows.iter_mut().filter(|row| row.verdict == Verdict::Worse) {
            row.reason.get_or_insert_with(|| Reason::Note(format!("{rise}; run again")));
        }
    }
    Ok(report)
}

/// Compares the two sides of alternating runs. Each round is a pair of blocks.
///
/// # Errors
/// [`BlockError`]
///
/// # Panics
/// Without rounds.
pub fn compare_rounds(
    rounds: &[(RunResult, RunResult)],
    options: &Options,
) -> Result<Report, BlockError> {
    let mut pairs = Vec::new();
    for cell in &rounds[0].1.cells {
        let of = |result| twin(result, cell);
        let found: Vec<(&Cell, &Cell)> =
            rounds.iter().filter_map(|(base, new)| of(base).zip(of(new))).collect();
        if found.is_empty() {
            continue;
        }
        pairs.push(Pair {
            name: cell.name.clone(),
            rate: rate_source(&rounds[0].1, cell),
            base: runs_of(found.iter().map(|(base, _)| *base))?,
            new: runs_of(found.iter().map(|(_, new)| *new))?,
        });
    }
    let sides: Vec<_> = rounds.iter().map(|(base, new)| (base, new)).collect();
    Ok(report(&sides, pairs, true, options))
}

fn twin<'a>(result: &'a RunResult, cell: &Cell) -> Option<&'a Cell> {
    result.cells.iter().find(|other| are_twins(other, cell))
}

fn rate_source(result: &RunResult, cell: &Cell) -> RateSource {
    match (cell.factors.load_mode.as_str(), cell.factors.rate_percent) {
        ("open", None) => RateSource::Workload,
        ("open", Some(_)) => RateSource::Saturation,
        _ if result.is_burst(cell) => RateSource::Burst,
        _ => RateSource::Measurement,
    }
}

/// Merges the reports of several workloads into one, and corrects the verdicts for the total number
/// of rows. Returns `None` if there are no reports.
pub(crate) fn joined(reports: Vec<Report>, options: &Options) -> Option<Report> {
    let mut reports = reports.into_iter().map(|mut report| {
        let cells = report.cells.iter_mut().map(|cell| &mut cell.name);
        for name in cells.chain(&mut report.only_in_base).chain(&mut report.only_in_new) {
            *name = format!("{}: {name}", report.new.workload);
        }
        report
    });
    let mut joined = reports.next()?;
    for report in reports {
        for (side, more) in [(&mut joined.base, report.base), (&mut joined.new, report.new)] {
            side.workload = format!("{} + {}", side.workload, more.workload);
            side.run_ids.extend(more.run_ids);
            side.kafka_version = side.kafka_version.take().or(more.kafka_version);
        }
        joined.cells.extend(report.cells);
        joined.only_in_base.extend(report.only_in_base);
        joined.only_in_new.extend(report.only_in_new);
        for obstacle in report.allowed {
            if !joined.allowed.contains(&obstacle) {
                joined.allowed.push(obstacle);
            }
        }
    }
    judge(&mut joined.cells, options);
    Some(joined)
}

fn repeats_of(cell: &Cell) -> Result<CellBlocks, BlockError> {
    let blocks = |endpoint| Ok(Blocks::new(&per_repeat(cell, endpoint)?));
    let [acknowledged, committed, consumed, paused] = Endpoint::ALL.map(blocks);
    Ok(CellBlocks {
        latencies: [acknowledged?, committed?, consumed?, paused?],
        outages: outages::per_repeat(cell),
        rates: complete_repeats(cell).map(|repeat| repeat.achieved_per_s).collect(),
    })
}

fn runs_of<'a>(cells: impl Iterator<Item = &'a Cell> + Clone) -> Result<CellBlocks, BlockError> {
    let blocks = |endpoint| {
        let runs = cells.clone().map(|cell| whole_run(cell, endpoint));
        Ok(Blocks::new(&runs.collect::<Result<Vec<_>, _>>()?))
    };
    let [acknowledged, committed, consumed, paused] = Endpoint::ALL.map(blocks);
    Ok(CellBlocks {
        latencies: [acknowledged?, committed?, consumed?, paused?],
        outages: outages::per_run(&cells.clone().collect::<Vec<_>>()),
        rates: cells.map(|cell| cell.rate.achieved_per_s).collect(),
    })
}

fn report(
    sides: &[(&RunResult, &RunResult)],
    pairs: Vec<Pair>,
    paired: bool,
    options: &Options,
) -> Report {
    let (base, new) = sides[0];
    let missing = |from: &RunResult, other: &RunResult| -> Vec<String> {
        let cells = from.cells.iter().filter(|cell| twin(other, cell).is_none());
        cells.map(|cell| cell.name.clone()).collect()
    };
    let cell = |pair: &Pair| CellReport {
        name: pair.name.clone(),
        rows: rows(pair, paired, options),
        floors: None,
    };
    let mut cells: Vec<CellReport> = pairs.iter().map(cell).collect();
    judge(&mut cells, options);
    Report {
        report_version: REPORT_VERSION,
        base: side(sides.iter().map(|(base, _)| *base)),
        new: side(sides.iter().map(|(_, new)| *new)),
        paired,
        confidence: CONFIDENCE,
        same_within: options.same_within,
        seed: options.seed,
        allowed: Vec::new(),
        cells,
        only_in_base: missing(base, new),
        only_in_new: missing(new, base),
    }
}

fn side<'a>(runs: impl Iterator<Item = &'a RunResult> + Clone) -> Side {
    let first = runs.clone().next();
    let of_first = |text: fn(&RunResult) -> &str| first.map_or("", text).to_owned();
    Side {
        workload: of_first(|run| &run.workload.name),
        started_at: of_first(|run| &run.started_at),
        version: of_first(|run| &run.tool.version),
        kafka_version: first.and_then(|run| run.environment.kafka_version.get().cloned()),
        run_ids: runs.map(|run| run.run_id.clone()).collect(),
    }
}

/// Sets the p-value and the verdict of every row that has an estimate, corrected for multiple
/// comparisons.
fn judge(cells: &mut [CellReport], options: &Options) {
    let mut judged: Vec<(&mut Row, Estimate)> = cells
        .iter_mut()
        .flat_map(|cell| &mut cell.rows)
        .filter_map(|row| row.estimate.map(|estimate| (row, estimate)))
        .collect();
    let plain: Vec<f64> = judged
        .iter()
        .map(|(_, estimate)| verdict::probability(estimate, options.same_within))
        .collect();
    let adjusted = options.correction.adjust(&plain);
    for ((row, estimate), probability) in judged.iter_mut().zip(adjusted) {
        row.probability = Some(probability);
        row.verdict = verdict::verdict(estimate, probability, options.same_within);
    }
}
