//! The report's section on the brokers' storage activity.

use crate::analysis::report::document::{Block, Table};
use crate::analysis::report::numbers;
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::storage::{Counter, Storage};

pub(super) fn activity(result: &RunResult) -> Block {
    let mut table = Table::new(&["cell", "layout", "prepa-\nration"])
        .numbers(&["syncs", "records\nper sync", "rolls", "check-\npoints", "dele-\ntions"])
        .numbers(&["stalls", "stalled"])
        .with_note("Here a stall is an event-loop iteration of 1 ms or longer.");
    for (name, storage) in cells(result).filter(|(_, storage)| !storage.counts.is_empty()) {
        let count = |counter| storage.count(counter).map(|count| numbers::count(count as f64));
        table.push([
            Some(name),
            Some(storage.log_layout.clone()),
            Some(storage.segment_preparation.clone()),
            count(Counter::Syncs),
            storage.records_per_sync.map(numbers::significant),
            count(Counter::Rolls),
            count(Counter::Checkpoints),
            count(Counter::Deletions),
            count(Counter::Stalls),
            storage.count(Counter::StallNs).map(numbers::latency),
        ]);
    }
    Block::section("storage of all brokers, warm-up included", vec![table.into()])
}

pub(super) fn write_path(result: &RunResult) -> Block {
    let mut table = Table::new(&["cell", "measured\nperiod"])
        .numbers(&["over-\nwrites", "allocating\nwrites", "device flushes\nper sync"])
        .with_note("Counts include the warm-up. Only an overwrite can be a single FUA write.");
    for (name, storage) in cells(result).filter(|(_, storage)| storage.write_path.is_some()) {
        let count = |counter| storage.count(counter).map(|count| numbers::count(count as f64));
        let syncs = storage.count(Counter::Syncs).filter(|syncs| *syncs > 0);
        let per_sync = storage.device_flushes.zip(syncs).map(|(a, b)| a as f64 / b as f64);
        table.push([
            Some(name),
            storage.write_path.clone(),
            count(Counter::Overwrites),
            count(Counter::AllocatingWrites),
            per_sync.map(numbers::significant),
        ]);
    }
    Block::section("write path", vec![table.into()])
}

pub(super) fn written(result: &RunResult) -> Block {
    let mut table = Table::new(&["cell"])
        .numbers(&["payload", "padding", "journal", "zero-fill", "other", "device"])
        .numbers(&["device bytes per\nreplicated byte"]);
    let size = |bytes: Option<u64>| bytes.map(|bytes| format!("{:.1}", bytes as f64 / 1e6));
    for (name, storage) in cells(result) {
        table.push([
            Some(name),
            size(storage.count(Counter::PayloadBytes)),
            size(storage.count(Counter::PaddingBytes)),
            size(storage.count(Counter::JournalBytes)),
            size(storage.count(Counter::ZeroFillBytes)),
            size(storage.other_bytes),
            size(storage.device_bytes),
            storage.device_bytes_per_replicated_byte.map(numbers::significant),
        ]);
    }
    Block::section("MB written; the device's count includes other processes", vec![table.into()])
}

/// Yields the name and the storage data of each cell for which the brokers or the device counted
/// anything.
fn cells(result: &RunResult) -> impl Iterator<Item = (String, &Storage)> {
    let all =
        result.cells.iter().filter_map(|cell| Some((cell.name.clone(), cell.storage.as_ref()?)));
    all.filter(|(_, storage)| !storage.counts.is_empty() || storage.device_bytes.is_some())
}
