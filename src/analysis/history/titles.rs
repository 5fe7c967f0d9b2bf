//! Gives each series a title: its cell's name, plus the settings and the machine that distinguish
//! it from the other series.

use std::collections::{BTreeMap, BTreeSet};

use crate::runtime::measure::machine::differences;

use super::names::without_rate;
use super::series::Series;

/// The durability modes as they appear in the names of cells, in the order of their colours.
pub(super) const MODES: [&str; 6] =
    ["page-cache", "fsync", "direct-dsync", "direct-fsync", "direct", "page-cache-flush"];

/// When two series would get the same title, the settings that only one of them has are added to
/// it, up to this many. More such settings are assumed to have been added by a release, not by the
/// user.
const ONE_SIDED_KEYS_MAX: usize = 3;

/// The name of a series, without its metric.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Title {
    /// The complete title, such as `acks=all fsync (load.linger=5ms, machine 2)`.
    pub(super) whole: String,
    /// The title without the durability mode. Series that agree in it can share a chart.
    pub(super) without_mode: String,
    /// The durability mode's index in [`MODES`], if the cell's name has one.
    pub(super) mode: Option<usize>,
}

/// Returns the title of each series.
pub(super) fn of(trends: &[Series]) -> Vec<Title> {
    let keys = differing_keys(trends);
    let machines = first_of_each_machine(trends);
    let settings: Vec<Vec<String>> =
        trends.iter().map(|trend| named_settings(trend, &keys)).collect();
    let title = |(trend, named): (&Series, &Vec<String>)| {
        let mut remarks = named.clone();
        let mut others = trends.iter().zip(&settings);
        if others.any(|(other, also_named)| are_namesakes(trend, other) && also_named == named) {
            remarks.push(format!("settings of {}", first_start(trend, trends)));
        }
        if machines.len() > 1 {
            let earlier = machines.iter().take_while(|first| first.machine != trend.machine);
            remarks.push(format!("machine {}", earlier.count() + 1));
        }
        Title::new(&trend.cell, &remarks)
    };
    trends.iter().zip(&settings).map(title).collect()
}

/// Describes the machines in the order of their numbers. Machines with the same name are followed
/// by the facts in which they differ.
pub(super) fn machines(trends: &[Series]) -> Vec<String> {
    let machines = first_of_each_machine(trends);
    let describe = |machine: &&Series| {
        let name = &machine.machine_name;
        let mut facts = BTreeSet::new();
        for other in machines.iter().filter(|other| other.machine_name == *name) {
            for (key, value, _) in differences(&machine.machine_facts, &other.machine_facts) {
                facts.insert(format!("{key}={value}"));
            }
        }
        with_remarks(name, &facts.into_iter().collect::<Vec<_>>())
    };
    machines.iter().map(describe).collect()
}

impl Title {
    fn new(cell: &str, remarks: &[String]) -> Title {
        let mode = MODES.iter().position(|mode| cell.split(' ').any(|word| word == *mode));
        let other_words: Vec<&str> =
            cell.split(' ').filter(|word| mode.is_none_or(|mode| *word != MODES[mode])).collect();
        Title {
            whole: with_remarks(cell, remarks),
            without_mode: with_remarks(&other_words.join(" "), remarks),
            mode,
        }
    }
}

fn with_remarks(name: &str, remarks: &[String]) -> String {
    if remarks.is_empty() { name.to_owned() } else { format!("{name} ({})", remarks.join(", ")) }
}

fn first_of_each_machine(trends: &[Series]) -> Vec<&Series> {
    let mut seen = BTreeSet::new();
    trends.iter().filter(|trend| seen.insert(trend.machine.as_str())).collect()
}

/// Returns whether two series have the same machine and cell name, but different settings.
fn are_namesakes(one: &Series, other: &Series) -> bool {
    one.machine == other.machine && one.cell == other.cell && one.settings != other.settings
}

/// Returns the start time of the first run of the cell (combination of a workload's settings) that
/// `own` belongs to.
fn first_start<'a>(own: &Series, trends: &'a [Series]) -> &'a str {
    let of_cell = trends.iter().filter(|other| {
        other.machine == own.machine && other.cell == own.cell && other.settings == own.settings
    });
    let starts = of_cell.filter_map(|series| Some(series.points.first()?.started_at.as_str()));
    starts.min().unwrap_or_default()
}

/// Returns the keys of the settings in which the series differ. A key maps to `true` if a title
/// must also mention its absence, because nothing else distinguishes two series of the same name.
fn differing_keys(trends: &[Series]) -> BTreeMap<&str, bool> {
    let mut first_values = BTreeMap::new();
    let mut keys = BTreeMap::new();
    for trend in trends {
        for key in trend.workload_settings.keys().map(String::as_str) {
            let Some(value) = value(trend, key) else { continue };
            if *first_values.entry(key).or_insert(value) != value {
                keys.insert(key, false);
            }
        }
    }
    let named: Vec<Vec<String>> = trends.iter().map(|trend| named_settings(trend, &keys)).collect();
    for (trend, settings) in trends.iter().zip(&named) {
        for (other, other_settings) in trends.iter().zip(&named) {
            let is_same_metric = trend.figure == other.figure;
            if !is_same_metric || !are_namesakes(trend, other) || settings != other_settings {
                continue;
            }
            let own = trend
                .workload_settings
                .keys()
                .filter(|key| !other.workload_settings.contains_key(*key));
            if !other.workload_settings.is_empty() && own.clone().count() <= ONE_SIDED_KEYS_MAX {
                keys.extend(own.map(|key| (key.as_str(), true)));
            }
        }
    }
    keys
}

fn named_settings(trend: &Series, keys: &BTreeMap<&str, bool>) -> Vec<String> {
    let name = |(key, is_absence_named): (&&str, &bool)| {
        let shown = key.strip_prefix("matrix.").unwrap_or(key);
        match value(trend, key) {
            Some("") => Some(format!("{shown}=\"\"")),
            Some(value) => Some(format!("{shown}={value}")),
            None => (*is_absence_named
                && !trend.workload_settings.is_empty()
                && !trend.workload_settings.contains_key(*key))
            .then(|| format!("no {shown}")),
        }
    };
    keys.iter().filter_map(name).collect()
}

/// Returns the value of the setting `key` for the title of `trend`, or `None` if the series lacks
/// it or its cell's name, with which the title begins, already shows it.
fn value<'a>(trend: &'a Series, key: &str) -> Option<&'a str> {
    let (cell, value) = (&trend.cell, trend.workload_settings.get(key)?);
    let factor = key.strip_prefix("matrix.");
    match factor.unwrap_or(key) {
        "acks" | "durability" => None,
        "rate_per_s" | "rate_percent" if without_rate(cell) != cell => None,
        // A `matrix.` setting is stored as a list. Only a list of one value is shown, because a
        // setting with several values is already part of each cell's name.
        _ if factor.is_some() => Some(value.trim_matches(['[', ']', '"']))
            .filter(|only| !only.is_empty() && !only.contains(',')),
        _ => Some(value),
    }
}
