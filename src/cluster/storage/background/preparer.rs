//! The background threads of a process's logs, and the preparation of segment files.
//!
//! One thread prepares next segments, so that a roll never waits behind a long sync. The others
//! run the logs' task queues.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};

use super::queue::{Executor, Job, Notifier, Queue, lock};
use super::reclaim::Reclaimer;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::activity::DiskActivity;
use crate::cluster::storage::disk::allocation::{PIECE_BYTES, SegmentSpec};
use crate::cluster::storage::disk::faults::DiskFaults;
use crate::cluster::storage::disk::{device, space};
use crate::runtime::measure::storage::StorageCounters;
use crate::runtime::measure::threads;

/// Zero-fill rate while no log is about to roll: about a tenth of what a plain SSD writes.
const FILL_BYTES_PER_SECOND: u64 = 64 << 20;

/// Logs whose background tasks can run at the same time.
const TASK_THREADS: usize = 4;

/// Suffix of a segment prepared ahead. It is renamed after the roll, when its base offset is known.
pub(in crate::cluster::storage) const PREPARED_SUFFIX: &str = ".prepared";

/// Counts prepared files, so that no two of a process share a name.
static PREPARED_COUNT: AtomicU64 = AtomicU64::new(0);

/// A file ready to become a segment.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Prepared {
    pub(in crate::cluster::storage) path: PathBuf,
    /// Opened with O_DIRECT if the spec says so.
    pub(in crate::cluster::storage) file: File,
    pub(in crate::cluster::storage) allocated_bytes: u64,
    /// Bytes from its start that an expired segment has left written.
    pub(in crate::cluster::storage) recycled_bytes: u64,
    /// The free space that a new file left on the disk.
    pub(in crate::cluster::storage) available_bytes: Option<u64>,
}

/// An unused name for a prepared file.
pub(in crate::cluster::storage) fn prepared_path(directory: &Path) -> PathBuf {
    let count = PREPARED_COUNT.fetch_add(1, Ordering::Relaxed);
    directory.join(format!("next-{}-{count}{PREPARED_SUFFIX}", std::process::id()))
}

/// Creates a segment file in `directory` under a temporary name. `pause` runs between the pieces
/// of a zero-fill.
pub(in crate::cluster::storage) fn prepare(
    spec: SegmentSpec,
    directory: &Path,
    allocated_bytes: u64,
    pause: impl FnMut() -> io::Result<()>,
) -> Result<Prepared, StorageError> {
    let path = prepared_path(directory);
    let file = spec.create(&path, allocated_bytes, pause).inspect_err(|_| {
        // Best effort: recovery removes a leftover.
        let _ = fs::remove_file(&path);
    })?;
    if spec.syncs_prepared_name {
        device::sync_directory(directory)?;
    }
    let available_bytes = space::available_bytes(&file);
    Ok(Prepared { path, file, allocated_bytes, recycled_bytes: 0, available_bytes })
}

/// A segment file requested ahead of the roll.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Order {
    spec: SegmentSpec,
    directory: PathBuf,
    allocated_bytes: u64,
    outcome: Mutex<Outcome>,
    is_urgent: AtomicBool,
    /// Urgent orders of the process that are not done.
    urgent: Arc<AtomicUsize>,
    notifier: Option<Notifier>,
}

#[derive(Debug)]
enum Outcome {
    Pending,
    Finished(Result<Prepared, StorageError>),
    Taken,
}

impl Order {
    /// Fills at full speed from now on.
    pub(in crate::cluster::storage) fn hurry(&self) {
        if !self.is_urgent.swap(true, Ordering::Relaxed) {
            self.urgent.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(in crate::cluster::storage) fn is_pending(&self) -> bool {
        matches!(*lock(&self.outcome), Outcome::Pending)
    }

    /// See [`Prepared::available_bytes`]. It is known once the file is ready.
    pub(in crate::cluster::storage) fn available_bytes(&self) -> Option<u64> {
        match &*lock(&self.outcome) {
            Outcome::Finished(Ok(prepared)) => prepared.available_bytes,
            _ => None,
        }
    }

    /// The result, if there is one. Otherwise the order is cancelled.
    pub(in crate::cluster::storage) fn take(&self) -> Option<Result<Prepared, StorageError>> {
        match std::mem::replace(&mut *lock(&self.outcome), Outcome::Taken) {
            Outcome::Finished(result) => Some(result),
            Outcome::Pending | Outcome::Taken => None,
        }
    }

    /// Cancels the order unless it has a result. Returns whether it did.
    pub(in crate::cluster::storage) fn cancel_if_pending(&self) -> bool {
        let mut outcome = lock(&self.outcome);
        let is_pending = matches!(*outcome, Outcome::Pending);
        if is_pending {
            *outcome = Outcome::Taken;
        }
        is_pending
    }

    fn pause(&self) -> io::Result<()> {
        if !self.is_pending() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        if self.urgent.load(Ordering::Relaxed) == 0 {
            let ns = PIECE_BYTES as u64 * 1_000_000_000 / FILL_BYTES_PER_SECOND;
            thread::sleep(Duration::from_nanos(ns));
        }
        Ok(())
    }
}

impl Job for Order {
    fn run(self: Arc<Self>) {
        if self.is_pending() {
            let result = prepare(self.spec, &self.directory, self.allocated_bytes, || self.pause());
            let mut outcome = lock(&self.outcome);
            if matches!(*outcome, Outcome::Pending) {
                *outcome = Outcome::Finished(result);
            } else if let Ok(unwanted) = result {
                let _ = fs::remove_file(unwanted.path);
            }
        }
        if self.is_urgent.swap(true, Ordering::Relaxed) {
            self.urgent.fetch_sub(1, Ordering::Relaxed);
        }
        self.notifier.iter().for_each(Notifier::notify);
    }
}

/// Handle of the background threads that serve all logs of a process. They end when the last
/// handle and the last log are dropped.
#[derive(Clone, Debug)]
pub struct Preparer {
    orders: Sender<Arc<dyn Job>>,
    tasks: Sender<Arc<dyn Job>>,
    urgent: Arc<AtomicUsize>,
    faults: Option<Arc<DiskFaults>>,
    activity: Arc<DiskActivity>,
    pub(in crate::cluster::storage) reclaimer: Reclaimer,
}

impl Preparer {
    /// The same threads, for logs whose writes can be made to fail.
    pub fn with_faults(self, faults: Arc<DiskFaults>) -> Preparer {
        Preparer { faults: Some(faults), ..self }
    }

    pub(crate) fn faults(&self) -> Option<&DiskFaults> {
        self.faults.as_deref()
    }

    /// Returns the record of what the logs of this process wait for, and what they complete.
    pub(crate) fn activity(&self) -> Arc<DiskActivity> {
        Arc::clone(&self.activity)
    }

    /// Starts the threads.
    ///
    /// Errors: [`StorageError::Io`] if a thread cannot be started.
    pub fn start() -> Result<Preparer, StorageError> {
        let activity = Arc::default();
        let orders = start_threads("log-preparer", 1, &activity)?;
        let tasks = start_threads("log-files", TASK_THREADS, &activity)?;
        let reclaimer = Reclaimer::start()
            .map_err(StorageError::io("start the thread", Path::new("log-reclaimer")))?;
        Ok(Preparer { orders, tasks, reclaimer, urgent: Arc::default(), faults: None, activity })
    }

    /// Without threads: the caller runs the jobs, in the order it likes.
    pub(in crate::cluster::storage) fn manual() -> (Preparer, Receiver<Arc<dyn Job>>) {
        let (tasks, jobs) = unbounded();
        let (orders, reclaimer) = (tasks.clone(), Reclaimer::default());
        let (urgent, activity) = Default::default();
        (Preparer { orders, tasks, reclaimer, urgent, faults: None, activity }, jobs)
    }

    pub(in crate::cluster::storage) fn queue<E: Executor>(
        &self,
        executor: E,
        notifier: Option<Notifier>,
    ) -> Arc<Queue<E>> {
        Queue::new(executor, self.tasks.clone(), notifier)
    }

    pub(in crate::cluster::storage) fn order(
        &self,
        spec: SegmentSpec,
        directory: &Path,
        allocated_bytes: u64,
        notifier: Option<Notifier>,
    ) -> Arc<Order> {
        let order = Arc::new(Order {
            spec,
            directory: directory.to_path_buf(),
            allocated_bytes,
            outcome: Mutex::new(Outcome::Pending),
            is_urgent: AtomicBool::new(false),
            urgent: Arc::clone(&self.urgent),
            notifier,
        });
        // The thread outlives every sender.
        let _ = self.orders.send(Arc::clone(&order) as Arc<dyn Job>);
        order
    }
}

fn start_threads(
    name: &str,
    count: usize,
    counts: &Arc<DiskActivity>,
) -> Result<Sender<Arc<dyn Job>>, StorageError> {
    let (sender, jobs): (_, Receiver<Arc<dyn Job>>) = unbounded();
    for jobs in std::iter::repeat_n(jobs, count) {
        let counts = Arc::clone(counts);
        threads::start(name, move || {
            counts.attach();
            crate::runtime::engine::affinity::spread_if_isolated();
            for job in jobs {
                StorageCounters::global().time_flush(|| job.run());
            }
        })
        .map_err(StorageError::io("start the preparer thread", Path::new(name)))?;
    }
    Ok(sender)
}
