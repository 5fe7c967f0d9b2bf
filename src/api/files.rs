//! Loads workloads, and loads, stores and compares results.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{Error, ErrorKind};
use crate::analysis::compare::comparable::{self, Kind};
use crate::analysis::compare::report::{self, Options, Report};
use crate::analysis::results::schema::RunResult;
use crate::analysis::results::{folder, time};

/// The default of `ackmark compare --same-within`: a relative change of up to 3 % counts as no
/// change. `SEED` is the default of its `--seed`.
const SAME_WITHIN: f64 = 0.03;
const SEED: u64 = 1;

/// Loads a result of this or an earlier release from its folder or its `result.json`.
///
/// # Errors
/// If the file is missing, damaged or from a newer release.
pub fn load_result(path: impl AsRef<Path>) -> Result<RunResult, Error> {
    folder::load(path.as_ref()).map_err(Error::wrap(ErrorKind::ResultFile))
}

/// Stores `result` in the new folder `OUT/NAME/TIME` and returns that folder.
///
/// # Errors
/// If the result cannot be written. No partial result is left behind.
pub fn save_result(result: &RunResult, out: impl AsRef<Path>) -> Result<PathBuf, Error> {
    let time = time::folder_name(SystemTime::now());
    folder::write(out.as_ref(), &time, result).map_err(Error::wrap(ErrorKind::ResultFile))
}

/// Compares two results as `ackmark compare` does: the ratio of each percentile of each cell, with
/// its 95 % confidence interval and a verdict. Changes within 3 % count as no change.
///
/// # Errors
/// If the results differ in a way that `allow` does not list, such as the machine or the workload,
/// or if a histogram is damaged.
pub fn compare_results(base: &RunResult, new: &RunResult, allow: &[Kind]) -> Result<Report, Error> {
    let mut obstacles = comparable::obstacles(base, new);
    let refused = obstacles.iter().filter(|obstacle| !allow.contains(&obstacle.kind));
    let refused: Vec<String> = refused.map(ToString::to_string).collect();
    if !refused.is_empty() {
        return Err(Error::new(
            ErrorKind::NotComparable,
            format!(
                "the results are not comparable: {}; list the differences to accept in `allow`",
                refused.join("; ")
            ),
        ));
    }
    obstacles.extend(comparable::change_of_method(base, new));
    let options = Options::everything(SAME_WITHIN, SEED);
    let mut report =
        report::compare(base, new, &options).map_err(Error::wrap(ErrorKind::ResultFile))?;
    report.allowed = obstacles;
    Ok(report)
}
