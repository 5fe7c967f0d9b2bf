use serde_json::json;

use super::{assert_says, survey};
use crate::measure::histogram::LatencyHistogram;
use crate::results::measured::latency;
use crate::survey::need::{Ladder, Need, Outcome};
use crate::survey::pool::Pool;
use crate::survey::questions::answer;
use crate::survey::slices::Slice;
use crate::survey::workloads::Part;

/// 10,000 records a second.
pub(super) fn need(p99_ms: f64) -> Need {
    Need {
        bytes_per_s: 10_240_000.0,
        p99_ms: Some(p99_ms),
        partitions: None,
        record_bytes: 1024,
        acks: "all".to_owned(),
        durability: vec!["fsync".to_owned()],
    }
}

/// 1,000 records, of which `stalled` take 100 ms and the others 1 ms.
fn slice(rate_per_s: f64, achieved_share: f64, stalled: u64) -> Slice {
    let mut histogram = LatencyHistogram::new();
    histogram.record_n_ns(1_000_000, 1_000 - stalled);
    histogram.record_n_ns(100_000_000, stalled);
    Slice {
        durability: "fsync".to_owned(),
        rate_per_s,
        achieved_per_s: rate_per_s * achieved_share,
        missing_records: 0,
        latency: latency(&histogram),
        slowest_stage: None,
        contamination: json!({}),
    }
}

fn judge(need: &Need, count: usize, slice: impl Fn(usize) -> Slice) -> Outcome {
    need.judge(&Vec::from_iter((0..count).map(slice).map(Some)), 1e4).outcome
}

#[test]
fn a_tail_is_that_of_all_records_not_the_median_of_the_slices() {
    let slices =
        Vec::from_iter((0..10).map(|index| slice(1.0, 1.0, if index < 2 { 60 } else { 0 })));
    let pool = Pool::of(&slices);
    assert_eq!(pool.quantile_ms(0.99).map(f64::round), Some(100.0));
    assert_eq!(pool.quantile_ms(0.98).map(f64::round), Some(1.0));
    assert!(pool.estimate(0.99).is_some_and(|it| it.is_too_noisy()));
    assert_eq!(pool.estimate(0.9999), None);
}

#[test]
fn a_need_holds_or_fails_only_by_the_whole_range() {
    let limit = need(10.0);
    assert_eq!(judge(&limit, 8, |_| slice(1e4, 1.0, 5)), Outcome::Holds);
    assert_eq!(judge(&limit, 8, |_| slice(1e4, 1.0, 20)), Outcome::Fails);
    assert_eq!(
        judge(&limit, 8, |at| slice(1e4, 1.0, if at == 0 { 70 } else { 0 })),
        Outcome::Inconclusive
    );
    assert_eq!(judge(&limit, 3, |_| slice(1e4, 1.0, 0)), Outcome::Inconclusive);
    assert_eq!(
        judge(&limit, 8, |_| Slice { missing_records: 50, ..slice(1e4, 1.0, 0) }),
        Outcome::Fails
    );
    let any = Need { p99_ms: None, ..limit };
    assert_eq!(judge(&any, 8, |_| slice(1e4, 1.0, 900)), Outcome::Holds);
    assert_eq!(judge(&any, 8, |_| slice(1e4, 0.5, 0)), Outcome::Fails);
}

#[test]
fn a_noisy_rate_holds_only_with_throughput_to_spare() {
    let slices = [0.85, 1.1, 0.9, 0.95].map(|share| Some(slice(1e4, share, 0)));
    let outcomes = [1.1e4, 2e4].map(|peak| need(10.0).judge(&slices, peak).outcome);
    assert_eq!(outcomes, [Outcome::Inconclusive, Outcome::Holds]);
    let short = [0.4; 4].map(|share| Some(slice(1e4, share, 0)));
    let outcomes = [1.1e4, 2e4].map(|peak| need(10.0).judge(&short, peak).outcome);
    assert_eq!(outcomes, [Outcome::Fails, Outcome::Inconclusive]);
}

#[test]
fn a_failure_by_latency_is_not_blamed_on_the_rate() {
    let late = [0.4; 8].map(|share| Some(slice(1e4, share, 500)));
    let findings = [1.1e4, 2e4].map(|peak| need(10.0).judge(&late, peak));
    assert_eq!(findings.map(|it| it.outcome), [Outcome::Fails; 2]);
    assert_eq!(findings.map(|it| it.shortfall.is_some()), [true, false]);
}

#[test]
fn a_need_does_not_hold_on_the_calm_few_of_its_slices() {
    let mostly_late = |index| match index {
        0..5 => slice(1e4, 1.0, 0),
        _ => Slice { contamination: json!({"timer_late_us": 90_000}), ..slice(1e4, 1.0, 500) },
    };
    assert_eq!(judge(&need(10.0), 15, mostly_late), Outcome::Inconclusive);
}

#[test]
fn the_search_brackets_the_highest_rate_from_either_side_of_the_need() {
    let need = need(10.0);
    for (most, peak) in [(47_000.0, 2e5), (3_000.0, 2e5), (3_000.0, 4e3), (1e9, 3e4)] {
        let at = |rate: f64| slice(rate, 1.0, if rate > most { 500 } else { 0 });
        let mut slices = vec![at(1e4)];
        for _ in 0..6 {
            let next = Ladder::new(&need, slices.clone(), peak).next_per_s();
            slices.extend(next.map(|rate| at(rate as f64)));
        }
        let ladder = Ladder::new(&need, slices, peak);
        let highest = ladder.found().0.expect("a rate that passed").rate_per_s;
        let bound = f64::min(most, peak);
        assert!(ladder.is_settled() && highest <= bound && 1.25 * highest > bound, "{highest}");
    }
}

#[test]
fn the_named_modes_decide_and_a_mode_that_was_not_measured_is_inconclusive() {
    let mut survey = survey(Part::Need, |cells| {
        cells.retain(|cell| cell.factors.acks == "all");
        for (cell, stalled) in cells.iter_mut().zip([0, 200]) {
            cell.repeats = vec![cell.repeats[0].clone(); 6];
            cell.rate.asked_per_s = Some(1e4);
            for repeat in &mut cell.repeats {
                (repeat.acknowledged, repeat.achieved_per_s) =
                    (slice(1e4, 1.0, stalled).latency, 1e4);
            }
        }
    });
    for (mode, outcome, words) in [
        ("page-cache", Outcome::Holds, "HOLDS: this machine carries 10 MB/s at acks=all"),
        ("direct-dsync", Outcome::Fails, "O_DIRECT fails: its p99 is at least 100 ms"),
        ("fsync", Outcome::Inconclusive, "INCONCLUSIVE"),
    ] {
        survey.record.need = Some(Need { durability: vec![mode.to_owned()], ..need(10.0) });
        assert_eq!(answer(&survey).verdict.map(|it| it.outcome), Some(outcome));
        assert_says(&survey, &[words]);
    }
}
