//! Formats the results of the controller benchmark for the terminal.

use super::{
    BenchController, CHANGES_PER_S_MIN, ONE_VOTER_RATIO_MAX, SNAPSHOT_PARTITIONS, START_RATIO_MAX,
    THREE_VOTERS_RATIO_MAX,
};
use crate::analysis::report::document::{self, Block, Table, UNLIMITED};

const METHOD: &str = "Controllers are child processes on one disk and these CPUs; ratios are medians over rounds, \
    and the last line judges the medians.";

/// Formats the measurements and the method as text. The last line is `controller: PASS` or
/// `controller: SHORT (...)`.
pub(crate) fn render(bench: &BenchController) -> String {
    let shortfalls = bench.shortfalls();
    let verdict = match shortfalls.is_empty() {
        true => "controller: PASS".to_owned(),
        false => format!("controller: SHORT ({})", shortfalls.join("; ")),
    };
    let table = |title: String| Table::new(&[""]).numbers(&[""]).words(&[""]).titled(title);
    let tenths = |value: f64| format!("{value:.1}");

    let mut trips = table(format!(
        "AlterPartition round trip, p50, microseconds (medians of {} interleaved rounds)",
        bench.rounds
    ));
    trips.push(["write + fdatasync", &tenths(bench.write_sync_us)]);
    trips.push(["loopback round trip", &tenths(bench.loopback_us)]);
    for (name, took_us, ratios, ratio_max) in [
        ("one voter", bench.one_voter_us, &bench.one_voter_ratio, ONE_VOTER_RATIO_MAX),
        ("three voters", bench.three_voters_us, &bench.three_voters_ratio, THREE_VOTERS_RATIO_MAX),
    ] {
        let ratio = ratios.around(ratios.median(), |ratio| ratio <= ratio_max);
        trips.push([
            name,
            &tenths(took_us),
            &format!("ratio to the sum of both (at most {ratio_max}): {ratio}"),
        ]);
    }

    let mut batches = table(format!(
        "AlterPartition in batches, partition changes per second (at least {CHANGES_PER_S_MIN} with one voter)"
    ));
    batches.push(["one voter", &format!("{:.0}", bench.changes_per_s)]);
    batches.push(["three voters", &format!("{:.0}", bench.three_voters_changes_per_s)]);

    let mut start = table(format!(
        "Start with {SNAPSHOT_PARTITIONS} partitions in a snapshot of {:.1} MiB, milliseconds, not in the page cache",
        bench.snapshot_bytes as f64 / f64::from(1 << 20)
    ));
    let ratio =
        bench.start_ratio.around(bench.start_ratio.median(), |ratio| ratio <= START_RATIO_MAX);
    let ratio = format!("ratio to the read (at most {START_RATIO_MAX}): {ratio}");
    start.push(["read of the file", &tenths(bench.read_ms)]);
    start.push(["process start to first line", &tenths(bench.start_ms), &ratio]);

    let end = Block::group(vec![Block::note(METHOD), Block::Headline(verdict)]);
    document::text(&[trips.into(), batches.into(), start.into(), end], UNLIMITED)
}
