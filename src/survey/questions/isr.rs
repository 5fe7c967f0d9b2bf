//! What the min-ISR gate and the wait for the controller cost while followers leave and return.

use super::{Rounds, counted_repeats, drift, find, mode_label, rate_text, rounds};
use crate::measure::isr::{IsrEvent, IsrEventKind, IsrInterval, StallReason};
use crate::results::schema::{Cell, Factors, Repeat};
use crate::survey::estimate::Estimate;
use crate::survey::outage::Outage;
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, quantity};
use crate::survey::workloads::{MODES, Part};
use crate::types::median::median;

/// Label, `hwm_gate` and `isr_wait`.
type Rule = (&'static str, &'static str, &'static str);
const KIP: Rule = ("KIP-966", "kip966", "controller");
const NO_GATE: Rule = ("no gate", "legacy", "controller");
const NO_WAIT: Rule = ("no wait", "kip966", "none");

/// The expansion that ends an outage, from the fetch with which the follower had caught up.
#[derive(Clone, Copy)]
struct Rejoin {
    visible_ms: f64,
    accepted_ms: f64,
    commit_ms: f64,
}

type OfRejoin = fn(Rejoin) -> f64;

/// Heading and figure.
const REJOIN: [(&str, OfRejoin); 3] = [
    ("acks=1 visible", |it| it.visible_ms),
    ("acks=all accepted", |it| it.accepted_ms),
    ("controller commit", |it| it.commit_ms),
];

/// One figure of a round.
type Figure = fn(&Cell, &Repeat) -> Option<f64>;
/// Heading, `acks` and figure.
type Column = (&'static str, &'static str, Figure);

const STALL: Column = ("watermark stall", "1", stall_ms);
const MEANS: [Column; 4] = [
    STALL,
    ("acks=1 visible", "1", |_, it| Some(it.consumed.mean_ns? / 1e6)),
    ("acks=all latency", "all", |_, it| Some(it.acknowledged.mean_ns? / 1e6)),
    ("refused batches", "all", refusals),
];
const COMMIT: Column =
    ("controller commit", "1", |cell, it| interval_ms(cell, it, IsrInterval::AlterCommit));
const DETAILS: [Column; 4] = [
    COMMIT,
    ("rejoin to watermark move", "1", |cell, it| interval_ms(cell, it, IsrInterval::ExpandStall)),
    ("acks=1 visible, worst", "1", |_, it| Some(it.consumed.max_ns? as f64 / 1e6)),
    ("acks=all latency, worst", "all", |_, it| Some(it.acknowledged.max_ns? as f64 / 1e6)),
];

const MEANWHILE: &str = "While both followers are away, acks=all writes are refused, and acks=1 \
    writes are acknowledged but hidden from consumers; that lasts as long as the outage, which we chose.";

pub(super) fn section(survey: &Survey) -> Section {
    let Outage { lag_ms, away_ms, period_ms } = survey.record.outage();
    let drift = drift::of(survey);
    let rejoins = MODES[..2].iter().map(|mode| {
        let of = |figure| Estimate::of(&rejoins(survey, Part::Gate, mode, figure));
        let times = REJOIN.map(|(_, figure)| Entry::from(of(figure)).widened(drift));
        let share = of(|it| 100.0 * it.commit_ms / it.visible_ms);
        let share = Entry::from(share.map(|it| it.map(|it| it.min(100.0))));
        Row {
            label: mode_label(mode).to_owned(),
            entries: times.into_iter().chain([share]).collect(),
        }
    });
    let rejoin = Table {
        id: "rejoin_ms",
        title: "From the fetch with which a follower has caught up, in ms".to_owned(),
        columns: REJOIN.iter().map(|it| it.0).chain(["its share, %"]).collect(),
        rows: rejoins.collect(),
        is_main: true,
    };
    let headline = || {
        let [visible, .., share] = &rejoin.rows[0].entries[..] else { return None };
        Some(format!(
            "What the rules add once a follower has caught up: {}. The controller's share: {}.",
            quantity(&visible.estimate()?, " ms"),
            quantity(&share.estimate()?, " %"),
        ))
    };
    let title = format!(
        "Both followers stop for {away_ms} of every {period_ms} ms, under {}; stall and refusals per outage, mean latencies, in ms",
        rate_text(survey, Part::Gate)
    );
    Section {
        question: "What do the min-ISR gate and the wait for the controller cost?",
        answers: headline().map(|it| vec![MEANWHILE.to_owned(), it]).unwrap_or_default(),
        tables: vec![
            table(survey, "outage", title, &MEANS),
            table(
                survey,
                "outage_details",
                "The controller and the worst record, in ms".into(),
                &DETAILS,
            ),
            rejoin,
        ],
        method: format!(
            "Consumers read up to the high watermark. Under KIP-966 it stands still while fewer \
             than two replicas are in sync (the gate), and a change of the in-sync replicas (ISR) \
             counts only once the controller has committed it (the wait). The headline is timed by \
             the leader, for each outage, from the fetch with which a follower has caught up until \
             the high watermark moves; it does not depend on the length of the outage. Stalls and \
             mean latencies do. \"No gate\" is Kafka before 3.7; \"no wait\" can lose data and is a \
             control. The load is light and on one partition. Its leader drops a follower that is \
             {lag_ms} ms behind; until then the watermark stalls under every rule. Visible: from a \
             record's due time until a consumer has it. Refused: NOT_ENOUGH_REPLICAS errors per \
             outage with acks=all; they are retried, and latency includes that. With fsync the \
             controller's disk also syncs data, unless a fourth directory gives it its own."
        ),
    }
}

/// The controller's commit of an expansion, in the page cache.
pub(super) fn commit_ms(survey: &Survey, part: Part) -> Entry {
    Entry::of(&rejoins(survey, part, MODES[0], |it| it.commit_ms)).widened(drift::of(survey))
}

/// One value for each outage under KIP-966's rules.
fn rejoins(survey: &Survey, part: Part, mode: &str, figure: OfRejoin) -> Rounds {
    let cells = survey.cells(part).iter();
    let cells = cells.filter(|it| it.factors.durability == mode && it.factors.hwm_gate == KIP.1);
    let repeats = cells.flat_map(|cell| counted_repeats(cell).map(move |(_, it)| (cell, it)));
    let mut events = Vec::from_iter(repeats.filter_map(|(cell, it)| events(cell, it)).flatten());
    events.sort_by_key(|event| event.ended_ns());
    let rejoin = |event: &IsrEvent| {
        let intervals = event.intervals();
        let ms =
            |wanted| intervals.iter().find(|(it, _)| *it == wanted).map(|it| it.1 as f64 / 1e6);
        Some(Rejoin {
            visible_ms: ms(IsrInterval::ExpandStall)?,
            accepted_ms: ms(IsrInterval::ExpandWait)?,
            // From the proposal, because its sending is not known if metadata overtook the response.
            commit_ms: ms(IsrInterval::ExpandWait)? - ms(IsrInterval::ExpandDetect)?,
        })
    };
    events.into_iter().filter_map(rejoin).map(|it| Some(figure(it))).collect()
}

fn table(survey: &Survey, id: &'static str, title: String, columns: &[Column]) -> Table {
    let row = |mode: &str, rule: Rule| Row {
        label: format!("{}, {}", mode_label(mode), rule.0),
        entries: columns.iter().map(|it| Entry::of(&figure(survey, mode, rule, *it))).collect(),
    };
    let rows = MODES[..2].iter().flat_map(|mode| [KIP, NO_GATE, NO_WAIT].map(|it| row(mode, it)));
    let columns = columns.iter().map(|it| it.0).collect();
    Table { id, title, columns, rows: rows.collect(), is_main: false }
}

/// Rounds in which the ISR never fell below its minimum have no value.
fn figure(survey: &Survey, mode: &str, (_, gate, wait): Rule, (_, acks, of): Column) -> Rounds {
    let is_it = |it: &Factors| {
        it.durability == mode && it.hwm_gate == gate && it.isr_wait == wait && it.acks == acks
    };
    let parts = [Part::Gate, Part::NoGate, Part::NoWait];
    let cell = parts.into_iter().find_map(|part| find(survey, part, is_it));
    let is_under = |event: &&IsrEvent| matches!(event.kind, IsrEventKind::UnderMinIsr { .. });
    rounds(cell, |_, repeat| {
        events(cell?, repeat)?.into_iter().find(is_under)?;
        of(cell?, repeat)
    })
}

/// Those that reach into the measured part; `None` if some are missing.
fn events<'a>(cell: &'a Cell, repeat: &Repeat) -> Option<Vec<&'a IsrEvent>> {
    let (isr, from_ns) = (cell.isr.as_ref()?, repeat.measured_from_ns?);
    let is_cut = isr.left_out_events > 0 && isr.events.last()?.repeat <= repeat.repeat;
    let own = isr.events.iter().filter(|it| it.repeat == repeat.repeat).map(|it| &it.event);
    (!is_cut && isr.lost_events == 0).then(|| own.filter(|it| it.ended_ns() >= from_ns).collect())
}

/// An outage is a pause of each follower.
fn per_outage(repeat: &Repeat, total: f64) -> Option<f64> {
    let outages = repeat.events.iter().filter(|event| event.kind == "pause").count() / 2;
    (outages > 0).then(|| total / outages as f64)
}

fn stall_ms(cell: &Cell, repeat: &Repeat) -> Option<f64> {
    let stalled = events(cell, repeat)?.into_iter().filter_map(|event| match event.kind {
        IsrEventKind::Stall { reason, since_ns, until_ns, .. }
            if reason != StallReason::NewLeader =>
        {
            Some(until_ns.saturating_sub(since_ns) as f64 / 1e6)
        }
        _ => None,
    });
    per_outage(repeat, stalled.reduce(|a, b| a + b)?)
}

fn interval_ms(cell: &Cell, repeat: &Repeat, wanted: IsrInterval) -> Option<f64> {
    let intervals = events(cell, repeat)?.into_iter().flat_map(IsrEvent::intervals);
    median(intervals.filter(|(interval, _)| *interval == wanted).map(|(_, ns)| ns as f64 / 1e6))
}

fn refusals(_: &Cell, repeat: &Repeat) -> Option<f64> {
    let refused = repeat.errors.iter().filter(|(name, _)| name.starts_with("NOT_ENOUGH_REPLICAS"));
    per_outage(repeat, refused.map(|(_, count)| count.batches as f64).sum())
}
