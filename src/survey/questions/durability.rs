//! What fsync and O_DIRECT add to an acknowledgement.

use super::{Rounds, find, mode_label, percentile_ms, rate_text, rounds};
use crate::survey::estimate::{Estimate, paired};
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, quantity};
use crate::survey::workloads::{MODES, Part};

/// A workload and its `acks`.
type Load = (Part, &'static str);

const COLUMNS: [(&str, Load); 4] = [
    ("light, acks=1", (Part::Light, "1")),
    ("light, acks=all", (Part::Light, "all")),
    ("half, acks=1", (Part::Half, "1")),
    ("half, acks=all", (Part::Half, "all")),
];

const METHOD: &str = "Latency runs from the time a record was due to its acknowledgement. acks=1 \
    waits for the leader, acks=all for every in-sync replica. The page cache does not survive a \
    power loss; fsync and O_DIRECT (mode direct-dsync) wait for the device. Half load is half of \
    what the slowest mode carried when the rates were chosen, and is the same for all modes. Ratios \
    are taken within each round. A p99 needs 1,000 batches in a round; n/a means that the budget \
    was too small for that.";

pub(super) fn section(survey: &Survey) -> Section {
    let latency = |mode: &str, (part, acks): Load, percentile: &str| {
        let cell = find(survey, part, |it| it.durability == mode && it.acks == acks);
        rounds(cell, |repeat| percentile_ms(&repeat.acknowledged, percentile))
    };
    let ratio = |mode: &str, load: Load| {
        paired(&latency(mode, load, "p50"), &latency(MODES[0], load, "p50"), |a, b| a / b)
    };
    let answer = |(name, part): (&str, Part)| {
        let clause = |mode: &&str| {
            let ratio = Estimate::of(&ratio(mode, (part, "all")))?;
            Some(format!("{} with {}", quantity(&ratio, "x"), mode_label(mode)))
        };
        let clauses: Vec<String> = MODES[1..].iter().filter_map(clause).collect();
        (!clauses.is_empty())
            .then(|| format!("{name} load: acks=all latency is {}.", clauses.join(", ")))
    };
    let plan = &survey.record.plan;
    let (light, half) = (rate_text(plan.light_rate()), rate_text(plan.half_rate()));
    let title = format!("Median latency in ms at light load ({light}) and at half load ({half})");
    Section {
        question: "What do fsync and O_DIRECT cost against the page cache?",
        answers: [("Light", Part::Light), ("Half", Part::Half)]
            .into_iter()
            .filter_map(answer)
            .collect(),
        tables: vec![
            table("p50_ms", &title, &MODES, |mode, load| latency(mode, load, "p50")),
            table("p50_ratio", "The same as a multiple of the page cache's", &MODES[1..], ratio),
            table("p99_ms", "99th percentile in ms", &MODES, |mode, load| {
                latency(mode, load, "p99")
            }),
        ],
        method: METHOD.to_owned(),
    }
}

fn table(
    id: &'static str,
    title: &str,
    modes: &[&str],
    of: impl Fn(&str, Load) -> Rounds,
) -> Table {
    let row = |mode: &&str| Row {
        label: mode_label(mode).to_owned(),
        entries: COLUMNS.map(|(_, load)| Entry::of(&of(mode, load))).into(),
    };
    let columns = COLUMNS.map(|(name, _)| name).into();
    Table { id, title: title.to_owned(), columns, rows: modes.iter().map(row).collect() }
}
