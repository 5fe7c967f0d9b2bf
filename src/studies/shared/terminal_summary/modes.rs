//! Builds the summary's table for a survey without `--need`: each durability mode under `acks=all`
//! and `acks=1`.

use super::doubts::Doubts;
use crate::analysis::report::document::Table;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::latency::Load;
use crate::studies::shared::questions::{loaded_linger, mode_label, rate_text};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::{MODES, Part};

/// Returns the load whose p99 the table shows. There is room for only one.
fn tail_load(survey: &Survey) -> Load {
    if survey.cells(Load::Half.slices()).is_empty() { Load::Light } else { Load::Half }
}

/// Builds the table, with only the columns and rows that were measured. Also returns the reasons why
/// any of its values are uncertain.
pub(super) fn table(survey: &Survey, findings: &Findings) -> (Table, Doubts) {
    let rows = [Acks::All, Acks::Leader].map(|acks| MODES.map(|mode| (acks, mode))).concat();
    let mut table = Table::new(&["", ""]);
    let mut columns = Vec::new();
    let mut doubts = Doubts::default();
    let mut add = |group: &str,
                   heading: &str,
                   part: Part,
                   of: &dyn Fn(Acks, DurabilityMode) -> Option<Figure>| {
        let figures: Vec<_> = rows.iter().map(|&(acks, mode)| of(acks, mode)).collect();
        figures.iter().flatten().for_each(|figure| doubts.add(survey, part, *figure));
        if figures.iter().any(Option::is_some) {
            table = std::mem::take(&mut table).group(group, &[heading]);
            columns.push(figures);
        }
    };
    for load in Load::MAIN {
        let group = format!("ms at {}", rate_text(survey, load.slices()));
        add(&group, "p50", load.slices(), &|acks, mode| findings.latency(load, mode, acks)?.p50);
        if let Some(part) = load.unbroken_runs().filter(|_| load == tail_load(survey)) {
            add(&group, "p99", part, &|acks, mode| findings.latency(load, mode, acks)?.tail.p99);
        }
    }
    add("maximum", "MB/s", Part::PeakSynced, &|acks, mode| {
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
    let notes = [note(survey, has_gap), maximum_note(survey, findings), doubts.note()];
    (table.with_note(notes.into_iter().flatten().collect::<Vec<_>>().join("\n")), doubts)
}

/// Formats the note below the table: which columns include a linger, and what a dash means.
fn note(survey: &Survey, has_gap: bool) -> Option<String> {
    let half = Load::Half.slices();
    let linger = loaded_linger(survey).filter(|_| survey.result(half).is_some()).map(|linger| {
        format!("The times at {} include up to {linger} of linger.", rate_text(survey, half))
    });
    let gap = has_gap.then(|| "A dash means not measured.".to_owned());
    linger.into_iter().chain(gap).reduce(|first, second| format!("{first} {second}"))
}

/// Says whose maximum the table shows, since a reader would otherwise take it for the disk's.
fn maximum_note(survey: &Survey, findings: &Findings) -> Option<String> {
    let brokers = if survey.record.is_fast() { "with preset=fast" } else { "built like Kafka's" };
    let has_maximum = findings.peaks.iter().any(|peak| peak.megabytes_per_s.is_some());
    has_maximum
        .then(|| format!("The maximum is that of brokers {brokers}, and not of the disk alone."))
}
