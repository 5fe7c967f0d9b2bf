//! A value that the report marks as uncertain is uncertain in the summary too.

use std::fs;
use std::path::Path;

use super::{details_of, unwrapped};
use crate::analysis::report::document;
use crate::studies::shared::questions::{answer, mode_label, rate_text};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Entry, Summary, number};
use crate::studies::shared::terminal_summary;
use crate::studies::shared::workloads::{KEYED_PARTITIONS, Part};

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

/// Returns the entries of the summary's table, each with its `acks` setting, the label of its row and
/// its durability mode.
fn summary_entries(printed: &str) -> Vec<[&str; 4]> {
    fn split(line: &str) -> Vec<&str> {
        line.split("  ").map(str::trim).filter(|entry| !entry.is_empty()).collect()
    }
    let lines: Vec<&str> = printed.lines().collect();
    let is_first = |line: &&str| line.starts_with("acks=") && line.contains("  ");
    let Some(first) = lines.iter().position(is_first) else { return Vec::new() };
    let modes = split(lines[first - 1]);
    let mut acks = "";
    let mut all = Vec::new();
    for line in lines[first..].iter().take_while(|line| is_first(line) || line.starts_with(' ')) {
        let mut entries = split(line);
        if is_first(line) {
            acks = entries.remove(0);
        }
        let label = entries.remove(0);
        assert_eq!(entries.len(), modes.len(), "{label}\n{printed}");
        all.extend(modes.iter().zip(entries).map(|(mode, entry)| [acks, label, *mode, entry]));
    }
    all
}

/// Asserts that each bare number in the `printed` summary's table is the report's value for the same
/// metric and mode, and that the report does not doubt it. Returns the number of those values that
/// the report doubts.
fn assert_same_table(survey: &Survey, summary: &Summary, printed: &str) -> usize {
    let reported = ["latency_ms", "throughput", "further_throughput"].map(|id| values(summary, id));
    let light = format!(" at {},", rate_text(survey, Part::Light));
    let mut is_keyed = false;
    let mut doubted = 0;
    for [acks, label, mode, entry] in summary_entries(printed) {
        is_keyed |= label.ends_with(&format!(" {KEYED_PARTITIONS} partitions"));
        let load = if label.contains(&light) { "light" } else { "half" };
        let (row, column) = match (&label[..3], is_keyed) {
            ("max", false) => (mode.to_owned(), "MB/s".to_owned()),
            ("max", true) => (mode.to_owned(), "keyed".to_owned()),
            ("tun", false) => (mode.to_owned(), "preset=fast".to_owned()),
            ("tun", true) => (mode.to_owned(), "keyed, preset=fast".to_owned()),
            (percentile, _) => (format!("{mode}, {acks}"), format!("{load}, {percentile}")),
        };
        let mut all = reported.iter().flatten();
        let value = all.find(|value| value.row == row && value.column == column);
        let is_sure = value.is_some_and(|value| value.number == entry && !value.is_doubted);
        assert!(is_sure || entry.parse::<f64>().is_err(), "{row}: {column}\n{printed}");
        doubted += usize::from(value.is_some_and(|value| value.is_doubted));
    }
    doubted
}

/// Asserts that the report's sentences on the outage and on the preset `fast` keep the doubts of
/// their tables, and returns how many doubted values it checked.
fn assert_same_sentences(survey: &Survey, summary: &Summary) -> usize {
    let mut waits = values(summary, "events_ms");
    waits.retain(|value| {
        value.row == "both, page cache, KIP-966" && value.column.starts_with("acks=")
    });
    let presets = values(summary, "preset");
    if waits.is_empty() && presets.is_empty() {
        return 0;
    }
    let details = unwrapped(&terminal_summary::details(survey, summary));
    let mut doubted = 0;
    // The sentences begin with the writes, and are left out if those were not timed.
    if summary.verdict.is_none() && waits.iter().any(|value| value.column == "acks=all writes") {
        for Value { column, number, is_doubted, .. } in waits {
            let is_stated = |qualifier: &str| {
                details.contains(&format!("{column} waited {qualifier}{number} ms"))
            };
            let is_qualified = is_stated("roughly ") || is_stated("over ");
            assert_eq!(
                [is_stated(""), is_qualified],
                [!is_doubted, is_doubted],
                "{column}\n{details}"
            );
            doubted += usize::from(is_doubted);
        }
    }

    // The report states the p50s of the two presets only as their ratio, which must have their doubts.
    if let (Some(default), Some(fast)) =
        (summary.findings.presets.default, summary.findings.presets.fast)
    {
        let ratio = fast.over(default);
        let rate = rate_text(survey, Part::Preset);
        let sentence =
            format!("fsync's p50 at {rate} is {} that of the defaults", ratio.quantity("x"));
        assert!(details.contains(&unwrapped(&sentence)), "{sentence}\n{details}");
        for value in presets.iter().filter(|value| value.column != "ratio" && value.is_doubted) {
            assert!(ratio.is_uncertain(), "{}\n{details}", value.column);
            doubted += 1;
        }
    }
    doubted
}

/// Asserts that the summary states no value bare that the report doubts, and returns how many
/// doubted values it checked.
pub(super) fn assert_same_doubts(survey: &Survey, summary: &Summary) -> usize {
    let printed = document::text(&terminal_summary::answer(survey, summary), 200);
    let text = unwrapped(&printed);
    let latencies = values(summary, "latency_ms");
    let mut checked = assert_same_table(survey, summary, &printed);
    checked += assert_same_sentences(survey, summary);

    let deciding =
        summary.verdict.as_ref().and_then(|verdict| verdict.deciding_modes().first().copied());
    let deciding = deciding.map(|mode| mode_label(&mode.durability));
    for (id, row, column, lead) in [
        ("throughput", Some("fsync"), "MB/s", "fsync's maximum,"),
        ("verdict", deciding, "p99, ms", "; p99"),
        ("verdict", deciding, "p99, ms", ", p99"),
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
    let costs = headline.into_iter().flat_map(|costs| costs.split(" and "));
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
