//! Renders a comparison report and the regression gate's judgement as text. Each metric stays on
//! one line, so that logs can be searched.

use crate::analysis::report::document::{self, Block, Table, UNLIMITED};
use crate::analysis::report::numbers;
use crate::analysis::report::words::escape_controls;

use super::blocks::Endpoint;
use super::gate::{Decision, Judged, Judgement};
use super::percent;
use super::report::{CellReport, Report, Side};
use super::row::{Metric, Row};
use super::summary::{self, Change, Detail, Doubt};
use super::verdict::Verdict;

/// The percentiles that get a column in the table. `--json` prints all percentiles.
const COLUMNS: [&str; 3] = ["p50", "p99", "p99.9"];

/// Renders the whole comparison. Each line ends with `\n`.
pub fn report(report: &Report) -> String {
    document::text(&[heading(report), table(report), legend(report)], UNLIMITED)
}

fn heading(report: &Report) -> Block {
    let side = |label: &str, side: &Side| {
        let runs = match side.run_ids.len() {
            1 => String::new(),
            count => format!(", {count} runs"),
        };
        let (name, started, version) = (&side.workload, &side.started_at, &side.version);
        let mut line = format!("{label} {name}, {started}{runs}, ackmark {version}");
        line.extend(side.kafka_version.iter().map(|version| format!(", Kafka {version}")));
        Block::Paragraph(one_line(line))
    };
    let allowed = Block::Warnings(
        report.allowed.iter().map(|obstacle| one_line(format!("allowed, {obstacle}"))).collect(),
    );
    Block::group(vec![side("base", &report.base), side("new ", &report.new), allowed])
}

fn table(report: &Report) -> Block {
    let mut table = Table::new(&["new / base", "latency"]);
    for name in COLUMNS {
        table = table.words(&[&format!("{name}  (95 %)")]);
    }
    for cell in &report.cells {
        for row in Endpoint::ALL.into_iter().filter_map(|of| latency_row(cell, of)) {
            table.push(row);
        }
        if let Some(rate) = cell.rows.iter().find(|row| row.metric == Metric::Rate) {
            table.push([cell.name.clone(), "records/s".to_owned(), shown(rate)]);
        }
    }
    table.into()
}

fn latency_row(cell: &CellReport, of: Endpoint) -> Option<Vec<String>> {
    let label = match of {
        Endpoint::Acknowledged => "ack",
        Endpoint::Committed => "commit",
        Endpoint::Consumed => "consume",
        Endpoint::Paused => "pause",
    };
    let find = |name: &str| {
        let is_it = |row: &&Row| {
            matches!(row.metric, Metric::Latency(endpoint, percentile)
                if endpoint == of && percentile.name == name)
                && row.name == row.metric.name()
        };
        cell.rows.iter().find(is_it)
    };
    find(COLUMNS[0])?;
    let figures = COLUMNS.map(|name| find(name).map_or(String::new(), shown));
    Some([cell.name.clone(), label.to_owned()].into_iter().chain(figures).collect())
}

/// Formats a row's ratio, confidence interval and verdict, such as `1.07 (0.98-1.15) noisy`.
fn shown(row: &Row) -> String {
    let Some(ratio) = row.ratio else { return "n/a".to_owned() };
    match row.ratio_low.zip(row.ratio_high).filter(|_| row.estimate.is_some()) {
        Some(_) if row.is_too_wide() => format!("{ratio:.2} (too few) {}", row.verdict.name()),
        Some((low, high)) => {
            format!("{ratio:.2} ({}-{}) {}", bound(low), bound(high), row.verdict.name())
        }
        None => format!("{ratio:.2} (?)"),
    }
}

/// Formats a bound of a confidence interval. Bounds below 0.01 are shown as `0`, and those from 100
/// as `>100`.
fn bound(value: f64) -> String {
    match value {
        0.0..0.01 => "0".to_owned(),
        0.01..100.0 => format!("{value:.2}"),
        _ => ">100".to_owned(),
    }
}

fn legend(report: &Report) -> Block {
    let percent = percent::limit(report.same_within);
    let blocks = if report.paired { "rounds" } else { "repeats" };
    let mut lines = vec![format!(
        "Brackets: 95 % confidence interval of the ratio, from the variation between {blocks}.\n\
         better, WORSE: the whole interval is beyond {percent} %. same: it is within {percent} %. \
         noisy: neither.\n(?), (too few), n/a: too few samples or {blocks} for an interval."
    )];
    for (side, cells) in [("base", &report.only_in_base), ("new", &report.only_in_new)] {
        if !cells.is_empty() {
            lines.push(format!("only in {side}: {}", cells.join("; ")));
        }
    }
    for cell in &report.cells {
        let is_shown = |row: &&Row| {
            row.metric == Metric::Rate || COLUMNS.iter().any(|name| row.name.ends_with(name))
        };
        let is_wide = |row: &&Row| row.estimate.is_some() && row.is_too_wide();
        for Row { name, reason, .. } in cell.rows.iter().filter(is_shown).filter(is_wide) {
            lines.extend(reason.iter().map(|why| format!("{}: {name}:\n  {why}", cell.name)));
        }
        let doubt = cell.rows.iter().find_map(Row::doubt);
        lines.extend(doubt.map(|doubt| format!("{}: {doubt}", cell.name)));
    }
    for (label, verdict) in [("worse", Verdict::Worse), ("better", Verdict::Better)] {
        lines.extend(changes(report, verdict).iter().map(|line| format!("{label}: {line}")));
    }
    Block::group(lines.into_iter().map(Block::Paragraph).collect())
}

fn changes(report: &Report, verdict: Verdict) -> Vec<String> {
    let rows = report.cells.iter().flat_map(|cell| cell.rows.iter().map(move |row| (cell, row)));
    rows.filter(|(_, row)| row.verdict == verdict)
        .map(|(cell, row)| {
            format!("{}: {} {}", cell.name, row.name, change(row, report.same_within))
        })
        .collect()
}

/// Formats a row's values, their change and its confidence interval, such as `66.4 us -> 76.1 us,
/// +15 % (+11 to +19 %)`, precisely enough to compare them with `limit`.
fn change(row: &Row, limit: f64) -> String {
    let value = |value: Option<f64>| match value {
        None => "n/a".to_owned(),
        Some(value) => numbers::rate_or_latency(value, row.bigger_is_better),
    };
    let percent = |ratio: f64| percent::change(ratio, limit);
    let mut text = format!("{} -> {}", value(row.base), value(row.new));
    if let Some(ratio) = row.ratio {
        text.push_str(&format!(", {} %", percent(ratio)));
    }
    if let Some((low, high)) = row.ratio_low.zip(row.ratio_high).filter(|_| row.estimate.is_some())
        && !row.is_too_wide()
    {
        text.push_str(&format!(" ({} to {} %)", percent(low), percent(high)));
    }
    text
}

/// Renders the judgement with a line for each metric that `detail` selects. The result comes first,
/// and the line that scripts read comes last.
pub(crate) fn judgement(judgement: &Judgement, detail: Detail) -> String {
    let Judgement { figures, floors, report, .. } = judgement;
    // The cells that only the baseline has come last, and have no row.
    let mut rows = report.cells.iter().flat_map(|cell| &cell.rows);
    let metrics: Vec<(&Judged, Option<&Row>)> =
        figures.iter().map(|judged| (judged, rows.next())).collect();
    let lines = |has_failed: bool| {
        let selected = metrics
            .iter()
            .filter(move |(judged, _)| (judged.decision == Decision::Regression) == has_failed);
        selected.map(|(judged, row)| figure(judged, row.map(|row| change(row, judged.limit))))
    };
    let mut text = summary::headline(figures.iter(), "the baseline");
    text.extend(lines(true));
    text.extend(floors.map(|floors| format!("{floors}\n")));
    text.push_str(&document::text(&[heading(report)], UNLIMITED));
    let undecided = metrics.iter().filter_map(|(judged, row)| doubt(judged, *row));
    text.extend(summary::undecided(undecided, detail));
    if detail == Detail::EveryMetric {
        text.extend(lines(false));
    }
    for cell in &report.only_in_new {
        text.push_str(&format!("{:<12} {}: not in the baseline\n", "new", one_line(cell.clone())));
    }
    text + &outcome(figures.iter().map(|judged| judged.decision))
}

/// Returns why a metric is undecided, if it is, and how it changed.
fn doubt(judged: &Judged, row: Option<&Row>) -> Option<(Doubt, Option<Change>)> {
    let doubt = match judged.decision {
        Decision::Pass | Decision::Regression => return None,
        Decision::NotJudged => Doubt::NotJudged,
        Decision::Inconclusive => Doubt::Noise,
    };
    let change = row.and_then(|row| {
        Some(Change { ratio: row.ratio?, is_rate: row.bigger_is_better, limit: judged.limit })
    });
    Some((doubt, change))
}

/// Renders the line with the decision on one metric, followed by a line with the reason if there is
/// one.
pub(crate) fn figure(judged: &Judged, change: Option<String>) -> String {
    let Judged { cell, figure, limit, decision, reason } = judged;
    let label = match decision {
        Decision::Pass => "pass",
        Decision::Regression => "REGRESSION",
        Decision::Inconclusive => "inconclusive",
        Decision::NotJudged => "not judged",
    };
    let change = change.map(|change| format!(" {change}, limit {} %", percent::limit(*limit)));
    let reason = reason.as_ref().map(|reason| format!("             {reason}\n"));
    let [change, reason] = [change, reason].map(Option::unwrap_or_default);
    let metric = one_line(format!("{cell}: {figure}"));
    format!("{label:<12} {metric}{change}\n{reason}")
}

/// Escapes the control characters in `text`, which contains names from a result file.
fn one_line(mut text: String) -> String {
    escape_controls(&mut text);
    text
}

/// Renders the regression gate's last line, which scripts read, from the decisions on all metrics.
pub(crate) fn outcome(figures: impl Iterator<Item = Decision> + Clone) -> String {
    let count = figures.clone().count();
    let passed = figures.clone().filter(|figure| *figure == Decision::Pass).count();
    match Decision::overall(figures) {
        Decision::Pass => "gate: PASS\n".to_owned(),
        Decision::Regression => "gate: REGRESSION\n".to_owned(),
        Decision::Inconclusive => format!(
            "gate: INCONCLUSIVE for {} of {count} figures; {passed} passed, no regression found\n",
            count - passed
        ),
        Decision::NotJudged => "gate: NOTHING could be judged\n".to_owned(),
    }
}
