//! The report on the terminal: the conclusion, a table with a row for each cell, then the details and
//! warnings.

use super::document::{self, Block, UNLIMITED, WIDTH};
use super::topics::{self, conclusion, overview, warnings};
use super::{origin, outages};
use crate::analysis::results::schema::RunResult;

/// The meanings of the columns of the table of cells.
const COLUMNS: [(&str, &str); 5] = [
    (
        "ack",
        "the time from when a record was due to be sent until the producer had its acknowledgement",
    ),
    (
        "commit",
        "the time from when a record was due until all in-sync replicas had it, so that it could be consumed",
    ),
    ("got/asked", "the rate that was achieved, and the rate that the workload asked for"),
    (
        "x page-cache",
        "the ack p50, divided by that of the same settings with the durability page-cache (no syncs)",
    ),
    (
        "x floor",
        "the latency, divided by that of the same round trips and disk write without a broker (1 = no overhead)",
    ),
];

/// Renders one table of the outages of all `results`, followed by caveats about its values. The
/// text is empty if there were no outages.
pub(crate) fn events(results: &[RunResult]) -> String {
    let section = outages::section(&results.iter().collect::<Vec<_>>());
    let mut doubts = Vec::new();
    for result in results.iter().filter(|_| !section.is_empty()) {
        let name = &result.workload.name;
        doubts.extend(
            result.status_reason.iter().map(|reason| format!("{name} is partial: {reason}")),
        );
        for cell in &result.cells {
            let marked = cell.observed.iter().filter(|seen| seen.is_marked());
            doubts.extend(marked.map(|seen| format!("{name}, {}: {}", cell.name, seen.warning())));
        }
    }
    // The extra width keeps long entries such as `>=1234` from splitting the table.
    document::text(&[section, Block::Warnings(doubts)], WIDTH + 10)
}

/// Returns the terminal report of the set of workloads called `name`: the conclusion from its
/// `results`, and then their table of outages ([`events`]).
pub(crate) fn of_set(name: &str, results: &[RunResult]) -> String {
    titled_conclusion(name, conclusion::of_set(results)) + &events(results)
}

/// Renders the whole report of `result`. Each line ends with `\n`.
pub fn render(result: &RunResult) -> String {
    let mut topics = vec![outages::section(&[result])];
    topics.extend(topics::details(result));
    around_table(result, topics, vec![Block::Warnings(warnings::of(result))])
}

/// Renders the short report that ends a run: the conclusion, the table of cells, the tables of the
/// events, the audit and the warnings, of which those about the machine are only named.
pub(crate) fn brief(result: &RunResult) -> String {
    let mut topics = vec![outages::section(&[result])];
    topics.extend(topics::findings(result));
    around_table(result, topics, warnings::brief(result))
}

/// Lays out a conclusion and the blank line below it. The text is empty if the `blocks` are.
fn titled_conclusion(name: &str, blocks: Vec<Block>) -> String {
    let text = document::text(&[Block::section(format!("conclusion of {name}"), blocks)], WIDTH);
    if text.is_empty() { text } else { text + "\n" }
}

fn around_table(result: &RunResult, topics: Vec<Block>, warnings: Vec<Block>) -> String {
    let conclusion = titled_conclusion(&result.workload.name, conclusion::of(result));
    let heading = Block::group(vec![
        Block::paragraph(format!("{}: {}", result.workload.name, overview::shape(result))),
        Block::note(overview::setup(result)),
        Block::note(origin::host(result)),
        overview::status(result),
    ]);
    // Each cell stays on one line, however many factors vary.
    let top = document::text(&[heading, overview::table(result, None)], UNLIMITED);
    let columns = COLUMNS.map(|(column, meaning)| (format!("{column}:"), meaning.to_owned()));
    let mut rest = vec![Block::Labelled(columns.into()), overview::legend(result)];
    rest.extend(topics);
    rest.push(Block::section("warnings", warnings));
    format!("{conclusion}{top}\n{}", document::text(&rest, WIDTH))
}
