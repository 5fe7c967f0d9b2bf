//! What a shard is given by the process it lives in: logs on disk, other shards' mailboxes, the
//! broker's directory and its limits.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use super::events::EventSink;
use super::mailbox::Mailbox;
use crate::config::node::BrokerConfig;
use crate::engine::Io;
use crate::host::{HostError, Message, Opened, ShardEnv, ShardId};
use crate::log_manager::{self, Log, LogManager, OpenReplicas};
use crate::measure::clock;
use crate::measure::traffic::Traffic;
use crate::node::{announce, clean_shutdown, tell};
use crate::object_storage;
use crate::object_storage::service::{Reply, Service};
use crate::protocol::broker::VouchedLog;
use crate::protocol::controller::Resources;
use crate::storage::{self, ShardStorage, StorageError, reserve};
use crate::types::{BrokerEpoch, MonotonicTime, Offset, TopicPartition};

/// Connections closed for what they sent of which a shard tells.
const MISUNDERSTOOD_TOLD_MAX: u32 = 10;

/// See the module.
pub(super) struct Process {
    config: Arc<BrokerConfig>,
    mailboxes: Vec<Mailbox>,
    pub(super) storage: LogManager,
    /// Where metrics are served; told together with the broker's own address.
    metrics: Option<SocketAddr>,
    events: EventSink,
    /// Of all shards.
    traffic: Arc<Traffic>,
    /// The object store, and the way back from it.
    store: Option<(Service, Reply)>,
    has_refused: bool,
    /// Connections that were closed for what came over them, as far as they were told.
    misunderstood: u32,
}

impl Process {
    pub(super) fn new(
        config: Arc<BrokerConfig>,
        mailboxes: Vec<Mailbox>,
        storage: ShardStorage,
        open: OpenReplicas,
    ) -> Process {
        Process {
            storage: LogManager::new(config.clone(), storage, open, |line| tell(line)),
            config,
            mailboxes,
            metrics: None,
            events: EventSink::nowhere(),
            traffic: Arc::default(),
            store: None,
            has_refused: false,
            misunderstood: 0,
        }
    }

    /// With metrics served there.
    pub(super) fn with_metrics(self, metrics: Option<SocketAddr>) -> Process {
        Process { metrics, ..self }
    }

    /// With the count of all shards' bytes.
    pub(super) fn with_traffic(self, traffic: Arc<Traffic>) -> Process {
        Process { traffic, ..self }
    }

    /// With an object store that answers to `mailbox`.
    pub(super) fn with_store(self, service: Option<Service>, mailbox: Mailbox) -> Process {
        let reply: Reply = Arc::new(move |answer| mailbox.send(Message::Store(answer)));
        Process { store: service.map(|service| (service, reply)), ..self }
    }

    /// With ears for the ISR's life.
    pub(super) fn with_events(self, events: EventSink) -> Process {
        Process { events, ..self }
    }

    fn directory_error(&self, source: io::Error) -> HostError {
        HostError::Place { what: self.config.data_dir.display().to_string(), source }
    }
}

impl ShardEnv for Process {
    type Log = Log;
    type Events = EventSink;

    fn post(&mut self, to: ShardId, message: Message) {
        if let Some(mailbox) = self.mailboxes.get(usize::from(to.0)) {
            mailbox.send(message);
        }
    }

    fn open_log(
        &mut self,
        id: TopicPartition,
        name: &str,
        io: &mut dyn Io,
    ) -> Result<Opened<Log>, StorageError> {
        self.storage.open_log(id, name, io)
    }

    fn start_writes(
        &mut self,
        id: TopicPartition,
        log: &mut Log,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        self.storage.start_writes(id, log, io, next_operation)
    }

    fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        self.storage.commit(io, ready)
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
        self.storage.stored_logs(is_own)
    }

    fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.storage.delete_stored_log(id)
    }

    fn adding_replica(&mut self, id: TopicPartition, metadata_end: Offset) {
        self.storage.adding_replica(id, metadata_end);
    }

    fn last_replica_added_at(&self) -> Offset {
        self.storage.last_replica_added_at()
    }

    fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.storage.set_stored_log_aside(id)
    }

    fn close_logs(
        &mut self,
        logs: Vec<(TopicPartition, Log)>,
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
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
        // What was not even opened, nobody vouches for.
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
        tell(line);
    }

    /// Said when it happens first: who is refused wants to know why.
    fn refused(&mut self, most: u64) {
        if !std::mem::replace(&mut self.has_refused, true) {
            tell(format_args!(
                "refuses connections: {most} are open already, and the limit on open files \
                 (`ulimit -n` or LimitNOFILE) leaves no more beside the replicas'"
            ));
        }
    }

    /// Only the first are logged: a client may cause them without end.
    fn on_protocol_error(&mut self, what: fmt::Arguments<'_>) {
        if self.misunderstood < MISUNDERSTOOD_TOLD_MAX {
            self.misunderstood += 1;
            tell(format_args!("closed a connection for what it sent: {what}"));
        }
    }
}
