//! One line of a history file: an [`Entry`] and where it was measured.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::analysis::compare::blocks::complete_repeats;
use crate::analysis::compare::row::Metric;
use crate::analysis::compare::upgrade::{Excuse, Load};
use crate::analysis::compare::{adapted, steal, upgrade};
use crate::analysis::results::capacity::CapacityFigure;
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::sent_load::SentLoad;
use crate::analysis::results::single_values::{SingleValue, SingleValues, Unit};
use crate::runtime::measure::environment::Cluster;
use crate::runtime::measure::machine::Facts;

use super::entry::{Entry, EntryCell, EntryError, Figure, recorded_cells};
use super::machines::digest;
use super::{settings, text};

const CAPACITY_WORKLOAD: &str = "capacity";
const ISR_COST_WORKLOAD: &str = "isr-cost";
/// The setting that lists the workload keys that the user set for `isr-cost`.
const USER_SETTINGS: &str = "--set";
/// The value of [`USER_SETTINGS`] if the user set no key.
const NO_USER_SETTINGS: &str = "empty";

/// One line of a history file. Lines of earlier releases lack some or all of the fields after
/// `entry`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    #[serde(flatten)]
    pub(crate) entry: Entry,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) machine_facts: Facts,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<Cluster>,
    /// The smallest number of repeats among the cells that have a confidence interval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) repeats: Option<usize>,
    /// The settings from which the cells' digests were computed. They are used to explain a
    /// mismatch, and to match runs across an upgrade.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) workload_settings: BTreeMap<String, String>,
    /// Tells an upgrade of ackmark from a change by the user; see [`settings::build_digest`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) build_digest: Option<String>,
    /// The CPU steal in percent during each of the entry's cells, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) steal_percents: Vec<Option<f64>>,
    /// The load generator's threads, linger and partitions in each of the entry's cells
    /// (combinations of settings), in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) sent_loads: Vec<SentLoad>,
    /// The settings that an earlier release may have derived differently; see
    /// [`upgrade::reread_settings`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) reread_settings: Option<Vec<String>>,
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
}

impl From<Entry> for Run {
    fn from(entry: Entry) -> Run {
        Run {
            entry,
            machine_facts: Facts::new(),
            cluster: None,
            repeats: None,
            workload_settings: BTreeMap::new(),
            build_digest: None,
            steal_percents: Vec::new(),
            sent_loads: Vec::new(),
            reread_settings: None,
            single_values: BTreeMap::new(),
            accepted: false,
            ancestor_of: None,
        }
    }
}

impl Run {
    pub(crate) fn new(result: &RunResult, commit: &str) -> Result<Run, EntryError> {
        let repeats = result.cells.iter().map(|cell| complete_repeats(cell).count());
        Ok(Run {
            machine_facts: result.environment.machine_facts(),
            cluster: Some(result.environment.measured_cluster()),
            repeats: repeats.filter(|count| *count > 1).min(),
            workload_settings: settings::of(result),
            build_digest: Some(settings::build_digest(result)),
            reread_settings: upgrade::reread_settings(result),
            steal_percents: recorded_cells(result).map(steal::percent).collect(),
            sent_loads: recorded_cells(result).map(|cell| SentLoad::of(result, cell)).collect(),
            ..Entry::new(result, commit)?.into()
        })
    }

    /// Merges the runs of several workloads into one run of `workload`, and prefixes each cell's
    /// name with its original workload. Returns `None` if `runs` is empty.
    pub(crate) fn joined(workload: &str, runs: Vec<Run>) -> Option<Run> {
        let mut joined = runs.first()?.clone();
        joined.repeats = runs.iter().filter_map(|run| run.repeats).min();
        joined.steal_percents = runs.iter().flat_map(|run| run.steal_percents.clone()).collect();
        joined.sent_loads = runs.iter().flat_map(|run| run.sent_loads.clone()).collect();
        workload.clone_into(&mut joined.entry.workload);
        joined.entry.cells.clear();
        for Run { entry, workload_settings, reread_settings, .. } in runs {
            if reread_settings.as_ref().map(Vec::len)
                > joined.reread_settings.as_ref().map(Vec::len)
            {
                joined.reread_settings = reread_settings;
            }
            joined.workload_settings.retain(|key, value| workload_settings.get(key) == Some(value));
            for mut cell in entry.cells {
                cell.name = format!("{}: {}", entry.workload, cell.name);
                joined.entry.cells.push(cell);
            }
        }
        Some(joined)
    }

    /// Replaces the cells of a capacity search's stored run with one cell that holds the capacity.
    /// The stored run's own metrics are not comparable, because its load differs from search to
    /// search.
    pub(crate) fn with_capacity(mut self, capacity: &CapacityFigure) -> Run {
        let figure = Figure {
            name: Metric::Rate.name(),
            unit: "records/s".to_owned(),
            bigger_is_better: true,
            value: capacity.holds_per_s.round(),
            interval: capacity
                .fails_per_s
                .map(|fails| (capacity.holds_per_s.round(), fails.round())),
        };
        let (name, settings) = (capacity.name.clone(), digest(&capacity.settings));
        let method = self.entry.cells.first().and_then(|cell| cell.method.as_ref()?.of_search());
        self.entry.cells = vec![EntryCell { name, settings, figures: vec![figure], method }];
        self.steal_percents.clear();
        self.sent_loads.truncate(1);
        CAPACITY_WORKLOAD.clone_into(&mut self.entry.workload);
        Run { workload_settings: settings::publishable(capacity.settings.clone()), ..self }
    }

    /// Returns whether the same build of ackmark measured this run and `other`.
    pub(super) fn has_build_of(&self, other: &Run) -> bool {
        self.entry.version == other.entry.version && self.build_digest == other.build_digest
    }

    /// Removes the cells and their settings, and keeps what identifies the run and its machine.
    pub(crate) fn remove_cells(&mut self) {
        self.entry.cells.clear();
        self.workload_settings.clear();
        self.steal_percents.clear();
        self.sent_loads.clear();
    }

    /// Records the workload keys that the user set for `isr-cost`, which tells them from the
    /// settings that the command adapted.
    pub(crate) fn add_user_settings(&mut self, chosen: &BTreeMap<String, String>) {
        let chosen = settings::publishable(chosen.clone());
        let pairs: Vec<_> = chosen.iter().map(|(key, value)| format!("{key} {value}")).collect();
        let listed = if pairs.is_empty() { NO_USER_SETTINGS.to_owned() } else { pairs.join(", ") };
        self.workload_settings.insert(USER_SETTINGS.to_owned(), listed);
    }

    /// Adds `measured` as a further cell.
    pub(crate) fn add_single_values(&mut self, measured: &SingleValues) {
        let figure = |value: &SingleValue| {
            let is_rate = value.unit == Unit::RecordsPerSecond;
            Figure {
                name: value.name.clone(),
                unit: if is_rate { "records/s" } else { "ns" }.to_owned(),
                bigger_is_better: is_rate,
                value: value.value.round(),
                interval: None,
            }
        };
        let SingleValues { name, settings, values } = measured;
        let values = values.iter().filter(|value| value.value.is_finite());
        let judged = values.clone().filter(|value| value.is_judged);
        self.single_values.insert(name.clone(), judged.map(|value| value.name.clone()).collect());
        self.entry.cells.push(EntryCell {
            name: name.clone(),
            settings: digest(settings),
            figures: values.map(figure).collect(),
            method: None,
        });
        let own = settings::publishable(settings.clone()).into_iter();
        self.workload_settings.extend(own.map(|(key, value)| (format!("{name}: {key}"), value)));
    }

    /// Returns whether this run and `earlier` are runs of `isr-cost` whose cell `name` differs at
    /// most in the settings that the command adapts to slow syncs.
    pub(super) fn adapts(&self, earlier: &Run, name: &str) -> bool {
        let is_irrelevant = |key: &str| {
            adapted::SETTINGS.contains(&key)
                || self.single_values.keys().any(|cell| key.starts_with(cell.as_str()))
        };
        if self.entry.workload != ISR_COST_WORKLOAD || self.single_values.contains_key(name) {
            return false;
        }
        let changed = settings::changed(earlier, self);
        let [then, now] = [earlier, self].map(|run| run.workload_settings.get(USER_SETTINGS));
        // The lines of earlier releases list neither the user's keys nor those of the matrix, such
        // as `commit_delay`, so they need other evidence that the user changed nothing. That is a
        // cell with the same settings, or a visible adaptation in a run that sets no key.
        let is_unchanged = |cell: &EntryCell| {
            earlier.cell(&cell.name).is_some_and(|before| before.settings == cell.settings)
        };
        let has_evidence = (then.is_some() && now.is_some())
            || self.entry.cells.iter().any(is_unchanged)
            || (!changed.is_empty() && now.is_some_and(|keys| keys == NO_USER_SETTINGS));
        has_evidence && changed.iter().all(|(key, ..)| is_irrelevant(key))
    }

    /// Returns whether the run measured an older commit than an earlier run of its series, and was
    /// not accepted as a rollback. Such a run stays out of baselines and steps.
    pub(super) fn is_rerun(&self) -> bool {
        self.ancestor_of.is_some() && !self.accepted
    }

    /// Tells the user that the run is a rerun of an older commit, if it is one.
    pub(crate) fn rerun_note(&self) -> Option<String> {
        let later = self.ancestor_of.as_ref().filter(|_| self.is_rerun())?;
        Some(format!(
            "{} is an ancestor of {}, which the history already has, so this run stays out of \
             baselines and steps; if it is a rollback, accept it with `gate --accept`",
            text::commit(&self.entry.commit),
            text::commit(later)
        ))
    }

    pub(super) fn cell(&self, name: &str) -> Option<&EntryCell> {
        self.entry.cells.iter().find(|cell| cell.name == name)
    }

    /// Returns whether `earlier` is the same job, run by a release that derived different settings
    /// from the same input files.
    pub(super) fn continues(&self, earlier: &Run) -> bool {
        let methods = [earlier, self].map(|run| run.entry.cells.first()?.method.clone());
        let is_reread =
            earlier.reread_settings.is_none() || upgrade::reads_application_anew(methods);
        let reread = self.reread_settings.as_deref().filter(|_| is_reread);
        upgrade::agree_beside(
            reread.unwrap_or_default(),
            &earlier.workload_settings,
            &self.workload_settings,
        )
    }

    /// Returns the slowdown of `figure` of `cell` that the regression gate tolerates, if an upgrade
    /// of ackmark has changed the load since `before`, a cell of `earlier`, in a way that can move
    /// that metric.
    pub(super) fn excuse(
        &self,
        cell: &EntryCell,
        figure: &Figure,
        (earlier, before): (&Run, &EntryCell),
    ) -> Option<Excuse> {
        let is_reread = before.settings != cell.settings && self.continues(earlier);
        let mut loads = [earlier.load(before), self.load(cell)];
        // A run that did not record its threads, linger and partitions comes from a release that
        // detected a changed load from the `method` descriptions alone. Those values are cleared
        // for both runs, so that the decision is made the same way here.
        if !self.records_sent_load() {
            loads = loads.map(|load| Load { sent: SentLoad::default(), ..load });
        }
        let is_fixed_rate = figure.bigger_is_better && self.entry.workload != CAPACITY_WORKLOAD;
        Excuse::between(loads[0], loads[1], is_reread)
            .filter(|excuse| excuse.moves_rate || !is_fixed_rate)
    }

    /// Returns whether this history line records the load that was sent. Releases up to 2afb42f6
    /// did not record it, and their regression gate tolerated any slowdown after an upgrade had
    /// changed the load.
    pub(super) fn records_sent_load(&self) -> bool {
        !self.sent_loads.is_empty()
    }

    fn load<'a>(&self, cell: &'a EntryCell) -> Load<'a> {
        let setting = |key: &str| self.workload_settings.get(key).map(String::as_str);
        let mut recorded = self.entry.cells.iter().zip(&self.sent_loads);
        let sent = match recorded.find(|(own, _)| own.name == cell.name) {
            Some((_, sent)) => *sent,
            None => SentLoad::parse(setting("load.threads"), setting("load.linger")),
        };
        Load {
            method: cell.method.as_ref(),
            sent,
            knows_linger_scope: setting("load.linger_scope").is_some(),
        }
    }

    pub(super) fn steal_percent(&self, cell: &str) -> Option<f64> {
        *self.steal_percents.get(self.entry.cells.iter().position(|own| own.name == cell)?)?
    }

    /// Describes the machine and, if the cluster is external, the cluster.
    pub(super) fn place(&self) -> String {
        match self.cluster.as_ref().filter(|cluster| cluster.is_external()) {
            Some(cluster) => format!("{}, driving {cluster}", self.entry.machine_name),
            None => self.entry.machine_name.clone(),
        }
    }
}

/// Returns whether two runs measured the same cluster. An unknown cluster matches any.
pub(super) fn is_same_cluster(one: Option<&Cluster>, other: Option<&Cluster>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one.is_same(other))
}
