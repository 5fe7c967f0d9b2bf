//! Tests how a history treats a new revision of the method, and a change of only some cells.

use std::path::Path;

use super::gate::judged;
use super::mismatch::{allowing, described, move_to_machine, set};
use super::series_of;
use crate::analysis::compare::comparable::Kind;
use crate::analysis::compare::gate::Decision::{NotJudged, Regression};
use crate::analysis::compare::summary::Detail;
use crate::analysis::history::entry::{Entry, EntryCell};
use crate::analysis::history::gate::Outcome;
use crate::analysis::results::folder;
use crate::analysis::results::revision::{Method, Revision};

const WINDOW: &str = "load.in_flight_max";

/// What a CI job makes of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Job {
    Passes,
    Fails,
    StartsBaseline,
    AwaitsAcceptance,
}
use Job::{AwaitsAcceptance, Fails, Passes, StartsBaseline};

/// Judges `run` as the next run of `history`, and records it.
fn job(history: &mut Vec<Entry>, run: Entry) -> Job {
    let Entry { run_id, started_at, commit, .. } = described(history.len(), 0.0);
    let run = Entry { run_id, started_at, commit, ..run };
    let judgement = judged(history, &run);
    history.push(judgement.noted_in(run));
    match judgement.decision {
        Outcome::Judged(Regression) => Fails,
        Outcome::Judged(_) => Passes,
        Outcome::NotCompared if judgement.has_lost_baseline() => AwaitsAcceptance,
        Outcome::NotCompared | Outcome::Accepted => StartsBaseline,
    }
}

/// Returns a run of `drive` in revision `number`, with `window` requests in flight.
fn drive(number: u32, window: &str, p50_us: f64) -> Entry {
    let mut run = described(0, p50_us);
    run.revision = Some(Revision { method: Method::Drive, number });
    run.build_digest = Some(format!("{number} {window} {p50_us}"));
    set(&mut run, WINDOW, window);
    run
}

fn history_of(run: &Entry) -> Vec<Entry> {
    let mut history = Vec::new();
    for _ in 0..10 {
        job(&mut history, run.clone());
    }
    history
}

#[test]
fn a_new_revision_starts_a_baseline_against_which_the_next_run_fails() {
    for window in ["256", "5"] {
        let history = &mut history_of(&drive(5, "256", 100.0));
        let first = drive(6, window, 800.0);
        let text = judged(history, &first).text(Detail::FailedMetrics);
        assert!(text.contains("was drive revision 5 and is drive revision 6\n"), "{text}");
        assert!(text.contains("starts a new baseline.\ngate: NOT COMPARED"), "{text}");
        assert_eq!(allowing(history, &first, &Kind::ALL).decision, Outcome::NotCompared);
        assert_eq!(job(history, first), StartsBaseline);
        assert_eq!(job(history, drive(6, window, 2_400.0)), Fails);
        assert_eq!(job(history, drive(6, window, 810.0)), Passes);
    }
}

#[test]
fn an_upgrade_without_a_revision_excuses_nothing() {
    assert_eq!(job(&mut history_of(&drive(6, "5", 100.0)), drive(6, "5", 150.0)), Fails);
}

#[test]
fn a_key_that_an_upgrade_removed_is_not_the_users_change() {
    for (key, expected) in [
        ("cluster.journal_bytes", StartsBaseline),
        ("part.large.cluster.journal_directory", StartsBaseline),
        ("cluster.session_timeout", AwaitsAcceptance),
    ] {
        let mut earlier = drive(6, "5", 100.0);
        set(&mut earlier, key, "1");
        let upgraded = drive(6, "5", 101.0);
        assert_eq!(job(&mut history_of(&earlier), upgraded), expected, "{key}");
    }
}

#[test]
fn the_users_change_awaits_acceptance_during_and_after_an_upgrade() {
    let mut lingering = drive(6, "5", 100.0);
    set(&mut lingering, "load.linger", "5ms");
    for (run, difference) in [
        (lingering, "revision 6; load.linger was 0s and is 5ms"),
        (drive(6, "100", 100.0), "revision 6; load.in_flight_max was 256 and is 100"),
    ] {
        let history = &mut history_of(&drive(5, "256", 100.0));
        assert!(judged(history, &run).warning().unwrap().ends_with(difference));
        assert_eq!([(); 2].map(|()| job(history, run.clone())), [AwaitsAcceptance; 2]);
        assert_eq!(job(history, Entry { accepted: true, ..run.clone() }), StartsBaseline);
        assert_eq!(job(history, run), Passes);
    }
    let verdict = |number, duration| {
        let mut run = described(0, 100.0);
        run.revision = Some(Revision { method: Method::Verdict, number });
        set(&mut run, "load.duration", duration);
        run
    };
    let history = &mut history_of(&verdict(5, "30s"));
    assert_eq!(job(history, verdict(6, "40s")), StartsBaseline);
    assert_eq!(job(history, verdict(6, "50s")), AwaitsAcceptance);
}

#[test]
fn each_job_that_shares_a_history_gets_its_new_baseline() {
    let jobs = |number, window| {
        ["1ms", "2ms"].map(|linger| {
            let mut run = drive(number, window, 100.0);
            set(&mut run, "load.linger", linger);
            run
        })
    };
    let history = &mut Vec::new();
    for run in jobs(5, "256") {
        job(history, Entry { accepted: true, ..run });
    }
    assert_eq!(jobs(6, "5").map(|run| job(history, run)), [StartsBaseline; 2]);
}

#[test]
fn the_trend_has_one_series_with_a_break_although_a_default_changed() {
    let mut runs = history_of(&drive(5, "256", 100.0));
    for _ in 0..10 {
        job(&mut runs, drive(6, "5", 300.0));
    }
    let trends = series_of(&runs);
    assert_eq!(trends.len(), series_of(&runs[..10]).len());
    let p50 = &trends[0];
    assert_eq!((p50.points.len(), p50.method_changes.len()), (20, 1));
    assert!(p50.method_changes[0].at == 10 && p50.is_steady() && p50.setting_changes.is_empty());
}

/// The settings of a default verdict in revisions 5 and 6.
const VERDICT_DEFAULTS: [(&str, &str, &str); 8] = [
    ("matrix.partitions", "[3]", "[24]"),
    ("matrix.idempotent", "[false]", "[true]"),
    ("load.partitioner", "round-robin", "key-random"),
    ("load.producers", "0", "16"),
    ("load.batch_bytes", "524288", "16384"),
    ("load.in_flight_max", "256", "5"),
    ("load.linger", "1ms", "5ms"),
    ("load.retry", "never", "until-acknowledged"),
];

fn default_verdict(number: u32, p50_us: f64) -> Entry {
    let mut run = described(0, p50_us);
    run.revision = Some(Revision { method: Method::Verdict, number });
    for (key, before, after) in VERDICT_DEFAULTS {
        set(&mut run, key, if number < 6 { before } else { after });
    }
    run
}

#[test]
fn a_verdicts_new_defaults_start_a_baseline_and_the_users_own_values_do_not() {
    let history = &mut history_of(&default_verdict(5, 100.0));
    for (key, value) in
        [("matrix.partitions", "[12]"), ("load.linger", "20ms"), ("load.batch_bytes", "65536")]
    {
        let mut changed = default_verdict(6, 800.0);
        set(&mut changed, key, value);
        assert_eq!(job(&mut history.clone(), changed), AwaitsAcceptance, "{key}");
    }
    assert_eq!(job(history, default_verdict(6, 800.0)), StartsBaseline);
    assert_eq!(job(history, default_verdict(6, 800.0)), Passes);
}

/// Returns a survey in revision `number`, with a cell of `workload` for each of `rates`.
fn survey_of(number: u32, workload: &str, rates: &[u32], p50_us: f64) -> Entry {
    let mut run = described(0, p50_us);
    run.revision = Some(Revision { method: Method::Survey, number });
    let cell = |rate: &u32| EntryCell {
        name: format!("{workload}: acks=all fsync {rate}/s"),
        settings: format!("{workload} {rate}"),
        ..run.cells[0].clone()
    };
    run.cells = rates.iter().map(cell).collect();
    run
}

const STEPS: &str = "survey-fsync-steps";

#[test]
fn a_survey_with_new_workloads_starts_a_baseline_only_after_the_upgrade() {
    let history = &mut history_of(&survey_of(4, "survey-light", &[200], 100.0));
    assert_eq!(job(history, survey_of(5, STEPS, &[488], 800.0)), StartsBaseline);
    assert_eq!(job(history, survey_of(5, STEPS, &[488], 800.0)), Passes);
    assert_eq!(job(history, survey_of(5, "survey-direct-steps", &[488], 800.0)), AwaitsAcceptance);
}

#[test]
fn a_survey_is_judged_at_the_rates_that_it_shares_and_misses_only_a_whole_side() {
    let mut history = history_of(&survey_of(5, STEPS, &[488, 977], 100.0));
    let later = |p50_us| survey_of(5, STEPS, &[488, 2_441], p50_us);
    let unjudged = |history: &[Entry]| -> Vec<String> {
        let rows = judged(history, &later(100.0)).figures.into_iter().map(|row| row.judged);
        rows.filter(|row| row.decision == NotJudged).map(|row| row.cell).collect()
    };
    assert_eq!(unjudged(&history), [""; 0]);
    assert_eq!(job(&mut history.clone(), later(100.0)), Passes);
    assert_eq!(job(&mut history.clone(), later(300.0)), Fails);
    let other_side = survey_of(5, "survey-direct-steps", &[488], 100.0).cells;
    history.last_mut().unwrap().cells.extend(other_side);
    assert_eq!(unjudged(&history), ["survey-direct-steps: acks=all fsync 488/s"]);
}

#[test]
fn a_linger_scope_is_a_setting() {
    let with_scope = |scope: &str| {
        let mut run = described(0, 100.0);
        run.workload_settings.insert("load.linger_scope".to_owned(), scope.to_owned());
        run
    };
    let history = &mut history_of(&with_scope("broker"));
    assert_eq!(job(history, with_scope("partition")), AwaitsAcceptance);
    assert_eq!(job(history, with_scope("broker")), Passes);
}

/// Returns a run with a main part and the part `large`, whose p50s are `p50s_us`.
fn with_part(batch_bytes: Option<&str>, p50s_us: [f64; 2]) -> Entry {
    let [mut run, mut part] = p50s_us.map(|p50_us| described(0, p50_us));
    let settings = format!("large {batch_bytes:?}");
    run.cells.push(EntryCell { name: "large".to_owned(), settings, ..part.cells.remove(0) });
    run.workload_settings.insert("part.large.matrix.record_bytes".to_owned(), "8192".to_owned());
    let batch = batch_bytes.map(|bytes| ("part.large.load.batch_bytes".to_owned(), bytes.into()));
    run.workload_settings.extend(batch);
    run
}

#[test]
fn a_changed_part_awaits_acceptance_and_the_others_are_still_judged() {
    for build in [None, Some("later".to_owned())] {
        let history = &mut history_of(&with_part(None, [100.0; 2]));
        let changed = |main_us| Entry {
            build_digest: build.clone(),
            ..with_part(Some("32768"), [main_us, 300.0])
        };
        let warning = judged(history, &changed(100.0)).warning().unwrap();
        assert!(warning.ends_with("large.load.batch_bytes was not set and is 32768"), "{warning}");
        let allowed = allowing(history, &changed(100.0), &[Kind::Workload]);
        assert_eq!(allowed.decision, Outcome::Judged(Regression));
        let nights = [100.0, 100.0, 300.0, 100.0].map(|main_us| job(history, changed(main_us)));
        assert_eq!(nights, [AwaitsAcceptance, AwaitsAcceptance, Fails, AwaitsAcceptance]);
        assert_eq!(job(history, with_part(None, [100.0; 2])), Passes);
        assert_eq!(job(history, Entry { accepted: true, ..changed(100.0) }), StartsBaseline);
        assert_eq!(job(history, changed(100.0)), Passes);
    }
}

#[test]
fn a_part_may_be_added_or_left_out_and_a_survey_may_choose_other_rates() {
    let (whole, main) = (with_part(None, [100.0; 2]), described(0, 100.0));
    assert_eq!(job(&mut history_of(&whole), main.clone()), Passes);
    assert_eq!(job(&mut history_of(&main), whole), Passes);
    let revision = Some(Method::Survey.current());
    let survey = |rate| Entry { revision, ..with_part(rate, [100.0; 2]) };
    assert_eq!(job(&mut history_of(&survey(None)), survey(Some("1"))), Passes);
}

#[test]
fn a_job_without_the_part_hides_no_change_and_a_new_machine_is_none() {
    let history = &mut history_of(&with_part(None, [100.0; 2]));
    job(history, described(0, 100.0));
    let other = with_part(Some("32768"), [100.0; 2]);
    assert_eq!(job(history, other.clone()), AwaitsAcceptance);
    job(history, Entry { accepted: true, ..other.clone() });
    let moved = [with_part(None, [100.0; 2]), other].map(|mut run| {
        move_to_machine(&mut run, "B");
        job(history, run)
    });
    assert_eq!(moved, [StartsBaseline, Passes]);
}

#[test]
fn a_stored_result_and_its_stored_line_have_the_same_revision() {
    let mut releases = 0;
    for release in std::fs::read_dir("fixtures/releases").unwrap() {
        let release = release.unwrap().path();
        if release.is_dir() {
            let result = folder::load(&release.join("result.json.gz")).unwrap();
            let lines = crate::analysis::history::file::load(&release.join("release.jsonl"));
            assert_eq!(lines.unwrap().entries[0].revision(), result.revision, "{release:?}");
            let is_early = ["1722c1f", "e2c5aed", "ce0d03a"].iter().any(|it| release.ends_with(it));
            let number = if is_early { 1 } else { 2 };
            assert_eq!(result.revision, Revision { method: Method::Run, number }, "{release:?}");
            releases += 1;
        }
    }
    assert!(releases >= 11, "{releases}");
}

#[test]
fn stored_studies_get_the_revision_of_their_own_method() {
    for (path, method, number) in [
        ("surveys/survey-light", Method::Survey, 2),
        ("verdicts/survey-need", Method::Verdict, 3),
        ("kafka-verdicts/survey-kafka", Method::Verdict, 3),
        ("cluster-verdicts/survey-cluster", Method::Drive, 4),
        ("isr-costs/isr-cost-healthy-page-cache", Method::IsrCost, 1),
    ] {
        let mut runs = Path::new("fixtures/releases/b564ec2e").join(path).read_dir().unwrap();
        let result = folder::load(&runs.next().unwrap().unwrap().path()).unwrap();
        assert_eq!(result.revision, Revision { method, number }, "{path}");
    }
}

#[test]
fn stored_marks_give_the_revision_of_a_line_without_the_workloads_keys() {
    for (workload, cell, marks, method, number) in [
        ("isr-cost", "long outage", "segments, zero-fill", Method::IsrCost, 1),
        (
            "isr-cost",
            "long outage",
            "segments, Kafka's fetch limits and append linger",
            Method::IsrCost,
            2,
        ),
        ("capacity", "survey-need: capacity", "search, Java's defaults", Method::Verdict, 5),
        (
            "survey",
            "survey-cluster: acks=all",
            "independent producers: 6, client java",
            Method::Drive,
            3,
        ),
        ("ci", "acks=all fsync", "the preset's journal, linger per broker", Method::Run, 2),
    ] {
        let mut line =
            Entry { revision: None, workload: workload.to_owned(), ..super::entry(0, 1.0) };
        (line.cells[0].name, line.cells[0].marks) = (cell.to_owned(), Some(marks.to_owned()));
        assert_eq!(line.revision(), Revision { method, number }, "{marks}");
    }
}
