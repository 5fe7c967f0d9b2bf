//! Blocking operations on a journal file: creating it, and reading and replacing its header.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::format::{HEADER_BYTES, Header, Mark, RING_START, SLOT_BYTES, VERSION};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::background::queue::Executor;
use crate::cluster::storage::disk::allocation::{PIECE_BYTES, zeros};
use crate::cluster::storage::disk::{device, space};
use crate::cluster::storage::format::versions;
use crate::cluster::storage::memory::aligned::Chunk;
use crate::cluster::storage::segment::remove_if_there;
use crate::kafka::types::GroupCommit;

/// The size of the writes that fill a buffered journal under [`GroupCommit::Whole`], which becomes
/// the size of its folios in the page cache. Large folios make large writes much cheaper. The sync
/// of one block has to walk a whole folio, so other buffered journals are filled block by block.
const FOLIO_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct JournalFile {
    path: PathBuf,
    file: File,
    /// The header as it is stored on disk.
    pub(super) header: Header,
}

impl JournalFile {
    /// Opens an existing journal for buffered I/O. Returns `None` if neither header slot is valid.
    pub(super) fn open(path: &Path) -> Result<Option<JournalFile>, StorageError> {
        let file = device::open_segment(path, false, false)?;
        let mut headers = Vec::new();
        for position in [0, SLOT_BYTES] {
            let mut slot = [0; HEADER_BYTES];
            match file.read_exact_at(&mut slot, position) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => continue,
                read => read.map_err(StorageError::io("read the journal", path))?,
            }
            versions::check(path, "journal", Header::version(&slot), VERSION)?;
            headers.extend(Header::decode(&slot));
        }
        let header = headers.into_iter().max_by_key(|header| header.generation);
        Ok(header.map(|header| JournalFile { path: path.to_path_buf(), file, header }))
    }

    /// Starts to reuse the journal at `path`, which must have been replayed, under a new random
    /// incarnation id. If the file is missing, invalid or has another size, it is created and
    /// zero-filled once, so that no append allocates blocks.
    pub(super) fn begin(
        path: &Path,
        ring_bytes: u64,
        block_bytes: usize,
        direct: bool,
        group_commit: GroupCommit,
    ) -> Result<JournalFile, StorageError> {
        let length = RING_START + ring_bytes;
        let has_size = fs::metadata(path).is_ok_and(|metadata| metadata.len() == length);
        let old = if has_size { JournalFile::open(path)? } else { None };
        let (high, low) = Uuid::new_v4().as_u64_pair();
        let header = Header {
            generation: old.as_ref().map_or(0, |old| old.header.generation),
            incarnation: high ^ low,
            checkpoint: Mark::default(),
            ring_bytes,
            block_bytes,
            is_closed: false,
        };
        if old.is_some() {
            let file = device::open_segment(path, false, direct)?;
            // Drop the pages that replay cached. Large folios would slow down syncs, and direct
            // writes would have to evict them.
            device::drop_clean_pages(&file);
            let mut journal = JournalFile { path: path.to_path_buf(), file, header };
            journal.store(header)?;
            return device::sync_parent(path).map(|()| journal);
        }
        let temporary = path.with_extension("tmp");
        remove_if_there(&temporary)?;
        // Remove the old journal first, so that the disk need not have space for both.
        remove_if_there(path)?;
        let created = JournalFile::create(&temporary, path, header, direct, group_commit);
        let journal = created.inspect_err(|_| {
            // Ignore a failure to clean up: the first error is the one to report, and the next
            // start removes the file.
            let _ = fs::remove_file(&temporary);
        })?;
        device::sync_parent(path).map(|()| journal)
    }

    fn create(
        temporary: &Path,
        path: &Path,
        header: Header,
        direct: bool,
        group_commit: GroupCommit,
    ) -> Result<JournalFile, StorageError> {
        let (file, length) =
            (device::open_segment(temporary, true, direct)?, RING_START + header.ring_bytes);
        let piece_bytes = match (direct, group_commit) {
            (true, _) => PIECE_BYTES,
            (false, GroupCommit::Bounded) => header.block_bytes,
            (false, GroupCommit::Whole) => FOLIO_BYTES,
        };
        let filled = space::require(&file, length)
            .and_then(|()| fill(&file, length, piece_bytes, header.block_bytes));
        filled.map_err(StorageError::io("fill the journal", path))?;
        let mut journal = JournalFile { path: path.to_path_buf(), file, header };
        journal.store(header)?;
        fs::rename(temporary, path).map_err(StorageError::io("name the journal", path))?;
        Ok(journal)
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// Marks the journal as closed, which says that the logs' own files hold all its entries.
    pub(super) fn close(&mut self) -> Result<(), StorageError> {
        self.store(Header { is_closed: true, ..self.header })
    }

    /// Durably writes `header`, with the next generation, over the older header slot.
    fn store(&mut self, header: Header) -> Result<(), StorageError> {
        self.header = Header { generation: self.header.generation + 1, ..header };
        let mut block =
            Chunk::new(header.block_bytes, device::memory_alignment(header.block_bytes));
        block.append(&self.header.encode(), |_| ());
        block.pad_to(header.block_bytes);
        let position = self.header.generation % 2 * SLOT_BYTES;
        let written = self.file.write_all_at(block.bytes(0..header.block_bytes), position);
        let synced = written.and_then(|()| device::sync_data(&self.file));
        synced.map_err(StorageError::io("write the journal's header", &self.path))
    }
}

/// Each task durably stores a checkpoint, the position at which a replay would begin, in the
/// journal's header.
impl Executor for JournalFile {
    type Task = Mark;
    type Done = Mark;

    fn execute(&mut self, checkpoint: Mark) -> Result<Mark, StorageError> {
        self.store(Header { checkpoint, ..self.header }).map(|()| checkpoint)
    }
}

/// Fills `file` with `length` zero bytes, in writes of `piece_bytes`.
fn fill(file: &File, length: u64, piece_bytes: usize, block_bytes: usize) -> io::Result<()> {
    let zeros = zeros(piece_bytes, block_bytes);
    for at in (0..length).step_by(zeros.len()) {
        file.write_all_at(&zeros[..(length - at).min(zeros.len() as u64) as usize], at)?;
    }
    Ok(())
}
