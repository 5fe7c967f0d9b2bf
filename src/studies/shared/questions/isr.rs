//! Describes and tabulates the cost of the min-ISR gate and of the wait for the controller.

use super::{mode_label, rate_text};
use crate::analysis::report::rule_costs::milliseconds;
use crate::analysis::results::rule_costs::{Added, Client, Finding, Rule, Statistic, Variant};
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::outages::{BothStop, Held, Outages};
use crate::studies::shared::outage::Outage;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Column, Metric, Row, Section, Table};
use crate::studies::shared::workloads::Part;

const EVENTS: &str = "events_ms";

/// Returns whether `table` is hidden from the reports because `section` has the table of events.
/// Such a table is still stored, for `compare` and for scripts.
pub(crate) fn is_superseded(section: &Section, table: &Table) -> bool {
    table.id != EVENTS && section.tables.iter().any(|other| other.id == EVENTS)
}

pub(super) fn section(survey: &Survey, outages: &Outages) -> Section {
    let outage @ Outage { lag_ms, .. } = survey.record.outage();
    Section {
        question: "What do the min-ISR gate and the wait for the controller cost?",
        answers: answers(outages, outage),
        tables: vec![
            means(survey, outages),
            details(outages),
            rejoins(outages),
            events(outages, outage),
        ],
        method: format!(
            "Consumers and acks=all wait for every in-sync replica (ISR); acks=1 writes wait for \
             none. The leader drops a stopped follower after 1 to 1.5 times the lag limit, which is \
             {lag_ms} ms here and 30 s in Kafka. A change of the ISR counts once the controller has \
             committed it (the wait). With fewer than two replicas in sync, acks=all is refused and \
             retried, and KIP-966 hides new records from consumers (the min-ISR gate). \"No gate\" is Kafka \
             before 3.7; \"no wait\" can lose data and is a control. The load is light and on one \
             partition; `ackmark isr-cost` measures enough events for a confidence interval."
        ),
    }
}

/// Returns the report's lines on both followers being paused, if that was measured.
pub(crate) fn min_isr_lines(outages: &Outages, outage: Outage) -> Option<String> {
    let (held, _) = outages.both_in_page_cache()?;
    let Outage { away_ms, lag_ms, .. } = outage;
    let line = |client: Client, total: Figure, rule: Rule, added: &Added| {
        let amount = added.added_ms.and_then(|ms| match added.finding {
            Finding::Cost => Some(format!("{} ms", milliseconds(ms))),
            Finding::None => Some("nothing".to_owned()),
            Finding::Undecided => (ms > Statistic::Held.cost_min_ms())
                .then(|| format!("roughly {} ms", milliseconds(ms))),
        });
        let cost = amount.map(|amount| format!("; the {} added {amount}", rule.label()));
        format!("{} waited {} ms{}.\n", client.label(), total.in_words(), cost.unwrap_or_default())
    };
    // The results of earlier releases lack the timestamps to compute what the wait for the
    // controller adds, so use the controller's commit time instead.
    let wait = match held.controller.filter(|_| outages.controller_wait.added_ms.is_none()) {
        Some(commit) => Added::new(Statistic::Held, Some(commit.value()), None, 0),
        None => outages.controller_wait,
    };
    let writes = line(Client::AcksAllWrites, held.writes?, Rule::ControllerWait, &wait);
    let reads = held.reads.map(|total| line(Client::Acks1Reads, total, Rule::Gate, &outages.gate));
    Some(format!(
        "Both followers were paused for {away_ms} ms, under a lag limit of {lag_ms} ms.\n{writes}{}\
         `ackmark isr-cost` measures each rule's cost precisely",
        reads.unwrap_or_default()
    ))
}

fn answers(outages: &Outages, Outage { lag_ms, away_ms, .. }: Outage) -> Vec<String> {
    let sentence = |event: String, held: Held| {
        let share = held
            .controller
            .map(|time| format!("; the controller accounts for {}", time.quantity(" ms")));
        Some(format!(
            "If {event}, acks=all writes are blocked for {}{}.",
            held.writes?.quantity(" ms"),
            share.unwrap_or_default()
        ))
    };
    let both = outages.both_in_page_cache();
    let answers = [
        sentence(format!("one follower stops under a lag limit of {lag_ms} ms"), outages.one),
        both.and_then(|(held, _)| sentence(format!("both stop for {away_ms} ms"), held)),
        both.and_then(|(_, rejoin)| {
            Some(format!(
                "When both have stopped, reads resume {} after one catches up, and acks=all is accepted after {}.",
                rejoin.visible?.quantity(" ms"),
                rejoin.accepted?.quantity(" ms"),
            ))
        }),
    ];
    answers.into_iter().flatten().collect()
}

fn label(mode: DurabilityMode, variant: Variant) -> String {
    format!("{}, {}", mode_label(mode.name()), variant.label())
}

fn events(outages: &Outages, Outage { lag_ms, away_ms, .. }: Outage) -> Table {
    let row = |who: &str, mode, variant, held: Held| {
        Row::new(
            format!("{who}, {}", label(mode, variant)),
            [held.reads, held.writes, held.controller],
        )
    };
    let mut rows = vec![row("one", DurabilityMode::PageCache, Variant::Kip966, outages.one)];
    rows.extend(
        outages.both.iter().map(|outage| row("both", outage.mode, outage.variant, outage.held)),
    );
    let title = format!(
        "How long clients are blocked when one follower or both stop for {away_ms} ms, under a \
         lag limit of {lag_ms} ms, in ms"
    );
    let columns = Column::plain(&["acks=1 reads", "acks=all writes", "of that, controller"]);
    Table { id: EVENTS, title, columns, rows, is_main: false }
}

fn rejoins(outages: &Outages) -> Table {
    let rows = outages.rejoins.iter().map(|rejoin| {
        let figures = [rejoin.visible, rejoin.accepted, rejoin.commit, rejoin.commit_percent];
        Row::new(mode_label(rejoin.mode.name()), figures)
    });
    let columns = [
        ("acks=1 visible", Metric::RejoinTime),
        ("acks=all accepted", Metric::Other),
        ("controller commit", Metric::Other),
        ("its share, %", Metric::Other),
    ];
    Table {
        id: "rejoin_ms",
        title: "From the fetch with which a follower has caught up, in ms".to_owned(),
        columns: columns.map(|(heading, metric)| Column::of(heading, metric, Part::Gate)).into(),
        rows: rows.collect(),
        is_main: true,
    }
}

fn means(survey: &Survey, outages: &Outages) -> Table {
    let Outage { away_ms, period_ms, .. } = survey.record.outage();
    let row = |outage: &BothStop| {
        let figures = [
            outage.watermark_stall,
            outage.mean_visible,
            outage.mean_acknowledged,
            outage.refused_batches,
        ];
        Row::new(label(outage.mode, outage.variant), figures)
    };
    Table {
        id: "outage",
        title: format!(
            "Both followers stop for {away_ms} of every {period_ms} ms, under {}; stall and \
             refusals per outage, mean latencies, in ms",
            rate_text(survey, Part::Gate)
        ),
        columns: Column::plain(&[
            "watermark stall",
            "acks=1 visible",
            "acks=all latency",
            "refused batches",
        ]),
        rows: outages.both.iter().map(row).collect(),
        is_main: false,
    }
}

fn details(outages: &Outages) -> Table {
    let row = |outage: &BothStop| {
        let figures =
            [outage.commit, outage.rejoin_to_move, outage.worst_visible, outage.worst_acknowledged];
        Row::new(label(outage.mode, outage.variant), figures)
    };
    Table {
        id: "outage_details",
        title: "The controller and the worst record, in ms".to_owned(),
        columns: Column::plain(&[
            "controller commit",
            "rejoin to watermark move",
            "acks=1 visible, worst",
            "acks=all latency, worst",
        ]),
        rows: outages.both.iter().map(row).collect(),
        is_main: false,
    }
}
