//! Tests that the regression gate allows an outage's cost one step of the retry backoff.

use serde_json::json;

use super::reports::{LIMITS, STEADY, gate_options, result};
use crate::analysis::compare::gate::{self, Decision};
use crate::analysis::compare::report::compare;
use crate::analysis::results::schema::RunResult;

/// Returns a result in which each repeat has an outage of 100 ms. The consumer recovers
/// `recovery_ms` after it, and the controller's commit takes `commit_ms`.
fn with_outages(recovery_ms: u64, commit_ms: u64) -> RunResult {
    const MS: u64 = 1_000_000;
    let held_ns = (100 + recovery_ms) * MS;
    let outage = json!({
        "event": "two followers stop", "at_us": 0, "fault_ns": 100 * MS, "recovered": true,
        "refused_records": 0,
        "reads": {
            "held_ns": held_ns, "after_return_ns": recovery_ms * MS, "worst_ns": held_ns,
            "threshold_ns": MS, "timeline_us": [],
        },
        "causes": {
            "detection_ns": 0, "away_ns": 0, "catch_up_ns": 0, "queue_ns": 0,
            "commit_ns": commit_ms * MS, "backlog_ns": 0,
        },
    });
    let window =
        |repeat: usize| json!({"repeat": repeat, "warmup_s": 0, "rounds": [], "outages": [outage]});
    let windows: Vec<_> = (0..STEADY.len()).map(window).collect();
    let state = json!({"state": "burst", "crossed": [], "reasons": [], "windows": windows});
    let mut result = result(&STEADY);
    result.cells[0].steady_state = serde_json::from_value(state).unwrap();
    result
}

#[test]
fn one_step_of_the_backoff_passes_but_two_steps_or_a_slower_controller_fail() {
    for (recovery_ms, commit_ms, expected) in
        [(29, 1, &[][..]), (49, 1, &["reads held", "recovery"]), (9, 2, &["controller wait"])]
    {
        let (base, new) = (with_outages(9, 1), with_outages(recovery_ms, commit_ms));
        let judgement = gate::judge(compare(&base, &new, &gate_options()).unwrap(), LIMITS);
        let failed: Vec<&str> = judgement
            .figures
            .iter()
            .filter(|metric| metric.decision == Decision::Regression)
            .map(|metric| metric.figure.trim_end_matches(" when two followers stop"))
            .collect();
        assert_eq!(failed, expected, "{recovery_ms} ms, {commit_ms} ms");
    }
}
