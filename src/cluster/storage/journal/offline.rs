//! Reads a journaled log from its files, for tools that do not own it. The owner may be running.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;

use super::catalog::{Catalog, LogState};
use super::files::JournalFiles;
use super::format::LogId;
use super::link::Link;
use super::reading::{Access, Wanted, read_extents, select};
use super::recovery::replay;
use crate::cluster::storage::read::DISK_READ_BYTES_MAX;
use crate::cluster::storage::{StorageError, StoredBatch};
use crate::kafka::record;
use crate::kafka::types::Offset;

/// The number of times that a checkpoint is read before it counts as corrupt. A reader can find
/// both copies half overwritten, one after the other.
const CHECKPOINT_READS_MAX: usize = 4;

/// A journaled log as its files described it at one moment.
#[derive(Debug)]
pub(in crate::cluster::storage) struct Snapshot {
    files: JournalFiles,
    log: LogId,
    pub(in crate::cluster::storage) state: LogState,
}

impl Snapshot {
    /// Returns the log in `directory`, or `None` if no journal beside it has the log.
    pub(in crate::cluster::storage) fn take(
        directory: &Path,
    ) -> Result<Option<Snapshot>, StorageError> {
        let Some(link) = Link::load(directory)? else { return Ok(None) };
        let files = JournalFiles::new(&directory.join(".."), link.shard);
        let mut loaded = load(&files)?;
        while let Some(mut catalog) = loaded.filter(|catalog| catalog.id == link.journal) {
            let replayed = replay(&files, &mut catalog);
            // The owner reuses a file only after a checkpoint has passed it. If none has passed the
            // end of the replay, that end was therefore the journal's.
            loaded = if catalog.is_closed { None } else { load(&files)? };
            let is_passed = |newer: &Catalog| {
                newer.incarnation != catalog.incarnation
                    || newer.end.sequence > catalog.end.sequence
            };
            if !loaded.as_ref().is_some_and(is_passed) {
                replayed?;
                let log = link.log;
                return Ok(catalog.logs.remove(&log).map(|state| Snapshot { files, log, state }));
            }
        }
        Ok(None)
    }

    /// Reads the next batches in the journal, from the one that contains `from`. Returns none if
    /// the journal does not have that batch where the snapshot expects it.
    pub(in crate::cluster::storage) fn read(
        &self,
        from: Offset,
    ) -> Result<VecDeque<StoredBatch>, StorageError> {
        let wanted = Wanted { from, until: self.state.end(), bytes_max: DISK_READ_BYTES_MAX };
        let extents = select(&self.state.extents, wanted);
        let read = read_extents(&self.files, self.log, &extents, wanted, Access::ReadOnly);
        // A file is renamed before it is overwritten or freed. If it still has its name, the bytes
        // just read were the log's.
        if !extents.iter().all(|extent| self.files.data(extent.file).exists()) {
            return Ok(VecDeque::new());
        }
        let (bytes, mut next): (Bytes, _) = (read?.freeze(), from);
        let batches = record::batches(&bytes).map_while(Result::ok).map_while(|(header, range)| {
            let is_next = (header.base_offset..header.end_offset()).contains(&next);
            next = header.end_offset();
            is_next.then(|| StoredBatch { header, bytes: bytes.slice(range) })
        });
        Ok(batches.collect())
    }
}

fn load(files: &JournalFiles) -> Result<Option<Catalog>, StorageError> {
    let mut loaded = files.load_checkpoint();
    for _ in 1..CHECKPOINT_READS_MAX {
        loaded = loaded.or_else(|_| files.load_checkpoint());
    }
    Ok(loaded?.map(|(catalog, _)| catalog))
}
