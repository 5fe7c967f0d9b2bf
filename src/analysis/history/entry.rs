//! Builds a run's history entry: the value of each metric of each cell, with a confidence interval
//! from the repeats.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::analysis::compare::blocks::{
    BlockError, Blocks, Endpoint, complete_repeats, per_repeat,
};
use crate::analysis::compare::comparable;
use crate::analysis::compare::floors::Floor;
use crate::analysis::compare::{outages, steal};
use crate::analysis::report::words::escape_controls;
use crate::analysis::results::added_settings;
use crate::analysis::results::revision::Revision;
use crate::analysis::results::schema::{Cell, RunResult, Samples, Status};
use crate::analysis::statistics::bootstrap;
use crate::runtime::measure::environment::{Cluster, RecordedEnvironment};
use crate::runtime::measure::histogram::supported_percentiles;
use crate::runtime::measure::machine::Facts;

use super::gate::Outcome;
use super::machines::digest;
use super::median_repeat::{self, MedianRepeat};
use super::settings;

/// The format version of each line. Readers skip other versions with a warning.
pub const HISTORY_VERSION: u32 = 1;

/// The bootstrap seed, fixed so that a result always gives the same line.
const SEED: u64 = 1;

/// The summary of one run, which is one line of a history file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The format version of the line, which is [`HISTORY_VERSION`].
    pub history_version: u32,
    /// The result's UUID; no run is in a history twice.
    pub run_id: String,
    /// The run's start time in UTC, in RFC 3339 format, to the second.
    pub started_at: String,
    /// The measured commit.
    pub commit: String,
    /// The version of ackmark.
    pub version: String,
    /// The result's environment fingerprint.
    pub fingerprint: String,
    /// A digest of the machine's facts, as sixteen hex digits. In a history, every run on a machine
    /// has the digest of the first run on it. Runs on different machines form different series.
    pub machine: String,
    /// The machine's display name.
    pub machine_name: String,
    /// The workload's name.
    pub workload: String,
    /// The cells that ran to their end.
    pub cells: Vec<EntryCell>,
    /// The revision of the method that measured the run. Lines of releases up to 27354fc8 lack it;
    /// see [`Entry::revision`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<Revision>,
    /// The facts by which the machine is recognised after a reboot. Lines of earlier releases lack
    /// this field, or some of those that follow.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) machine_facts: Facts,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<Cluster>,
    /// The version of Apache Kafka, if the run started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) kafka_version: Option<String>,
    /// The smallest number of repeats among the cells that have a confidence interval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) repeats: Option<usize>,
    /// The settings from which the cells' digests were computed. They are used to explain a
    /// mismatch, and to tell the user's change from a revision's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) workload_settings: BTreeMap<String, String>,
    /// Tells an upgrade of ackmark from a change by the user; see [`settings::build_digest`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) build_digest: Option<String>,
    /// The CPU steal in percent during each of the entry's cells, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) steal_percents: Vec<Option<f64>>,
    /// The kind of load in each of the entry's cells, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) sent_loads: Vec<SentLoad>,
    /// The tail percentiles that the regression gate judges by their [`median_repeat`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) median_repeats: Vec<MedianRepeat>,
    /// The names of the cells whose values were measured only once, each with the names of the
    /// values that the regression gate judges.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) single_values: BTreeMap<String, Vec<String>>,
    /// Whether the user accepted this run's values as a new baseline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) accepted: bool,
    /// A commit that was already in the run's series and descends from the run's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ancestor_of: Option<String>,
    /// Whether the user changed the workload or the cluster, and nothing showed the run to be as
    /// good as those before the change. Unless it is accepted, such a run starts no baseline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_acceptance: bool,
    /// Descriptions of what else used the machine during the run, such as other work on its disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) disturbances: Vec<String>,
    /// The regression gate's outcome, if the run was judged when it was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) outcome: Option<Outcome>,
    /// The metrics that failed then, each as the index of its cell and its name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) failed_metrics: Vec<(usize, String)>,
}

/// The metrics of one cell (one combination of a workload's settings) in one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EntryCell {
    /// The cell's name, which is unique within the workload.
    pub name: String,
    /// A digest of the cluster settings, load settings and factors, as sixteen hex digits. Cells
    /// with different settings form different series, whatever their names.
    pub settings: String,
    /// The cell's metrics, in the result's order.
    pub figures: Vec<Figure>,
    /// The cell's floor, if the run measured it. Lines of releases up to 27354fc8 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) floor: Option<Floor>,
    /// The marks, separated by commas, by which releases up to 27354fc8 described how the cell was
    /// measured.
    #[serde(default, rename = "method", skip_serializing)]
    pub(super) marks: Option<String>,
}

/// The kind of load that a cell had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SentLoad {
    /// Whether the load ran at maximum throughput until it had written `load.write_bytes_max`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_burst: bool,
}

impl EntryCell {
    pub(super) fn figure(&self, name: &str) -> Option<&Figure> {
        self.figures.iter().find(|figure| figure.name == name)
    }
}

/// The value of one metric of a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    /// The metric's name, such as `acknowledged p99`, `rate` or `reads held when one follower
    /// stops`.
    pub name: String,
    /// The unit of the value: `ns` or `records/s`.
    pub unit: String,
    /// Whether a higher value is better.
    pub bigger_is_better: bool,
    /// The value over the pooled repeats.
    pub value: f64,
    /// The ends of the 95 % confidence interval, from the variation between repeats. It is absent
    /// with fewer than two repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<(f64, f64)>,
}

/// The reason why a result cannot be recorded in a history.
#[derive(Debug, thiserror::Error)]
pub enum EntryError {
    /// The run had an injected slowdown.
    #[error("it was slowed down on purpose (--inject-slowdown), so it cannot be recorded")]
    SlowedDown,
    /// No cell ran to completion.
    #[error("no cell completed, so there is nothing to record")]
    Empty,
    /// A histogram is damaged.
    #[error(transparent)]
    Block(#[from] BlockError),
}

impl Entry {
    /// Builds the history entry of `result`, which was measured at `commit`.
    ///
    /// # Errors
    /// [`EntryError`]
    pub fn new(result: &RunResult, commit: &str) -> Result<Entry, EntryError> {
        if result.workload.load.contains_key(comparable::SLOWDOWN_KEY) {
            return Err(EntryError::SlowedDown);
        }
        let cells = recorded_cells(result).map(|cell| entry_cell(result, cell));
        let cells: Vec<EntryCell> = cells.collect::<Result<_, _>>()?;
        if cells.is_empty() {
            return Err(EntryError::Empty);
        }
        let mut median_repeats = Vec::new();
        for (index, cell) in recorded_cells(result).enumerate() {
            median_repeats.extend(median_repeat::of(result, cell, index)?);
        }
        let mut machine = result.environment.machine_facts();
        let cluster = Some(result.environment.measured_cluster()).filter(Cluster::is_external);
        machine.extend(cluster.map(|cluster| ("cluster".to_owned(), cluster.to_string())));
        let repeats = result.cells.iter().map(|cell| complete_repeats(cell).count());
        Ok(Entry {
            history_version: HISTORY_VERSION,
            run_id: result.run_id.clone(),
            started_at: result.started_at.clone(),
            commit: commit.to_owned(),
            version: result.tool.version.clone(),
            fingerprint: result.environment.fingerprint.to_string(),
            machine: digest(&machine),
            machine_name: machine_name(&result.environment),
            workload: result.workload.name.clone(),
            cells,
            revision: Some(result.revision),
            machine_facts: result.environment.machine_facts(),
            cluster: Some(result.environment.measured_cluster()),
            kafka_version: result.environment.kafka_version.get().cloned(),
            repeats: repeats.filter(|count| *count > 1).min(),
            workload_settings: settings::of(result),
            build_digest: Some(settings::build_digest(result)),
            steal_percents: recorded_cells(result).map(steal::percent).collect(),
            sent_loads: recorded_cells(result)
                .map(|cell| SentLoad { is_burst: result.is_burst(cell) })
                .collect(),
            median_repeats,
            ..Entry::default()
        })
    }

    /// Escapes the control characters in every text of the entry that is printed.
    pub(crate) fn escape_texts(&mut self) {
        let Entry { run_id, started_at, commit, version, machine_name, workload, .. } = self;
        let own = [run_id, started_at, commit, version, machine_name, workload];
        let further = self
            .ancestor_of
            .iter_mut()
            .chain(&mut self.kafka_version)
            .chain(&mut self.disturbances);
        own.into_iter().chain(further).for_each(escape_controls);
        self.cluster
            .iter_mut()
            .flat_map(|cluster| &mut cluster.bootstrap)
            .for_each(escape_controls);
        for table in [&mut self.machine_facts, &mut self.workload_settings] {
            let escaped = |mut pair: (String, String)| {
                [&mut pair.0, &mut pair.1].into_iter().for_each(escape_controls);
                pair
            };
            *table = std::mem::take(table).into_iter().map(escaped).collect();
        }
        for EntryCell { name, figures, .. } in &mut self.cells {
            let of_figures = figures.iter_mut().map(|figure| &mut figure.name);
            of_figures.chain([name]).for_each(escape_controls);
        }
    }
}

/// Returns the cells of `result` that its entry records, which are the complete ones.
fn recorded_cells(result: &RunResult) -> impl Iterator<Item = &Cell> {
    result.cells.iter().filter(|cell| cell.status == Status::Complete)
}

fn entry_cell(result: &RunResult, cell: &Cell) -> Result<EntryCell, BlockError> {
    let mut figures = Vec::new();
    // The latencies of a burst only show how many requests it keeps in flight.
    for endpoint in Endpoint::ALL.into_iter().filter(|_| !result.is_burst(cell)) {
        let blocks = Blocks::new(&per_repeat(cell, endpoint)?);
        for percentile in supported_percentiles(blocks.event_count()) {
            let of = |picks: &[usize]| {
                blocks.quantile(percentile.quantile, picks).map(|value_ns| value_ns as f64)
            };
            let name = format!("{} {}", endpoint.name(), percentile.name);
            figures.extend(figure(name, "ns", false, blocks.len(), &of));
        }
    }
    let rates: Vec<f64> = complete_repeats(cell).map(|repeat| repeat.achieved_per_s).collect();
    let mean = |picks: &[usize]| {
        let sum: f64 = picks.iter().map(|block| rates[*block]).sum();
        (!picks.is_empty()).then(|| sum / picks.len() as f64)
    };
    figures.extend(figure("rate".to_owned(), "records/s", true, rates.len(), &mean));
    for outage in outages::per_repeat(cell) {
        let of = |picks: &[usize]| outage.median_ns(picks);
        figures.extend(figure(outage.name.clone(), "ns", false, outage.blocks_ns.len(), &of));
    }
    Ok(EntryCell {
        name: cell.name.clone(),
        settings: settings_digest(result, cell),
        figures,
        floor: Floor::of(cell),
        marks: None,
    })
}

fn figure(
    name: String,
    unit: &str,
    bigger_is_better: bool,
    blocks: usize,
    of: bootstrap::Figure<'_>,
) -> Option<Figure> {
    let value = of(&(0..blocks).collect::<Vec<_>>())?;
    let estimate = bootstrap::single(blocks, of, SEED);
    let ends = |(low, high): (f64, f64)| (rounded(low.exp()), rounded(high.exp()));
    let interval = estimate.map(|estimate| ends(estimate.interval()));
    let interval = interval.filter(|(_, high)| high.is_finite());
    let (unit, value) = (unit.to_owned(), rounded(value));
    Some(Figure { name, unit, bigger_is_better, value, interval })
}

/// Rounds to three decimals, since further digits are noise.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

fn settings_digest(result: &RunResult, cell: &Cell) -> String {
    let mut settings = comparable::cell_settings(result, cell);
    let identity = comparable::identity(cell);
    let mut factors = serde_json::to_value(&identity).unwrap_or(Value::Null);
    let omitted =
        added_settings::at_default(&result.series_part(result.workload_of(cell)), &identity);
    settings.retain(|key, _| !omitted.contains(key));
    if let Value::Object(factors) = &mut factors {
        factors.retain(|key, _| !omitted.contains(&format!("factors.{key}")));
    }
    settings.insert("factors".to_owned(), factors.to_string());
    for (factor, value) in cell.other_settings() {
        settings.insert(format!("observed.{factor}"), value.to_owned());
    }
    // In older entries each latency sample was a batch, not a record. They lack this key, so their
    // digest differs and they form a separate series.
    if cell.samples == Samples::Records {
        settings.insert("samples".to_owned(), "records".to_owned());
    }
    digest(&settings)
}

/// Describes the machine, as in `AMD EPYC, 2 CPUs, Linux 6.18, ext4 on vda`.
fn machine_name(environment: &RecordedEnvironment) -> String {
    format!(
        "{}, {} CPUs, Linux {}, {} on {}",
        environment.cpu.model,
        environment.cpu.online_count,
        environment.kernel.release,
        environment.filesystem.kind,
        environment.device.name
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::folder;

    #[test]
    fn the_copies_of_shards_and_connections_in_earlier_results_change_no_series() {
        let text = "name = 'n'\n[cluster]\nshards = 2\n[matrix]\nconnections = [1, 4]\n";
        let workload = crate::config::workload::Workload::from_text("n".as_ref(), text).unwrap();
        let mut new = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        new.workload = crate::analysis::results::described::workload(&workload);
        let mut earlier = new.clone();
        assert_eq!(earlier.workload.cluster.insert("shards".to_owned(), 2.into()), None);
        assert_eq!(earlier.workload.load.insert("connections".to_owned(), Value::Null), None);

        let line = |result| serde_json::json!(Entry::new(result, "").unwrap());
        assert_eq!(line(&earlier), line(&new));
        assert_eq!(comparable::obstacles(&earlier, &new), comparable::obstacles(&new, &new));
    }

    #[test]
    fn a_removed_key_separates_the_series_of_an_earlier_result_only_if_the_user_set_it() {
        let new = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let digest = |result: &RunResult| settings_digest(result, &result.cells[0]);
        for (bytes, continues) in [(256 << 20, true), (4 << 20, false)] {
            let mut earlier = new.clone();
            earlier.workload.cluster.insert("journal_bytes".to_owned(), bytes.into());
            earlier.workload.cluster.insert("journal_directory".to_owned(), "".into());
            assert_eq!(digest(&earlier) == digest(&new), continues);
            assert_eq!(comparable::obstacles(&earlier, &new), comparable::obstacles(&new, &new));
        }
    }

    #[test]
    fn a_layout_starts_a_series_if_the_user_chose_it_and_not_if_the_preset_did() {
        let segments = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
        let digest = |result: &RunResult| settings_digest(result, &result.cells[0]);
        for is_of_preset in [true, false] {
            let mut journal = segments.clone();
            "journal".clone_into(&mut journal.cells[0].factors.log_layout);
            journal.cells[0].factors.preset_chose_layout = is_of_preset;
            assert_eq!(digest(&journal) == digest(&segments), is_of_preset);
        }
    }
}
