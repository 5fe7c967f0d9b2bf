//! Checks the targets of the remote WAL experiment.
//!
//! Each cell whose followers read from the object store is judged against absolute targets, and
//! against its *twin*: the cell with the same factors whose followers fetch from the leader.

use crate::analysis::report::bars::{Bar, bar};
use crate::analysis::report::claims::share;
use crate::analysis::report::targets::{Measured, TARGETS};
use crate::analysis::report::traffic::{crossed, has_zones, replication_ratio};
use crate::analysis::report::{cost, numbers};
use crate::analysis::results::schema::{Cell, Factors, Latency, RunResult};
use crate::analysis::results::sweeps::Sweep;
use crate::analysis::results::traffic::Purpose;
use crate::analysis::statistics::median::median;
use crate::kafka::types::{Replication, StoreProfile};

use super::within::{self, percent};

/// Judges every remote WAL target for which `result` has measurements. The list is empty if all
/// followers fetch from their leaders.
pub fn bars(result: &RunResult, seed: u64) -> Vec<Bar> {
    let reads_objects = |cell: &&Cell| cell.factors.replication != Replication::Direct.name();
    let of_cell = |cell: &Cell| {
        if cell.is_steady() && cell.differs_in("replication") {
            let measured =
                cell.observation("replication").map(|seen| seen.detail.clone()).unwrap_or_default();
            return bar(cell, "followers read from the store".to_owned(), measured, false)
                .into_iter()
                .collect::<Vec<_>>();
        }
        let twin = result.cells.iter().find(|other| other.factors == direct(cell));
        let steady = cell.is_steady().then(|| steady(result, cell, twin, seed));
        let disturbed = [kept(cell), outage(cell, twin), bucket_down(cell)];
        steady.into_iter().flatten().chain(disturbed).flatten().collect::<Vec<_>>()
    };
    let bars = result.cells.iter().filter(reads_objects).flat_map(of_cell);
    bars.chain(result.sweeps.iter().filter_map(|sweep| sustained(result, sweep))).collect()
}

/// Returns the factors of `cell`, changed so that followers fetch directly from the leader.
fn direct(cell: &Cell) -> Factors {
    Factors { replication: Replication::Direct.name().to_owned(), ..cell.factors.clone() }
}

fn steady(result: &RunResult, cell: &Cell, twin: Option<&Cell>, seed: u64) -> [Option<Bar>; 5] {
    [
        stages(cell),
        parts(cell),
        leader_alone(cell, twin, seed),
        crossing(cell, twin),
        dollars(result, cell),
    ]
}

fn stages(cell: &Cell) -> Option<Bar> {
    let sums = &cell.reconciliation;
    let (sum_ns, p50_ns) = sums.stage_sum_p50_ns.zip(sums.acknowledged_p50_ns)?;
    let ratio = sum_ns as f64 / p50_ns.max(1) as f64;
    Some(TARGETS.remote_wal.stages.judge(&cell.name, Measured::Exact(ratio), percent(ratio)))
}

/// Judges the latency against its floor, the sum of its separately measured parts. The target
/// applies only to a store without added latency.
fn parts(cell: &Cell) -> Option<Bar> {
    let floor = cell.floor.as_ref().filter(|floor| floor.parts_ns.contains_key("put"))?;
    let ratio = floor.ratio.filter(|_| cell.factors.store_profile == StoreProfile::None.name())?;
    let measured = format!("{ratio:.2}x {}", numbers::latency(floor.floor_ns));
    // Repeats do not store their service time, so the spread between them is taken from the
    // acknowledgement latency.
    let p50 = |latency: &Latency| latency.percentiles_ns.get("p50").map(|ns| *ns as f64);
    let medians: Vec<_> =
        cell.repeats.iter().filter_map(|repeat| p50(&repeat.acknowledged)).collect();
    let mean = medians.iter().sum::<f64>() / medians.len() as f64;
    let ratios: Vec<_> = medians.iter().map(|median| ratio * median / mean).collect();
    Some(TARGETS.remote_wal.floor.judge(&cell.name, Measured::Repeats(ratio, &ratios), measured))
}

fn leader_alone(cell: &Cell, twin: Option<&Cell>, seed: u64) -> Option<Bar> {
    let twin = twin.filter(|_| cell.factors.acks == "1")?;
    let bounds = within::apart(twin, cell, seed);
    let bound = bounds.into_iter().find(|bound| bound.figure == "ack p50")?;
    let measured = within::range(&bound);
    let value = Measured::Interval(bound.ratio, Some(bound.interval));
    Some(TARGETS.remote_wal.acks_1.judge(&cell.name, value, measured))
}

/// Judges the target for cross-zone bytes. The bytes are normalised by the bytes produced, because
/// cells differ in duration.
fn crossing(cell: &Cell, twin: Option<&Cell>) -> Option<Bar> {
    let twin = twin.filter(|twin| has_zones(twin) && crossed(twin, Purpose::Replication) > 0)?;
    let ratio = replication_ratio(cell)? / replication_ratio(twin)?;
    let target = &TARGETS.remote_wal.cross_zone;
    let is_busy = cell.rate.achieved_value_bytes_per_s >= target.applies_from;
    is_busy.then(|| target.judge(&cell.name, Measured::Exact(ratio), share(ratio)))
}

fn dollars(result: &RunResult, cell: &Cell) -> Option<Bar> {
    let month = cost::month(result, cell, &cost::PriceList::known()?)?;
    let (counted, modelled) = (month.counted.total(), month.modelled);
    let ratio = modelled / counted;
    let [modelled, counted] = [modelled, counted].map(numbers::significant);
    let measured = format!("{}: ${modelled} against ${counted}", percent(ratio));
    Some(TARGETS.remote_wal.cost.judge(&cell.name, Measured::Exact(ratio), measured))
}

fn kept(cell: &Cell) -> Option<Bar> {
    let checks: Vec<_> = cell.repeats.iter().filter_map(|repeat| repeat.check.as_ref()).collect();
    let promises = |promise: &String| promise == "acknowledged";
    if !checks.first()?.promised.iter().any(promises) {
        return None;
    }
    let [lost, acknowledged] = [
        checks.iter().map(|check| check.lost).sum::<u64>(),
        checks.iter().map(|check| check.acknowledged).sum(),
    ];
    let measured = format!("{lost} of {acknowledged}");
    Some(TARGETS.remote_wal.lost.judge(&cell.name, Measured::Exact(lost as f64), measured))
}

/// Judges the failover time of `cell` against that of `twin`, the same cell with direct
/// replication. The failovers of the two cells are paired in order, and each pair is one
/// observation.
fn outage(cell: &Cell, twin: Option<&Cell>) -> Option<Bar> {
    let [own, direct] = [cell, twin?].map(|cell| {
        let losses = cell.repeats.iter().flat_map(|repeat| &repeat.failovers);
        losses
            .filter_map(|loss| Some(*loss.took_ns.get("acknowledged")? as f64))
            .collect::<Vec<_>>()
    });
    let ratios: Vec<_> = own.iter().zip(&direct).map(|(own, direct)| own / direct).collect();
    let (own_ns, direct_ns) = median(own).zip(median(direct))?;
    let ratio = own_ns / direct_ns.max(1.0);
    let [own, direct] = [own_ns as u64, direct_ns as u64].map(numbers::latency);
    let measured = format!("{ratio:.2}x: {own} against {direct}");
    Some(TARGETS.remote_wal.outage.judge(&cell.name, Measured::Repeats(ratio, &ratios), measured))
}

/// Judges the longest acknowledgement latency of a cell whose only faults were bucket outages.
fn bucket_down(cell: &Cell) -> Option<Bar> {
    let mut events = cell.repeats.iter().flat_map(|repeat| &repeat.events).peekable();
    events.peek()?;
    let longest_ns = cell.latency.acknowledged.max_ns?;
    let (value, shown) = (Measured::Exact(longest_ns as f64 / 1e9), numbers::latency(longest_ns));
    let is_alone = events.all(|event| event.kind == "bucket-down");
    is_alone.then(|| TARGETS.remote_wal.bucket_down.judge(&cell.name, value, shown))
}

/// Judges the saturation rate of `sweep` against that of the sweep that differs only in using
/// direct replication.
fn sustained(result: &RunResult, sweep: &Sweep) -> Option<Bar> {
    let first = |sweep: &Sweep| result.cells.get(*sweep.cells.first()?);
    let cell = first(sweep)?;
    let unpaced = |factors: Factors| Factors { rate_per_s: None, rate_percent: None, ..factors };
    let is_twin = |other: &&Sweep| {
        let other = first(other).map(|other| unpaced(other.factors.clone()));
        cell.factors.replication != Replication::Direct.name()
            && other == Some(unpaced(direct(cell)))
    };
    let rate = |sweep: &Sweep| sweep.saturation.as_ref()?.rate_per_s;
    let twin = result.sweeps.iter().find(is_twin)?;
    let (own, direct) = rate(sweep).zip(rate(twin))?;
    let ratio = own as f64 / direct.max(1) as f64;
    let bounds = search_bounds(sweep).zip(search_bounds(twin));
    let interval = bounds.map(|(own, direct)| (own.0 / direct.1, own.1 / direct.0));
    let measured = format!("{ratio:.2}x: {own}/s against {direct}/s");
    Some(TARGETS.remote_wal.sustained.judge(
        &sweep.name,
        Measured::Interval(ratio, interval),
        measured,
    ))
}

/// Returns the bounds of the saturation rate in records per second. The lower is the highest
/// sustained rate, and the upper is the next rate that failed or, if none failed, the unthrottled
/// rate.
fn search_bounds(sweep: &Sweep) -> Option<(f64, f64)> {
    let saturation = sweep.saturation.as_ref()?;
    let low = saturation.rate_per_s?;
    let asked = saturation.probes.iter().filter_map(|probe| probe.asked_per_s);
    let high = match asked.filter(|rate| *rate > low).min() {
        Some(failed) => failed as f64,
        None => saturation.probes.iter().find(|probe| probe.asked_per_s.is_none())?.achieved_per_s,
    };
    Some((low as f64, high.max(low as f64)))
}
