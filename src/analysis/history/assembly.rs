//! Assembles the entry of a command that stores several results, or values besides its results: a
//! survey, a capacity search or `isr-cost`.

use std::collections::BTreeMap;

use crate::analysis::compare::row::Metric;
use crate::analysis::results::capacity::CapacityFigure;
use crate::analysis::results::single_values::{SingleValue, SingleValues, Unit};

use super::entry::{Entry, EntryCell, Figure};
use super::machines::digest;
use super::settings;

const CAPACITY_WORKLOAD: &str = "capacity";
pub(super) const ISR_COST_WORKLOAD: &str = "isr-cost";
/// The setting that lists the workload keys that the user set for `isr-cost`.
pub(super) const USER_SETTINGS: &str = "--set";
/// The value of [`USER_SETTINGS`] if the user set no key.
pub(super) const NO_USER_SETTINGS: &str = "empty";

impl Entry {
    /// Merges the runs of several workloads into one run of `workload`, and prefixes each cell's
    /// name with its original workload. Returns `None` if `runs` is empty.
    pub(crate) fn joined(workload: &str, runs: Vec<Entry>) -> Option<Entry> {
        let mut joined = runs.first()?.clone();
        joined.kafka_version = runs.iter().find_map(|run| run.kafka_version.clone());
        joined.repeats = runs.iter().filter_map(|run| run.repeats).min();
        joined.steal_percents = runs.iter().flat_map(|run| run.steal_percents.clone()).collect();
        joined.sent_loads = runs.iter().flat_map(|run| run.sent_loads.clone()).collect();
        workload.clone_into(&mut joined.workload);
        joined.cells.clear();
        for Entry { workload: own_workload, cells, workload_settings, .. } in runs {
            joined.workload_settings.retain(|key, value| workload_settings.get(key) == Some(value));
            for mut cell in cells {
                cell.name = format!("{own_workload}: {}", cell.name);
                joined.cells.push(cell);
            }
        }
        Some(joined)
    }

    /// Replaces the cells of a capacity search's stored run with one cell that holds the capacity.
    /// The stored run's own metrics are not comparable, because its load differs from search to
    /// search.
    pub(crate) fn with_capacity(mut self, capacity: &CapacityFigure) -> Entry {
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
        self.cells =
            vec![EntryCell { name, settings, figures: vec![figure], floor: None, marks: None }];
        self.steal_percents.clear();
        self.sent_loads.truncate(1);
        CAPACITY_WORKLOAD.clone_into(&mut self.workload);
        Entry { workload_settings: settings::publishable(capacity.settings.clone()), ..self }
    }

    /// Removes the cells and their settings, and keeps what identifies the run and its machine.
    pub(crate) fn remove_cells(&mut self) {
        self.cells.clear();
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
        let SingleValues { name, settings, values, .. } = measured;
        let values = values.iter().filter(|value| value.value.is_finite());
        let judged = values.clone().filter(|value| value.is_judged);
        self.single_values.insert(name.clone(), judged.map(|value| value.name.clone()).collect());
        self.cells.push(EntryCell {
            name: name.clone(),
            settings: digest(settings),
            figures: values.map(figure).collect(),
            floor: None,
            marks: None,
        });
        let own = settings::publishable(settings.clone()).into_iter();
        self.workload_settings.extend(own.map(|(key, value)| (format!("{name}: {key}"), value)));
    }
}
