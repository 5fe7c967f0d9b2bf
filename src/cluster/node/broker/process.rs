//! A shard's environment in a real process: logs on disk, the other shards' mailboxes, the data
//! directory and resource limits.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use super::events::EventSink;
use super::heartbeats::HeartbeatRepeater;
use super::mailbox::{Mailbox, Peers};
use crate::cluster::log_manager::{self, Log, LogManager, OpenReplicas};
use crate::cluster::node::logging::warn;
use crate::cluster::node::{announce, clean_shutdown};
use crate::cluster::object_storage;
use crate::cluster::object_storage::service::{Reply, Service};
use crate::cluster::shard::{HostError, Message, Opened, ShardEnv, ShardId};
use crate::cluster::storage::activity::Waiter;
use crate::cluster::storage::{self, FinishedRead, ShardStorage, StorageError, reserve};
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::broker::VouchedLog;
use crate::kafka::protocol::controller::Resources;
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::types::{
    BrokerEpoch, LeaderEpoch, LogLayout, MonotonicTime, Offset, TopicPartition,
};
use crate::kafka::wire;
use crate::runtime::engine::{FramePlacer, Io};
use crate::runtime::measure::clock;
use crate::runtime::measure::traffic::Traffic;

/// The most protocol errors that a shard logs. The limit keeps a faulty client from flooding the
/// log.
const PROTOCOL_ERRORS_LOGGED_MAX: u32 = 10;

/// The stage of a shard's lifecycle. No acknowledgement waits for recovery or for a clean shutdown,
/// so those two stages may take any time without the disk counting as hung.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The shard has neither recovered a log nor written to one.
    Starting,
    /// The shard is handling the batch of events in which it opens the logs that it found on disk.
    Recovering,
    Serving,
    Closing,
}

pub(super) struct Process {
    config: Arc<BrokerConfig>,
    pub(super) peers: Peers,
    pub(super) storage: LogManager,
    /// The metrics address, which is announced with the broker's own.
    metrics: Option<SocketAddr>,
    events: EventSink,
    /// Traffic counters shared by all shards.
    traffic: Arc<Traffic>,
    /// The object store and the callback for its responses.
    store: Option<(Service, Reply)>,
    /// The thread that repeats heartbeats. Only shard 0 has one.
    pub(super) heartbeats: Option<Arc<HeartbeatRepeater>>,
    /// Tells the disk monitor that the event loop is inside a step (one event or one log
    /// operation), during which any call may block on the disk.
    loop_waiter: Waiter,
    phase: Phase,
    has_refused: bool,
    /// The number of protocol errors logged so far.
    protocol_errors: u32,
}

impl Process {
    /// Returns a placer that lets the engine receive large record sets directly into the logs'
    /// memory. Returns `None` if a journal or the remote WAL needs each batch to be contiguous.
    pub(super) fn frame_placer(&self) -> Option<FramePlacer> {
        let layout = self.config.storage.layout.under(self.config.log.durability);
        if layout == LogLayout::Journal || self.config.replication.has_store() {
            return None;
        }
        let memory = self.storage.shard_storage().frame_memory();
        Some(FramePlacer::new(move |head, is_response, length| {
            let find =
                if is_response { wire::fetched_records_at } else { wire::produced_records_at };
            memory(find(&head.to_vec().into())?, length)
        }))
    }

    pub(super) fn new(
        config: Arc<BrokerConfig>,
        mailboxes: Vec<Mailbox>,
        storage: ShardStorage,
        open: OpenReplicas,
    ) -> Process {
        Process {
            loop_waiter: storage.preparer().activity().waiter(),
            phase: Phase::Starting,
            storage: LogManager::new(config.clone(), storage, open, |line| warn(line)),
            config,
            peers: Peers::new(mailboxes),
            metrics: None,
            events: EventSink::discarding(),
            traffic: Arc::default(),
            store: None,
            heartbeats: None,
            has_refused: false,
            protocol_errors: 0,
        }
    }

    pub(super) fn with_metrics(self, metrics: Option<SocketAddr>) -> Process {
        Process { metrics, ..self }
    }

    pub(super) fn with_traffic(self, traffic: Arc<Traffic>) -> Process {
        Process { traffic, ..self }
    }

    /// Adds an object store whose responses go to `mailbox`.
    pub(super) fn with_store(self, service: Option<Service>, mailbox: Mailbox) -> Process {
        let reply: Reply = Arc::new(move |answer| mailbox.send(Message::Store(answer)));
        Process { store: service.map(|service| (service, reply)), ..self }
    }

    pub(super) fn with_events(self, events: EventSink) -> Process {
        Process { events, ..self }
    }

    /// Tells the disk monitor that the event loop has made progress and is starting its next event
    /// or log operation. Does nothing while the shard recovers or closes its logs.
    pub(super) fn begin_step(&mut self) {
        if matches!(self.phase, Phase::Starting | Phase::Serving) {
            self.loop_waiter.restart();
        }
    }

    /// Tells the disk monitor that the event loop has no work left.
    pub(super) fn end_steps(&mut self) {
        self.loop_waiter.end();
        if self.phase == Phase::Recovering {
            self.phase = Phase::Serving;
        }
    }

    fn directory_error(&self, source: io::Error) -> HostError {
        HostError::Place { what: self.config.data_dir.display().to_string(), source }
    }
}

impl ShardEnv for Process {
    type Log = Log;
    type Events = EventSink;

    fn post(&mut self, to: ShardId, message: Message) {
        self.peers.send(to, message);
    }

    fn open_log(
        &mut self,
        id: TopicPartition,
        name: &str,
        io: &mut dyn Io,
    ) -> Result<Opened<Log>, StorageError> {
        self.begin_step();
        // Only recovering an existing log suspends the disk monitor's watch on the event loop.
        // Creating a new log does not.
        if self.phase == Phase::Starting && self.storage.has_log_to_recover(id, name) {
            self.phase = Phase::Recovering;
            self.loop_waiter.end();
        }
        self.storage.open_log(id, name, io)
    }

    fn start_writes(
        &mut self,
        id: TopicPartition,
        log: &mut Log,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        if self.phase == Phase::Starting {
            self.phase = Phase::Serving;
        }
        self.begin_step();
        self.storage.start_writes(id, log, io, next_operation)
    }

    fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        self.storage.commit(io, ready)
    }

    #[inline]
    fn take_read(&mut self) -> Option<FinishedRead> {
        self.storage.shard_storage().take_read()
    }

    fn begin_delete(
        &mut self,
        id: TopicPartition,
        log: &mut Log,
        io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        self.storage.begin_delete(id, log, io)
    }

    fn stored_logs(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        // The clean shutdown marker is removed here because shard 0 makes this call before any
        // shard changes a log. A broker that halts earlier keeps its marker.
        clean_shutdown::remove_marker(&self.config.data_dir)
            .map_err(|source| self.directory_error(source))?;
        self.storage.stored_logs(is_own)
    }

    fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.storage.delete_stored_log(id)
    }

    fn adding_replica(&mut self, id: TopicPartition, metadata_end: Offset) {
        self.storage.adding_replica(id, metadata_end);
    }

    fn expect_epoch(&mut self, current: LeaderEpoch) {
        self.storage.expect_epoch(current);
    }

    fn last_replica_added_at(&self) -> Offset {
        self.storage.last_replica_added_at()
    }

    fn copy_metadata(&mut self, metadata: &ClusterMetadata, added: Option<&[(Offset, Record)]>) {
        self.storage.copy_metadata(metadata, added);
    }

    fn set_metadata_outdated(&mut self) {
        self.storage.set_metadata_outdated();
    }

    fn yield_logs(&mut self, keeps: &dyn Fn(TopicPartition) -> bool) -> Result<(), HostError> {
        self.storage.yield_logs(keeps)
    }

    fn is_superseded(&self, id: TopicPartition) -> bool {
        self.storage.is_superseded(id)
    }

    fn adopt_log(&mut self, id: TopicPartition) -> Result<(), StorageError> {
        self.storage.adopt_log(id)
    }

    fn is_drive_hung(&self) -> bool {
        self.heartbeats.as_ref().is_some_and(|repeater| repeater.is_drive_hung())
    }

    fn set_last_heartbeat(&mut self, heartbeat: Option<(SocketAddr, Bytes)>) {
        if let Some(repeater) = &self.heartbeats {
            repeater.set_last(heartbeat, clock::now());
        }
    }

    fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.storage.set_stored_log_aside(id)
    }

    fn close_logs(
        &mut self,
        logs: Vec<(TopicPartition, Log)>,
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
        self.phase = Phase::Closing;
        self.end_steps();
        self.storage.close_logs(logs, io)
    }

    fn wall_ms(&self) -> i64 {
        clock::wall_ms()
    }

    fn listening(&mut self, bound: SocketAddr) -> Result<(), HostError> {
        announce(bound, self.metrics)
            .map_err(|source| HostError::Place { what: "announce the address".to_owned(), source })
    }

    fn mark_clean(&mut self, epoch: BrokerEpoch, logs: &[VouchedLog]) -> Result<(), HostError> {
        // No clean shutdown marker is written while some logs have not been opened, because it
        // could not cover them.
        if !self.storage.open_replicas().are_complete() {
            return Ok(());
        }
        let write = || clean_shutdown::write_marker(&self.config.data_dir, epoch, logs);
        reserve::with_space(&self.config.data_dir, storage::is_full, write)
            .map_err(|source| self.directory_error(source))
    }

    fn resources(&self) -> Option<Resources> {
        log_manager::resources(&self.config, self.storage.open_replicas())
    }

    fn connections_max(&self) -> u64 {
        self.storage.open_replicas().connections_most()
    }

    fn let_clients_run(&mut self) {
        // A pinned shard has its CPU to itself.
        if !self.config.pin {
            std::thread::yield_now();
        }
    }

    fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    fn storage_report(&self, since: MonotonicTime) -> Option<Vec<u8>> {
        super::gauges::storage_report(&self.config, since)
    }

    fn ask_store(&mut self, request: object_storage::Request) {
        if let Some((service, reply)) = &self.store {
            service.ask(request, reply.clone());
        }
    }

    fn events(&mut self) -> &mut EventSink {
        &mut self.events
    }

    fn log(&mut self, line: fmt::Arguments<'_>) {
        warn(line);
    }

    /// Logs the reason the first time that a connection is refused.
    fn refused(&mut self, most: u64) {
        if !std::mem::replace(&mut self.has_refused, true) {
            warn(format_args!(
                "refusing connections: {most} are open already, and the limit on open files \
                 (`ulimit -n` or LimitNOFILE) allows no more beside the replicas' files"
            ));
        }
    }

    /// Logs a protocol error. Only the first few are logged, because a client could cause any
    /// number.
    fn on_protocol_error(&mut self, what: fmt::Arguments<'_>) {
        if self.protocol_errors < PROTOCOL_ERRORS_LOGGED_MAX {
            self.protocol_errors += 1;
            warn(format_args!("closed a connection after an invalid request: {what}"));
        }
    }
}
