//! Devices and steady state: a table for the terminal, and facts for the HTML report.

use serde_json::Value;

use super::numbers;
use super::storage::wrapped;
use super::table::laid_out;
use crate::results::devices::DeviceUse;
use crate::results::schema::{Cell, RunResult};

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

/// A row per cell and device; empty without counters.
pub(super) fn text(result: &RunResult) -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for cell in &result.cells {
        let mut name = wrapped(&cell.name);
        for device in &cell.devices {
            let names = [std::mem::take(&mut name), device.name.clone()];
            rows.push(names.into_iter().chain(figures(device)).collect());
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    let header: Vec<&str> = ["cell", "device"].into_iter().chain(COLUMNS).collect();
    let table = laid_out(header, rows, |column| column > 1);
    format!("devices during the measured part, other processes included\n{table}")
}

/// Labels and values of one cell.
pub(super) fn facts(cell: &Cell) -> Vec<(String, String)> {
    let fact = |device: &DeviceUse| {
        let labelled = COLUMNS.iter().zip(figures(device));
        let words: Vec<String> = labelled.map(|(name, it)| format!("{name} {it}")).collect();
        let label = format!("{} ({})", device.name, device.nodes.join(", "));
        (label, words.join(", ").replace('\n', " "))
    };
    let state = cell.steady_state.iter().map(|it| ("burst or steady".to_owned(), it.summary()));
    state.chain(cell.devices.iter().map(fact)).collect()
}

/// Path and probe of each data directory; nothing for a single one that was not preconditioned.
pub(super) fn directories(result: &RunResult) -> Vec<(String, String)> {
    let all = result.environment["data_directories"].as_array().map_or(&[][..], Vec::as_slice);
    let describe = |it: &Value| {
        let nodes: Vec<&str> = it["nodes"].as_array()?.iter().filter_map(Value::as_str).collect();
        let [device, kind] = [&it["device"]["name"], &it["filesystem"]["kind"]]
            .map(|value| value.as_str().unwrap_or(UNKNOWN));
        let mut parts = vec![nodes.join(", "), format!("{kind}, device {device}")];
        for size in ["4KiB", "1MiB"] {
            let time = it["synced_write_p50_ns"][size].as_u64().map(numbers::latency);
            parts.extend(time.map(|time| format!("{size} synced in {time}")));
        }
        let fill = it["preconditioning"]["fill"].as_f64();
        parts.extend(fill.map(|fill| format!("preconditioned, {:.0} % full", 100.0 * fill)));
        let path = it["path"].as_str().filter(|_| all.len() > 1 || fill.is_some())?;
        Some((path.to_owned(), parts.join("; ")))
    };
    all.iter().filter_map(describe).collect()
}
