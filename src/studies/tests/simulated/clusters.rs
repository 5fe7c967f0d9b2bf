//! Tests that verdicts and searches on simulated running clusters do no harm, and blame only what
//! is at fault.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::model::UNLIMITED;
use super::running::{Conditions, GIVEN_NAME, Running};
use super::worlds::{Dice, asked_seeds, tally};
use crate::studies::drive::harm::Sign;
use crate::studies::drive::search::ClusterSearch;
use crate::studies::drive::target::{Prepared, Target};
use crate::studies::drive::topic::{Replication, TopicChoice};
use crate::studies::drive::{DriveError, Question, Remote, briefing, verdict};
use crate::studies::shared::capacity::Goal;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::plan::Sizes;
use crate::studies::shared::request::Options;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::system::System;
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::tests;

pub(super) const HEALTHY: Conditions = Conditions {
    brokers: 3,
    bytes_per_s: 100e6,
    follower_bytes_per_s: UNLIMITED,
    quota_bytes_per_s: UNLIMITED,
    mutations_per_s: UNLIMITED,
    round_trip_s: 2e-4,
    free_connections: u32::MAX,
    is_limit_per_address: false,
    surge_at_s: UNLIMITED,
    outage_s: 0.0..0.0,
    is_restart: false,
    denied: Vec::new(),
    hides_space: false,
    given: None,
};

struct Driven {
    cluster: Running,
    survey: Survey,
    outcome: Outcome,
    printed: String,
}

pub(super) fn need(megabytes: f64) -> Need {
    Need {
        system: System::Existing,
        p99_ms: None,
        durability: vec!["page-cache".into()],
        bytes_per_s: 1e6 * megabytes,
        ..tests::verdict::need(0.0)
    }
}

/// Runs a verdict or, if `is_search`, a search up to the rate of `need`.
fn drive(conditions: &Conditions, need: &Need, is_search: bool) -> Driven {
    drive_for(conditions, need, is_search, Duration::from_secs(if is_search { 600 } else { 60 }))
}

fn drive_for(conditions: &Conditions, need: &Need, is_search: bool, budget: Duration) -> Driven {
    let cluster = Running::new(conditions.clone());
    let survey = ask(&cluster, need, &options(need, is_search), budget).unwrap();
    let summary = questions::answer(&survey);
    let printed = terminal_summary::render(&survey, &summary);
    tests::one_limit::assert_one_limit(&survey, &summary);
    Driven { cluster, survey, outcome: summary.verdict.unwrap().outcome, printed }
}

pub(super) fn options(need: &Need, is_search: bool) -> Options {
    Options {
        goal: is_search.then_some(Goal { up_to_bytes_per_s: Some(need.bytes_per_s) }),
        sizes: Sizes { shards: None, driver_threads: Some(1) },
        ..Options::default()
    }
}

pub(super) fn target(cluster: &Running, is_dry_run: bool) -> Target<'_> {
    let choice = match cluster.conditions.given {
        Some(given) => {
            TopicChoice::Given { name: GIVEN_NAME.to_owned(), mixes_records: given.mixes_records }
        }
        None => TopicChoice::New(BTreeMap::new()),
    };
    Target::new(cluster, "kafka:9092".to_owned(), choice, is_dry_run)
}

/// Does what `ackmark drive` does, from the plan to the clean-up.
pub(super) fn ask(
    cluster: &Running,
    need: &Need,
    options: &Options,
    budget: Duration,
) -> Result<Survey, DriveError> {
    let is_search = options.goal.is_some();
    let need =
        &Need { bytes_per_s: if is_search { 1e4 } else { need.bytes_per_s }, ..need.clone() };
    let question = Question { need, options, replication: Replication::default(), budget };
    let target = target(cluster, false);
    let measured = target.prepare(&question).and_then(|prepared| match prepared {
        Prepared::Known(known) => Ok(*known),
        Prepared::Planned(both) if is_search => {
            let mut search = ClusterSearch::new(&target, &question, &both.0, &both.1);
            let found = search.find(&|_| {});
            search.error.map_or_else(|| Ok(found.unwrap()), Err)
        }
        Prepared::Planned(both) => verdict::run(&target, both.0, both.1),
    });
    cluster.delete_topics();
    Ok(measured?.survey)
}

/// Returns the bytes of the `--max-write` with which `error` ends, if it does.
pub(super) fn suggested_max_write(error: &DriveError) -> Option<u64> {
    let message = error.to_string();
    let (_, size) = message.rsplit_once("--max-write ")?;
    let scaled = |unit, bytes: u64| Some(bytes * size.strip_suffix(unit)?.parse::<u64>().ok()?);
    scaled("MB", 1_000_000).or_else(|| scaled("GB", 1_000_000_000))
}

pub(super) fn draw(seed: u64) -> (Conditions, Need) {
    let mut dice = Dice::new(seed);
    let bytes_per_s = dice.between(5e6, 300e6);
    let away_at_s = dice.between(1.0, 100.0);
    let conditions = Conditions {
        brokers: dice.between(3.0, 13.0) as u32,
        bytes_per_s,
        follower_bytes_per_s: bytes_per_s * dice.perhaps(0.2, 0.1, 1.0).unwrap_or(1e3),
        quota_bytes_per_s: bytes_per_s * dice.perhaps(0.2, 0.1, 1.0).unwrap_or(1e3),
        mutations_per_s: dice.perhaps(0.2, 0.3, 10.0).unwrap_or(UNLIMITED),
        round_trip_s: dice.between(1e-4, 0.08),
        free_connections: dice.perhaps(0.4, 5.0, 300.0).map_or(u32::MAX, |count| count as u32),
        surge_at_s: dice.perhaps(0.3, 1.0, 100.0).unwrap_or(UNLIMITED),
        outage_s: away_at_s..away_at_s + dice.perhaps(0.3, 0.5, 25.0).unwrap_or(0.0),
        is_restart: dice.chance(0.5),
        ..HEALTHY
    };
    let need = Need {
        acks: if dice.chance(0.3) { "1" } else { "all" }.to_owned(),
        partitions: dice.perhaps(0.5, 1.0, 100.0).map(|count| count as u32),
        ..need(bytes_per_s * dice.between(0.1, 2.0) / 1e6)
    };
    (conditions, need)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Ended(Outcome),
    Stopped,
    FewerClients,
    /// A load that the cluster can sustain failed while a broker was down.
    FailedByOutage,
    Exact,
    WithinTenPercent,
    UnderHalf,
    TooHigh,
}

pub(super) fn capacity_of(conditions: &Conditions) -> f64 {
    conditions.bytes_per_s.min(conditions.follower_bytes_per_s).min(conditions.quota_bytes_per_s)
}

/// Searches for half an hour, up to a load that the cluster cannot sustain.
fn score_search(seed: u64) -> Vec<Count> {
    let (conditions, need) = draw(seed);
    let truth = capacity_of(&conditions);
    let need = Need { bytes_per_s: truth * Dice::new(!seed).between(1.3, 8.0), ..need };
    let Driven { survey, printed, .. } =
        drive_for(&conditions, &need, true, Duration::from_secs(1_800));
    let Some(capacity) = survey.record.capacity else { return Vec::new() };
    let held = capacity.holds_bytes_per_s.unwrap_or(0.0);
    let mut counts: Vec<_> = (held > 1.1 * truth).then_some(Count::TooHigh).into_iter().collect();
    if !capacity.is_at_least && capacity.outcome() != Outcome::Inconclusive {
        counts.push(Count::Exact);
        counts.extend((held < 0.5 * truth).then_some(Count::UnderHalf));
        counts.extend(
            (capacity.fails_bytes_per_s.unwrap() <= 1.1 * held).then_some(Count::WithinTenPercent),
        );
    }
    if counts != [Count::Exact, Count::WithinTenPercent] {
        eprintln!("{counts:?}, seed {seed}: {conditions:?}\n{printed}");
    }
    counts
}

fn check_searches(seeds: Range<u64>) {
    let clusters = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &score_search);
    let count = |name| counts.get(&name).copied().unwrap_or(0.0);
    assert!(count(Count::TooHigh) <= 0.01 * clusters);
    assert!(count(Count::Exact) >= 0.6 * clusters);
    assert!(count(Count::UnderHalf) <= 0.02 * count(Count::Exact));
    assert!(count(Count::WithinTenPercent) >= 0.7 * count(Count::Exact));
}

#[test]
fn capacities_of_drawn_clusters_are_close_whatever_disturbs_their_search() {
    check_searches(0..40);
}

#[test]
#[ignore = "takes minutes: make sim-capacities"]
fn many_capacities_of_clusters() {
    check_searches(asked_seeds());
}

fn score(seed: u64) -> Vec<Count> {
    let (conditions, need) = draw(seed);
    let Driven { cluster, survey, outcome, printed } =
        drive(&conditions, &need, seed.is_multiple_of(4));
    let context = format!("seed {seed}: {conditions:?}\n{printed}");
    assert!(cluster.topics.borrow().is_empty(), "a topic is left; {context}");
    assert!(cluster.locked_out_s.get() <= 3.0, "the bystander was locked out; {context}");
    assert!(cluster.longest_lag_s.get() < 10.0, "the followers were overloaded; {context}");

    let truth = capacity_of(&conditions);
    let failed = match &survey.record.capacity {
        Some(capacity) => capacity.fails_bytes_per_s,
        None => (outcome == Outcome::Fails).then_some(need.bytes_per_s),
    };
    let is_blamed = failed.is_some_and(|load| load < 0.99 * truth);
    assert!(!is_blamed || !conditions.outage_s.is_empty(), "the cluster was blamed; {context}");
    let mut counts = vec![Count::Ended(outcome)];
    counts.extend(is_blamed.then_some(Count::FailedByOutage));
    counts.extend(
        cluster.loads.borrow().iter().any(|load| load.1.is_some()).then_some(Count::Stopped),
    );
    counts.extend(survey.record.cluster.unwrap().connection_limit.map(|_| Count::FewerClients));
    counts
}

fn check(seeds: Range<u64>) {
    let clusters = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &score);
    for met in [
        Count::Ended(Outcome::Holds),
        Count::Ended(Outcome::Fails),
        Count::Stopped,
        Count::FewerClients,
    ] {
        assert!(counts[&met] >= 0.1 * clusters, "{met:?}");
    }
}

#[test]
fn drawn_clusters_keep_no_topic_lock_nobody_out_and_are_not_blamed_for_our_limits() {
    check(0..200);
}

#[test]
#[ignore = "takes a minute: make sim-clusters"]
fn many_clusters() {
    check(asked_seeds());
}

#[test]
fn a_connection_limit_takes_only_producers_that_the_user_did_not_ask_for() {
    let limited = Conditions { free_connections: 14, ..HEALTHY };
    let mut need = need(5.0);
    assert_eq!(drive(&limited, &need, false).outcome, Outcome::Holds);
    need.setup.producers.count = Some(16);
    let Driven { cluster, printed, .. } = drive(&limited, &need, false);
    assert!(cluster.loads.borrow().is_empty());
    tests::assert_golden("cluster-without-connections", &printed);
}

#[test]
fn unknown_free_space_is_refused_with_a_max_write_that_does_not_shorten_the_load() {
    for (megabytes, budget_s, is_search) in
        [(0.1, 20, false), (8.0, 60, false), (50.0, 900, false), (8.0, 180, true)]
    {
        let (need, budget) = (&need(megabytes), Duration::from_secs(budget_s));
        let options = options(need, is_search);
        let hiding = Running::new(Conditions { hides_space: true, ..HEALTHY });
        let write_bytes_max =
            suggested_max_write(&ask(&hiding, need, &options, budget).unwrap_err());
        assert!(write_bytes_max.is_some() && hiding.writes.borrow().is_empty());

        let showing = Running::new(HEALTHY);
        ask(&showing, need, &options, budget).unwrap();
        ask(&hiding, need, &Options { write_bytes_max, ..options }, budget).unwrap();
        assert_eq!(hiding.writes, showing.writes);
    }
}

#[test]
fn a_pause_during_a_lockout_does_not_prolong_it() {
    let conditions =
        Conditions { free_connections: 32, surge_at_s: 1.51, outage_s: 2.4..4.2, ..HEALTHY };
    let Driven { cluster, printed, .. } = drive(&conditions, &need(5.0), false);
    assert_eq!(cluster.loads.borrow()[0].1, Some(Sign::ShutOut { broker: 1 }), "{printed}");
    assert!(cluster.locked_out_s.get() <= 3.0, "{printed}");
}

#[test]
fn a_restart_leaves_a_verdict_open_and_does_not_lower_a_capacity() {
    let restarting = Conditions { outage_s: 15.0..35.0, is_restart: true, ..HEALTHY };
    let verdict = drive(&restarting, &need(20.0), false);
    assert_eq!(verdict.outcome, Outcome::Inconclusive);
    tests::assert_golden("cluster-stopped", &verdict.printed);
    let search = drive(&restarting, &need(20.0), true);
    let capacity = search.survey.record.capacity.unwrap();
    assert_eq!(
        (capacity.holds_bytes_per_s, capacity.stops.len()),
        (Some(20e6), 1),
        "{}",
        search.printed
    );
}

#[test]
fn a_search_stays_below_a_load_that_was_stopped_twice() {
    let narrow = Conditions { follower_bytes_per_s: 12e6, ..HEALTHY };
    let Driven { cluster, printed, .. } =
        drive(&narrow, &Need { acks: "1".into(), ..need(80.0) }, true);
    let loads = cluster.loads.borrow();
    let first = loads.iter().position(|load| load.1.is_some()).unwrap();
    let [(once, _), (twice, Some(Sign::FollowersBehind { .. })), later @ ..] = &loads[first..]
    else {
        panic!("{loads:?}")
    };
    assert!(
        once == twice && !later.is_empty() && later.iter().all(|load| load.0 < *twice),
        "{loads:?}"
    );
    tests::assert_golden("cluster-capacity", &printed);
}

#[test]
fn the_dry_run_of_a_search_shows_what_that_of_a_verdict_does() {
    for (name, goal) in [("verdict", None), ("search", Some(Goal { up_to_bytes_per_s: Some(5e6) }))]
    {
        let cluster = Running::new(HEALTHY);
        let options = &Options {
            goal,
            sizes: Sizes { shards: None, driver_threads: Some(1) },
            ..Options::default()
        };
        let question = Question {
            need: &need(5.0),
            options,
            replication: Replication::default(),
            budget: Duration::from_secs(180),
        };
        let target = target(&cluster, true);
        let Prepared::Planned(both) = target.prepare(&question).unwrap() else { panic!("{name}") };
        let (sample, plan) = &*both;
        let search = ClusterSearch::new(&target, &question, sample, plan);
        let lines = match goal {
            Some(_) => [search.details(plan), vec![search.announcement()]],
            None => [briefing::details(plan, 1.0), plan.announcement.clone()],
        };
        tests::assert_golden(
            &format!("dry-run-cluster-{name}"),
            &(lines.concat().join("\n") + "\n"),
        );
    }
}
