//! Draws the long outage with and without the min-ISR gate, for the HTML report.

use super::findings::Event;
use super::plan::Gate;
use super::stored::LongClient;
use crate::analysis::report::document::Block;
use crate::analysis::report::outages::pictures::{CLASSES, Series, timeline};
use crate::analysis::results::schema::RunResult;

const TITLE: &str = "The long outage with and without the min-ISR gate";
const NOTE: &str = "A line rises while a client waits, and falls as it catches up. The marks show \
    when the stopped followers left the ISR in the run without the gate, and when they returned.";

/// Returns a chart for the `acks=1` readers and one for the `acks=all` producer's other partitions.
/// Returns `None` unless `results` has both runs of the long outage.
pub(in crate::studies::isr_cost) fn of(results: &[RunResult]) -> Option<Block> {
    let [with, without] = Gate::BOTH.map(|gate| {
        Event::find(results.iter().find(|result| result.workload.name == gate.workload_name())?)
    });
    let events = [with?, without?];
    let ms = |ns: u64| ns as f64 / 1e6;
    let marks = [
        (ms(events[1].details.detection_ns?), "ISR shrinks"),
        (ms(events[0].outage.fault_ns), "return"),
    ];
    let panel = |client: LongClient| {
        let runs = Gate::BOTH.into_iter().zip(events).zip(CLASSES);
        let series = runs.filter_map(|((gate, event), class)| {
            let (fault_ns, hold_up) = (event.outage.fault_ns, event.hold_up(client)?);
            Some(Series { class, label: gate.label().to_owned(), fault_ns, hold_up })
        });
        timeline(client.label(), &events[0].outage.event, &series.collect::<Vec<_>>(), &marks)
    };
    let panels =
        [LongClient::Acks1Reads, LongClient::OtherPartitions].into_iter().filter_map(panel);
    let panels = Block::Gallery(panels.map(Block::from).collect());
    Some(Block::section(TITLE, vec![panels, Block::note(NOTE)]))
}
