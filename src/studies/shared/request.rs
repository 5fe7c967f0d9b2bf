//! Holds what the user asked of a study, and what the study returns.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use super::capacity::Goal;
use super::cost::Shortage;
use super::disk_probes::Device;
use super::need::Need;
use super::plan::Sizes;
use super::probes::PROBE_BYTES_MIN;
use super::stored::{Record, Survey};
use super::summary::number;
use crate::config::ConfigError;
use crate::config::hosts::HostFile;
use crate::harness::machine::scratch::ScratchError;
use crate::harness::machine::space_watch::Crowded;
use crate::harness::runner::run::RunError;
use crate::harness::runner::session::Jars;
use crate::studies::survey::setup::Wishes;

/// The allowed range of `--budget`.
pub(crate) const BUDGETS: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(7_200);
/// The default `--max-write`, in bytes per disk. A 1 TB SSD is rated for about 2,400 times as
/// much.
pub(crate) const WRITE_BYTES_MAX: f64 = 250e9;
/// The factor by which an advised `--max-write` exceeds the estimated minimum, because the next
/// survey's probes will give a slightly different estimate.
const ADVISED_MARGIN: f64 = 1.1;
const FIRST_PROBES_BYTES: f64 = 8.0 * PROBE_BYTES_MIN;

/// The survey that the user asked for.
#[derive(Debug)]
pub(crate) struct Request {
    /// The data directories, of which there is at least one. With `--hosts`, the directory only
    /// holds the nodes' error output.
    pub(crate) directories: Vec<PathBuf>,
    pub(crate) budget: Duration,
    /// The path and the record of the earlier survey that `--rates-from` names.
    pub(crate) earlier: Option<(PathBuf, Record)>,
    pub(crate) executable: PathBuf,
    pub(crate) options: Options,
}

/// The optional parts of a request.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) need: Option<Need>,
    /// The options of a capacity search. If this is set, the rate of `need` is searched for.
    pub(crate) goal: Option<Goal>,
    /// A warning that the flags may not mean what the user intended, which the summary repeats.
    pub(crate) question: Option<String>,
    pub(crate) sizes: Sizes,
    pub(crate) write_bytes_max: Option<u64>,
    /// The load and the sides of a survey without `need`.
    pub(crate) survey: Wishes,
    /// The keys of `[cluster]` and `[load]` that the user set.
    pub(crate) settings: BTreeMap<String, String>,
    /// Where the nodes run, if not on this machine.
    pub(crate) hosts: Option<HostFile>,
    /// Kafka's jars, if the verdict is about Kafka.
    pub(crate) kafka: Option<Jars>,
}

impl Options {
    /// Returns the write cap in bytes for a running cluster, whose number of devices is unknown.
    pub(crate) fn cluster_write_bytes_max(&self) -> f64 {
        self.write_bytes_max.map_or(WRITE_BYTES_MAX, |bytes| bytes as f64)
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SurveyError {
    #[error(transparent)]
    Directory(#[from] ScratchError),
    #[error(transparent)]
    Workload(#[from] ConfigError),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error(transparent)]
    Crowded(Crowded),
    #[error("--durability {0}: {1}")]
    NoDirect(String, String),
    #[error("--max-write: {} GB is too little for this disk; the least is about {} GB", number(.0 / 1e9), number(ADVISED_MARGIN * .1 / 1e9))]
    Wear(f64, f64),
    #[error("--max-write: {} MB is too little; the least is about {} MB for the first probes alone", number(.0 / 1e6), number(ADVISED_MARGIN * FIRST_PROBES_BYTES / 1e6))]
    ProbeWear(f64),
    #[error("{}: must be an existing directory", .0.display())]
    NoDirectory(PathBuf),
    #[error("this survey {0}: {advice}", advice = .0.advice())]
    Room(Shortage),
    #[error("{0}")]
    Unfit(String),
    #[error("{0}")]
    Node(String),
    #[error("cannot write to the data directories")]
    Probe(#[source] io::Error),
    #[error("cannot delete {}", .0.display())]
    Delete(PathBuf, #[source] io::Error),
}

/// What was measured, even if the survey ended early.
pub(crate) struct SurveyRun {
    pub(crate) survey: Survey,
    /// The name and the TOML text of each workload that has a result.
    pub(crate) workloads: Vec<(String, String)>,
    pub(crate) error: Option<SurveyError>,
}

/// Returns the most bytes that a study may write to `devices`.
pub(crate) fn write_cap(options: &Options, devices: &[Device]) -> Result<f64, SurveyError> {
    let disks: u64 = devices.iter().map(|device| device.stripes.max(1)).sum();
    let bytes =
        options.write_bytes_max.map_or(WRITE_BYTES_MAX * disks as f64, |bytes| bytes as f64);
    if bytes < FIRST_PROBES_BYTES { Err(SurveyError::ProbeWear(bytes)) } else { Ok(bytes) }
}

pub(crate) fn progress(left: Duration, what: &str) -> String {
    format!("[{}:{:02} left] {what}", left.as_secs() / 60, left.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_write_cap_grows_with_the_disks() {
        let devices = [4, 1, 0].map(|stripes| Device { stripes, ..Device::default() });
        assert_eq!(write_cap(&Options::default(), &devices).unwrap(), 6.0 * WRITE_BYTES_MAX);
        let options = Options { write_bytes_max: Some(5_000_000_000), ..Options::default() };
        assert_eq!(write_cap(&options, &devices).unwrap(), 5e9);
    }
}
