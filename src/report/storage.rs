//! What the brokers' logs did: a table for the terminal, and facts for a cell of the HTML report.

use crate::results::schema::{Cell, RunResult};
use crate::results::storage::{Counter, Storage};

use super::numbers;
use super::table::laid_out;

/// Two tables with a row per cell; empty where brokers reported no counts.
pub(super) fn text(result: &RunResult) -> String {
    let cells: Vec<(&str, &Storage)> =
        result.cells.iter().filter_map(|cell| Some((cell.name.as_str(), counted(cell)?))).collect();
    let Some((_, first)) = cells.first() else { return String::new() };
    let table = |columns: fn(&Storage) -> Columns| {
        let header = ["cell"].into_iter().chain(columns(first).into_iter().map(|(name, _)| name));
        let row = |(name, storage): &(&str, &Storage)| {
            let values = columns(storage).into_iter().map(|(_, value)| value);
            [wrapped(name)].into_iter().chain(values).collect::<Vec<_>>()
        };
        laid_out(header.collect::<Vec<_>>(), cells.iter().map(row), |column| column > 0)
    };
    format!(
        "storage of all brokers, warm-up included; a stall is an event-loop iteration of 1 ms or longer\n{}\n\
         MB written; the device's count includes other processes\n{}",
        table(activity),
        table(megabytes)
    )
}

/// Labels and values.
pub(super) fn facts(cell: &Cell) -> Vec<(String, String)> {
    let Some(storage) = &cell.storage else { return Vec::new() };
    let fact = |(label, columns): (&str, Columns)| {
        let known = columns.iter().filter(|(_, value)| value != NONE);
        let words: Vec<String> = known
            .map(|(name, value)| format!("{} {value}", name.replace("-\n", "").replace('\n', " ")))
            .collect();
        (!words.is_empty()).then(|| (label.to_owned(), words.join(", ")))
    };
    let both =
        [("storage, warm-up included", activity(storage)), ("MB written", megabytes(storage))];
    both.into_iter().filter_map(fact).collect()
}

type Columns = Vec<(&'static str, String)>;

const NONE: &str = "-";
/// What the other columns leave of a line.
const NAME_WIDTH: usize = 38;

fn counted(cell: &Cell) -> Option<&Storage> {
    cell.storage.as_ref().filter(|storage| !storage.counts.is_empty())
}

pub(super) fn wrapped(name: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in name.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < NAME_WIDTH => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines.join("\n ")
}

fn shown<T>(value: Option<T>, show: impl Fn(T) -> String) -> String {
    value.map_or(NONE.to_owned(), show)
}

fn activity(storage: &Storage) -> Columns {
    let count = |counter| shown(storage.count(counter), |count| numbers::count(count as f64));
    vec![
        ("layout", storage.log_layout.clone()),
        ("prepa-\nration", storage.segment_preparation.clone()),
        ("syncs", count(Counter::Syncs)),
        ("records\nper sync", shown(storage.records_per_sync, numbers::significant)),
        ("rolls", count(Counter::Rolls)),
        ("check-\npoints", count(Counter::Checkpoints)),
        ("dele-\ntions", count(Counter::Deletions)),
        ("stalls", count(Counter::Stalls)),
        ("stalled", shown(storage.count(Counter::StallNs), numbers::latency)),
    ]
}

fn megabytes(storage: &Storage) -> Columns {
    let size = |bytes: Option<u64>| shown(bytes, |bytes| format!("{:.1}", bytes as f64 / 1e6));
    vec![
        ("payload", size(storage.count(Counter::PayloadBytes))),
        ("padding", size(storage.count(Counter::PaddingBytes))),
        ("journal", size(storage.count(Counter::JournalBytes))),
        ("zero-fill", size(storage.count(Counter::ZeroFillBytes))),
        ("other", size(storage.other_bytes)),
        ("device", size(storage.device_bytes)),
        (
            "device bytes per\nreplicated byte",
            shown(storage.device_bytes_per_replicated_byte, numbers::significant),
        ),
    ]
}
