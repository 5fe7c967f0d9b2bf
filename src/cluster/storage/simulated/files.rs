//! The files of an event loop on a simulated drive. The caller decides when an operation completes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::rc::Rc;

use bytes::BytesMut;

use super::{Drive, must};
use crate::runtime::engine::{FileId, OperationId, Route, Write};

/// The id of an operation in flight. Unlike an [`OperationId`], it is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Transfer(u64);

#[derive(Debug)]
enum Pending {
    Write(Rc<File>, Write),
    /// A write that was already executed, and whose completion has not been delivered yet.
    Written(OperationId, io::Result<()>),
    Read {
        operation: OperationId,
        file: Option<Rc<File>>,
        position: u64,
        length: usize,
    },
}

#[derive(Debug)]
pub(crate) enum Completion {
    Written(OperationId, io::Result<()>),
    Read(OperationId, io::Result<BytesMut>),
}

#[derive(Debug)]
pub(crate) struct OpenFiles {
    drive: Drive,
    /// The open files, each with whether it uses direct I/O.
    files: BTreeMap<FileId, (Rc<File>, bool)>,
    pending: BTreeMap<Transfer, Pending>,
    next_number: u64,
    /// The number of writes that overwrote the first batch of an earlier segment, which shows that
    /// files were recycled.
    pub(crate) recycled_count: u64,
}

impl OpenFiles {
    pub(crate) fn is_read(&self, transfer: Transfer) -> bool {
        matches!(self.pending.get(&transfer), Some(Pending::Read { .. }))
    }

    pub(crate) fn new(drive: Drive) -> OpenFiles {
        let (files, pending) = (BTreeMap::new(), BTreeMap::new());
        OpenFiles { drive, files, pending, next_number: 0, recycled_count: 0 }
    }

    pub(crate) fn register(&mut self, file: OwnedFd, direct: bool) -> FileId {
        let id = FileId(self.number());
        self.files.insert(id, (Rc::new(file.into()), direct));
        id
    }

    pub(crate) fn close(&mut self, file: FileId) {
        assert!(self.files.remove(&file).is_some(), "{file:?} is closed twice");
    }

    /// Submits `write`. An inline write is executed at once and returns `Break` with its result;
    /// any other returns `Continue` with its transfer.
    pub(crate) fn submit_write(&mut self, write: Write) -> ControlFlow<io::Result<()>, Transfer> {
        let (file, direct) = self.files[&write.file].clone();
        if direct && !write.data.is_empty() {
            self.check_alignment(write.position, write.data.len());
        }
        if !write.data.is_empty() {
            let is_used = |bytes: BytesMut| bytes.iter().any(|byte| *byte != 0);
            self.recycled_count += u64::from(write.position == 0 && is_used(read(&file, 0, 64)));
        }
        match write.route {
            Route::Inline => ControlFlow::Break(self.drive.write(&file, &write)),
            _ => ControlFlow::Continue(self.start(Pending::Write(file, write))),
        }
    }

    pub(crate) fn submit_read(
        &mut self,
        operation: OperationId,
        file: FileId,
        position: u64,
        length: usize,
    ) -> Transfer {
        let (file, direct) = self.files.get(&file).cloned().unzip();
        if direct == Some(true) {
            self.check_alignment(position, length);
        }
        self.start(Pending::Read { operation, file, position, length })
    }

    /// Executes the read or write `transfer`, unless it was executed early, and returns its
    /// completion. Returns `None` if it is no longer pending.
    pub(crate) fn complete(&mut self, transfer: Transfer) -> Option<Completion> {
        Some(match self.pending.remove(&transfer)? {
            Pending::Written(operation, result) => Completion::Written(operation, result),
            Pending::Write(file, write) => {
                self.execute_earlier(transfer, &write);
                Completion::Written(write.operation, self.drive.write(&file, &write))
            }
            Pending::Read { operation, file, position, length } => {
                let file = file.ok_or_else(|| io::Error::from_raw_os_error(libc::EBADF));
                Completion::Read(operation, file.map(|file| read(&file, position, length)))
            }
        })
    }

    /// Executes the pending writes that must precede `later`. A helper thread writes each file in
    /// order, so its sync covers the earlier writes.
    fn execute_earlier(&mut self, transfer: Transfer, later: &Write) {
        for (_, pending) in self.pending.range_mut(..transfer) {
            if let Pending::Write(file, write) = &*pending
                && (write.file, write.route, later.route)
                    == (later.file, Route::Helper, Route::Helper)
            {
                *pending = Pending::Written(write.operation, self.drive.write(file, write));
            }
        }
    }

    /// Simulates the end of the process, in which each write in flight takes effect wholly, partly
    /// or not at all.
    pub(crate) fn abort(&mut self) {
        for pending in std::mem::take(&mut self.pending).into_values() {
            if let Pending::Write(file, write) = pending {
                self.drive.write_partly(&file, &write);
            }
        }
        self.files.clear();
    }

    fn start(&mut self, pending: Pending) -> Transfer {
        let transfer = Transfer(self.number());
        self.pending.insert(transfer, pending);
        transfer
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn check_alignment(&self, position: u64, length: usize) {
        let block = self.drive.block_bytes();
        let is_aligned = position.is_multiple_of(block as u64) && length.is_multiple_of(block);
        assert!(is_aligned, "direct I/O of {length} bytes at {position}, with blocks of {block}");
    }
}

/// Reads `length` bytes at `position`, or fewer at the end of the file.
fn read(file: &File, position: u64, length: usize) -> BytesMut {
    let available = must(file.metadata()).len().saturating_sub(position);
    let mut bytes = BytesMut::zeroed(available.min(length as u64) as usize);
    must(file.read_exact_at(&mut bytes, position));
    bytes
}
