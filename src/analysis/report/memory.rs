//! Collects the peak memory use of each process for reports.

use std::collections::BTreeMap;

use serde_json::Value;

use super::numbers;
use crate::analysis::results::schema::RunResult;

/// Returns each process's name and its formatted peak memory over all repeats. If several systems
/// ran, each node's name is prefixed with its system.
pub(super) fn peaks(result: &RunResult) -> Vec<(String, String)> {
    let is_mixed =
        result.cells.windows(2).any(|two| two[0].factors.system != two[1].factors.system);
    let mut peaks: BTreeMap<String, u64> = BTreeMap::new();
    for cell in &result.cells {
        for node in cell.repeats.iter().flat_map(|repeat| &repeat.nodes) {
            let Some(bytes) = node.process.get("peak_memory_bytes").and_then(Value::as_u64) else {
                continue;
            };
            let name = match is_mixed && node.name != "driver" {
                true => format!("{} {}", cell.factors.system, node.name),
                false => node.name.clone(),
            };
            let peak = peaks.entry(name).or_default();
            *peak = bytes.max(*peak);
        }
    }
    peaks.into_iter().map(|(name, bytes)| (name, numbers::mebibytes(bytes as f64))).collect()
}
