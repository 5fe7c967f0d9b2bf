//! Reports the effect of network distance, of many partitions under both log layouts, and of a long
//! run on throughput.

use super::{distance, rate_text};
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::scale::{Partitions, Steady};
use crate::studies::shared::schedule::LARGE_BUDGET;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Column, Metric, Row, Section, Table, number};
use crate::studies::shared::workloads::Part;

const QUESTION: &str = "What changes with distance, with many partitions, and in steady state?";
const METHOD: &str = "With segments, each partition syncs its own file, as in Kafka. With a journal, one sync \
     covers all partitions of a shard. The long run writes at maximum throughput, with \
     retention, until throughput is steady by SNIA's criterion or its part of the budget is \
     spent. It runs once, and its range comes from the five tenths that make up its second half.";

pub(super) fn section(survey: &Survey, findings: &Findings) -> Section {
    let mut section = long_runs(survey, findings);
    if let Some((sentence, table)) = distance::answer(findings) {
        section.answers.insert(0, sentence);
        section.tables.insert(0, table);
        section.method = format!("{} {}", distance::METHOD, section.method);
    }
    section
}

fn long_runs(survey: &Survey, findings: &Findings) -> Section {
    let steady = findings.steady.as_ref().map(sentences);
    if steady.is_none() && survey.cells(Part::Partitions).is_empty() {
        let minutes = LARGE_BUDGET.as_secs() / 60;
        let answer = format!(
            "Partitions and steady state need --budget {minutes}m, or --only partitions,steady."
        );
        return Section { question: QUESTION, answers: vec![answer], ..Section::default() };
    }
    let row = |Partitions { count, segments, journal }: &Partitions| {
        Row::new(
            format!("{count} partitions"),
            [segments.p50, journal.p50, segments.p99, journal.p99],
        )
    };
    let columns = [
        ("segments, median", Metric::P50),
        ("journal, median", Metric::P50),
        ("segments, p99", Metric::P99),
        ("journal, p99", Metric::P99),
    ];
    let table = Table {
        id: "partitions_ms",
        title: format!(
            "Latency in ms with fsync and acks=all at {}, from slices, whose p99 misses rare stalls",
            rate_text(survey, Part::Partitions)
        ),
        columns: columns
            .map(|(heading, metric)| Column::of(heading, metric, Part::Partitions))
            .into(),
        rows: findings.partitions.iter().map(row).collect(),
        is_main: true,
    };
    let answers = steady.unwrap_or_else(|| vec!["Steady state was not measured.".to_owned()]);
    Section { question: QUESTION, answers, tables: vec![table], method: METHOD.to_owned() }
}

fn sentences(Steady { seconds, gigabytes, megabytes_per_s, doubt }: &Steady) -> Vec<String> {
    let gigabytes = number(*gigabytes);
    let rate = megabytes_per_s.quantity(" MB/s");
    vec![
        format!(
            "After {seconds} s at maximum throughput and {gigabytes} GB, fsync sustains {rate}."
        ),
        doubt.as_ref().map_or("That is a steady state.".to_owned(), |why| {
            format!("That is not yet a steady state: {why}.")
        }),
    ]
}
