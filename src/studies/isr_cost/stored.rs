//! Saves and loads the result of `isr-cost`. `OUT/isr-cost/TIME` holds `isr-cost.json`, the HTML
//! report and the workload files. The workloads' results are ordinary result folders in
//! `OUT/WORKLOAD/TIME`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::long_outage::incident::Incident;
use super::long_outage::stored::LongOutage;
use super::plan::{Kind, Plan, Situation};
use super::{cautions, page};
use crate::analysis::results::folder::{self, WriteError};
use crate::analysis::results::rule_costs::{Added, Client, Rule, Statistic};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::single_values::SingleValues;
use crate::config::secrets;
use crate::config::setup::brokers::PROPERTIES_KEY;
use crate::runtime::measure::atomic_file;
use crate::studies::shared::record_file::{ReadError, RecordFile};

/// The first revision in which an incident's `acks=all` clients use the loaded partitions.
const LOADED_PARTITIONS_REVISION: u32 = 3;
const IDLE_TOPIC: &str =
    "this earlier method timed acks=all on an idle topic, so its waits leave out the catching up";

/// The folder of all `isr-cost` results below `OUT`, which is also the name of their history.
pub(crate) const NAME: &str = "isr-cost";
pub(crate) const PAGE_FILE: &str = "isr-cost.html";
pub(crate) static RECORD_FILE: RecordFile = RecordFile {
    kind: "a result of isr-cost",
    folder: NAME,
    name: "isr-cost.json",
    version_key: "isr_cost_version",
    version: VERSION,
    // The file normally has about 30 kB.
    bytes_max: 16 << 20,
};
pub(crate) const VERSION: u32 = 1;

/// What the min-ISR gate and the wait for the controller add to latency.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(title = "ackmark isr-cost"))]
pub(crate) struct Record {
    /// The version of this format, which is 1.
    pub(crate) isr_cost_version: u32,
    /// The start of the run, in UTC and RFC 3339.
    pub(crate) started_at: String,
    /// The durability mode of the short measurement, of which earlier releases had several. The list
    /// is empty if only the long outage was measured.
    pub(crate) modes: Vec<String>,
    #[serde(flatten)]
    pub(crate) findings: Findings,
    /// The freeze, which `incidents` also lists. Null if it was not selected, or was left out for the
    /// reason that `notes` gives.
    #[serde(default)]
    pub(super) long_outage: Option<LongOutage>,
    /// The findings of each incident that was measured, in order.
    #[serde(default)]
    pub(super) incidents: Vec<LongOutage>,
    /// The cluster and its faults in the short outages.
    pub(crate) plan: Plan,
    /// A description of each disk that the nodes used. Earlier releases did not store it.
    #[serde(default)]
    pub(crate) disks: Vec<String>,
    /// Warnings that put the values in doubt, such as that syncs do not reach the disk.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    /// Notes on anything that limits the result, such as an interruption.
    pub(crate) notes: Vec<String>,
    /// The folders of the workloads' results, relative to the folder of this file.
    pub(crate) results: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Findings {
    /// One entry for each possible combination of situation, rule, client and durability mode. A
    /// p99 is present only if there were enough samples.
    pub(super) costs: Vec<Cost>,
    /// How the cost of the wait for the controller grows with the commit time, for each kind of
    /// outage and each client. The list is empty unless two controllers had six usable outages each.
    #[serde(default)]
    pub(super) controller_curves: Vec<Curve>,
    /// How long each kind of outage blocked each client under KIP-966's rules.
    pub(super) waits: Vec<Wait>,
    /// The duration of the controller's commit in the first durability mode. Null if no outage was
    /// usable.
    pub(super) commit: Option<Commit>,
    /// The numbers of measurements that were excluded from all values.
    pub(super) left_out: LeftOut,
    /// The latency of each client with all replicas in sync and both rules on.
    #[serde(default)]
    pub(super) healthy: Vec<Healthy>,
}

/// What the wait for the controller adds for one client, against the commit time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Curve {
    /// The kind of outage.
    pub(super) situation: Situation,
    /// The producer or consumer that was timed.
    pub(super) client: Client,
    /// The number of commits that the client waits for in one outage, which is the curve's slope.
    pub(super) commits: f64,
    /// The lower end of the 95 % confidence interval of `commits`.
    pub(super) commits_low: f64,
    /// The upper end of the 95 % confidence interval of `commits`.
    pub(super) commits_high: f64,
    /// One entry for each controller, beginning with the fastest.
    pub(super) points: Vec<Point>,
}

/// What the wait for one controller adds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Point {
    /// The milliseconds that were added to each commit; 0 for the machine's own controller.
    pub(super) delay_ms: u64,
    /// The median milliseconds from the leader's proposal until it learned of the commit.
    pub(super) commit_ms: f64,
    #[serde(flatten)]
    pub(super) added: Added,
}

/// The latency of one client with all replicas in sync.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Healthy {
    /// The producer or consumer that was timed.
    pub(super) client: Client,
    /// The brokers' durability mode.
    pub(super) durability: String,
    /// The median latency in milliseconds.
    pub(super) p50_ms: f64,
}

/// The difference between KIP-966 and the same cluster without one rule (the min-ISR gate or the
/// wait for the controller), as one client sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Cost {
    /// The state of the followers.
    pub(super) situation: Situation,
    /// The rule that was switched off for the comparison.
    pub(super) rule: Rule,
    /// The producer or consumer that was timed.
    pub(super) client: Client,
    /// The brokers' durability mode.
    pub(super) durability: String,
    /// The statistic of which `added` is the difference.
    pub(super) statistic: Statistic,
    #[serde(flatten)]
    pub(super) added: Added,
}

/// The median time for which an outage blocked a client, including the time that the leader took to
/// detect the lagging follower.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Wait {
    /// The kind of outage.
    pub(super) situation: Situation,
    /// The producer or consumer that was timed.
    pub(super) client: Client,
    /// The brokers' durability mode.
    pub(super) durability: String,
    /// The milliseconds for which the client was blocked, not counting the producer's retry
    /// backoff.
    pub(super) held_ms: f64,
    /// The additional milliseconds for which refused writes waited for the producer's retry. Null
    /// if no write was refused.
    pub(super) backoff_ms: Option<f64>,
}

/// The controller's commit of an ISR change. The part of `total_ms` that the other fields do not
/// account for is round trips and processing.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Commit {
    /// The median milliseconds from the leader's proposal until it learned of the commit.
    pub(super) total_ms: f64,
    /// The milliseconds that a small synced append takes on the controller's disk, probed before
    /// the load. Null if that disk could not be probed.
    pub(super) sync_ms: Option<f64>,
    /// The controller's append linger, in milliseconds.
    pub(super) linger_ms: f64,
    /// The delay that `commit_delay` injects, in milliseconds.
    pub(super) delay_ms: f64,
}

/// The numbers of measurements that were excluded from all values, summed over all variants and
/// controllers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct LeftOut {
    /// The outages during which the machine paused.
    pub(super) paused_events: usize,
    /// The outages in which the ISR changed unexpectedly, or had not recovered before the next
    /// outage.
    pub(super) irregular_events: usize,
    /// The slices (short runs) with all replicas in sync during which the machine paused.
    pub(super) paused_slices: usize,
}

/// The findings of `isr-cost`, with the workloads' results that they were computed from.
#[derive(Debug)]
pub(crate) struct IsrCost {
    pub(crate) record: Record,
    pub(crate) results: Vec<RunResult>,
}

/// Returns the JSON Schema (draft 7) of `isr-cost.json`, which tolerates unknown keys.
#[cfg(test)]
pub(crate) fn json_schema() -> serde_json::Value {
    schemars::generate::SchemaSettings::draft07()
        .into_generator()
        .into_root_schema_for::<Record>()
        .to_value()
}

impl Record {
    pub(crate) fn load(path: &Path) -> Result<Record, ReadError> {
        #[derive(Deserialize)]
        struct Versioned {
            isr_cost_version: u32,
        }
        let of = &RECORD_FILE;
        let (file, text) = of.read(path)?;
        let malformed = |source| ReadError::Format { of, file: file.clone(), source };
        match serde_json::from_str::<Versioned>(&text).map_err(malformed)?.isr_cost_version {
            VERSION => {
                let mut record: Record = serde_json::from_str(&text).map_err(malformed)?;
                // Earlier releases stored the secrets.
                record.hide_secrets();
                // Earlier releases measured only the freeze.
                if record.incidents.is_empty() {
                    record.incidents.extend(record.long_outage.clone());
                }
                Ok(record)
            }
            found => Err(ReadError::Version { of, file, found }),
        }
    }

    /// Hides the secrets that `--set` gave to Kafka's brokers.
    fn hide_secrets(&mut self) {
        if let Some(pairs) = self.plan.settings.get_mut(PROPERTIES_KEY) {
            *pairs = secrets::masked(pairs);
        }
    }

    /// Returns the folders of the workloads' results, given the `path` that this record was loaded
    /// from.
    pub(crate) fn result_paths(&self, path: &Path) -> Vec<PathBuf> {
        let file = RECORD_FILE.path(path);
        self.results.iter().map(|name| file.with_file_name(name)).collect()
    }

    /// Loads the workloads' results, given the `path` that this record was loaded from.
    pub(crate) fn with_results(mut self, path: &Path) -> Result<IsrCost, ReadError> {
        let results = self.result_paths(path).into_iter().map(|path| folder::load(&path));
        let results: Vec<RunResult> = results.collect::<Result<_, _>>()?;
        // Release 4a7a1b85 stored the warnings only in the workloads' results.
        let has_new_values = !self.findings.healthy.is_empty() || !self.incidents.is_empty();
        if self.warnings.is_empty() && !has_new_values {
            self.warnings = cautions::of(&results);
        }
        let is_idle = |result: &RunResult| result.revision.number < LOADED_PARTITIONS_REVISION;
        if !self.incidents.is_empty() && results.iter().any(is_idle) {
            self.warnings.push(IDLE_TOPIC.to_owned());
        }
        Ok(IsrCost { record: self, results })
    }

    /// Returns the keys of `[cluster]` and `[load]` that the flags set.
    pub(crate) fn user_settings(&self) -> &BTreeMap<String, String> {
        &self.plan.settings
    }

    /// Returns the values of each incident for the regression gate and the history.
    pub(crate) fn incident_values(&self) -> Vec<SingleValues> {
        self.incidents.iter().map(|long| long.single_values(&self.plan)).collect()
    }

    pub(super) fn incident(&self, incident: Incident) -> Option<&LongOutage> {
        self.incidents.iter().find(|long| long.incident == incident)
    }

    /// Returns this record with the findings of `incidents`.
    pub(super) fn with_incidents(mut self, incidents: Vec<LongOutage>) -> Record {
        self.incidents = incidents;
        self.long_outage = self.incident(Incident::Freeze).cloned();
        self
    }

    /// Returns the costs of the short measurement's first durability mode.
    pub(super) fn first_costs(&self) -> impl Iterator<Item = &Cost> + Clone {
        self.findings.costs.iter().filter(move |cost| cost.durability == self.first_mode())
    }

    /// Returns the mode that the summary's sentences and table are about.
    pub(super) fn first_mode(&self) -> &str {
        self.modes.first().map_or("", String::as_str)
    }
}

impl IsrCost {
    /// Stores everything below `out`, and returns the folder of this result.
    pub(crate) fn save(&mut self, out: &Path, time: &str) -> Result<PathBuf, WriteError> {
        self.record.hide_secrets();
        self.record.results.clear();
        for result in &self.results {
            let stored = folder::write(out, time, result)?;
            let time = stored.file_name().unwrap_or_default().to_string_lossy();
            self.record.results.push(format!("../../{}/{time}", result.workload.name));
        }
        folder::prepare(out, NAME)?;
        let own = folder::claim(&out.join(NAME), time)?;
        let write = |name: &str, text: io::Result<String>| {
            let path = own.join(name);
            text.and_then(|text| atomic_file::replace(&path, text.as_bytes()))
                .map_err(|source| WriteError { operation: "write", path, source })
        };
        for (name, text) in self.workloads() {
            write(&format!("{name}.toml"), Ok(text))?;
        }
        write(PAGE_FILE, Ok(page::render(self)))?;
        write(
            RECORD_FILE.name,
            serde_json::to_string_pretty(&self.record).map_err(io::Error::other),
        )?;
        Ok(own)
    }

    /// Returns the name and the text of each workload of the short measurement that has a result.
    /// The long outage has no such file, because `ackmark run` lacks its light clients.
    fn workloads(&self) -> impl Iterator<Item = (String, String)> {
        let mode = self.record.first_mode();
        let kinds = self.record.plan.outage_kinds().into_iter().chain([Kind::Healthy]);
        kinds.filter_map(move |kind| {
            let name = kind.workload_name(mode);
            let result = self.results.iter().find(|result| result.workload.name == name)?;
            let repeats = result.cells.iter().map(|cell| cell.repeats.len()).max()?;
            Some((name, self.record.plan.workload(kind, mode, repeats)))
        })
    }
}
