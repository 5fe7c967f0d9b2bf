//! Reports the activity of the devices and describes the data directories.

use super::listing;
use crate::analysis::report::document::{Block, Entry, Table};
use crate::analysis::report::numbers;
use crate::analysis::results::devices::DeviceUse;
use crate::analysis::results::schema::{DataDirectory, RunResult};

const UNKNOWN: &str = "unknown";
const COLUMNS: [&str; 6] =
    ["write\nMB/s", "read\nMB/s", "busy", "queue\ndepth", "max\ntemp", "throttled"];

fn figures(device: &DeviceUse) -> [String; 6] {
    let rate = |bytes: u64| Some(format!("{:.1}", bytes as f64 / 1e6 / device.measured_s));
    let all = [
        rate(device.written_bytes),
        rate(device.read_bytes),
        device.utilisation.map(|share| format!("{:.0} %", 100.0 * share)),
        device.queue_depth.map(|depth| format!("{depth:.1}")),
        device.temperature_max_celsius.map(|celsius| format!("{celsius:.0} C")),
        device.throttled.map(|is_so| if is_so { "yes" } else { "no" }.to_owned()),
    ];
    all.map(|figure| figure.unwrap_or_else(|| UNKNOWN.to_owned()))
}

/// Returns a table with a row for each cell and device. It is empty if no device counters were
/// recorded.
pub(super) fn section(result: &RunResult) -> Block {
    let mut table = Table::new(&["cell", "device"]).numbers(&COLUMNS);
    for cell in &result.cells {
        let mut name = cell.name.clone();
        for device in &cell.devices {
            let used_by = Entry { hint: device.nodes.join(", "), ..device.name.clone().into() };
            let labels = [std::mem::take(&mut name).into(), used_by];
            table.push(labels.into_iter().chain(figures(device).map(Entry::from)));
        }
    }
    Block::section(
        "device activity during the measured period, other processes included",
        vec![table.into()],
    )
}

/// Lists the path and the probe results of each data directory. A single directory is listed only
/// if it was preconditioned.
pub(super) fn directories(result: &RunResult) -> Block {
    let all = result.environment.data_directories.items();
    let describe = |directory: &DataDirectory| {
        let storage = format!("{}, device {}", directory.filesystem.kind, directory.device.name);
        let mut parts = vec![directory.nodes.get()?.join(", "), storage];
        for size in ["4KiB", "1MiB"] {
            let time =
                directory.synced_write_p50_ns.get().and_then(|times| times.get(size)?.copied());
            parts.extend(time.map(|ns| format!("{size} synced in {}", numbers::latency(ns))));
        }
        let fill = directory.preconditioning.fill.copied();
        parts.extend(fill.map(|fill| format!("preconditioned, {:.0} % full", 100.0 * fill)));
        let path = directory.path.text().filter(|_| all.len() > 1 || fill.is_some())?;
        Some((path.to_owned(), parts.join("; ")))
    };
    listing("data directories", all.iter().filter_map(describe).collect(), "")
}
