//! Builds the summary's table for a survey without `--need`: each durability mode under `acks=all`
//! and `acks=1`.

use crate::analysis::report::document::Table;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::survey::figure::Figure;
use crate::survey::findings::Findings;
use crate::survey::findings::latency::{Latency, Load};
use crate::survey::questions::{loaded_linger, mode_label, rate_text};
use crate::survey::stored::Survey;
use crate::survey::workloads::MODES;

type Column = (&'static str, fn(&Latency) -> Option<Figure>);

const P50: Column = ("p50", |latency| latency.p50);
const P99: Column = ("p99", |latency| latency.tail.p99);

/// Returns the load whose p99 the table shows. There is room for only one.
fn tail_load(survey: &Survey) -> Load {
    if survey.cells(Load::Half.slices()).is_empty() { Load::Light } else { Load::Half }
}

/// Builds the table, with only the columns and rows that were measured.
pub(super) fn table(survey: &Survey, findings: &Findings) -> Table {
    let rows = [Acks::All, Acks::Leader].map(|acks| MODES.map(|mode| (acks, mode))).concat();
    let mut table = Table::new(&["", ""]);
    let mut columns = Vec::new();
    let mut add =
        |group: &str, heading: &str, of: &dyn Fn(Acks, DurabilityMode) -> Option<Figure>| {
            let figures: Vec<_> = rows.iter().map(|&(acks, mode)| of(acks, mode)).collect();
            if figures.iter().any(Option::is_some) {
                table = std::mem::take(&mut table).group(group, &[heading]);
                columns.push(figures);
            }
        };
    for load in Load::MAIN {
        let group = format!("ms at {}", rate_text(survey, load.slices()));
        for (heading, of) in if load == tail_load(survey) { &[P50, P99][..] } else { &[P50] } {
            add(&group, heading, &|acks, mode| of(findings.latency(load, mode, acks)?));
        }
    }
    add("maximum", "MB/s", &|acks, mode| {
        findings.peak(mode).filter(|_| acks == Acks::All)?.megabytes_per_s
    });
    let mut above = None;
    let mut has_gap = false;
    for (at, &(acks, mode)) in rows.iter().enumerate() {
        if columns.iter().any(|column| column[at].is_some()) {
            let group = if above.replace(acks) == Some(acks) {
                String::new()
            } else {
                format!("acks={acks}")
            };
            let first = at - at % MODES.len();
            let figures = columns.iter().map(|column| {
                column[at].map(|figure| figure.among(&column[first..][..MODES.len()]))
            });
            has_gap |= columns.iter().any(|column| column[at].is_none());
            let labels = [group, mode_label(mode.name()).to_owned()].map(Some);
            table.push(labels.into_iter().chain(figures));
        }
    }
    table.with_note(note(survey, has_gap))
}

/// Formats the note below the table: which columns include a linger, and what a dash means.
fn note(survey: &Survey, has_gap: bool) -> String {
    let half = Load::Half.slices();
    let linger = loaded_linger(survey).filter(|_| survey.result(half).is_some()).map(|linger| {
        format!("The times at {} include up to {linger} of linger.", rate_text(survey, half))
    });
    let gap = has_gap.then(|| "A dash means not measured.".to_owned());
    linger.into_iter().chain(gap).collect::<Vec<_>>().join(" ")
}
