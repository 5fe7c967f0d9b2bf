//! Reports load sweeps in a table. For each combination of settings that was measured at several
//! rates, it gives the highest sustained rate, and the latency at the lowest rate and at the knee,
//! beyond which latency grows faster than throughput.

use super::overview::rate;
use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::report::{entries, numbers};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::results::sweeps::Sweep;

const LEGEND: &str = "sustained: the highest rate found that left no backlog. knee: the rate with the highest \
     ratio of throughput to mean latency, beyond which latency grows faster than throughput.";

pub(super) fn section(result: &RunResult) -> Block {
    let mut table = Table::new(&[""])
        .numbers(&["windows\nfull /s", "sustained\n/s"])
        .group("at the lowest rate", &["asked", "p50", "p99"])
        .group("at the knee", &["got/asked", "mean", "p50", "p99"]);
    let mut legend = LEGEND.to_owned();
    for (index, sweep) in result.sweeps.iter().enumerate() {
        table.push_at(format!("/sweeps/{index}"), row(sweep, &result.cells));
        let reason = sweep.knee_absent_reason.as_ref().filter(|text| !legend.contains(*text));
        legend.extend(reason.map(|reason| format!(" No knee: {reason}.")));
    }
    Block::section("load sweeps", vec![table.with_note(legend).into()])
}

fn row(sweep: &Sweep, cells: &[Cell]) -> Vec<Entry> {
    let saturation = sweep.saturation.as_ref();
    let full =
        saturation.and_then(|found| found.probes.iter().find(|one| one.asked_per_s.is_none()));
    let sustained = saturation.and_then(|found| found.rate_per_s);
    let at = |cell: Option<usize>| cell.and_then(|index| cells.get(index));
    let (lowest, knee) = (at(sweep.cells.first().copied()), at(sweep.knee.map(|knee| knee.cell)));
    let acknowledged = |cell: Option<&Cell>, name: &str| {
        Entry::from(cell.map(|cell| entries::acknowledged(cell, name).text))
    };
    let knee_rate = sweep
        .knee
        .zip(knee)
        .map(|(knee, cell)| Entry::stored(rate(cell).text, "knee/rate_per_s", knee.rate_per_s));
    vec![
        sweep.name.clone().into(),
        full.map(|probe| numbers::count(probe.achieved_per_s)).into(),
        entries::rate(sustained.map(|rate| rate as f64), "saturation/rate_per_s"),
        lowest.and_then(|cell| cell.rate.asked_per_s).map(numbers::count).into(),
        acknowledged(lowest, "p50"),
        acknowledged(lowest, "p99"),
        knee_rate.unwrap_or_else(Entry::missing),
        entries::mean(sweep.knee.map(|knee| knee.mean_ns), "knee/mean_ns"),
        acknowledged(knee, "p50"),
        acknowledged(knee, "p99"),
    ]
}
