//! A simulated broker's machine: its disk and background jobs, across restarts of its process.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::place::{self, LoopFiles, StoredPlace};
use super::{Defect, StorageRun, survivors};
use crate::cluster::log_manager::{self, LogManager, OpenReplicas};
use crate::cluster::shard::metadata_copy;
use crate::cluster::sim::disk::Disk;
use crate::cluster::sim::invariants::Violation;
use crate::cluster::sim::retention::Archive;
use crate::cluster::sim::scenarios;
use crate::cluster::sim::stats::Stats;
use crate::cluster::storage::activity::DiskActivity;
use crate::cluster::storage::simulated::{Drive, Jobs, must};
use crate::cluster::storage::watch::{DiskWatch, Hang};
use crate::cluster::storage::{self, ShardStorage, StorageError, StorageOptions};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::EarlierRun;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{LogLayout, Offset, TopicPartition};

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Clean,
    Killed,
    PowerLoss,
}

/// The offsets that a replica has reported to other nodes since its log was last truncated or
/// restarted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reported {
    pub(super) start: Offset,
    /// The highest end offset that the replica has reported as durable; `None` unless it has
    /// fetched.
    pub(super) end: Option<Offset>,
}

/// The state that all real logs of a simulated broker share.
pub(crate) struct Shared {
    pub(super) drive: Drive,
    pub(super) archive: Archive,
    pub(super) defect: Option<Defect>,
    pub(super) splices_batches: bool,
    /// Whether the disk is nearly full, as when a real broker has had to release its reserved
    /// space: small files still fit, but logs refuse records.
    pub(super) is_on_reserve: Cell<bool>,
    /// Logs as they were before a truncation, restart, deletion or crash. The files are updated in
    /// the background, so a crash can restore any of these states.
    pub(super) superseded: RefCell<BTreeMap<TopicPartition, Vec<Disk>>>,
    /// The log start and end offsets that the running process has reported to other nodes, and that
    /// must therefore survive a crash.
    pub(super) reported: RefCell<BTreeMap<TopicPartition, Reported>>,
    /// The logs that the running process has moved to `stray/` because the controllers' metadata
    /// was rebuilt while the broker was away.
    pub(super) yielded: RefCell<BTreeSet<TopicPartition>>,
    violation: RefCell<Option<Violation>>,
    stats: RefCell<Stats>,
}

impl Shared {
    pub(super) fn supersede(&self, id: TopicPartition, disk: Disk) {
        self.reported.borrow_mut().remove(&id);
        self.superseded.borrow_mut().entry(id).or_default().push(disk);
    }

    /// Records a violation. The first one ends the run after the current event.
    pub(super) fn report(&self, invariant: &'static str, what: String) {
        self.violation.borrow_mut().get_or_insert(Violation { invariant, what });
    }

    pub(super) fn count(&self, scenario: &'static str, is_reached: bool) {
        self.stats.borrow_mut().add(scenario, is_reached.into());
    }
}

pub(crate) struct Machine {
    config: Arc<BrokerConfig>,
    shared: Rc<Shared>,
    /// The running process's background jobs.
    jobs: Option<Jobs>,
    /// The running process's open files, by shard.
    pub(crate) loops: Vec<LoopFiles>,
    /// The disk operations that the running process's logs are waiting for.
    activity: Arc<DiskActivity>,
    watch: DiskWatch,
    /// The requests that the device has completed, as the kernel would count them.
    pub(crate) device_completions: u64,
}

impl Machine {
    pub(crate) fn new(config: &BrokerConfig, run: &StorageRun, archive: Archive) -> Machine {
        let seed = run.seed ^ u64::from(config.node_id.0.unsigned_abs());
        let drive = Drive::new(seed, run.block_bytes);
        drive.trust_stale_batches(run.defect == Some(Defect::StaleBatchEndsLog));
        let config = Arc::new(BrokerConfig { data_dir: drive.path().to_owned(), ..config.clone() });
        let shared = Rc::new(Shared {
            drive,
            archive,
            defect: run.defect,
            splices_batches: run.splices_batches,
            is_on_reserve: Cell::default(),
            superseded: RefCell::default(),
            reported: RefCell::default(),
            yielded: RefCell::default(),
            violation: RefCell::default(),
            stats: RefCell::default(),
        });
        Machine {
            watch: DiskWatch::new(config.replica_lag_time_max),
            config,
            shared,
            jobs: None,
            loops: Vec::new(),
            activity: Arc::default(),
            device_completions: 0,
        }
    }

    /// Attributes the disk operations that this thread completes from now on to the running
    /// process.
    pub(crate) fn attach_activity(&self) {
        Arc::clone(&self.activity).attach();
    }

    /// Runs the hung-disk check, `pause` after the previous check, and returns the hang that it
    /// finds, if any.
    pub(crate) fn watch_disk(&mut self, has_counters: bool, pause: Duration) -> Option<Hang> {
        let count = has_counters.then_some(self.device_completions);
        self.watch.observe(&self.activity, count, pause)
    }

    pub(crate) fn drive(&self) -> &Drive {
        &self.shared.drive
    }

    pub(crate) fn set_on_reserve(&self, is_on_reserve: bool) {
        self.shared.is_on_reserve.set(is_on_reserve);
    }

    pub(crate) fn hands_over_blindly(&self) -> bool {
        self.shared.is_on_reserve.get() && self.shared.defect == Some(Defect::BlindHandover)
    }

    pub(crate) fn earlier_run(&self) -> EarlierRun {
        must(log_manager::earlier_run(self.drive().path(), |line| panic!("{line}")))
    }

    /// Returns the broker's stored copy of the metadata, from which the controllers can be rebuilt.
    pub(crate) fn metadata_copy(&self) -> Option<ClusterMetadata> {
        metadata_copy::decode(&std::fs::read(self.drive().path().join(metadata_copy::FILE)).ok()?)
    }

    pub(crate) fn stats(&self) -> Stats {
        let mut stats = self.shared.stats.borrow().clone();
        stats.add(scenarios::REFUSED_BY_FULL_DISK, self.drive().refusals());
        stats
    }

    pub(crate) fn take_violation(&self) -> Option<Violation> {
        self.shared.violation.take()
    }

    /// Returns the partitions whose logs have a directory on the disk.
    pub(crate) fn stored(&self) -> impl Iterator<Item = TopicPartition> + use<> {
        place::identified_logs(self.drive().path())
    }

    /// Starts a process; returns each shard's storage.
    pub(crate) fn start(&mut self, was_clean: bool) -> Result<Vec<StoredPlace>, StorageError> {
        let (jobs, storages) = open(self.drive(), &self.config, was_clean)?;
        self.jobs = Some(jobs);
        self.activity = storages[0].preparer().activity();
        self.watch = DiskWatch::new(self.config.replica_lag_time_max);
        self.shared.yielded.take();
        self.loops = storages.iter().map(|_| LoopFiles::new(&self.shared.drive)).collect();
        let open = OpenReplicas::new(&self.config);
        let place = |(storage, files): (ShardStorage, &LoopFiles)| StoredPlace {
            logs: LogManager::new(Arc::clone(&self.config), storage, open.clone(), |_| {}),
            files: files.clone(),
            shared: Rc::clone(&self.shared),
            unserved: BTreeSet::new(),
            is_yielding: false,
        };
        Ok(storages.into_iter().zip(&self.loops).map(place).collect())
    }

    pub(crate) fn take_new_jobs(&mut self) -> Range<u64> {
        self.jobs.as_mut().map_or(0..0, Jobs::take_new)
    }

    pub(crate) fn run_job(&mut self, number: u64) {
        let _mounted = self.shared.drive.mount();
        self.attach_activity();
        self.jobs.iter_mut().for_each(|jobs| jobs.run(number));
    }

    /// Ends the process. Cuts `disks`, the record of the batches appended to each log, down to what
    /// the next process will find. Returns the number of batches lost.
    pub(crate) fn end(&mut self, end: End, disks: &mut BTreeMap<TopicPartition, Disk>) -> usize {
        self.jobs = None;
        // The checks below recover a copy of the disk. Attribute that I/O to this broker, so that
        // it does not count as another broker's.
        self.attach_activity();
        let mut has_recycled = false;
        for LoopFiles { files, .. } in self.loops.drain(..) {
            has_recycled |= files.borrow().recycled_count > 0;
            files.borrow_mut().abort();
        }
        let shared = &self.shared;
        if end == End::PowerLoss {
            shared.count(scenarios::POWER_LOSS_IN_TASK, shared.drive.lose_power());
        }
        let layout = self.config.storage.layout.under(self.config.log.durability);
        let is_crash = end != End::Clean;
        shared.count(scenarios::CRASH_WITH_JOURNAL, is_crash && layout == LogLayout::Journal);
        shared.count(scenarios::CRASH_WITH_SEGMENTS, is_crash && layout == LogLayout::Segments);
        shared.count(scenarios::CRASH_AFTER_RECYCLING, is_crash && has_recycled);
        survivors::reconcile(shared, &self.config, end, disks).unwrap_or_else(|violation| {
            shared.report(violation.invariant, violation.what);
            0
        })
    }

    /// Erases the drive. The broker must be down.
    pub(crate) fn erase(&mut self) {
        self.shared.drive.erase();
        self.shared.superseded.take();
    }
}

/// Recovers the data directory as a broker does before its shards start.
pub(super) fn open(
    drive: &Drive,
    config: &BrokerConfig,
    was_clean: bool,
) -> Result<(Jobs, Vec<ShardStorage>), StorageError> {
    let _mounted = drive.mount();
    let (jobs, preparer) = Jobs::new();
    let options = StorageOptions {
        broker: config.node_id,
        data_directory: drive.path(),
        log: &config.log,
        storage: &config.storage,
        shards: config.shards,
        pool_bytes: 0,
        preparer: &preparer,
    };
    let (storages, _) = options.open()?;
    if !was_clean {
        for partition in place::log_directories(drive.path()).into_keys() {
            storage::forget_close(&place::directory(drive.path(), partition))?;
        }
    }
    Ok((jobs, storages))
}
