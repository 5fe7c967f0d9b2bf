//! Builds the summary's table for a survey without `--need`: a column for each durability mode, and
//! a row for each metric under `acks=all` and `acks=1`.

use super::doubts::Doubts;
use super::plain::Cut;
use crate::analysis::report::document::Table;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::latency::Load;
use crate::studies::shared::findings::maxima::Scenario;
use crate::studies::shared::questions::{loaded_linger, maxima, mode_label, rate_text};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::{MODES, Part};

/// One metric, with its value in each of [`MODES`] and the workload that measured that value.
struct Row {
    acks: Acks,
    label: String,
    values: [Option<(Figure, Part)>; MODES.len()],
}

impl Row {
    fn new(
        acks: Acks,
        label: String,
        of: impl Fn(DurabilityMode) -> Option<(Figure, Part)>,
    ) -> Row {
        Row { acks, label, values: MODES.map(of) }
    }
}

/// Builds the table, with only the columns and rows that were measured. Also returns the reasons why
/// any of its values are uncertain.
pub(super) fn table(survey: &Survey, findings: &Findings, cuts: &[Cut]) -> (Table, Doubts) {
    let mut rows = latencies(survey, findings, Acks::All);
    rows.extend(Scenario::ALL.map(|scenario| maximum(survey, findings, scenario)));
    if !cuts.contains(&Cut::LeaderRows) {
        rows.extend(latencies(survey, findings, Acks::Leader));
    }
    rows.retain(|row| row.values.iter().any(Option::is_some));
    let is_measured = |column: &usize| rows.iter().any(|row| row.values[*column].is_some());
    let columns: Vec<usize> = (0..MODES.len()).filter(is_measured).collect();
    let headings: Vec<_> = columns.iter().map(|column| mode_label(MODES[*column].name())).collect();

    let mut table = Table::new(&["", ""]).numbers(&headings);
    let mut doubts = Doubts::default();
    let mut above = None;
    let mut has_gap = false;
    for Row { acks, label, values } in rows {
        values.iter().flatten().for_each(|(figure, part)| doubts.add(survey, *part, *figure));
        let is_first = above.replace(acks) != Some(acks);
        let group = if is_first { format!("acks={acks}") } else { String::new() };
        let figures = values.map(|value| value.map(|(figure, _)| figure));
        has_gap |= columns.iter().any(|column| figures[*column].is_none());
        let entries = columns.iter().map(|column| Some(figures[*column]?.among(&figures)));
        table.push([Some(group), Some(label)].into_iter().chain(entries));
    }
    let gap = has_gap.then(|| "A dash means not measured.".to_owned());
    let notes = [linger_note(survey), maximum_note(survey, findings), gap, doubts.note()];
    (table.with_note(notes.into_iter().flatten().collect::<Vec<_>>().join(" ")), doubts)
}

/// Returns the rows of the p50 at each load, and of the p99 at the highest one.
fn latencies(survey: &Survey, findings: &Findings, acks: Acks) -> Vec<Row> {
    let label =
        |name: &str, load: Load| format!("{name} at {}, ms", rate_text(survey, load.slices()));
    let p50 = |load: Load| {
        Row::new(acks, label("p50", load), |mode| {
            Some((findings.latency(load, mode, acks)?.p50?, load.slices()))
        })
    };
    let load = if survey.cells(Load::Half.slices()).is_empty() { Load::Light } else { Load::Half };
    let p99 = Row::new(acks, label("p99", load), |mode| {
        findings.latency(load, mode, acks)?.tail.p99.zip(load.unbroken_runs())
    });
    Load::MAIN.into_iter().map(p50).chain([p99]).collect()
}

fn maximum(survey: &Survey, findings: &Findings, scenario: Scenario) -> Row {
    let label = match scenario {
        Scenario::Usual | Scenario::Keyed => {
            format!("maximum MB/s, {} partitions", scenario.partitions(&survey.record))
        }
        Scenario::Tuned | Scenario::KeyedTuned => "  tuned (preset=fast)".to_owned(),
    };
    Row::new(Acks::All, label, |mode| {
        Some((findings.maximum(scenario, mode)?.megabytes_per_s, scenario.part(mode)))
    })
}

fn linger_note(survey: &Survey) -> Option<String> {
    let half = Load::Half.slices();
    let linger = loaded_linger(survey).filter(|_| survey.result(half).is_some())?;
    Some(format!("The times at {} include up to {linger} of linger.", rate_text(survey, half)))
}

/// Says how long the maxima were held, and whose they are, since a reader would otherwise take them
/// for the disk's.
fn maximum_note(survey: &Survey, findings: &Findings) -> Option<String> {
    let has_tuned = findings.maxima.iter().any(|each| !Scenario::UNTUNED.contains(&each.scenario));
    let brokers = match (survey.record.is_fast(), has_tuned) {
        (true, _) => "with preset=fast",
        (false, true) => "built like Kafka's unless tuned",
        (false, false) => "built like Kafka's",
    };
    let lengths = maxima::lengths(findings.maxima.iter())?;
    Some(format!("The maxima were held for {lengths}, by brokers {brokers}."))
}
