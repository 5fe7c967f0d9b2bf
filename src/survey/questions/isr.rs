//! What the min-ISR gate and the wait for the controller cost while followers leave and return.

use super::{Rounds, counted_repeats, drift, find, mode_label, rate_text, rounds};
use crate::measure::isr::{IsrEvent, IsrEventKind, IsrInterval, StallReason};
use crate::results::outages::{self, ONE_FOLLOWER, TWO_FOLLOWERS};
use crate::results::schema::{Cell, Factors, Repeat};
use crate::statistics::median::median;
use crate::survey::estimate::Estimate;
use crate::survey::outage::Outage;
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, quantity};
use crate::survey::workloads::{MODES, Part};
use crate::types::cold::ColdSort;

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

const REJOINS: &str = "rejoin_ms";
const EVENTS: &str = "events_ms";
const CONTROLLER: &str = "of that, controller";

type OfOutage = fn(&outages::Outage) -> Option<u64>;

/// Heading, `acks` and figure in nanoseconds.
const HELD: [(&str, &str, OfOutage); 3] = [
    ("acks=1 reads", "1", |it| Some(it.reads.as_ref().filter(|_| it.recovered)?.held_ns)),
    ("acks=all writes", "all", |it| Some(it.writes.as_ref().filter(|_| it.recovered)?.held_ns)),
    (CONTROLLER, "all", |it| Some(it.causes?.controller_ns())),
];

/// The answer, without full stops, from the first row of each `table`. `time` formats an entry.
pub(in crate::survey) fn sentences<'a>(
    table: &dyn Fn(&str) -> Option<&'a Table>,
    time: fn(&Entry) -> Option<String>,
) -> Vec<String> {
    let time = |id: &str, column: &str| {
        let table = table(id)?;
        time(&table.rows.first()?.entries[table.columns.iter().position(|it| *it == column)?])
    };
    let one = time(EVENTS, CONTROLLER)
        .map(|it| format!("one follower stops: acks=all waits out the lag limit, plus {it}"));
    let both = time(REJOINS, REJOIN[0].0)
        .map(|it| format!("both stop: reads and acks=all resume {it} after one catches up"));
    one.into_iter().chain(both).collect()
}

/// Beside the table of events, the others are only stored: `compare` and scripts read them.
pub(in crate::survey) fn is_superseded(section: &Section, table: &Table) -> bool {
    table.id != EVENTS && section.tables.iter().any(|it| it.id == EVENTS)
}

/// `None` if no outage was recorded, as in the surveys of older releases.
fn events_table(survey: &Survey) -> Option<Table> {
    let row = |who: &str, event: &str, part: Part, mode: &str, rule: Rule| {
        let entries = HELD.map(|(_, acks, figure_ns)| {
            let cell = find(survey, part, |it| it.durability == mode && it.acks == acks);
            let outages = cell.into_iter().flat_map(counted_outages).filter(|it| it.event == event);
            Entry::of(&Vec::from_iter(outages.map(|it| Some(figure_ns(it)? as f64 / 1e6))))
        });
        Row { label: format!("{who}, {}, {}", mode_label(mode), rule.0), entries: entries.into() }
    };
    let mut rows = vec![row("one", ONE_FOLLOWER, Part::OneFollower, MODES[0], KIP)];
    for mode in &MODES[..2] {
        let parts = [(Part::Gate, KIP), (Part::NoGate, NO_GATE), (Part::NoWait, NO_WAIT)];
        rows.extend(parts.map(|(part, rule)| row("both", TWO_FOLLOWERS, part, mode, rule)));
    }
    let Outage { lag_ms, away_ms, .. } = survey.record.outage();
    let title = format!(
        "How long clients are held up when one follower or both stop for {away_ms} ms, under a lag \
         limit of {lag_ms} ms, in ms"
    );
    let has_any = rows.iter().flat_map(|row| &row.entries).any(|entry| !entry.is_missing());
    let columns = HELD.map(|it| it.0).into();
    has_any.then_some(Table { id: EVENTS, title, columns, rows, is_main: false })
}

fn counted_outages(cell: &Cell) -> impl Iterator<Item = &outages::Outage> {
    let counted = Vec::from_iter(counted_repeats(cell).map(|(_, it)| it.repeat));
    let windows = cell.steady_state.iter().flat_map(|state| &state.windows);
    windows.filter(move |it| counted.contains(&it.repeat)).flat_map(|it| &it.outages)
}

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
        id: REJOINS,
        title: "From the fetch with which a follower has caught up, in ms".to_owned(),
        columns: REJOIN.iter().map(|it| it.0).chain(["its share, %"]).collect(),
        rows: rejoins.collect(),
        is_main: true,
    };
    let title = format!(
        "Both followers stop for {away_ms} of every {period_ms} ms, under {}; stall and refusals per outage, mean latencies, in ms",
        rate_text(survey, Part::Gate)
    );
    let details = "The controller and the worst record, in ms".to_owned();
    let mut tables = vec![
        table(survey, "outage", title, &MEANS),
        table(survey, "outage_details", details, &DETAILS),
        rejoin,
    ];
    tables.extend(events_table(survey));
    let answers = sentences(&|id| tables.iter().find(|it| it.id == id), |it| {
        Some(quantity(&it.estimate()?, " ms"))
    });
    Section {
        question: "What do the min-ISR gate and the wait for the controller cost?",
        answers: answers.iter().map(|it| format!("If {}.", it.replacen(':', ",", 1))).collect(),
        tables,
        method: format!(
            "Consumers and acks=all wait for every in-sync replica (ISR); acks=1 writes wait for \
             none. The leader drops a stopped follower after 1 to 1.5 times the lag limit, which is \
             {lag_ms} ms here and 30 s in Kafka. A change of the ISR counts once the controller has \
             committed it (the wait). With fewer than two replicas in sync, acks=all is refused and \
             retried, and KIP-966 hides new records from consumers (the gate). \"No gate\" is Kafka \
             before 3.7; \"no wait\" can lose data and is a control. The load is light and on one \
             partition; `ackmark run isr-events` measures more events, under load."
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
    events.cold_sort_by_key(|event| event.ended_ns());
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
