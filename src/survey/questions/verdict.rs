//! Whether each mode carries the needed load, how much more or less it carries, and why.

use super::throughput::Peak;
use super::{find, mode_label, per_log};
use crate::config::units::duration_from_str;
use crate::measure::histogram::LatencyHistogram;
use crate::results::schema::Cell;
use crate::survey::estimate::Estimate;
use crate::survey::judge::Run;
use crate::survey::need::{Finding, Need, Outcome};
use crate::survey::plan::REPLICAS;
use crate::survey::search::{Ladder, Rung};
use crate::survey::slices::Slice;
use crate::survey::stored::{Method, Survey};
use crate::survey::summary::{
    Entry, ModeVerdict, Rebuilt, Row, Section, Table, UnbrokenRun, Verdict, number,
};
use crate::survey::tail::Tail;
use crate::survey::workloads::{MODES, Part};

/// From this share of its throughput on, a mode's latency is that of queueing behind its limit.
const NEAR_PEAK: f64 = 0.7;
/// A rebuild that met fewer batches says nothing about a p99.
const REBUILD_BATCHES_MIN: u64 = 100;
/// A run that is so many times as long as the mean time between two stalls meets one in 95 % of cases.
const STALLS_EXPECTED: f64 = 3.0;

const METHOD: &str = "Each mode named by --durability runs the load once, without a break, through \
    rolls, write-back and retention. Its p99 is within the limit if at most 1 % of the records \
    exceed it; one that is never acknowledged counts as late. That share has 95 % bounds in which \
    stalls, not records, are the independent events. A mode holds if the upper bound is within 1 %, \
    fails if the lower bound is above it, and is inconclusive otherwise. It also fails if producers, \
    followers or the write-back fall behind for good. The other modes get a brief look, which can \
    fail but never holds. The highest rate is searched in steps of 25 % up to the mode's throughput, \
    in slices that miss rare stalls: confirm it with --need. For \
    the rebuild, one broker is killed and restarted on an empty disk after a few seconds of load; \
    its p99 is that of the records due while that broker copies its replicas. Records that meet the \
    outage before it are left out. A longer log takes longer to copy.";
const METHOD_OF_SLICES: &str = "An earlier release judged each mode by the p99 of short slices, \
    each on a new topic. They saw no roll, write-back or retention, so run the survey again before \
    you rely on this verdict.";

pub(super) fn of(survey: &Survey, need: &Need) -> Verdict {
    if let (Method::Slices, Some(stored)) = (survey.record.method, &survey.record.summary.verdict) {
        return stored.clone();
    }
    let modes = Vec::from_iter(survey.record.modes.iter().map(|it| mode(survey, need, it)));
    let outcome = |name: &String| {
        modes
            .iter()
            .find(|it| it.durability == *name)
            .map_or(Outcome::Inconclusive, |it| it.outcome)
    };
    let outcome = need.durability.iter().map(outcome).max().unwrap_or(Outcome::Inconclusive);
    Verdict { need: need.clone(), outcome, modes }
}

/// The cell of `mode` at the needed load.
fn cell<'a>(survey: &'a Survey, mode: &str) -> Option<(Part, &'a Cell)> {
    let of = |part| Some((part, find(survey, part, |it| it.durability == mode)?));
    of(Part::Need).or_else(|| of(Part::OtherModes))
}

fn run<'a>(survey: &'a Survey, need: &'a Need, mode: &str) -> Option<Run<'a>> {
    let (part, cell) = cell(survey, mode)?;
    let workload = &survey.result(part)?.workload;
    Some(Run {
        need,
        record: &survey.record,
        cell,
        repeat: cell.repeats.first()?,
        tail: Tail::of(cell)?,
        planned_s: duration_from_str(workload.load.get("duration")?.as_str()?).ok()?.as_secs_f64(),
        segment_bytes: workload.cluster.get("segment_bytes")?.as_u64()?,
    })
}

/// The slices of `mode` at every rate.
pub(in crate::survey) fn ladder<'a>(survey: &Survey, need: &'a Need, mode: &str) -> Ladder<'a> {
    let own = Slice::all(cell(survey, mode).map(|(_, cell)| cell)).into_iter().flatten();
    let trials = survey.record.trials.iter().filter(|it| it.durability == mode).cloned();
    Ladder::new(need, own.chain(trials).collect(), peak_per_s(survey, need, mode))
}

/// The throughput of `mode` in records; the need, if it was not measured.
fn peak_per_s(survey: &Survey, need: &Need, mode: &str) -> f64 {
    let peak = Peak::of(survey, mode).and_then(|it| it.megabytes_per_s);
    peak.map_or(need.records_per_s() as f64, |it| it.median / survey.record.megabytes(1.0))
}

fn mode(survey: &Survey, need: &Need, durability: &str) -> ModeVerdict {
    let run = run(survey, need, durability);
    let finding = survey.record.foregone.clone().or_else(|| run.as_ref().map(Run::judge));
    let Finding { outcome, reason, advice } =
        finding.unwrap_or_else(|| Finding::inconclusive("it was not run"));
    let flat_out = Peak::of(survey, durability);
    let peak = flat_out.as_ref().and_then(|it| it.megabytes_per_s);
    let ladder = ladder(survey, need, durability);
    let (highest, exceeded) = ladder.found();
    let megabytes = |rung: &Rung| survey.record.megabytes(rung.rate_per_s);
    let is_latency = |rung: &&Rung| {
        rung.keeps_up && peak.is_none_or(|peak| megabytes(rung) < NEAR_PEAK * peak.median)
    };
    let limited_by = match exceeded.filter(is_latency) {
        Some(rung) => slowest_stage(&rung.slices, super::is_on_hosts(survey)),
        None => flat_out.and_then(|it| it.limit()).map(|limit| limit.name().to_owned()),
    };
    ModeVerdict {
        durability: durability.to_owned(),
        outcome,
        reason,
        advice,
        p99_ms: run.as_ref().and_then(|it| it.tail.bounded(0.99)),
        run: run.map(|it| described(survey, &it)),
        highest_bytes_per_s: highest.map(|it| 1e6 * megabytes(it)),
        exceeded_at_bytes_per_s: exceeded.map(|it| 1e6 * megabytes(it)),
        is_search_unfinished: !ladder.is_settled(),
        limited_by,
        during_rebuild: find(survey, Part::Rebuild, |it| it.durability == durability)
            .and_then(|cell| rebuilt(need, cell)),
    }
}

fn described(survey: &Survey, run: &Run<'_>) -> UnbrokenRun {
    let Run { cell, repeat, tail, .. } = run;
    let late = run.need.p99_ms.map(|ms| tail.late(ms)).map(|late| Estimate {
        median: late.share(),
        range: Some((late.at_least(1.0), late.at_most(1.0))),
        rounds: 1,
    });
    UnbrokenRun {
        measured_s: repeat.measured_s,
        late_percent: late.map(|it| it.map(|share| 100.0 * share)),
        worst_ms: tail.worst_ms(),
        cause: run.cause().map(|it| it.name().to_owned()),
        slowest_stage: slowest_stage(&[Slice::of_repeat(cell, repeat)], super::is_on_hosts(survey)),
        rarest_stall_s: repeat.measured_s / STALLS_EXPECTED,
        written_bytes: f64::from(REPLICAS) * repeat.counts.sent_batch_bytes as f64,
        rolls_per_log: per_log(cell, "rolls"),
        deletions_per_log: per_log(cell, "deletions"),
        segment_bytes: run.segment_bytes,
        has_scaled_segments: run.segment_scale().is_some(),
    }
}

/// What the slowest records waited for in the slice with the highest latency.
fn slowest_stage(slices: &[Slice], is_on_hosts: bool) -> Option<String> {
    let worst = slices.iter().max_by_key(|it| it.latency.max_ns)?;
    let words = match worst.slowest_stage.as_deref()? {
        // A follower fetches again only once it has synced.
        "follower_fetch_wait" if worst.durability != MODES[0] => "disk latency",
        "leader_sync" | "follower_sync" => "disk latency",
        "schedule_lag" => "late sends",
        "linger" => "linger",
        "send"
        | "return"
        | "follower_fetch_wait"
        | "follower_fetch_transfer"
        | "acknowledge_transfer"
            if is_on_hosts =>
        {
            "the network, or waits for a CPU"
        }
        _ => "waits for a CPU",
    };
    Some(words.to_owned())
}

fn rebuilt(need: &Need, cell: &Cell) -> Option<Rebuilt> {
    let readers = cell.readers.as_ref().filter(|it| !it.rebuilds.is_empty())?;
    let during = &readers.rebuild_latency.as_ref()?.during;
    let stored = during.histogram_v2_deflate_base64.as_deref();
    let histogram = stored.and_then(|text| LatencyHistogram::from_base64(text).ok());
    let p99_ms = histogram.and_then(|it| it.value_at_quantile(0.99)).map(|ns| ns as f64 / 1e6);
    let took_s = readers.rebuilds.iter().try_fold(0.0, |most, it| Some(it.took_s?.max(most)));
    let is_behind = cell.counts.unanswered_records + cell.counts.unsent_records > 0;
    let outcome = match p99_ms.filter(|_| during.events() >= REBUILD_BATCHES_MIN) {
        _ if is_behind => Outcome::Fails,
        Some(ms) if !need.allows(ms) => Outcome::Fails,
        Some(_) if took_s.is_some() => Outcome::Holds,
        _ => Outcome::Inconclusive,
    };
    Some(Rebuilt { outcome, p99_ms, took_s })
}

pub(in crate::survey) fn load(need: &Need) -> String {
    let limit = need.p99_ms.map(|ms| format!(" with a p99 of {ms} ms")).unwrap_or_default();
    format!("{} MB/s at acks={}{limit}", number(need.bytes_per_s / 1e6), need.acks)
}

pub(in crate::survey) fn sentence(it: &ModeVerdict) -> String {
    let verb = if it.outcome == Outcome::Inconclusive { "is " } else { "" };
    format!("{} {verb}{}: {}.", mode_label(&it.durability), it.outcome.name(), it.reason)
}

pub(super) fn section(survey: &Survey, verdict: &Verdict) -> Section {
    let row = |it: &ModeVerdict| {
        let cell = cell(survey, &it.durability).map(|(_, cell)| cell);
        Row {
            label: mode_label(&it.durability).to_owned(),
            entries: vec![
                Entry::from(it.p99_ms).marked_if(super::is_marked(cell)),
                highest(it),
                it.limited_by.clone().map_or(Entry::Missing, Entry::Text),
                Entry::Text(rebuild_text(it)),
            ],
        }
    };
    let linger_ms = number(verdict.need.linger().as_secs_f64() * 1e3);
    Section {
        question: "Does each mode carry the load?",
        answers: verdict.modes.iter().map(sentence).collect(),
        tables: vec![Table {
            id: "verdict",
            title: format!(
                "{}; batches linger for {linger_ms} ms; the highest rate is an upper bound",
                load(&verdict.need)
            ),
            columns: vec!["p99, ms", "highest MB/s", "limited by", "while a replica is rebuilt"],
            rows: verdict.modes.iter().map(row).collect(),
            is_main: true,
        }],
        method: match survey.record.method {
            Method::Slices => METHOD_OF_SLICES.to_owned(),
            Method::UnbrokenRuns => METHOD.to_owned(),
        },
    }
}

fn highest(it: &ModeVerdict) -> Entry {
    let [highest, exceeded] = [it.highest_bytes_per_s, it.exceeded_at_bytes_per_s]
        .map(|rate| rate.map(|bytes| number(bytes / 1e6)));
    Entry::Text(match (highest, exceeded) {
        (Some(highest), Some(exceeded)) => format!("{highest}, not {exceeded}"),
        (Some(highest), None) if it.is_search_unfinished => format!("{highest} or more"),
        (Some(highest), None) => highest,
        (None, Some(exceeded)) => format!("below {exceeded}"),
        (None, None) => return Entry::Missing,
    })
}

pub(in crate::survey) fn rebuild_text(it: &ModeVerdict) -> String {
    let Some(Rebuilt { outcome, p99_ms, took_s }) = it.during_rebuild else {
        return "not tried".to_owned();
    };
    let p99 = p99_ms.map(|ms| format!(", p99 {} ms", number(ms))).unwrap_or_default();
    let took = took_s.map_or(", unfinished".to_owned(), |s| format!(" for {} s", number(s)));
    format!("{}{p99}{took}", outcome.name())
}

pub(super) fn conclusion(verdict: &Verdict) -> String {
    let need = &verdict.need;
    let modes = Vec::from_iter(need.durability.iter().map(|it| mode_label(it))).join(" and ");
    let deciding = verdict.modes.iter().find(|it| need.is_decided_by(&it.durability));
    let run = deciding.and_then(|it| it.run.as_ref()).filter(|_| verdict.outcome == Outcome::Holds);
    let length = run.map(|it| format!(", for {:.0} s", it.measured_s)).unwrap_or_default();
    format!("{}: {}, {modes}{length}.", verdict.outcome.name().to_uppercase(), load(need))
}
