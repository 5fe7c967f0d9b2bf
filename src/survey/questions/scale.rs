//! What changes with distance, many partitions under both log layouts, and throughput over a long run.

use super::durability::{Percentile, Series};
use super::{Rounds, distance, drift, find, is_marked, rate_text};
use crate::results::schema::Interval;
use crate::survey::estimate::Estimate;
use crate::survey::plan::REPLICAS;
use crate::survey::schedule::LARGE_BUDGET;
use crate::survey::slices::Slice;
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, number, quantity};
use crate::survey::workloads::{MANY_PARTITIONS, Part};

const QUESTION: &str = "What changes with distance, with many partitions, and in steady state?";
const METHOD: &str = "With segments, each partition syncs its own file, as in Kafka. With a \
    journal, one sync covers all partitions of a shard. The long run goes flat out, with retention, \
    until throughput is steady by SNIA's criterion or its share of the budget is spent. It runs \
    once: its range comes from the last five tenths of that run.";

pub(super) fn section(survey: &Survey) -> Section {
    let mut section = long_runs(survey);
    if let Some((sentence, table)) = distance::answer(survey) {
        section.answers.insert(0, sentence);
        section.tables.insert(0, table);
        section.method = format!("{} {}", distance::METHOD, section.method);
    }
    section
}

fn long_runs(survey: &Survey) -> Section {
    let plan = &survey.record.plan;
    let steady = steady(survey).map(|it| it.sentences());
    if steady.is_none() && survey.cells(Part::Partitions).is_empty() {
        let minutes = LARGE_BUDGET.as_secs() / 60;
        let answer = format!(
            "Partitions and steady state need --budget {minutes}m, or --only partitions,steady."
        );
        return Section { question: QUESTION, answers: vec![answer], ..Section::default() };
    }
    let drift = drift::of(survey);
    let entry = |partitions: u32, (layout, percentile): (&str, Percentile)| {
        let cell = find(survey, Part::Partitions, |it| {
            it.partitions == partitions && it.log_layout == layout
        });
        Series::new(&Slice::all(cell), is_marked(cell)).entry(percentile).widened(drift)
    };
    let figures: [(&str, Percentile); 4] = [
        ("segments", Series::p50),
        ("journal", Series::p50),
        ("segments", Series::p99),
        ("journal", Series::p99),
    ];
    let row = |partitions: u32| Row {
        label: format!("{partitions} partitions"),
        entries: figures.map(|figure| entry(partitions, figure)).into(),
    };
    let table = Table {
        id: "partitions_ms",
        title: format!(
            "Latency in ms with fsync and acks=all at {}, from slices, whose p99 misses rare stalls",
            rate_text(survey, Part::Partitions)
        ),
        columns: vec!["segments, median", "journal, median", "segments, p99", "journal, p99"],
        rows: [plan.partitions(), MANY_PARTITIONS].map(row).into(),
        is_main: true,
    };
    let answers = steady.unwrap_or_else(|| vec!["Steady state was not measured.".to_owned()]);
    Section { question: QUESTION, answers, tables: vec![table], method: METHOD.to_owned() }
}

/// The end of the long run.
pub(in crate::survey) struct Steady {
    seconds: u64,
    gigabytes: String,
    megabytes_per_s: Estimate,
    /// Why it is still a burst, if it is.
    doubt: Option<String>,
}

impl Steady {
    fn sentences(&self) -> Vec<String> {
        let Steady { seconds, gigabytes, megabytes_per_s, doubt } = self;
        let rate = quantity(megabytes_per_s, " MB/s");
        vec![
            format!("After {seconds} s flat out and {gigabytes} GB, fsync carries {rate}."),
            doubt.as_ref().map_or("That is a steady state.".to_owned(), |why| {
                format!("That is still a burst: {why}.")
            }),
        ]
    }

    pub(in crate::survey) fn short(&self) -> String {
        let (rate, _) = Entry::from(Some(self.megabytes_per_s)).texts();
        let state = if self.doubt.is_some() { "not yet steady" } else { "steady" };
        format!(
            "fsync carries {rate} MB/s after {} s and {} GB: {state}",
            self.seconds, self.gigabytes
        )
    }
}

pub(in crate::survey) fn steady(survey: &Survey) -> Option<Steady> {
    let cell = survey.cells(Part::Steady).first()?;
    let repeat = cell.repeats.first()?;
    let seconds = repeat.measured_s as u64;
    let tenth = (seconds / 10).max(1);
    let rate = |back: u64| {
        let from = seconds.checked_sub(back * tenth)?;
        let within = |it: &&Interval| (from..from + tenth).contains(&it.second);
        let records: f64 = repeat.intervals.iter().filter(within).map(|it| it.records as f64).sum();
        Some(survey.record.megabytes(records / tenth as f64))
    };
    let megabytes_per_s = Estimate::of(&(1..=5).map(rate).collect::<Rounds>())?;
    let state = cell.steady_state.as_ref()?;
    let doubt = (state.state != "steady").then(|| state.reasons.join("; "));
    let seconds = seconds + cell.warmup_s().unwrap_or(0.0) as u64;
    let written = cell.storage.as_ref().and_then(|it| it.counts.get("payload_bytes")).copied();
    let written = written.unwrap_or(cell.counts.acknowledged_value_bytes * u64::from(REPLICAS));
    Some(Steady { seconds, gigabytes: number(written as f64 / 1e9), megabytes_per_s, doubt })
}
