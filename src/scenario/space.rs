//! Disk space of a run: a retention limit if it would not fit, and the directory of its journals.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::config::units::show_size;
use crate::config::workload::Workload;
use crate::environment::{NotEnoughSpace, direct_io, require_free_space};

use super::progress::Progress;
use super::run::{RunError, Settings};
use super::subject::{Premises, RunFolder, Subject, UnfitError};

/// What a run that chooses its own retention limit aims to stay within. It does not depend on the
/// free space unless that is scarce, so that runs choose the same limit and can be compared.
const BUDGET_BYTES: u64 = 6_000_000_000;

/// Checks that each broker's file system has room for its share of `bytes`, which all replicas
/// together take. A broker holds at most one replica of everything.
pub(super) fn require(
    premises: &Premises,
    workload: &Workload,
    bytes: u64,
) -> Result<(), NotEnoughSpace> {
    let (brokers, replicas) = (workload.cluster.brokers, workload.cluster.replication_factor);
    let directories: Vec<&Path> =
        premises.data_dirs(workload).into_iter().cycle().take(brokers).collect();
    let filesystem = |directory: &Path| directory.metadata().map(|it| it.dev()).ok();
    directories.iter().try_for_each(|directory| {
        let here = directories.iter().filter(|it| filesystem(it) == filesystem(directory)).count();
        let share = if here < replicas { bytes / replicas as u64 * here as u64 } else { bytes };
        require_free_space(directory, share)
    })
}

/// `settings`, with a retention limit if the workload has none and fits the disk only with one.
pub(super) fn with_retention(settings: &Settings, progress: &Progress) -> Settings {
    let mut fitted = settings.clone();
    let workload = &mut fitted.workload;
    if let Subject::Embedded(premises) = &settings.subject
        && premises.hosts.is_none()
        && workload.cluster.retention_bytes.is_none()
        // Objects in local folders are not bounded by a topic's retention.
        && !workload.matrix.replications.iter().any(|replication| replication.has_store())
        && let Err(short) = require(premises, workload, workload.required_bytes())
    {
        let fits = |it: &Workload| require(premises, it, it.required_bytes()).is_ok();
        workload.fit_retention(BUDGET_BYTES.min(short.free_bytes / 2), fits);
        let has_room = fits(workload);
        if !has_room {
            // The refusal is to state the least space with which the run would start.
            workload.fit_retention(0, |_| false);
        }
        let segments = match workload.cluster.segment_bytes {
            bytes if bytes == settings.workload.cluster.segment_bytes => String::new(),
            bytes => format!(" and segment_bytes = \"{}\"", show_size(bytes)),
        };
        let note = format!(
            "keeping every record needs {:.1} GB and {:.1} GB are free: running with \
             cluster.retention_bytes = \"{}\"{segments}, so old segments are deleted \
             during the measurement",
            short.needed_bytes as f64 / 1e9,
            short.free_bytes as f64 / 1e9,
            show_size(workload.cluster.retention_bytes.unwrap_or(0))
        );
        if has_room {
            progress.note(&note);
        }
        workload.notes.push(note);
    }
    fitted
}

/// The run's folder in `cluster.journal_directory`, if it needs one besides its data folder.
pub(super) fn journal_folder(settings: &Settings) -> Result<Option<RunFolder>, RunError> {
    let workload = &settings.workload;
    let Some(directory) = &workload.cluster.journal_directory else { return Ok(None) };
    let folder = match RunFolder::create(directory, &settings.run_id) {
        Ok(folder) => Some(folder),
        // It is the data directory.
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => None,
        Err(error) => {
            let reason = format!("cluster.journal_directory must be a writable directory: {error}");
            let source = std::io::Error::new(error.kind(), reason);
            return Err(RunError::DataDirectory { directory: directory.clone(), source });
        }
    };
    if let Some(mode) = workload.matrix.durabilities.iter().find(|mode| mode.is_direct()) {
        direct_io(directory).map_err(|source| UnfitError::Direct { mode: mode.name(), source })?;
    }
    require_free_space(directory, workload.planned_journal_bytes()).map_err(UnfitError::from)?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_cannot_fit_is_refused_for_the_least_space_that_would_do() {
        let text = "name = 't'\nload.duration = '1h'\n\
                    matrix = { partitions = 10000, rate = '200M/s', record_bytes = '512KiB' }";
        let workload = Workload::from_text(Path::new("t.toml"), text).unwrap();
        let mut least = workload.clone();
        (least.cluster.segment_bytes, least.cluster.retention_bytes) = (2 << 20, Some(2 << 20));
        let premises = Premises {
            data_dir: std::env::temp_dir(),
            executable: "ackmark".into(),
            floors: false,
            metrics: None,
            kafka: None,
            hosts: None,
        };
        let subject = Subject::Embedded(premises);
        let settings = Settings { workload, subject, run_id: String::new() };
        let fitted =
            with_retention(&settings, &Progress::new(crossbeam::channel::unbounded().0, false))
                .workload;
        assert_eq!(fitted.planned_bytes(), least.planned_bytes());
        assert!(fitted.planned_bytes() < settings.workload.planned_bytes() / 100);
    }
}
