//! Implements `ackmark survey` without `--need`, which is one experiment.
//!
//! One load runs on several *sides*, such as the page cache and fsync. In each *round*, every side
//! climbs a staircase: a few fixed loads (*steps*), and then its maximum throughput.
//!
//! [`setup`] chooses the load and the sides, [`loads`] the steps, and [`lengths`] how long each
//! runs. [`rounds`] is the procedure. [`findings`] computes the curves and their differences once,
//! for the [`summary`], the [`tables`] and the [`charts`].

pub(crate) mod charts;
pub(crate) mod experiment;
pub(crate) mod findings;
mod lengths;
mod loads;
mod planning;
pub(crate) mod preview;
mod rounds;
mod runner;
pub(crate) mod setup;
mod steady;
pub(crate) mod summary;
pub(crate) mod tables;
mod workloads;

use std::sync::atomic::AtomicBool;

pub(crate) use self::rounds::run_on;
use crate::studies::shared::request::{Request, SurveyError, SurveyRun};
use crate::studies::shared::start;

/// Runs the survey of `request`, and passes lines of progress to `say`. Call this on the main
/// thread, because the node processes die with the thread that started them.
pub(crate) fn run(
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun, SurveyError> {
    preview::check(request)?;
    start::on_real_machine(request, interrupt, |machine| run_on(machine, request, interrupt, say))
}
