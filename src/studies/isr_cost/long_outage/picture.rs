//! Draws an incident with and without the min-ISR gate, for the HTML report.

use super::findings::Event;
use super::incident::Incident;
use super::plan::Gate;
use super::stored::LongClient;
use crate::analysis::report::document::Block;
use crate::analysis::report::outages::pictures::{CLASSES, Series, timeline};
use crate::analysis::results::schema::RunResult;

const NOTE: &str = "A line rises while a client waits, and falls as it catches up. The marks show \
    when the affected brokers left the ISR in the last run, and when they returned.";

/// Returns a chart for the `acks=1` readers and one for the `acks=all` producer's other partitions.
/// Returns `None` unless `results` has a run of `incident`.
pub(in crate::studies::isr_cost) fn of(incident: Incident, results: &[RunResult]) -> Option<Block> {
    let run = |gate: Gate| {
        let name = gate.workload_name(incident);
        Some((gate, Event::find(results.iter().find(|result| result.workload.name == name)?)?))
    };
    let runs: Vec<(Gate, Event<'_>)> = Gate::BOTH.into_iter().map_while(run).collect();
    let (first, last) = (runs.first()?.1, runs.last()?.1);
    let ms = |ns: u64| ns as f64 / 1e6;
    let shrink = last.details.detection_ns.map(|ns| (ms(ns), "ISR shrinks"));
    let marks: Vec<_> = shrink.into_iter().chain([(ms(first.away_ns()), "return")]).collect();
    let panel = |client: LongClient| {
        let series = runs.iter().zip(CLASSES).filter_map(|((gate, event), class)| {
            let (fault_ns, hold_up) = (event.outage.fault_ns, event.hold_up(client)?);
            Some(Series { class, label: gate.label().to_owned(), fault_ns, hold_up })
        });
        timeline(client.label(), &first.outage.event, &series.collect::<Vec<_>>(), &marks)
    };
    let panels =
        [LongClient::Acks1Reads, LongClient::OtherPartitions].into_iter().filter_map(panel);
    let panels = Block::Gallery(panels.map(Block::from).collect());
    let name = if incident == Incident::Freeze { "long outage" } else { incident.noun() };
    let gates = if runs.len() > 1 { "with and without" } else { "with" };
    let title = format!("The {name} {gates} the min-ISR gate");
    Some(Block::section(&title, vec![panels, Block::note(NOTE)]))
}
