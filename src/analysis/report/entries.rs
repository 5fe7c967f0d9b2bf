//! Builds table entries for the numbers of a result. Each function's `path` is the number's
//! location in `result.json`, relative to the JSON pointer of the entry's row.

use super::document::Entry;
use super::numbers;
use crate::analysis::results::schema::{Cell, Latency};

/// Returns the JSON pointer of `cell` in `result.json`.
pub(super) fn pointer(cell: &Cell) -> String {
    format!("/cells/{}", cell.index)
}

pub(super) fn count(value: u64, path: &str) -> Entry {
    Entry::stored(value.to_string(), path, value)
}

pub(super) fn latency(value_ns: Option<u64>, path: &str) -> Entry {
    value_ns.map_or_else(Entry::missing, |value_ns| {
        Entry::stored(numbers::latency(value_ns), path, value_ns)
    })
}

pub(super) fn mean(value_ns: Option<f64>, path: &str) -> Entry {
    value_ns.map_or_else(Entry::missing, |value_ns| {
        Entry::stored(numbers::latency(value_ns as u64), path, value_ns)
    })
}

pub(super) fn rate(per_s: Option<f64>, path: &str) -> Entry {
    per_s.map_or_else(Entry::missing, |per_s| Entry::stored(numbers::count(per_s), path, per_s))
}

pub(super) fn decimal(value: Option<f64>, path: &str) -> Entry {
    value.map_or_else(Entry::missing, |value| Entry::stored(format!("{value:.2}"), path, value))
}

/// Returns the entry for `name`, which is `samples`, `mean`, `max` or a percentile of the
/// distribution at `path`. A percentile with too few independent events shows how many it needs, as
/// in `n/a (10k)`.
pub(super) fn statistic(of: &Latency, name: &str, path: &str) -> Entry {
    let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
    match (name, of.percentiles_ns.get(name), of.events_needed(name)) {
        ("samples", ..) => count(of.count, &format!("{prefix}count")),
        ("mean", ..) => mean(of.mean_ns, &format!("{prefix}mean_ns")),
        ("max", ..) => latency(of.max_ns, &format!("{prefix}max_ns")),
        (_, None, Some(needed)) if of.count > 0 => {
            let hint = format!("needs {needed} independent events; has {}", of.events());
            let (short, unit) = if needed < 1_000 { (needed, "") } else { (needed / 1_000, "k") };
            Entry { hint, ..format!("n/a ({short}{unit})").into() }
        }
        (_, value_ns, _) => latency(value_ns.copied(), &format!("{prefix}percentiles_ns/{name}")),
    }
}

/// Returns a row of `label` followed by a [`statistic`] for each of `names`.
pub(super) fn statistics(label: Entry, of: &Latency, names: &[&str], path: &str) -> Vec<Entry> {
    [label].into_iter().chain(names.iter().map(|name| statistic(of, name, path))).collect()
}

/// Returns a [`statistic`] of the acknowledgement latency, for a row whose JSON pointer is that of
/// `cell`.
pub(super) fn acknowledged(cell: &Cell, name: &str) -> Entry {
    statistic(&cell.latency.acknowledged, name, "latency/acknowledged")
}
