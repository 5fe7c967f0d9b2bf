//! A verdict has one limit, whether it is read in the summary, the report, the HTML or the JSON.

use std::path::Path;

use serde_json::Value;

use super::{details_of, printed_summary, unwrapped};
use crate::analysis::report::document;
use crate::studies::shared::judge::limits::in_words;
use crate::studies::shared::questions::capacity::megabytes;
use crate::studies::shared::questions::{answer, mode_label};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::Summary;
use crate::studies::shared::{page, terminal_summary};

/// Returns the words of an HTML page without its tags, quotes and entities.
pub(super) fn words_of_html(html: &str) -> String {
    let texts = html.split('<').map(|piece| piece.split_once('>').map_or(piece, |(_, text)| text));
    let text = texts.collect::<Vec<_>>().join(" ");
    let mut pieces = text.split('&');
    let first = pieces.next().unwrap_or_default();
    let rest = pieces.map(|piece| piece.split_once(';').map_or(piece, |(_, text)| text));
    without_quotes(&[first].into_iter().chain(rest).collect::<String>())
}

pub(super) fn without_quotes(text: &str) -> String {
    unwrapped(&text.replace(['\'', '"', '&', '<', '>'], ""))
}

/// Returns the entry of `mode` in the column "limited by" of the stored verdict's table.
fn limited_by_in_table<'a>(summary: &'a Value, mode: &str) -> &'a Value {
    let table = &summary["sections"][0]["tables"][0];
    assert_eq!(table["columns"][2], "limited by");
    let rows = table["rows"].as_array().unwrap();
    &rows.iter().find(|row| row["label"] == mode_label(mode)).unwrap()["entries"][2]
}

/// Returns the entry of `mode` in the column "limited by" of an HTML report.
fn limited_by_in_html(html: &str, mode: &str) -> String {
    let table = html.split_once(">limited by<").unwrap().1.split_once("</table>").unwrap().0;
    let label = format!(">{}<", mode_label(mode));
    let row = table.split("<tr").find(|row| row.contains(&label)).unwrap();
    // The column is the last, except in the table of an earlier release.
    let following = usize::from(table.contains("while a replica is rebuilt"));
    words_of_html(&format!("<td{}", row.rsplit("<td").nth(following).unwrap()))
}

/// Checks that all outputs of a verdict or a search name the same limit, and returns its name if
/// there is one. `html` is rendered only in that case.
fn check(survey: &Survey, summary: &Summary, html: impl FnOnce() -> String) -> Option<String> {
    let mode = *summary.verdict.as_ref()?.deciding_modes().first()?;
    let explanation = match &survey.record.capacity {
        Some(capacity) => capacity.limiting_trial()?.explanation.as_ref()?,
        None => mode.explanation.as_ref()?,
    };
    let text = without_quotes(&terminal_summary::render(survey, summary));
    let Some(name) = &explanation.limit else {
        assert!(survey.record.capacity.is_some() || !text.contains(" Limit "), "{text}");
        return None;
    };
    let mut label = in_words(name);
    label.extend(explanation.second_limit.iter().map(|name| format!(" and {}", in_words(name))));

    let json = serde_json::to_value(summary).unwrap();
    let modes = json["verdict"]["modes"].as_array().unwrap();
    let stored = modes.iter().find(|stored| stored["durability"] == mode.durability).unwrap();
    assert_eq!(stored["limited_by"], label, "{text}");
    assert_eq!(*limited_by_in_table(&json, &mode.durability), label, "{text}");
    if survey.record.capacity.is_some() && explanation.named_limit().is_some() {
        assert!(summary.conclusion.ends_with(&format!(": {label}.")), "{}", summary.conclusion);
    }

    let mut sentence = without_quotes(explanation.limit_words.as_ref().unwrap());
    // A search gives the load after the limit's name.
    if let Some(trial) = survey.record.capacity.as_ref().and_then(|found| found.limiting_trial()) {
        let name_end = sentence.find(". ").unwrap_or(sentence.len());
        sentence.insert_str(name_end, &format!(" (at {} MB/s)", megabytes(trial.bytes_per_s)));
    }
    let (details, html) = (terminal_summary::details(survey, summary), html());
    assert_eq!(limited_by_in_html(&html, &mode.durability), label, "{text}");
    // A terminal may wrap this entry of the verdict's table.
    let is_table = |block: &&str| block.contains(" limited by ") || block.contains(" limited by\n");
    let table = details.split("\n\n").find(is_table).unwrap();
    assert!(label.split(' ').all(|word| table.contains(word)), "{label}\n{table}");
    let report = format!("{text} {}", without_quotes(&details));
    assert!(text.contains(&sentence), "{sentence}\n{text}");
    for output in [report, words_of_html(&html)] {
        assert!(output.contains(&sentence), "{sentence}\n{output}");
        assert!(explanation.named_limit().is_none() || !output.contains(" Symptom "), "{output}");
    }
    Some(name.clone())
}

/// Checks a simulated survey. There are thousands, so the HTML lacks the charts and full reports.
pub(super) fn assert_one_limit(survey: &Survey, summary: &Summary) {
    check(survey, summary, || {
        let mut blocks = terminal_summary::answer(survey, summary);
        blocks.push(terminal_summary::particulars::section(survey, summary));
        blocks.extend(terminal_summary::sections(summary));
        document::page("", &blocks)
    });
}

#[test]
fn every_stored_verdict_has_one_limit() {
    let mut limits = Vec::new();
    for folder in super::releases::folders() {
        let survey = Survey::load(&folder).unwrap();
        let summary = answer(&survey);
        limits.extend(check(&survey, &summary, || page::render(&survey, &summary)));
    }
    assert!(limits.iter().any(|name| name == "other_processes"), "{limits:?}");
}

#[test]
fn slow_syncs_behind_other_processes_are_not_reported_as_the_disks() {
    let folder = Path::new("fixtures/releases/656da782/verdicts/survey/stored");
    let details = details_of(&Survey::load(folder).unwrap());
    assert!(details.contains("below 0.51 other processes"), "{details}");
    assert!(!details.contains("disk latency"), "{details}");
}

#[test]
fn a_round_at_maximum_throughput_has_the_limit_of_the_summary() {
    let mut survey = super::peak("fsync");
    let result = &mut survey.results[0];
    result.environment = serde_json::json!({"cpu": {"allowed_count": 2}}).into();
    let nodes = serde_json::json!([
        {"name": "broker-1", "process": {"measured_cpus": 0.6}},
        {"name": "driver", "process": {"measured_cpus": 0.2}},
    ]);
    for repeat in &mut result.cells[0].repeats {
        repeat.nodes = serde_json::from_value(nodes.clone()).unwrap();
        repeat.contamination = serde_json::json!({"other_cpu_percent": 60});
    }
    let text = unwrapped(&printed_summary(&survey));
    assert!(text.contains("Limit other processes (at the maximum of fsync). "), "{text}");
    assert!(text.contains("They used 60 % of the CPUs, and the brokers had to"), "{text}");
    assert!(details_of(&survey).contains(") 1.0 other processes"));
}
