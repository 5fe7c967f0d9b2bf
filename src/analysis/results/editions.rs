//! Joins the results of a shipped workload's *editions*: its current definition and those of
//! earlier releases, which one run measures one after another.
//!
//! The joined result has the workload of the current edition. A cell of an earlier edition stores
//! each setting in which it differs as an observation, such as `load.duration`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::observed::Observation;
use super::schema::{Cell, RunResult, Status, Workload};

const RATES: &str = "rate_per_s";

impl RunResult {
    /// Appends the cells of `earlier`, the result of an earlier release's definition of the same
    /// workload, and adds each cell's rate to its name.
    pub(crate) fn add_edition(&mut self, earlier: RunResult) {
        let (current, mut own) = (timing(&self.workload), timing(&earlier.workload));
        own.retain(|key, value| current.get(key) != Some(value));
        if self.status == Status::Complete || earlier.is_interrupted() {
            (self.status, self.status_reason) = (earlier.status, earlier.status_reason);
        }
        for mut cell in earlier.cells {
            // The index must be unique, because it names the cell's files and its anchor in the
            // HTML report.
            cell.index = self.cells.len();
            cell.name.extend(cell.factors.rate_per_s.map(|rate| format!(" {rate}/s")));
            cell.observed.extend(own.iter().map(|(key, value)| {
                Observation::confirmed(
                    key,
                    value,
                    "the cell ran as in an earlier release of this workload",
                )
            }));
            self.cells.push(cell);
        }
        if let (Some(Value::Array(rates)), Some(Value::Array(more))) =
            (self.workload.matrix.get_mut(RATES), earlier.workload.matrix.get(RATES))
        {
            rates.extend_from_slice(more);
        }
        self.wall_time_s += earlier.wall_time_s;
        self.floors.extend(earlier.floors);
        self.add_warnings(earlier.warnings);
    }
}

impl Cell {
    /// Yields the `[load]` keys and values in which this cell (combination of settings) differs
    /// from the result's workload, because it ran with an earlier release's definition of that
    /// workload.
    pub(crate) fn own_load(&self) -> impl Iterator<Item = (String, String)> {
        let own = self.observed.iter().filter(|seen| seen.factor.starts_with("load."));
        own.map(|seen| (seen.factor.clone(), seen.asked.clone()))
    }
}

/// Returns the load and fault settings of `workload`, keyed as for `--set`. Besides the rate, the
/// releases' definitions of a shipped workload may differ only in these.
fn timing(workload: &Workload) -> BTreeMap<String, String> {
    let faults =
        workload.fault.iter().zip(1..).map(|(keys, number)| (format!("fault.{number}"), keys));
    let mut settings = BTreeMap::new();
    for (table, keys) in faults.chain([("load".to_owned(), &workload.load)]) {
        for (key, value) in keys {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            settings.insert(format!("{table}.{key}"), text);
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use flate2::read::GzDecoder;
    use serde_json::json;

    use super::*;
    use crate::analysis::results::described;
    use crate::config::workload::{self, input::Input};

    /// Returns, for each cell of `workload`, the name and settings by which a baseline or a history
    /// matches it.
    fn cells(workload: &workload::Workload) -> Vec<Value> {
        let mut settings = described::workload(workload);
        settings.matrix.clear();
        settings.load.remove("repeats");
        workload
            .cells()
            .iter()
            .map(|cell| {
                json!([
                    described::mode_name(workload, cell),
                    described::factors(workload, cell),
                    settings
                ])
            })
            .collect()
    }

    #[test]
    fn a_shipped_workload_keeps_the_cells_of_every_release() {
        let mut releases = 0;
        for release in fs::read_dir("fixtures/releases").unwrap() {
            let release = release.unwrap().path();
            let Ok(file) = File::open(release.join("workloads.json.gz")) else { continue };
            let texts: BTreeMap<String, String> =
                serde_json::from_reader(GzDecoder::new(file)).unwrap();
            for (name, text) in texts {
                let editions = Input::shipped(&name).unwrap().editions(&[]).unwrap();
                let kept: Vec<_> = editions.iter().flat_map(cells).collect();
                for cell in cells(&workload::Workload::from_text(name.as_ref(), &text).unwrap()) {
                    assert!(kept.contains(&cell), "{name} lost a cell of {release:?}: {cell}");
                }
            }
            releases += 1;
        }
        assert!(releases >= 2, "{releases}");
    }
}
