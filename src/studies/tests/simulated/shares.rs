//! Tests loads that are split over several processes (`--share`) on simulated running clusters, and
//! the verdict on their merged results.

use std::rc::Rc;
use std::time::Duration;

use super::clusters::{HEALTHY, need, options, target};
use super::given_topics::PLAIN;
use super::running::{Conditions, Running};
use crate::analysis::results::measured::latency;
use crate::analysis::results::schema::{INTERRUPTED, Repeat, Status};
use crate::runtime::measure::environment::Fact;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::connections::Clients;
use crate::studies::drive::harm::Sign;
use crate::studies::drive::planned_verdict::PlannedVerdict;
use crate::studies::drive::shares::Share;
use crate::studies::drive::shares::ledger::{Entry, Ledger};
use crate::studies::drive::shares::topic_clock::EndReading;
use crate::studies::drive::shares::whole::{StoredShare, join};
use crate::studies::drive::target::{Plan, Prepared};
use crate::studies::drive::topic::Replication;
use crate::studies::drive::{Question, verdict};
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::request::Options;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::{questions, terminal_summary};

/// The shares' start time. That time lies centuries ahead, and a simulated cluster does not wait
/// for it.
const START_AT_MS: u64 = 1 << 44;
const WRITE_BYTES_MAX: u64 = 5_000_000_000;

pub(super) fn share(index: u32, count: u32) -> Option<Share> {
    Some(Share { index, count, start_at_ms: START_AT_MS })
}

fn planned(cluster: &Running, need: &Need, share: Option<Share>) -> (PlannedVerdict, Plan) {
    let options = &Options { write_bytes_max: Some(WRITE_BYTES_MAX), ..options(need, false) };
    let budget = Duration::from_secs(60);
    let question = Question { need, options, replication: Replication::default(), budget };
    match target(cluster, false).for_share(share).prepare(&question).unwrap() {
        Prepared::Planned(both) => *both,
        Prepared::Known(known) => panic!("{:?}", known.survey.foregone_reason()),
    }
}

fn run(conditions: Conditions, need: &Need, share: Option<Share>) -> Survey {
    run_on(&Running::new(conditions), need, share)
}

fn run_on(cluster: &Running, need: &Need, share: Option<Share>) -> Survey {
    let (verdict, plan) = planned(cluster, need, share);
    verdict::run(&target(cluster, false).for_share(share), verdict, plan).unwrap().survey
}

fn healthy(need: &Need, count: u32) -> Vec<Survey> {
    (0..count).map(|index| run(HEALTHY, need, share(index, count))).collect()
}

#[track_caller]
fn assert_whole(shares: Vec<Survey>, outcome: Outcome, words: &str) -> Survey {
    let whole = join(
        &shares.into_iter().map(|survey| StoredShare::new(survey).unwrap()).collect::<Vec<_>>(),
    )
    .unwrap();
    let summary = questions::answer(&whole);
    let printed =
        terminal_summary::render(&whole, &summary).split_whitespace().collect::<Vec<_>>().join(" ");
    crate::studies::tests::one_limit::assert_one_limit(&whole, &summary);
    assert!(
        summary.verdict.unwrap().outcome == outcome && printed.contains(words),
        "{words}: {printed}"
    );
    whole
}

fn cluster(survey: &mut Survey) -> &mut Cluster {
    survey.record.cluster.as_mut().unwrap()
}

fn repeat(survey: &mut Survey) -> &mut Repeat {
    &mut survey.results[0].cells[0].repeats[0]
}

#[test]
fn the_records_and_producers_of_all_shares_are_those_of_one_process() {
    for producers in [None, Some(7)] {
        let mut need = need(10.0);
        need.setup.producers.count = producers;
        let sizes = |share| {
            let workload = planned(&Running::new(HEALTHY), &need, share).1.workload;
            (workload.matrix.pacings[0].rate_per_s().unwrap(), workload.load.producers)
        };
        let parts = (0..3).map(|index| sizes(share(index, 3)));
        assert_eq!(parts.reduce(|a, b| (a.0 + b.0, a.1 + b.1)), Some(sizes(None)));
    }
}

#[test]
fn shares_at_any_distance_run_equally_long_within_their_part_of_the_cap() {
    let need = Need { record_bytes: 100, ..need(30.0) };
    let lengths = [(0, 1e-4), (1, 0.02), (2, 0.3)].map(|(index, round_trip_s)| {
        let cluster = Running::new(Conditions { round_trip_s, ..HEALTHY });
        let (verdict, plan) = planned(&cluster, &need, share(index, 3));
        let written = plan.workload.cluster.replication_factor as f64 * verdict.copy_bytes();
        assert!(written <= WRITE_BYTES_MAX as f64 / 3.0, "{written}");
        plan.workload.load.duration
    });
    assert_eq!(lengths, [lengths[0]; 3]);
}

#[test]
fn shares_together_leave_a_quarter_of_the_free_connections() {
    let taken = (0..3).map(|index| {
        let cluster = Running::new(Conditions { free_connections: 36, ..HEALTHY });
        let plan = planned(&cluster, &need(30.0), share(index, 3)).1;
        Clients::of(&plan.workload, plan.external.load.fetch_connections as u32).connections()
    });
    assert_eq!(taken.sum::<u32>(), 27);
}

#[test]
fn a_limit_for_each_address_leaves_every_share_what_one_process_would_get() {
    let limited = Conditions { free_connections: 36, is_limit_per_address: true, ..HEALTHY };
    let mut need = need(8.0);
    need.setup.producers.count = Some(16);
    let mut survey = run(limited, &need, share(0, 8));
    assert_eq!(cluster(&mut survey).connection_limit, None);
    assert_eq!(questions::answer(&survey).verdict.unwrap().outcome, Outcome::Holds);
}

fn two_on_one_topic() -> Vec<Survey> {
    let conditions = Conditions { given: Some(PLAIN), ..HEALTHY };
    let first = Running::new(conditions.clone());
    let second = Running::with_logs(conditions, Rc::clone(&first.logs));
    vec![run_on(&first, &need(6.0), share(0, 2)), run_on(&second, &need(6.0), share(1, 2))]
}

#[test]
fn the_growth_of_their_topic_shows_whether_shares_ran_together() {
    let with = |late_records: i64| {
        let mut shares = two_on_one_topic();
        for (survey, first) in shares.iter_mut().zip([0, late_records]) {
            let reading = |ms| EndReading { sent_ms: ms, answered_ms: ms + 2, records: first + ms };
            cluster(survey).end_readings = [0, 400, 800, 8_000].map(reading).into();
        }
        shares
    };
    assert_whole(with(20_000), Outcome::Inconclusive, "share 1 began at least 8.0 s after share 0");
    assert_whole(with(801), Outcome::Inconclusive, "share 1 began at least 0.80 s after");
    let whole = assert_whole(with(401), Outcome::Holds, "from 2 shares");
    assert!(whole.record.shares().iter().all(|share| share.is_clock_known));
    assert_whole(two_on_one_topic(), Outcome::Holds, "whether the shares' clocks agreed");
}

#[test]
fn a_share_awaits_its_own_records_in_the_partitions_that_it_reads_and_counts_the_others() {
    let with = |own_missing: u64, others_missing: u64| {
        let mut shares = two_on_one_topic();
        for (survey, partition) in shares.iter_mut().zip([0, 1]) {
            let missing = [own_missing, others_missing].map(|count| count * partition as u64);
            let counts = &mut repeat(survey).counts;
            let for_others = counts.acknowledged_records / 2;
            counts.consumed_records -= for_others + missing[0];
            let window = &mut survey.results[0].cells[0].steady_state.as_mut().unwrap().windows[0];
            window.client_view.as_mut().unwrap().records_for_other_readers = Some(for_others);
            let entry = |partition, records| Entry { partition, records, start: 0, end: 100 };
            cluster(survey).ledger = Some(Ledger {
                acknowledged: vec![entry(0, 50), entry(1, 50)],
                consumed: vec![entry(partition, 100 - missing[0] - missing[1])],
            });
        }
        shares
    };
    assert_whole(with(0, 0), Outcome::Holds, "from 2 shares");
    assert_whole(with(1, 0), Outcome::Fails, ", 1 reached no consumer");
    assert_whole(with(1, 2), Outcome::Fails, ", 3 reached no consumer");
    assert_whole(with(0, 1), Outcome::Fails, ", 1 reached no consumer");
}

#[test]
fn a_share_that_timed_no_read_leaves_the_end_to_end_limit_to_the_whole() {
    let need = Need { end_to_end_p99_ms: Some(500.0), ..need(6.0) };
    let mut survey = run(Conditions { given: Some(PLAIN), ..HEALTHY }, &need, share(1, 2));
    let counts = &mut repeat(&mut survey).counts;
    counts.consumed_records = 0;
    let for_others = Some(counts.acknowledged_records);
    let window = &mut survey.results[0].cells[0].steady_state.as_mut().unwrap().windows[0];
    window.client_view.as_mut().unwrap().records_for_other_readers = for_others;
    let summary = questions::answer(&survey);
    let printed = terminal_summary::render(&survey, &summary)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert_eq!(summary.verdict.unwrap().outcome, Outcome::Holds, "{printed}");
    assert!(printed.contains("the end-to-end limit, since this share timed too few"), "{printed}");
}

#[test]
fn shares_that_timed_few_or_none_of_their_records_say_so_and_do_not_blame_the_login() {
    let need = Need { end_to_end_p99_ms: Some(500.0), ..need(6.0) };
    let with = |timed_records: u64| {
        let conditions = Conditions { given: Some(PLAIN), ..HEALTHY };
        let shares = (0..2).map(|index| {
            let mut survey = run(conditions.clone(), &need, share(index, 2));
            let mut histogram = LatencyHistogram::new();
            histogram.record_n_ns(10_000_000, timed_records);
            let measured = repeat(&mut survey);
            measured.consumed = latency(&histogram.with_event_count(timed_records));
            measured.counts.consumed_records = timed_records;
            let for_others = Some(measured.counts.acknowledged_records - timed_records);
            let window = &mut survey.results[0].cells[0].steady_state.as_mut().unwrap().windows[0];
            window.client_view.as_mut().unwrap().records_for_other_readers = for_others;
            cluster(&mut survey).ledger = None;
            survey
        });
        shares.collect()
    };
    assert_whole(with(0), Outcome::Inconclusive, "No share wrote to a partition that it reads");
    assert_whole(with(20), Outcome::Inconclusive, "timed to measure an end-to-end p99; p50");
    assert_whole(with(20), Outcome::Inconclusive, " ms to the acknowledgement.");
}

#[test]
fn a_deleted_topic_leaves_the_verdict_open_however_far_the_load_fell_behind() {
    let slow = Conditions { bytes_per_s: 1e6, given: Some(PLAIN), ..HEALTHY };
    let mut shares: Vec<Survey> =
        (0..2).map(|index| run(slow.clone(), &need(6.0), share(index, 2))).collect();
    cluster(&mut shares[1]).stop = Some(Sign::TopicDeleted);
    assert_whole(shares, Outcome::Inconclusive, "topic was deleted during the run");
}

#[test]
fn the_share_with_the_fewest_free_connections_limits_the_producers_of_the_whole() {
    let mut shares = healthy(&need(6.0), 3);
    for (survey, most) in shares.iter_mut().zip([None, Some(5), Some(8)]) {
        cluster(survey).producers_max = most;
    }
    let mut whole = assert_whole(shares, Outcome::Holds, "from 3 shares");
    assert_eq!(cluster(&mut whole).producers_max, Some(15));
}

#[test]
fn the_merged_histogram_decides_and_not_the_worst_share() {
    for (late_records, outcome, p99_ms) in
        [(1_500, Outcome::Holds, 10), (6_000, Outcome::Fails, 300)]
    {
        let mut shares = healthy(&Need { p99_ms: Some(100.0), ..need(6.0) }, 3);
        for (survey, late_records) in shares.iter_mut().zip([0, late_records, 0]) {
            let mut histogram = LatencyHistogram::new();
            histogram.record_n_ns(10_100_000, 100_000 - late_records);
            histogram.record_n_ns(300_500_000, late_records);
            repeat(survey).acknowledged = latency(&histogram.with_event_count(10_000));
        }
        repeat(&mut shares[1])
            .intervals
            .iter_mut()
            .for_each(|interval| interval.max_ns = Some(300_500_000));
        let mut whole = assert_whole(shares, outcome, " 1 fails ");
        let merged = &repeat(&mut whole).acknowledged;
        assert_eq!((merged.count, merged.events()), (300_000, 30_000));
        assert_eq!(merged.percentiles_ns["p99"] / 1_000_000, p99_ms);
    }
}

#[test]
fn a_quota_that_stops_one_of_many_shares_fails_the_whole() {
    let need = need(20.0);
    let mut shares = healthy(&need, 10);
    shares[4] = run(Conditions { quota_bytes_per_s: 1.8e6, ..HEALTHY }, &need, share(4, 10));
    assert!(shares[4].record.stop().is_some());
    assert_whole(shares, Outcome::Fails, "quota");
}

#[test]
fn only_all_shares_of_one_run_in_step_give_a_verdict() {
    type Change = fn(&mut Vec<Survey>);
    let changes: [(Change, &str); 9] = [
        (|all| drop(all.remove(1)), "Share 1 of 3 is missing"),
        (|all| all.push(run(HEALTHY, &need(6.0), share(2, 3))), "Share 2 of 3 is doubled"),
        (|all| cluster(&mut all[2]).share = share(2, 4), "differ in their number: 3 and 4"),
        (|all| all[1] = run(HEALTHY, &need(9.0), share(1, 3)), "differ in need.bytes_per_s"),
        (
            |all| {
                all[1].results[0].environment.cluster =
                    Fact::from_json(serde_json::json!({ "id": "b" }))
            },
            "the cluster's id",
        ),
        (|all| cluster(&mut all[0]).share.as_mut().unwrap().start_at_ms += 1, "out of step"),
        (
            |all| cluster(&mut all[2]).start_offset_ms = Some([9_010, 9_020]),
            "share 2 began 2.0 s after",
        ),
        (|all| all[0].results.clear(), "Share 0 of 3 measured nothing"),
        (|all| interrupt(repeat(&mut all[1])), "ended after 20 s (interrupted)"),
    ];
    // The controller's own clock may be wrong, and a reading with a long round trip proves no
    // difference in start times.
    let in_step = || {
        let mut shares = healthy(&need(6.0), 3);
        for (survey, offset) in
            shares.iter_mut().zip([[7_000, 7_010], [6_000, 9_000], [7_300, 7_310]])
        {
            cluster(survey).start_offset_ms = Some(offset);
        }
        shares
    };
    assert_whole(in_step(), Outcome::Holds, "HOLDS: 6.0 MB/s, from 3 shares");
    assert_whole(healthy(&need(6.0), 3), Outcome::Holds, "whether the shares' clocks agreed");
    for (change, words) in changes {
        let mut shares = in_step();
        change(&mut shares);
        assert_whole(shares, Outcome::Inconclusive, words);
    }
}

fn interrupt(repeat: &mut Repeat) {
    repeat.measured_s = 20.0;
    repeat.status = Status::Partial;
    repeat.status_reason = Some(INTERRUPTED.to_owned().into());
}
