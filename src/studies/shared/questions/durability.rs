//! Reports the latency that fsync and `O_DIRECT` add to an acknowledgement, and how much they add
//! to the same writes without brokers.

use super::{counted, mode_label, preset, rate_text, rolls};
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{self, DirectDsync, Fsync};
use crate::studies::shared::figure::Figure;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::latency::{Latency, Load, Writer};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::{Column, Entry, Metric, Row, Section, Table};
use crate::studies::shared::workloads::{MODES, Part};

/// The durability modes whose latency is compared with that of `page-cache` mode.
pub(super) const SYNCED_MODES: [DurabilityMode; 2] = [Fsync, DirectDsync];
const BY_ACKS: [(&str, Load, Acks); 4] = [
    ("light, acks=1", Load::Light, Acks::Leader),
    ("light, acks=all", Load::Light, Acks::All),
    ("half, acks=1", Load::Half, Acks::Leader),
    ("half, acks=all", Load::Half, Acks::All),
];

const METHOD: &str = "Latency runs from a record's scheduled send time to its acknowledgement. acks=1 waits for \
     the leader, acks=all for every in-sync replica. The page cache does not survive a power \
     loss; fsync and O_DIRECT (mode direct-dsync) wait for the device. Light load runs on one \
     shard with one request per record, at a rate at which requests do not queue for a CPU. Half \
     and heavy load are a half and three quarters of the slowest mode's maximum throughput when \
     the rates were chosen; their batches linger for 1 ms, or up to 10 ms on few CPUs, which is \
     part of every latency. The bare writer measures the disk without brokers or network: one \
     thread for each replica and shard appends and syncs at the same rate and linger, and a \
     record counts once all three replicas have it. Its threads all sync at the same instant, \
     and write to new files in each slice (short run), so fsync can cost it more than it costs \
     the brokers. A p50 is a robust mean of the slices' medians. The higher percentiles come \
     from one long unbroken run for each mode and acks setting, with retention and segments of \
     full size. Light load gets such runs only with a --budget of 10m or more, or without half \
     load; the bare writer gets none.";

pub(super) fn section(survey: &Survey, findings: &Findings) -> Section {
    let answer = |load: Load| {
        Some(format!("At {} load, acks=all's p50 is {}.", load.name(), ratios(findings, load)?))
    };
    let by_acks = |id, title: &str, metric, modes: &[DurabilityMode], of: fn(&Latency) -> Entry| {
        let row = |&mode: &DurabilityMode| {
            let entry =
                |(_, load, acks)| findings.latency(load, mode, acks).map_or(Entry::Missing, of);
            Row::new(mode_label(mode.name()), BY_ACKS.map(entry))
        };
        Table {
            id,
            title: title.to_owned(),
            columns: BY_ACKS
                .map(|(heading, load, _)| Column::of(heading, metric, load.slices()))
                .into(),
            rows: modes.iter().map(row).collect(),
            is_main: metric == Metric::P90,
        }
    };
    let remarks = [
        share(findings),
        preset::gain(survey, &findings.presets),
        tails(findings),
        rolls::missing_from_tails(findings),
    ];
    let multiple = "Median latency as a multiple of the page cache's";
    Section {
        question: "What do fsync and O_DIRECT cost against the page cache?",
        answers: Load::MAIN
            .into_iter()
            .filter_map(answer)
            .chain(remarks.into_iter().flatten())
            .collect(),
        tables: vec![
            by_acks("p50_ms", "Median latency in ms", Metric::P50, &MODES, |row| row.p50.into()),
            by_acks("p50_ratio", multiple, Metric::Other, &SYNCED_MODES, |row| row.ratio.into()),
            by_acks("p99_ms", "99th percentile in ms", Metric::P99, &MODES, |row| {
                row.tail.p99.into()
            }),
            latencies(survey, findings),
            by_acks("p90_ms", "90th percentile in ms", Metric::P90, &MODES, |row| {
                row.tail.p90.into()
            }),
            by_acks("worst_ms", "The slowest record, in ms", Metric::Other, &MODES, |row| {
                row.tail.worst.map(Figure::text).into()
            }),
            preset::table(survey, &findings.presets),
        ],
        method: match survey.result(Part::Preset) {
            Some(_) => format!("{METHOD} {}", preset::METHOD),
            None => METHOD.to_owned(),
        },
    }
}

/// Formats each synced mode's p50 as a multiple of the page cache's, as in `2.4x (2.1-2.8) with
/// fsync and 2.6x (2.2-3.0) with O_DIRECT`.
pub(super) fn ratios(findings: &Findings, load: Load) -> Option<String> {
    let clause = |mode: DurabilityMode| {
        let ratio = findings.latency(load, mode, Acks::All)?.ratio?;
        Some(format!("{} with {}", ratio.quantity("x"), mode_label(mode.name())))
    };
    let clauses: Vec<_> = SYNCED_MODES.into_iter().filter_map(clause).collect();
    (!clauses.is_empty()).then(|| clauses.join(" and "))
}

/// Compares the brokers' latency with that of the same writes without brokers, and says how much of
/// it is spent in the followers' syncs.
fn share(findings: &Findings) -> Option<String> {
    let brokers = findings.latency(Load::Light, Fsync, Acks::All)?;
    Some(format!(
        "At light load with fsync, a write takes {} ms without brokers (the bare writer) and {} \
         ms with them. The brokers spend {:.0} % of their time waiting for the followers' syncs.",
        findings.latency(Load::Light, Fsync, Writer::Bare)?.p50?.text(),
        brokers.p50?.text(),
        100.0 * brokers.sync_share?,
    ))
}

/// Says how long the tail-latency runs were and how many stalls they had, or why there were no such
/// runs.
fn tails(findings: &Findings) -> Option<String> {
    let rows = || findings.latencies.iter().filter(|row| Load::MAIN.contains(&row.load));
    let Some(seconds) = rows().filter_map(|row| row.tail.run_s).reduce(f64::min) else {
        let are_missing =
            rows().any(|row| row.p50.is_some()) && rows().all(|row| row.tail.p90.is_none());
        return are_missing
            .then(|| "Measuring tail latency needs a larger --budget or --max-write.".to_owned());
    };
    let deletions = match rows().any(|row| row.tail.misses_deletions) {
        true => " Not every run lasted until retention deleted a segment.",
        false => "",
    };
    Some(format!(
        "The tail latencies come from unbroken runs of at least {seconds:.0} s, which had {} in \
         all.{deletions}",
        counted(findings.stall_count as usize, "stall")
    ))
}

/// Returns whether `table` has a second value for a load of [`latencies`], or only rearranges its
/// values. Scripts still read such a table from `survey.json`.
pub(crate) fn is_repetition(table: &Table) -> bool {
    matches!(table.id, "p50_ms" | "p99_ms" | preset::TABLE)
}

fn latencies(survey: &Survey, findings: &Findings) -> Table {
    let row = |mode: DurabilityMode, writer: Writer| {
        let figures = Load::MAIN.into_iter().flat_map(|load| {
            findings
                .latency(load, mode, writer)
                .map_or([None; 2], |latency| [latency.p50, latency.tail.p99])
        });
        let label = match writer {
            Writer::Producer(acks) => format!("{}, acks={acks}", mode_label(mode.name())),
            Writer::Bare => format!("{}, bare writer", mode_label(mode.name())),
        };
        Row::new(label, figures)
    };
    let rows = MODES.into_iter().flat_map(|mode| Writer::ALL.map(|writer| row(mode, writer)));
    let [light, half] = Load::MAIN.map(|load| rate_text(survey, load.slices()));
    let slices = Load::MAIN.iter().filter_map(|load| survey.cells(load.slices()).first());
    let slices = counted(slices.map(|cell| cell.repeats.len()).min().unwrap_or(0), "slice");
    Table {
        id: "latency_ms",
        title: format!(
            "Latency in ms at light ({light}) and half load ({half}); each p50 from {slices}"
        ),
        columns: vec![
            Column::of("light, p50", Metric::P50, Part::Light),
            Column::of("light, p99", Metric::P99, Part::Light),
            Column::of("half, p50", Metric::P50, Part::Half),
            Column::of("half, p99", Metric::P99, Part::Half),
        ],
        rows: rows.filter(|row| !row.is_empty()).collect(),
        is_main: true,
    }
}
