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
use crate::cluster::storage::disk::device;
use crate::cluster::storage::disk::faults::DiskFaults;
use crate::cluster::storage::disk::space::{self, Allowance};
use crate::runtime::measure::storage::StorageCounters;
use crate::runtime::measure::threads;

/// The rate of zero-filling while no log is about to roll, in bytes per second. It is about a tenth
/// of what an ordinary SSD writes.
const FILL_BYTES_PER_SECOND: u64 = 64 << 20;

/// The number of threads for background tasks, and so the number of logs whose tasks can run at the
/// same time.
const TASK_THREADS: usize = 4;

/// The suffix of a segment file that is prepared ahead. The file is renamed after the roll, when
/// its base offset is known.
pub(in crate::cluster::storage) const PREPARED_SUFFIX: &str = ".prepared";

/// Counts the segment files that were created in advance, so that no two of a process share a
/// temporary name.
static PREPARED_COUNT: AtomicU64 = AtomicU64::new(0);

/// A file ready to become a segment.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Prepared {
    pub(in crate::cluster::storage) path: PathBuf,
    /// The open file, with O_DIRECT if the segment settings require it.
    pub(in crate::cluster::storage) file: File,
    pub(in crate::cluster::storage) allocated_bytes: u64,
    /// The claim on the file's space, if it was reserved under [`SegmentSpec::reserves_whole`].
    pub(in crate::cluster::storage) allowance: Option<Allowance>,
    /// The number of leading bytes that an expired segment has already written; 0 for a new file.
    pub(in crate::cluster::storage) recycled_bytes: u64,
    /// The disk's free bytes just after a new file was created; `None` for a recycled file.
    pub(in crate::cluster::storage) available_bytes: Option<u64>,
}

/// Returns an unused name for a prepared file.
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
    let created = spec.create(&path, allocated_bytes, pause).and_then(|file| {
        let reserved = match spec.reserves_whole {
            true => spec.reserve_extent(&file, allocated_bytes),
            false => Ok(None),
        };
        Ok((file, reserved.map_err(StorageError::io("reserve the segment", &path))?))
    });
    let (file, allowance) = created.inspect_err(|_| {
        // Ignore a failure to remove the partial file, since recovery removes any that is left.
        let _ = fs::remove_file(&path);
    })?;
    if spec.syncs_prepared_name {
        device::sync_directory(directory)?;
    }
    let available_bytes = space::available_bytes(&file);
    Ok(Prepared { path, file, allocated_bytes, allowance, recycled_bytes: 0, available_bytes })
}

/// A segment file requested ahead of the roll.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Order {
    spec: SegmentSpec,
    directory: PathBuf,
    allocated_bytes: u64,
    outcome: Mutex<Outcome>,
    is_urgent: AtomicBool,
    /// The number of unfinished urgent requests for segment files in the process. While it is above
    /// zero, zero-fills run at full speed.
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
    /// Marks this request for a segment file as urgent, so that zero-fills run at full speed until
    /// it is done.
    pub(in crate::cluster::storage) fn hurry(&self) {
        if !self.is_urgent.swap(true, Ordering::Relaxed) {
            self.urgent.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(in crate::cluster::storage) fn is_pending(&self) -> bool {
        matches!(*lock(&self.outcome), Outcome::Pending)
    }

    /// Returns the disk's free bytes just after the requested file was created
    /// ([`Prepared::available_bytes`]), or `None` while the file is not ready.
    pub(in crate::cluster::storage) fn available_bytes(&self) -> Option<u64> {
        match &*lock(&self.outcome) {
            Outcome::Finished(Ok(prepared)) => prepared.available_bytes,
            _ => None,
        }
    }

    /// Takes the prepared file, or the error of preparing it. If there is no result yet, cancels
    /// the request and returns `None`.
    pub(in crate::cluster::storage) fn take(&self) -> Option<Result<Prepared, StorageError>> {
        match std::mem::replace(&mut *lock(&self.outcome), Outcome::Taken) {
            Outcome::Finished(result) => Some(result),
            Outcome::Pending | Outcome::Taken => None,
        }
    }

    /// Cancels this request for a segment file if it is still pending. Returns whether it did.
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

/// A handle to the background threads that serve all logs of a process. The threads end when the
/// last handle and the last log are dropped.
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
    /// Returns a handle to the same threads, whose logs are subject to the injected `faults`.
    pub fn with_faults(self, faults: Arc<DiskFaults>) -> Preparer {
        Preparer { faults: Some(faults), ..self }
    }

    pub(crate) fn faults(&self) -> Option<&DiskFaults> {
        self.faults.as_deref()
    }

    /// Returns the record of the disk operations that this process's logs wait for and complete,
    /// which the hung-disk check reads.
    pub(crate) fn activity(&self) -> Arc<DiskActivity> {
        Arc::clone(&self.activity)
    }

    /// Starts the background threads.
    ///
    /// # Errors
    /// [`StorageError::Io`] if a thread cannot be started.
    pub fn start() -> Result<Preparer, StorageError> {
        let activity = Arc::default();
        let orders = start_threads("log-preparer", 1, &activity)?;
        let tasks = start_threads("log-files", TASK_THREADS, &activity)?;
        let reclaimer = Reclaimer::start()
            .map_err(StorageError::io("start the thread", Path::new("log-reclaimer")))?;
        Ok(Preparer { orders, tasks, reclaimer, urgent: Arc::default(), faults: None, activity })
    }

    /// Creates a preparer without threads. The caller receives its jobs, and runs them in any
    /// order.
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

    /// Runs `job` on one of the threads for background tasks.
    pub(in crate::cluster::storage) fn run(&self, job: Arc<dyn Job>) {
        // The send cannot fail, because the threads outlive every sender.
        let _ = self.tasks.send(job);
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
        // The send cannot fail, because the thread outlives every sender.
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
