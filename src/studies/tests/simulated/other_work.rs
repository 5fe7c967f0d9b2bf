//! Tests what a survey says and advises if its disk had other work before the load.

use super::Case;
use super::examples::case;
use super::model::World;
use crate::harness::machine::other_work::ADVICE;
use crate::runtime::measure::environment::OtherWork;
use crate::studies::shared::capacity::Goal;
use crate::studies::shared::need::Outcome::{Fails, Holds, Inconclusive};
use crate::studies::shared::system::System::Ackmark;
use crate::studies::tests::{details_of, unwrapped};

const NAMED: &str = "sim0 was busy with other work before the load (a RAID resync)";

fn beside(megabytes: f64, busy_fraction: f64, case: Case) -> Case {
    let work = OtherWork {
        device: "sim0".to_owned(),
        cause: Some("a RAID resync".to_owned()),
        read_bytes_per_s: 1e6 * megabytes,
        busy_fraction,
        ..OtherWork::default()
    };
    Case { other_work: vec![work], ..case }
}

#[test]
fn other_work_excuses_only_a_failure_that_it_can_explain_and_no_faster_disk_is_advised() {
    let usual = World::default();
    let slow = World { sync_s: 0.01, ..usual };
    let verdict = |world, megabytes, p99_ms| case(world, Ackmark, "fsync", megabytes, p99_ms);
    for (case, outcome) in [
        (beside(80.0, 0.9, verdict(usual, 5.0, Some(200.0))), Holds),
        (beside(80.0, 0.9, verdict(slow, 1.0, Some(5.0))), Inconclusive),
        (beside(6.0, 0.05, verdict(slow, 1.0, Some(5.0))), Fails),
        (beside(80.0, 0.4, verdict(usual, 60.0, None)), Inconclusive),
        (beside(6.0, 0.05, verdict(usual, 60.0, None)), Fails),
        // The probes alone decide these two loads.
        (beside(80.0, 0.4, verdict(usual, 200.0, None)), Inconclusive),
        (beside(80.0, 0.4, verdict(usual, 5_000.0, None)), Fails),
    ] {
        let answer = case.run().unwrap();
        let text = unwrapped(&answer.printed);
        assert_eq!(answer.mode.outcome, outcome, "{text}");
        assert!(text.contains(NAMED) && !text.contains("padding"), "{text}");
        assert_eq!(text.contains(ADVICE), outcome != Holds, "{text}");
        let report = text + &details_of(&answer.survey);
        assert!(!report.contains("faster drive") && !report.contains("faster syncs"), "{report}");
    }
}

#[test]
fn every_kind_of_survey_warns_of_other_work_before_its_first_load() {
    let verdict = case(World::default(), Ackmark, "fsync", 1.0, None).with("--budget 1m");
    let search = Case { goal: Some(Goal { up_to_bytes_per_s: Some(2e6) }), ..verdict.clone() };
    for case in [Case::new(World::default(), None), verdict, search] {
        let idle = case.run().unwrap();
        assert!(!(idle.said.concat() + &idle.printed).contains("other work"), "{}", idle.printed);
        let answer = beside(80.0, 0.4, case).run().unwrap();
        assert!(answer.said[1].starts_with(&format!("Warning: {NAMED}")), "{:?}", answer.said);
        assert!(unwrapped(&answer.printed).contains(NAMED), "{}", answer.printed);
        for result in &answer.survey.results {
            assert_eq!(result.environment.other_work.items()[0].device, "sim0");
        }
    }
}
