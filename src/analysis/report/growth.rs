//! Estimates how metrics grow with the number of partitions, connections or event loops.
//!
//! Growth is the exponent of the best-fitting power law (least squares of logarithms): 0 is
//! constant, and 1 is linear.

use crate::analysis::results::schema::{Cell, RunResult};
use crate::config::keys::replication::factors::Factors;

use super::document::{Block, Table};
use super::scale::{cpu_us, memory_bytes};

/// The minimum number of cells to which a power law is fitted.
const VALUES_MIN: usize = 3;

/// A quantity that an experiment scales.
struct Axis {
    /// The quantity's name within a cell's name.
    name: &'static str,
    of: fn(&Factors) -> Option<f64>,
    /// Clears this factor, so that cells that differ only in it compare equal.
    drop: fn(&mut Factors),
}

const AXES: [Axis; 3] = [
    Axis {
        name: "partitions",
        of: |factors| Some(f64::from(factors.partitions)),
        drop: |factors| factors.partitions = 0,
    },
    Axis {
        name: "connections",
        of: |factors| factors.connections.map(|count| count as f64),
        drop: |factors| factors.connections = None,
    },
    Axis {
        name: "shards",
        of: |factors| factors.shards.map(|count| count as f64),
        drop: |factors| factors.shards = None,
    },
];

/// A metric whose growth is estimated.
pub struct Measure {
    /// The two lines of the column heading.
    pub heading: [&'static str; 2],
    of: fn(&RunResult, &Cell) -> Option<f64>,
}

/// All metrics whose growth is estimated, in the order of [`Growth::exponents`].
pub const MEASURES: [Measure; 4] = [
    Measure { heading: ["ack", "p50"], of: |_, cell| percentile(cell, "p50") },
    Measure { heading: ["ack", "p99"], of: |_, cell| percentile(cell, "p99") },
    Measure { heading: ["CPU time", "per record"], of: cpu_us },
    Measure { heading: ["memory", "per broker"], of: |_, cell| memory_bytes(cell) },
];

/// The growth of the metrics over cells (combinations of settings) that differ in only one scaled
/// quantity, such as the number of partitions.
pub struct Growth<'a> {
    /// The name of the scaled quantity.
    pub over: &'static str,
    /// A label made of the factors that the cells share.
    pub name: String,
    /// At least three cells, each with its quantity, in ascending order.
    pub cells: Vec<(f64, &'a Cell)>,
    /// The exponent for each of [`MEASURES`]; `None` if a cell lacks the metric.
    pub exponents: [Option<f64>; MEASURES.len()],
}

fn percentile(cell: &Cell, name: &str) -> Option<f64> {
    cell.latency.acknowledged.percentiles_ns.get(name).map(|value_ns| *value_ns as f64)
}

/// Finds every series of cells that differ in one scaled quantity, in matrix order.
pub fn growths(result: &RunResult) -> Vec<Growth<'_>> {
    AXES.iter().flat_map(|axis| along(result, axis)).collect()
}

fn along<'a>(result: &'a RunResult, axis: &'static Axis) -> Vec<Growth<'a>> {
    let mut rows: Vec<(Factors, Vec<(f64, &Cell)>)> = Vec::new();
    for cell in &result.cells {
        let Some(count) = (axis.of)(&cell.factors) else { continue };
        if axis.name == "connections" && !cell.used_all_connections(result) {
            continue;
        }
        let mut others = cell.factors.with_configured_layout();
        (axis.drop)(&mut others);
        if others.rate_percent.is_some() {
            // The rate is a percentage of each cell's own saturation rate, so it may differ between
            // the cells.
            others.rate_per_s = None;
        }
        match rows.iter_mut().find(|(known, _)| *known == others) {
            Some((_, cells)) => cells.push((count, cell)),
            None => rows.push((others, vec![(count, cell)])),
        }
    }
    let growth = |(_, mut cells): (Factors, Vec<(f64, &'a Cell)>)| {
        cells.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        let exponent = |measure: &Measure| {
            let point = |(count, cell): &(f64, &Cell)| Some((*count, (measure.of)(result, cell)?));
            exponent(&cells.iter().map(point).collect::<Option<Vec<_>>>()?)
        };
        let exponents = MEASURES.each_ref().map(exponent);
        Growth { over: axis.name, name: name(cells[0].1, axis), cells, exponents }
    };
    rows.into_iter().filter(|(_, cells)| cells.len() >= VALUES_MIN).map(growth).collect()
}

fn name(cell: &Cell, axis: &Axis) -> String {
    let is_other = |word: &&str| word.split('=').next() != Some(axis.name);
    cell.name.split(' ').filter(is_other).collect::<Vec<_>>().join(" ")
}

/// Returns the exponent of the power law fitted to `points`, whose coordinates must be positive.
fn exponent(points: &[(f64, f64)]) -> Option<f64> {
    let logs: Vec<(f64, f64)> = points.iter().map(|(x, y)| (x.ln(), y.ln())).collect();
    let count = logs.len() as f64;
    let (x_mean, y_mean) = (
        logs.iter().map(|(x, _)| x).sum::<f64>() / count,
        logs.iter().map(|(_, y)| y).sum::<f64>() / count,
    );
    let both: f64 = logs.iter().map(|(x, y)| (x - x_mean) * (y - y_mean)).sum();
    let spread: f64 = logs.iter().map(|(x, _)| (x - x_mean).powi(2)).sum();
    Some(both / spread).filter(|exponent| exponent.is_finite())
}

/// Formats an exponent, or `-` if there is none.
pub fn shown(exponent: Option<f64>) -> String {
    // Adding 0.0 turns -0.0 into 0.0.
    exponent.map_or("-".to_owned(), |value| format!("{:.2}", (100.0 * value).round() / 100.0 + 0.0))
}

pub(super) fn section(result: &RunResult) -> Block {
    let mut table = Table::new(&["grows\nwith", "\nof"]);
    for measure in &MEASURES {
        table = table.numbers(&[&measure.heading.join("\n")]);
    }
    for growth in growths(result) {
        let ends = [growth.cells.first(), growth.cells.last()];
        let ends = ends.map(|end| end.map_or(String::new(), |(count, _)| count.to_string()));
        let over = format!("{} {}", growth.over, ends.join(" to "));
        table.push([over, growth.name].into_iter().chain(growth.exponents.map(shown)));
    }
    Block::section("growth exponents: 0 is constant, 1 is linear", vec![table.into()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::report::document::{self, WIDTH};

    fn text(result: &RunResult) -> String {
        document::text(&[section(result)], WIDTH)
    }

    const STORED: &str =
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/results/v2/paced.json"));

    /// Builds a result whose p50 is proportional to the number of partitions raised to `power`.
    fn result(partitions: &[u32], power: f64) -> RunResult {
        let mut result: RunResult = serde_json::from_str(STORED).expect("a result");
        let known = result.cells[0].clone();
        let cell = |&partitions: &u32| {
            let mut cell = known.clone();
            cell.factors.partitions = partitions;
            cell.name = format!("acks=all page-cache partitions={partitions}");
            let p50 = cell.latency.acknowledged.percentiles_ns.get_mut("p50").expect("a p50");
            *p50 = (1e6 * f64::from(partitions).powf(power)) as u64;
            cell
        };
        result.cells = partitions.iter().map(cell).collect();
        result
    }

    #[test]
    fn the_exponent_of_a_power_law_is_found() {
        for power in [0.0, 0.5, 1.0, -0.25] {
            let result = result(&[1, 1_000, 10, 100], power);
            let [growth] = growths(&result).try_into().ok().expect("one row of cells");
            assert_eq!((growth.over, growth.name.as_str()), ("partitions", "acks=all page-cache"));
            assert!((growth.exponents[0].expect("a p50") - power).abs() < 1e-3);
            assert_eq!(growth.cells.iter().map(|(count, _)| *count).sum::<f64>(), 1_111.0);
        }
        let shown = text(&result(&[1, 10, 100], 0.5));
        assert!(shown.contains("partitions 1 to 100  acks=all page-cache  0.50"), "{shown}");
    }

    #[test]
    fn two_values_and_other_differences_make_no_curve() {
        assert!(growths(&result(&[1, 10], 1.0)).is_empty());
        let mut other = result(&[1, 10, 100], 1.0);
        other.cells[0].factors.record_bytes += 1;
        assert!(growths(&other).is_empty());
        assert_eq!(text(&other), "");
    }
}
