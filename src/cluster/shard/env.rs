//! The traits through which a shard reaches everything except its connections: logs, other shards,
//! the process, and sinks for events.

use std::fmt;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;

use super::error::HostError;
use super::isr_watch::IsrEvents;
use super::message::{Message, ShardId};
use crate::cluster::object_storage;
use crate::cluster::storage::{Contents, FinishedRead, SegmentSummary, StorageError};
use crate::kafka::protocol::broker::VouchedLog;
use crate::kafka::protocol::controller::Resources;
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::types::{
    BrokerEpoch, Flush, LeaderEpoch, MonotonicTime, Offset, ProducerId, TopicPartition,
};
use crate::runtime::engine::{Io, OperationId};
use crate::runtime::measure::traffic::Traffic;

/// What a broker process or the simulator supplies to one shard.
///
/// Methods that read or change stored state have no default, so that no environment can omit one.
pub trait ShardEnv {
    /// A replica's log.
    type Log: Log;
    /// The sink for ISR events.
    type Events: IsrEvents;

    /// Sends a message to another shard of this broker. The message is dropped if that shard has
    /// ended.
    fn post(&mut self, to: ShardId, message: Message);

    /// Opens the log of partition `id` of the topic `name`, recovering it if necessary.
    ///
    /// # Errors
    /// The stored log cannot be trusted.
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
        is_own: &dyn Fn(&str, TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, HostError>;

    /// Deletes the log of `id`, if it is one of [`ShardEnv::stored_logs`] and has not been opened.
    ///
    /// # Errors
    /// The deletion failed, so the log's directory name may still be taken.
    fn delete_stored_log(&mut self, id: TopicPartition) -> Result<(), HostError>;

    /// Moves the log of `id` aside by renaming its directory, if it is one of
    /// [`ShardEnv::stored_logs`] and has not been opened. Its files are kept.
    ///
    /// # Errors
    /// The rename failed, so the log's directory name may still be taken.
    fn set_stored_log_aside(&mut self, id: TopicPartition) -> Result<(), HostError>;

    /// Notes that the log of `id` is about to be opened for a reassignment. The reassignment's
    /// record lies below offset `metadata_end` of the metadata log.
    fn adding_replica(&mut self, id: TopicPartition, metadata_end: Offset);

    /// Announces the partition's `current` leader epoch before its log is opened. The log should
    /// have no batch with a higher epoch.
    fn expect_epoch(&mut self, current: LeaderEpoch);

    /// Returns the metadata log offset below which lies the latest reassignment that gave an
    /// earlier process of this broker a replica, as recorded by [`ShardEnv::adding_replica`].
    fn last_replica_added_at(&self) -> Offset;

    /// Stores a copy of `metadata`, which the broker is about to act on. `added` holds the records
    /// since the last call, or is `None` if a snapshot has replaced them. Called only on shard 0.
    fn copy_metadata(&mut self, metadata: &ClusterMetadata, added: Option<&[(Offset, Record)]>);

    /// Durably records that the broker's logs are ahead of its stored copy of the cluster metadata.
    /// Called only on shard 0.
    fn set_metadata_outdated(&mut self);

    /// Handles the stored logs of all shards after the controllers were rebuilt from metadata that
    /// lacks this broker's last changes. Each log is moved aside for good, unless `keeps` returns
    /// true for it. A kept log is marked as superseded: it may be elected, but must not follow a
    /// leader. Called only on shard 0, before any shard lists its logs.
    fn yield_logs(&mut self, keeps: &dyn Fn(TopicPartition) -> bool) -> Result<(), HostError>;

    /// Whether the log of `id` is marked as superseded, which means that it predates a rebuild of
    /// the controllers' metadata that this broker missed. Deleting a marked log only moves it
    /// aside.
    fn is_superseded(&self, id: TopicPartition) -> bool;

    /// Makes the log of `id` an ordinary log again, by durably removing the mark which says that it
    /// predates a rebuild of the controllers' metadata.
    fn adopt_log(&mut self, id: TopicPartition) -> Result<(), StorageError>;

    /// Returns whether the disk has stopped completing writes and syncs. Called only on shard 0.
    fn is_drive_hung(&self) -> bool {
        false
    }

    /// Records the heartbeat that was just sent, with the controller's address, so that another
    /// thread can repeat it while a write blocks the event loop. `None` means that the connection
    /// has ended. Called only on shard 0.
    fn set_last_heartbeat(&mut self, _heartbeat: Option<(SocketAddr, Bytes)>) {}

    /// Calls [`Log::start_writes`]. An environment that commits its logs together overrides this
    /// method.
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

    /// Starts the writes that the logs have queued to be committed together, and pushes the logs
    /// that need [`ShardEnv::start_writes`] again to `ready`.
    ///
    /// # Errors
    /// See [`Log`].
    fn commit(
        &mut self,
        io: &mut dyn Io,
        ready: &mut Vec<TopicPartition>,
    ) -> Result<(), StorageError>;

    /// Takes the result of a log's disk read that ran on a background thread, and for which no
    /// event arrives.
    fn take_read(&mut self) -> Option<FinishedRead> {
        None
    }

    /// Begins deleting a replica's log, after which a new log of the same name may be opened.
    /// [`Log::delete`] follows once the old log has no operation in flight.
    ///
    /// # Errors
    /// See [`Log`].
    fn begin_delete(
        &mut self,
        id: TopicPartition,
        log: &mut Self::Log,
        io: &mut dyn Io,
    ) -> Result<(), StorageError>;

    /// Closes `logs` cleanly, so that the next start need not scan them. Returns each log's entry
    /// for the clean shutdown marker, in the same order.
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

    /// Writes the clean shutdown marker, which lists `logs`. Call it once every log of every shard
    /// is closed. No marker is written if any replica's log could not be opened.
    ///
    /// # Errors
    /// The marker could not be written, so the directory counts as not cleanly shut down.
    fn mark_clean(&mut self, epoch: BrokerEpoch, logs: &[VouchedLog]) -> Result<(), HostError>;

    /// The broker's capacity for replicas and connections; `None` if unknown.
    fn resources(&self) -> Option<Resources> {
        None
    }

    /// Returns the most client connections that this process may have open, over all shards.
    fn connections_max(&self) -> u64 {
        u64::MAX
    }

    /// Yields the CPU, so that clients on the same CPU that have just been sent a response can run.
    fn let_clients_run(&mut self) {}

    /// Returns the counters of bytes exchanged with other processes, which all shards of the broker
    /// share.
    fn traffic(&self) -> &Traffic;

    /// The process's storage counters and its events from `since` on, as JSON.
    fn storage_report(&self, _since: MonotonicTime) -> Option<Vec<u8>> {
        None
    }

    /// Sends a request to the object store; [`Message::Store`] brings the response.
    fn ask_store(&mut self, request: object_storage::Request);

    /// Sink for ISR events.
    fn events(&mut self) -> &mut Self::Events;

    /// Writes a line to the broker's log.
    fn log(&mut self, line: fmt::Arguments<'_>);

    /// Reports a protocol error, for which a connection is closed.
    fn on_protocol_error(&mut self, what: fmt::Arguments<'_>);

    /// Reports that a new connection was closed at once, because this shard already has its limit
    /// of `most` connections.
    fn refused(&mut self, _most: u64) {}
}

/// The outcome of opening a log.
pub enum Opened<L> {
    /// The log is open.
    Log(L),
    /// A resource limit is reached, which has been logged. This replica is not served, but the
    /// others are.
    NotServed,
}

/// The outcome of starting a read.
pub enum LogRead<R> {
    /// The batches were in memory and have been returned. The value is the offset after the last
    /// one.
    Done(Offset),
    /// A disk read is under way: [`Log::finish_read`] takes its result.
    Started(R),
}

/// A replica's log. Errors take it offline: the broker must not acknowledge what it did not store.
pub trait Log {
    /// A disk read under way.
    type DiskRead;

    /// Creates the log's files if it has none yet. Call it before appending records.
    ///
    /// Returns whether the log has files now. If not, a resource limit is reached, which has been
    /// logged, and the log is unchanged.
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

    /// Tells the log that it will get no more appends, and should write the pending ones as fast as
    /// it can.
    fn begin_close(&mut self) {}

    /// The size of a disk read's buffer, if it is known. A large batch makes it exceed `bytes_max`.
    fn disk_read_bytes(&self, _read: &Self::DiskRead) -> Option<usize> {
        None
    }

    /// Appends one complete and validated batch. If `stamp` is set, `base_offset` and
    /// `leader_epoch` are written into the stored batch.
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

    /// Appends the leading batches of `records`, which a follower has fetched, if the log can keep
    /// them without copying. Returns the number of batches appended; the caller appends the others.
    ///
    /// # Errors
    /// See the trait.
    fn append_in_place(&mut self, _records: &Bytes) -> Result<usize, StorageError> {
        Ok(0)
    }

    /// Reads the whole batches in `range`. If they are in memory, pushes them to `out`: at least
    /// one if any exists, and further ones only up to `bytes_max`. Otherwise starts a disk read
    /// with the id `operation`.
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

    /// Reads like [`Log::read`], for bytes that are only sent on and never parsed. A piece pushed
    /// to `out` may therefore end within a batch.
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

    /// Pushes the batches of a finished disk read to `out`, and returns the offset after the last
    /// one.
    ///
    /// # Errors
    /// The bytes that were read are not what the log should hold. This error does not take the log
    /// offline.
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

    /// Handles the completion of a write or sync. Returns the new durable offset if it advanced.
    ///
    /// # Errors
    /// See the trait.
    fn written(
        &mut self,
        operation: OperationId,
        result: io::Result<()>,
    ) -> Result<Option<Offset>, StorageError>;

    /// Returns the time at which [`Log::on_deadline`] should next be called, if any.
    fn deadline(&self) -> Option<MonotonicTime> {
        None
    }

    /// Starts the disk operations that were waiting for [`Log::deadline`].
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

    /// Truncates the log to the offset `to`, or to the start of the batch that spans `to`. Returns
    /// the new log end offset.
    ///
    /// # Errors
    /// See the trait.
    fn truncate(&mut self, io: &mut dyn Io, to: Offset) -> Result<Offset, StorageError>;

    /// Discards all records, and restarts the log empty at the offset `at`.
    ///
    /// # Errors
    /// See the trait.
    fn restart(&mut self, io: &mut dyn Io, at: Offset) -> Result<(), StorageError>;

    /// Returns the log's segments, oldest first. The last is the active segment.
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

    /// Sets the topic's `flush.messages` and `flush.ms` on a log that does not sync every write;
    /// `None` restores the broker's values. Returns whether the log obeys the new setting.
    fn set_flush(&mut self, flush: Option<Flush>) -> bool {
        flush.is_none()
    }

    /// Deletes the log. The caller ensures that no operation is in flight.
    ///
    /// # Errors
    /// See the trait.
    fn delete(self, io: &mut dyn Io) -> Result<(), StorageError>;

    /// Returns the log's end offset, leader epochs and producer state.
    fn contents(&self) -> &Contents;
    /// Returns the offset of the first record that the log retains.
    fn log_start_offset(&self) -> Offset;
    /// Returns the log start offset that a restart would find on disk. Returns `None` for a log
    /// that stores every change before it returns.
    fn stored_start_offset(&self) -> Option<Offset> {
        None
    }
    /// Returns whether a crash could still undo a truncation or a restart of the log. Whenever this
    /// or the stored start offset changes, [`ShardEnv::commit`] pushes the log to its `ready` list.
    fn has_pending_cut(&self) -> bool {
        false
    }
    /// Returns the first offset of the active segment, to which records are appended.
    fn active_segment_start(&self) -> Offset {
        self.log_start_offset()
    }
    /// Returns the offset below which every record is as safe as the durability mode promises.
    fn durable_offset(&self) -> Offset;
    /// Ages the state of the log's idempotent producers by one hour, so that idle producers are
    /// eventually forgotten. See [`crate::kafka::record::Producers::age`].
    fn age_producers(&mut self);
    /// Declares that producers with ids from `first_unissued` on are new. Without this bound, a log
    /// whose earlier records were deleted assumes that every unknown producer is one whose state it
    /// has forgotten.
    fn bound_forgotten_producers(&mut self, _first_unissued: ProducerId) {}
    /// Returns the number of appended bytes that are not durable yet.
    fn undurable_bytes(&self) -> usize;
    /// Returns the number of bytes of memory that the log's recent batches occupy.
    fn memory_bytes(&self) -> usize {
        0
    }
    /// Frees memory by evicting the oldest batches in memory, if they are durable. Later reads of
    /// them go to disk. Returns whether any were evicted.
    fn forget_oldest(&mut self) -> bool {
        false
    }
    /// Returns the total size in bytes of the batches that the log retains.
    fn stored_bytes(&self) -> u64;
    /// Returns the number of disk operations in flight.
    fn in_flight(&self) -> usize;
    /// Returns the name by which log lines refer to this log.
    fn name(&self) -> String;
}

/// The range of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRange {
    /// The first offset.
    pub from: Offset,
    /// The offset at which the read ends, exclusive.
    pub until: Offset,
    /// The size limit in bytes, which the first batch may exceed.
    pub bytes_max: usize,
}
