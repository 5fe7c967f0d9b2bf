//! Runs all workloads of a command, and the parts of each, one after another on clusters that the
//! command starts.
//!
//! What concerns the whole command is done once: the hosts are prepared, every part is fitted to the
//! machine and checked before the first load, the disks are preconditioned, and a stop ends all
//! parts.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::analysis::results::schema::RunResult;
use crate::harness::deployment::hosts::Hosts;
use crate::runtime::measure::warning::Warning;

use super::managed::{self, Places, Shared, launch_of};
use super::observe::devices::Ballast;
use super::plan::subject::UnfitError;
use super::plan::{engines, open_files, space};
use super::progress::Progress;
use super::reason::with_sources;
use super::run::{RunError, Settings};

/// Measures `parts` until they are over or `stop` is set. Each workload's main part is followed by
/// its other parts, with which it forms one result.
///
/// Returns the result of the last workload that was measured. Each earlier one is passed to
/// `goes_on`, which may end the sequence with it.
///
/// Call it on the main thread: the kernel kills the nodes when the calling thread ends.
///
/// # Errors
/// [`RunError`] if a part cannot run here, or if not even one cell of a workload could be measured.
pub(super) fn run(
    parts: &[Settings],
    stop: &AtomicBool,
    progress: &mut Progress,
    mut goes_on: impl FnMut(&RunResult) -> bool,
) -> Result<RunResult, RunError> {
    assert!(parts[0].workload.part.is_none(), "a sequence begins with a main part");
    check_each(parts, |part| Ok(part.workload.differences.admit().map_err(UnfitError::from)?))?;
    let hosts = connect(parts, stop, progress)?;
    let hosts = hosts.as_ref();
    let parts = fitted(parts, hosts, progress);
    // A single part is checked when it begins, which is before the first load too.
    if parts.len() > 1 {
        check_each(&parts, |part| Places::open(part, hosts).map(drop))?;
    }

    let mut shared = Shared { hosts, ballast: Ballast::for_parts(&parts) };
    let workloads: Vec<_> = parts.chunk_by(|_, next| next.workload.part.is_some()).collect();
    for (index, workload) in workloads.iter().enumerate() {
        if workloads.len() > 1 {
            progress.note(&format!("measuring {}", workload[0].workload.name));
        }
        let mut result = measure(workload, &mut shared, stop, progress)?;
        if index + 1 == workloads.len() || result.is_interrupted() || !goes_on(&result) {
            let leftovers = hosts.map(Hosts::clear).unwrap_or_default();
            result.add_warnings(leftovers.into_iter().map(Warning::background));
            return Ok(result);
        }
    }
    unreachable!("the last workload ends the sequence")
}

/// Applies `check` to each of `parts`. The error of a part other than the first names that part.
fn check_each(
    parts: &[Settings],
    check: impl Fn(&Settings) -> Result<(), RunError>,
) -> Result<(), RunError> {
    check(&parts[0])?;
    parts[1..].iter().try_for_each(|part| {
        let name = match &part.workload.part {
            Some(name) => format!("part {name}"),
            None => format!("workload {}", part.workload.name),
        };
        check(part).map_err(|error| RunError::Later { name, source: Box::new(error) })
    })
}

/// Prepares the remote hosts, if any, and checks that the nodes of each part can reach each other.
fn connect(
    parts: &[Settings],
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<Option<Hosts>, RunError> {
    let launch = launch_of(&parts[0]);
    let Some(file) = &launch.hosts else { return Ok(None) };
    check_each(parts, |part| Ok(launch_of(part).check(&part.workload)?))?;
    progress.note(&format!("copying this program to {} hosts", file.hosts.len()));
    let hosts = Hosts::prepare(file, &launch.executable, &parts[0].run_id)?;
    check_each(parts, |part| {
        Ok(open_files::check(&part.workload, Some(&hosts)).map_err(UnfitError::from)?)
    })?;
    check_each(parts, |part| Ok(hosts.reserve(&part.workload.cluster, stop).map(drop)?))?;
    Ok(Some(hosts))
}

/// Returns `parts` with the settings that are chosen by the machine, such as the engine.
fn fitted(parts: &[Settings], hosts: Option<&Hosts>, progress: &Progress) -> Vec<Settings> {
    let mut shown = BTreeSet::new();
    let fit = |part: &Settings| {
        let mut part = space::with_retention(part, hosts, progress);
        if let Some(note) = engines::resolve(&mut part.workload, hosts, None)
            && shown.insert(note.clone())
        {
            progress.note(&note);
        }
        part
    };
    parts.iter().map(fit).collect()
}

/// Measures the `parts` of one workload, and joins their results.
fn measure(
    parts: &[Settings],
    shared: &mut Shared<'_>,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<RunResult, RunError> {
    let mut result = managed::measure(&parts[0], shared, stop, progress)?;
    for part in &parts[1..] {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = part.workload.part.clone().expect("only the main part has no name");
        progress.note(&format!("measuring the {name} part"));
        match managed::measure(part, shared, stop, progress) {
            Ok(measured) => result.add_part(name, measured),
            // Keep the cells that were already measured.
            Err(error) => result.add_failed_part(&name, &with_sources(&error)),
        }
    }
    if stop.load(Ordering::Relaxed) {
        result.interrupt();
    }
    Ok(result)
}
