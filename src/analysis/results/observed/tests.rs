use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::evidence::{Crossings, PlacementEvidence, StoreEvidence, TopicEvidence};
use super::table::{RULES, Source};
use super::*;
use crate::analysis::results::measured::{self, tests::repeat};
use crate::analysis::results::storage::Storage;
use crate::analysis::results::traffic::Flow;
use crate::config::keys;
use crate::kafka::types::SystemKind;
use crate::runtime::measure::delay::{Holds, Setting};
use crate::runtime::measure::evidence::{
    ConsumerEvidence, LoadEvidence, ProducerEvidence, Reuse, ThreadEvidence,
};

/// Builds the first cell of a workload with one repeat, which ran as requested except for what
/// `change` does.
fn observed(tables: &str, change: impl FnOnce(&mut Measured, &mut Evidence)) -> Cell {
    observed_in(1, tables, change)
}

/// Builds a cell as [`observed`] does, but with `count` repeats, of which `change` alters the
/// first.
fn observed_in(
    count: usize,
    tables: &str,
    change: impl FnOnce(&mut Measured, &mut Evidence),
) -> Cell {
    let text = format!("name = \"t\"\n[load]\nrepeats = {count}\n{tables}");
    let workload = Workload::from_text(Path::new("t.toml"), &text).unwrap();
    let planned = workload.cells()[0];
    let factors = measured::cell(&workload, &planned, &[], None).factors;
    let setting = |(key, value): (&'static str, String)| match table::rule(key).map(|rule| rule.1) {
        Some(Source::Topic(setting)) => (setting.to_owned(), value),
        _ => (key.to_owned(), value),
    };
    let settings: BTreeMap<_, _> =
        table::asked(&workload, &factors).into_iter().map(setting).collect();
    let mut repeats: Vec<_> = (0..count).map(|index| repeat(index, 1_000, 100_000)).collect();
    for measured in &mut repeats {
        measured.counts.consumed_records = 1_000;
        measured.schedule_lag.record_ns(10_000);
    }
    let producer = ProducerEvidence {
        sockets: 1,
        used_per_leader: vec![1],
        requests: 1_000,
        ..Default::default()
    };
    let consumer = ConsumerEvidence {
        is_present: true,
        committed_per_s: Some(1_000.0),
        has_own_records: true,
        value_bytes: Some(1_024),
        has_producer_id: Some(false),
        ..Default::default()
    };
    let cpus = [("broker-1".to_owned(), vec![0, 1, 3]), ("driver".to_owned(), vec![0])].into();
    let evidence = Evidence {
        system: SystemKind::Ackmark,
        load: LoadEvidence {
            producer,
            consumer,
            threads: ThreadEvidence { producers: 1, ..Default::default() },
            ..LoadEvidence::default()
        },
        driver_cpus: Some(0.1),
        brokers: vec![settings.clone(); 3],
        store: Some(StoreEvidence::default()),
        topic: Ok(TopicEvidence {
            partitions: 1,
            replicas: 3,
            in_sync: 3,
            crossings: Crossings::default(),
        }),
        topic_configs: Ok(settings.clone()),
        placement: Some(PlacementEvidence { cpus, shares_cores: true, cores: 3, cores_needed: 5 }),
        holds: Some(Vec::new()),
    };
    let mut evidence = vec![evidence; count];
    change(&mut repeats[0], &mut evidence[0]);
    let mut cell = measured::cell(&workload, &planned, &repeats, None);
    let (log_layout, counts) = (
        settings["log_layout"].clone(),
        [("syncs".to_owned(), 0), ("records".to_owned(), 9)].into(),
    );
    cell.storage = Some(Storage { log_layout, counts, ..Storage::default() });
    apply(&workload, &mut cell, &repeats, &evidence);
    cell
}

fn warns(cell: &Cell, words: &str) -> bool {
    cell.warnings.iter().any(|warning| warning.to_string().contains(words))
}

const REMOTE: &str = "[cluster]\nreplication = \"remote-wal\"";

fn read_from_store(measured: &mut Measured, bytes: u64) {
    let flow = |purpose: &str| Flow {
        purpose: purpose.to_owned(),
        from_zone: None,
        to_zone: None,
        messages: bytes,
        bytes,
    };
    measured.traffic = vec![flow("put"), flow("get")];
}

fn held(name: &str, asked_us: u64, achieved_us: u64, frames: u64) -> (String, Holds) {
    let [asked, achieved] = [asked_us, achieved_us].map(Duration::from_micros);
    (name.to_owned(), Holds::of((Setting::ZoneRtt, asked), achieved, frames))
}

fn held_for_the_controller() -> Vec<(String, Holds)> {
    let asked = Duration::from_millis(1);
    vec![("broker 1".to_owned(), Holds::of((Setting::ControllerRtt, asked), asked, 10))]
}

#[test]
fn equal_round_trips_do_not_confirm_each_other() {
    for (holds, verdicts) in [
        (held_for_the_controller(), [Verdict::NotExercised, Verdict::Confirmed]),
        (vec![held("a", 1_000, 1_000, 10)], [Verdict::Confirmed, Verdict::Unobserved]),
    ] {
        let tables = "[cluster]\nzone_rtt = '1ms'\ncontroller_rtt = '1ms'";
        let cell = observed(tables, |_, evidence| evidence.holds = Some(holds));
        let verdict = |key: &str| cell.observation(key).unwrap().verdict;
        assert_eq!(["zone_rtt", "controller_rtt"].map(verdict), verdicts);
    }
}

#[test]
fn the_round_trip_of_the_worst_process_is_recorded_and_marked_beyond_its_tolerance() {
    for (asked, achieved, frames, verdict) in [
        (200, 245, 100, Verdict::Confirmed),
        (200, 255, 100, Verdict::Differs),
        (2_000, 1_820, 100, Verdict::Confirmed),
        (2_000, 1_780, 100, Verdict::Differs),
        (2_000, 9_000, 99, Verdict::Confirmed),
    ] {
        let holds = vec![held("a", asked, asked, 5_000), held("b", asked, achieved, frames)];
        let tables = format!("[cluster]\nzone_rtt = '{asked}us'");
        let cell = observed(&tables, |_, evidence| evidence.holds = Some(holds));
        let found = cell.observation("zone_rtt").unwrap();
        assert_eq!(found.verdict, verdict, "{found:?}");
        let expected_ns = 1_000 * if frames < 100 { asked } else { achieved };
        assert!(found.observed_ns.unwrap().abs_diff(expected_ns) < expected_ns / 200, "{found:?}");
    }
    for (holds, verdict) in [(Some(Vec::new()), Verdict::NotExercised), (None, Verdict::Invalid)] {
        let cell = observed("[cluster]\nzone_rtt = '1ms'", |_, evidence| evidence.holds = holds);
        assert_eq!(cell.observation("zone_rtt").unwrap().verdict, verdict);
    }
}

#[test]
fn every_factor_has_an_observation_or_a_stated_reason() {
    let cell = observed(&format!("{REMOTE}\ncontroller_rtt = '1ms'"), |measured, evidence| {
        read_from_store(measured, 100);
        evidence.holds = Some(held_for_the_controller());
    });
    assert_eq!(cell.warnings, []);
    for factor in keys::factors() {
        assert!(table::rule(factor.key).is_some(), "{} has no row in RULES", factor.key);
    }
    for rule in RULES {
        match rule.1 {
            Source::Brokers if rule.0 == "fetch_depth" => {
                assert_eq!(cell.observation(rule.0), None)
            }
            _ if rule.0 == REUSED_BODIES => assert_eq!(cell.observation(rule.0), None),
            Source::Preset => assert_eq!(cell.observation(rule.0), None),
            Source::Reason(reason) => assert!(!reason.is_empty(), "{}", rule.0),
            _ => {
                let found = cell.observation(rule.0).expect(rule.0);
                assert!(
                    found.observed.is_some() && found.verdict == Verdict::Confirmed,
                    "{found:?}"
                );
            }
        }
    }
    assert_eq!(RULES.iter().map(|rule| rule.0).collect::<BTreeSet<_>>().len(), RULES.len());
}

#[test]
fn a_cell_that_reuses_bodies_says_how_often() {
    let cell = observed("", |_, evidence| {
        evidence.load.producer.reuse = Reuse { batches: 200, reused_batches: 199 };
    });
    let found = cell.observation(REUSED_BODIES).unwrap();
    assert_eq!(found.observed.as_deref(), Some("reused in 99.5 % of the batches"));
    assert_eq!(cell.warnings, []);
}

#[test]
fn any_setting_that_the_cluster_reports_otherwise_marks_the_row() {
    for rule in RULES.iter().filter(|rule| matches!(rule.1, Source::Brokers | Source::Topic(_))) {
        let tables = if rule.0 == "fetch_depth" { "[cluster]\npreset = 'fast'" } else { REMOTE };
        let cell = observed(tables, |_, evidence| {
            let (settings, key) = match rule.1 {
                Source::Topic(setting) => (evidence.topic_configs.as_mut().unwrap(), setting),
                _ => (&mut evidence.brokers[2], rule.0),
            };
            settings.insert(key.to_owned(), "other".to_owned());
        });
        assert_eq!(cell.marks(), [rule.0]);
    }
}

#[test]
fn each_departure_is_marked_with_its_cause() {
    type Change = fn(&mut Measured, &mut Evidence);
    let cases: [(&str, Change, &str, &str); 15] = [
        ("connections = 9", |_, _| {}, "connections", "asked for 9, observed 1"),
        ("threads = 4", |_, _| {}, "threads", "asked for 4, observed 1"),
        ("idempotent = true", |_, _| {}, "idempotent", "observed false"),
        ("[matrix]\npartitions = [4]", |_, _| {}, "partitions", "observed 1"),
        ("[matrix]\nrecord_bytes = [64]", |_, _| {}, "record_bytes", "observed 1024"),
        (
            "[matrix]\nsystem = [\"kafka\"]",
            |_, _| {},
            "system",
            "asked for kafka, observed ackmark",
        ),
        (
            "[cluster]\npin = true",
            |_, _| {},
            "pin",
            "5 needed and 3 available (broker-1 on CPU 0-1,3;",
        ),
        ("[matrix]\nisr_wait = [\"controller\", \"none\"]", |_, _| {}, "isr_wait", "compare noise"),
        (
            "",
            |_, evidence| evidence.topic.as_mut().unwrap().in_sync = 2,
            "replication_factor",
            "smallest ISR",
        ),
        ("", |_, evidence| evidence.load.producer.window_full = 900, "mode", "paced by responses"),
        ("", |_, evidence| evidence.load.threads.busy = Some(0.97), "driver", "load.threads"),
        ("", |_, evidence| evidence.driver_cpus = Some(0.97), "driver", "saturated"),
        (
            "",
            |measured, evidence| {
                (0..9).for_each(|_| measured.schedule_lag.record_ns(1 << 24));
                evidence.placement = None;
                evidence.load.threads.busy = Some(0.54);
                evidence.load.threads.runnable = Some(0.98);
            },
            "driver",
            "waiting for a CPU",
        ),
        (
            "",
            |measured, _| (0..9).for_each(|_| measured.schedule_lag.record_ns(1 << 24)),
            "driver",
            "sent late",
        ),
        (
            "[matrix]\nacks = [1]",
            |_, evidence| evidence.load.consumer.committed_per_s = Some(600.0),
            "followers",
            "not sustained",
        ),
    ];
    for (tables, change, factor, words) in cases {
        let cell = observed(tables, change);
        assert_eq!((cell.marks(), cell.status), (vec![factor], Status::Complete));
        assert!(warns(&cell, words), "{:?}", cell.warnings);
    }
}

#[test]
fn a_stall_in_one_of_three_slices_is_not_called_overload() {
    for (count, duration, is_marked) in [(3, "100ms", false), (2, "100ms", true), (3, "5s", true)] {
        let load = format!("duration = '{duration}'");
        let cell = observed_in(count, &load, |measured, _| measured.achieved_per_s = 50.0);
        assert_eq!(cell.differs_in("rate"), is_marked, "{count} of {duration}");
    }
}

#[test]
fn a_quota_is_not_called_overload() {
    for throttle_ms in [0, 300] {
        let cell = observed("", |measured, evidence| {
            measured.achieved_per_s = 50.0;
            evidence.load.producer.throttle.record(throttle_ms);
        });
        assert!(cell.differs_in("rate"));
        assert_eq!(warns(&cell, "overloaded"), throttle_ms == 0);
        assert_eq!(warns(&cell, "throttled, by up to 300 ms"), throttle_ms > 0);
    }
}

#[test]
fn lost_records_are_not_blamed_on_a_failed_fetch() {
    for (lost, cause) in [(2, "the cluster lost 2 acknowledged records"), (1, "fetches failed")] {
        let cell = observed("[matrix]\nacks = [1]", |measured, evidence| {
            (measured.counts.acknowledged_records, measured.counts.consumed_records) = (9, 7);
            measured.check =
                Some(crate::analysis::results::schema::Check { lost, ..Default::default() });
            evidence.load.consumer.problems = ["fetches failed".to_owned()].into();
        });
        assert_eq!(cell.observation("consumer").unwrap().detail, cause);
    }
}

#[test]
fn a_consumer_that_gets_nothing_always_has_a_cause() {
    type Change = fn(&mut ConsumerEvidence);
    let cases: [(Change, &str); 6] = [
        (|consumer| consumer.problems = ["unreadable batch".to_owned()].into(), "unreadable batch"),
        (|consumer| consumer.throttle.record(5), "fetches were throttled"),
        (|consumer| consumer.committed_per_s = None, "no fetch was answered"),
        (|consumer| consumer.committed_records = 9, "had not caught up"),
        (
            |consumer| (consumer.fetched_records, consumer.has_own_records) = (9, false),
            "not those that were sent",
        ),
        (|_| {}, "high watermark"),
    ];
    for (change, words) in cases {
        let cell = observed("[matrix]\nacks = [0]", |measured, evidence| {
            measured.counts.consumed_records = 0;
            change(&mut evidence.load.consumer);
        });
        assert!(warns(&cell, words) && warns(&cell, "not delivered"), "{:?}", cell.warnings);
    }
}

#[test]
fn falling_back_from_the_store_marks_the_row_and_from_half_on_invalidates_it() {
    for (fallback_bytes, status) in [(20, Status::Complete), (100, Status::Partial)] {
        let cell = observed(REMOTE, |measured, evidence| {
            read_from_store(measured, 100 - fallback_bytes);
            let last_error = Some("AccessDenied".to_owned());
            evidence.store = Some(StoreEvidence { failures: 3, last_error, fallback_bytes });
        });
        assert_eq!((cell.marks(), cell.status), (vec!["replication"], status));
        assert!(warns(&cell, &format!("{fallback_bytes}.0 %")) && warns(&cell, "AccessDenied"));
    }
}

#[test]
fn another_system_is_stored_under_its_name_and_its_durability_is_checked() {
    let cell = observed("[matrix]\ndurability = [\"fsync\"]", |_, evidence| {
        evidence.system = SystemKind::Kafka;
        evidence.topic_configs = Ok([("flush.messages".to_owned(), i64::MAX.to_string())].into());
    });
    assert_eq!((cell.factors.system.as_str(), cell.marks()), ("kafka", vec!["durability"]));
    assert_eq!(cell.observation("engine").unwrap().verdict, Verdict::Unobserved);
    assert!(cell.guarantee.starts_with("NOT SHOWN"));
}

#[test]
fn a_synced_mode_without_a_single_sync_is_invalid() {
    let cell = observed("[matrix]\ndurability = [\"fsync\"]", |_, _| {});
    assert_eq!(cell.status_reason.as_deref(), Some("invalid: durability was not fsync"));
}

#[test]
fn a_cell_that_delivered_nothing_is_invalid_and_the_driver_is_not_blamed() {
    for (has_consumer, is_denied) in [(true, true), (true, false), (false, false)] {
        let cell = observed("[matrix]\nacks = [0]", |measured, evidence| {
            (measured.counts.consumed_records, measured.achieved_per_s) = (0, 0.0);
            (0..9).for_each(|_| measured.schedule_lag.record_ns(1 << 24));
            let LoadEvidence { producer, consumer, .. } = &mut evidence.load;
            (producer.disconnects, producer.lacks_write_permission) = (20, is_denied);
            consumer.is_present = has_consumer;
            consumer.committed_per_s = has_consumer.then_some(0.0);
        });
        assert_eq!(cell.status, Status::Partial);
        let cause = if is_denied { "TOPIC_AUTHORIZATION_FAILED" } else { "closed 20 connections" };
        assert!(warns(&cell, cause) && !warns(&cell, "the limit"), "{:?}", cell.warnings);
    }
    let cell = observed("", |measured, _| {
        (measured.counts.acknowledged_records, measured.achieved_per_s) = (0, 0.0);
    });
    assert_eq!(cell.status, Status::Partial);
}

#[test]
fn the_linger_scope_is_recorded_where_requests_depend_on_it() {
    for (tables, expected) in [
        ("", None),
        ("[matrix]\npartitions = 32", None),
        ("mode = 'closed'\nlinger = '5ms'\n[matrix]\npartitions = 99", None),
        ("[matrix]\npartitions = 33", Some("broker")),
        ("linger = '5ms'", Some("broker")),
        ("linger = '5ms'\nlinger_scope = 'partition'", Some("partition")),
    ] {
        let cell = observed(tables, |_, _| {});
        assert_eq!(cell.observation("linger_scope").map(|seen| seen.asked.as_str()), expected);
    }
}
