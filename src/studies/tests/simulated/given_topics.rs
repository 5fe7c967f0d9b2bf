//! Tests existing topics, and users who lack permissions, on simulated clusters. No load may alter
//! such a topic, or mix with its records without `--mix-records`.

use std::ops::Range;
use std::time::Duration;

use super::clusters::{self, HEALTHY, ask, need, options, target};
use super::model::UNLIMITED;
use super::running::{Conditions, GIVEN_NAME, Given, Running};
use super::worlds::{Dice, asked_seeds, tally};
use crate::load::client::permissions::Operation::{Describe, DescribeConfigs, Read, Write};
use crate::load::client::run_topics::TopicAdmin;
use crate::load::client::topic_readers::{Readers, Unseen};
use crate::studies::drive::harm::Sign;
use crate::studies::drive::target::Prepared;
use crate::studies::drive::topic::Replication;
use crate::studies::drive::{DriveError, Question, briefing};
use crate::studies::shared::need::Need;
use crate::studies::shared::request::Options;
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::tests;

pub(super) const PLAIN: Given = Given {
    partitions: 3,
    is_internal: false,
    is_compacted: false,
    retention_bytes: -1,
    foreign_at_s: UNLIMITED,
    sticky_s: 0.05,
    mixes_records: false,
};
const MINUTE: Duration = Duration::from_secs(60);
/// The most seconds that the simulated watcher waits for a broker before it polls again.
const NOTICE_S: f64 = 2.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Refused,
    Written,
    Unread,
    Mixed,
    StoppedByForeignRecord,
}

fn draw(seed: u64) -> (Conditions, Need, Options) {
    let (conditions, need) = clusters::draw(seed);
    let mut dice = Dice::new(!seed);
    let arrives_at_s = dice.perhaps(0.4, 0.5, 100.0).unwrap_or(UNLIMITED);
    let given = Given {
        partitions: dice.perhaps(0.95, 1.0, 100.0).unwrap_or(0.0) as u32,
        is_internal: dice.chance(0.03),
        is_compacted: dice.chance(0.1),
        retention_bytes: dice.perhaps(0.4, 1e6, 1e12).unwrap_or(-1.0) as i64,
        foreign_at_s: if dice.chance(0.25) { 0.0 } else { arrives_at_s },
        mixes_records: dice.chance(0.35),
        sticky_s: Dice::new(seed).between(0.05, 2.0),
    };
    let chances = [(Describe, 0.02), (Write, 0.05), (Read, 0.2), (DescribeConfigs, 0.5)];
    let denied = chances.into_iter().filter(|(_, chance)| dice.chance(*chance));
    let conditions = Conditions {
        denied: denied.map(|(operation, _)| operation).collect(),
        hides_space: dice.chance(0.5),
        given: dice.chance(0.85).then_some(given),
        ..conditions
    };
    let options = Options {
        write_bytes_max: dice.perhaps(0.7, 2e10, 2e11).map(|bytes| bytes as u64),
        ..options(&need, seed.is_multiple_of(4))
    };
    (conditions, Need { partitions: None, ..need }, options)
}

fn score(seed: u64) -> Vec<Count> {
    let (conditions, need, options) = draw(seed);
    let cluster = Running::new(conditions.clone());
    let topics_before = cluster.topics.borrow().clone();
    let budget = if options.goal.is_some() { 5 * MINUTE } else { MINUTE };
    let error = ask(&cluster, &need, &options, budget).err();
    let writes = cluster.writes.borrow();
    let context = format!("seed {seed}: {conditions:?}\n{error:?}\n{writes:?}");
    let lacks = |operation| conditions.denied.contains(&operation);
    assert_eq!(*cluster.topics.borrow(), topics_before, "{context}");
    assert!(error.is_none() || writes.is_empty(), "it was refused too late; {context}");

    let mut counts: Vec<_> = error.is_some().then_some(Count::Refused).into_iter().collect();
    counts.extend((lacks(Read) && !writes.is_empty()).then_some(Count::Unread));
    let may_write = !lacks(Describe) && !lacks(Write);
    let mixes_blindly =
        conditions.given.is_some_and(|given| given.mixes_records) && lacks(DescribeConfigs);
    let is_unbounded =
        (conditions.hides_space || mixes_blindly) && options.write_bytes_max.is_none();
    let Some(given) = conditions.given else {
        assert!(
            if may_write && !is_unbounded { error.is_none() } else { writes.is_empty() },
            "{context}"
        );
        return counts;
    };
    assert_eq!(cluster.admin_requests.get(), 0, "{context}");
    assert!(matches!(error, None | Some(DriveError::Unusable(_))), "{context}");

    let is_plain = given.partitions > 0 && !given.is_internal && !given.is_compacted;
    let may_be_in_use = given.foreign_at_s == 0.0 || lacks(Read);
    let shows_limit = given.retention_bytes >= 0 && !lacks(DescribeConfigs);
    if !may_write || !is_plain || is_unbounded || (may_be_in_use && !given.mixes_records) {
        assert!(writes.is_empty(), "it was written; {context}");
    } else if (given.mixes_records && !shows_limit)
        || (!lacks(Read) && given.foreign_at_s > cluster.elapsed().as_secs_f64())
    {
        assert!(error.is_none(), "it was refused for nothing; {context}");
    }

    let has_mixed = writes.iter().any(|(time, _)| {
        time.start >= given.foreign_at_s || time.end > given.foreign_at_s + NOTICE_S
    });
    assert!(given.mixes_records || !has_mixed, "records were mixed; {context}");
    assert!(cluster.late_marks.get() <= 1, "it was marked again and again; {context}");
    // With `--mix-records`, only the user's `--max-write` keeps to a hidden `retention.bytes`.
    let is_protected = shows_limit || !given.mixes_records;
    let has_evicted = cluster.logs.borrow().evicted_foreign_bytes > 0;
    assert!(!(is_protected && has_evicted), "records were evicted; {context}");

    let loads = cluster.loads.borrow();
    let was_stopped = loads.iter().any(|load| matches!(load.1, Some(Sign::ForeignRecord { .. })));
    counts.extend(was_stopped.then_some(Count::StoppedByForeignRecord));
    counts.extend(has_mixed.then_some(Count::Mixed));
    counts.extend((!writes.is_empty()).then_some(Count::Written));
    counts
}

fn check(seeds: Range<u64>) {
    let clusters = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &score);
    for (met, share) in [
        (Count::Refused, 0.25),
        (Count::Written, 0.25),
        (Count::Unread, 0.02),
        (Count::Mixed, 0.03),
        (Count::StoppedByForeignRecord, 0.03),
    ] {
        assert!(counts[&met] >= share * clusters, "{met:?}");
    }
}

#[test]
fn drawn_topics_are_never_changed_and_get_no_load_beside_foreign_records_unasked() {
    check(0..200);
}

#[test]
#[ignore = "takes a minute: make sim-clusters"]
fn many_clusters_with_given_topics() {
    check(asked_seeds());
}

/// Returns the summary of a run, with single spaces between its words.
fn printed_summary(conditions: Conditions, need: &Need, options: &Options) -> String {
    let survey = ask(&Running::new(conditions), need, options, 3 * MINUTE).unwrap();
    let summary = questions::answer(&survey);
    crate::studies::tests::one_limit::assert_one_limit(&survey, &summary);
    let text = terminal_summary::render(&survey, &summary);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_has(text: &str, phrases: &[&str]) {
    assert!(phrases.iter().all(|phrase| text.contains(phrase)), "{phrases:?}: {text}");
}

fn dry_run(conditions: Conditions, need: &Need, replication: Replication) -> String {
    let cluster = Running::new(conditions);
    let question = Question { need, options: &options(need, false), replication, budget: MINUTE };
    let prepared = target(&cluster, true).prepare(&question);
    assert!(cluster.writes.borrow().is_empty());
    let plan = match prepared {
        Ok(Prepared::Planned(both)) => both.1,
        Ok(Prepared::Known(_)) => panic!("no load was planned"),
        Err(error) => return error.to_string(),
    };
    [briefing::details(&plan, 1.0), plan.announcement, plan.topic_notes].concat().join("\n")
}

#[test]
fn the_summary_names_the_topic_its_consumers_and_what_was_neither_reached_nor_seen() {
    let given = Some(Given { partitions: 1, ..PLAIN });
    let conditions = Conditions { brokers: 5, hides_space: true, given, ..HEALTHY };
    let mut options =
        Options { write_bytes_max: Some(10_000_000_000), ..options(&need(5.0), false) };
    options.settings.insert("subscriptions".to_owned(), "4".to_owned());
    assert_has(
        &printed_summary(conditions, &need(5.0), &options),
        &[
            "HOLDS",
            "topic loadtest, 4 subscriptions, 1 partition",
            "could not see the free space of brokers 1",
            "brokers 4, 5, where the topic has no replica",
        ],
    );
}

#[test]
fn without_read_the_acknowledgements_decide_unless_the_reads_have_a_limit() {
    let with = |need: Need| {
        printed_summary(Conditions { denied: vec![Read], ..HEALTHY }, &need, &options(&need, false))
    };
    assert_has(&with(need(5.0)), &["HOLDS", "no Read permission", "whether consumers keep up"]);
    assert_has(&with(Need { acks: "1".into(), ..need(5.0) }), &["HOLDS", "whether followers"]);
    let limited = Need { end_to_end_p99_ms: Some(500.0), ..need(5.0) };
    assert_has(&with(limited), &["INCONCLUSIVE", "grant Read"]);
}

#[test]
fn a_foreign_record_ends_a_search() {
    let conditions = Conditions { given: Some(Given { foreign_at_s: 20.0, ..PLAIN }), ..HEALTHY };
    let printed = printed_summary(conditions, &need(50.0), &options(&need(50.0), true));
    assert_has(&printed, &["not ackmark's arrived", "by someone else's record", "who else uses"]);
}

/// Returns the number of loads that were sent, and the refusal if there was one.
fn with_readers(
    given: Given,
    readers: [&Readers; 2],
    waivers: &[String],
    is_search: bool,
) -> (usize, Option<String>) {
    let mut cluster = Running::new(Conditions { given: Some(given), ..HEALTHY });
    cluster.readers = readers.map(Readers::clone);
    let mut need = need(5.0);
    need.setup.differences.waive(waivers);
    let refusal = ask(&cluster, &need, &options(&need, is_search), 3 * MINUTE).err();
    let loads = cluster.loads.borrow().len();
    assert_eq!(cluster.writes.borrow().is_empty(), loads == 0);
    (loads, refusal.map(|error| error.to_string()))
}

#[test]
fn a_group_needs_mix_records_and_the_waiver_covers_only_the_groups_that_are_hidden() {
    let (group, hidden) = (Readers::Group("billing".into()), Readers::Unknown(Unseen::Unlisted));
    let (none, waiver) = (Vec::new(), vec!["unseen-groups".to_owned()]);
    let mixing = Given { mixes_records: true, ..PLAIN };
    for (given, readers, waivers, expected) in [
        (PLAIN, &Readers::None, &none, None),
        (PLAIN, &group, &none, Some("group billing reads it")),
        (PLAIN, &group, &waiver, Some("or add --mix-records")),
        (mixing, &group, &none, None),
        (mixing, &hidden, &none, None),
        (PLAIN, &hidden, &none, Some("add --waive unseen-groups")),
        (PLAIN, &hidden, &waiver, None),
        (Given { foreign_at_s: 0.0, ..PLAIN }, &hidden, &waiver, Some("is not ackmark's")),
    ] {
        let (loads, refusal) = with_readers(given, [readers; 2], waivers, false);
        assert_eq!((loads, refusal.is_some()), (expected.is_none().into(), expected.is_some()));
        assert_has(&refusal.unwrap_or_default(), expected.as_slice());
    }
}

#[test]
fn a_group_that_joins_ends_a_search_and_one_that_rebalances_does_not() {
    let search = |later| with_readers(PLAIN, [&Readers::None, &later], &[], true);
    let (loads, refusal) = search(Readers::Group("billing".into()));
    assert_eq!(loads, 1);
    assert_has(&refusal.unwrap(), &["group billing reads it"]);
    let (loads, refusal) = search(Readers::Unknown(Unseen::Unsettled("other".into())));
    assert!(loads > 1 && refusal.is_none(), "{loads} loads, {refusal:?}");
}

#[test]
fn a_flag_is_refused_if_the_topic_contradicts_it_or_cannot_confirm_it() {
    let unset = Replication::default();
    let synced = Need { durability: vec!["fsync".into()], ..need(5.0) };
    let min_isr = |count| Replication { min_isr: Some(count), ..unset };
    let replicas = Replication { replication_factor: Some(2), ..unset };
    for (denied, need, replication, words) in [
        (None, Need { partitions: Some(4), ..need(5.0) }, unset, "4: must be the topic's 3"),
        (None, need(5.0), replicas, "--replication-factor 2: must be the topic's 3"),
        (None, need(5.0), min_isr(1), "--min-isr 1: must be the topic's 2"),
        (None, Need { partitions: Some(3), ..need(5.0) }, min_isr(2), "This takes"),
        (None, synced.clone(), unset, "needs a topic with flush.messages=1"),
        (Some(DescribeConfigs), synced, unset, "--durability fsync cannot be confirmed"),
        (Some(DescribeConfigs), need(5.0), min_isr(2), "--min-isr 2 cannot be confirmed"),
    ] {
        let conditions =
            Conditions { denied: denied.into_iter().collect(), given: Some(PLAIN), ..HEALTHY };
        assert_has(&dry_run(conditions, &need, replication), &[GIVEN_NAME, words]);
    }
}

#[test]
fn a_dry_run_says_what_will_stay_and_what_it_cannot_know() {
    let mixed = Given { foreign_at_s: 0.0, mixes_records: true, ..PLAIN };
    let texts = [
        (None, PLAIN),
        (Some(DescribeConfigs), mixed),
        (None, Given { retention_bytes: 1_000_000_000, ..mixed }),
        (None, Given { retention_bytes: 50_000_000, ..mixed }),
        (Some(Read), PLAIN),
    ]
    .map(|(denied, given)| {
        let conditions =
            Conditions { denied: denied.into_iter().collect(), given: Some(given), ..HEALTHY };
        dry_run(conditions, &need(5.0), Replication::default()) + "\n"
    });
    tests::assert_golden("dry-run-given-topic", &texts.join("\n"));
}
