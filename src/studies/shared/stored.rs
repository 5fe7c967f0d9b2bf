//! Saves and loads a survey. `OUT/survey/TIME` holds `survey.json`, the HTML report and the
//! workload files. The results are ordinary result folders in `OUT/WORKLOAD/TIME`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::budget::WriteCap;
use super::capacity::Capacity;
use super::capacity::trial::Trial;
use super::disk_probes::Drive;
use super::need::{Finding, Need};
use super::page;
use super::plan::{Plan, RECORD_BYTES, REPLICAS};
use super::questions::earlier::StoredSummary;
use super::record_file::{ReadError, RecordFile};
use super::slices::Slice;
use super::summary::Summary;
use super::system::{Profile, System};
use super::workloads::Part;
use crate::analysis::results::folder::{self, WriteError};
use crate::analysis::results::schema::{Cell, RunResult};
use crate::analysis::statistics::median::median;
use crate::config::secrets;
use crate::config::setup::brokers::PROPERTIES_KEY;
use crate::config::workload::{PRESET, Preset};
use crate::runtime::measure::warning::Warning;
use crate::studies::drive::cluster::Cluster;
use crate::studies::drive::harm::Sign;
use crate::studies::drive::shares::Share;
use crate::studies::drive::shares::whole::ShareFigures;
use crate::studies::survey::experiment::Experiment;
use crate::studies::survey::findings::Curve;

/// The folder of all surveys below `OUT`.
pub(crate) const NAME: &str = "survey";
pub(crate) const PAGE_FILE: &str = "survey.html";
pub(crate) static RECORD_FILE: RecordFile = RecordFile {
    kind: "a survey",
    folder: NAME,
    name: "survey.json",
    version_key: "survey_version",
    version: VERSION,
    bytes_max: 64 << 20,
};
/// The file for the result of the load that failed in a capacity search. That result is kept out of
/// `OUT/WORKLOAD`, so that trends do not include it.
const FAILING_RUN_FILE: &str = "failing-run.json";
const VERSION: u32 = 1;

/// The result of a survey, a verdict or a capacity search. `summary` has the answers, and the other
/// keys have the data behind them.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(title = "ackmark survey"))]
struct Document<'a> {
    #[serde(flatten)]
    record: &'a Record,
    /// The answers, with their tables and warnings.
    summary: &'a Summary,
    /// The latency against the load, for each side and `acks`. Only a survey without `--need` has
    /// it, and earlier releases did not store it.
    #[serde(skip_serializing_if = "Option::is_none")]
    curves: Option<&'a [Curve]>,
}

/// Returns the JSON Schema (draft 7) of `survey.json`. It requires only the keys that every release
/// wrote, and tolerates unknown ones.
#[cfg(test)]
pub(crate) fn json_schema() -> serde_json::Value {
    schemars::generate::SchemaSettings::draft07()
        .into_generator()
        .into_root_schema_for::<Document>()
        .to_value()
}

/// What a survey stores in addition to the results of its workloads.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Record {
    /// The version of this format.
    pub(crate) survey_version: u32,
    /// When the survey started, in RFC 3339 format.
    pub(crate) started_at: String,
    /// The time limit (`--budget`), in seconds.
    pub(crate) budget_s: f64,
    /// The sizes that the workloads were generated from.
    pub(crate) plan: Plan,
    /// The number of distinct devices that hold the three brokers' data.
    pub(crate) devices: usize,
    /// The bytes per second per replica that the disks wrote without brokers, in each round.
    pub(crate) disk_bytes_per_s: Vec<f64>,
    // The warnings about the survey as a whole.
    #[serde(flatten, with = "super::notes")]
    #[cfg_attr(test, schemars(with = "super::notes::StoredNotes"))]
    pub(crate) notes: Vec<Warning>,
    /// Result folders, relative to the survey's.
    pub(crate) results: Vec<String>,
    /// Keys of `[cluster]` and `[load]` that the user set.
    #[serde(default)]
    pub(crate) settings: BTreeMap<String, String>,
    /// The command line, if the survey was run with `--need`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) command: Vec<String>,
    /// The required load (`--need`); null if there was none.
    #[serde(default)]
    pub(crate) need: Option<Need>,
    /// The load and the sides of a survey without `--need`. Earlier releases did not store them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) experiment: Option<Experiment>,
    /// The run of the bare writer (the disk without brokers) at the required load. This runs only
    /// after the brokers have missed the p99 limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) control_writes: Option<ControlWrites>,
    /// The measurements of the short runs at other rates that follow a verdict, to find the highest
    /// load.
    #[serde(default)]
    pub(crate) trials: Vec<Slice>,
    /// The judgement of each run in `trials`. Earlier releases did not store it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) short_steps: Vec<Trial>,
    /// The answer to `--need max`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) capacity: Option<Capacity>,
    /// The bytes that all replicas and disk probes wrote.
    #[serde(default)]
    pub(crate) written_bytes: Option<u64>,
    /// How the tail latencies, the throughputs and the verdict were measured.
    #[serde(default)]
    pub(crate) method: Method,
    /// The durability modes that the survey planned to measure.
    #[serde(default)]
    pub(crate) modes: Vec<String>,
    /// The description of the disk, and its speeds without brokers.
    #[serde(default)]
    pub(crate) drive: Drive,
    /// The seconds from the end of the required load until its data in the page cache was on disk.
    #[serde(default)]
    pub(crate) need_write_back_s: Option<f64>,
    /// As `need_write_back_s`, for the control run (the same load on ackmark's brokers) of a
    /// verdict on Kafka.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) control_write_back_s: Option<f64>,
    /// As `need_write_back_s`, for the second run of several modes and for the runs that test the
    /// verdict's advice, by the name of their workload.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) advice_write_back_s: BTreeMap<String, f64>,
    /// The version of Apache Kafka, if the survey started Kafka's brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kafka_version: Option<String>,
    /// The running cluster that `ackmark drive` loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<Cluster>,
    /// The verdict, if it was known without running the load.
    #[serde(default)]
    pub(crate) foregone: Option<Finding>,
    /// The lighter load that was tried after the required load had failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lowered: Option<Need>,
    /// The effect of `--max-write` on the verdict's runs. Set only if the survey was run with
    /// `--need`.
    #[serde(default)]
    pub(crate) write_cap: Option<WriteCap>,
    /// The answers as they were stored, from which the measurements that only an earlier release
    /// made are shown.
    #[serde(default, skip_serializing)]
    #[cfg_attr(test, schemars(skip))]
    pub(crate) summary: StoredSummary,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ControlWrites {
    /// The measurements of the run.
    pub(crate) slice: Slice,
    /// The duration of the run, in seconds.
    pub(crate) seconds: f64,
}

/// How a survey measured its tail latencies, its throughputs and its verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    /// From short slices, each on a new topic. The releases that did not record a method measured
    /// this way.
    #[default]
    Slices,
    UnbrokenRuns,
    /// From staircases of rising loads, in rounds.
    Staircase,
}

#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) record: Record,
    pub(crate) results: Vec<RunResult>,
}

impl Record {
    pub(crate) fn new(started_at: String, budget_s: f64, plan: Plan) -> Record {
        Record {
            survey_version: VERSION,
            started_at,
            budget_s,
            plan,
            devices: 1,
            disk_bytes_per_s: Vec::new(),
            notes: Vec::new(),
            results: Vec::new(),
            settings: BTreeMap::new(),
            command: Vec::new(),
            need: None,
            experiment: None,
            control_writes: None,
            trials: Vec::new(),
            short_steps: Vec::new(),
            capacity: None,
            written_bytes: None,
            method: Method::UnbrokenRuns,
            modes: Vec::new(),
            drive: Drive::default(),
            need_write_back_s: None,
            control_write_back_s: None,
            advice_write_back_s: BTreeMap::new(),
            kafka_version: None,
            cluster: None,
            foregone: None,
            lowered: None,
            write_cap: None,
            summary: StoredSummary::default(),
        }
    }

    pub(crate) fn system(&self) -> System {
        self.need.as_ref().map_or(System::Ackmark, |need| need.system)
    }

    /// Returns the number of brokers. A cluster that the survey starts has one broker for each
    /// replica.
    pub(crate) fn brokers(&self) -> u32 {
        self.cluster.as_ref().map_or(REPLICAS, |cluster| cluster.brokers)
    }

    /// Returns the replication factor. On an existing cluster this can differ from the usual three,
    /// for example if it has fewer brokers.
    pub(crate) fn replicas(&self) -> u32 {
        self.cluster.as_ref().map_or(REPLICAS, |cluster| {
            cluster.replication_factor.unwrap_or(cluster.brokers.min(REPLICAS)).max(1)
        })
    }

    /// Returns the topic's min ISR. If none was recorded, this is one less than the replication
    /// factor, and at least 1.
    pub(crate) fn min_isr(&self) -> u32 {
        self.cluster
            .as_ref()
            .and_then(|cluster| cluster.min_isr)
            .unwrap_or(self.replicas() - 1)
            .max(1)
    }

    /// Returns why the load on an existing cluster was stopped to protect its other clients, if it
    /// was.
    pub(crate) fn stop(&self) -> Option<&Sign> {
        self.cluster.as_ref()?.stop.as_ref()
    }

    pub(crate) fn share(&self) -> Option<Share> {
        self.cluster.as_ref()?.share
    }

    /// Returns the results of the processes (`--share`) that this survey was merged from. The list
    /// is empty if it was not merged.
    pub(crate) fn shares(&self) -> &[ShareFigures] {
        self.cluster.as_ref().map_or(&[], |cluster| &cluster.shares)
    }

    pub(crate) fn limits_reads(&self) -> bool {
        self.need.as_ref().is_some_and(|need| need.end_to_end_p99_ms.is_some())
    }

    pub(crate) fn profile(&self) -> &'static Profile {
        self.system().profile()
    }

    /// Returns the load that `part` runs.
    pub(crate) fn need_of(&self, part: Part) -> Option<&Need> {
        if part == Part::Lowered { self.lowered.as_ref() } else { self.need.as_ref() }
    }

    /// Returns the seconds from the end of the load of `result` until its data in the page cache
    /// was on disk.
    pub(crate) fn write_back_of(&self, result: &RunResult) -> Option<f64> {
        if let Some(took_s) = self.advice_write_back_s.get(&result.workload.name) {
            return Some(*took_s);
        }
        let times =
            [(Part::Need, self.need_write_back_s), (Part::Control, self.control_write_back_s)];
        times.into_iter().find(|(part, _)| part.name_in(self) == result.workload.name)?.1
    }

    /// Returns whether the user set `preset=fast`.
    pub(crate) fn is_fast(&self) -> bool {
        self.has_setting(PRESET, Preset::Fast.name())
    }

    pub(crate) fn has_setting(&self, key: &str, value: &str) -> bool {
        self.settings.get(key).is_some_and(|set| set.eq_ignore_ascii_case(value))
    }

    pub(crate) fn record_bytes(&self) -> u32 {
        let of_survey = self.experiment.as_ref().map(|experiment| experiment.record_bytes);
        self.need
            .as_ref()
            .map(|need| need.record_bytes)
            .or(of_survey)
            .unwrap_or(RECORD_BYTES as u32)
    }

    pub(crate) fn megabytes(&self, records: f64) -> f64 {
        records * f64::from(self.record_bytes()) / 1e6
    }

    pub(crate) fn partitions(&self) -> u32 {
        let default =
            self.cluster.as_ref().map_or(self.plan.partitions(), |cluster| cluster.brokers);
        let of_survey = self.experiment.as_ref().map(|experiment| experiment.partitions);
        self.need.as_ref().and_then(|need| need.partitions).or(of_survey).unwrap_or(default)
    }

    /// Returns the number of partitions that received records. In release 2afb42f6, a process with
    /// `--share` wrote only to the partitions that it read.
    pub(crate) fn loaded_partitions(&self) -> u32 {
        let cluster = self.cluster.as_ref().filter(|cluster| !cluster.shares_all_partitions);
        let stripe = cluster.map(Cluster::read_partitions).unwrap_or_default();
        stripe.part_of(self.partitions() as usize) as u32
    }

    /// Returns the bytes per second per replica that the disks write without brokers and without
    /// syncs.
    pub(crate) fn disk_speed(&self) -> Option<f64> {
        self.drive.bytes_per_s().or_else(|| median(self.disk_bytes_per_s.iter().copied()))
    }

    /// Returns the speed of [`Record::disk_speed`] after any lasting slowdown.
    pub(crate) fn lasting_disk_speed(&self) -> Option<f64> {
        let slowdown = self.drive.slowdown().filter(|slowdown| !slowdown.has_recovered);
        slowdown.map(|slowdown| slowdown.to_bytes_per_s).or(self.disk_speed())
    }

    /// Returns the number of replicas on the device that limits the cluster.
    pub(crate) fn copies(&self) -> usize {
        self.drive.copies(self.devices)
    }

    pub(crate) fn load(path: &Path) -> Result<Record, ReadError> {
        let of = &RECORD_FILE;
        let (file, text) = of.read(path)?;
        match serde_json::from_str::<Record>(&text) {
            Ok(record) if record.survey_version == VERSION => Ok(record),
            Ok(record) => Err(ReadError::Version { of, file, found: record.survey_version }),
            Err(source) => Err(ReadError::Format { of, file, source }),
        }
    }

    /// Loads the results of the survey's workloads, given the `path` that this record was loaded
    /// from.
    pub(crate) fn with_results(self, path: &Path) -> Result<Survey, ReadError> {
        let file = RECORD_FILE.path(path);
        let results = self.results.iter().map(|name| folder::load(&file.with_file_name(name)));
        Ok(Survey { results: results.collect::<Result<_, _>>()?, record: self })
    }
}

impl Survey {
    /// Stores the command line, so that a verdict's advice can repeat it with another preset or
    /// system.
    pub(crate) fn set_command(&mut self, words: impl Iterator<Item = String>) {
        if self.record.need.is_some() && self.record.profile().has_own_brokers {
            self.record.command = words.collect();
        }
    }

    /// Hides the secrets that `--set` gave to Kafka's brokers, also in the texts of the `workloads`.
    pub(crate) fn hide_secrets(&mut self, workloads: &mut [(String, String)]) {
        let words = self.record.command.iter_mut().filter(|word| word.contains(PROPERTIES_KEY));
        for text in words.chain(self.record.settings.get_mut(PROPERTIES_KEY)) {
            *text = secrets::masked(text);
        }
        for (_, text) in workloads {
            *text = secrets::masked_workload(text);
        }
    }

    /// Returns why the verdict was known without running the load, if it was.
    pub(crate) fn foregone_reason(&self) -> Option<&str> {
        self.record.foregone.as_ref().map(|finding| finding.reason.as_str())
    }

    #[cfg(test)]
    pub(crate) fn load(path: &Path) -> Result<Survey, ReadError> {
        Record::load(path)?.with_results(path)
    }

    /// Stores the survey and its results below `out`, and returns the survey's folder. `workloads`
    /// has the name and the TOML text of each workload.
    pub(crate) fn save(
        &mut self,
        out: &Path,
        time: &str,
        summary: &Summary,
        workloads: &[(String, String)],
    ) -> Result<PathBuf, WriteError> {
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
            text.and_then(|text| {
                crate::runtime::measure::atomic_file::replace(&path, text.as_bytes())
            })
            .map_err(|source| WriteError { operation: "write", path, source })
        };
        for (name, text) in workloads {
            write(&format!("{name}.toml"), Ok(text.clone()))?;
        }
        if let Some(run) =
            self.record.capacity.as_ref().and_then(|capacity| capacity.failing_run.as_deref())
        {
            write(FAILING_RUN_FILE, serde_json::to_string(run).map_err(io::Error::other))?;
        }
        write(PAGE_FILE, Ok(page::render(self, summary)))?;
        let curves = summary.findings.as_ref().map(|findings| &findings.curves[..]);
        let json =
            serde_json::to_string_pretty(&Document { record: &self.record, summary, curves });
        write(RECORD_FILE.name, json.map_err(io::Error::other))?;
        Ok(own)
    }

    /// Returns whether the survey has neither a result nor a verdict.
    pub(crate) fn is_empty(&self) -> bool {
        self.results.is_empty() && self.record.foregone.is_none()
    }

    /// Returns whether the brokers ran on other machines than the load generator.
    pub(crate) fn is_on_hosts(&self) -> bool {
        self.results.first().is_some_and(|result| result.environment.is_on_hosts())
    }

    /// Returns whether this is a survey without `--need` that an earlier release measured.
    pub(crate) fn is_earlier_survey(&self) -> bool {
        self.record.need.is_none() && self.record.experiment.is_none()
    }

    pub(crate) fn result(&self, part: Part) -> Option<&RunResult> {
        self.results.iter().find(|result| result.workload.name == part.name_in(&self.record))
    }

    pub(crate) fn cells(&self, part: Part) -> &[Cell] {
        self.result(part).map_or(&[], |result| &result.cells)
    }
}
