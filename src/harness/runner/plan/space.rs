//! Checks a run's disk space, and sets a retention limit if needed.

use std::path::PathBuf;

use crate::config::units::show_size;
use crate::config::workload::{Note, Pacing, Workload};
use crate::harness::deployment::hosts::Hosts;
use crate::harness::machine::NotEnoughSpace;
use crate::harness::machine::host_facts::{HostFacts, Space};

use super::subject::{LaunchOptions, Subject};
use crate::harness::runner::deploy::remote;
use crate::harness::runner::progress::Progress;
use crate::harness::runner::run::Settings;

/// The disk budget, in bytes, of a run that chooses its own retention limit. It is fixed unless
/// space is scarce, so that runs choose the same limit and stay comparable.
const BUDGET_BYTES: u64 = 6_000_000_000;

/// Checks that each broker's file system has room for its part of `bytes`, which is the total of
/// all replicas. A broker holds at most one replica of each partition.
pub(crate) fn require(
    (launch, hosts): (&LaunchOptions, Option<&Hosts>),
    workload: &Workload,
    bytes: u64,
) -> Result<(), NotEnoughSpace> {
    let local = launch.data_dirs(workload);
    // A file system that does not report its space passes.
    let of_broker = |index: usize| match hosts.map(|hosts| hosts.place(index)) {
        Some(place @ (machine, folder)) => {
            let host = machine.host();
            let name = format!("{}:{}", host.ssh, host.directories()[folder].display());
            Some((PathBuf::from(name), remote::space(place)?))
        }
        None => {
            let directory = local[index % local.len()];
            Some((directory.to_owned(), Space::of(directory)?))
        }
    };
    let spaces: Vec<_> = (0..workload.cluster.brokers).filter_map(of_broker).collect();
    require_shares(&spaces, workload.cluster.replication_factor, bytes)
}

/// Checks that each file system has its brokers' part of `bytes` free, plus 10 %. `spaces` has one
/// entry for each broker, and `replicas` is the replication factor.
fn require_shares(
    spaces: &[(PathBuf, Space)],
    replicas: usize,
    bytes: u64,
) -> Result<(), NotEnoughSpace> {
    for (directory, space) in spaces {
        let here = spaces.iter().filter(|(_, other)| other.filesystem == space.filesystem).count();
        let share = if here < replicas { bytes / replicas as u64 * here as u64 } else { bytes };
        let (free_bytes, needed_bytes) = (space.free_bytes, share.saturating_add(share / 10));
        if free_bytes < needed_bytes {
            return Err(NotEnoughSpace { directory: directory.clone(), free_bytes, needed_bytes });
        }
    }
    Ok(())
}

/// Estimates the most bytes that `workload` may write on a machine with `cpus` CPUs.
///
/// For a load without a fixed rate, `Workload::required_bytes` assumes a modest rate, so that small
/// disks are not rejected. A fast machine writes more, so this multiplies that estimate by `cpus /
/// (2 * load.threads)`, clamped between 1 and twice the replication factor.
fn bytes_at_most(workload: &Workload, cpus: f64) -> u64 {
    let is_paced = workload.cells().iter().all(|cell| matches!(cell.pacing, Pacing::Open { .. }));
    let most = if is_paced { 1 } else { 2 * workload.cluster.replication_factor };
    let factor = (cpus as usize / (2 * workload.load.threads)).clamp(1, most);
    workload.required_bytes().saturating_mul(factor as u64)
}

/// Returns `settings`, with a retention limit added if the workload has none and would not fit on
/// the disk without one.
pub(crate) fn with_retention(
    settings: &Settings,
    hosts: Option<&Hosts>,
    progress: &Progress,
) -> Settings {
    let mut fitted = settings.clone();
    let workload = &mut fitted.workload;
    let cpus = hosts.map_or_else(|| HostFacts::size().cpus, |hosts| hosts.place(0).0.facts.cpus);
    if let Subject::Embedded(launch) = &settings.subject
        && workload.cluster.retention_bytes.is_none()
        // Do not add a limit if an object store is used, because a topic's retention does not bound
        // the objects in local folders.
        && !workload.matrix.replications.iter().any(|replication| replication.has_store())
        && let Err(short) = require((launch, hosts), workload, bytes_at_most(workload, cpus))
    {
        let fits = |workload: &Workload| {
            require((launch, hosts), workload, workload.required_bytes()).is_ok()
        };
        workload.fit_retention(BUDGET_BYTES.min(short.free_bytes / 2), fits);
        let has_room = fits(workload);
        if !has_room {
            // No retention limit fits the free space. Choose the smallest, so that the space
            // check's error reports the minimum that is required.
            workload.fit_retention(0, |_| false);
        }
        let segments = match workload.cluster.segment_bytes {
            bytes if bytes == settings.workload.cluster.segment_bytes => String::new(),
            bytes => format!(" and segment_bytes = \"{}\"", show_size(bytes)),
        };
        let part = workload.part.as_ref().map(|name| format!("part {name}: ")).unwrap_or_default();
        let note = format!(
            "{part}keeping every record needs {:.1} GB and {:.1} GB are free: running with \
             cluster.retention_bytes = \"{}\"{segments}, so old segments are deleted \
             during the measurement",
            short.needed_bytes as f64 / 1e9,
            short.free_bytes as f64 / 1e9,
            show_size(workload.cluster.retention_bytes.unwrap_or(0))
        );
        if has_room {
            progress.note(&note);
        }
        workload.notes.push(Note::Setting(note));
    }
    fitted
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn an_unpaced_load_may_write_more_on_more_cpus() {
        let factors = |load: &str| {
            let text = format!("name = 't'\n[load]\n{load}");
            let workload = Workload::from_text(Path::new("t.toml"), &text).unwrap();
            [2.0, 8.0, 128.0].map(|cpus| bytes_at_most(&workload, cpus) / workload.required_bytes())
        };
        assert_eq!(factors("mode = 'max'"), [1, 4, 6]);
        assert_eq!(factors(""), [1, 1, 1]);
    }

    #[test]
    fn hosts_share_space_only_if_they_share_a_kernel_and_a_file_system() {
        let short = |hosts: [(&str, u64); 3]| {
            let spaces = hosts.map(|(kernel, free_bytes)| {
                let filesystem = (kernel.to_owned(), Some((8, 0)));
                (PathBuf::from(kernel), Space { filesystem, free_bytes })
            });
            require_shares(&spaces, 3, 300).err().map(|error| (error.directory, error.needed_bytes))
        };
        assert_eq!(short([("a", 110), ("b", 110), ("c", 110)]), None);
        assert_eq!(short([("a", 999), ("b", 109), ("c", 999)]), Some(("b".into(), 110)));
        assert_eq!(short([("a", 999), ("b", 200), ("b", 200)]), Some(("b".into(), 220)));
    }

    #[test]
    fn a_run_that_cannot_fit_is_refused_for_the_least_space_that_would_do() {
        let text = "name = 't'\nload.duration = '1h'\n\
                    matrix = { partitions = 10000, rate = '200M/s', record_bytes = '512KiB' }";
        let workload = Workload::from_text(Path::new("t.toml"), text).unwrap();
        let mut least = workload.clone();
        (least.cluster.segment_bytes, least.cluster.retention_bytes) = (2 << 20, Some(2 << 20));
        let launch = LaunchOptions {
            data_dir: std::env::temp_dir(),
            executable: "ackmark".into(),
            floors: false,
            metrics: None,
            kafka: None,
            hosts: None,
        };
        let subject = Subject::Embedded(launch);
        let settings = Settings { workload, subject, run_id: String::new() };
        let fitted = with_retention(
            &settings,
            None,
            &Progress::new(crossbeam::channel::unbounded().0, false),
        )
        .workload;
        assert_eq!(fitted.planned_bytes(), least.planned_bytes());
        assert!(fitted.planned_bytes() < settings.workload.planned_bytes() / 100);
    }
}
