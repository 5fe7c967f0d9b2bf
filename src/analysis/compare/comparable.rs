//! Decides whether two results are comparable, and lists the obstacles if not.
//!
//! The environment is compared by the facts of its fingerprint, except ackmark's version, since
//! comparing versions is the purpose (spec/measurement.md M38).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use serde_json::Value;

use crate::analysis::results::added_settings;
use crate::analysis::results::schema::{Cell, Factors, RunResult, Samples, Workload};
pub(crate) use crate::runtime::measure::machine::differences;

/// The load settings that may differ between comparable results, because they do not change what is
/// measured.
const IGNORED_LOAD_KEYS: [&str; 2] = ["repeats", "seed"];

/// The setting that marks a run as slowed down on purpose.
pub const SLOWDOWN_KEY: &str = "injected_slowdown";

/// The key of the load generator's I/O engine. `settings` lists it only if it is not `uring`, so
/// that series from before the key existed continue.
const DRIVER_ENGINE: &str = "driver.engine";
/// The key of the topic. `settings` lists it only if the user named a topic or gave topic settings.
const TOPIC: &str = "topic";

/// A kind of obstacle to a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The machine, device, file system, kernel or external cluster differs.
    Environment,
    /// The results use versions of the schema that count latency samples differently: per batch in
    /// one, and per record in the other.
    Schema,
    /// The cluster or load settings differ, or the results have no cell in common.
    Workload,
    /// A result comes from a debug build, whose measurements are not valid.
    DebugBuild,
    /// A run that was slowed down on purpose.
    Slowdown,
}

impl Kind {
    /// Every kind of obstacle.
    pub const ALL: [Kind; 5] =
        [Kind::Environment, Kind::Schema, Kind::Workload, Kind::DebugBuild, Kind::Slowdown];

    /// Returns the name that the command line uses for this kind.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Environment => "environment",
            Kind::Schema => "schema",
            Kind::Workload => "workload",
            Kind::DebugBuild => "debug-build",
            Kind::Slowdown => "slowdown",
        }
    }
}

/// A reason why two results are not comparable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Obstacle {
    /// The kind of obstacle.
    pub kind: Kind,
    /// A description of the obstacle, usually a key and its value on each side.
    pub what: String,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.name(), self.what)
    }
}

/// Returns every obstacle to comparing `new` with `base`.
pub fn obstacles(base: &RunResult, new: &RunResult) -> Vec<Obstacle> {
    let mut found = Vec::new();
    let mut add = |kind, what| found.push(Obstacle { kind, what });
    let machines = [base, new].map(|result| result.environment.machine_facts());
    for (key, base, new) in differences(&machines[0], &machines[1]) {
        add(Kind::Environment, format!("{key} is {base} in BASE and {new} in NEW"));
    }
    let clusters = [base, new].map(|result| result.environment.measured_cluster());
    if !clusters[0].is_same(&clusters[1]) {
        let [base, new] = clusters;
        add(Kind::Environment, format!("the cluster is {base} in BASE and {new} in NEW"));
    }
    let directories = [base, new].map(|result| result.environment.data_directories.items());
    let further = directories[0].iter().zip(directories[1]).zip(1..).skip(1);
    for ((base, new), number) in further {
        for (key, base, new) in differences(&base.machine_facts(), &new.machine_facts()) {
            let what =
                format!("{key} of data directory {number} is {base} in BASE and {new} in NEW");
            add(Kind::Environment, what);
        }
    }
    for (side, cells) in [("BASE", by_batch(base, new)), ("NEW", by_batch(new, base))] {
        if cells > 0 {
            let other = if side == "BASE" { "NEW" } else { "BASE" };
            add(
                Kind::Schema,
                format!(
                    "in {cells} cells a sample is a batch in {side} and a record in {other}: \
                     {side} was written by version 1 of the schema"
                ),
            );
        }
    }
    let mut differences = differing_settings(base, new);
    differences
        .retain(|(key, before, after)| !base.revision.explains(new.revision, key, before, after));
    for (key, base, new) in differences {
        add(Kind::Workload, format!("{key} is {base} in BASE and {new} in NEW"));
    }
    for cell in new.cells.iter().filter(|cell| !cell.observed.is_empty()) {
        let twin =
            base.cells.iter().find(|twin| are_twins(twin, cell) && !twin.observed.is_empty());
        if twin.is_some_and(|twin| twin.other_settings() != cell.other_settings()) {
            add(
                Kind::Workload,
                format!("{}: the brokers reported different settings in BASE and NEW", cell.name),
            );
        }
    }
    let known = |cell: &Cell| base.cells.iter().any(|other| are_twins(other, cell));
    if !new.cells.iter().any(known) {
        add(Kind::Workload, "BASE and NEW have no cell in common".to_owned());
        for (key, base) in &base.workload.matrix {
            if let Some(new) = new.workload.matrix.get(key).filter(|new| *new != base) {
                add(Kind::Workload, format!("matrix.{key} is {base} in BASE and {new} in NEW"));
            }
        }
    }
    for (side, result) in [("BASE", base), ("NEW", new)] {
        if result.tool.build != "release" {
            add(Kind::DebugBuild, format!("{side} was measured by a {} build", result.tool.build));
        }
        if let Some(share) = result.workload.load.get(SLOWDOWN_KEY) {
            add(Kind::Slowdown, format!("{side} was slowed down on purpose: {}", shown(share)));
        }
    }
    found
}

/// Returns a note if another revision of the method measured `new` than `base`. `compare` shows such
/// results side by side, but the regression gate does not judge them.
pub(crate) fn change_of_method(base: &RunResult, new: &RunResult) -> Option<Obstacle> {
    base.revision.change_to(new.revision).map(|what| Obstacle { kind: Kind::Workload, what })
}

/// Returns the key, the base value and the new value of each setting that differs between matching
/// cells. If no cells match, the workloads' settings are compared instead.
fn differing_settings(base: &RunResult, new: &RunResult) -> BTreeSet<(String, String, String)> {
    let implied = implied_settings();
    let complete = |settings: BTreeMap<String, String>| {
        implied.clone().into_iter().chain(settings).collect::<BTreeMap<_, _>>()
    };
    let of_cell = |result: &RunResult, cell: &Cell| complete(cell_settings(result, cell));
    let mut found: Vec<_> = new
        .cells
        .iter()
        .filter_map(|cell| {
            let twin = base.cells.iter().find(|twin| are_twins(twin, cell))?;
            Some(differing(&of_cell(base, twin), &of_cell(new, cell)))
        })
        .collect();
    if found.is_empty() {
        found.push(differing(&complete(settings(base)), &complete(settings(new))));
    }
    found.into_iter().flatten().collect()
}

/// Returns the values that a result ran with if [`settings`] does not list their keys.
pub(crate) fn implied_settings() -> BTreeMap<String, String> {
    let added = added_settings::implied().into_iter().map(|(key, value)| (key, shown(&value)));
    let unlisted = [(DRIVER_ENGINE, "uring"), (TOPIC, "the default")];
    added.chain(unlisted.map(|(key, value)| (key.to_owned(), value.to_owned()))).collect()
}

/// Returns the factors that identify `cell` across runs. A rate that was given as a percentage of
/// the saturation rate is identified by that percentage, because the rate differs from run to run.
pub(crate) fn identity(cell: &Cell) -> Factors {
    let rate_per_s = cell.factors.rate_per_s.filter(|_| cell.factors.rate_percent.is_none());
    Factors { rate_per_s, ..cell.factors.with_configured_layout() }
}

/// Returns whether two cells of different runs measure the same thing, which makes them *twins*.
pub(crate) fn are_twins(one: &Cell, other: &Cell) -> bool {
    identity(one) == identity(other)
}

/// Counts the cells (combinations of settings) that have one latency sample per batch in `result`,
/// but one per record in `other`.
fn by_batch(result: &RunResult, other: &RunResult) -> usize {
    let counts = |cell: &Cell, samples| cell.samples == samples;
    let differs = |cell: &&Cell| {
        counts(cell, Samples::Batches)
            && other
                .cells
                .iter()
                .any(|twin| are_twins(twin, cell) && counts(twin, Samples::Records))
    };
    result.cells.iter().filter(differs).count()
}

/// Returns, by key, the cluster, load and flush settings that must be equal in comparable results.
pub fn settings(result: &RunResult) -> BTreeMap<String, String> {
    part_settings(result, &result.workload)
}

/// Returns the [`settings`] with which `cell` ran.
pub(crate) fn cell_settings(result: &RunResult, cell: &Cell) -> BTreeMap<String, String> {
    let mut settings = part_settings(result, result.workload_of(cell));
    settings.extend(cell.own_load());
    settings
}

/// Returns the [`settings`] of `workload`, which is a part of `result`.
pub(crate) fn part_settings(result: &RunResult, workload: &Workload) -> BTreeMap<String, String> {
    let tables =
        [("cluster", &workload.cluster), ("load", &workload.load), ("flush", &workload.flush)];
    let entries = tables.into_iter().flat_map(|(table, entries)| {
        entries.iter().map(move |(key, value)| (table, key.as_str(), value))
    });
    entries
        .filter(|(table, key, _)| *table != "load" || !IGNORED_LOAD_KEYS.contains(key))
        // A `cluster` or `load` key that is also in the workload's `matrix` is a copy that earlier
        // releases wrote. It is skipped, because the matrix values are compared when the cells are
        // matched.
        .filter(|(_, key, _)| !workload.matrix.contains_key(*key))
        .filter(|(_, key, _)| result.series_setting(key) != Some(&Value::Null))
        .map(|(table, key, value)| {
            (format!("{table}.{key}"), shown(result.series_setting(key).unwrap_or(value)))
        })
        .chain(result.has_epoll_driver().then(|| (DRIVER_ENGINE.to_owned(), "epoll".to_owned())))
        .chain(result.topic().map(|topic| (TOPIC.to_owned(), topic.to_owned())))
        .collect()
}

/// Returns each key whose values differ, with both values. A key that only one side has is ignored:
/// another release may have added it, with a default that changes nothing.
pub(crate) fn differing(
    base: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Vec<(String, String, String)> {
    let differs = |(key, base): (&String, &String)| {
        let new = new.get(key).filter(|new| *new != base)?;
        Some((key.clone(), base.clone(), new.clone()))
    };
    base.iter().filter_map(differs).collect()
}

pub(crate) fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
