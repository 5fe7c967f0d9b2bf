//! The broker process: starts and stops the shards, which share no state and run on one thread
//! each. A shard's request handling is in [`crate::cluster::shard`].
//!
//! Reading order: `shard` (the event loop), `process` (a shard's access to disks and other shards),
//! `mailbox` (messages between shards), `events` and `gauges` (ISR events and metrics),
//! `fault_control` and `slow_disk` (injected faults), `heartbeats` (heartbeats while a write blocks
//! the event loop), `disk_monitor` (detection of a hung disk).

pub(crate) mod bench;
mod disk_monitor;
mod events;
mod fault_control;
mod gauges;
mod heartbeats;
mod mailbox;
mod process;
mod shard;
mod slow_disk;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use uuid::Uuid;

use self::disk_monitor::DiskMonitor;
use self::events::{EventSink, EventWriter};
use self::fault_control::Switches;
use self::gauges::{Gauges, Publisher, ZoneTraffic};
use self::heartbeats::HeartbeatRepeater;
use self::mailbox::Mailbox;
use self::process::Process;
use self::shard::Shard;
use self::slow_disk::SlowDisk;
use super::logging::warn;
use crate::cluster::log_manager::{self, OpenReplicas};
use crate::cluster::node::clean_shutdown::{self, LastStop, LastStopError};
use crate::cluster::node::data_directory::{self, DataDirectoryError, Owner};
use crate::cluster::object_storage::Retries;
use crate::cluster::object_storage::bucket::Bucket;
use crate::cluster::object_storage::service::{Buckets, Service, wait_for};
use crate::cluster::shard::{ControllerLink, Host, HostError, Message, ShardId, registration};
use crate::cluster::storage::{self, Preparer, ShardStorage, StorageError, StorageOptions};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::EarlierRun;
use crate::kafka::protocol::controller::Registration;
use crate::kafka::protocol::metadata::{DirectoryId, IncarnationId};
use crate::kafka::types::Engine;
use crate::runtime::engine::{self, EngineError, Limits, LoopOptions};
use crate::runtime::measure::traffic::Traffic;
use crate::runtime::measure::{clock, threads};

/// The timeout for requests to the controller, like Kafka's `controller.quorum.request.timeout.ms`.
/// The value exceeds the long poll of a metadata fetch, so an idle fetch does not time out.
const CONTROLLER_SILENCE_MAX: Duration = Duration::from_secs(2);

/// The most memory for caching the logs' batches, in bytes over all shards, that a broker allocates
/// and touches at startup. Any further memory is allocated on demand.
const POOL_BYTES_MAX: usize = 2 << 30;

/// The size in bytes of a journal's files in a broker that takes injected faults and whose segments
/// are no larger than this. A round of `ackmark torture` writes too little to fill a usual file, so
/// its faults would never meet a file that is reused or freed.
const TORTURED_FILE_BYTES: u64 = 1 << 20;

/// Why a broker failed.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// The data directory cannot be used.
    #[error("{}: {source}", path.display())]
    DataDirectory {
        /// The data directory.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The data directory could not be claimed for this broker.
    #[error(transparent)]
    NotOwned(#[from] DataDirectoryError),
    /// The listen address cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// More shards are to be pinned than there are CPUs.
    #[error("shards = {shards} with pin = true: this process may run on {cpus} CPUs only")]
    TooFewCpus {
        /// The configured number of shards.
        shards: usize,
        /// The number of CPUs that the process may use.
        cpus: usize,
    },
    /// A shard failed.
    #[error(transparent)]
    Host(#[from] HostError),
    /// A log failed; the broker stops rather than acknowledge what it did not store.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The event loop failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A thread or signal handler could not be set up.
    #[error("{operation}: {source}")]
    System {
        /// What was attempted.
        operation: &'static str,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// Runs a broker until it receives SIGTERM or SIGINT or, if `stops_with_input` is set, until
/// standard input ends. Prints one JSON line with the broker's address once it listens.
pub fn run(config: BrokerConfig, stops_with_input: bool) -> Result<(), BrokerError> {
    storage::validate(&config.log)?;
    storage::check_versions(&config.data_dir, config.storage.journal_directory.as_deref())?;
    let owner = Owner { role: "broker", node: config.node_id, cluster_id: &config.cluster_id };
    let data_directory = data_directory::claim(&config.data_dir, owner)?;
    let earlier_run = log_manager::earlier_run(&config.data_dir, |line| warn(line))
        .map_err(|source| BrokerError::DataDirectory { path: config.data_dir.clone(), source })?;
    let cpus = cpus(&config)?;
    let engine = engine_of(&config);
    if engine == Engine::Epoll && config.engine.is_none() {
        warn(format_args!("io_uring is denied here, so this broker runs on engine epoll"));
    }
    let config = Arc::new(BrokerConfig { engine: Some(engine), ..config });
    let bucket_faults = Arc::default();
    let switches = config.fault_control.then(|| Switches {
        disk: Arc::default(),
        buckets: config.replication.has_store().then(|| Arc::clone(&bucket_faults)),
    });
    let preparer = match &switches {
        Some(switches) => Preparer::start()?.with_faults(switches.disk.clone()),
        None => Preparer::start()?,
    };
    let (mailboxes, inboxes): (Vec<_>, Vec<_>) = (0..config.shards).map(|_| Mailbox::new()).unzip();
    watch_signals(mailboxes[0].clone())?;
    let disk_faults = switches.as_ref().map(|switches| switches.disk.clone());
    if stops_with_input || switches.is_some() {
        let obey = move |line| {
            if let Some(switches) = &switches {
                fault_control::handle_command(line, switches);
            }
        };
        super::watch_input(stops_with_input, obey)
            .map_err(|source| BrokerError::System { operation: "watch standard input", source })?;
    }
    let gauges: Vec<Arc<Gauges>> = (0..config.shards).map(|_| Arc::default()).collect();
    let traffic: Arc<Traffic> = Arc::default();
    let exchanged = ZoneTraffic { zone: config.rack.clone(), traffic: traffic.clone() };
    let metrics = config
        .metrics_listen
        .map(|address| gauges::serve(address, gauges.clone(), exchanged.clone()));
    let metrics = metrics.transpose()?;
    let store = match config.buckets.as_ref().filter(|_| config.replication.has_store()) {
        Some(place) => {
            let (place, zone) = (place.clone(), config.rack.clone());
            let (profile, faults) = (config.store_profile, bucket_faults);
            let buckets = Buckets { place, zone, profile, faults };
            let system =
                |source| BrokerError::System { operation: "start the object store", source };
            check_bucket(&buckets).map_err(system)?;
            Some(Service::start(buckets, traffic.clone()).map_err(system)?)
        }
        None => None,
    };
    let events = config.events_file.as_deref().map(EventWriter::start).transpose()?;
    let open_replicas = OpenReplicas::new(&config);
    let (ended, ends) = mpsc::channel();
    if let Err(error) = storage::reserve::open(&config.data_dir, config.log.segment_bytes) {
        let directory = config.data_dir.display();
        warn(format_args!(
            "{directory}: no space is reserved for retention on a full disk: {error}"
        ));
    }
    // The marker is checked first, because opening the storage may move logs out of a journal.
    let mut registration = registration_of(&config, data_directory.id)?;
    let storages = open_storage(&config, &preparer)?;
    if storages.iter().any(|storage| storage.has_lost_records) {
        (registration.previous_epoch, registration.damaged) = (None, Vec::new());
    }
    // The memory pools already have their huge pages. The kernel would zero any later huge page on
    // an event loop's thread, and so stall it.
    crate::runtime::measure::pages::avoid_huge_pages();
    for (index, (inbox, storage)) in inboxes.into_iter().zip(storages).enumerate() {
        let id = ShardId(index as u8);
        let (link, metrics) = match id {
            ShardId::FIRST => {
                let link =
                    ControllerLink::new(&config, registration.clone(), CONTROLLER_SILENCE_MAX);
                (Some(link.after(earlier_run.clone())), metrics)
            }
            _ => (None, None),
        };
        let sink = events.as_ref().map_or_else(EventSink::discarding, EventWriter::sink);
        let (config, open) = (config.clone(), open_replicas.clone());
        let mut process = Process::new(config.clone(), mailboxes.clone(), storage, open)
            .with_metrics(metrics)
            .with_traffic(traffic.clone())
            .with_store(store.clone(), mailboxes[index].clone())
            .with_events(sink);
        process.storage.is_unverified = earlier_run == EarlierRun::Unknown;
        if id == ShardId::FIRST {
            let monitor = DiskMonitor::new(&config, preparer.activity(), disk_faults.clone());
            process.heartbeats = Some(repeat_heartbeats(&config, monitor)?);
        }
        let mailbox = mailboxes[index].clone();
        let publisher = config.metrics_listen.map(|_| Publisher::new(gauges[index].clone()));
        let (disk_faults, ended) = (disk_faults.clone(), ended.clone());
        let cpu = cpus.get(index).copied();
        let activity = preparer.activity();
        let run = move || {
            activity.attach();
            let host = Host::new(id, config.clone(), clock::clock_id(), process, link);
            let mut shard = Shard::new(host, mailbox, inbox);
            shard.publisher = publisher;
            shard.slow_disk = disk_faults.map(SlowDisk::new);
            // The receiver is gone only if another shard has already failed, which ends the
            // process.
            let _ = ended.send(run_shard(shard, &config, cpu));
        };
        threads::start(&format!("shard {index}"), run)
            .map_err(|source| BrokerError::System { operation: "start a shard", source })?;
    }
    drop(ended);
    // The first failure ends the process, so that the other shards stop acknowledging writes.
    ends.into_iter().collect::<Result<(), BrokerError>>()?;
    events.into_iter().for_each(EventWriter::finish);
    Ok(())
}

/// Recovers the journals that the previous process left, and returns each shard's storage.
fn open_storage(
    config: &BrokerConfig,
    preparer: &Preparer,
) -> Result<Vec<ShardStorage>, StorageError> {
    let mut storage = config.storage.clone();
    if config.fault_control && config.log.segment_bytes <= TORTURED_FILE_BYTES {
        storage.journal_file_bytes = TORTURED_FILE_BYTES;
    }
    let options = StorageOptions {
        broker: config.node_id,
        data_directory: &config.data_dir,
        log: &config.log,
        storage: &storage,
        shards: config.shards,
        pool_bytes: config.memory_bytes_max.min(POOL_BYTES_MAX / config.shards),
        preparer,
    };
    let (storages, damages) = options.open()?;
    damages.iter().for_each(|damage| warn(format_args!("{damage}")));
    Ok(storages)
}

/// Checks this zone's bucket on a background thread and logs any error. Followers can replicate
/// without the bucket in the meantime.
fn check_bucket(buckets: &Buckets) -> io::Result<()> {
    let (place, zone) = (buckets.place.clone(), buckets.zone.clone());
    let check = move || {
        if let Err(error) = wait_for(Bucket::check(&place, zone.as_deref(), Retries::ByClient)) {
            warn(format_args!("remote_wal.buckets: {error}"));
        }
    };
    threads::start("bucket check", check).map(drop)
}

fn repeat_heartbeats(
    config: &BrokerConfig,
    monitor: DiskMonitor,
) -> Result<Arc<HeartbeatRepeater>, BrokerError> {
    HeartbeatRepeater::new(config.heartbeat_interval)
        .start(monitor)
        .map_err(|source| BrokerError::System { operation: "start the heartbeat thread", source })
}

fn engine_of(config: &BrokerConfig) -> Engine {
    config.engine.unwrap_or_else(engine::available)
}

fn run_shard(shard: Shard, config: &BrokerConfig, cpu: Option<usize>) -> Result<(), BrokerError> {
    let limits = Limits {
        frame_bytes_max: config.request_bytes_max,
        half_frame_idle_max: config.half_frame_idle_max,
    };
    let loop_options = LoopOptions { cpu, idle: config.idle };
    let shard = engine::delayed::run(engine_of(config), shard, limits, loop_options)?;
    Ok(shard.into_result()?)
}

/// Builds the broker's registration with the controller, including the previous broker epoch and
/// the damaged replicas that the check of the clean shutdown marker finds.
fn registration_of(
    config: &BrokerConfig,
    data_directory: DirectoryId,
) -> Result<Registration, BrokerError> {
    let failed = |source| BrokerError::DataDirectory { path: config.data_dir.clone(), source };
    let LastStop { previous_epoch, damaged, damages, unusable_marker } =
        clean_shutdown::read_marker(&config.data_dir).map_err(|error| match error {
            LastStopError::Io(source) => failed(source),
            LastStopError::Storage(error) => error.into(),
        })?;
    if let Some(why) = unusable_marker {
        warn(format_args!("the last stop counts as unclean: {why}"));
    }
    for damage in damages {
        warn(format_args!("changed since the last clean shutdown: {damage}"));
    }
    let incarnation = IncarnationId(Uuid::new_v4().into_bytes());
    let registration = registration(config, incarnation, data_directory);
    Ok(Registration { previous_epoch, damaged, ..registration })
}

fn watch_signals(controller_shard: Mailbox) -> Result<(), BrokerError> {
    let system = |source| BrokerError::System { operation: "watch for signals", source };
    let mut signals = Signals::new([SIGTERM, SIGINT]).map_err(system)?;
    let watch = move || signals.forever().for_each(|_| controller_shard.send(Message::Stop));
    threads::start("signals", watch).map(drop).map_err(system)
}

/// Returns the CPU to pin each shard to, or an empty list if shards are not pinned.
fn cpus(config: &BrokerConfig) -> Result<Vec<usize>, BrokerError> {
    if !config.pin {
        return Ok(Vec::new());
    }
    let system = |source| BrokerError::System { operation: "sched_getaffinity", source };
    let allowed = engine::allowed_cpus().map_err(system)?;
    if allowed.len() < config.shards {
        return Err(BrokerError::TooFewCpus { shards: config.shards, cpus: allowed.len() });
    }
    engine::affinity::reserve(&allowed, config.node_id.0, config.shards)
        .map_err(|source| BrokerError::System { operation: "sched_setaffinity", source })
}
