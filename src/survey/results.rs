//! Selects the results of a survey that `ackmark gate` and `ackmark trend` track.

use std::path::{Path, PathBuf};

use super::stored::{Record, is_survey};
use super::system::System;
use super::workloads::Part;

/// Returns the folders of a survey's latency results or, if `--only` left those out, of all its
/// results.
///
/// Returns `None` if `folder` is not a survey, and an empty list if the survey cannot be read.
pub(crate) fn latency_results(folder: &Path) -> Option<Vec<PathBuf>> {
    if !is_survey(folder) {
        return None;
    }
    let base = if folder.is_dir() { folder } else { folder.parent()? };
    let names = Record::load(folder).map(|record| record.results).unwrap_or_default();
    let is_latency = |name: &String| {
        let verdicts = System::ALL.map(|system| system.profile().workload_name);
        let slices = [Part::Light, Part::Half].map(Part::name);
        name.split('/').any(|part| verdicts.contains(&part) || slices.contains(&part))
    };
    let has_latency = names.iter().any(is_latency);
    let chosen = names.iter().filter(|name| !has_latency || is_latency(name));
    Some(chosen.map(|name| base.join(name)).collect())
}
