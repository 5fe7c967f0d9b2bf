//! The bars of the experiment on replication through an object store: each cell whose followers read
//! objects against its twin whose followers fetch from their leader, and against what it should be.

use crate::report::bars::{Bar, bar};
use crate::report::traffic::{crossed, has_zones, replication_ratio};
use crate::report::{claims, cost, numbers};
use crate::results::schema::{Cell, Factors, Latency, RunResult};
use crate::results::sweeps::Sweep;
use crate::results::traffic::Purpose;
use crate::types::{Replication, StoreProfile};

use super::within::{self, percent};

/// How far the sum of the stages may be from the p50, the p50 of `acks=1` from its twin's, and the
/// dollars that the model says from those of what was counted.
const APART_MAX: f64 = 0.05;
/// The p50 under `acks=all`, over the sum of its parts.
const PARTS_MAX: f64 = 1.3;
/// Bytes that cross zones, over those of direct fetch, from so many bytes a second on.
const CROSSING_MAX: f64 = 0.05;
const CROSSING_FROM: f64 = 1e7;
/// The highest rate that is sustained, over that of direct fetch.
const SUSTAINED_MIN: f64 = 0.6;
/// From the loss of a leader to the first acknowledgement, over that of direct fetch.
const OUTAGE_MAX: f64 = 1.5;
/// Longest wait for an acknowledgement while a bucket is down: `upload.timeout` and a second.
const BUCKET_DOWN_MAX_NS: u64 = 3_000_000_000;

/// All bars that the result has figures for; none where all followers fetch from their leaders.
pub fn bars(result: &RunResult, seed: u64) -> Vec<Bar> {
    let reads_objects = |cell: &&Cell| cell.factors.replication != Replication::Direct.name();
    let of_cell = |cell: &Cell| {
        if cell.is_steady() && cell.differs_in("replication") {
            let measured =
                cell.observation("replication").map(|it| it.detail.clone()).unwrap_or_default();
            return Vec::from_iter(bar(
                cell,
                "followers read from the store".to_owned(),
                measured,
                false,
            ));
        }
        let twin = result.cells.iter().find(|other| other.factors == direct(cell));
        let steady = cell.is_steady().then(|| steady(result, cell, twin, seed));
        let disturbed = [kept(cell), outage(cell, twin), bucket_down(cell)];
        steady.into_iter().flatten().chain(disturbed).flatten().collect::<Vec<_>>()
    };
    let bars = result.cells.iter().filter(reads_objects).flat_map(of_cell);
    bars.chain(result.sweeps.iter().filter_map(|sweep| sustained(result, sweep))).collect()
}

/// The factors of the cell's twin.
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
    let expected = format!("the stages add up to the p50 within {}", share(APART_MAX));
    bar(cell, expected, percent(ratio), (ratio - 1.0).abs() <= APART_MAX)
}

/// With a store that takes no time of its own.
fn parts(cell: &Cell) -> Option<Bar> {
    let floor = cell.floor.as_ref().filter(|floor| floor.parts_ns.contains_key("put"))?;
    let ratio = floor.ratio.filter(|_| cell.factors.store_profile == StoreProfile::None.name())?;
    let expected = format!("the p50 is at most {PARTS_MAX}x the sum of its parts, each alone");
    let measured = format!("{ratio:.2}x {}", numbers::latency(floor.floor_ns));
    // Repeats keep no service time: their spread is that of the acknowledgement latency.
    let p50 = |latency: &Latency| latency.percentiles_ns.get("p50").map(|ns| *ns as f64);
    let medians = Vec::from_iter(cell.repeats.iter().filter_map(|it| p50(&it.acknowledged)));
    let mean = medians.iter().sum::<f64>() / medians.len() as f64;
    let ratios = Vec::from_iter(medians.iter().map(|median| ratio * median / mean));
    Some(bar(cell, expected, measured, ratio <= PARTS_MAX)?.unless_crossed(&ratios, ..=PARTS_MAX))
}

fn leader_alone(cell: &Cell, twin: Option<&Cell>, seed: u64) -> Option<Bar> {
    let twin = twin.filter(|_| cell.factors.acks == "1")?;
    let bounds = within::with_ratios(twin, cell, seed);
    let (bound, ratios) = bounds.into_iter().find(|(bound, _)| bound.figure == "ack p50")?;
    let expected = format!("the p50 is within {} of direct fetch's, 95 % sure", share(APART_MAX));
    let measured = within::range(&bound, &ratios);
    bar(cell, expected, measured, bound.within() <= APART_MAX)
}

/// By what producers sent: cells do not run for equally long.
fn crossing(cell: &Cell, twin: Option<&Cell>) -> Option<Bar> {
    let twin = twin.filter(|twin| has_zones(twin) && crossed(twin, Purpose::Replication) > 0)?;
    let ratio = replication_ratio(cell)? / replication_ratio(twin)?;
    let expected =
        format!("at most {} of direct fetch's bytes cross zones to followers", share(CROSSING_MAX));
    let is_busy = cell.rate.achieved_value_bytes_per_s >= CROSSING_FROM * (1.0 - APART_MAX);
    is_busy.then(|| bar(cell, expected, share(ratio), ratio <= CROSSING_MAX))?
}

fn dollars(result: &RunResult, cell: &Cell) -> Option<Bar> {
    let month = cost::month(result, cell, &cost::PriceList::known()?)?;
    let (counted, modelled) = (month.counted.total(), month.modelled);
    let ratio = modelled / counted;
    let expected =
        format!("a month costs by the model what was counted, within {}", share(APART_MAX));
    let [modelled, counted] = [modelled, counted].map(numbers::significant);
    let measured = format!("{}: ${modelled} against ${counted}", percent(ratio));
    bar(cell, expected, measured, (ratio - 1.0).abs() <= APART_MAX)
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
    let expected = "no acknowledged record is lost".to_owned();
    bar(cell, expected, format!("{lost} of {acknowledged}"), lost == 0)
}

fn outage(cell: &Cell, twin: Option<&Cell>) -> Option<Bar> {
    let median_ns = |cell: &Cell| {
        let losses = cell.repeats.iter().flat_map(|repeat| &repeat.failovers);
        let mut took_ns: Vec<u64> =
            losses.filter_map(|loss| loss.took_ns.get("acknowledged").copied()).collect();
        took_ns.sort_unstable();
        took_ns.get(took_ns.len() / 2).copied()
    };
    let (own_ns, direct_ns) = median_ns(cell).zip(median_ns(twin?))?;
    let ratio = own_ns as f64 / direct_ns.max(1) as f64;
    let expected = format!(
        "after the loss of its leader it acknowledges at most {OUTAGE_MAX}x as late as with direct \
         fetch"
    );
    let ratios = claims::ratios(cell, twin?, |cell| Some(median_ns(cell)? as f64));
    let [own, direct] = [own_ns, direct_ns].map(numbers::latency);
    bar(cell, expected, format!("{ratio:.2}x: {own} against {direct}"), ratio <= OUTAGE_MAX)
        .map(|bar| bar.unless_crossed(&ratios, ..=OUTAGE_MAX))
}

/// Where nothing but buckets failed.
fn bucket_down(cell: &Cell) -> Option<Bar> {
    let mut events = cell.repeats.iter().flat_map(|repeat| &repeat.events).peekable();
    events.peek()?;
    let longest_ns = cell.latency.acknowledged.max_ns?;
    let expected = format!(
        "while a bucket is down an acknowledgement takes at most {}",
        numbers::latency(BUCKET_DOWN_MAX_NS)
    );
    let is_met = longest_ns <= BUCKET_DOWN_MAX_NS;
    let is_alone = events.all(|event| event.kind == "bucket-down");
    is_alone.then(|| bar(cell, expected, numbers::latency(longest_ns), is_met))?
}

/// The sweep of a twin differs in its replication alone.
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
    let (own, direct) = rate(sweep).zip(rate(result.sweeps.iter().find(is_twin)?))?;
    let ratio = own as f64 / direct.max(1) as f64;
    Some(Bar {
        of: sweep.name.clone(),
        expected: format!("it sustains at least {SUSTAINED_MIN}x direct fetch's rate"),
        measured: format!("{ratio:.2}x: {own}/s against {direct}/s"),
        is_met: ratio >= SUSTAINED_MIN,
    })
}

fn share(share: f64) -> String {
    format!("{} %", (1e3 * share).round() / 10.0)
}
