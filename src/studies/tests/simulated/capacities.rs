//! Searches for the highest load on machines whose true capacity the model knows.

use std::ops::Range;
use std::time::Duration;

use super::examples::case;
use super::machine::Met;
use super::model::World;
use super::worlds::{Dice, asked_seeds, carries, draw, is_beyond_the_run, tally};
use super::{Answer, Case};
use crate::studies::shared::capacity::{Capacity, End, Goal};
use crate::studies::shared::compare::compare;
use crate::studies::shared::machine::Machine;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System::{Ackmark, Kafka};
use crate::studies::shared::{page, questions, terminal_summary};
use crate::studies::tests::assert_golden;

fn max(case: &Case) -> Case {
    Case { goal: Some(Goal::default()), ..case.with("--need 10/s --budget 10m") }
}

fn search(case: &Case) -> (Capacity, Answer) {
    let answer = case.run().unwrap();
    (answer.survey.record.capacity.clone().unwrap(), answer)
}

fn synced(world: World, p99_ms: f64) -> Case {
    max(&case(world, Ackmark, "fsync", 0.0, Some(p99_ms)))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Exact,
    WithinTenPercent,
    UnderHalf,
    TooLow,
    TooWide,
    TooHigh,
    TooHighButListedUntested,
    NotExact,
    NothingHeld,
    RefusedForRoom,
}

/// Runs a capacity search on the machine drawn from `seed`, and classifies its answer against the
/// true capacity, as a list of `Count` values.
fn score(seed: u64, budget: &str) -> Vec<Count> {
    let (case, factor) = draw(seed);
    let world = &case.world;
    let need = case.need.as_ref().unwrap();
    let truth = need.bytes_per_s / factor;
    let mut disturbed = max(&case).with(budget);
    if seed % 3 == 1 {
        let mut dice = Dice::new(seed.rotate_left(32));
        disturbed.world.hang_at_s = dice.between(5.0, 400.0);
        disturbed.world.hang_s = dice.between(1.0, 25.0);
    }
    let answer = match disturbed.run() {
        Err(SurveyError::Room(_)) => {
            return vec![Count::NotExact, Count::RefusedForRoom];
        }
        answer => answer.unwrap(),
    };
    let capacity = answer.survey.record.capacity.as_ref().unwrap();
    let held = capacity.holds_bytes_per_s.unwrap_or(0.0);
    let mut counts = Vec::new();
    if held > 1.1 * truth && !carries(world, need, held) {
        let runs = &answer.machine.state.borrow().runs;
        let own = runs
            .iter()
            .rposition(|run| (run.bytes_per_s - held).abs() <= need.record_bytes.into())
            .unwrap();
        // If any load of the search used up the disk's burst credit, that credit cannot explain too
        // high an answer.
        let met =
            Met { has_spent_credit: runs.iter().any(|run| run.has_spent_credit), ..runs[own] };
        let need = Need { bytes_per_s: held / 1.1, ..need.clone() };
        counts.push(match is_beyond_the_run(world, &need, met, &answer.printed) {
            true => Count::TooHighButListedUntested,
            false => Count::TooHigh,
        });
    }
    if capacity.is_at_least || capacity.outcome() == Outcome::Inconclusive {
        counts.push(Count::NotExact);
        counts.extend((held == 0.0).then_some(Count::NothingHeld));
    } else {
        counts.push(Count::Exact);
        counts.extend((held < 0.5 * truth).then_some(Count::UnderHalf));
        counts.extend(
            (capacity.fails_bytes_per_s.unwrap() <= 1.1 * held).then_some(Count::WithinTenPercent),
        );
        counts.extend((held < 0.75 * truth).then_some(Count::TooLow));
        counts.extend((capacity.fails_bytes_per_s.unwrap() > 1.3 * held).then_some(Count::TooWide));
    }
    if counts != [Count::Exact, Count::WithinTenPercent] {
        let order: Vec<_> = capacity
            .trials
            .iter()
            .map(|trial| (trial.bytes_per_s / 1e6, trial.measured_s, trial.outcome))
            .collect();
        eprintln!(
            "{counts:?}, seed {seed}, truly {:.1} MB/s, tried {order:?}\n{world:?}\n{}",
            truth / 1e6,
            answer.printed
        );
    }
    counts
}

/// Checks the capacity searches on the machines drawn from `seeds`. Among the searches that counted
/// as `Count::Exact`, returns the fraction whose holding and failing loads are within 10 % of each
/// other.
fn check(seeds: Range<u64>, budget: &str) -> f64 {
    let worlds = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &|seed| score(seed, budget));
    let count = |name| counts.get(&name).copied().unwrap_or(0.0);
    assert!(count(Count::TooHigh) <= 0.01 * worlds);
    assert!(count(Count::TooHighButListedUntested) <= 0.1 * worlds);
    assert!(count(Count::NotExact) <= 0.2 * worlds);
    assert!(count(Count::TooLow) <= 0.1 * count(Count::Exact));
    assert!(count(Count::TooWide) <= 0.2 * count(Count::Exact));
    assert!(count(Count::UnderHalf) <= 0.02 * count(Count::Exact));
    count(Count::WithinTenPercent) / count(Count::Exact)
}

#[test]
fn capacities_of_drawn_worlds_are_close_below_the_truth() {
    check(0..100, "--budget 10m");
}

#[test]
#[ignore = "takes minutes: make sim-capacities"]
fn many_capacities() {
    check(asked_seeds(), "--budget 10m");
}

#[test]
#[ignore = "takes minutes: make sim-capacities"]
fn many_capacities_of_half_an_hour() {
    assert!(check(asked_seeds(), "--budget 30m") >= 0.7);
}

#[test]
fn a_failure_that_does_not_repeat_is_an_event_and_the_search_goes_on() {
    let world = World { hang_at_s: 5.0, hang_s: 12.0, ..World::default() };
    let (capacity, answer) = search(&synced(world, 500.0).with("--budget 30m"));
    let [holds, fails] =
        [capacity.holds_bytes_per_s, capacity.fails_bytes_per_s].map(Option::unwrap);
    assert!(
        holds > 37e6 && fails <= 1.1 * holds && capacity.events.len() == 1,
        "{}",
        answer.printed
    );
    assert_golden("capacity-disturbed", &answer.printed);
}

#[test]
fn where_load_hardly_moves_the_p99_the_time_goes_to_a_looser_limit() {
    let world = World { bytes_per_s: 600e6, pause_s: 0.04, period_s: 0.5, ..World::default() };
    let (capacity, answer) = search(&synced(world, 10.0));
    assert!(capacity.trials.iter().map(|trial| trial.took_s).sum::<f64>() < 150.0);
    assert_eq!(capacity.outcome(), Outcome::Fails);
    assert!(
        capacity.plateau.unwrap().looser.unwrap().holds_bytes_per_s > Some(100e6),
        "{}",
        answer.printed
    );
    assert_golden("capacity-plateau", &answer.printed);
}

#[test]
fn without_a_limit_on_latency_rolls_that_hold_appends_do_not_lower_a_capacity() {
    let world = World { bytes_per_s: 40e6, roll_hold: 0.7, ..World::default() };
    let (capacity, answer) = search(&max(&case(world, Ackmark, "page-cache", 0.0, None)));
    let share = 3.0 * capacity.holds_bytes_per_s.unwrap_or(0.0) / world.bytes_per_s;
    assert!((0.75..1.05).contains(&share), "{}", answer.printed);
}

#[test]
fn burst_credit_does_not_raise_a_capacity() {
    let world = World { burst_bytes: 4e9, ..World::default() };
    for (system, mode) in [(Ackmark, "fsync"), (Ackmark, "page-cache"), (Kafka, "page-cache")] {
        let (capacity, answer) = search(&max(&case(world, system, mode, 0.0, None)));
        let share = 3.0 * capacity.holds_bytes_per_s.unwrap_or(0.0) / world.bytes_per_s;
        assert!(
            (0.75..1.05).contains(&share) && answer.printed.contains("bandwidth"),
            "{}",
            answer.printed
        );
        let warm_up = Duration::from_secs(if system == Kafka { 90 } else { 0 });
        assert!(answer.machine.elapsed() < Duration::from_secs(630) + warm_up);
    }
}

#[test]
fn leaders_that_write_ahead_of_their_followers_do_not_lower_the_limit_of_a_drive() {
    let world = World::default();
    let mut survey = case(world, Ackmark, "fsync", 50.0, None).run().unwrap().survey;
    let cells = survey.results.iter_mut().flat_map(|result| &mut result.cells);
    for second in cells.flat_map(|cell| &mut cell.repeats).flat_map(|repeat| &mut repeat.intervals)
    {
        second.records = second.records * 7 / 10;
    }
    for (amplification, expected) in [(None, 0.7), (Some(1.02), 0.98), (Some(1.2), 0.83)] {
        for cell in survey.results.iter_mut().flat_map(|result| &mut result.cells) {
            cell.storage.get_or_insert_default().device_bytes_per_replicated_byte = amplification;
        }
        let modes = questions::answer(&survey).verdict.unwrap().modes;
        let run = modes.into_iter().find(|mode| mode.durability == "fsync").unwrap().run.unwrap();
        let share = 3.0 * run.evidence.final_bytes_per_s / world.bytes_per_s;
        assert!((share - expected).abs() < 0.03, "{amplification:?}: {share}");
    }
}

#[test]
fn whatever_ends_a_search_early_is_named_beside_at_least() {
    let free = synced(World { bytes_per_s: 1e9, cpus: 8.0, ..World::default() }, 500.0);
    let goal = Some(Goal { up_to_bytes_per_s: Some(77.77e6) });
    for (case, end, words) in [
        (Case { goal, ..free.clone() }, End::UpTo, "by --up-to"),
        (free.with("--max-write 5GB"), End::MaxWrite, "by --max-write"),
        (free.with("--budget 30s"), End::Budget, "by --budget"),
    ] {
        let (capacity, Answer { printed, .. }) = search(&case);
        assert!(
            capacity.ended_by == end
                && printed.contains("holds at least")
                && printed.contains(words),
            "{printed}"
        );
        if end == End::UpTo {
            assert_eq!(capacity.by_load().last().unwrap().bytes_per_s, 77.77e6);
            assert_golden("capacity-at-least", &printed);
        }
    }
}

#[test]
fn a_search_that_broke_down_is_inconclusive_although_a_load_held() {
    let (_, Answer { mut survey, .. }) = search(
        &synced(World { bytes_per_s: 1e9, cpus: 8.0, ..World::default() }, 500.0)
            .with("--budget 30s"),
    );
    for (end, outcome, start) in [
        (End::Budget, Outcome::Holds, "CAPACITY: holds"),
        (End::Unhealthy, Outcome::Inconclusive, "INCONCLUSIVE: the search was ended by a cluster"),
        (End::Error, Outcome::Inconclusive, "INCONCLUSIVE: the search was ended by a run"),
    ] {
        let capacity = survey.record.capacity.as_mut().unwrap();
        capacity.ended_by = end;
        assert_eq!(capacity.outcome(), outcome);
        let printed = crate::studies::tests::printed_summary(&survey);
        assert!(printed.starts_with(start), "{printed}");
    }
}

#[test]
fn a_limit_below_one_sync_fails_at_the_lightest_load_within_seconds_of_each() {
    let (capacity, answer) = search(&synced(World { sync_s: 10e-3, ..World::default() }, 5.0));
    assert_eq!(capacity.outcome(), Outcome::Fails, "{}", answer.printed);
    assert!(capacity.trials.iter().all(|trial| trial.measured_s <= 5.0));
    assert_golden("capacity-fails", &answer.printed);
}

#[test]
fn a_stored_search_is_shown_again_compared_and_followed_as_one_series() {
    let out = tempfile::tempdir().unwrap();
    let [base, new] = [250e6, 125e6].map(|bytes_per_s| {
        let (_, mut answer) = search(&synced(World { bytes_per_s, ..World::default() }, 100.0));
        let summary = questions::answer(&answer.survey);
        let saved = answer.survey.save(out.path(), "now", &summary, &[]).unwrap();
        let stored = Survey::load(&saved).unwrap();
        let failing =
            crate::analysis::results::folder::load(&saved.join("failing-run.json")).unwrap();
        let fails = stored.record.capacity.as_ref().unwrap().fails_bytes_per_s.unwrap();
        assert_eq!(failing.cells[0].rate.asked_per_s, Some((fails / 1024.0).round()));
        assert_eq!(terminal_summary::render(&stored, &questions::answer(&stored)), answer.printed);
        assert!(page::render(&stored, &summary).contains("limit of 100 ms"));
        stored
    });
    assert_golden("capacity", &terminal_summary::render(&base, &questions::answer(&base)));
    assert_golden("capacity-compared", &compare(&base, &new, 0.03).text());
    let [base, new] = [base, new].map(|survey| survey.record.capacity_figure().unwrap().unwrap());
    assert_eq!((&base.name, &base.settings), (&new.name, &new.settings));
    assert!(new.fails_per_s.unwrap() < base.holds_per_s);
}

#[test]
fn short_steps_after_a_verdict_bracket_the_highest_rate_from_either_side() {
    for megabytes in [5.0, 60.0] {
        let answer = case(World::default(), Ackmark, "fsync", megabytes, Some(100.0))
            .with("--budget 10m")
            .run()
            .unwrap();
        let mode = answer.mode;
        let record = answer.survey.record;
        let [highest, exceeded] =
            [mode.highest_bytes_per_s, mode.exceeded_at_bytes_per_s].map(Option::unwrap);
        assert!(
            (30e6..42e6).contains(&highest) && (39e6..55e6).contains(&exceeded),
            "{:#?}",
            record.short_steps
        );
        assert!(!mode.is_search_unfinished && record.trials.len() == record.short_steps.len());
    }
}
