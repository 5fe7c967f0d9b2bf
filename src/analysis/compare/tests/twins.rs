//! Tests how the cells and the clusters of two results are matched.

use serde_json::{Value, json};

use super::reports::{LIMITS, STEADY, gate_options, result};
use crate::analysis::compare::comparable::{Kind, obstacles};
use crate::analysis::compare::gate::{self, Decision};
use crate::analysis::compare::report::compare;
use crate::analysis::compare::summary::Detail;
use crate::analysis::compare::text;
use crate::analysis::results::measured::latency;
use crate::analysis::results::schema::RunResult;
use crate::runtime::measure::environment::Fact;
use crate::runtime::measure::histogram::LatencyHistogram;

fn gated(base: &RunResult, new: &RunResult) -> (Decision, String) {
    let judgement = gate::judge(compare(base, new, &gate_options()).unwrap(), LIMITS);
    (judgement.decision, text::judgement(&judgement, Detail::EveryMetric))
}

#[test]
fn a_cell_at_a_share_of_the_saturation_has_a_twin_and_its_rate_is_judged() {
    let at = |rate: u64| {
        let mut result = result(&STEADY);
        let cell = &mut result.cells[1];
        (cell.factors.rate_per_s, cell.factors.rate_percent) = (Some(rate), Some(50));
        cell.repeats.iter_mut().for_each(|repeat| repeat.achieved_per_s = rate as f64);
        result
    };
    let base = at(1_000);
    let decisions = [970, 870, 500].map(|rate| gated(&base, &at(rate)).0);
    assert_eq!(decisions, [Decision::Pass, Decision::Inconclusive, Decision::Regression]);
}

#[test]
fn a_cell_or_latency_that_only_the_baseline_has_is_named_and_prevents_a_pass() {
    let base = result(&STEADY);
    let (mut fewer, mut silent) = (base.clone(), base.clone());
    fewer.cells.truncate(1);
    for repeat in &mut silent.cells[1].repeats {
        repeat.acknowledged = latency(&LatencyHistogram::new());
    }
    for new in [fewer, silent] {
        let (decision, text) = gated(&base, &new);
        assert_eq!(decision, Decision::Inconclusive, "{text}");
        assert!(text.contains(&format!("not judged   {}", base.cells[1].name)), "{text}");
    }
}

#[test]
fn another_cluster_size_or_encryption_is_another_environment() {
    let local = result(&STEADY);
    let on = |cluster: Value| {
        let mut result = local.clone();
        result.environment.cluster = Fact::from_json(cluster);
        result
    };
    let released = |address: &str| {
        local.with_stored_warning(&format!(
            "the cluster at {address} was started elsewhere: its engine"
        ))
    };
    let base = on(json!({"bootstrap": "a:1", "id": "x", "brokers": ["a:1", "b:1"]}));
    for (new, is_same) in [
        (on(json!({"bootstrap": "b:1", "id": "x", "brokers": ["a:1", "b:1"]})), true),
        (on(json!({"bootstrap": "a:1", "id": "recreated", "brokers": ["a:1", "b:1"]})), true),
        (on(json!({"bootstrap": "c:1", "id": "y", "brokers": ["c:1", "d:1"]})), false),
        (on(json!({"bootstrap": "a:1", "id": "x", "brokers": ["a:1"]})), false),
        (on(json!({"bootstrap": "a:1", "id": "x", "tls": true})), false),
        (released("a:1"), true),
        (released("c:1"), false),
        (local.clone(), false),
    ] {
        let kinds: Vec<_> = obstacles(&base, &new).iter().map(|obstacle| obstacle.kind).collect();
        let expected: Vec<_> = (!is_same).then_some(Kind::Environment).into_iter().collect();
        assert_eq!(kinds, expected, "{:?}", new.environment.cluster);
    }
}
