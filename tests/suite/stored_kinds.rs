//! Every kind of stored result, given to `report`, `compare`, `gate` and `trend`.

use std::fs;

use crate::client::ackmark;

/// The path of a stored result, and the words with which a message names its kind.
type Kind = (&'static str, &'static str);

const RUN: Kind = ("fixtures/results/v2/paced.json", "is the result of a workload");
const SURVEY: Kind = ("fixtures/releases/4a7a1b85/verdicts/survey/stored", "is a survey");
const SHARE: Kind =
    ("fixtures/releases/4a7a1b85/own-topic-share-0/survey/stored", "is one share of a load");
const ISR_COST: Kind =
    ("fixtures/releases/4a7a1b85/isr-costs/isr-cost/stored", "is a result of isr-cost");
const KINDS: [Kind; 4] = [RUN, SURVEY, SHARE, ISR_COST];

/// The exit statuses of an answer: done, a failed verdict and an inconclusive one.
const ANSWERED: [i32; 3] = [0, 1, 5];

#[track_caller]
fn assert_answered(arguments: &[&str]) {
    let output = ackmark(arguments);
    let is_answer = output.status.code().is_some_and(|status| ANSWERED.contains(&status));
    assert!(is_answer && !output.stdout.is_empty(), "{arguments:?}: {output:?}");
}

#[track_caller]
fn assert_refused(arguments: &[&str], named: &[&str]) {
    let output = ackmark(arguments);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {output:?}");
    assert!(named.iter().all(|words| said.contains(words)), "{arguments:?}: {said}");
}

#[test]
fn each_command_answers_for_one_result_of_any_kind() {
    for (path, _) in KINDS {
        let folder = tempfile::tempdir().unwrap();
        let history = format!("--history={}", folder.path().display());
        assert_answered(&["report", path]);
        assert_answered(&["gate", path, &history, "--commit=c", "--allow=debug-build"]);
        assert_answered(&["trend", path, &history, "--commit=c", "--allow=debug-build"]);
    }
}

#[test]
fn an_export_names_the_kind_that_it_does_not_take() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().display();
    for flag in ["--bars".to_owned(), format!("--hgrm={folder}"), format!("--omb={folder}")] {
        assert!(ackmark(&["report", RUN.0, &flag]).status.success(), "{flag}");
        for (path, kind) in [SURVEY, SHARE, ISR_COST] {
            assert_refused(&["report", path, &flag], &[path, kind]);
        }
    }
}

#[test]
fn two_results_get_an_answer_or_a_message_that_names_their_kinds() {
    for (base, new) in KINDS.into_iter().flat_map(|base| KINDS.map(|new| (base, new))) {
        let report = ["report", base.0, new.0];
        match (base, new) {
            (RUN, RUN) | (SHARE, SHARE) => assert_answered(&report),
            (SHARE, other) | (other, SHARE) | (RUN, other) | (other, _) => {
                assert_refused(&report, &[other.0, other.1]);
            }
        }
        let compare = ["compare", base.0, new.0, "--allow=debug-build"];
        match base == new || matches!((base, new), (SURVEY, SHARE) | (SHARE, SURVEY)) {
            true => assert_answered(&compare),
            false => assert_refused(&compare, &[base.0, base.1, new.0, new.1]),
        }
        let gate = ["gate", "--baseline", base.0, new.0, "--allow=debug-build"];
        match base == new {
            // The stored share has no metric that can be judged.
            true if base == SHARE => {
                let output = ackmark(&gate);
                let printed = String::from_utf8_lossy(&output.stdout);
                assert_eq!(output.status.code(), Some(3), "{output:?}");
                assert!(printed.contains("NOTHING could be judged"), "{printed}");
            }
            true => assert_answered(&gate),
            false => assert_refused(&gate, &[base.1, new.1]),
        }
    }
}

#[test]
fn a_file_with_a_record_s_name_is_a_damaged_record_unless_it_holds_a_result() {
    let folder = tempfile::tempdir().unwrap();
    for (name, problem) in
        [("survey.json", "not a survey"), ("isr-cost.json", "not a result of isr-cost")]
    {
        let file = folder.path().join(name).display().to_string();
        fs::write(&file, "{}").unwrap();
        assert_refused(&["report", &file], &[&file, problem]);
        fs::copy(RUN.0, &file).unwrap();
        assert_answered(&["report", &file]);
    }
}

#[test]
fn a_record_under_another_name_is_compared_with_a_stored_one() {
    let folder = tempfile::tempdir().unwrap();
    let copy = folder.path().join("baseline.json").display().to_string();
    fs::copy(format!("{}/isr-cost.json", ISR_COST.0), &copy).unwrap();
    assert_answered(&["compare", &copy, ISR_COST.0]);

    // The record names its results by relative paths, which do not lead from the copy to them.
    let text = fs::read(format!("{}/survey.json", SURVEY.0)).unwrap();
    let mut record: serde_json::Value = serde_json::from_slice(&text).unwrap();
    let original = fs::canonicalize(SURVEY.0).unwrap();
    for name in record["results"].as_array_mut().unwrap() {
        *name = original.join(name.as_str().unwrap()).display().to_string().into();
    }
    fs::write(&copy, record.to_string()).unwrap();
    assert_answered(&["compare", SURVEY.0, &copy]);
}
