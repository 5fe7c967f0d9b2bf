//! Puts all of a survey's findings into the tables that `survey.json` stores, the reports show and
//! `ackmark compare` pairs.

use super::findings::{Aspect, Bounded, Findings};
use super::steady::PARTS;
use super::summary::{megabytes, quantity, signed};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::questions::drive;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Column, Entry, Metric, Row, Section, Table, number};

pub(crate) fn sections(survey: &Survey, findings: &Findings) -> Vec<Section> {
    let section = |question: &str, answers: Vec<String>, mut tables: Vec<Table>| {
        tables.retain(|table| !table.is_empty());
        Section { question: question.into(), answers, tables, method: String::new() }
    };
    let speeds =
        drive::speeds(&survey.record).map(|words| format!("Without brokers, the disk {words}."));
    let doubt = findings.steady.as_ref().and_then(|steady| steady.doubt.as_ref());
    let doubt = doubt.map(|reasons| format!("The long run was not steady: {reasons}."));
    let answers = speeds.into_iter().chain(drive::slowdown(&survey.record)).chain(doubt).collect();
    vec![
        section("How does the latency rise with the load?", Vec::new(), vec![latency(findings)]),
        section(
            "What is the maximum throughput?",
            answers,
            vec![maxima(findings), steady(findings)],
        ),
        section("How do the sides differ?", Vec::new(), vec![differences(findings)]),
    ]
}

fn table(id: &str, title: &str, columns: Vec<Column>, rows: impl Iterator<Item = Row>) -> Table {
    Table { id: id.into(), title: title.into(), columns, rows: rows.collect(), is_main: true }
}

fn entry(findings: &Findings, amount: Option<Bounded>) -> Entry {
    amount.map(|amount| Figure::from(amount.estimate(findings.experiment.rounds))).into()
}

fn latency(findings: &Findings) -> Table {
    let rows = findings.curves.iter().flat_map(|curve| {
        curve.points.iter().map(move |point| {
            let (side, load) = (findings.label(curve.side), megabytes(point.rate_bytes_per_s));
            let entries = [
                entry(findings, Some(point.p50_ms)),
                entry(findings, point.p99_ms),
                Entry::Text(number(point.measured_s)),
            ];
            Row::new(format!("{side}, acks={}, {load}", curve.acks), entries)
        })
    });
    let mut columns = vec![Column::of("p50", Metric::P50), Column::of("p99", Metric::P99)];
    columns.extend(Column::plain(&["measured, s"]));
    table("latency_by_load_ms", "Latency, ms", columns, rows)
}

fn maxima(findings: &Findings) -> Table {
    let rows = findings.experiment.sides.iter().enumerate().map(|(index, side)| {
        let held_s = side.maxima.iter().map(|held| held.seconds).reduce(|a, b| a + b);
        let bottleneck = findings.bottlenecks.iter().find(|own| own.side == index);
        let entries = [
            entry(findings, findings.maximum(index).map(|own| own.map(|bytes| bytes / 1e6))),
            held_s.map(|seconds| number(seconds / side.maxima.len() as f64)).into(),
            bottleneck.map(|own| own.decision.label.to_owned()).into(),
        ];
        Row::new(side.label(), entries)
    });
    let mut columns = vec![Column::of("MB/s", Metric::Throughput)];
    columns.extend(Column::plain(&["held in each round, s", "limited by"]));
    table("maximum_by_side", "Maximum throughput of acks=all", columns, rows)
}

fn steady(findings: &Findings) -> Table {
    let rows = findings.steady.iter().map(|steady| {
        let entries = [
            Entry::Figure(steady.megabytes_per_s.estimate(PARTS).into()),
            Entry::Text(steady.seconds.to_string()),
            Entry::Text(number(steady.gigabytes)),
        ];
        Row::new(&steady.label, entries)
    });
    let mut columns = vec![Column::of("MB/s", Metric::Throughput)];
    columns.extend(Column::plain(&["after s", "after GB"]));
    table("steady_state", "The second half of the long run", columns, rows)
}

fn differences(findings: &Findings) -> Table {
    let rows = findings.differences.iter().map(|own| {
        let sides =
            format!("{} against {}", findings.label(own.side), findings.label(own.side - 1));
        let (what, amount) = match own.aspect {
            Aspect::AddedP50 { acks, rate_bytes_per_s } => (
                format!("p50 of acks={acks} at {}", megabytes(rate_bytes_per_s)),
                quantity(own.amount, number, " ms"),
            ),
            Aspect::Maximum => ("maximum".to_owned(), quantity(own.amount, signed, " %")),
        };
        Row::new(format!("{sides}: {what}"), [Entry::Text(amount)])
    });
    let columns = Column::plain(&["added, with its 95 % interval"]);
    Table { is_main: false, ..table("differences", "Differences, round by round", columns, rows) }
}
