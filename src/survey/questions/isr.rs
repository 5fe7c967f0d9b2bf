//! What the min-ISR gate and the wait for the controller cost while followers leave and return.

use super::{Rounds, find, mode_label, rate_text, rounds};
use crate::measure::isr::{IsrEvent, IsrEventKind, IsrInterval, StallReason};
use crate::results::schema::{Cell, Repeat};
use crate::survey::estimate::{Estimate, paired};
use crate::survey::plan::Outage;
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, quantity};
use crate::survey::workloads::{MODES, Part};
use crate::types::median::median;

/// Label, workload and `hwm_gate`.
type Rule = (&'static str, Part, &'static str);
const KIP: Rule = ("KIP-966", Part::Gate, "kip966");
const NO_GATE: Rule = ("no gate", Part::Gate, "legacy");
const NO_WAIT: Rule = ("no wait", Part::NoWait, "kip966");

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

pub(super) fn section(survey: &Survey) -> Section {
    let plan = &survey.record.plan;
    let Outage { lag_ms, away_ms, period_ms } = plan.outage();
    let by_mode = |subject: &str, estimate: &dyn Fn(&str) -> Option<Estimate>| {
        let [cached, synced] =
            [estimate(MODES[0])?, estimate(MODES[1])?].map(|it| quantity(&it, " ms"));
        Some(format!("{subject} {cached}; with fsync {synced}."))
    };
    let answers = [
        by_mode("The gate stalls consumers for an extra", &|mode| {
            let [with, without] = [KIP, NO_GATE].map(|rule| figure(survey, mode, rule, STALL));
            Estimate::signed(&paired(&with, &without, |a, b| a - b))
        }),
        by_mode("The controller commits an ISR change in", &|mode| {
            Estimate::of(&figure(survey, mode, KIP, COMMIT))
        }),
    ];
    let title = format!(
        "Both followers stop for {away_ms} of every {period_ms} ms, under {}; stall and refusals per outage, mean latencies, in ms",
        rate_text(plan.isr_rate())
    );
    Section {
        question: "What do the min-ISR gate and the wait for the controller cost?",
        answers: answers.into_iter().flatten().collect(),
        tables: vec![
            table(survey, "outage", title, &MEANS),
            table(
                survey,
                "outage_details",
                "The controller and the worst record, in ms".into(),
                &DETAILS,
            ),
        ],
        method: format!(
            "Consumers read up to the high watermark. Under KIP-966 it stands still while fewer \
             than two replicas are in sync (the gate), and a change of the in-sync replicas (ISR) \
             counts only once the controller has committed it (the wait). \"No gate\" is Kafka \
             before 3.7; \"no wait\" can lose data and is a control. The load is on one partition. \
             Its leader drops a follower that is {lag_ms} ms behind; until then the watermark \
             stalls under every rule. Cost of the gate = stall per outage with it - stall without \
             it, so it grows with the outage. Visible: from a record's due time until a consumer \
             has it. Refused: NOT_ENOUGH_REPLICAS errors per outage with acks=all; they are \
             retried, and latency includes that. With fsync the controller's disk is busy with \
             data, unless a fourth directory gives it its own; with the page cache it is nearly idle."
        ),
    }
}

fn table(survey: &Survey, id: &'static str, title: String, columns: &[Column]) -> Table {
    let row = |mode: &str, rule: Rule| Row {
        label: format!("{}, {}", mode_label(mode), rule.0),
        entries: columns.iter().map(|it| Entry::of(&figure(survey, mode, rule, *it))).collect(),
    };
    let rows = MODES[..2].iter().flat_map(|mode| [KIP, NO_GATE, NO_WAIT].map(|it| row(mode, it)));
    Table { id, title, columns: columns.iter().map(|it| it.0).collect(), rows: rows.collect() }
}

/// Rounds in which the ISR never fell below its minimum have no value.
fn figure(survey: &Survey, mode: &str, (_, part, gate): Rule, (_, acks, of): Column) -> Rounds {
    let cell =
        find(survey, part, |it| it.durability == mode && it.hwm_gate == gate && it.acks == acks);
    let is_under = |event: &&IsrEvent| matches!(event.kind, IsrEventKind::UnderMinIsr { .. });
    rounds(cell, |repeat| {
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
