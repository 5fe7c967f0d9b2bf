//! Observations that mark which rules a cell's producers followed, where releases differ in them.

use super::observed::Observation;
use super::schema::RunResult;

/// The observation of a cell whose producers limit the unanswered records of a partition.
pub(crate) const RECORD_WINDOW: &str = "record_window";
/// The observation of a cell whose producers' settings were read by the rules of their application.
pub(crate) const APPLICATION_SETTINGS: &str = "producer_settings";
/// The observation of a cell whose producers sent compressed bodies more than once.
pub(crate) const REUSED_BODIES: &str = "compressed_bodies";
/// The observation of a cell whose threads follow from its load, and not from its machine's cores alone.
pub(crate) const SIZED_THREADS: &str = "sized_threads";
/// The observation of a share that wrote to all partitions of an existing topic.
pub(crate) const ALL_PARTITIONS: &str = "share_partitions";

impl RunResult {
    pub(crate) fn mark_share_on_all_partitions(&mut self) {
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                ALL_PARTITIONS,
                "all",
                "the share wrote to all partitions, and read only its own",
            ));
        }
    }

    pub(crate) fn mark_application_settings(&mut self) {
        for cell in &mut self.cells {
            cell.observed.push(Observation::confirmed(
                APPLICATION_SETTINGS,
                "the application's",
                "they were read from its log, or by the rules of its framework",
            ));
        }
    }
}
