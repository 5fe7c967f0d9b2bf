//! The extra options of a run with real storage. Sizes are small enough that a few dozen batches
//! roll segments, and make the journal reuse its files and copy batches out of them.

use std::time::Duration;

use crate::cluster::sim::clients::Payloads;
use crate::cluster::sim::faults::Fault;
use crate::cluster::sim::options::Options;
use crate::cluster::sim::random::Random;
use crate::cluster::sim::retention::Limits;
use crate::config::defaults;
use crate::config::node::LogConfig;
use crate::kafka::protocol::controller::{Compat, Quirks};
use crate::kafka::types::{DurabilityMode, Flush, GroupCommit, LogLayout, Preparation, WriteBack};

const MS: fn(u64) -> Duration = Duration::from_millis;

/// The largest batch that a log accepts, in bytes. It holds three records of
/// [`Payloads::bytes_max`].
const MESSAGE_BYTES_MAX: usize = 4096;

/// A deliberate bug, to show that the simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A log creates its files only at its first append, even if it is restarted (emptied to begin
    /// at another offset) before that.
    FilesAtFirstAppend,
    /// The periodic sync that `flush.ms` causes is not counted among the log's operations in
    /// flight.
    UncountedFlush,
    /// Recovery mistakes a batch inside a record value, left over in a recycled segment, for a sign
    /// of lost writes.
    StaleBatchEndsLog,
    /// A truncation, restart or new log start offset is reported to other nodes before its
    /// background task has stored it.
    ReportedBeforeStored,
    /// Brokers trust the controllers' metadata log, even if it was restored from a backup.
    TrustedRestore,
    /// A replica that cannot append keeps its leadership.
    NoHandover,
    /// A leader with a full disk offers its partition to any in-sync replica, without waiting for a
    /// fetch from it.
    BlindHandover,
    /// A follower whose log was restarted (emptied to begin at another offset) does not fetch until
    /// that change is stored.
    FetchAfterRestart,
    /// A broker that was away while the controllers' metadata was rebuilt moves a log to `stray/`
    /// before the election, if another replica seems eligible to lead.
    EarlyYield,
    /// The hung-disk check sees only the broker's own operations, and never reads the device's
    /// counters.
    UnreadDeviceCounters,
    /// A broker whose disk is hung keeps sending heartbeats.
    HeartbeatsDespiteHang,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StorageRun {
    pub(crate) defect: Option<Defect>,
    /// The seed of the simulated disks' random streams.
    pub(crate) seed: u64,
    /// The alignment of direct writes, in bytes.
    pub(crate) block_bytes: usize,
    /// The longest duration of a write or a sync while faults are injected.
    pub(crate) write_delay_max: Duration,
    /// The longest delay before a background task runs while faults are injected.
    pub(crate) job_delay_max: Duration,
    /// The time for which faults continue after the load has ended.
    pub(crate) idle: Duration,
    /// Whether brokers are killed while a log waits for a background task.
    pub(crate) kills_before_tasks: bool,
    /// Whether logs treat every batch as a large one, which they keep in its receive buffer instead
    /// of copying it.
    pub(crate) splices_batches: bool,
}

impl StorageRun {
    /// Draws the storage options, and adapts `options` to real logs.
    pub(crate) fn draw(
        random: &mut Random,
        options: &mut Options,
        defect: Option<Defect>,
    ) -> StorageRun {
        use DurabilityMode::{Direct, DirectDsync, DirectFsync, Fsync, PageCache, PageCacheFlush};
        let interval = random.between(MS(5), MS(100));
        let flush = PageCacheFlush(Flush { messages: random.pick(&[20, u64::MAX]), interval });
        // The durability modes with the most internal states are listed twice, so that they are
        // drawn more often.
        let modes = [PageCache, flush, flush, Fsync, Direct, Direct, DirectFsync, DirectDsync];
        // Some values of `focus`, each a tenth of the runs, steer towards scenarios that plain
        // draws seldom reach.
        let focus = random.below(10);
        let (has_stale_values, has_empty_replica) = (focus == 0, focus == 1);
        let has_late_brokers = focus == 2;
        let durability = if has_stale_values { Direct } else { random.pick(&modes) };
        let block_bytes = random.pick(&[512, 512, 512, 4096]);
        let broker = &mut options.broker;
        broker.log = LogConfig {
            durability,
            commit_route: random.pick(defaults::commit_routes(durability)),
            commit_pipeline_depth: random.pick(&[1, 1, 3]),
            segment_bytes: random.pick(&[1, 2]) * (8 << 10).max(4 * block_bytes as u64),
            memory_bytes: random.pick(&[1, 1, 1 << 20]),
            message_bytes_max: MESSAGE_BYTES_MAX,
        };
        broker.storage.layout = random.pick(&LogLayout::ALL).1;
        if durability == Direct && random.chance(500) {
            broker.storage.layout = LogLayout::Segments;
        }
        let any = random.pick(&Preparation::ALL).1;
        broker.storage.preparation = random.pick(&[None, Some(any), Some(Preparation::Recycle)]);
        broker.storage.group_commit = random.pick(&GroupCommit::ALL).1;
        broker.storage.write_back = random.pick(&WriteBack::ALL).1;
        broker.storage.journal_file_bytes =
            random.pick(&[2, 8]) * (2 << 10).max(block_bytes as u64);
        if has_stale_values || has_empty_replica {
            (broker.storage.layout, broker.storage.preparation) = (LogLayout::Segments, None);
        } else if broker.storage.group_commit == GroupCommit::Whole && random.chance(200) {
            // Use larger segments: a commit group takes several writes only if a segment spans
            // several chunks of memory.
            broker.log.segment_bytes = 80 << 10;
        }

        let recycles = broker.storage.segment_preparation(durability) == Preparation::Recycle;
        let segment_bytes = broker.log.segment_bytes;
        let by_size = Limits { bytes: Some(2 * segment_bytes), ms: None };
        let by_age = Limits { bytes: None, ms: Some(random.pick(&[0, 700])) };
        let none = if recycles { by_size } else { Limits::default() };
        options.clients.retention = random.pick(&[none, by_size, by_age]);
        options.clients.produce_pause_max = random.between(MS(10), MS(40));
        options.clients.payloads =
            Some(Payloads { bytes_max: 1200, forged_per_mille: random.pick(&[0, 500, 1000]) });
        // A rebuild of the controllers' metadata needs a majority of the brokers, so two brokers
        // can miss it only in a cluster of five.
        options.broker_count = if has_late_brokers { 5 } else { options.broker_count.min(4) };
        options.partition_count = options.partition_count.min(2);
        options.duration = random.between(MS(2_000), MS(4_000));

        let faults = &mut options.faults;
        faults.weigh(&[Fault::MetadataSnapshot], random.pick(&[0, 0, 3]));
        faults.weigh(&[Fault::TopicRecreation], random.pick(&[0, 0, 1, 3]));
        if has_stale_values || has_empty_replica || has_late_brokers {
            faults.level_min = faults.level_min.max(1);
        }
        // ELR feature level 0 tolerates no unclean shutdown, and a full disk causes one.
        if faults.level_min > 0 {
            faults.weigh(&[Fault::DiskFull], random.pick(&[0, 0, 1, 2]));
            faults.weigh(&[Fault::Kill, Fault::PowerFailure], random.pick(&[1, 2, 4]));
            faults.weigh(&[Fault::PowerFailureInTask], random.pick(&[0, 2]));
            faults.weigh(&[Fault::DiskReplacement], random.pick(&[0, 1, 3]));
        }
        if has_stale_values {
            faults.weigh(&[Fault::Kill], 8);
            options.clients.retention = Limits { bytes: Some(3 * segment_bytes), ms: None };
            options.clients.payloads = Some(Payloads { bytes_max: 1200, forged_per_mille: 1000 });
        }
        if has_empty_replica {
            faults.weigh(&[Fault::DiskReplacement], 8);
            faults.weigh(&[Fault::TopicRecreation], 0);
            options.clients.retention = Limits { bytes: None, ms: Some(0) };
        }
        faults.pause_max = faults.pause_max.min(MS(500));
        faults.outage_max = faults.outage_max.min(MS(1_000));
        // Allow much slower writes under `page-cache-flush`: no append waits for the sync of
        // `flush.ms`, so the cluster goes on meanwhile.
        let slow = if durability == flush { 400 } else { 40 };
        let mut run = StorageRun {
            defect,
            seed: random.below(usize::MAX) as u64,
            block_bytes,
            write_delay_max: MS(random.pick(&[6, slow, slow])),
            job_delay_max: MS(random.pick(&[1, 5, 40])),
            idle: MS(if has_empty_replica { 2_500 } else { random.pick(&[0, 2_500]) }),
            splices_batches: false,
            kills_before_tasks: options.faults.level_min > 0 && random.chance(500),
        };
        if focus >= 6 {
            // Only KIP-966's own rules guarantee that records survive reassignments.
            options.controller.quirks = Quirks::of(Compat::Kip);
            options.partition_count = 2;
            options.faults.weigh(&[Fault::Reassignment], random.pick(&[4, 12]));
            // The longer delay lets a reassignment complete before a background task has run.
            run.job_delay_max = MS(random.pick(&[5, 40]));
        }
        options.derive_promises();
        run
    }
}
