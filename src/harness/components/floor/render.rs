//! Formats the comparison of the log writer with fio for the terminal.

use super::{BenchCell, BenchFloor, GLOMMIO_ROUNDS, IOPS_RATIO_MIN, P99_RATIO_MAX, Side};
use crate::analysis::report::document::{self, Block, Table, UNLIMITED};

/// Formats the table of results and the method as text. The last line is `floor: PASS` or `floor:
/// SHORT (...)`.
pub(crate) fn render(bench: &BenchFloor) -> String {
    let mut table = Table::new(&["mode", "length", "route"])
        .numbers(&["uring IOPS", "p50", "p99"])
        .numbers(&["fio IOPS", "p50", "p99", "IOPS x fio", "p99 x fio"])
        .numbers(&["glommio IOPS", "p50", "p99", "IOPS x fio"]);
    for cell in &bench.cells {
        table.push(row(cell));
    }
    let blocks = [table.into(), Block::Note(notes(bench)), Block::Headline(verdict(bench))];
    document::text(&blocks, UNLIMITED)
}

fn row(cell: &BenchCell) -> Vec<String> {
    let mut row = vec![
        cell.mode.name().to_owned(),
        format!("{} KiB", cell.write_bytes >> 10),
        cell.route.name().to_owned(),
    ];
    row.extend(columns(&cell.uring));
    row.extend(columns(&cell.fio));
    row.push(cell.iops_ratio.around(cell.iops_ratio.median(), |ratio| ratio >= IOPS_RATIO_MIN));
    row.push(shown(
        cell.p99_ratio.as_ref().map(|p99| p99.around(p99.median(), |ratio| ratio <= P99_RATIO_MAX)),
    ));
    if let Some(glommio) = &cell.glommio {
        row.extend(columns(glommio));
        row.push(format!("{:.2}", glommio.iops / cell.fio.iops));
    }
    row
}

fn columns(side: &Side) -> [String; 3] {
    let microseconds = |ns: u64| format!("{:.1}", ns as f64 / 1e3);
    let p99 = shown(side.p99_ns.map(microseconds));
    [format!("{:.0}", side.iops), microseconds(side.p50_ns), p99]
}

/// Returns the formatted value, or `n/a` if there were too few samples to compute it.
fn shown(value: Option<String>) -> String {
    value.unwrap_or_else(|| "n/a".to_owned())
}

fn notes(bench: &BenchFloor) -> String {
    let steal = match bench.contamination.steal_percent {
        Some(percent) => format!("{percent:.1} %"),
        None => "unknown".to_owned(),
    };
    format!(
        "One write at a time; microseconds; medians of {} interleaved rounds, glommio's of \
         {}; ratios are medians over the pairs, and the last line judges the medians.\n\
         Target (uring, the better route of a mode): IOPS at least {IOPS_RATIO_MIN} of fio's, p99 at most \
         {P99_RATIO_MAX} times fio's. {}; its write and sync times are added as independent.\nCPU \
         time stolen by the hypervisor: {steal}",
        bench.pairs,
        bench.pairs.min(GLOMMIO_ROUNDS),
        bench.fio_version,
    )
}

fn verdict(bench: &BenchFloor) -> String {
    let shortfalls = bench.shortfalls();
    match shortfalls.is_empty() {
        true => "floor: PASS".to_owned(),
        false => format!("floor: SHORT ({})", shortfalls.join("; ")),
    }
}
