//! Tests the comparison of two results of `isr-cost`: adapted workloads, and single values.

use std::collections::BTreeMap;

use serde_json::json;

use super::reports::{LIMITS, STEADY, gate_options, result};
use crate::analysis::compare::comparable::obstacles;
use crate::analysis::compare::gate::{self, Decision};
use crate::analysis::compare::report::compare;
use crate::analysis::compare::summary::Detail;
use crate::analysis::compare::{adapted, single_values, text};
use crate::analysis::results::single_values::{SingleValue, SingleValues, Unit};

#[test]
fn an_adaptation_is_no_obstacle_and_withholds_only_the_affected_metrics() {
    for (workload, expected) in [
        ("isr-cost-healthy-fsync", Decision::Pass),
        ("isr-cost-outages-fsync", Decision::NotJudged),
    ] {
        let base = result(&STEADY);
        let mut new = base.clone();
        new.workload.name = workload.to_owned();
        new.workload.load.insert("duration".to_owned(), json!("77s"));
        let (aligned, differences) = adapted::aligned(&base, &new);
        assert_eq!((obstacles(&aligned, &new), differences.len()), (obstacles(&base, &base), 1));
        let mut report = compare(&aligned, &new, &gate_options()).unwrap();
        adapted::withhold_affected(&mut report);
        assert_eq!(gate::judge(report, LIMITS).figures[0].decision, expected);

        new.workload.load.insert("linger".to_owned(), json!("77ms"));
        assert_ne!(obstacles(&adapted::aligned(&base, &new).0, &new), obstacles(&base, &base));
    }
}

fn long_outage([rate, wait_ms, detection_ms]: [f64; 3]) -> SingleValues {
    let value = |name: &str, unit, value, is_judged| SingleValue {
        name: name.to_owned(),
        unit,
        value,
        is_judged,
    };
    SingleValues {
        name: "long outage".to_owned(),
        settings: BTreeMap::from([("partitions".to_owned(), "24".to_owned())]),
        values: vec![
            value("copying rate", Unit::RecordsPerSecond, rate, true),
            value("controller wait", Unit::Nanoseconds, 1e6 * wait_ms, true),
            value("detection", Unit::Nanoseconds, 1e6 * detection_ms, false),
        ],
    }
}

#[test]
fn a_single_value_fails_beyond_a_factor_of_two_and_a_time_also_gets_twenty_milliseconds() {
    let run = result(&STEADY);
    let unchanged = gate::judge(compare(&run, &run, &gate_options()).unwrap(), LIMITS);
    let base = long_outage([1_000.0, 2.0, 10.0]);
    for (values, failed) in [
        ([510.0, 23.9, 1e4], None),
        ([490.0, 2.0, 10.0], Some("copying rate 1000 records/s -> 490")),
        ([1_000.0, 24.1, 10.0], Some("controller wait 2")),
    ] {
        let mut judgement = unchanged.clone();
        single_values::judge(&mut judgement, &base, &long_outage(values));
        let text = text::judgement(&judgement, Detail::EveryMetric);
        match failed {
            None => assert_eq!(judgement.decision, Decision::Pass, "{text}"),
            Some(words) => {
                assert_eq!(judgement.decision, Decision::Regression);
                assert!(text.contains(&format!("REGRESSION   long outage: {words}")), "{text}");
            }
        }
    }
    let mut wider = base.clone();
    wider.settings.insert("partitions".to_owned(), "48".to_owned());
    assert_eq!([&base, &wider].map(|new| single_values::obstacles(&base, new).len()), [0, 1]);
}
