//! Tests how much of a slowdown against a stored baseline the regression gate tolerates when an
//! upgrade of ackmark changed the load.

use serde_json::json;

use super::reports::{LIMITS, STEADY, gate_options, result};
use crate::analysis::compare::gate::Decision::{Inconclusive, Pass, Regression};
use crate::analysis::compare::gate::judge;
use crate::analysis::compare::marks::Method;
use crate::analysis::compare::report::compare;
use crate::analysis::compare::summary::Detail;
use crate::analysis::compare::text;
use crate::analysis::compare::upgrade::{Excuse, Load};
use crate::analysis::results::sent_load::SentLoad;

const MILLISECOND_NS: u64 = 1_000_000;

fn load(method: &Method, threads: u64, linger_ms: u64) -> Load<'_> {
    let sent = SentLoad {
        threads: Some(threads),
        linger_ns: Some(linger_ms * MILLISECOND_NS),
        partitions: Some(6),
        ..SentLoad::default()
    };
    Load { method: Some(method), sent, knows_linger_scope: false }
}

/// In each case the baseline has one load generator thread, a linger of 5 ms and a latency of 10
/// ms. The last column is the highest latency that the regression gate tolerates for the change of
/// load, or `None` if it makes no allowance.
#[test]
fn each_rule_excuses_a_latency_up_to_its_bound_and_only_if_the_load_differs() {
    let producers = ", independent producers: 6";
    for (before, gained, threads, linger_ms, bound_ms) in [
        ("", producers, 1, 5, Some(25.0)),
        ("", ", independent producers: 1, client java", 1, 5, None),
        (producers, ", client java", 1, 5, Some(20.0)),
        (producers, ", client librdkafka", 1, 5, Some(25.0)),
        (producers, ", window in records", 1, 5, Some(20.0)),
        (producers, ", shares on all partitions", 1, 5, Some(25.0)),
        (producers, ", compressed bodies reused", 1, 5, Some(20.0)),
        (producers, ", threads sized to the load", 2, 5, Some(20.0)),
        (producers, ", threads sized to the load", 1, 5, None),
        (producers, "", 2, 8, None),
        ("", ", linger per broker", 1, 5, Some(25.0)),
        ("", ", linger of 8ms", 1, 8, Some(23.0)),
        ("", ", linger of 2ms", 1, 2, Some(20.0)),
        ("", ", linger of 5ms", 1, 5, None),
        ("", "the preset's journal", 1, 5, Some(20.0)),
        ("the preset's journal", "", 1, 5, None),
        ("", "journal, compressed bodies reused", 1, 5, None),
    ] {
        let (before, after) = (Method::from(before), Method::from(format!("{before}{gained}")));
        let excuse = Excuse::between(load(&before, 1, 5), load(&after, threads, linger_ms), false);
        assert_eq!(excuse.is_some(), bound_ms.is_some(), "{after}");
        if let Some((excuse, bound_ms)) = excuse.zip(bound_ms) {
            let covers = |new_ms: f64| excuse.covers(10e6, 1e6 * new_ms, false);
            assert!(covers(bound_ms - 0.1) && !covers(bound_ms + 0.1), "{after}");
        }
    }
}

#[test]
fn waiting_for_the_consumers_excuses_a_rate_once_and_only_if_the_producers_waited() {
    let moves_rate = |before: &str, was_held_back| {
        let [before, after] = [before, "consumers within the retention"].map(Method::from);
        let mut after = load(&after, 1, 5);
        after.sent.was_held_back = was_held_back;
        Excuse::between(load(&before, 1, 5), after, false).map(|excuse| excuse.moves_rate)
    };
    assert_eq!([true, false].map(|waited| moves_rate("", waited)), [Some(true), None]);
    assert_eq!(moves_rate("consumers within the retention", true), None);
}

#[test]
fn a_linger_per_broker_excuses_neither_a_single_partition_nor_the_fixed_rate_of_a_verdict() {
    let moves_rate = |method: &str, partitions| {
        let [plain, method] = ["", method].map(Method::from);
        let mut after = load(&method, 1, 5);
        after.sent.partitions = Some(partitions);
        Excuse::between(load(&plain, 1, 5), after, false).map(|excuse| excuse.moves_rate)
    };
    assert_eq!(moves_rate(", linger per broker", 6), Some(true));
    assert_eq!(moves_rate(", linger per broker", 1), None);
    assert_eq!(moves_rate(", linger per broker, independent producers: 6", 6), Some(false));
}

#[test]
fn an_excused_slowdown_is_inconclusive_and_a_larger_one_fails_with_the_change_named() {
    let mut base = result(&STEADY);
    base.workload.load.insert("threads".to_owned(), json!(1));
    for (threads, factor, expected, words) in [
        (2, 1.0, Pass, "Result: PASS"),
        (2, 1.9, Inconclusive, "(another number of threads); record a new baseline"),
        (
            2,
            2.1,
            Regression,
            "(another number of threads), but that excuses a value of no more than",
        ),
        (1, 1.5, Regression, "Result: REGRESSION"),
    ] {
        let mut new = result(&STEADY.map(|level| factor * level));
        new.workload.load.insert("threads".to_owned(), json!(threads));
        new.continue_series_of_unsized_threads(1);
        let judgement = judge(compare(&base, &new, &gate_options()).unwrap(), LIMITS);
        let text = text::judgement(&judgement, Detail::FailedMetrics);
        assert!(judgement.decision == expected && text.contains(words), "{factor}: {text}");
    }
}
