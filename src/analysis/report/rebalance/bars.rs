//! Evaluates the targets of a rebalance experiment.

use super::{EventRow, quantile, repeats, rows, waits};
use crate::analysis::report::bars::Bar;
use crate::analysis::report::numbers;
use crate::analysis::report::targets::{Measured, TARGETS};
use crate::analysis::results::schema::{Cell, EventCost, GroupRepeat};
use crate::analysis::statistics::median::lower_median;

/// The rebalance policies under which every member revokes all its partitions.
const EAGER: [&str; 3] = ["eager", "eager-sticky", "static"];

/// Judges every rebalance target for which `cells` have measurements.
pub fn bars(cells: &[Cell]) -> Vec<Bar> {
    let rows = rows(cells);
    let untouched = rows.iter().flat_map(|row| untouched(row, &rows));
    let rolling = rows.iter().flat_map(|row| rolling(row, &rows));
    let bars = untouched.chain(cells.iter().filter_map(transferred)).chain(rolling);
    let bars = bars.chain(rows.iter().filter_map(coordinator));
    bars.chain(cells.iter().flat_map(kept)).collect()
}

fn policy(cell: &Cell) -> &str {
    cell.factors.group.get("policy").map_or("", String::as_str)
}

fn is_cooperative(cell: &Cell) -> bool {
    !EAGER.contains(&policy(cell))
}

/// Finds the row for the same kind of event in the cell that differs only in having the `eager`
/// policy.
fn under_eager<'a>(row: &EventRow<'_>, rows: &'a [EventRow<'a>]) -> Option<&'a EventRow<'a>> {
    let mut factors = row.cell.factors.clone();
    factors.group.insert("policy".to_owned(), "eager".to_owned());
    rows.iter().find(|other| other.kind == row.kind && other.cell.factors == factors)
}

/// Evaluates `figure` on each repeat of `row` separately. A repeat without a value gives NaN.
fn by_repeat(row: &EventRow<'_>, figure: impl Fn(&EventRow<'_>) -> Option<f64>) -> Vec<f64> {
    let repeats = row.costs.chunk_by(|one, other| std::ptr::eq(one.0, other.0));
    repeats
        .map(|costs| figure(&EventRow { costs: costs.to_vec(), ..*row }).unwrap_or(f64::NAN))
        .collect()
}

fn divided(these: &[f64], by: &[f64]) -> Vec<f64> {
    these.iter().zip(by).map(|(one, other)| one / other).filter(|ratio| ratio.is_finite()).collect()
}

fn p99(waits_us: &[u64]) -> Option<f64> {
    quantile(waits_us, 0.99).map(|wait_us| wait_us as f64)
}

/// Judges how long records waited for their consumer on the partitions that a cooperative rebalance
/// did not revoke. The waits are compared with those outside any rebalance, and with those under
/// the `eager` policy. The longest wait of each quarter of a second is used, because the longest of
/// a whole rebalance grows with its duration.
fn untouched(row: &EventRow<'_>, rows: &[EventRow<'_>]) -> Vec<Bar> {
    if !is_cooperative(row.cell) || !waits::is_of_members(row.kind) {
        return Vec::new();
    }
    let without = |repeat: &GroupRepeat| waits::without_event(&repeat.partitions, &repeat.events);
    let mut quiet: Vec<u64> = repeats(row.cell).flat_map(without).collect();
    quiet.sort_unstable();
    let waits = quantile(&row.waits_us(&["untouched"]), 0.99).zip(quantile(&quiet, 0.99));
    let Some((wait_us, quiet_us)) = waits else { return Vec::new() };
    let of = format!("{}, {}", row.cell.name, row.kind);
    let ratio = wait_us as f64 / quiet_us.max(1) as f64;
    let own = by_repeat(row, |row| p99(&row.waits_us(&["untouched"])));
    let quiet = by_repeat(row, |row| {
        let mut quiet: Vec<_> = without(row.costs[0].0).into_iter().collect();
        quiet.sort_unstable();
        p99(&quiet)
    });
    let measured = format!("{ratio:.2}x: {} over {}", shown(wait_us), shown(quiet_us));
    let (targets, ratios) = (&TARGETS.group, divided(&own, &quiet));
    let mut bars = vec![targets.untouched.judge(&of, Measured::Repeats(ratio, &ratios), measured)];
    let stopped = |row: &EventRow<'_>| row.waits_us(&["returned", "transferred"]);
    if let Some(eager) = under_eager(row, rows)
        && let Some(eager_us) = quantile(&stopped(eager), 0.99)
    {
        let ratios = divided(&by_repeat(eager, |row| p99(&stopped(row))), &own);
        let ratio = eager_us as f64 / wait_us.max(1) as f64;
        let measured = format!("{ratio:.1}x: {} against {}", shown(wait_us), shown(eager_us));
        let value = Measured::Repeats(ratio, &ratios);
        bars.push(targets.untouched_vs_eager.judge(&of, value, measured));
    }
    bars
}

fn transferred(cell: &Cell) -> Option<Bar> {
    let floor = cell.group.as_ref()?.floor.as_ref()?;
    let ratio = floor.ratio.filter(|_| is_cooperative(cell))?;
    let of_repeat = |repeat: &GroupRepeat| {
        let pauses = repeat.events.iter().flat_map(|event| &event.felt);
        let pauses = pauses.filter(|felt| felt.class == "transferred");
        Some(1e3 * lower_median(pauses.map(|felt| felt.pause_us as f64))? / floor.floor_ns as f64)
    };
    let ratios: Vec<_> = repeats(cell).filter_map(of_repeat).collect();
    let measured = format!("{ratio:.2}x of {}", numbers::latency(floor.floor_ns));
    Some(TARGETS.group.transferred.judge(&cell.name, Measured::Repeats(ratio, &ratios), measured))
}

/// Judges the targets of the rebalance policy `coop-deferred` in rolling restarts of the members.
/// The policy is compared with `eager` only if members leave silently: after a clean leave, `eager`
/// reassigns at once and loses nothing.
fn rolling(row: &EventRow<'_>, rows: &[EventRow<'_>]) -> Vec<Bar> {
    if !row.kind.starts_with("rolling") || policy(row.cell) != "coop-deferred" {
        return Vec::new();
    }
    let of = format!("{}, {}", row.cell.name, row.kind);
    let [transfers, revocations, lost_us, away_us] = [
        row.mean(|cost| cost.transfers),
        row.mean(|cost| cost.revocations),
        row.mean(|cost| cost.lost_partition_us),
        row.mean(|cost| cost.away_partition_us),
    ];
    let ratio = lost_us / away_us.max(1.0);
    let lost = |row| by_repeat(row, |row| Some(row.mean(|cost| cost.lost_partition_us)));
    let away = by_repeat(row, |row| Some(row.mean(|cost| cost.away_partition_us)));
    let moves = format!("{transfers:.1} transfers, {revocations:.1} revocations");
    let pause = format!("{ratio:.2}x: {} over {}", sum(lost_us), sum(away_us));
    let (targets, ratios) = (&TARGETS.group, divided(&lost(row), &away));
    let mut bars = vec![
        targets.rolling_moves.judge(&of, Measured::Exact(transfers + revocations), moves),
        targets.rolling_pause.judge(&of, Measured::Repeats(ratio, &ratios), pause),
    ];
    let eager = under_eager(row, rows).filter(|_| row.kind == "rolling-kill");
    if let Some(eager) = eager {
        let eager_us = eager.mean(|cost| cost.lost_partition_us);
        let ratio = eager_us / lost_us.max(1.0);
        let measured = format!("{ratio:.1}x: {} against {}", sum(lost_us), sum(eager_us));
        let ratios = divided(&lost(eager), &lost(row));
        bars.push(targets.rolling_vs_eager.judge(&of, Measured::Repeats(ratio, &ratios), measured));
    }
    bars
}

fn coordinator(row: &EventRow<'_>) -> Option<Bar> {
    if row.kind != "kill group-coordinator" {
        return None;
    }
    let elected = row.cell.failover.iter().find(|interval| interval.name == "leader_elected");
    let failover_ns = elected.and_then(|interval| interval.latency.max_ns)?;
    let group = row.cell.group.as_ref()?;
    let answer_ns = |api: &str| {
        let latency = group.answers.get(api)?;
        latency.percentiles_ns.get("p50").copied().or(latency.max_ns)
    };
    let round_ns = answer_ns("JoinGroup")? + answer_ns("SyncGroup")?;
    let target = &TARGETS.group.coordinator;
    let allowed_ns = failover_ns + (target.limit() * round_ns as f64) as u64;
    let longest_ns = 1_000 * *row.felt_us(None, |felt| felt.pause_us).last()?;
    let rounds = longest_ns.saturating_sub(failover_ns) as f64 / round_ns.max(1) as f64;
    let [longest, allowed] = [longest_ns, allowed_ns].map(numbers::latency);
    let of = format!("{}, {}", row.cell.name, row.kind);
    Some(target.judge(&of, Measured::Exact(rounds), format!("{longest}, {allowed} allowed")))
}

/// Judges the targets on skipped records, lost offsets and double processing, which apply to every
/// cell with a consumer group.
fn kept(cell: &Cell) -> Vec<Bar> {
    if cell.group.is_none() {
        return Vec::new();
    }
    let total = |of: fn(&GroupRepeat) -> u64| -> u64 { repeats(cell).map(of).sum() };
    let doubled = total(|repeat| repeat.double_processed_records);
    let skipped = total(|repeat| repeat.skipped_records);
    let lost = total(|repeat| repeat.lost_offset_partitions.unwrap_or(0));
    let untold = repeats(cell).any(|repeat| repeat.lost_offset_partitions.is_none());
    let (targets, of) = (&TARGETS.group, &cell.name);
    let is_fenced = cell.factors.group.get("fencing").is_none_or(|fencing| fencing != "none");
    let is_paused = repeats(cell)
        .flat_map(|repeat| &repeat.events)
        .any(|EventCost { kind, .. }| kind.starts_with("pause") && !kind.contains("coordinator"));
    let offsets = match untold {
        true => "no coordinator returned the committed offsets".to_owned(),
        false => format!("{skipped} skipped, {lost} partitions went back"),
    };
    let missing = if untold { Measured::Missing } else { Measured::Exact((skipped + lost) as f64) };
    let mut bars = vec![targets.lost.judge(of, missing, offsets)];
    let processed = format!("{doubled} processed by two owners");
    if is_fenced || is_paused {
        let target = if is_fenced { &targets.fenced } else { &targets.unfenced };
        bars.push(target.judge(of, Measured::Exact(doubled as f64), processed));
    }
    bars
}

fn shown(time_us: u64) -> String {
    numbers::latency(time_us * 1_000)
}

/// Formats a time that is summed over partitions, in partition-seconds.
fn sum(time_us: f64) -> String {
    format!("{} partition-s", numbers::significant(time_us / 1e6))
}
