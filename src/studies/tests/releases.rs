//! Tests that a survey which an earlier release stored still gives the same values and the same
//! verdict.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::details_of;
use super::one_limit::{without_quotes, words_of_html};
use crate::studies::shared::page;
use crate::studies::shared::questions::answer;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;

/// Returns the folder of every survey, verdict and capacity search that a release stored.
pub(super) fn folders() -> Vec<PathBuf> {
    let children = |folder: &Path| {
        let entries = fs::read_dir(folder).into_iter().flatten();
        entries.map(|entry| entry.unwrap().path()).collect::<Vec<_>>()
    };
    let releases = children(Path::new("fixtures/releases"));
    let all = releases.iter().flat_map(|release| children(release));
    all.map(|folder| folder.join("survey/stored")).filter(|path| path.exists()).collect()
}

/// Returns the summary that `release` stored, and the one made now from the same files.
fn summaries(release: &str, name: &str) -> (Value, Value) {
    let folder = Path::new("fixtures/releases").join(release).join(name).join("survey/stored");
    let stored = fs::read(folder.join("survey.json")).unwrap();
    let mut stored: Value = serde_json::from_slice(&stored).unwrap();
    let survey = Survey::load(&folder).unwrap();
    assert_eq!(survey.results.len(), list(&stored["results"]).len());
    (stored["summary"].take(), serde_json::to_value(answer(&survey)).unwrap())
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

/// Returns every measured value, keyed by table id, row and column.
fn figures(summary: &Value) -> BTreeMap<String, f64> {
    let mut figures = BTreeMap::new();
    for table in list(&summary["sections"]).iter().flat_map(|section| list(&section["tables"])) {
        for row in list(&table["rows"]) {
            for (column, entry) in list(&table["columns"]).iter().zip(list(&row["entries"])) {
                let name = format!("{} {} {column}", table["id"], row["label"]);
                figures.extend(entry["median"].as_f64().map(|figure| (name, figure)));
            }
        }
    }
    figures
}

fn assert_same_figures(then: &Value, now: &Value, count: usize) {
    let then = figures(then);
    let now = figures(now);
    assert_eq!(then.len(), count);
    let differs = |(name, stored): &(&String, &f64)| {
        now.get(*name).is_none_or(|figure| (figure - *stored).abs() > 1e-9 * stored.abs())
    };
    let describe =
        |(name, stored): (&String, _)| format!("{name}: {stored}, now {:?}", now.get(name));
    let changed: Vec<_> = then.iter().filter(differs).map(describe).collect();
    assert!(changed.is_empty(), "{}", changed.join("\n"));
}

/// Returns whether `text` has `value` as a word, with or without a mark after it.
fn shows(text: &str, value: &str) -> bool {
    text.split(' ').any(|word| word.trim_end_matches(['?', '~', '+', '*']) == value)
}

#[test]
fn every_value_of_a_releases_tables_is_in_todays_reports() {
    let mut checked = 0;
    for folder in folders() {
        let stored = fs::read(folder.join("survey.json")).unwrap();
        let stored: Value = serde_json::from_slice(&stored).unwrap();
        let survey = Survey::load(&folder).unwrap();
        let (details, page) = (details_of(&survey), page::render(&survey, &answer(&survey)));
        let rows = page.split("<tr").skip(1).filter_map(|rest| rest.split("</tr>").next());
        let rows: Vec<_> = rows.map(|row| words_of_html(&format!("<tr{row}"))).collect();
        let sections = list(&stored["summary"]["sections"]).iter();
        let tables = sections.flat_map(|section| list(&section["tables"]));
        for row in tables.flat_map(|table| list(&table["rows"])) {
            let medians = list(&row["entries"]).iter().filter_map(|entry| entry["median"].as_f64());
            let values: Vec<_> = medians.map(number).collect();
            let has_values = |text: &String| values.iter().all(|value| shows(text, value));
            let label = without_quotes(row["label"].as_str().unwrap());
            let is_on_page = rows.iter().any(|own| own.starts_with(&label) && has_values(own));
            let context = format!("{}: {label}: {values:?}", folder.display());
            assert!(values.is_empty() || (is_on_page && has_values(&details)), "{context}");
            checked += values.len();
        }
    }
    assert!(checked > 800, "{checked}");
}

#[test]
fn a_released_survey_keeps_every_figure() {
    for (release, count) in [("be93aa37", 102), ("5c88aec4", 91), ("f01d27b8", 94)] {
        let (then, now) = summaries(release, "surveys");
        assert_same_figures(&then, &now, count);
    }
}

#[test]
fn a_released_verdict_keeps_its_outcomes_and_figures() {
    for (release, count) in [("be93aa37", 20), ("5c88aec4", 1)] {
        let (then, now) = summaries(release, "verdicts");
        assert_same_figures(&then, &now, count);
        assert_same_outcomes(&then["verdict"], &now["verdict"]);
    }
}

#[test]
fn verdicts_that_were_stored_without_the_write_backs_counters_keep_their_outcomes() {
    for (name, count) in [("verdicts", 1), ("kafka-verdicts", 1), ("cluster-verdicts", 0)] {
        let (then, now) = summaries("e33e8d28", name);
        assert_same_figures(&then, &now, count);
        assert_same_outcomes(&then["verdict"], &now["verdict"]);
    }
}

#[test]
fn verdicts_with_independent_producers_and_capacities_keep_their_outcomes() {
    for (name, count) in [
        ("verdicts", 1),
        ("producer-verdicts", 1),
        ("kafka-verdicts", 2),
        ("cluster-verdicts", 0),
        ("capacities", 1),
    ] {
        let (then, now) = summaries("f01d27b8", name);
        assert_same_figures(&then, &now, count);
        assert_same_outcomes(&then["verdict"], &now["verdict"]);
        assert_eq!(then["conclusion"], now["conclusion"]);
    }
}

#[test]
fn shares_and_the_verdicts_of_their_release_keep_their_outcomes() {
    for (name, count) in [
        ("own-topic-share-0", 0),
        ("own-topic-share-1", 0),
        ("existing-topic-share-0", 0),
        ("existing-topic-share-1", 0),
        ("verdicts", 1),
        ("producer-verdicts", 1),
        ("kafka-verdicts", 2),
        ("cluster-verdicts", 0),
        ("capacities", 1),
    ] {
        for release in ["2afb42f6", "4a7a1b85", "b564ec2e", "27354fc8"] {
            let (then, now) = summaries(release, name);
            // Whether a run had enough samples for a p99 differs between the recordings.
            let count = match (release, name) {
                ("b564ec2e", "cluster-verdicts") | ("27354fc8", "kafka-verdicts") => 1,
                _ => count,
            };
            assert_same_figures(&then, &now, count);
            assert_same_outcomes(&then["verdict"], &now["verdict"]);
        }
    }
}

/// Asserts that `now` has every field of `then` with the same value. Objects may have gained
/// fields.
fn assert_fields_kept(then: &Value, now: &Value, path: &str) {
    let Some(fields) = then.as_object() else { return assert_eq!(now, then, "{path}") };
    for (key, value) in fields {
        let path = format!("{path}.{key}");
        assert_fields_kept(value, now.get(key).expect(&path), &path);
    }
}

fn assert_same_outcomes(then: &Value, now: &Value) {
    assert_fields_kept(&then["need"], &now["need"], "need");
    assert_eq!(now["outcome"].as_str().unwrap(), then["outcome"]);
    for mode in list(&then["modes"]) {
        let same =
            list(&now["modes"]).iter().find(|other| other["durability"] == mode["durability"]);
        assert_eq!(same.unwrap()["outcome"], mode["outcome"], "{}", mode["durability"]);
    }
}

#[test]
fn released_tables_keep_their_width_and_a_comparison_its_conditions() {
    let (then, now) = summaries("5c88aec4", "surveys");
    let tables = |summary| list(summary).iter().flat_map(|section| list(&section["tables"]));
    for table in tables(&then["sections"]) {
        let same = tables(&now["sections"]).find(|own| own["id"] == table["id"]).unwrap();
        assert_eq!(same["columns"], table["columns"], "{}", table["id"]);
    }
    let survey =
        Survey::load(Path::new("fixtures/releases/5c88aec4/surveys/survey/stored")).unwrap();
    let both =
        serde_json::to_value(crate::studies::shared::compare::compare(&survey, &survey, 0.05))
            .unwrap();
    assert!(list(&both["conditions"]).iter().any(|condition| condition["name"] == "one sync"));
}
