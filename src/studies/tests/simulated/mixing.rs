//! Tests several commands in a row, some split over several processes (`--share`), on a topic that
//! an application uses. None may make `retention.bytes` evict the application's records, however
//! unevenly sticky producers spread the load.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use super::clusters::{HEALTHY, ask, need, options, target};
use super::given_topics::PLAIN;
use super::logs::{Logs, Omission};
use super::running::{Conditions, Given, Running};
use super::shares::share;
use super::worlds::{Dice, asked_seeds, tally};
use crate::load::client::existing_topic::Author;
use crate::load::client::permissions::Operation;
use crate::studies::drive::harm::Sign;
use crate::studies::drive::target::Prepared;
use crate::studies::drive::topic::Replication;
use crate::studies::drive::{DriveError, Question, verdict};
use crate::studies::shared::need::Outcome;
use crate::studies::shared::request::Options;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::{questions, terminal_summary};

const BUDGET: Duration = Duration::from_secs(20);
const COMMANDS: usize = 3;
const QUICK_SEEDS: Range<u64> = 0..60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Refused,
    RefusedForMark,
    Completed,
    CompletedByShares,
    OutOfRoom,
    OutOfRoomAsShare,
    Evicted,
}

/// Runs one command split into `shares`, which all plan before any of them sends.
fn command(
    conditions: &Conditions,
    logs: &Rc<RefCell<Logs>>,
    megabytes: f64,
    shares: u32,
) -> Result<Vec<Survey>, DriveError> {
    let need = &need(megabytes);
    let write_bytes_max = conditions.hides_space.then_some(250_000_000_000);
    let options = &Options { write_bytes_max, ..options(need, false) };
    let question = Question { need, options, replication: Replication::default(), budget: BUDGET };
    let clusters: Vec<Running> =
        (0..shares).map(|_| Running::with_logs(conditions.clone(), Rc::clone(logs))).collect();
    let mut planned = Vec::new();
    for (index, cluster) in (0..).zip(&clusters) {
        let target = target(cluster, false).for_share(share(index, shares).filter(|_| shares > 1));
        let Prepared::Planned(both) = target.prepare(&question)? else {
            panic!("no load was planned")
        };
        planned.push((target, *both));
    }
    let runs = planned.into_iter().map(|(target, (own, plan))| verdict::run(&target, own, plan));
    runs.map(|run| Ok(run?.survey)).collect()
}

fn score(seed: u64, omission: Option<Omission>) -> Vec<Count> {
    let mut dice = Dice::new(seed);
    let partitions = dice.between(1.0, 200.0) as u32;
    let megabytes = dice.between(1.0, 10.0);
    let even_bytes = 1e6 * megabytes * BUDGET.as_secs_f64() / f64::from(partitions);
    let retention_bytes = even_bytes * dice.between(1.0, 8.0);
    let given = Given {
        partitions,
        retention_bytes: retention_bytes as i64,
        sticky_s: dice.between(0.1, 5.0),
        ..PLAIN
    };
    let mut logs = Logs::new(partitions, given.retention_bytes, seed);
    logs.omission = omission;
    // If an earlier load came first, the application's records are not the oldest in the log.
    let was_loaded = dice.chance(0.5);
    for partition in 0..partitions as usize {
        if was_loaded {
            logs.append(partition, Author::Ackmark, 100);
        }
        let bytes = retention_bytes * dice.between(0.01, 0.3);
        logs.append(partition, Author::Application, bytes as u64);
    }
    let logs = Rc::new(RefCell::new(logs));
    let mut counts = Vec::new();
    for number in 0..COMMANDS {
        let given = Given { mixes_records: number == 0 || dice.chance(0.7), ..given };
        let conditions =
            Conditions { given: Some(given), hides_space: dice.chance(0.05), ..HEALTHY };
        let shares =
            if dice.chance(0.4) { (dice.between(2.0, 5.0) as u32).min(partitions) } else { 1 };
        let megabytes = megabytes * dice.between(0.2, 2.0);
        let context = format!("seed {seed}, command {number}, {shares} shares: {given:?}");
        let surveys = match command(&conditions, &logs, megabytes, shares) {
            Ok(surveys) => surveys,
            Err(error) => {
                assert!(matches!(error, DriveError::Unusable(_)), "{context}: {error}");
                let is_for_mark = error.to_string().contains("a run that found other records");
                counts.push(if is_for_mark { Count::RefusedForMark } else { Count::Refused });
                continue;
            }
        };
        assert!(given.mixes_records || omission.is_some(), "it mixed unasked; {context}");
        let stopped = surveys.iter().find(|survey| survey.record.stop().is_some());
        if let Some(survey) = stopped {
            assert_names_retention(survey);
            // One batch holds at most the load between two readings of the simulated watcher.
            let reach_bytes = logs.borrow().fullest_bytes() as f64 + 0.51e6 * megabytes;
            let is_needless =
                shares == 1 && !conditions.hides_space && reach_bytes < 0.89 * retention_bytes;
            assert!(!is_needless, "it was stopped for nothing; {context}");
        }
        counts.push(match (stopped, shares) {
            (None, 1) => Count::Completed,
            (None, _) => Count::CompletedByShares,
            (Some(_), 1) => Count::OutOfRoom,
            (Some(_), _) => Count::OutOfRoomAsShare,
        });
    }
    counts.extend((logs.borrow().evicted_foreign_bytes > 0).then_some(Count::Evicted));
    counts
}

#[track_caller]
fn assert_names_retention(survey: &Survey) {
    let summary = questions::answer(survey);
    let printed = terminal_summary::render(survey, &summary);
    crate::studies::tests::one_limit::assert_one_limit(survey, &summary);
    assert!(matches!(survey.record.stop(), Some(Sign::NoRoom { .. })), "{printed}");
    assert_eq!(summary.verdict.unwrap().outcome, Outcome::Inconclusive, "{printed}");
    assert!(printed.contains("retention.bytes="), "{printed}");
}

fn check(seeds: Range<u64>) {
    let topics = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &|seed| {
        let counts = score(seed, None);
        assert!(!counts.contains(&Count::Evicted), "seed {seed}: records were evicted");
        counts
    });
    for met in [
        Count::Refused,
        Count::RefusedForMark,
        Count::Completed,
        Count::CompletedByShares,
        Count::OutOfRoom,
        Count::OutOfRoomAsShare,
    ] {
        assert!(counts.get(&met).is_some_and(|count| *count >= 0.05 * topics), "{met:?}");
    }
}

#[test]
fn repeated_mixed_runs_and_shares_evict_no_foreign_record() {
    check(QUICK_SEEDS);
}

#[test]
#[ignore = "takes a minute: make sim-clusters"]
fn many_clusters_with_mixed_records() {
    check(asked_seeds());
}

#[test]
fn the_estimate_alone_evicts_records_and_so_do_runs_without_marks() {
    for omission in [Omission::Counting, Omission::Marks] {
        let evicts = |seed| score(seed, Some(omission)).contains(&Count::Evicted);
        assert!((0..1_000).any(evicts), "{omission:?}");
    }
}

/// Returns a topic of ten partitions. A load of 1 MB/s fits the estimate there, but sticks to one
/// partition for long enough to overfill it.
fn tight_topic() -> Given {
    Given {
        partitions: 10,
        retention_bytes: 7_000_000,
        sticky_s: 9.0,
        mixes_records: true,
        ..PLAIN
    }
}

#[test]
fn a_mixed_load_is_refused_if_the_count_would_stop_it_and_completes_otherwise() {
    let given =
        Given { partitions: 1, retention_bytes: 1_000_000_000, mixes_records: true, ..PLAIN };
    let conditions = Conditions { given: Some(given), ..HEALTHY };
    // The load writes between 10 and 20 MB, and is stopped at 900 MB.
    for (held_bytes, is_refused) in [(880_000_000, false), (890_000_000, true)] {
        let mut logs = Logs::new(1, given.retention_bytes, 1);
        logs.append(0, Author::Application, held_bytes);
        match command(&conditions, &Rc::new(RefCell::new(logs)), 1.0, 1) {
            Ok(surveys) => assert!(!is_refused && surveys[0].record.stop().is_none()),
            Err(error) => assert!(is_refused && error.to_string().contains("retention.bytes=")),
        }
    }
}

#[test]
fn the_flag_neither_stops_a_load_nor_marks_a_topic_without_other_records() {
    let given = tight_topic();
    let logs = Rc::new(RefCell::new(Logs::new(given.partitions, given.retention_bytes, 1)));
    for mixes_records in [true, false] {
        let conditions = Conditions { given: Some(Given { mixes_records, ..given }), ..HEALTHY };
        assert_eq!(command(&conditions, &logs, 1.0, 1).unwrap()[0].record.stop(), None);
        assert_eq!(logs.borrow().fullest_bytes(), 7_000_000);
    }
}

#[test]
fn a_record_that_arrives_during_a_load_ends_it_and_bars_the_next_although_it_is_not_the_newest() {
    for mixes_records in [true, false] {
        let given = Given { foreign_at_s: 3.0, mixes_records, ..tight_topic() };
        let cluster = Running::new(Conditions { given: Some(given), ..HEALTHY });
        let survey = ask(&cluster, &need(1.0), &options(&need(1.0), false), BUDGET).unwrap();
        match mixes_records {
            true => assert_names_retention(&survey),
            false => assert_eq!(survey.record.stop(), Some(&Sign::ForeignRecord { partition: 9 })),
        }
        let later = Given { mixes_records: false, ..tight_topic() };
        let conditions = Conditions { given: Some(later), ..HEALTHY };
        let refusal = command(&conditions, &cluster.logs, 1.0, 1).err().unwrap().to_string();
        assert!(
            refusal.contains("partition 9 is from a run that found other records"),
            "{refusal}"
        );
    }
}

#[test]
fn a_run_that_may_not_read_marks_an_empty_topic_only_if_the_offsets_show_another_writer() {
    for (foreign_at_s, is_shared) in [(f64::INFINITY, false), (3.0, true)] {
        let given = Given { foreign_at_s, mixes_records: true, ..PLAIN };
        let logs = Rc::new(RefCell::new(Logs::new(given.partitions, -1, 1)));
        let blind = Conditions { given: Some(given), denied: vec![Operation::Read], ..HEALTHY };
        command(&blind, &logs, 1.0, 1).unwrap();
        let later = command(&Conditions { given: Some(PLAIN), ..HEALTHY }, &logs, 1.0, 1);
        assert_eq!(later.is_err(), is_shared);
    }
}
