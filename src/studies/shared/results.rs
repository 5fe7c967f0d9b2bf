//! Selects the results of a survey that `ackmark gate` and `ackmark trend` track.

use std::path::{Path, PathBuf};

use super::stored::{RECORD_FILE, Record};
use super::system::System;
use crate::studies::survey::experiment::STEPS_SUFFIX;

impl Record {
    /// Returns the folders of the survey's latency results or, if `--only` left those out, of all
    /// its results. `path` is where this record was loaded from.
    pub(crate) fn latency_results(&self, path: &Path) -> Vec<PathBuf> {
        let is_latency = |name: &String| {
            let verdicts = System::ALL.map(|system| system.profile().workload_name);
            // These are the latency workloads of earlier releases.
            let slices = ["survey-light", "survey-half"];
            name.split('/').any(|part| {
                verdicts.contains(&part) || slices.contains(&part) || part.ends_with(STEPS_SUFFIX)
            })
        };
        let has_latency = self.results.iter().any(is_latency);
        let chosen = self.results.iter().filter(|name| !has_latency || is_latency(name));
        let file = RECORD_FILE.path(path);
        chosen.map(|name| file.with_file_name(name)).collect()
    }
}
