//! Implements `ackmark survey --need`: a verdict on whether the system sustains one load
//! ([`procedure`]), or a [`search`] for the highest load that it sustains.
//!
//! The [`planner`] sizes a load's workloads, and the [`runner`] runs them within the write cap and
//! the free space.

mod control;
mod planner;
pub(crate) mod preview;
mod procedure;
mod runner;
mod search;

use std::sync::atomic::AtomicBool;

use self::runner::Runner;
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::need::Need;
use crate::studies::shared::request::{Request, SurveyError, SurveyRun};
use crate::studies::shared::start::{self, Start};
use crate::studies::shared::workloads::Part;

/// Runs the verdict or the search of `request`, and passes lines of progress to `say`. Call this on
/// the main thread, because the node processes die with the thread that started them.
pub(crate) fn run(
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun> {
    preview::check(request)?;
    start::on_real_machine(request, interrupt, |machine| run_on(machine, request, interrupt, say))
}

pub(crate) fn run_on(
    machine: &dyn Machine,
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun> {
    check_modes(request, machine)?;
    let runner = Runner::new(request, Start::probed(machine, request, interrupt)?, interrupt, say);
    // A directory in memory gets its foregone verdict instead of a search.
    match request.options.goal.filter(|_| !runner.start.record.drive.is_memory) {
        Some(goal) => search::run(runner, goal),
        None => procedure::run(runner),
    }
}

fn asked_need(request: &Request) -> &Need {
    request.options.need.as_ref().expect("a verdict is asked for with a need")
}

/// Refuses a durability mode that the disks do not support, before the probes write anything.
fn check_modes(request: &Request, machine: &dyn Machine) -> Result<()> {
    let direct = Part::Need.modes(asked_need(request)).into_iter().find(|mode| mode.is_direct());
    match direct.zip(machine.no_direct()) {
        Some((mode, why)) => Err(SurveyError::NoDirect(mode.name().into(), why.into())),
        None => Ok(()),
    }
}
