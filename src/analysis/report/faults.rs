//! Describes the effect of faults on a cell: how long a failover took, and which records were lost.

use crate::analysis::results::schema::{Cell, Check, Repeat};
use crate::analysis::statistics::median::median;

use super::numbers;

/// The consecutive phases from the loss of a leader to the first acknowledgement.
const PARTS: [&str; 5] = ["detection", "election", "propagation", "client", "answer"];

/// Returns the median length of the failover interval `name` over all losses of a leader in
/// `repeats`, or `None` if none of them has that interval.
pub(super) fn failover_median_ns(repeats: &[Repeat], name: &str) -> Option<f64> {
    let losses = repeats.iter().flat_map(|repeat| &repeat.failovers);
    median(losses.filter_map(|loss| Some(*loss.took_ns.get(name)? as f64)))
}

/// Describes the cell's leader failovers: where the new leaders came from, and the median and
/// maximum time of each phase. Returns `None` if no leader was lost.
pub fn failover(cell: &Cell) -> Option<String> {
    let losses: Vec<_> = cell.repeats.iter().flat_map(|repeat| &repeat.failovers).collect();
    if losses.is_empty() {
        return None;
    }
    let successors = ["isr", "elr", "unclean"].into_iter().filter_map(|from| {
        let is_from = |successor: &Option<String>| successor.as_deref() == Some(from);
        let count = losses.iter().filter(|loss| is_from(&loss.successor)).count();
        (count > 0).then(|| format!("{count} {from}"))
    });
    let leaderless = losses.iter().filter(|loss| loss.successor.is_none()).count();
    let none = (leaderless > 0).then(|| format!("{leaderless} none"));
    let successors: Vec<String> = successors.chain(none).collect();
    let shown = |name: &str, label: &str| {
        let interval = cell.failover.iter().find(|interval| interval.name == name)?;
        let p50_ns = failover_median_ns(&cell.repeats, name)? as u64;
        let max = interval.latency.max_ns.map_or(String::new(), numbers::latency);
        Some(format!("{label} {} (max {max})", numbers::latency(p50_ns)))
    };
    let totals = [
        ("leader_elected", "next leader"),
        ("acknowledged", "first ack"),
        ("high_watermark_moved", "high watermark moved"),
    ];
    let totals: Vec<String> =
        totals.iter().filter_map(|(name, label)| shown(name, label)).collect();
    let parts: Vec<String> = PARTS.iter().filter_map(|name| shown(name, name)).collect();
    let mut text =
        format!("leaders lost: {}, successors by origin: {}", losses.len(), successors.join(", "));
    for group in [totals, parts].into_iter().filter(|group| !group.is_empty()) {
        text.push_str("; ");
        text.push_str(&group.join(", "));
    }
    Some(text)
}

/// Describes the lost, duplicated and otherwise anomalous records that the checker counted over all
/// repeats. Returns `None` if the cell was not checked.
pub fn kept(cell: &Cell) -> Option<String> {
    let checks: Vec<&Check> =
        cell.repeats.iter().filter_map(|repeat| repeat.check.as_ref()).collect();
    let promised = &checks.first()?.promised;
    let sum = |of: fn(&Check) -> u64| checks.iter().map(|check| of(check)).sum::<u64>();
    let lossy = checks.iter().filter(|check| check.lost > 0).count();
    let promise = match promised.iter().any(|what| what == "acknowledged") {
        true => "durability guaranteed",
        false => "durability not guaranteed",
    };
    let mut text = format!(
        "{} acknowledged ({promise}), {} lost in {lossy} of {} repeats, {} at another offset, {} \
         duplicated, {} consumed and then lost, {} partitions diverge",
        sum(|check| check.acknowledged),
        sum(|check| check.lost),
        checks.len(),
        sum(|check| check.moved),
        sum(|check| check.duplicated + check.duplicated_by_retries),
        sum(|check| check.visible_lost),
        sum(|check| check.divergent_partitions),
    );
    let rare = [
        (sum(|check| check.reordered), "reordered"),
        (sum(|check| check.damaged), "damaged"),
        (sum(|check| check.phantom), "never sent"),
    ];
    for (count, anomaly) in rare.into_iter().filter(|(count, _)| *count > 0) {
        text.push_str(&format!(", {count} {anomaly}"));
    }
    Some(match sum(|check| check.expired) {
        0 => text,
        expired => format!("{text}; {expired} expired before the replicas were read"),
    })
}
