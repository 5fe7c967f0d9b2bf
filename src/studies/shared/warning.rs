//! Reads the warnings of a survey with their severities. Releases up to 2afb42f6 stored only the texts,
//! so those are recognised by the phrases that these releases wrote.

use super::questions::cautions::power_loss_doubt;
use super::stored::Record;
use super::workloads::mode_named;
use crate::analysis::results::schema::{Cell, RunResult};
use crate::runtime::measure::storage_facts;
use crate::runtime::measure::warning::{Severity, Warning};

/// How a warning of an earlier release is shortened for the summary.
#[derive(Clone, Copy)]
enum Brief {
    Whole,
    FirstClause,
    Fixed(&'static str),
}

const HUNG_DISK: Brief =
    Brief::Fixed("a broker declared its disk hung, and stopped its heartbeats");
const COLD_KAFKA: Brief =
    Brief::Fixed("Kafka's warm-up ended before it had settled: it may get faster");

/// The phrases by which the warnings of earlier releases are rated. The first phrase that a warning
/// contains decides its severity.
const STORED_PHRASES: [(&str, Severity, Brief); 22] = [
    ("ended early", Severity::Failure, Brief::Whole),
    ("heartbeats, so the results may include failovers", Severity::Failure, HUNG_DISK),
    ("is set to `write through`", Severity::LessDurable, Brief::Whole),
    ("preloaded libraries", Severity::LessDurable, Brief::FirstClause),
    ("engine epoll", Severity::Distortion, Brief::FirstClause),
    ("INJECTED SLOWDOWN", Severity::Distortion, Brief::Whole),
    ("its p50 was still not level", Severity::Distortion, COLD_KAFKA),
    ("its JIT compiler was still busy", Severity::Distortion, COLD_KAFKA),
    ("MiB of memory and", Severity::Distortion, Brief::Whole),
    ("no room for", Severity::Omission, Brief::Whole),
    ("was left out", Severity::Omission, Brief::Whole),
    ("GB of space, which", Severity::Omission, Brief::Whole),
    ("debug build", Severity::SlowCpus, Brief::FirstClause),
    ("a control group's quota", Severity::SlowCpus, Brief::FirstClause),
    ("isolated CPUs", Severity::SlowCpus, Brief::FirstClause),
    ("efficiency cores", Severity::SlowCpus, Brief::FirstClause),
    ("CPU frequency governor", Severity::SlowCpus, Brief::FirstClause),
    ("idle states", Severity::SlowCpus, Brief::FirstClause),
    ("oversubscribed", Severity::Caveat, Brief::Whole),
    ("virtual machine", Severity::Caveat, Brief::Whole),
    ("hosts share their kernel", Severity::Caveat, Brief::Whole),
    ("left some figures fewer rounds", Severity::Caveat, Brief::Whole),
];

/// Returns the entry of `typed` that has `text`. If there is none, the severity comes from
/// `STORED_PHRASES`, or else is `otherwise`.
fn read(text: &str, typed: &[Warning], otherwise: Severity) -> Warning {
    if let Some(warning) = typed.iter().find(|warning| warning.text == text) {
        return warning.clone();
    }
    let found = STORED_PHRASES.into_iter().find(|(phrase, ..)| text.contains(phrase));
    let Some((_, severity, brief)) = found else { return Warning::new(otherwise, text) };
    let warning = Warning::new(severity, text);
    match brief {
        Brief::Whole => warning,
        Brief::FirstClause => warning.with_brief(text.split([',', ':']).next().unwrap_or(text)),
        Brief::Fixed(words) => warning.with_brief(words),
    }
}

/// Returns the warnings of one workload's run.
pub(crate) fn of_result(result: &RunResult) -> Vec<Warning> {
    let typed = result.typed_warnings();
    let mut warnings: Vec<Warning> =
        result.warnings.iter().map(|text| read(text, &typed, Severity::Background)).collect();
    if typed.is_empty() {
        // Earlier releases stored the mount options without warning of them.
        let directories = storage_facts::directories(&result.environment);
        warnings.extend(directories.flat_map(storage_facts::directory_warnings));
    }
    warnings
}

/// Returns the warnings that a mode of `result` that syncs may be less durable than its name
/// promises. There are none for an external cluster, whose disks cannot be observed.
pub(crate) fn of_syncs(result: &RunResult) -> Vec<String> {
    let is_synced =
        |cell: &Cell| mode_named(&cell.factors.durability).is_some_and(|mode| mode.is_synced());
    if !result.cells.iter().any(is_synced) || !result.environment["cluster"].is_null() {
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
        self.notes.push(warning.text.clone());
        self.typed_notes.push(warning);
    }

    /// Notes the `error` that ended the survey.
    pub(crate) fn note_ending(&mut self, error: &str) {
        self.note(Warning::new(Severity::Failure, format!("ended early: {error}")));
    }

    /// Returns the warnings about the survey as a whole.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.notes.iter().map(|text| read(text, &self.typed_notes, Severity::Distortion))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_severity_outranks_any_phrase() {
        let text = "--budget left no room for a debug build";
        assert_eq!(read(text, &[], Severity::Background).severity, Severity::Omission);
        let typed = [Warning::new(Severity::LessDurable, text)];
        assert_eq!(read(text, &typed, Severity::Background), typed[0]);
    }

    #[test]
    fn dropped_flushes_concern_only_local_results_with_a_mode_that_syncs() {
        let count = |durability: &str, cluster: serde_json::Value| {
            let path = "fixtures/results/v2/paced.json";
            let mut result = crate::analysis::results::folder::load(path.as_ref()).unwrap();
            result.cells.truncate(1);
            result.cells[0].factors.durability = durability.to_owned();
            result.cells[0].power_loss_doubt = Some("mounted with nobarrier".to_owned());
            result.environment["cluster"] = cluster;
            of_syncs(&result).iter().filter(|text| text.contains("nobarrier")).count()
        };
        assert_eq!(count("fsync", serde_json::Value::Null), 1);
        assert_eq!(count("page-cache", serde_json::Value::Null), 0);
        assert_eq!(count("fsync", serde_json::json!({ "id": "a" })), 0);
    }

    #[test]
    fn the_texts_of_earlier_releases_are_rated_by_their_phrases() {
        for (text, severity, brief) in [
            ("debug build: figures are not valid", Severity::SlowCpus, "debug build"),
            (
                "ended early: the virtual machine:\nstopped",
                Severity::Failure,
                "ended early: the virtual machine",
            ),
            ("sda is not an NVMe device", Severity::Background, "sda is not an NVMe device"),
        ] {
            let warning = read(text, &[], Severity::Background);
            assert_eq!((warning.severity, warning.brief()), (severity, brief));
        }
    }
}
