//! The workload's settings as a history stores them, and their changes from run to run.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::analysis::compare::comparable;
use crate::analysis::results::schema::RunResult;

use super::machines::digest;
use super::run::Run;

/// The values of the settings that a line may lack.
static IMPLIED: LazyLock<BTreeMap<String, String>> =
    LazyLock::new(|| publishable(comparable::implied_settings()));

pub(super) fn of(result: &RunResult) -> BTreeMap<String, String> {
    let mut settings = comparable::settings(result);
    let matrix = result.workload.matrix.iter();
    settings.extend(matrix.map(|(key, values)| (format!("matrix.{key}"), values.to_string())));
    publishable(settings)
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
pub(super) fn changed(earlier: &Run, later: &Run) -> Vec<(String, String, String)> {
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
