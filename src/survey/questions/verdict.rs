//! Whether each mode carries the needed load, how much more or less it carries, and why.

use super::throughput::Burst;
use super::{find, mode_label};
use crate::measure::histogram::LatencyHistogram;
use crate::results::schema::Cell;
use crate::survey::need::{Finding, Ladder, Need, Outcome, Rung, SLICES_MIN};
use crate::survey::slices::Slice;
use crate::survey::stored::Survey;
use crate::survey::summary::{
    Entry, ModeVerdict, Rebuilt, Row, Section, Table, Verdict, number, quantity,
};
use crate::survey::workloads::{MODES, Part};

/// From this share of its throughput on, a mode's latency is that of queueing behind its limit.
const NEAR_PEAK: f64 = 0.7;
/// A rebuild that met fewer batches says nothing about a p99.
const REBUILD_BATCHES_MIN: u64 = 100;

const METHOD: &str = "A mode keeps up if it acknowledges 98 % of the load within its slices, or \
    cannot be shown not to and carries 25 % more flat out. It holds if it keeps up and the \
    whole range of its p99 is within the limit. It fails if the whole range of either is outside, \
    and is inconclusive otherwise. A record that is never acknowledged counts as too slow. The page \
    cache must also write the load back as fast as it comes. The highest rate is searched in steps \
    of 25 % up to the mode's throughput, by the p99 of the slices at each rate, without a range. For \
    the rebuild, one broker is killed and restarted on an empty disk after a few seconds of load; \
    its p99 is that of the records due while that broker copies its replicas. Records that meet the \
    outage before it are left out. A longer log takes longer to copy.";

pub(super) fn of(survey: &Survey, need: &Need) -> Verdict {
    let modes = Vec::from_iter(survey.cells(Part::Need).iter().map(|it| mode(survey, need, it)));
    let outcome = |name: &String| {
        modes
            .iter()
            .find(|it| it.durability == *name)
            .map_or(Outcome::Inconclusive, |it| it.outcome)
    };
    let outcome = need.durability.iter().map(outcome).max().unwrap_or(Outcome::Inconclusive);
    Verdict { need: need.clone(), outcome, modes }
}

/// The slices of `mode` at every rate.
pub(in crate::survey) fn ladder<'a>(survey: &Survey, need: &'a Need, mode: &str) -> Ladder<'a> {
    let own =
        Slice::all(find(survey, Part::Need, |it| it.durability == mode)).into_iter().flatten();
    let trials = survey.record.trials.iter().filter(|it| it.durability == mode).cloned();
    Ladder::new(need, own.chain(trials).collect(), peak_per_s(survey, need, mode))
}

/// The throughput of `mode` in records; the need, if it was not measured.
fn peak_per_s(survey: &Survey, need: &Need, mode: &str) -> f64 {
    let peak = Burst::of(survey, mode).and_then(|it| it.megabytes_per_s);
    peak.map_or(need.records_per_s() as f64, |it| it.median / survey.record.megabytes(1.0))
}

fn mode(survey: &Survey, need: &Need, cell: &Cell) -> ModeVerdict {
    let durability = cell.factors.durability.as_str();
    let finding = need.judge(&Slice::all(Some(cell)), peak_per_s(survey, need, durability));
    let (mut outcome, mut reason) = (finding.outcome, reason(need, &finding, cell.repeats.len()));
    let burst = Burst::of(survey, durability);
    let peak = burst.as_ref().and_then(|it| it.megabytes_per_s);
    let needed = need.bytes_per_s / 1e6;
    if let Some(peak) = peak.filter(|peak| durability == MODES[0] && peak.median < needed) {
        let written_back = Outcome::of(Some(peak), |it| it >= needed);
        if written_back > outcome {
            outcome = written_back;
            reason = format!("with its write-back it carries {}", quantity(&peak, " MB/s"));
        }
    }
    let ladder = ladder(survey, need, durability);
    let (highest, exceeded) = ladder.found();
    let megabytes = |rung: &Rung| survey.record.megabytes(rung.rate_per_s);
    let is_latency = |rung: &&Rung| {
        rung.keeps_up && peak.is_none_or(|peak| megabytes(rung) < NEAR_PEAK * peak.median)
    };
    let limited_by = match exceeded.filter(is_latency) {
        Some(rung) => slowest_stage(rung, super::is_on_hosts(survey)),
        None => burst.and_then(|it| it.limit()).map(|limit| limit.name().to_owned()),
    };
    ModeVerdict {
        durability: durability.to_owned(),
        outcome,
        reason,
        p99_ms: finding.p99_ms,
        highest_bytes_per_s: highest.map(|it| 1e6 * megabytes(it)),
        exceeded_at_bytes_per_s: exceeded.map(|it| 1e6 * megabytes(it)),
        is_search_unfinished: !ladder.is_settled(),
        limited_by,
        during_rebuild: find(survey, Part::Rebuild, |it| it.durability == durability)
            .and_then(|cell| rebuilt(need, cell)),
    }
}

fn reason(need: &Need, finding: &Finding, slices: usize) -> String {
    if let Some(share) = finding.shortfall {
        return format!("it acknowledged {} % of the load", number(100.0 * share));
    }
    match (finding.outcome, finding.p99_ms.and_then(|it| it.range).zip(need.p99_ms)) {
        (Outcome::Holds, Some(((_, high), _))) => format!("its p99 is at most {} ms", number(high)),
        (Outcome::Holds, None) => "it keeps up".to_owned(),
        (Outcome::Fails, Some(((low, _), _))) => format!("its p99 is at least {} ms", number(low)),
        (_, Some(_)) if slices >= SLICES_MIN => {
            "the range of its p99 includes the limit".to_owned()
        }
        _ => "it has too few slices or batches".to_owned(),
    }
}

/// What the slowest records waited for in the slice with the highest latency.
fn slowest_stage(rung: &Rung, is_on_hosts: bool) -> Option<String> {
    let worst = rung.slices.iter().max_by_key(|it| it.latency.max_ns)?;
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

fn load(need: &Need) -> String {
    let limit = need.p99_ms.map(|ms| format!(" with a p99 of {ms} ms")).unwrap_or_default();
    format!("{} MB/s at acks={}{limit}", number(need.bytes_per_s / 1e6), need.acks)
}

pub(super) fn section(survey: &Survey, verdict: &Verdict) -> Section {
    let sentence = |it: &ModeVerdict| {
        let verb = if it.outcome == Outcome::Inconclusive { "is " } else { "" };
        format!("{} {verb}{}: {}.", mode_label(&it.durability), it.outcome.name(), it.reason)
    };
    let row = |it: &ModeVerdict| {
        let cell = find(survey, Part::Need, |factors| factors.durability == it.durability);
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
            title: format!("{}; batches linger for {linger_ms} ms", load(&verdict.need)),
            columns: vec!["p99, ms", "highest MB/s", "limited by", "while a replica is rebuilt"],
            rows: verdict.modes.iter().map(row).collect(),
            on_screen: true,
        }],
        method: METHOD.to_owned(),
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

fn rebuild_text(it: &ModeVerdict) -> String {
    let Some(Rebuilt { outcome, p99_ms, took_s }) = it.during_rebuild else {
        let why = if it.outcome == Outcome::Fails { "not tried" } else { "raise --budget" };
        return why.to_owned();
    };
    let p99 = p99_ms.map(|ms| format!(", p99 {} ms", number(ms))).unwrap_or_default();
    let took = took_s.map_or(", unfinished".to_owned(), |s| format!(" for {} s", number(s)));
    format!("{}{p99}{took}", outcome.name())
}

pub(super) fn conclusion(survey: &Survey, verdict: &Verdict) -> String {
    let subject = if super::is_on_hosts(survey) { "cluster" } else { "machine" };
    let (modes, load) = (verdict.need.durability.join(" and "), load(&verdict.need));
    match verdict.outcome {
        Outcome::Holds => format!("HOLDS: this {subject} carries {load} under {modes}."),
        Outcome::Fails => format!("FAILS: this {subject} does not carry {load} under {modes}."),
        Outcome::Inconclusive => {
            format!("INCONCLUSIVE for {load} under {modes}: raise --budget, or use a calmer host.")
        }
    }
}
