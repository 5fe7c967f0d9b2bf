//! Whether each mode carries the needed load, how much more or less it carries, and why.

use serde::{Deserialize, Serialize};

use super::brokers::LateBrokers;
use super::latency::p50_of;
use super::throughput::Peak;
use super::{Findings, find, is_marked, per_log};
use crate::config::units::duration_from_str;
use crate::measure::histogram::LatencyHistogram;
use crate::results::client_view::ClientView;
use crate::results::schema::Cell;
use crate::results::stalls::{PauseCost, Shares};
use crate::results::storage::Counter;
use crate::survey::bottleneck::{Bottleneck, Wait};
use crate::survey::estimate::Estimate;
use crate::survey::figure::Figure;
use crate::survey::judge::{LATE_SHARE_MAX, Run};
use crate::survey::need::{Finding, Need, Outcome};
use crate::survey::rolls::Rolls;
use crate::survey::search::{Ladder, Rung};
use crate::survey::slices::Slice;
use crate::survey::stored::{Method, Survey};
use crate::survey::system::System;
use crate::survey::tail::Tail;
use crate::survey::workloads::{Part, mode_named};

/// From this share of its throughput on, a mode's latency is that of queueing behind its limit. The
/// value is a convention; an M/M/1 queue then waits over twice its service time.
const NEAR_PEAK: f64 = 0.7;
/// A rebuild that met fewer batches says nothing about a p99.
const REBUILD_BATCHES_MIN: u64 = 100;
/// A run that is so many times as long as the mean time between two stalls meets one in 95 % of
/// cases. Derived from the Poisson distribution.
const STALLS_EXPECTED: f64 = 3.0;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(in crate::survey) need: Need,
    /// The worst among the modes that the need names.
    pub(crate) outcome: Outcome,
    pub(in crate::survey) modes: Vec<ModeVerdict>,
    /// The same runs on ackmark's brokers, in a verdict on Kafka.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::survey) control: Vec<ModeVerdict>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::survey) struct ModeVerdict {
    pub(in crate::survey) durability: String,
    pub(in crate::survey) outcome: Outcome,
    pub(in crate::survey) reason: String,
    pub(in crate::survey) p99_ms: Option<Estimate>,
    /// The highest rate that was within the limit, and the lowest above it that was not.
    pub(in crate::survey) highest_bytes_per_s: Option<f64>,
    pub(in crate::survey) exceeded_at_bytes_per_s: Option<f64>,
    /// Whether the search ended before it had narrowed the two down.
    pub(in crate::survey) is_search_unfinished: bool,
    pub(in crate::survey) limited_by: Option<String>,
    /// Null if no rebuild was measured.
    pub(in crate::survey) during_rebuild: Option<Rebuilt>,
    /// What to try next.
    pub(in crate::survey) advice: Option<String>,
    /// Null if the load was not run.
    pub(in crate::survey) run: Option<UnbrokenRun>,
    /// Whether its cell ran otherwise than its label says.
    #[serde(skip)]
    is_marked: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::survey) struct UnbrokenRun {
    pub(in crate::survey) measured_s: f64,
    /// The records over the limit, with the bounds that decide.
    pub(in crate::survey) late_percent: Option<Estimate>,
    pub(in crate::survey) worst_ms: f64,
    /// The cause of most late records; null if they were in no stall.
    pub(in crate::survey) cause: Option<String>,
    /// What the records around the p99 mostly waited for.
    pub(in crate::survey) slowest_stage: Option<String>,
    /// A stall that comes less often than once in this time may have been missed.
    pub(in crate::survey) rarest_stall_s: f64,
    /// What all replicas wrote of the acknowledged records.
    pub(in crate::survey) written_bytes: f64,
    /// These three are null where other brokers than ackmark's do not show them.
    pub(in crate::survey) rolls_per_log: Option<f64>,
    pub(in crate::survey) deletions_per_log: Option<f64>,
    pub(in crate::survey) segment_bytes: Option<u64>,
    pub(in crate::survey) has_scaled_segments: bool,
    /// The records that were never acknowledged. With any, `worst_ms` is a lower bound, and with over
    /// 1 % so is the p99.
    #[serde(default)]
    pub(in crate::survey) unanswered_percent: f64,
    /// The records that rolls may make late in the long run, beyond `late_percent`.
    #[serde(default)]
    pub(in crate::survey) unseen_late_percent: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::survey) late_brokers: Option<LateBrokers>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::survey) client_view: Option<ClientView>,
    /// Whether one or two stalls decide the p99.
    #[serde(skip)]
    has_few_stalls: bool,
    #[serde(skip)]
    pub(in crate::survey) rolls: Option<Rolls>,
    #[serde(skip)]
    pub(in crate::survey) bottleneck: Option<Bottleneck>,
    /// The causes of the records over the limit.
    #[serde(skip)]
    pub(in crate::survey) shares: Shares,
    #[serde(skip)]
    pub(in crate::survey) pauses: Option<PauseCost>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::survey) struct Rebuilt {
    pub(in crate::survey) outcome: Outcome,
    pub(in crate::survey) p99_ms: Option<f64>,
    /// Null unless every rebuild ended.
    pub(in crate::survey) took_s: Option<f64>,
}

impl ModeVerdict {
    pub(in crate::survey) fn p99(&self) -> Option<Figure> {
        Some(Figure {
            marked: self.is_marked,
            lower_bound: self
                .run
                .as_ref()
                .is_some_and(|run| run.unanswered_percent > 100.0 * LATE_SHARE_MAX),
            few_stalls: self.run.as_ref().map(|run| run.has_few_stalls),
            ..Figure::from(self.p99_ms?)
        })
    }
}

pub(in crate::survey) fn of(survey: &Survey, findings: &Findings, need: &Need) -> Verdict {
    if let (Method::Slices, Some(stored)) = (survey.record.method, &survey.record.summary.verdict) {
        let mut verdict = stored.clone();
        for mode in &mut verdict.modes {
            mode.is_marked = is_marked(cell(survey, &mode.durability).map(|(_, cell)| cell));
        }
        return verdict;
    }
    let modes =
        Vec::from_iter(survey.record.modes.iter().map(|name| mode(survey, findings, need, name)));
    let outcome = |name: &String| {
        modes
            .iter()
            .find(|mode| mode.durability == *name)
            .map_or(Outcome::Inconclusive, |mode| mode.outcome)
    };
    let outcome = need.durability.iter().map(outcome).max().unwrap_or(Outcome::Inconclusive);
    let control = survey.cells(Part::Control).iter().map(|cell| {
        judged(survey, &cell.factors.durability, run(survey, need, Part::Control, cell))
    });
    Verdict { need: need.clone(), outcome, modes, control: control.collect() }
}

/// The cell of `mode` at the needed load.
fn cell<'a>(survey: &'a Survey, mode: &str) -> Option<(Part, &'a Cell)> {
    let of = |part| Some((part, find(survey, part, |factors| factors.durability == mode)?));
    of(Part::Need).or_else(|| of(Part::OtherModes))
}

fn run<'a>(survey: &'a Survey, need: &'a Need, part: Part, cell: &'a Cell) -> Option<Run<'a>> {
    let (result, repeat) = (survey.result(part)?, cell.repeats.first()?);
    let workload = &result.workload;
    Some(Run {
        need,
        record: &survey.record,
        cell,
        repeat,
        tail: Tail::of(cell)?,
        is_on_hosts: survey.is_on_hosts(),
        planned_s: duration_from_str(workload.load.get("duration")?.as_str()?).ok()?.as_secs_f64(),
        rolls: Rolls::of(&survey.record, result, cell),
        wait: match cell.client_view() {
            Some(_) => Wait::seen_by_client(need, cell),
            None => Wait::of(survey, &Slice::of_repeat(cell, repeat)),
        },
    })
}

/// The slices of `mode` at every rate.
fn ladder<'a>(survey: &Survey, need: &'a Need, mode: &str, peak: Option<Figure>) -> Ladder<'a> {
    let own = Slice::all(cell(survey, mode).map(|(_, cell)| cell)).into_iter().flatten();
    let trials = survey.record.trials.iter().filter(|slice| slice.durability == mode).cloned();
    let peak_per_s = peak
        .map_or(need.records_per_s() as f64, |peak| peak.value() / survey.record.megabytes(1.0));
    Ladder::new(need, own.chain(trials).collect(), peak_per_s)
}

/// Each rate at which `mode` was measured, in records per second and ascending, with its p50.
pub(in crate::survey) fn p50_by_rate(
    survey: &Survey,
    need: &Need,
    mode: &str,
) -> Vec<(f64, Figure)> {
    let ladder = ladder(survey, need, mode, None);
    ladder.rungs().filter_map(|rung| Some((rung.rate_per_s, p50_of(&rung.slices)?))).collect()
}

/// What one run shows by itself.
fn judged(survey: &Survey, durability: &str, run: Option<Run<'_>>) -> ModeVerdict {
    let finding = survey.record.foregone.clone().or_else(|| run.as_ref().map(Run::judge));
    let Finding { outcome, reason, advice } =
        finding.unwrap_or_else(|| Finding::inconclusive("it was not run"));
    ModeVerdict {
        durability: durability.to_owned(),
        outcome,
        reason,
        advice,
        p99_ms: run.as_ref().and_then(|run| run.tail.bounded(0.99)),
        is_marked: is_marked(run.as_ref().map(|run| run.cell)),
        run: run.map(|run| described(&run)),
        highest_bytes_per_s: None,
        exceeded_at_bytes_per_s: None,
        is_search_unfinished: true,
        limited_by: None,
        during_rebuild: None,
    }
}

fn mode(survey: &Survey, findings: &Findings, need: &Need, durability: &str) -> ModeVerdict {
    let run = cell(survey, durability).and_then(|(part, cell)| run(survey, need, part, cell));
    let judged = judged(survey, durability, run);
    if need.system != System::Ackmark {
        return judged;
    }
    let flat_out = mode_named(durability).and_then(|mode| findings.peak(mode));
    let peak = flat_out.and_then(|peak| peak.megabytes_per_s);
    let ladder = ladder(survey, need, durability, peak);
    let (highest, exceeded) = ladder.found();
    // The search sees neither followers nor write-back, for which the need can have failed.
    let highest = highest.filter(|rung| {
        judged.outcome != Outcome::Fails || rung.rate_per_s < need.records_per_s() as f64
    });
    let megabytes = |rung: &Rung| survey.record.megabytes(rung.rate_per_s);
    let is_latency = |rung: &&Rung| {
        rung.keeps_up && peak.is_none_or(|peak| megabytes(rung) < NEAR_PEAK * peak.value())
    };
    let limited_by = match exceeded.filter(is_latency) {
        Some(rung) => {
            let worst = rung.slices.iter().max_by_key(|slice| slice.latency.max_ns);
            worst.and_then(|slice| Wait::of(survey, slice)).map(|wait| wait.words().to_owned())
        }
        None => flat_out.and_then(Peak::limit).map(|limit| limit.name().to_owned()),
    };
    ModeVerdict {
        highest_bytes_per_s: highest.map(|rung| 1e6 * megabytes(rung)),
        exceeded_at_bytes_per_s: exceeded.map(|rung| 1e6 * megabytes(rung)),
        // Without a throughput, the ladder has no rung above the need.
        is_search_unfinished: !ladder.is_settled() || peak.is_none(),
        limited_by,
        during_rebuild: find(survey, Part::Rebuild, |factors| factors.durability == durability)
            .and_then(|cell| rebuilt(need, cell)),
        ..judged
    }
}

fn described(run: &Run<'_>) -> UnbrokenRun {
    let Run { cell, repeat, tail, .. } = run;
    let rolls = run.rolls.as_ref();
    let counted = |event| cell.client_view().is_none().then(|| per_log(cell, event));
    let record_bytes =
        repeat.counts.sent_batch_bytes as f64 / repeat.counts.sent_records.max(1) as f64;
    // Far behind its load, a run is still acknowledging the records of its warm-up.
    let records =
        (repeat.counts.acknowledged_records as f64).max(repeat.achieved_per_s * repeat.measured_s);
    let late = run.need.p99_ms.map(|ms| tail.late(ms)).map(|late| Estimate {
        value: late.share(),
        range: Some((late.at_least(1.0), late.at_most(1.0))),
        rounds: 1,
    });
    UnbrokenRun {
        measured_s: repeat.measured_s,
        late_percent: late.map(|late| late.map(|share| 100.0 * share)),
        worst_ms: tail.worst_ms(),
        cause: run.cause().map(|cause| cause.name().to_owned()),
        slowest_stage: run.wait.map(|wait| wait.words().to_owned()),
        rarest_stall_s: repeat.measured_s / STALLS_EXPECTED,
        written_bytes: f64::from(run.record.replicas())
            * records
            * record_bytes.max(run.need.record_bytes.into()),
        rolls_per_log: counted(Counter::Rolls).or(rolls.map(|rolls| rolls.met)),
        deletions_per_log: counted(Counter::Deletions),
        segment_bytes: rolls.map(|rolls| rolls.segment_bytes),
        has_scaled_segments: rolls.is_some_and(Rolls::is_shrunken),
        late_brokers: run.late_brokers(),
        client_view: cell.client_view().cloned(),
        unanswered_percent: 100.0 * tail.records.missing_share(),
        unseen_late_percent: run
            .need
            .p99_ms
            .zip(rolls)
            .map(|(ms, rolls)| 100.0 * rolls.unseen_late_share(ms)),
        has_few_stalls: tail.is_decided_by_few_stalls(0.99),
        rolls: rolls.cloned(),
        bottleneck: run.bottleneck(),
        shares: run.shares().unwrap_or_default(),
        pauses: cell.pause_cost(),
    }
}

fn rebuilt(need: &Need, cell: &Cell) -> Option<Rebuilt> {
    let readers = cell.readers.as_ref().filter(|readers| !readers.rebuilds.is_empty())?;
    let during = &readers.rebuild_latency.as_ref()?.during;
    let stored = during.histogram_v2_deflate_base64.as_deref();
    let histogram = stored.and_then(|text| LatencyHistogram::from_base64(text).ok());
    let p99_ms =
        histogram.and_then(|histogram| histogram.value_at_quantile(0.99)).map(|ns| ns as f64 / 1e6);
    let took_s =
        readers.rebuilds.iter().try_fold(0.0, |most, rebuild| Some(rebuild.took_s?.max(most)));
    let is_behind = cell.counts.unanswered_records + cell.counts.unsent_records > 0;
    let outcome = match p99_ms.filter(|_| during.events() >= REBUILD_BATCHES_MIN) {
        _ if is_behind => Outcome::Fails,
        Some(ms) if !need.allows(ms) => Outcome::Fails,
        Some(_) if took_s.is_some() => Outcome::Holds,
        _ => Outcome::Inconclusive,
    };
    Some(Rebuilt { outcome, p99_ms, took_s })
}
