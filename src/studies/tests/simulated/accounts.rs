//! Tests that a load holds only if all its records are accounted for, and that a survey writes no
//! more than it announced.

use super::examples::case;
use super::model::World;
use crate::analysis::results::schema::RunResult;
use crate::studies::shared::need::Outcome::{self, Fails, Holds, Inconclusive};
use crate::studies::shared::system::System::Ackmark;
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::tests::{assert_golden, unwrapped};

/// Returns the outcome and the summary of a verdict on a light load, after applying `change` to its
/// result.
fn changed(mode: &str, change: impl Fn(&mut RunResult)) -> (Outcome, String) {
    let case = case(World::default(), Ackmark, mode, 5.0, None).with("--budget 30s");
    let mut survey = case.without_search().run().unwrap().survey;
    survey.results.iter_mut().for_each(change);
    let summary = questions::answer(&survey);
    let printed = unwrapped(&terminal_summary::render(&survey, &summary));
    crate::studies::tests::one_limit::assert_one_limit(&survey, &summary);
    (summary.verdict.unwrap().outcome, printed)
}

#[test]
fn one_missing_record_keeps_a_load_from_holding_and_a_retry_does_not() {
    for (field, expected, words) in [
        ("resent_batches", Holds, "kept up"),
        ("failed_records", Fails, "1 failed with an error"),
        ("unanswered_records", Fails, "1 got no response"),
        ("unsent_records", Inconclusive, "1 could not be sent"),
        ("acknowledged_records", Fails, "1 reached no consumer"),
    ] {
        let (outcome, printed) = changed("fsync", |result| {
            let counts = &mut result.cells[0].repeats[0].counts;
            let mut stored = serde_json::to_value(*counts).unwrap();
            stored[field] = (stored[field].as_u64().unwrap() + 1).into();
            *counts = serde_json::from_value(stored).unwrap();
        });
        assert!(outcome == expected && printed.contains(words), "{field}: {printed}");
    }
}

#[test]
fn bytes_that_did_not_reach_the_drive_are_no_pass() {
    for (mode, expected) in [("fsync", Fails), ("page-cache", Inconclusive)] {
        let (outcome, printed) = changed(mode, |result| {
            result.environment.filesystem.mount_options = "rw,volatile".into();
        });
        assert!(outcome == expected && printed.contains("mount a volume"), "{printed}");
        let (outcome, printed) = changed(mode, |result| {
            let window = &mut result.cells[0].steady_state.as_mut().unwrap().windows[0];
            let logs = window.write_back.as_mut().unwrap();
            match logs.drives.first_mut() {
                Some(sync) => sync.has_ended = false,
                None => logs.unsynced_bytes = Some(100 << 20),
            }
        });
        assert_eq!(outcome, expected, "{printed}");
    }
    let failing = World { has_write_errors: true, ..World::default() };
    assert_golden(
        "ackmark-write-errors",
        &case(failing, Ackmark, "page-cache", 5.0, None).run().unwrap().printed,
    );
}

#[test]
fn only_the_loads_own_bytes_count_as_what_a_drive_stores() {
    let usual = World { dirty_expiry_s: 600.0, ..World::default() };
    for world in [
        World { amplification: 2.0, ..usual },
        World { other_bytes_per_s: 250e6, ..usual },
        World { has_counters: false, ..usual },
        World { amplification: 2.0, shows_dirty_bytes: false, ..usual },
    ] {
        for (share, expected) in [(0.7, Holds), (1.4, Fails)] {
            let case = case(world, Ackmark, "page-cache", share * 125.0 / 3.0, None);
            let answer = case.with("--budget 17s --set segment_bytes=1GiB").run().unwrap();
            let is_open = !world.shows_dirty_bytes
                && expected == Fails
                && answer.mode.outcome == Inconclusive;
            assert!(answer.mode.outcome == expected || is_open, "{world:?}\n{}", answer.printed);
        }
    }
}

#[test]
fn records_behind_a_hung_drive_count_with_their_wait_whoever_uses_the_cpus() {
    let world = World { hang_at_s: 10.0, hang_s: 60.0, ..World::default() };
    let mut answer = case(world, Ackmark, "fsync", 2.0, None).with("--budget 30s").run().unwrap();
    assert!(answer.mode.p99_ms.unwrap().value > 7_000.0);
    assert_golden("ackmark-hung-drive", &answer.printed);
    answer.survey.results[0].cells[0].repeats[0].contamination["other_cpu_percent"] = 50.into();
    assert_eq!(questions::answer(&answer.survey).verdict.unwrap().outcome, Fails);
    answer.survey.results[0].cells[0].devices.clear();
    assert_eq!(questions::answer(&answer.survey).verdict.unwrap().outcome, Fails);
}

#[test]
fn a_cap_too_small_for_zero_fill_is_named_before_the_run_and_suffices_for_a_journal() {
    let capped = |setting: &str| {
        case(World::default(), Ackmark, "fsync", 1.0, None)
            .with(&format!("--budget 17s --max-write 0.5GB --set {setting}"))
    };
    let case = capped("segment_preparation=zero-fill");
    let mode = case.run().unwrap().mode;
    assert!(mode.run.is_none());
    assert_eq!(case.with(&mode.advice.unwrap()).run().unwrap().mode.outcome, Holds);
    assert!(capped("log_layout=journal").run().unwrap().mode.run.is_some());
}

#[test]
fn a_load_does_not_hold_by_pushing_another_writer_aside() {
    let (outcome, printed) = changed("page-cache", |result| {
        let device = &mut result.cells[0].devices[0];
        device.written_bytes += (120e6 * device.measured_s) as u64;
    });
    assert!(outcome == Inconclusive && printed.contains("stop the other writers"), "{printed}");
}
