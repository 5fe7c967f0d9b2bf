//! What `report` and `compare` show of the surveys that releases have stored.

use std::collections::BTreeSet;
use std::process::Command;

const SURVEY: &str = "fixtures/releases/2afb42f6/surveys/survey/stored";
const OTHER_SURVEY: &str = "fixtures/releases/656da782/surveys/survey/stored";

fn output(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_ackmark")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_tables_of_each_workload_are_printed_only_with_details() {
    let [findings, details] =
        [&["report", SURVEY][..], &["report", SURVEY, "--details"]].map(output);
    let (answer, hint) = findings.trim_end().rsplit_once('\n').unwrap();
    assert!(hint.contains("--details") && details.starts_with(answer), "{findings}");
    assert!(!findings.contains("\nsurvey-half: ") && details.contains("\nsurvey-half: "));
    assert!(findings.lines().count() < 200, "{findings}");
}

#[test]
fn a_comparison_begins_with_its_conclusion_and_names_both_surveys() {
    let text = output(&["compare", SURVEY, OTHER_SURVEY]);
    let json: serde_json::Value =
        serde_json::from_str(&output(&["compare", SURVEY, OTHER_SURVEY, "--json"])).unwrap();
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let conclusion = json["conclusion"].as_str().unwrap();
    let opening = format!("{conclusion} base: {SURVEY}, a survey of /var/tmp/");
    assert!(words.starts_with(&opening), "{text}");
    assert!(words.contains(&format!("new: {OTHER_SURVEY}, a survey of /srv/data/")), "{text}");
    assert_eq!(words.matches(conclusion).count(), 1, "{text}");
}

/// Asserts that the HTML report of `survey` has charts above its full reports, and none twice.
pub fn assert_distinct_charts(survey: &str) {
    let page = output(&["report", survey, "--html", "-"]);
    let (findings, _) = page.split_once("<h2>Full reports").unwrap();
    let charts = findings.split("<svg viewBox").skip(1);
    let charts: Vec<&str> = charts.map(|rest| rest.split_once("</svg>").unwrap().0).collect();
    assert!(!charts.is_empty(), "{survey}");
    assert_eq!(charts.iter().collect::<BTreeSet<_>>().len(), charts.len(), "{survey}");
}

#[test]
fn no_chart_is_shown_twice() {
    for kind in ["verdicts", "capacities"] {
        assert_distinct_charts(&format!("fixtures/releases/2afb42f6/{kind}/survey/stored"));
    }
}
