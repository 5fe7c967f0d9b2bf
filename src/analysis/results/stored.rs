//! Converts between a [`RunResult`] and its JSON, which stores the warnings in two places: their
//! texts in `warnings`, and their severities in `environment.typed_warnings`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::revision::Revision;
use super::schema::{
    Cell, Differences, RecordedEnvironment, RunResult, Status, Tool, Warning, Workload,
};
use super::sweeps::Sweep;
use super::{stored_revision, stored_warnings};
use crate::runtime::measure::environment::Fact;
use crate::runtime::measure::warning::Severity;

const TYPED_WARNINGS: &str = "typed_warnings";

/// The top level of `result.json`. [`RunResult`] documents the keys.
#[derive(Serialize, Deserialize)]
#[serde(expecting = "struct RunResult")]
struct Stored<'a> {
    schema_version: u32,
    tool: Tool,
    revision: Option<Revision>,
    run_id: String,
    started_at: String,
    wall_time_s: f64,
    status: Status,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    status_reason: Option<String>,
    environment: Value,
    #[serde(default)]
    floors: Cow<'a, [Value]>,
    workload: Cow<'a, Workload>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    parts: BTreeMap<String, Workload>,
    cells: Cow<'a, [Cell]>,
    #[serde(default)]
    sweeps: Cow<'a, [Sweep]>,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default, skip_serializing_if = "Differences::is_empty")]
    differences: Differences,
}

impl RunResult {
    /// Returns the `environment` of the result's JSON.
    pub(crate) fn stored_environment(&self) -> Value {
        let mut environment = self.environment.to_json();
        let typed = stored_warnings::typed(&self.warnings);
        if let Some(entries) = environment.as_object_mut().filter(|_| !typed.is_empty()) {
            entries.entry(TYPED_WARNINGS).or_insert_with(|| json!(typed));
        }
        environment
    }
}

impl Serialize for RunResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = Stored {
            schema_version: self.schema_version,
            tool: self.tool.clone(),
            revision: Some(self.revision),
            run_id: self.run_id.clone(),
            started_at: self.started_at.clone(),
            wall_time_s: self.wall_time_s,
            status: self.status,
            status_reason: self.status_reason.clone(),
            environment: self.stored_environment(),
            floors: Cow::Borrowed(&self.floors),
            workload: Cow::Borrowed(&self.workload),
            parts: self.parts.clone(),
            cells: Cow::Borrowed(&self.cells),
            sweeps: Cow::Borrowed(&self.sweeps),
            warnings: stored_warnings::texts(&self.warnings),
            differences: self.differences.clone(),
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RunResult {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RunResult, D::Error> {
        let stored = Stored::deserialize(deserializer)?;
        let (environment, warnings) = read(stored.environment, &stored.warnings);
        let revision = stored.revision.unwrap_or_else(|| {
            let is_external = environment.measured_cluster().is_external();
            stored_revision::of_result(&stored.workload, &stored.cells, is_external)
        });
        Ok(RunResult {
            schema_version: stored.schema_version,
            tool: stored.tool,
            revision,
            run_id: stored.run_id,
            started_at: stored.started_at,
            wall_time_s: stored.wall_time_s,
            status: stored.status,
            status_reason: stored.status_reason,
            environment,
            floors: stored.floors.into_owned(),
            workload: stored.workload.into_owned(),
            parts: stored.parts,
            cells: stored.cells.into_owned(),
            sweeps: stored.sweeps.into_owned(),
            warnings,
            differences: stored.differences,
        })
    }
}

/// Reads the `stored` environment and the `texts` of the warnings, each of which holds a part of
/// the other.
fn read(mut stored: Value, texts: &[String]) -> (RecordedEnvironment, Vec<Warning>) {
    let typed: Vec<Warning> = Vec::deserialize(&stored[TYPED_WARNINGS]).unwrap_or_default();
    let warnings = stored_warnings::read(texts, &typed, Severity::Background);
    // A list that `warnings` cannot reproduce, such as one with a severity of a later release,
    // stays in the environment like any unknown key.
    let reproduced = stored_warnings::typed(&warnings);
    if !reproduced.is_empty()
        && stored[TYPED_WARNINGS] == json!(reproduced)
        && let Some(entries) = stored.as_object_mut()
    {
        entries.remove(TYPED_WARNINGS);
    }
    let mut environment = RecordedEnvironment::from(stored);
    if !environment.cluster.is_recorded()
        && let Some(cluster) = stored_warnings::cluster(texts)
    {
        environment.cluster = Fact::inferred(cluster);
    }
    (environment, warnings)
}

#[cfg(test)]
impl RunResult {
    /// Returns the result as it is loaded from a file that has the further warning `text`, without
    /// its severity.
    pub(crate) fn with_stored_warning(&self, text: &str) -> RunResult {
        let mut texts = stored_warnings::texts(&self.warnings);
        texts.push(text.to_owned());
        let (environment, warnings) = read(self.stored_environment(), &texts);
        RunResult { environment, warnings, ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_written_as_they_were_read() {
        let file = std::fs::read("fixtures/results/v2/paced.json").unwrap();
        let mut stored: Value = serde_json::from_slice(&file).unwrap();
        stored["warnings"] = json!(["a", "the cluster at b:1 was started elsewhere"]);
        let rated = |severity: &str| json!([{ "severity": severity, "text": "a" }]);
        for (typed, severity) in [
            (None, Severity::Background),
            (Some(json!([])), Severity::Background),
            (Some(rated("failure")), Severity::Failure),
            (Some(rated("of a later release")), Severity::Background),
        ] {
            let entries = stored["environment"].as_object_mut().unwrap();
            entries.extend(typed.map(|typed| (TYPED_WARNINGS.to_owned(), typed)));
            let result: RunResult = serde_json::from_str(&stored.to_string()).unwrap();
            assert_eq!(result.warnings[0].severity, severity);
            assert_eq!(result.environment.measured_cluster().to_string(), "b:1 (plaintext)");
            let written = json!(result);
            assert_eq!(written["warnings"], stored["warnings"]);
            assert_eq!(written["environment"], stored["environment"]);
        }
    }
}
