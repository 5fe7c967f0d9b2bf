//! Numbers a log's write operations and submits them to the event loop, applying any injected
//! faults.

use bytes::Bytes;

use crate::kafka::types::Sync;
use crate::runtime::engine::{Io, OperationId, Route, Write};

use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::activity;
use crate::cluster::storage::disk::faults::DiskFaults;
use crate::cluster::storage::segments::Segments;

/// The event loop, and the number that the next operation of the log gets.
pub(in crate::cluster::storage) struct Engine<'a> {
    pub(in crate::cluster::storage) io: &'a mut dyn Io,
    pub(in crate::cluster::storage) next: &'a mut u64,
}

impl Engine<'_> {
    pub(in crate::cluster::storage) fn next_operation(&mut self) -> OperationId {
        let operation = OperationId(*self.next);
        *self.next += 1;
        operation
    }

    /// Submits a write to one of `segments` with [`submit`]. `action` names the operation in the
    /// error if it fails.
    pub(in crate::cluster::storage) fn submit(
        &mut self,
        segments: &Segments,
        write: Write,
        more: Vec<Bytes>,
        action: &'static str,
    ) -> Result<Option<OperationId>, StorageError> {
        let submitted = submit(self.io, segments.faults(), write, more, segments.spec.direct);
        submitted.map_err(|source| StorageError::io(action, &segments.active().path)(source))
    }
}

/// Submits `write`, whose data is followed by `more`. Returns the operation to wait for, or `None`
/// if it completed inline.
pub(in crate::cluster::storage) fn submit(
    io: &mut dyn Io,
    faults: Option<&DiskFaults>,
    mut write: Write,
    more: Vec<Bytes>,
    is_direct: bool,
) -> std::io::Result<Option<OperationId>> {
    let (operation, is_synced) = (write.operation, write.sync != Sync::None);
    if let Some(refusal) = faults.and_then(|faults| faults.refusal(&write)) {
        return Err(refusal);
    }
    if let Some(faults) = faults.filter(|faults| faults.is_throttled()) {
        let bytes = write.data.len() + more.iter().map(Bytes::len).sum::<usize>();
        faults.queue_write(bytes, io.now());
    }
    let reaches_device = is_direct || is_synced;
    let is_spared = !reaches_device && faults.is_some_and(DiskFaults::spares_page_cache);
    if is_spared {
        // This hang is meant to spare writes into the page cache. Make this one inline, because the
        // event loop holds back all asynchronous completions during an injected hang.
        write.route = Route::Inline;
    }
    let Some(result) = io.submit_vectored(write, more) else { return Ok(Some(operation)) };
    // An injected delay or hang blocks the shard here, after an inline write. For an asynchronous
    // write, the shard holds the completion back instead.
    if let Some(faults) = faults.filter(|_| result.is_ok() && !is_spared) {
        faults.block(is_synced);
    }
    if reaches_device {
        activity::count_completion();
    }
    result.map(|()| None)
}
