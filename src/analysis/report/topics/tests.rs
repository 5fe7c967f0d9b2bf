use super::*;
use crate::analysis::report::document::{WIDTH, text};
use crate::analysis::report::entries::statistic;
use crate::analysis::results::schema::Latency;

#[test]
fn a_percentile_without_samples_enough_says_how_many_it_needs() {
    let mut latency = Latency {
        count: 500,
        event_count: None,
        overflow_count: 0,
        clock_anomaly_count: 0,
        absent_reason: None,
        min_ns: None,
        mean_ns: None,
        max_ns: None,
        percentiles_ns: [("p50".to_owned(), 74_000)].into(),
        percentiles_absent: [("p99".to_owned(), "7 words that nobody reads".to_owned())].into(),
        histogram_v2_deflate_base64: None,
    };
    assert_eq!(statistic(&latency, "p50", "").text, "74.0 us");
    assert_eq!(statistic(&latency, "p99", "").text, "n/a (1k)");
    latency.count = 0;
    assert_eq!(statistic(&latency, "p99", "").text, "-");
}

/// Two equal cells, but for `change` to the second.
fn twins(change: impl FnOnce(&mut Cell)) -> RunResult {
    let stored = include_str!("../../../../fixtures/results/v2/paced.json");
    let mut result: RunResult = serde_json::from_str(stored).unwrap();
    result.cells = vec![result.cells[0].clone(); 2];
    change(&mut result.cells[1]);
    result
}

#[test]
fn tables_by_cell_have_a_durability_column_where_it_varies() {
    let table = |result: RunResult| {
        let rows = result.cells.iter().map(|it| (it, vec!["1".into()])).collect();
        text(&[by_cell(&result, &["x"], rows).into()], WIDTH)
    };
    let varied = table(twins(|cell| cell.factors.durability = "direct-dsync".to_owned()));
    assert!(varied.contains("durability") && varied.contains("direct-dsync"), "{varied}");
    assert!(!table(twins(|_| {})).contains("durability"));
}

#[test]
fn peak_memory_keeps_systems_apart() {
    let result = twins(|cell| {
        cell.factors.system = "kafka".to_owned();
        for node in &mut cell.repeats[0].nodes {
            node.process["peak_memory_bytes"] = (900 << 20).into();
        }
    });
    let peaks =
        std::collections::BTreeMap::from_iter(crate::analysis::report::memory::peaks(&result));
    assert_eq!(peaks["kafka broker-1"], "900 MiB");
    assert_ne!(peaks["ackmark broker-1"], "900 MiB");
}

#[test]
fn the_floor_legend_explains_only_the_symbols_in_use() {
    let symbols = |formula: &str| {
        let mut result = twins(|cell| cell.floor.as_mut().unwrap().formula = formula.to_owned());
        result.cells.remove(0);
        let legend = text(&[notes::floors(&result)], WIDTH);
        let symbols = legend
            .lines()
            .skip(2)
            .filter_map(|line| line.strip_prefix("  ")?.split_whitespace().next());
        Vec::from_iter(symbols).join(" ")
    };
    assert_eq!(symbols("R + D(brokers)"), "R D(n)");
    assert_eq!(symbols("R + R(followers) + 2W + I/2 + P + G"), "R R(n) W I P G");
}

#[test]
fn the_brief_report_sums_up_the_sound_cells_and_keeps_the_warnings_on_figures() {
    let stored = include_str!("../../../../fixtures/results/v2/paced.json");
    let mut result: RunResult = serde_json::from_str(stored).unwrap();
    let brief = crate::analysis::report::terminal::brief(&result);
    assert!(brief.lines().count() <= 22, "{brief}");
    let range = "from 2.12 ms (acks=1 page-cache) to 6.63 ms (acks=all direct-dsync)";
    assert!(brief.contains(range) && brief.contains("! oversubscribed"), "{brief}");
    assert!(!brief.contains("volatile") && !brief.contains("peak memory"), "{brief}");
    result.cells[3].status = crate::analysis::results::schema::Status::Partial;
    let gist = text(&[gist::of(&result)], 1_000);
    assert!(gist.contains("to 4.94 ms") && gist.contains("leaves out"), "{gist}");
}
