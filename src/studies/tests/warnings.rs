//! Which warnings and settings reach the summary.

use serde_json::json;

use super::verdict::{assert_is, verdict};
use super::{printed_summary, unwrapped};
use crate::harness::machine::Warning as Fact;
use crate::runtime::measure::environment::DataDirectory;
use crate::runtime::measure::storage_facts;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::need::Outcome;
use crate::studies::shared::stored::Survey;

fn summary_of(survey: &Survey) -> String {
    unwrapped(&printed_summary(survey))
}

#[test]
fn write_through_is_stated_for_a_synced_mode_however_many_other_warnings_there_are() {
    let warning = Fact::WriteThrough { device: "sdb".to_owned() }.typed();
    for (mode, is_stated) in [("fsync", true), ("direct-dsync", true), ("page-cache", false)] {
        let [mut typed, mut of_earlier_release] = [(); 2].map(|()| verdict(mode, 0, 1));
        typed.results[0].add_warnings([warning.clone()]);
        let result = &mut of_earlier_release.results[0];
        *result = result.with_stored_warning(&warning.text);
        for survey in [&mut typed, &mut of_earlier_release] {
            for number in 0..9 {
                survey.record.note(Warning::new(Severity::Distortion, format!("note {number}")));
            }
            let summary = summary_of(survey);
            assert_eq!(
                summary.contains("Syncs sdb is set to `write through`"),
                is_stated,
                "{summary}"
            );
            assert!(summary.starts_with("HOLDS") || !is_stated, "{summary}");
        }
    }
}

#[test]
fn a_volume_that_syncs_every_write_is_not_shown_as_one_without_fsync() {
    for (options, is_synchronous) in [("rw,sync", true), ("rw,dirsync", false)] {
        let directory = DataDirectory::from(json!({"filesystem": {"mount_options": options}}));
        let [mut typed, mut of_earlier_release] = [(); 2].map(|()| verdict("page-cache", 0, 1));
        typed.results[0].add_warnings(storage_facts::directory_warnings(&directory.filesystem));
        for survey in [&mut typed, &mut of_earlier_release] {
            survey.results[0].environment.data_directories =
                vec![DataDirectory::default(), directory.clone()].into();
            let summary = summary_of(survey);
            assert_eq!(summary.matches("mounted with `sync`").count(), usize::from(is_synchronous));
            assert_eq!(summary.contains("no fsync"), !is_synchronous, "{summary}");
        }
    }
}

#[test]
fn the_severity_and_not_the_wording_decides_what_a_verdict_shows() {
    for (severity, is_shown) in [
        (Severity::Failure, true),
        (Severity::LessDurable, true),
        (Severity::OtherMode, true),
        (Severity::Distortion, true),
        (Severity::SlowCpus, true),
        (Severity::Omission, false),
        (Severity::Caveat, false),
        (Severity::Setup, false),
        (Severity::Background, false),
    ] {
        let mut survey = verdict("fsync", 0, 1);
        survey.results[0].add_warnings([Warning::new(severity, "some new words")]);
        assert_eq!(summary_of(&survey).contains("some new words"), is_shown, "{severity:?}");
        assert_is(&survey, Outcome::Holds, &[]);
    }
}

#[test]
fn unusual_names_only_what_the_run_met() {
    let summary = |mode, bytes: u64| {
        let mut survey = verdict(mode, 0, 1);
        let result = &mut survey.results[0];
        result.cells[0].repeats[0].counts.sent_batch_bytes = bytes;
        result.environment = json!({
            "cpu": {"hypervisor": true},
            "kernel": {"memory_bytes": 100e9, "dirty_background_ratio": 5},
            "free_page_reporting": true,
        })
        .into();
        summary_of(&survey)
    };
    assert!(!summary("page-cache", 100_000_000).contains("Unusual"));
    let heavy = summary("page-cache", 5_000_000_000);
    assert!(
        heavy.contains("vm.dirty_background_ratio=5") && heavy.contains("takes free memory back"),
        "{heavy}"
    );
    assert!(!heavy.contains("honours flushes"), "{heavy}");
    let direct = summary("direct-dsync", 5_000_000_000);
    assert!(!direct.contains("Unusual") && direct.contains("honours flushes"), "{direct}");
}
