//! What a shard is given by the process it lives in: logs on disk, other shards' mailboxes, the
//! broker's directory and its limits.

mod stored_logs;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use self::stored_logs::StoredLogs;
use super::events::EventSink;
use super::mailbox::Mailbox;
use super::room::{self, OpenReplica, OpenReplicas};
use crate::config::node::BrokerConfig;
use crate::engine::{Io, OperationId};
use crate::host::{self, HostError, Message, Opened, Place, Reading, ShardId, Wanted};
use crate::measure::clock;
use crate::measure::traffic::Traffic;
use crate::node::{announce, clean_shutdown, tell};
use crate::protocol::broker::VouchedLog;
use crate::protocol::controller::Resources;
use crate::protocol::group::coordinator::OFFSETS_TOPIC;
use crate::storage::{
    self, Contents, DiskRead, PartitionLog, Preparer, Read, Recovery, StorageError,
};
use crate::store;
use crate::store::service::{Reply, Service};
use crate::types::{BrokerEpoch, LeaderEpoch, MonotonicTime, Offset, TopicPartition};

/// Connections closed for what they sent of which a shard tells.
const MISUNDERSTOOD_TOLD_MAX: u32 = 10;

/// See the module.
pub(super) struct Process {
    config: Arc<BrokerConfig>,
    mailboxes: Vec<Mailbox>,
    preparer: Preparer,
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

/// A log, counted while it has files open.
pub(super) struct Log {
    log: PartitionLog,
    open: OpenReplicas,
    counted: Option<OpenReplica>,
    has_refused: bool,
}

impl Log {
    /// Says once why there are no files for it.
    fn refuse(&mut self, why: &dyn fmt::Display) {
        if !std::mem::replace(&mut self.has_refused, true) {
            let directory = self.log.directory().display();
            tell(format_args!("{directory}: takes no records: {why}"));
        }
    }
}

impl Process {
    pub(super) fn new(
        config: Arc<BrokerConfig>,
        mailboxes: Vec<Mailbox>,
        preparer: Preparer,
        open: OpenReplicas,
    ) -> Process {
        Process {
            stored: StoredLogs::new(&config.data_dir),
            config,
            mailboxes,
            preparer,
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

impl Place for Process {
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
        let log = match name {
            OFFSETS_TOPIC => self.config.offsets_log(),
            _ => self.config.log,
        };
        self.stored.claim(id, &directory)?;
        let opened = PartitionLog::open(&directory, id.topic, &log, &self.preparer, io);
        let (log, recovery) = match opened {
            Ok(opened) => opened,
            Err(error) => return self.not_served(id, &directory, error),
        };
        self.unopened.remove(&id);
        tell_of_cut(&directory, &recovery);
        let counted = log.has_files().then(|| self.open.one());
        Ok(Opened::Log(Log { log, open: self.open.clone(), counted, has_refused: false }))
    }

    fn stored_logs(
        &mut self,
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        self.stored.scan(is_own)
    }

    fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError> {
        self.stored.delete(id)
    }

    fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError> {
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
        vouched.collect()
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

    fn storage_report(&self, since: crate::types::MonotonicTime) -> Option<Vec<u8>> {
        super::gauges::storage_report(&self.config, since)
    }

    fn ask_store(&mut self, request: store::Request) {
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

impl host::Log for Log {
    type DiskRead = DiskRead;

    fn make_files(&mut self) -> Result<bool, StorageError> {
        if self.counted.is_some() {
            return Ok(true);
        }
        if !self.open.have_room() {
            self.refuse(&room::too_few_files());
            return Ok(false);
        }
        if let Err(error) = self.log.make_files() {
            let StorageError::Io { source, .. } = &error else { return Err(error) };
            let Some(remedy) = room::remedy(source) else { return Err(error) };
            self.refuse(&format_args!("{error}: {remedy}"));
            return Ok(false);
        }
        self.counted = Some(self.open.one());
        Ok(true)
    }

    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError> {
        self.log.append(batch, base_offset, end_offset, leader_epoch, stamp)
    }

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: Wanted,
        out: &mut Vec<Bytes>,
    ) -> Result<Reading<DiskRead>, StorageError> {
        Ok(match self.log.read(wanted.from, wanted.until, wanted.bytes_max, out)? {
            Read::Memory { end_offset, .. } => Reading::Done(end_offset),
            Read::Disk(read) => {
                io.submit_read(operation, read.file, read.position, read.length);
                Reading::Started(read)
            }
        })
    }

    fn active_segment_start(&self) -> Offset {
        storage::active_segment_start(&self.log)
    }

    fn is_in_memory(&self, from: Offset) -> bool {
        self.log.is_in_memory(from)
    }

    fn finish_read(
        &self,
        read: &DiskRead,
        bytes: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError> {
        self.log.complete_disk_read(read, bytes, out)
    }

    fn start_writes(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        self.log.start_writes(io, next_operation)
    }

    fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError> {
        self.log.written(operation, result)
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        self.log.deadline()
    }

    fn on_deadline(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<(), StorageError> {
        self.log.on_deadline(io, next_operation)
    }

    fn truncate(&mut self, io: &mut dyn Io, to: Offset) -> Result<Offset, StorageError> {
        self.log.truncate(io, to)
    }

    fn restart(&mut self, io: &mut dyn Io, at: Offset) -> Result<(), StorageError> {
        self.log.restart(io, at)
    }

    fn delete(self, io: &mut dyn Io) -> Result<(), StorageError> {
        self.log.delete(io)
    }

    fn contents(&self) -> &Contents {
        self.log.contents()
    }

    fn log_start_offset(&self) -> Offset {
        self.log.log_start_offset()
    }

    fn durable_offset(&self) -> Offset {
        self.log.durable_offset()
    }

    fn age_producers(&mut self) {
        self.log.age_producers();
    }

    fn undurable_bytes(&self) -> usize {
        self.log.undurable_bytes()
    }

    fn memory_bytes(&self) -> usize {
        storage::memory_bytes(&self.log)
    }

    fn forget_oldest(&mut self) -> bool {
        storage::forget_oldest(&mut self.log)
    }

    fn stored_bytes(&self) -> u64 {
        self.log.stored_bytes()
    }

    fn in_flight(&self) -> usize {
        self.log.in_flight()
    }

    fn name(&self) -> String {
        self.log.directory().display().to_string()
    }
}
