//! Tests the defaults of a local verdict, and verdicts on several durability modes.

use super::Case;
use super::examples::default_case;
use super::model::World;
use crate::analysis::results::schema::RunResult;
use crate::studies::shared::compare::compare;
use crate::studies::shared::need::Outcome::{self, Fails, Holds};
use crate::studies::shared::questions::answer;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System::{Ackmark, Kafka};
use crate::studies::shared::workloads::Part;
use crate::studies::tests::{assert_golden, printed_summary, unwrapped};

/// With these segments, every run meets rolls, so that they leave no doubt about the page cache.
const SMALL_SEGMENTS: &str = "--set segment_bytes=4MiB";
const ALL: [&str; 3] = ["page-cache", "fsync", "direct-dsync"];

fn of_modes(world: World, modes: &[&str]) -> Case {
    let mut case = default_case(world, Ackmark, modes[0], 20.0, Some(20.0));
    case.need.as_mut().unwrap().durability = modes.iter().map(|mode| (*mode).to_owned()).collect();
    case.without_search()
}

fn disk(sync_s: f64) -> World {
    World { bytes_per_s: 1e9, sync_s, cpus: 8.0, ..World::default() }
}

fn outcomes(survey: &Survey) -> Vec<Outcome> {
    answer(survey).verdict.unwrap().modes.iter().map(|mode| mode.outcome).collect()
}

#[test]
fn a_local_verdict_has_the_surveys_topic_and_the_java_clients_defaults() {
    for system in [Ackmark, Kafka] {
        let case = default_case(World::default(), system, "fsync", 5.0, Some(100.0));
        let answer = case.without_search().run().unwrap();
        assert_eq!(answer.mode.outcome, Holds, "{}", answer.printed);
        let result = answer.survey.result(Part::Need).unwrap();
        let load = &result.workload.load;
        assert_eq!((result.cells.len(), result.cells[0].factors.partitions), (1, 24));
        assert_eq!([&load["partitioner"], &load["linger"]], ["key-random", "5ms"]);
        assert_eq!((&load["batch_bytes"], &load["in_flight_max"]), (&16_384.into(), &5.into()));
        assert!(
            load["producers"].as_u64() > Some(0) && answer.survey.result(Part::Again).is_none()
        );
    }
}

#[test]
fn several_modes_run_interleaved_and_each_gets_its_own_verdict() {
    let [fast, slow] =
        [1e-4, 0.02].map(|sync_s| of_modes(disk(sync_s), &ALL).with(SMALL_SEGMENTS).run().unwrap());
    assert_eq!(outcomes(&fast.survey), [Holds; 3], "{}", fast.printed);
    assert_eq!(outcomes(&slow.survey), [Holds, Fails, Fails], "{}", slow.printed);
    let text = unwrapped(&slow.printed);
    assert!(
        text.starts_with("FAILS for fsync and O_DIRECT; HOLDS for page cache: 20 MB/s"),
        "{text}"
    );
    assert!(text.contains("twice for 20 s"), "{text}");
    assert_golden("ackmark-modes", &slow.printed);
    let order = |part| {
        let cells = slow.survey.cells(part).iter();
        cells.map(|cell| cell.factors.durability.as_str()).collect::<Vec<_>>()
    };
    assert_eq!(order(Part::Need), ALL);
    assert_eq!(order(Part::Again), ["direct-dsync", "fsync", "page-cache"]);

    let compared = unwrapped(&compare(&fast.survey, &slow.survey, 0.03).text());
    for words in
        ["With page cache, it was HOLDS and is HOLDS.", "fsync, it was HOLDS and is FAILS."]
    {
        assert!(compared.contains(words), "{compared}");
    }
}

#[test]
fn the_page_cache_keeps_one_run_if_only_that_is_long_enough_for_a_roll() {
    for (megabytes, is_split) in [(50.0, false), (150.0, true)] {
        let mut case = of_modes(disk(1e-4), &ALL).with("--budget 5m");
        case.need.as_mut().unwrap().bytes_per_s = megabytes * 1e6;
        let answer = case.run().unwrap();
        assert_eq!(answer.survey.result(Part::Again).is_some(), is_split, "{}", answer.printed);
        assert_eq!(outcomes(&answer.survey), [Holds; 3], "{}", answer.printed);
    }
}

#[test]
fn the_worse_of_a_modes_two_runs_decides() {
    for part in [Part::Need, Part::Again] {
        let mut survey = of_modes(disk(1e-4), &ALL[1..]).run().unwrap().survey;
        assert_eq!(outcomes(&survey), [Holds; 2]);
        let is_it = |result: &&mut RunResult| result.workload.name == part.name();
        let cells = &mut survey.results.iter_mut().find(is_it).unwrap().cells;
        let cell = cells.iter_mut().find(|cell| cell.factors.durability == "fsync").unwrap();
        cell.repeats[0].counts.failed_records = 1;
        assert_eq!(outcomes(&survey), [Fails, Holds], "{}", printed_summary(&survey));
    }
}

#[test]
fn a_modes_settings_depend_neither_on_the_other_modes_nor_on_the_budget() {
    for (free_bytes, is_shrunk) in [(500e9, false), (6e9, true)] {
        let world = World { free_bytes, ..disk(1e-4) };
        let alone = of_modes(world, &ALL[..1]);
        let settings = [alone.with("--budget 1m"), of_modes(world, &ALL), alone].map(|case| {
            let answer = case.run().unwrap();
            let text = unwrapped(&answer.printed);
            assert_eq!(text.contains("segments were shrunk to"), is_shrunk, "{text}");
            answer.survey.result(Part::Need).unwrap().workload.cluster.clone()
        });
        assert!(settings.iter().all(|own| *own == settings[0]), "{settings:?}");
    }
}
