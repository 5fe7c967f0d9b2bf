//! Checks that each remote WAL target can be met, missed and, where it does not apply, omitted.

use super::reports::{STEADY, result, scaled, set_levels};
use crate::analysis::compare::replication::bars;
use crate::analysis::report::bars::Bar;
use crate::analysis::results::schema::{Cell, Check, Event, Failover, Floor, RunResult};
use crate::analysis::results::sweeps::{Probe, Saturation, Sweep};
use crate::analysis::results::traffic::Flow;

/// Builds a result with a direct-fetch cell and a remote WAL cell whose latencies are `slower`
/// times as high.
fn twins(acks: &str, slower: f64) -> RunResult {
    let mut result = result(&STEADY);
    result.cells.truncate(1);
    let mut twin = result.cells[0].clone();
    twin.factors.replication = "remote-wal".to_owned();
    set_levels(&mut twin, &scaled(&STEADY, slower), 2_000);
    result.cells.push(twin);
    result.cells.iter_mut().for_each(|cell| acks.clone_into(&mut cell.factors.acks));
    result
}

/// Returns whether the target whose description contains `words` is met, or `None` if there is no
/// such target.
fn is_met(result: &RunResult, words: &str) -> Option<bool> {
    let bars = bars(result, 1);
    let found: Vec<&Bar> = bars.iter().filter(|bar| bar.expected.contains(words)).collect();
    assert!(found.len() < 2, "{found:?}");
    found.first().map(|bar| bar.is_met)
}

#[test]
fn a_leader_alone_answers_as_fast_as_with_direct_fetch() {
    let words = "of direct fetch's, with 95 % confidence";
    assert_eq!(is_met(&twins("1", 1.01), words), Some(true));
    assert_eq!(is_met(&twins("1", 1.1), words), Some(false));
    assert_eq!(is_met(&twins("all", 1.1), words), None, "it waits for followers");
    let mut direct = twins("1", 1.0);
    direct.cells.truncate(1);
    assert_eq!(bars(&direct, 1), []);
}

#[test]
fn stages_and_parts_account_for_the_median() {
    let mut result = twins("all", 1.0);
    assert_eq!(is_met(&result, "the stages add up"), Some(true));
    result.cells[1].reconciliation.stage_sum_p50_ns = Some(50_000);
    assert_eq!(is_met(&result, "the stages add up"), Some(false));
    let floor = |ratio| Floor {
        formula: String::new(),
        parts_ns: [("put".to_owned(), 1)].into(),
        floor_ns: 1,
        ratio: Some(ratio),
    };
    for (ratio, expected) in [(1.2, true), (1.4, false)] {
        result.cells[1].floor = Some(floor(ratio));
        assert_eq!(is_met(&result, "the sum of its parts"), Some(expected));
    }
}

#[test]
fn few_bytes_cross_zones_where_many_are_produced() {
    let flow = |purpose: &str, to: &str, bytes| Flow {
        purpose: purpose.to_owned(),
        from_zone: Some("a".to_owned()),
        to_zone: Some(to.to_owned()),
        messages: 1,
        bytes,
    };
    let with = |bytes| {
        let mut result = twins("all", 1.0);
        result.workload.cluster.insert("upload_bytes_max".to_owned(), (4 << 20).into());
        for (cell, replicated) in result.cells.iter_mut().zip([2_000, bytes]) {
            cell.traffic = vec![flow("produce", "a", 1_000), flow("replication", "b", replicated)];
            cell.rate.achieved_value_bytes_per_s = 1.1e7;
        }
        result
    };
    let words = "cross zones to followers";
    assert_eq!(is_met(&with(90), words), Some(true));
    assert_eq!(is_met(&with(110), words), Some(false));
    let mut slow = with(110);
    slow.cells[1].rate.achieved_value_bytes_per_s = 1e6;
    assert_eq!(is_met(&slow, words), None);
    assert!(is_met(&with(90), "by the model").is_some());
}

fn disturb(cell: &mut Cell, kind: &str, lost: u64, acknowledged_ns: Option<u64>) {
    let repeat = &mut cell.repeats[0];
    let (kind, what) = (kind.to_owned(), kind.to_owned());
    repeat.events.push(Event { at_us: 1, kind, what, until_us: None, back_us: None });
    let promised = vec!["acknowledged".to_owned()];
    repeat.check = Some(Check { promised, acknowledged: 100, lost, ..Check::default() });
    repeat.failovers.extend(acknowledged_ns.map(|took_ns| Failover {
        at_us: 1,
        lost_broker: 1,
        next_broker: Some(2),
        successor: Some("isr".to_owned()),
        took_ns: [("acknowledged".to_owned(), took_ns)].into(),
    }));
}

#[test]
fn a_lost_leader_costs_no_record_and_little_more_time() {
    let words = "after the loss of its leader";
    for (took_ns, lost, expected) in [(140, 0, true), (160, 3, false)] {
        let mut result = twins("all", 1.0);
        disturb(&mut result.cells[0], "kill", 0, Some(100));
        disturb(&mut result.cells[1], "kill", lost, Some(took_ns));
        assert_eq!(is_met(&result, words), Some(false), "one failover has no interval");
        disturb(&mut result.cells[0], "kill", 0, Some(100));
        disturb(&mut result.cells[1], "kill", lost, Some(took_ns));
        assert_eq!(is_met(&result, words), Some(expected));
        assert_eq!(is_met(&result, "is lost"), Some(expected));
        assert_eq!(is_met(&result, "while a bucket is down"), None);
        assert_eq!(is_met(&result, "the stages add up"), None, "it was disturbed");
    }
}

#[test]
fn a_bucket_that_is_down_holds_acknowledgements_up_for_three_seconds_at_most() {
    let mut result = twins("all", 1.0);
    disturb(&mut result.cells[1], "bucket-down", 0, None);
    for (longest_ns, expected) in [(2_900_000_000, true), (3_100_000_000, false)] {
        result.cells[1].latency.acknowledged.max_ns = Some(longest_ns);
        assert_eq!(is_met(&result, "while a bucket is down"), Some(expected));
    }
}

#[test]
fn followers_that_read_objects_keep_up_with_a_good_part_of_the_load() {
    let sweep = |cell: usize, rate_per_s| Sweep {
        name: format!("cell {cell}"),
        cells: vec![cell],
        saturation: Some(Saturation {
            rate_per_s: Some(rate_per_s),
            probes: vec![Probe {
                asked_per_s: Some(rate_per_s + 100),
                achieved_per_s: 0.0,
                sustained: false,
            }],
        }),
        knee: None,
        knee_absent_reason: None,
    };
    let mut result = twins("all", 1.0);
    // The same percentage of a different saturation rate is a different rate.
    result.cells[1].factors.rate_per_s = Some(700);
    // The target is 0.6 of direct fetch's saturation rate. 620 records/s exceeds 0.6 x 1,000 but
    // still misses it, because the search only shows that this rate is below 1,100.
    for (rate_per_s, expected) in [(700, true), (620, false), (500, false)] {
        result.sweeps = vec![sweep(0, 1_000), sweep(1, rate_per_s)];
        assert_eq!(is_met(&result, "the remote WAL sustains"), Some(expected));
    }
}
