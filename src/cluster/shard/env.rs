//! A shard's environment besides its connections: logs, its process, and sinks for events.

use std::fmt;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;

use super::error::HostError;
use super::isr_watch::IsrEvents;
use super::message::{Message, ShardId};
use crate::cluster::object_storage;
use crate::cluster::storage::{Contents, SegmentSummary, StorageError};
use crate::kafka::protocol::broker::VouchedLog;
use crate::kafka::protocol::controller::Resources;
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::types::{
    BrokerEpoch, Flush, LeaderEpoch, MonotonicTime, Offset, ProducerId, TopicPartition,
};
use crate::runtime::engine::{Io, OperationId};
use crate::runtime::measure::traffic::Traffic;

/// What a broker process or the simulator supplies to one shard.
pub trait ShardEnv {
    /// A replica's log.
    type Log: Log;
    /// The sink for ISR events.
    type Events: IsrEvents;

    /// Hands a message to another shard of this broker. Dropped if that shard has ended.
    fn post(&mut self, to: ShardId, message: Message);

    /// Opens (and recovers) the log of the replica of `name`'s partition `id`.
    ///
    /// # Errors
    /// What is stored cannot be trusted.
    fn open_log(
        &mut self,
        id: TopicPartition,
        name: &str,
        io: &mut dyn Io,
    ) -> Result<Opened<Self::Log>, StorageError>;

    /// Lists this shard's logs on disk; `is_own` picks them by topic name and partition. Called once,
    /// before any log is opened.
    ///
    /// # Errors
    /// The data directory cannot be read.
    fn stored_logs(
        &mut self,
        _is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError> {
        Ok(Vec::new())
    }

    /// Deletes the log of `id`, if it is one of [`ShardEnv::stored_logs`] and has not been opened.
    ///
    /// # Errors
    /// Its name may still be taken.
    fn delete_stored_log(&mut self, _id: TopicPartition) -> Result<(), HostError> {
        Ok(())
    }

    /// As [`ShardEnv::delete_stored_log`], but keeps the files under another name.
    ///
    /// # Errors
    /// Its name may still be taken.
    fn set_stored_log_aside(&mut self, _id: TopicPartition) -> Result<(), HostError> {
        Ok(())
    }

    /// The log of `id` is about to be opened for a reassignment, which the metadata log records
    /// below `metadata_end`.
    fn adding_replica(&mut self, _id: TopicPartition, _metadata_end: Offset) {}

    /// The log that is opened next should have no batch of a leader epoch above `current`.
    #[doc(hidden)]
    fn expect_epoch(&mut self, _current: LeaderEpoch) {}

    /// The highest offset that an earlier process passed to [`ShardEnv::adding_replica`].
    fn last_replica_added_at(&self) -> Offset {
        Offset::ZERO
    }

    /// On shard 0: keeps a copy of `metadata`, which the broker is about to act on. `added` holds
    /// the records since the last call, unless a snapshot has replaced them.
    fn copy_metadata(&mut self, _metadata: &ClusterMetadata, _added: Option<&[(Offset, Record)]>) {}

    /// On shard 0: stores that the logs are ahead of that copy.
    fn set_metadata_outdated(&mut self) {}

    /// On shard 0, before any shard lists its logs: sets those of all shards aside for good, except
    /// the ones that it `keeps`. Those are marked as superseded.
    #[doc(hidden)]
    fn yield_logs(&mut self, _keeps: &dyn Fn(TopicPartition) -> bool) -> Result<(), HostError> {
        let what = "set the logs aside".to_owned();
        Err(HostError::Place { what, source: io::ErrorKind::Unsupported.into() })
    }

    /// Whether the log of `id` is marked as superseded. Deleting such a log only sets it aside.
    #[doc(hidden)]
    fn is_superseded(&self, _id: TopicPartition) -> bool {
        false
    }

    /// Durably removes that mark.
    #[doc(hidden)]
    fn adopt_log(&mut self, _id: TopicPartition) -> Result<(), StorageError> {
        Ok(())
    }

    /// On shard 0: whether the drive has stopped completing writes and syncs.
    #[doc(hidden)]
    fn is_drive_hung(&self) -> bool {
        false
    }

    /// On shard 0: the heartbeat that was just sent to a controller; `None` once that connection ends.
    #[doc(hidden)]
    fn set_last_heartbeat(&mut self, _heartbeat: Option<(SocketAddr, Bytes)>) {}

    /// [`Log::start_writes`], for an environment whose logs are committed together.
    ///
    /// # Errors
    /// See [`Log`].
    fn start_writes(
        &mut self,
        _id: TopicPartition,
        log: &mut Self::Log,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError> {
        log.start_writes(io, next_operation)
    }

    /// Commits what the logs have queued, and pushes those that need [`ShardEnv::start_writes`] again
    /// to `ready`.
    ///
    /// # Errors
    /// See [`Log`].
    fn commit(
        &mut self,
        _io: &mut dyn Io,
        _ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError> {
        Ok(())
    }

    /// A replica is deleted, and a log of the same name may be opened from now on.
    /// [`Log::delete`] follows once nothing is in flight.
    ///
    /// # Errors
    /// See [`Log`].
    fn begin_delete(
        &mut self,
        _id: TopicPartition,
        _log: &mut Self::Log,
        _io: &mut dyn Io,
    ) -> Result<(), StorageError> {
        Ok(())
    }

    /// Closes logs for good, so that the next start scans nothing. Returns the clean-shutdown
    /// entry of each, in order.
    fn close_logs(
        &mut self,
        logs: Vec<(TopicPartition, Self::Log)>,
        io: &mut dyn Io,
    ) -> Vec<Result<VouchedLog, StorageError>>;

    /// Milliseconds since the Unix epoch, for records that tools read.
    fn wall_ms(&self) -> i64;

    /// Reports the address that shard 0 has bound.
    ///
    /// # Errors
    /// The address cannot be published.
    fn listening(&mut self, bound: SocketAddr) -> Result<(), HostError>;

    /// Leaves the mark of a clean stop: every log of every shard is closed, and `logs` is vouched
    /// for. Nothing is marked where a replica could not even be opened.
    ///
    /// # Errors
    /// The directory then counts as not cleanly shut down.
    fn mark_clean(&mut self, epoch: BrokerEpoch, logs: &[VouchedLog]) -> Result<(), HostError>;

    /// The broker's capacity for replicas and connections; `None` if unknown.
    fn resources(&self) -> Option<Resources> {
        None
    }

    /// Connections that this process may have open, over all shards.
    fn connections_max(&self) -> u64 {
        u64::MAX
    }

    /// Gives the CPU to clients that just got a response, if they share it.
    fn let_clients_run(&mut self) {}

    /// Where the broker's shards count the bytes they exchange.
    fn traffic(&self) -> &Traffic;

    /// The process's storage counters and its events from `since` on, as JSON.
    fn storage_report(&self, _since: MonotonicTime) -> Option<Vec<u8>> {
        None
    }

    /// Sends a request to the object store; [`Message::Store`] brings the response.
    fn ask_store(&mut self, request: object_storage::Request);

    /// Sink for ISR events.
    fn events(&mut self) -> &mut Self::Events;

    /// Writes a line to the broker's log. Implement this: `shard` does no I/O, so by default the
    /// line is discarded.
    fn log(&mut self, line: fmt::Arguments<'_>) {
        self.tell(line);
    }

    /// Reports a protocol error, for which a connection is closed.
    fn on_protocol_error(&mut self, what: fmt::Arguments<'_>) {
        self.misunderstood(what);
    }

    #[doc(hidden)]
    fn tell(&mut self, _line: fmt::Arguments<'_>) {}

    #[doc(hidden)]
    fn misunderstood(&mut self, _what: fmt::Arguments<'_>) {}

    /// A connection beyond the `most` that this shard may have was closed at once.
    fn refused(&mut self, _most: u64) {}
}

/// The outcome of opening a log.
pub enum Opened<L> {
    /// It is open.
    Log(L),
    /// A limit is reached, which has been logged: this replica is not served, the others are.
    NotServed,
}

/// The outcome of starting a read.
pub enum LogRead<R> {
    /// The batches were in memory; the offset after the last batch.
    Done(Offset),
    /// A disk read is under way: [`Log::finish_read`] takes its result.
    Started(R),
}

/// A replica's log. Errors take it offline: the broker must not acknowledge what it did not store.
pub trait Log {
    /// A disk read under way.
    type DiskRead;

    /// Before records are appended: a log may have no files until then. Returns whether it has them now; if
    /// not, a limit is reached, which has been logged, and the log stays as it is.
    ///
    /// # Errors
    /// See the trait.
    fn make_files(&mut self) -> Result<bool, StorageError> {
        Ok(true)
    }

    /// Whether records may be appended. If not, the disk is full, which has been logged.
    fn has_space(&mut self) -> bool {
        true
    }

    /// The log gets no more appends, and is to write the remaining ones as fast as it can.
    fn begin_close(&mut self) {}

    /// The size of a disk read's buffer, if it is known. A large batch makes it exceed `bytes_max`.
    fn disk_read_bytes(&self, _read: &Self::DiskRead) -> Option<usize> {
        None
    }

    /// Appends one batch, whole and valid; `stamp` writes base offset and leader epoch into it.
    ///
    /// # Errors
    /// See the trait.
    fn append(
        &mut self,
        batch: &Bytes,
        base_offset: Offset,
        end_offset: Offset,
        leader_epoch: LeaderEpoch,
        stamp: bool,
    ) -> Result<(), StorageError>;

    /// Appends the first batches of a follower's `records` if that saves copying them, and returns
    /// their number. The caller appends the others.
    ///
    /// # Errors
    /// See the trait.
    fn append_in_place(&mut self, _records: &Bytes) -> Result<usize, StorageError> {
        Ok(0)
    }

    /// Pushes whole batches of `[from, until)` to `out`: one at least if there is one, then no more
    /// than `bytes_max`; or starts `operation`, which reads them from disk.
    ///
    /// # Errors
    /// See the trait.
    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        range: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<Self::DiskRead>, StorageError>;

    /// As [`Log::read`], for bytes that are only sent on: a piece may end within a batch.
    ///
    /// # Errors
    /// See the trait.
    fn read_to_send(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        range: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Result<LogRead<Self::DiskRead>, StorageError> {
        self.read(io, operation, range, out)
    }

    /// Whether the records from offset `from` on are in memory.
    fn is_in_memory(&self, from: Offset) -> bool;

    /// Pushes the batches of a finished disk read; returns the offset after the last.
    ///
    /// # Errors
    /// Why the bytes are not what the log holds; it stays online.
    fn finish_read(
        &self,
        read: &Self::DiskRead,
        bytes: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Result<Offset, StorageError>;

    /// Starts the writes that may start now; returns the new durable offset if it moved.
    ///
    /// # Errors
    /// See the trait.
    fn start_writes(
        &mut self,
        io: &mut dyn Io,
        next_operation: &mut u64,
    ) -> Result<Option<Offset>, StorageError>;

    /// An operation is done; returns the new durable offset if it moved.
    ///
    /// # Errors
    /// See the trait.
    fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError>;

    /// When [`Log::on_deadline`] is wanted.
    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }

    /// Starts what is due.
    ///
    /// # Errors
    /// See the trait.
    fn on_deadline(
        &mut self,
        _io: &mut dyn Io,
        _next_operation: &mut u64,
    ) -> Result<(), StorageError> {
        Ok(())
    }

    /// Ends the log at `to`, or before it if a batch spans `to`; returns where.
    ///
    /// # Errors
    /// See the trait.
    fn truncate(&mut self, io: &mut dyn Io, to: Offset) -> Result<Offset, StorageError>;

    /// Drops everything and begins at `at`.
    ///
    /// # Errors
    /// See the trait.
    fn restart(&mut self, io: &mut dyn Io, at: Offset) -> Result<(), StorageError>;

    /// Its segments, oldest first; the last is the active one.
    fn segments(&self) -> Vec<SegmentSummary> {
        Vec::new()
    }

    /// Raises the log start offset to `to`, at most to the durable offset. Segments wholly below it
    /// are deleted in the background.
    ///
    /// # Errors
    /// See the trait.
    fn advance_log_start(&mut self, _io: &mut dyn Io, _to: Offset) -> Result<(), StorageError> {
        Ok(())
    }

    /// Begins a new segment, unless the active one is empty.
    fn roll(&mut self) {}

    /// Sets the topic's `segment.bytes`; `None` restores the broker's.
    fn set_segment_bytes(&mut self, _bytes: Option<u64>) {}

    /// Sets the topic's `flush.messages` and `flush.ms` on a log that does not sync every write; `None`
    /// restores the broker's. Returns whether the log follows them.
    fn set_flush(&mut self, flush: Option<Flush>) -> bool {
        flush.is_none()
    }

    /// Deletes the log; nothing is in flight.
    ///
    /// # Errors
    /// See the trait.
    fn delete(self, io: &mut dyn Io) -> Result<(), StorageError>;

    /// Its end offset, leader epochs and producer state.
    fn contents(&self) -> &Contents;
    /// First offset kept.
    fn log_start_offset(&self) -> Offset;
    /// The log start offset that the next process would find. `None` for a log that stores every
    /// change before it returns.
    fn stored_start_offset(&self) -> Option<Offset> {
        None
    }
    /// Whether a crash could still undo a truncation or restart. When this or the stored start
    /// changes, [`ShardEnv::commit`] names the log.
    fn has_pending_cut(&self) -> bool {
        false
    }
    /// First offset of the segment that still grows.
    fn active_segment_start(&self) -> Offset {
        self.log_start_offset()
    }
    /// Everything below is as safe as the durability mode makes it.
    fn durable_offset(&self) -> Offset;
    /// An hour has passed: see [`crate::kafka::record::Producers::age`].
    fn age_producers(&mut self);
    /// A log that began behind deleted records takes every unknown producer for a forgotten one.
    /// Those with ids from `first_unissued` on are new instead.
    fn bound_forgotten_producers(&mut self, _first_unissued: ProducerId) {}
    /// Bytes appended that are not durable yet.
    fn undurable_bytes(&self) -> usize;
    /// Bytes of memory that recent batches take.
    fn memory_bytes(&self) -> usize {
        0
    }
    /// Gives memory back: the oldest batches there, if they are durable, are read from disk from now on.
    /// Returns whether there were any.
    fn forget_oldest(&mut self) -> bool {
        false
    }
    /// Bytes of the batches kept.
    fn stored_bytes(&self) -> u64;
    /// Operations in flight.
    fn in_flight(&self) -> usize;
    /// Its name in log lines.
    fn name(&self) -> String;
}

/// The range of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRange {
    /// The first offset.
    pub from: Offset,
    /// Exclusive end.
    pub until: Offset,
    /// The size limit, which the first batch may exceed.
    pub bytes_max: usize,
}
