//! A value that the report marks as uncertain is uncertain in the summary too.

use std::fs;
use std::path::Path;

use super::{details_of, unwrapped};
use crate::analysis::report::document;
use crate::studies::shared::questions::{answer, mode_label};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Entry, Summary, number};
use crate::studies::shared::terminal_summary;
use crate::studies::shared::workloads::Part;

/// A value of the report, in the form in which the summary would state it without any doubt.
struct Value {
    row: String,
    column: &'static str,
    number: String,
    is_doubted: bool,
}

/// Returns the values of the report's table `id`. The doubt is read from the text that the report
/// prints.
fn values(summary: &Summary, id: &str) -> Vec<Value> {
    let tables = summary.sections.iter().flat_map(|section| &section.tables);
    let mut values = Vec::new();
    for table in tables.filter(|table| table.id == id) {
        for row in &table.rows {
            for (column, entry) in table.columns.iter().zip(&row.entries) {
                let Entry::Figure(figure) = entry else { continue };
                let (text, range) = entry.texts();
                values.push(Value {
                    row: row.label.clone(),
                    column: column.heading,
                    number: number(figure.value()),
                    is_doubted: (text + &range).contains(['?', '~', '+', '*']),
                });
            }
        }
    }
    values
}

/// Returns the rows of the summary's table, each with its durability mode, its `acks` setting and
/// its entries.
fn summary_rows(printed: &str) -> Vec<(&str, &str, Vec<&str>)> {
    let lines = printed.lines().skip_while(|line| !line.starts_with("acks="));
    let mut acks = "";
    let mut rows = Vec::new();
    for line in lines.take_while(|line| line.starts_with("acks=") || line.starts_with(' ')) {
        let mut entries: Vec<&str> = line.split("  ").map(str::trim).collect();
        entries.retain(|entry| !entry.is_empty());
        if line.starts_with("acks=") {
            acks = entries.remove(0);
        }
        rows.push((entries.remove(0), acks, entries));
    }
    rows
}

/// Asserts that each bare number in the `printed` summary's table is the report's value for the same
/// row and column, and that the report does not doubt it. Returns the number of doubted values in
/// those rows of the report.
fn assert_same_table(
    survey: &Survey,
    printed: &str,
    latencies: &[Value],
    maxima: &[Value],
) -> usize {
    let mut rows = Vec::new();
    for (mode, acks, entries) in summary_rows(printed) {
        let label = format!("{mode}, {acks}");
        let of_row = latencies.iter().filter(|value| value.row == label);
        let maximum = maxima.iter().filter(|value| value.row == mode && value.column == "MB/s");
        let own: Vec<&Value> = of_row.chain(maximum.filter(|_| acks == "acks=all")).collect();
        rows.push((label, entries, own));
    }
    let reported: Vec<&Value> = rows.iter().flat_map(|(_, _, own)| own.iter().copied()).collect();
    // The summary has the p99 of only one load, and no empty columns.
    let tail = if survey.cells(Part::Half).is_empty() { "light, p99" } else { "half, p99" };
    let mut columns = vec!["light, p50", "light, p99", "half, p50", "half, p99", "MB/s"];
    columns.retain(|column| *column == tail || !column.ends_with("p99"));
    columns.retain(|column| reported.iter().any(|value| value.column == *column));
    for (label, entries, own) in &rows {
        assert_eq!(entries.len(), columns.len(), "{label}: {columns:?}\n{printed}");
        for (entry, column) in entries.iter().zip(&columns) {
            let value = own.iter().find(|value| value.column == *column);
            let is_sure = value.is_some_and(|value| value.number == *entry && !value.is_doubted);
            assert!(is_sure || entry.parse::<f64>().is_err(), "{label}: {column}\n{printed}");
        }
    }
    reported.iter().filter(|value| value.is_doubted).count()
}

/// Asserts that the summary states no value bare that the report doubts, and returns how many
/// doubted values it checked.
pub(super) fn assert_same_doubts(survey: &Survey, summary: &Summary) -> usize {
    let printed = document::text(&terminal_summary::answer(survey, summary), 200);
    let text = unwrapped(&printed);
    let [latencies, maxima] = ["latency_ms", "throughput"].map(|id| values(summary, id));
    let mut checked = assert_same_table(survey, &printed, &latencies, &maxima);

    let deciding =
        summary.verdict.as_ref().and_then(|verdict| verdict.deciding_modes().first().copied());
    let deciding = deciding.map(|mode| mode_label(&mode.durability));
    for (id, row, column, lead) in [
        ("throughput", Some("fsync"), "MB/s", "fsync's maximum,"),
        ("verdict", deciding, "p99, ms", "; p99"),
        ("verdict", deciding, "p99, ms", ", p99"),
        ("events_ms", Some("both, page cache, KIP-966"), "acks=all writes", "writes waited"),
        ("events_ms", Some("both, page cache, KIP-966"), "acks=1 reads", "reads waited"),
        ("preset", Some("fsync"), "fast, ms", " was"),
        ("preset", Some("fsync"), "default, ms", "instead of"),
    ] {
        for value in values(summary, id) {
            if Some(value.row.as_str()) == row && value.column == column && value.is_doubted {
                assert!(!text.contains(&format!("{lead} {} ", value.number)), "{id}\n{printed}");
                checked += 1;
            }
        }
    }

    let shares = ["evidence_percent", "machine_cpu_percent"].map(|id| values(summary, id));
    let doubts_cpus = shares.iter().flatten().any(|value| {
        value.row == "fsync" && value.column.starts_with("all CPUs") && value.is_doubted
    });
    let cpus = printed.lines().find(|line| line.starts_with("CPUs "));
    if let Some(cpus) = cpus.filter(|_| doubts_cpus && summary.verdict.is_none()) {
        assert!(cpus.contains("roughly"), "{printed}");
        checked += 1;
    }

    let is_doubted = |mode: &str, column: &str| {
        let row = format!("{mode}, acks=all");
        latencies.iter().any(|value| value.row == row && value.column == column && value.is_doubted)
    };
    let headline =
        text.strip_prefix("fsync adds ").and_then(|rest| rest.split(" to the p50").next());
    let costs = headline.into_iter().flat_map(|costs| costs.split("MB/s and "));
    let columns = ["light, p50", "half, p50"].into_iter().filter(|column| {
        latencies.iter().any(|value| value.row == "fsync, acks=all" && value.column == *column)
    });
    for (cost, column) in costs.zip(columns) {
        let is_bare = cost.starts_with(|first: char| first.is_ascii_digit());
        let has_doubt = is_doubted("fsync", column) || is_doubted("page cache", column);
        assert!(!(is_bare && has_doubt), "{column}\n{printed}");
    }
    checked
}

#[test]
fn no_stored_survey_is_surer_in_its_summary_than_in_its_report() {
    let children = |folder: &Path| {
        let entries = fs::read_dir(folder).into_iter().flatten();
        entries.map(|entry| entry.unwrap().path()).collect::<Vec<_>>()
    };
    let releases = children(Path::new("fixtures/releases"));
    let folders = releases.iter().flat_map(|release| children(release));
    let (mut checked, mut unranged_speeds) = (0, 0);
    for folder in folders.map(|folder| folder.join("survey/stored")).filter(|path| path.exists()) {
        let survey = Survey::load(&folder).unwrap();
        let summary = answer(&survey);
        checked += assert_same_doubts(&survey, &summary);

        let details = details_of(&survey);
        let speed = details.split_once("Its unsynced speed, for each: ").map(|(_, rest)| rest);
        if speed.is_some_and(|rest| rest.split(' ').nth(2) == Some("(?).")) {
            let text = unwrapped(&terminal_summary::render(&survey, &summary));
            let mut speeds = text.split(" of its ").skip(1);
            assert!(
                speeds.all(|rest| !rest.starts_with(|first: char| first.is_ascii_digit())),
                "{text}"
            );
            unranged_speeds += 1;
        }
    }
    assert!(checked > 50 && unranged_speeds > 0, "{checked} {unranged_speeds}");
}
