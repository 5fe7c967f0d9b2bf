//! The workload's settings as a history stores them, and their changes from run to run.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::analysis::compare::comparable;
use crate::analysis::results::added_settings;
use crate::analysis::results::schema::{RunResult, Workload};

use super::entry::Entry;
use super::machines::digest;

/// The value that is shown for a setting that a run lacks.
const NOT_SET: &str = "not set";

/// The values of the settings that a line may lack.
static IMPLIED: LazyLock<BTreeMap<String, String>> =
    LazyLock::new(|| publishable(comparable::implied_settings()));
/// The settings of a workload that sets no key.
static DEFAULTS: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let Some(workload) = added_settings::default_workload() else { return BTreeMap::new() };
    let mut settings = BTreeMap::new();
    settings.extend(of_matrix(&workload));
    for (table, entries) in
        [("cluster", &workload.cluster), ("load", &workload.load), ("flush", &workload.flush)]
    {
        for (key, value) in entries {
            settings.insert(format!("{table}.{key}"), comparable::shown(value));
        }
    }
    // Earlier releases stored these two keys of the matrix in other tables.
    for (table, key) in [("cluster", "shards"), ("load", "connections")] {
        let default = workload.matrix.get(key).map(|values| comparable::shown(&values[0]));
        settings.extend(default.map(|value| (format!("{table}.{key}"), value)));
    }
    publishable(settings)
});

pub(super) fn of(result: &RunResult) -> BTreeMap<String, String> {
    let of_part = |workload| {
        let mut settings = comparable::part_settings(result, workload);
        settings.extend(of_matrix(workload));
        settings
    };
    let main = of_part(&result.workload);
    let mut settings = main.clone();
    for (name, workload) in &result.parts {
        let own = of_part(workload).into_iter().filter(|(key, value)| main.get(key) != Some(value));
        settings.extend(own.map(|(key, value)| (format!("part.{name}.{key}"), value)));
    }
    publishable(settings)
}

fn of_matrix(workload: &Workload) -> impl Iterator<Item = (String, String)> {
    workload.matrix.iter().map(|(key, values)| (format!("matrix.{key}"), values.to_string()))
}

/// Returns a digest that changes when ackmark is upgraded. Releases share a version number, and a
/// build without git does not know its commit, so the digest covers the default settings too.
pub(super) fn build_digest(result: &RunResult) -> String {
    let mut parts = DEFAULTS.clone();
    parts.insert("commit".to_owned(), result.tool.commit.clone());
    digest(&parts)
}

/// Replaces paths, URLs and lists of properties in `settings` with digests, because a history is
/// often published.
pub(super) fn publishable(mut settings: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for (key, value) in &mut settings {
        if value.contains(['/', '=']) {
            *value = digest(&BTreeMap::from([(key.clone(), value.clone())]));
        }
    }
    settings
}

/// Returns the key, the old value and the new value of each setting that differs between `earlier`
/// and `later`. The list is empty if one of them comes from a release that stored no settings.
pub(super) fn changed(earlier: &Entry, later: &Entry) -> Vec<(String, String, String)> {
    if earlier.workload_settings.is_empty() || later.workload_settings.is_empty() {
        return Vec::new();
    }
    let [before, after] = [earlier, later].map(|run| {
        let mut all = IMPLIED.clone();
        all.extend(run.workload_settings.clone());
        all
    });
    comparable::differing(&before, &after)
}

/// Returns the settings that only one of the runs has, in the form of [`changed`].
pub(super) fn added_or_removed(earlier: &Entry, later: &Entry) -> Vec<(String, String, String)> {
    let (mut before, mut after) =
        (earlier.workload_settings.clone(), later.workload_settings.clone());
    for key in earlier.workload_settings.keys().chain(later.workload_settings.keys()) {
        for settings in [&mut before, &mut after] {
            settings.entry(key.clone()).or_insert_with(|| NOT_SET.to_owned());
        }
    }
    comparable::differing(&before, &after)
}

/// Returns the changes from `earlier` to `later` that an upgrade of ackmark cannot explain, in the
/// form of [`changed`].
///
/// An upgrade may add or remove keys, but changes only those that its revision of the method lists.
/// A setting that has returned to its default is therefore the user's change.
pub(super) fn changed_by_user(earlier: &Entry, later: &Entry) -> Vec<(String, String, String)> {
    let is_removed = |key: &str| {
        !later.workload_settings.contains_key(key)
            && !IMPLIED.contains_key(key)
            && !added_settings::is_removed(key)
    };
    // A part stores only the settings in which it differs from the main part, so a key that is new
    // in a known part has changed.
    let is_new_in_part = |key: &str| {
        let of_part = |known: &String| part_of(known) == part_of(key);
        part_of(key).is_some()
            && !earlier.workload_settings.contains_key(key)
            && earlier.workload_settings.keys().any(of_part)
    };
    let mut changes = changed(earlier, later);
    let one_sided = added_or_removed(earlier, later).into_iter();
    changes.extend(one_sided.filter(|(key, ..)| is_removed(key) || is_new_in_part(key)));
    let [then, now] = [earlier, later].map(Entry::revision);
    changes.retain(|(key, before, after)| !then.explains(now, key, before, after));
    changes
}

/// Returns the name of the part to which the setting `key` belongs, unless that is the main part.
fn part_of(key: &str) -> Option<&str> {
    key.strip_prefix("part.")?.split('.').next()
}
