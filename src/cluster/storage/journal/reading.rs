//! Reads a log's batches from a journal's data files, on a background thread.
//!
//! The batches lie between those of other logs. A read therefore asks the kernel for all of them
//! before it waits for the first, so that the device works on them in parallel.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::BytesMut;
use crossbeam::channel::Sender;
use rustix::fs::{Advice, fadvise};

use super::catalog::{Extent, Places};
use super::files::JournalFiles;
use super::format::{LogId, Place};
use super::store::Store;
use crate::cluster::storage::background::queue::Job;
use crate::cluster::storage::{StorageError, error};
use crate::kafka::types::Offset;
use crate::runtime::engine::{OperationId, Waker};

/// The most batches that one read takes from one data file.
const PLACES_MAX: usize = 4096;
/// The most data files that one read has open.
const FILES_MAX: usize = 16;
/// The largest gap, in bytes, that is read along with the batches on both sides of it.
const GAP_BYTES_MAX: u64 = 512;
/// The unit in which cached pages are dropped, in bytes.
const PAGE_BYTES: u64 = 4096;

/// The batches from the one that contains `from` to the last that ends at or before `until`. The
/// first is read whatever its size, and further ones only within `bytes_max`.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::storage) struct Wanted {
    pub(in crate::cluster::storage) from: Offset,
    pub(in crate::cluster::storage) until: Offset,
    pub(in crate::cluster::storage) bytes_max: usize,
}

/// How a read treats the data files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Another process may own the journal, so a damaged index is not repaired.
    ReadOnly,
    Cached,
    /// The batches that are read do not stay in the page cache.
    Uncached,
}

/// The result of a background read: consecutive batches, which have not been checked.
pub type FinishedRead = (OperationId, io::Result<BytesMut>);

/// The handle by which an event loop reads its journal.
#[derive(Clone, Debug)]
pub(in crate::cluster::storage) struct Reader {
    pub(in crate::cluster::storage) store: Arc<Store>,
    pub(super) finished: Sender<FinishedRead>,
    pub(super) waker: Waker,
}

impl Reader {
    pub(in crate::cluster::storage) fn submit(
        &self,
        operation: OperationId,
        log: LogId,
        wanted: Wanted,
    ) {
        self.store.preparer.run(Arc::new(Read { reader: self.clone(), operation, log, wanted }));
    }
}

struct Read {
    reader: Reader,
    operation: OperationId,
    log: LogId,
    wanted: Wanted,
}

impl Job for Read {
    fn run(self: Arc<Self>) {
        let Reader { store, finished, waker } = &self.reader;
        let bytes = read_log(store, self.log, self.wanted);
        let result = bytes.map_err(|failure| io::Error::other(error::chain(&failure)));
        // The receiver is gone only when the shard has ended.
        let _ = finished.send((self.operation, result));
        waker.wake();
    }
}

/// Reads from the log's segment files or from the journal, whichever has the first batch.
fn read_log(store: &Store, log: LogId, wanted: Wanted) -> Result<BytesMut, StorageError> {
    // The journal goes first, because batches only ever move from it to the segment files.
    let bytes = read_journal(store, log, wanted)?;
    if !bytes.is_empty() {
        return Ok(bytes);
    }
    let shared = store.lock();
    let copied_end = shared.catalog.logs.get(&log).map(|state| state.copied_end);
    let home = shared.homes.get(&log).cloned();
    drop(shared);
    match home.zip(copied_end.filter(|end| wanted.from < *end)) {
        Some((home, end)) => home.read(store, Wanted { until: wanted.until.min(end), ..wanted }),
        None => Ok(bytes),
    }
}

/// Reads from the journal. Returns no batch if the journal does not have the first.
pub(super) fn read_journal(
    store: &Store,
    log: LogId,
    wanted: Wanted,
) -> Result<BytesMut, StorageError> {
    let _reading = store.begin_read();
    let extents = store.lock().catalog.logs.get(&log).map(|state| select(&state.extents, wanted));
    let is_direct = store.config.durability.is_direct();
    let access = if is_direct { Access::Uncached } else { Access::Cached };
    read_extents(&store.files, log, &extents.unwrap_or_default(), wanted, access)
}

/// Returns copies of the extents that a read needs, each with at most [`PLACES_MAX`] held places.
pub(super) fn select(extents: &VecDeque<Extent>, wanted: Wanted) -> Vec<Extent> {
    let first = extents.partition_point(|extent| extent.offsets.end <= wanted.from);
    if extents.get(first).is_none_or(|extent| extent.offsets.start > wanted.from) {
        return Vec::new();
    }
    let (mut selected, mut later_bytes) = (Vec::new(), 0);
    for extent in extents.range(first..).take(FILES_MAX) {
        if extent.offsets.start >= wanted.until || later_bytes > wanted.bytes_max as u64 {
            break;
        }
        let places = match &extent.places {
            Places::Held(places) => {
                let skipped = places.partition_point(|place| place.end_offset <= wanted.from);
                Places::Held(places[skipped..].iter().take(PLACES_MAX).copied().collect())
            }
            indexed => indexed.clone(),
        };
        later_bytes += if selected.is_empty() { 0 } else { extent.bytes };
        selected.push(Extent { offsets: extent.offsets.clone(), places, ..*extent });
    }
    selected
}

/// Reads the wanted batches of the consecutive `extents` of `log`. The result ends early where a
/// file is missing or too short, or where a damaged index cannot be rebuilt.
pub(super) fn read_extents(
    files: &JournalFiles,
    log: LogId,
    extents: &[Extent],
    wanted: Wanted,
    access: Access,
) -> Result<BytesMut, StorageError> {
    let bypasses_cache = access == Access::Uncached;
    let failed =
        |number| move |error| StorageError::io("read the journal", &files.data(number))(error);
    let (mut planned, mut total) = (Vec::new(), 0);
    for extent in extents {
        let Some(file) = files.open(extent.file)? else { break };
        // Read-ahead would fetch other logs' batches, and could race with a direct write.
        advise(&file, 0..0, Advice::Random);
        let mut places =
            places_from(&file, &files.data(extent.file), log, extent, wanted.from, access)?;
        let (until, mut count) = (wanted.until.min(extent.offsets.end), 0);
        for place in &places {
            let length = place.length as usize;
            if place.end_offset > until || (total > 0 && total + length > wanted.bytes_max) {
                break;
            }
            (total, count) = (total + length, count + 1);
        }
        places.truncate(count);
        for (span, _) in runs(&places) {
            if bypasses_cache && matches!(extent.places, Places::Held(_)) {
                // Another process may have cached these pages while they were being written.
                drop_pages(&file, &span);
            }
            advise(&file, span, Advice::WillNeed);
        }
        let is_whole = places.last().is_some_and(|last| last.end_offset == extent.offsets.end);
        planned.push((extent.file, file, places));
        if !is_whole {
            break;
        }
    }
    let (mut out, mut buffer) = (BytesMut::with_capacity(total), Vec::new());
    for (number, file, places) in &planned {
        for (span, run) in runs(places) {
            buffer.resize((span.end - span.start) as usize, 0);
            file.read_exact_at(&mut buffer, span.start).map_err(failed(*number))?;
            for place in run {
                let at = (u64::from(place.position) - span.start) as usize;
                out.extend_from_slice(&buffer[at..at + place.length as usize]);
            }
            if bypasses_cache {
                drop_pages(file, &span);
            }
        }
    }
    Ok(out)
}

/// Returns up to [`PLACES_MAX`] places of `extent`, from that of the batch that contains `from`.
/// They end before the first that lies outside the file.
fn places_from(
    file: &File,
    path: &Path,
    log: LogId,
    extent: &Extent,
    from: Offset,
    access: Access,
) -> Result<Vec<Place>, StorageError> {
    let mut places = match &extent.places {
        Places::Held(places) => places.clone(),
        Places::Indexed(part) => match part.read(file, from, PLACES_MAX) {
            places if !places.is_empty() => places,
            _ => part.rebuild(file, path, log, extent.offsets.start, access != Access::ReadOnly)?,
        },
    };
    places.retain(|place| place.end_offset > from);
    let length = file.metadata().map_err(StorageError::io("read the journal", path))?.len();
    let inside = places.iter().take_while(|place| place.end() <= length).count();
    places.truncate(inside.min(PLACES_MAX));
    Ok(places)
}

/// Groups `places` into runs that are read with one call, each with its byte range.
fn runs(places: &[Place]) -> impl Iterator<Item = (Range<u64>, &[Place])> {
    let is_near = |one: &Place, next: &Place| {
        (one.end()..=one.end() + GAP_BYTES_MAX).contains(&u64::from(next.position))
    };
    places.chunk_by(is_near).map(|run| (run[0].position.into()..run[run.len() - 1].end(), run))
}

fn drop_pages(file: &File, span: &Range<u64>) {
    let start = span.start - span.start % PAGE_BYTES;
    advise(file, start..span.end.next_multiple_of(PAGE_BYTES), Advice::DontNeed);
}

/// Gives the kernel a hint about the bytes `range` of `file`. An empty range means all of it.
fn advise(file: &File, range: Range<u64>, advice: Advice) {
    let _ = fadvise(file, range.start, NonZeroU64::new(range.end - range.start), advice);
}
