//! Formats the parts of a verdict's summary that are about one share of a load (`--share`), or
//! about all shares merged.

use super::lines::Line;
use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::results::schema::Latency;
use crate::studies::drive::shares::Share;
use crate::studies::shared::findings::verdict::UnbrokenRun;
use crate::studies::shared::need::Outcome;
use crate::studies::shared::questions::counted;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::Part;

const PERCENTILES: [&str; 4] = ["p50", "p90", "p99", "p99.9"];

/// Returns the end of the headline, which says which share or how many shares it covers.
pub(super) fn scope(record: &Record) -> String {
    match (record.share(), record.shares().len()) {
        (Some(share), _) => format!(", as {share}"),
        (None, count @ 2..) if record.foregone.is_none() => format!(", from {count} shares"),
        (None, _) => String::new(),
    }
}

pub(super) fn line(record: &Record) -> Line {
    let words = record.cluster.as_ref().and_then(|cluster| {
        let share = cluster.share?;
        Some(format!(
            "one of {} that were to send {} MB/s together from {}. This is no verdict on the \
             whole load",
            share.count,
            number(cluster.whole_need.as_ref()?.bytes_per_s / 1e6),
            share.start_in_words(),
        ))
    });
    ("Share", words)
}

/// Returns what the summary's line *Untested* adds when several processes (`--share`) load one
/// topic: an end-to-end limit with too few timed reads, or records that no process read.
pub(super) fn untested(record: &Record, run: &UnbrokenRun) -> String {
    let unread = record.cluster.as_ref().filter(|cluster| !cluster.lacks_read);
    match unread.map_or(0, |cluster| cluster.balance.unchecked_records) {
        _ if run.evidence.leaves_reads_to_whole => {
            "; the end-to-end limit, since this share timed too few reads".to_owned()
        }
        0 => String::new(),
        records => format!(
            "; the delivery of up to {}, which arrived while no share read them",
            counted(records as usize, "record")
        ),
    }
}

/// Returns the next step for a single share, which is to merge all shares. Advice from one share's
/// measurements would not fit the flags, which describe the whole load.
pub(super) fn next_step(share: Share) -> String {
    format!(
        "judge the whole load with ackmark report on the folders of all shares: OUT/survey/{}*",
        share.folder_prefix()
    )
}

/// Builds the table with the percentiles of each share, and of their merged histograms.
pub(super) fn table(survey: &Survey, outcome: Outcome) -> Option<Block> {
    let record = &survey.record;
    if record.shares().is_empty() {
        return None;
    }
    let mut table = Table::new(&["share"])
        .words(&["verdict"])
        .numbers(&["MB/s"])
        .group("ms", &PERCENTILES)
        .group("ms", &["worst"]);
    let mut push = |label: String, outcome: Outcome, acknowledged: Option<(f64, &Latency)>| {
        let mut entries = vec![Entry::from(label), outcome.name().into()];
        if let Some((records_per_s, latency)) = acknowledged {
            entries.push(number(record.megabytes(records_per_s)).into());
            let percentiles = PERCENTILES.map(|name| latency.percentiles_ns.get(name).copied());
            let times = percentiles.into_iter().chain([latency.max_ns]);
            entries.extend(times.map(|ns| Entry::from(ns.map(|ns| number(ns as f64 / 1e6)))));
        }
        table.push(entries);
    };
    for share in record.shares() {
        let acknowledged = share.acknowledged.as_ref().map(|(rate, latency)| (*rate, latency));
        push(share.index.to_string(), share.outcome, acknowledged);
    }
    if let Some(whole) = survey.cells(Part::Need).first().and_then(|cell| cell.repeats.first()) {
        push("all".to_owned(), outcome, Some((whole.achieved_per_s, &whole.acknowledged)));
        if whole.counts.acknowledged_records < whole.counts.due_records {
            table =
                table.with_note("These times leave out the records that were never acknowledged.");
        }
    }
    Some(table.into())
}
