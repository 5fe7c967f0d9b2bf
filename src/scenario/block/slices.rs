//! What a session adds to its cells: warm clusters, a watch on the host, and write-back.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use super::cluster::Standing;
use super::{Cells, Run};
use crate::config::cells::Block;
use crate::driver::error::DriverError;
use crate::driver::spec::CellSpec;
use crate::environment::interference::Watch;
use crate::measure::threads;
use crate::scenario::cell;
use crate::scenario::deployment::Deployment;
use crate::scenario::run::RunError;

/// The load on a new cluster before its first slice.
const WARM_UP: Duration = Duration::from_millis(80);
/// Between two passes over the files.
const FLUSH_PAUSE: Duration = Duration::from_millis(20);

/// How a session measures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Method {
    /// Clusters keep running between repeats, each of which gets a new topic.
    pub(crate) keeps_clusters: bool,
    /// Records how busy the busiest thread of each process is.
    pub(crate) samples_threads: bool,
    /// Writes the brokers' files back all along, as the kernel would under a lasting load, and
    /// times the rest.
    pub(crate) writes_back: bool,
}

/// What a session keeps between its repeats.
#[derive(Default)]
pub(in crate::scenario) struct Slices {
    pub(in crate::scenario) method: Method,
    pub(in crate::scenario) standing: Vec<Standing>,
    /// From the end of each cell's load until its records were on disk.
    pub(in crate::scenario) write_backs: Vec<Duration>,
}

/// One thread per broker. Dropping it ends them after a last pass.
pub(super) struct Flushers(Vec<(Sender<()>, JoinHandle<()>)>);

impl<'a> Run<'a> {
    pub(super) fn watch_host(&self) -> Result<Option<Watch<'a>>, RunError> {
        let (Some(_), Deployment::Managed { premises, .. }) = (&self.slices, self.deployment)
        else {
            return Ok(None);
        };
        let settings = self.settings;
        Watch::start(&premises.data_dirs(&settings.workload)).map(Some).map_err(RunError::Thread)
    }
}

impl Cells<'_, '_> {
    fn method(&self) -> Method {
        self.run.slices.as_ref().map(|it| it.method).unwrap_or_default()
    }

    /// Loads a new cluster once, so that its first slice is like the others.
    pub(super) fn warm_up(&mut self, block: &Block) -> Result<(), RunError> {
        if self.is_warm || !self.method().keeps_clusters {
            return Ok(());
        }
        let spec = cell::spec(&self.run.settings.workload, &block.cells[0], self.repeat)?;
        let topic = "warm-up".to_owned();
        let spec = CellSpec { topic, warmup: Duration::ZERO, duration: WARM_UP, ..spec };
        match self.drive(&self.fit(spec, block.durability)) {
            Ok(_) | Err(RunError::Driver(DriverError::Stopped)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) fn start_flushers(&self) -> Result<Option<Flushers>, RunError> {
        let cluster = self.system.seen().filter(|_| self.method().writes_back);
        let folders = cluster.map(|cluster| {
            Vec::from_iter(cluster.brokers().iter().map(|it| cluster.data_dir(it.id)))
        });
        folders.map(Flushers::start).transpose().map_err(RunError::Thread)
    }
}

impl Flushers {
    fn start(folders: Vec<PathBuf>) -> io::Result<Flushers> {
        let mut flushers = Flushers(Vec::new());
        for folder in folders {
            let (running, ended) = mpsc::channel::<()>();
            let thread = threads::start("write-back", move || {
                while ended.recv_timeout(FLUSH_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    flush(&folder);
                }
                flush(&folder);
            })?;
            flushers.0.push((running, thread));
        }
        Ok(flushers)
    }
}

impl Drop for Flushers {
    fn drop(&mut self) {
        let (senders, threads): (Vec<_>, Vec<_>) = self.0.drain(..).unzip();
        drop(senders);
        for thread in threads {
            let _ = thread.join();
        }
    }
}

/// Syncs each file from this thread, so that the limits of our control group apply. Errors are
/// ignored: files are renamed meanwhile, and the caller ends with syncfs(2).
fn flush(folder: &Path) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            flush(&path);
        } else {
            let _ = File::open(&path).and_then(|file| file.sync_data());
        }
    }
}
