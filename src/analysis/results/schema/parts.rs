//! Joins the results of a workload's parts, which one run measures one after another.

use super::{Cell, INTERRUPTED, RecordedEnvironment, RunResult, Status, Workload};

impl RunResult {
    /// Appends the cells of `part`, which is the result of the workload's `[[part]]` called `name`.
    pub(crate) fn add_part(&mut self, name: String, part: RunResult) {
        if self.status == Status::Complete {
            (self.status, self.status_reason) = (part.status, part.status_reason);
        }
        // An index must be unique, because it names the cell's files and its anchor in the HTML
        // report.
        let first = self.cells.len();
        for cell in part.cells {
            assert_eq!(cell.factors.part.as_ref(), Some(&name), "a cell names its part");
            self.cells.push(Cell { index: first + cell.index, ..cell });
        }
        for mut sweep in part.sweeps {
            let knee = sweep.knee.iter_mut().map(|knee| &mut knee.cell);
            sweep.cells.iter_mut().chain(knee).for_each(|index| *index += first);
            self.sweeps.push(sweep);
        }
        self.wall_time_s += part.wall_time_s;
        self.floors.extend(part.floors);
        self.add_warnings(part.warnings);
        self.differences.merge(&part.differences);
        add_facts(&mut self.environment, &part.environment);
        self.parts.insert(name, part.workload);
    }

    /// Makes the result partial, because nothing of the part `name` could be measured.
    pub(crate) fn add_failed_part(&mut self, name: &str, reason: &str) {
        self.status = Status::Partial;
        self.status_reason.get_or_insert(format!("part {name}: {reason}"));
    }

    /// Records that the run was told to stop, which replaces any other reason of a part.
    pub(crate) fn interrupt(&mut self) {
        (self.status, self.status_reason) = (Status::Partial, Some(INTERRUPTED.to_owned()));
    }

    /// Returns the settings with which `cell` ran: those of its part, or else the main workload.
    pub(crate) fn workload_of(&self, cell: &Cell) -> &Workload {
        cell.factors.part.as_ref().and_then(|name| self.parts.get(name)).unwrap_or(&self.workload)
    }

    /// Returns whether `cell` is a *burst*: a load at maximum throughput that ends after
    /// `load.write_bytes_max`.
    pub(crate) fn is_burst(&self, cell: &Cell) -> bool {
        self.workload_of(cell).load.get("write_bytes_max").is_some_and(|bytes| *bytes != 0)
    }
}

/// Adds to `whole` the facts that only a later `part` found: other work on a disk that had been
/// idle, and the version of Kafka.
fn add_facts(whole: &mut RecordedEnvironment, part: &RecordedEnvironment) {
    let mut all = whole.other_work.items().to_vec();
    for work in part.other_work.items() {
        if all.iter().all(|earlier| earlier.device != work.device) {
            all.push(work.clone());
        }
    }
    whole.record_other_work(&all);
    if !whole.kafka_version.is_recorded() {
        whole.kafka_version = part.kafka_version.clone();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs::{self, File};

    use flate2::read::GzDecoder;
    use serde_json::{Value, json};

    use super::{RecordedEnvironment, add_facts};
    use crate::analysis::results::described;
    use crate::config::workload::{Workload, input::Input};

    /// Returns, for each cell of `workload`, the name and settings by which a baseline or a history
    /// matches it.
    fn cells(workload: &Workload) -> Vec<Value> {
        let mut settings = described::workload(workload);
        settings.matrix.clear();
        settings.load.remove("repeats");
        let identity = |cell| {
            json!([
                described::mode_name(workload, cell),
                described::factors(workload, cell),
                settings
            ])
        };
        workload.cells().iter().map(identity).collect()
    }

    #[test]
    fn what_a_later_part_finds_belongs_to_the_whole_run() {
        let mut whole = RecordedEnvironment::from(json!({ "cpu": "a" }));
        add_facts(&mut whole, &json!({ "cpu": "b" }).into());
        assert_eq!(whole.to_json(), json!({ "cpu": "a" }));

        let second = json!({ "other_work": [{ "device": "sda" }], "kafka_version": "4.1.0" });
        let third = json!({ "other_work": [{ "device": "sda" }, { "device": "sdb" }] });
        for part in [second, third, json!({})] {
            add_facts(&mut whole, &part.into());
        }
        let busy: Vec<_> = whole.other_work.items().iter().map(|work| &work.device).collect();
        assert_eq!(busy, ["sda", "sdb"]);
        assert_eq!(whole.kafka_version.text(), Some("4.1.0"));
    }

    #[test]
    fn a_shipped_workload_keeps_the_cells_of_every_release() {
        let mut releases = 0;
        for release in fs::read_dir("fixtures/releases").unwrap() {
            let release = release.unwrap().path();
            let Ok(file) = File::open(release.join("workloads.json.gz")) else { continue };
            let mut texts: BTreeMap<String, String> =
                serde_json::from_reader(GzDecoder::new(file)).unwrap();
            if release.ends_with("5c88aec4") {
                // These series at 2,000 records/s have ended, as the upgrade guide says.
                texts.remove("ci-replication").unwrap();
            }
            // The CPU model's workload is no longer shipped, as the upgrade guide says.
            texts.remove("model");
            for (name, text) in texts {
                // This key must be deleted, as the upgrade guide says.
                let text = text.replace("journal_bytes = \"64MiB\"\n", "");
                let parts = Input::shipped(&name).unwrap().parts(&[]).unwrap();
                let kept: Vec<_> = parts.iter().flat_map(cells).collect();
                for cell in cells(&Workload::from_text(name.as_ref(), &text).unwrap()) {
                    assert!(kept.contains(&cell), "{name} lost a cell of {release:?}: {cell}");
                }
            }
            releases += 1;
        }
        assert!(releases >= 2, "{releases}");
    }
}
