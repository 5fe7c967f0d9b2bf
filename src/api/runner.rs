//! Runs a workload on a local cluster.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use super::{Error, ErrorKind, Workload};
use crate::analysis::results::schema::{RunResult, Warning};
use crate::config::workload;
use crate::harness::deployment::kafka::Jars;
use crate::harness::runner::progress::Progress;
use crate::harness::runner::run::Settings;
use crate::harness::runner::subject::{LaunchOptions, Subject};
use crate::harness::runner::watched;
use crate::kafka::types::SystemKind;

/// The interval at which a run looks at the caller's stop flag.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs workloads and surveys on a cluster that it starts on this machine.
///
/// Brokers and controllers are child processes of the `ackmark` executable. The load generator runs
/// in the calling process, so build that with `--release` too. Calls block until the nodes have
/// exited and their data is deleted. They print nothing and install no signal handler.
#[derive(Clone, Debug)]
#[must_use]
pub struct Runner {
    pub(super) executable: PathBuf,
    /// The directories in which the nodes store their data. There is at least one.
    pub(super) data_dirs: Vec<PathBuf>,
    pub(super) stop: Arc<AtomicBool>,
    floors: bool,
    kafka: Option<PathBuf>,
}

impl Runner {
    /// Creates a runner whose nodes store their data below `data_dir`, which should be on the disk
    /// to measure.
    ///
    /// `executable` is the `ackmark` program of the same version as this library. A bare name is
    /// looked up in `PATH`.
    pub fn new(executable: impl Into<PathBuf>, data_dir: impl Into<PathBuf>) -> Runner {
        Runner {
            executable: executable.into(),
            data_dirs: vec![data_dir.into()],
            stop: Arc::default(),
            floors: true,
            kafka: None,
        }
    }

    /// Adds a data directory, like a repeated `--data`. The directories are assigned to the brokers
    /// round-robin. If there is one more directory than there are brokers, the controller gets the
    /// last.
    pub fn add_data_dir(mut self, data_dir: impl Into<PathBuf>) -> Runner {
        self.data_dirs.push(data_dir.into());
        self
    }

    /// Sets whether [`Runner::run`] also measures the latency floors, which are the latencies of
    /// the disk and the network without a broker. The default is `true`.
    pub fn floors(mut self, floors: bool) -> Runner {
        self.floors = floors;
        self
    }

    /// Sets the directory of Apache Kafka's jars, which workloads with `system = "kafka"` need.
    pub fn kafka(mut self, jars: impl Into<PathBuf>) -> Runner {
        self.kafka = Some(jars.into());
        self
    }

    /// Installs a flag that another thread can set to end a run early. The run then returns what it
    /// has measured so far.
    pub fn stop_flag(mut self, stop: Arc<AtomicBool>) -> Runner {
        self.stop = stop;
        self
    }

    /// Measures every cell (combination of settings) of `workload`, as `ackmark run` does, without
    /// storing the result.
    ///
    /// A failure after the first cell yields a partial result, not an error. Check
    /// [`RunResult::is_valid`] and [`RunResult::violations`] before using the measurements.
    ///
    /// # Errors
    /// If nothing was measured: the executable, a data directory or io_uring is unusable, or the
    /// first cluster failed.
    pub fn run(&self, workload: &Workload) -> Result<RunResult, Error> {
        let origin = self.origin()?;
        let mut workload = workload.0.clone();
        workload.cluster.more_data_dirs = self.data_dirs[1..].to_vec();
        let subject = Subject::Embedded(LaunchOptions {
            data_dir: self.data_dirs[0].clone(),
            executable: self.executable.clone(),
            floors: self.floors,
            metrics: None,
            kafka: self.jars(&workload)?,
            hosts: None,
        });
        let settings = Settings { workload, subject, run_id: uuid::Uuid::new_v4().to_string() };
        // The receiver is dropped at once, so progress updates are discarded.
        let (updates, _) = crossbeam::channel::unbounded();
        let mut result = self
            .with_own_stop(|stop| {
                watched::run(&settings, stop, &mut Progress::new(updates, false))
            })?
            .map_err(Error::wrap(ErrorKind::Run))?;
        result.warnings.push(Warning::background(origin));
        Ok(result)
    }

    /// Runs `work` with a stop flag that follows the caller's. A run sets its flag when it gives
    /// way to another writer, which must not stop whatever else shares the caller's flag.
    pub(super) fn with_own_stop<T>(&self, work: impl FnOnce(&AtomicBool) -> T) -> Result<T, Error> {
        let stop = &AtomicBool::new(self.stop.load(Ordering::Relaxed));
        thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            let follow = move || {
                while ended.recv_timeout(STOP_POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    stop.fetch_or(self.stop.load(Ordering::Relaxed), Ordering::Relaxed);
                }
            };
            let follower = thread::Builder::new().spawn_scoped(scope, follow);
            follower.map_err(Error::wrap(ErrorKind::Run))?;
            Ok(work(stop))
        })
    }

    /// Checks that the executable is ackmark, and returns the text of a warning that names the
    /// executable's version. The warning is for the result, whose `tool` field describes only this
    /// library.
    pub(super) fn origin(&self) -> Result<String, Error> {
        let unusable = |problem: String| {
            Error::new(
                ErrorKind::Setup,
                format!(
                    "executable {}: {problem}; pass the path of the ackmark program to Runner::new",
                    self.executable.display()
                ),
            )
        };
        let output = Command::new(&self.executable).arg("--version").stdin(Stdio::null()).output();
        let output = output
            .map_err(|error| unusable(format!("cannot run it: {error}")).caused_by(error.into()))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        match stdout.lines().next() {
            Some(version) if version.starts_with("ackmark ") => Ok(format!(
                "run through the library: the load generator ran in the calling process, and the \
                 nodes were {version}"
            )),
            _ => Err(unusable("its --version does not name ackmark".to_owned())),
        }
    }

    fn jars(&self, workload: &workload::Workload) -> Result<Option<Jars>, Error> {
        if !workload.matrix.systems.contains(&SystemKind::Kafka) {
            return Ok(None);
        }
        let directory = self.kafka.as_deref().ok_or_else(|| {
            let name = &workload.name;
            Error::new(
                ErrorKind::Setup,
                format!("{name}: matrix.system = \"kafka\": needs Runner::kafka"),
            )
        })?;
        Jars::find(directory).map(Some).map_err(Error::wrap(ErrorKind::Setup))
    }
}
