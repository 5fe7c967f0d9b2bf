//! Collects the warnings of a survey and of its runs.

use super::questions::cautions::power_loss_doubt;
use super::stored::Record;
use super::workloads::mode_named;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::runtime::measure::storage_facts;
use crate::runtime::measure::warning::{Severity, Warning};

/// Returns the warnings of one workload's run.
pub(crate) fn of_result(result: &RunResult) -> Vec<Warning> {
    let mut warnings = result.warnings.clone();
    if warnings.iter().all(|warning| warning.is_severity_inferred) {
        // The releases without severities stored the mount options without warning of them.
        let filesystems = result.environment.filesystems();
        warnings.extend(filesystems.flat_map(storage_facts::directory_warnings));
    }
    warnings
}

/// Returns the warnings that a mode of `result` that syncs may be less durable than its name
/// promises. There are none for an external cluster, whose disks cannot be observed.
pub(crate) fn of_syncs(result: &RunResult) -> Vec<String> {
    let is_synced =
        |cell: &Cell| mode_named(&cell.factors.durability).is_some_and(|mode| mode.is_synced());
    if !result.cells.iter().any(is_synced) || result.environment.cluster.is_recorded() {
        return Vec::new();
    }
    let mut warnings = of_result(result);
    warnings.extend(power_loss_doubt(std::slice::from_ref(result), false));
    warnings.retain(|warning| warning.severity == Severity::LessDurable);
    warnings.iter().map(|warning| warning.brief().to_owned()).collect()
}

impl Record {
    /// Adds a warning about the survey as a whole.
    pub(crate) fn note(&mut self, warning: Warning) {
        self.notes.push(warning);
    }

    /// Notes the `error` that ended the survey.
    pub(crate) fn note_ending(&mut self, error: &str) {
        self.note(Warning::new(Severity::Failure, format!("ended early: {error}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::measure::environment::Fact;

    #[test]
    fn dropped_flushes_concern_only_local_results_with_a_mode_that_syncs() {
        let count = |durability: &str, cluster: serde_json::Value| {
            let path = "fixtures/results/v2/paced.json";
            let mut result = crate::analysis::results::folder::load(path.as_ref()).unwrap();
            result.cells.truncate(1);
            result.cells[0].factors.durability = durability.to_owned();
            result.cells[0].power_loss_doubt = Some("mounted with nobarrier".to_owned());
            result.environment.cluster = Fact::from_json(cluster);
            of_syncs(&result).iter().filter(|text| text.contains("nobarrier")).count()
        };
        assert_eq!(count("fsync", serde_json::Value::Null), 1);
        assert_eq!(count("page-cache", serde_json::Value::Null), 0);
        assert_eq!(count("fsync", serde_json::json!({ "id": "a" })), 0);
    }
}
