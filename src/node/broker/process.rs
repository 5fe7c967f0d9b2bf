//! What a shard is given by the process it lives in: logs on disk, other shards' mailboxes, the
//! broker's directory and its limits.

mod stored_logs;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use self::stored_logs::StoredLogs;
use super::events::EventSink;
use super::log::Log;
use super::mailbox::Mailbox;
use super::room::{self, OpenReplicas};
use crate::config::node::BrokerConfig;
use crate::engine::Io;
use crate::host::{HostError, Message, Opened, ShardEnv, ShardId};
use crate::measure::clock;
use crate::measure::traffic::Traffic;
use crate::node::{announce, clean_shutdown, tell};
use crate::object_storage;
use crate::object_storage::service::{Reply, Service};
use crate::protocol::broker::VouchedLog;
use crate::protocol::controller::Resources;
use crate::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::storage::{self, Recovery, ShardStorage, StorageError};
use crate::types::{BrokerEpoch, MonotonicTime, Offset, TopicPartition};

/// Connections closed for what they sent of which a shard tells.
const MISUNDERSTOOD_TOLD_MAX: u32 = 10;

/// See the module.
pub(super) struct Process {
    config: Arc<BrokerConfig>,
    mailboxes: Vec<Mailbox>,
    pub(super) storage: ShardStorage,
    /// Where metrics are served; told together with the broker's own address.
    metrics: Option<SocketAddr>,
    events: EventSink,
    /// Of all shards.
    traffic: Arc<Traffic>,
    /// The object store, and the way back from it.
    store: Option<(Service, Reply)>,
    /// Of all shards.
    open: OpenReplicas,
    /// Replicas that should be hosted but could not be opened: a limit is reached.
    unopened: BTreeSet<TopicPartition>,
    stored: StoredLogs,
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
            stored: StoredLogs::new(&config.data_dir),
            config,
            mailboxes,
            storage,
            metrics: None,
            events: EventSink::nowhere(),
            traffic: Arc::default(),
            store: None,
            open,
            unopened: BTreeSet::new(),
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

    /// Completes a start that a full disk held up, and clears the way for the log.
    fn before_open(
        &mut self,
        id: TopicPartition,
        directory: &Path,
        now: MonotonicTime,
    ) -> Result<(), StorageError> {
        let mut warnings = Vec::new();
        let started = self.storage.finish_start(now, &mut warnings);
        warnings.iter().for_each(|warning| tell(format_args!("{warning}")));
        started?;
        self.stored.claim(id, directory)?;
        self.open.check_descriptors().map_err(|source| StorageError::Io {
            action: "open the log",
            path: directory.to_owned(),
            source,
        })
    }

    /// Where a limit is reached, one partition is not served, and the others are; any other error
    /// means that what is stored cannot be trusted.
    fn not_served(
        &mut self,
        id: TopicPartition,
        directory: &Path,
        error: StorageError,
    ) -> Result<Opened<Log>, StorageError> {
        self.open.miss();
        self.stored.release(id, directory);
        let remedy = match &error {
            StorageError::Io { source, .. } => room::remedy(source),
            _ => None,
        };
        let Some(remedy) = remedy else { return Err(error) };
        // Said once.
        if self.unopened.insert(id) {
            tell(format_args!("{}: not served: {error}: {remedy}", directory.display()));
        }
        Ok(Opened::NotServed)
    }

    fn directory_error(&self, source: io::Error) -> HostError {
        HostError::Place { what: self.config.data_dir.display().to_string(), source }
    }
}

/// What recovery cut off is worth a line at once.
fn tell_of_cut(directory: &Path, recovery: &Recovery) {
    if recovery.truncated_bytes > 0 {
        tell(format_args!(
            "{}: scanned {} bytes, {} batches, cut off {} bytes{}; log end offset {}",
            directory.display(),
            recovery.scanned_bytes,
            recovery.batches,
            recovery.truncated_bytes,
            if recovery.hole { " (valid batches lay behind the first bad one)" } else { "" },
            recovery.log_end_offset,
        ));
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
        let directory = self.config.data_dir.join(format!("{name}-{}", id.partition));
        let config = match name {
            OFFSETS_TOPIC => self.config.offsets_log(),
            _ => self.config.log,
        };
        let opened = self
            .before_open(id, &directory, io.now())
            .and_then(|()| self.storage.open_log(id, &directory, &config, io));
        let (log, recovery) = match opened {
            Ok(opened) => opened,
            Err(error) => return self.not_served(id, &directory, error),
        };
        self.unopened.remove(&id);
        tell_of_cut(&directory, &recovery);
        Ok(Opened::Log(Log::new(log, config, self.open.clone())))
    }

    fn start_writes(
        &mut self,
        id: TopicPartition,
        log: &mut Log,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        self.storage.start_writes(id, &mut log.log, io, next_operation)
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
        self.storage.delete_log(id, &mut log.log, io)
    }

    fn stored_logs(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        self.stored.scan(is_own)
    }

    fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.storage.forget_log(id);
        self.stored.delete(id)
    }

    fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
        if self.storage.awaits_space() {
            // The journal may still hold records of it.
            self.stored.postpone(id);
            return Ok(());
        }
        self.stored.set_aside(id)
    }

    fn close_logs(
        &mut self,
        mut logs: Vec<(TopicPartition, Log)>,
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>> {
        let closed = storage::close_all(logs.iter_mut().map(|(_, log)| &mut log.log), io);
        let vouched = logs.iter().zip(closed).map(|((id, Log { log, .. }), closed)| {
            Ok(VouchedLog {
                directory: log.directory().file_name().unwrap_or_default().to_string_lossy().into(),
                id: *id,
                log_end_offset: log.log_end_offset(),
                last_epoch: log.contents().epochs.last().map(|(epoch, _)| *epoch),
                files: closed?,
            })
        });
        let mut vouched: Vec<_> = vouched.collect();
        // After any failure the journal keeps its entries for the next start.
        if vouched.iter().all(Result::is_ok) {
            vouched.extend(self.storage.close(io).err().map(Err));
        }
        vouched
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
        if !self.open.are_complete() {
            return Ok(());
        }
        clean_shutdown::write_marker(&self.config.data_dir, epoch, logs)
            .map_err(|source| self.directory_error(source))
    }

    fn resources(&self) -> Option<Resources> {
        room::resources(&self.config, &self.open)
    }

    fn connections_max(&self) -> u64 {
        self.open.connections_most()
    }

    fn let_clients_run(&mut self) {
        std::thread::yield_now();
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

    fn tell(&mut self, line: fmt::Arguments<'_>) {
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

    /// The first are told: a stranger may go on for ever.
    fn misunderstood(&mut self, what: fmt::Arguments<'_>) {
        if self.misunderstood < MISUNDERSTOOD_TOLD_MAX {
            self.misunderstood += 1;
            tell(format_args!("closed a connection for what it sent: {what}"));
        }
    }
}
