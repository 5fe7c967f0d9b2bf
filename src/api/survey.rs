//! Runs the built-in survey from the library, and returns its results.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use super::{Error, ErrorKind, Runner};
use crate::analysis::results::schema::{RunResult, Warning};
use crate::analysis::results::time;
use crate::config::units::show_duration;
use crate::studies::shared::request::{BUDGETS, Options, Request};
use crate::studies::shared::stored::Survey;
use crate::studies::shared::{questions, terminal_summary};
use crate::studies::survey;

/// The maximum number of data directories: one for each of the three brokers, and one for the
/// controller.
const DATA_DIRS_MAX: usize = 4;

/// What [`Runner::survey`] measured.
#[derive(Debug)]
pub struct SurveyResult {
    survey: Survey,
    /// The name and the TOML text of each workload that the survey generated.
    workloads: Vec<(String, String)>,
    error: Option<Error>,
}

impl Runner {
    /// Surveys this machine within `budget` (10 s to 2 h), as `ackmark survey` does, without
    /// storing the results. The survey writes as fast as the disks allow for much of that time.
    ///
    /// # Errors
    /// If `budget` is out of range, there are more than four data directories, or no measurement
    /// was completed. For a later failure, see [`SurveyResult::error`].
    pub fn survey(&self, budget: Duration) -> Result<SurveyResult, Error> {
        let refused = |problem: &str| {
            Error::new(
                ErrorKind::Setup,
                format!("survey budget {}: {problem}", show_duration(budget)),
            )
        };
        if !BUDGETS.contains(&budget) {
            return Err(refused("must be 10s to 2h"));
        }
        let count = self.data_dirs.len();
        if count > DATA_DIRS_MAX {
            let message = format!("{count} data directories: a survey takes 1 to {DATA_DIRS_MAX}");
            return Err(Error::new(ErrorKind::Setup, message));
        }
        let origin = self.origin()?;
        let request = Request {
            directories: self.data_dirs.clone(),
            budget,
            earlier: None,
            executable: self.executable.clone(),
            options: Options::default(),
        };
        let outcome = self
            .with_own_stop(|stop| survey::run(&request, stop, &|_| {}))?
            .map_err(Error::wrap(ErrorKind::Run))?;
        let (mut survey, error) = (outcome.survey, outcome.error.map(Error::wrap(ErrorKind::Run)));
        if survey.results.is_empty() {
            return Err(error.unwrap_or_else(|| match self.stop.load(Ordering::Relaxed) {
                true => Error::new(
                    ErrorKind::Stopped,
                    "stopped before the first measurement ended".to_owned(),
                ),
                false => refused("too small for one measurement on this machine"),
            }));
        }
        survey
            .results
            .iter_mut()
            .for_each(|result| result.warnings.push(Warning::background(&origin)));
        Ok(SurveyResult { survey, workloads: outcome.workloads, error })
    }
}

impl SurveyResult {
    /// Returns the summary that `ackmark survey` prints.
    pub fn summary(&self) -> String {
        terminal_summary::render(&self.survey, &questions::answer(&self.survey))
    }

    /// Returns one result for each workload. There is at least one.
    pub fn results(&self) -> &[RunResult] {
        &self.survey.results
    }

    /// Returns the failure that ended the survey early, if there was one.
    pub fn error(&self) -> Option<&Error> {
        self.error.as_ref()
    }

    /// Stores the results and the HTML report below `out`, and returns the folder
    /// `OUT/survey/TIME`.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn save(&mut self, out: impl AsRef<Path>) -> Result<PathBuf, Error> {
        let summary = questions::answer(&self.survey);
        let time = time::folder_name(SystemTime::now());
        self.survey
            .save(out.as_ref(), &time, &summary, &self.workloads)
            .map_err(Error::wrap(ErrorKind::ResultFile))
    }
}
