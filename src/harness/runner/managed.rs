//! Measures one part of a workload on clusters that the run starts, with the floors (lower bounds
//! on latency) optionally measured before and after, and removes the part's data.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::analysis::results::schema::RunResult;
use crate::config::workload::Workload;
use crate::harness::deployment::hosts::Hosts;
use crate::harness::machine::{Environment, FloorError, aftermath, owned_folder};
use crate::runtime::measure::warning::Warning;

use super::deploy::deployment::Deployment;
use super::deploy::objects::RunObjects;
use super::deploy::remote;
use super::load::Run;
use super::load::resting::cool_down_max;
use super::observe::devices::{self, Ballast};
use super::observe::floors::RunFloors;
use super::plan::space;
use super::plan::subject::{LaunchOptions, RunFolder, Subject, UnfitError};
use super::progress::Progress;
use super::reason::with_sources;
use super::result::Measurements;
use super::run::{self, RunError, Settings, run_rounds};

/// What all parts of a command share.
pub(super) struct Shared<'a> {
    pub(super) hosts: Option<&'a Hosts>,
    pub(super) ballast: Ballast<'a>,
}

/// Returns how the nodes of `settings` are started.
pub(super) fn launch_of(settings: &Settings) -> &LaunchOptions {
    match &settings.subject {
        Subject::Embedded(launch) => launch,
        Subject::External(_) => panic!("only `drive` loads an external cluster"),
    }
}

/// The places in which a part stores its data. Dropping this value removes them.
pub(super) struct Places {
    objects: Option<RunObjects>,
    folder: RunFolder,
}

impl Places {
    /// Creates the part's folders, and makes every check that needs no running cluster.
    pub(super) fn open(settings: &Settings, hosts: Option<&Hosts>) -> Result<Places, RunError> {
        let (workload, launch) = (&settings.workload, launch_of(settings));
        let folder = RunFolder::create(&launch.data_dir, &settings.run_id).map_err(|source| {
            RunError::DataDirectory { directory: launch.data_dir.clone(), source }
        })?;
        launch.check(workload)?;
        if hosts.is_some() {
            let bytes = workload.planned_bytes();
            space::require((launch, hosts), workload, bytes).map_err(UnfitError::from)?;
        }
        let objects = RunObjects::of(workload, folder.path()).map_err(UnfitError::from)?;
        Ok(Places { objects, folder })
    }

    /// Deletes the part's data. Returns a warning for each place where that failed.
    fn clear(&mut self, hosts: Option<&Hosts>) -> Vec<String> {
        let mut leftovers = self.objects.as_mut().map(RunObjects::clear).unwrap_or_default();
        // A failure is reported when the hosts' folders are removed, after the last part.
        let _ = hosts.map(Hosts::remove_all);
        let folder = self.folder.path();
        let deleted_bytes = aftermath::file_bytes(folder);
        if let Err(error) = owned_folder::clear(folder) {
            leftovers.push(format!("clean-up failed, {} remains: {error}", folder.display()));
        }
        aftermath::note(deleted_bytes);
        leftovers
    }
}

/// Measures the part until it is over or `stop` is set.
///
/// # Errors
/// [`RunError`] if not even one cell could be measured.
pub(super) fn measure(
    settings: &Settings,
    shared: &mut Shared<'_>,
    stop: &AtomicBool,
    progress: &mut Progress,
) -> Result<RunResult, RunError> {
    let (workload, launch, hosts) = (&settings.workload, launch_of(settings), shared.hosts);
    let origin = run::origin(settings);
    let mut measurements = Measurements::new(workload);
    let mut places = Places::open(settings, hosts)?;
    let outcome = in_folder(settings, shared, &places.folder, stop, progress, &mut measurements);
    let leftovers = places.clear(hosts);
    if outcome.is_ok() && hosts.is_none() {
        // Wait for the disk stalls that the deletion causes to end, because the next part or
        // command may measure this disk immediately.
        aftermath::cool_down_after_deletion(
            &launch.data_dirs(workload),
            cool_down_max(workload),
            stop,
        );
    }
    // Show the warnings now, since a failed run has no result to carry them.
    leftovers.iter().for_each(|warning| progress.note(warning));
    measurements.warnings.extend(leftovers.into_iter().map(Warning::background));
    let (environment, floors) = outcome?;
    let mut result = run::conclude(&measurements, &origin, &environment, &floors, stop);
    if let Some(hosts) = hosts {
        remote::describe(&mut result, hosts, &environment, &workload.cluster);
    }
    Ok(result)
}

fn in_folder(
    settings: &Settings,
    shared: &mut Shared<'_>,
    folder: &RunFolder,
    stop: &AtomicBool,
    progress: &mut Progress,
    measurements: &mut Measurements,
) -> Result<(Environment, RunFloors), RunError> {
    let (workload, launch, hosts) = (&settings.workload, launch_of(settings), shared.hosts);
    let environment = Environment::capture(&launch.data_dir);
    let deployment = Deployment::Managed { launch, folder: folder.path(), hosts };
    devices::attach(&mut Run::new(settings, deployment, stop, progress, measurements))?;
    devices::look_for_other_work(&mut Run::new(settings, deployment, stop, progress, measurements));
    let wants_floors = launch.floors && hosts.is_none();
    let before = match wants_floors {
        true => floors_before(workload, folder.path(), stop, progress)?,
        false => RunFloors::default(),
    };
    shared.ballast.ensure(&mut Run::new(settings, deployment, stop, progress, measurements))?;
    run_rounds(&mut Run::new(settings, deployment, stop, progress, measurements))?;
    if stop.load(Ordering::Relaxed) || !wants_floors {
        return Ok((environment, before));
    }
    progress.note("measuring the floor again");
    Run::new(settings, deployment, stop, progress, measurements).settle();
    let floors = match RunFloors::measure(workload, &measurements.repeats, folder.path(), stop) {
        Ok(after) => before.merged(after),
        Err(FloorError::Stopped) => before,
        // Keep the measured cells, even though the lower bounds on latency (floors) could not
        // be measured again after them.
        Err(error) => {
            let reason = with_sources(&error);
            measurements.warnings.push(Warning::background(format!(
                "the floor was measured only before the cells: {reason}"
            )));
            before
        }
    };
    Ok((environment, floors))
}

/// Measures the floors (lower bounds on latency) before the first cell. They are empty if the run
/// is stopped meanwhile.
fn floors_before(
    workload: &Workload,
    folder: &Path,
    stop: &AtomicBool,
    progress: &Progress,
) -> Result<RunFloors, FloorError> {
    progress.note("measuring the floor of this machine: disk and network latency without a broker");
    match RunFloors::measure(workload, &[], folder, stop) {
        Err(_) if stop.load(Ordering::Relaxed) => Ok(RunFloors::default()),
        measured => measured,
    }
}
