//! Blocking operations on a ring's file: reading and replacing its header.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::format::{HEADER_BYTES, Header, SLOT_BYTES};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;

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
            headers.extend(Header::decode(&slot));
        }
        let header = headers.into_iter().max_by_key(|header| header.generation);
        Ok(header.map(|header| JournalFile { path: path.to_path_buf(), file, header }))
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// Marks the journal as closed, which says that the logs' own files hold all its entries.
    pub(super) fn close(&mut self) -> Result<(), StorageError> {
        let generation = self.header.generation + 1;
        self.header = Header { generation, is_closed: true, ..self.header };
        let position = self.header.generation % 2 * SLOT_BYTES;
        let written = self.file.write_all_at(&self.header.encode(), position);
        let synced = written.and_then(|()| device::sync_data(&self.file));
        synced.map_err(StorageError::io("write the journal's header", &self.path))
    }
}
