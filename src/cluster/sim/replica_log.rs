//! The log of a simulated replica: a model, or the real one on a simulated drive.

use std::io;

use bytes::Bytes;

use super::disk::Disk;
use super::log::ModelLog;
use super::stored::StoredLog;
use crate::cluster::shard::{Log, LogRead, ReadRange};
use crate::cluster::storage::{Contents, SegmentSummary, StorageError};
use crate::kafka::types::{Flush, LeaderEpoch, MonotonicTime, Offset, ProducerId};
use crate::runtime::engine::{Io, OperationId};

pub(super) enum SimLog {
    Model(Box<ModelLog>),
    Stored(Box<StoredLog>),
}

pub(super) enum SimRead {
    Model(<ModelLog as Log>::DiskRead),
    Stored(<StoredLog as Log>::DiskRead),
}

impl SimLog {
    /// Returns the batches that were appended to the log.
    pub(super) fn disk(&self) -> &Disk {
        match self {
            SimLog::Model(log) => log.disk(),
            SimLog::Stored(log) => &log.disk,
        }
    }

    /// Returns the log of the real storage code, or `None` if this is an in-memory model log.
    pub(super) fn stored(&self) -> Option<&StoredLog> {
        match self {
            SimLog::Model(_) => None,
            SimLog::Stored(log) => Some(log),
        }
    }

    /// Returns the stored batches when the process ends.
    pub(super) fn into_disk(self) -> Disk {
        match self {
            SimLog::Model(log) => log.into_disk(),
            SimLog::Stored(log) => log.disk,
        }
    }
}

fn wrap<R>(reading: LogRead<R>, variant: fn(R) -> SimRead) -> LogRead<SimRead> {
    match reading {
        LogRead::Done(end) => LogRead::Done(end),
        LogRead::Started(read) => LogRead::Started(variant(read)),
    }
}

/// Forwards methods to either kind of log, grouped by receiver type.
macro_rules! forward {
    ($receiver:ty; $(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $name(self: $receiver, $($argument: $type),*) $(-> $result)? {
            match self {
                SimLog::Model(log) => log.$name($($argument),*),
                SimLog::Stored(log) => log.$name($($argument),*),
            }
        }
    )*};
}

type Stored<T> = Result<T, StorageError>;

impl Log for SimLog {
    type DiskRead = SimRead;

    fn read(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Stored<LogRead<SimRead>> {
        Ok(match self {
            SimLog::Model(log) => wrap(log.read(io, operation, wanted, out)?, SimRead::Model),
            SimLog::Stored(log) => wrap(log.read(io, operation, wanted, out)?, SimRead::Stored),
        })
    }

    fn read_to_send(
        &self,
        io: &mut dyn Io,
        operation: OperationId,
        wanted: ReadRange,
        out: &mut Vec<Bytes>,
    ) -> Stored<LogRead<SimRead>> {
        match self {
            SimLog::Model(_) => self.read(io, operation, wanted, out),
            SimLog::Stored(log) => {
                Ok(wrap(log.read_to_send(io, operation, wanted, out)?, SimRead::Stored))
            }
        }
    }

    fn finish_read(&self, read: &SimRead, bytes: Bytes, out: &mut Vec<Bytes>) -> Stored<Offset> {
        match (self, read) {
            (SimLog::Model(log), SimRead::Model(read)) => log.finish_read(read, bytes, out),
            (SimLog::Stored(log), SimRead::Stored(read)) => log.finish_read(read, bytes, out),
            _ => unreachable!("a run has one kind of log"),
        }
    }

    forward! { Self;
        fn delete(io: &mut dyn Io) -> Stored<()>;
    }

    forward! { &mut Self;
        fn append_in_place(records: &Bytes) -> Stored<usize>;
        fn make_files() -> Stored<bool>;
        fn append(batch: &Bytes, base: Offset, end: Offset, epoch: LeaderEpoch, stamp: bool)
            -> Stored<()>;
        fn start_writes(io: &mut dyn Io, next_operation: &mut u64) -> Stored<Option<Offset>>;
        fn written(operation: OperationId, result: io::Result<()>) -> Stored<Option<Offset>>;
        fn on_deadline(io: &mut dyn Io, next_operation: &mut u64) -> Stored<()>;
        fn truncate(io: &mut dyn Io, to: Offset) -> Stored<Offset>;
        fn restart(io: &mut dyn Io, at: Offset) -> Stored<()>;
        fn advance_log_start(io: &mut dyn Io, to: Offset) -> Stored<()>;
        fn has_space() -> bool;
        fn roll();
        fn set_segment_bytes(bytes: Option<u64>);
        fn set_flush(flush: Option<Flush>) -> bool;
        fn age_producers();
        fn bound_forgotten_producers(first_unissued: ProducerId);
        fn forget_oldest() -> bool;
    }

    forward! { &Self;
        fn is_in_memory(from: Offset) -> bool;
        fn deadline() -> Option<MonotonicTime>;
        fn segments() -> Vec<SegmentSummary>;
        fn contents() -> &Contents;
        fn log_start_offset() -> Offset;
        fn stored_start_offset() -> Option<Offset>;
        fn has_pending_cut() -> bool;
        fn active_segment_start() -> Offset;
        fn durable_offset() -> Offset;
        fn undurable_bytes() -> usize;
        fn memory_bytes() -> usize;
        fn stored_bytes() -> u64;
        fn in_flight() -> usize;
        fn name() -> String;
    }
}
