//! Recognises and loads the stored results that `report`, `compare`, `gate` and `trend` take.

use std::path::Path;

use crate::analysis::results::folder;
use crate::analysis::results::schema::RunResult;
use crate::studies::isr_cost::stored as isr_cost;
use crate::studies::shared::stored as survey;

use super::exit::Failure;

/// A stored result of any kind. A record only names the results of its workloads, since a command
/// may need just some of them.
pub(super) enum Stored {
    /// The result of one workload.
    Run(Box<RunResult>),
    /// A survey, a verdict or a capacity search.
    Survey(Box<survey::Record>),
    /// The verdict of one of the processes that sent a load together (`drive --share`).
    Share(Box<survey::Record>),
    IsrCost(Box<isr_cost::Record>),
}

impl Stored {
    /// Loads the folder or the JSON file at `path`. An unreadable one is a usage error.
    pub(super) fn load(path: &Path) -> Result<Stored, Failure> {
        let run = || load_run(path).map(|result| Stored::Run(Box::new(result)));
        let of_isr_cost =
            || isr_cost::Record::load(path).map(|record| Stored::IsrCost(Box::new(record)));
        let of_survey = || {
            survey::Record::load(path).map(|record| match record.share() {
                Some(_) => Stored::Share(Box::new(record)),
                None => Stored::Survey(Box::new(record)),
            })
        };
        let record = if isr_cost::RECORD_FILE.is_at(path) {
            of_isr_cost()
        } else if survey::RECORD_FILE.is_at(path) {
            of_survey()
        } else if path.is_file() {
            // A user may have copied a record to a file with another name.
            return run()
                .or_else(|failure| of_isr_cost().or_else(|_| of_survey()).map_err(|_| failure));
        } else {
            // A pipe can be read only once.
            return run();
        };
        // A user may have copied the result of a workload to a file with a record's name.
        record.or_else(|error| run().map_err(|_| Failure::usage(&error)))
    }

    /// Names the kind of this result for a message.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Stored::Run(_) => "the result of a workload",
            Stored::Survey(_) => survey::RECORD_FILE.kind,
            Stored::Share(_) => "one share of a load (drive --share)",
            Stored::IsrCost(_) => isr_cost::RECORD_FILE.kind,
        }
    }
}

/// Loads the result of a workload. An unreadable one is a usage error.
pub(super) fn load_run(path: &Path) -> Result<RunResult, Failure> {
    folder::load(path).map_err(|error| Failure::usage(&error))
}

/// Loads the results of the workloads of the survey whose `record` was loaded from `path`.
pub(super) fn whole_survey(record: survey::Record, path: &Path) -> Result<survey::Survey, Failure> {
    record.with_results(path).map_err(|error| Failure::usage(&error))
}
