//! Builds an example run for each row of the table of bottlenecks, checks that each example selects
//! its row, and writes the manual's list of bottlenecks.

use super::{Limit, UNKNOWN, in_words, rows};
use crate::analysis::results::client_view::{BrokerEvent, Refusal};
use crate::analysis::results::stalls::{Cause, Shares};
use crate::studies::drive::connections::ConnectionLimit;
use crate::studies::shared::judge::advice;
use crate::studies::shared::judge::decision::Decision;
use crate::studies::shared::judge::drive_use::Sustained;
use crate::studies::shared::judge::evidence::{Control, Evidence};
use crate::studies::shared::judge::lateness::{Lateness, ReadWait};
use crate::studies::shared::judge::queues::{Lag, Queue, Remainder};
use crate::studies::shared::judge::wait::Wait;
use crate::studies::shared::judge::windows::FewProducers;
use crate::studies::shared::need::Need;
use crate::studies::shared::need::Outcome::{self, Fails, Inconclusive};
use crate::studies::shared::stored::Record;
use crate::studies::shared::system::System;
use crate::studies::shared::tail::Late;
use crate::studies::tests::blank_record;
use crate::studies::tests::verdict::need;

pub(super) const FEW_CONNECTIONS: ConnectionLimit =
    ConnectionLimit { broker: 2, answered: 9, is_per_address: false };
pub(super) const FEW_PRODUCERS: FewProducers =
    FewProducers { are_the_users: true, enough: 8, linger_ms: None };
pub(super) const SMALL_WRITES: Sustained =
    Sustained { bytes_per_s: 4e6, writes_per_s: 250.0, copies: 3.0, log_bytes_per_s: None };

type Change = fn(&mut Evidence);

impl Evidence {
    fn with(mut self, change: Change) -> Evidence {
        change(&mut self);
        self
    }

    pub(super) fn of_cluster(self) -> Evidence {
        Evidence { system: System::Existing, ..self }
    }
}

pub(super) fn behind(change: Change) -> Evidence {
    Evidence { producers: Queue::Grew(Lag::Acknowledged(0.5)), ..Evidence::default() }.with(change)
}

pub(super) fn on_cluster(change: Change) -> Evidence {
    behind(change).of_cluster()
}

pub(super) fn full(change: Change) -> Evidence {
    let known = behind(|seen| seen.usage.drive_bytes_per_s_max = Some(100e6));
    Evidence { fills_drive: true, drive_share: Some(1.0), ..known }.with(change)
}

pub(super) fn read_slowly(change: Change) -> Evidence {
    Evidence { consumers: Queue::Grew(Lag::Consumers(9.0)), ..Evidence::default() }.with(change)
}

pub(super) fn unseen_followers() -> Evidence {
    Evidence {
        system: System::Kafka,
        ..read_slowly(|seen| seen.followers = Queue::Unclear(Lag::Followers))
    }
}

pub(super) fn lost(remainder: Remainder) -> Evidence {
    Evidence { balance: Queue::Grew(Lag::Remainder(remainder)), ..Evidence::default() }
}

pub(super) fn late(change: Change) -> Evidence {
    let lateness = Lateness {
        limit_ms: 30.0,
        late: Late::often(),
        p99_ms: Some(45.0),
        p50_ms: Some(29.0),
        worst_ms: 60.0,
        unseen_share: 0.0,
        is_lasting: true,
        is_end_to_end: false,
        read_wait: None,
    };
    Evidence { lateness: Some(lateness), ..Evidence::default() }.with(change)
}

pub(super) fn read_late(wait: ReadWait) -> Evidence {
    let mut evidence = late(|_| {});
    evidence.lateness.as_mut().unwrap().read_wait = Some(wait);
    evidence
}

pub(super) fn stalled(cause: Cause) -> Evidence {
    Evidence { shares: Shares(vec![(cause, 1.0)]), ..late(|_| {}) }
}

pub(super) fn cleared() -> Evidence {
    let control =
        Control { p99_ms: 2.0, late_share: 0.0, seconds: 9.0, expected_late_seconds: 9.0 };
    Evidence { control: Some(control), ..late(|_| {}) }
}

pub(super) fn event() -> Vec<BrokerEvent> {
    vec![BrokerEvent { broker: 2, second: 14 }]
}

pub(super) fn refusals() -> Vec<Refusal> {
    vec![Refusal { error: "REQUEST_TIMED_OUT".to_owned(), message: None, batches: 9 }]
}

fn named(evidence: &Evidence) -> (Outcome, Vec<&'static str>) {
    let decision = Decision::of(&blank_record(), evidence);
    (decision.outcome, decision.limits.iter().map(|limit| limit.name).collect())
}

#[test]
fn each_example_selects_its_row_alone() {
    let id = |row: &Limit| (row.name, row.shown_by.words);
    for row in rows().chain([&UNKNOWN]) {
        let found = Decision::of(&blank_record(), &(row.example)()).limits;
        assert_eq!(found.into_iter().map(id).collect::<Vec<_>>(), [id(row)]);
    }
}

#[test]
fn each_sentence_begins_with_the_name_of_its_limit() {
    for row in rows().chain([&UNKNOWN]) {
        let sentence = Decision::of(&blank_record(), &(row.example)()).sentence.unwrap();
        assert!(sentence.starts_with(&in_words(row.name)), "{}: {sentence}", row.name);
    }
}

#[test]
fn a_job_that_takes_only_idle_time_changes_no_limit() {
    for row in rows() {
        let alone = (row.example)();
        let mut beside = alone.clone();
        if alone.usage.busy.is_none() {
            beside.usage.busy = Some(1.0);
            beside.usage.waiting = Some(1.0);
            beside.usage.other_processes = 0.8;
            beside.usage.broker_queued = Some(0.05);
            assert_eq!(named(&beside), named(&alone));
        }
    }
}

#[test]
fn a_quota_that_delays_the_generator_fails_only_brokers_that_share_it() {
    let mut evidence = late(|seen| seen.outside.is_driver_the_limit = true);
    evidence.usage.throttled = 0.6;
    assert_eq!(named(&evidence), (Inconclusive, vec!["cpu_quota"]));
    evidence.usage.is_beside_load_generator = true;
    assert_eq!(named(&evidence), (Fails, vec!["cpu_quota"]));
}

#[test]
fn an_idle_drive_is_not_full() {
    let mut evidence = full(|seen| seen.sync_ms = 1.0);
    for (utilisation, limit) in [(0.05, "disk_limit"), (1.0, "drive_bandwidth")] {
        evidence.usage.drive_utilisation = Some(utilisation);
        assert_eq!(named(&evidence), (Fails, vec![limit]));
    }
}

#[test]
fn slow_syncs_of_an_idle_drive_are_those_of_a_limit_on_requests() {
    let mut evidence = late(|seen| seen.sync_ms = 7.5);
    evidence.usage.drive_bytes_per_s = Some(3e6);
    evidence.usage.drive_writes_per_s = Some(90.0);
    evidence.usage.write_limits.writes_per_s = Some(150.0);
    for (utilisation, limit) in [(0.01, "disk_limit"), (1.0, "drive_syncs")] {
        evidence.usage.drive_utilisation = Some(utilisation);
        assert_eq!(named(&evidence), (Fails, vec![limit]));
    }
}

#[test]
fn an_io_limit_that_the_load_far_exceeded_is_not_its_limit() {
    for (written, sync_ms, is_named) in [(7.9e6, 1.0, true), (8.1e6, 1.0, false), (48e6, 0.0, true)]
    {
        let mut evidence = Evidence { sync_ms, ..stalled(Cause::DiskLimit) };
        evidence.usage.write_limits.bytes_per_s = Some(4e6);
        evidence.usage.drive_bytes_per_s = Some(written);
        evidence.usage.log_bytes_per_s = Some(written);
        assert_eq!(named(&evidence).1 == ["disk_limit"], is_named, "{written}");
    }
}

#[test]
fn no_number_of_producers_makes_up_for_the_distance() {
    let mut evidence = on_cluster(|seen| seen.wait = Some(Wait::Distance));
    evidence.few_producers = Some(FewProducers { are_the_users: false, ..FEW_PRODUCERS });
    assert_eq!(named(&evidence), (Fails, vec!["distance"]));
}

/// Builds the record of a verdict with two threads and `count` producers.
fn with_producers(count: u32, is_one_per_thread: bool) -> Record {
    let mut need = Need { system: System::Existing, ..need(50.0) };
    need.setup.producers.count = Some(count);
    need.setup.producers.is_one_per_thread = is_one_per_thread;
    let mut record = Record { need: Some(need), ..blank_record() };
    record.plan.driver_threads = 2;
    record
}

#[test]
fn only_a_number_of_producers_that_the_user_named_fails_for_their_send_buffers() {
    let evidence = on_cluster(|seen| seen.full_send_buffer_bytes = Some(131_072));
    for (is_one_per_thread, outcome) in [(false, Fails), (true, Inconclusive)] {
        let decision = Decision::of(&with_producers(2, is_one_per_thread), &evidence);
        assert_eq!(decision.outcome, outcome);
    }
}

#[test]
fn the_advice_of_more_threads_keeps_the_producers() {
    let evidence = on_cluster(|seen| seen.outside.is_driver_the_limit = true);
    for (count, words) in [(16, "threads with --producers 16"), (2, "as many --producers")] {
        let remedy = Decision::of(&with_producers(count, false), &evidence).remedy.unwrap();
        assert!(remedy.contains(words), "{remedy}");
    }
}

#[test]
fn busy_cpus_are_named_instead_of_a_drive_only_if_that_was_often_idle() {
    for (utilisation, name) in [(0.05, "disk_limit"), (0.6, "cpus"), (1.0, "drive_bandwidth")] {
        let mut evidence = full(|seen| (seen.usage.busy, seen.sync_ms) = (Some(0.99), 1.0));
        evidence.usage.drive_utilisation = Some(utilisation);
        assert_eq!(named(&evidence), (Fails, vec![name]));
    }
}

#[test]
fn one_fast_probe_does_not_make_a_limit_on_bandwidth_one_on_iops() {
    let is_capped = |speeds: [f64; 3]| {
        let mut drive = blank_record().drive;
        speeds.iter().for_each(|speed| drive.add_probe(0.0, &[*speed]));
        drive.deep_bytes_per_s = Some(200e6);
        drive.is_capped_by_requests(f64::INFINITY)
    };
    assert!(is_capped([400e6, 390e6, 200e6]) && !is_capped([400e6, 205e6, 200e6]));
}

#[test]
fn two_waits_of_like_length_are_both_named() {
    let evidence = Evidence { sync_ms: 5.0, round_trip_ms: 6.0, ..late(|_| {}) };
    assert_eq!(named(&evidence), (Fails, vec!["drive_syncs", "distance"]));
}

#[test]
fn followers_that_no_consumer_shows_need_a_subscription_and_not_a_longer_run() {
    let seen = Evidence { followers: Queue::Unclear(Lag::Followers), ..Evidence::default() };
    let seen = seen.of_cluster();
    let next = advice::to_decide(&seen, &Decision::of(&blank_record(), &seen));
    assert!(
        matches!(&next, Some(advice::Change::Remedy(words)) if words.contains("a subscription")),
        "{next:?}"
    );
}

#[test]
fn the_manual_lists_every_row() {
    const HEAD: &str = "|---|---|---|---|---|---|\n";
    let mut all: Vec<_> = rows().chain([&UNKNOWN]).collect();
    all.sort_by_key(|row| (row.explains.is_some(), row.grade));
    let columns = |row: &Limit| {
        let grade = row.explains.map_or(format!("{:?}", row.grade), |_| "Instead".to_owned());
        format!("{grade} | {:?} | {}", row.place, row.shown_by.words)
    };
    let exclusions = |row: &Limit| -> Vec<&'static str> {
        row.ruled_out_by.iter().map(|fact| fact.words).collect()
    };
    // Neighbouring rows that differ only in their names share a line.
    let groups: Vec<&[&Limit]> = all
        .chunk_by(|one, next| columns(one) == columns(next) && exclusions(one) == exclusions(next))
        .collect();
    // A fact that is a line's evidence is cited by the number of that line.
    let cite = |words: &'static str| {
        let found = groups.iter().position(|group| group[0].shown_by.words == words);
        found.map_or_else(|| words.to_owned(), |index| (index + 1).to_string())
    };
    let name = |row: &Limit| {
        let decision = Decision::of(&blank_record(), &(row.example)());
        format!("`{}`{}", row.name, if decision.excuse.is_some() { " †" } else { "" })
    };
    let line = |index: usize| {
        let group = groups[index];
        format!(
            "| {} | {} | {} | {} |\n",
            index + 1,
            group.iter().copied().map(name).collect::<Vec<_>>().join(", "),
            columns(group[0]),
            exclusions(group[0]).into_iter().map(cite).collect::<Vec<_>>().join("; "),
        )
    };
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/limits.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (introduction, _) = page.split_once(HEAD).unwrap();
    let table: String = (0..groups.len()).map(line).collect();
    expect_test::expect_file![path].assert_eq(&format!("{introduction}{HEAD}{table}"));
}
