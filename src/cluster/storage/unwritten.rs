//! Creates a log's files lazily. A log that has never held a record has no directory and no open
//! file, so thousands of empty logs add nothing to a broker's start-up, shutdown or open files.
//!
//! Zero-filled logs get their files at once, because their first record would otherwise wait for
//! the fill.

use std::fs;
use std::sync::Arc;

use super::background::Gate;
use super::background::queue::Executor;
use super::background::tasks::Task;
use super::disk::space::{self, Promise};
use super::{PartitionLog, StorageError};
use crate::kafka::types::Preparation;

impl PartitionLog {
    /// Returns whether the log has files. A log without them needs [`PartitionLog::make_files`]
    /// before its first record, which [`PartitionLog::append`] calls if necessary.
    pub fn has_files(&self) -> bool {
        self.has_files
    }

    /// Returns whether the disk has space for [`PartitionLog::make_files`], allowing for other logs
    /// that are being created.
    pub(crate) fn has_space_for_files(&self) -> bool {
        self.directory()
            .parent()
            .is_none_or(|parent| space::admits_log(parent, self.first_fill_bytes()))
    }

    fn first_fill_bytes(&self) -> u64 {
        let spec = self.segments.spec;
        if spec.preparation == Preparation::ZeroFill { spec.capacity_bytes } else { 0 }
    }

    /// Creates the log's directory and first segment, if they do not exist yet. A log from
    /// [`PartitionLog::open`] blocks for a few syncs.
    ///
    /// # Errors
    /// [`StorageError::Io`]. The log is then unchanged, and the call may be retried.
    #[inline]
    pub fn make_files(&mut self) -> Result<(), StorageError> {
        if self.has_files { Ok(()) } else { self.create_files() }
    }

    #[cold]
    fn create_files(&mut self) -> Result<(), StorageError> {
        let segments = &mut self.segments;
        let task = match &self.journaled {
            Some(log) => {
                let store = &log.reader.store;
                store.create(Arc::clone(&log.home));
                Task::Link { topic_id: self.topic_id, link: store.link(log.home.id) }
            }
            None => Task::Create {
                topic_id: self.topic_id,
                segment: segments.active().base_offset,
                spec: segments.spec,
                syncs_names: self.writes.reaches_device(),
            },
        };
        if segments.background.is_standalone() {
            segments.background.queue.drain().execute(task).inspect_err(|_| {
                // Remove the partial directory, which recovery would mistake for a log that has
                // lost data.
                let _ = fs::remove_dir_all(&segments.directory);
            })?;
        } else {
            segments.background.push_barrier(Gate::Open, task);
        }
        segments.active_mut().allocated_bytes = segments.spec.allocation(0);
        segments.begun_count += 1;
        self.has_files = true;
        self.writes.promise = Some(Promise::new(self.first_fill_bytes()));
        Ok(())
    }
}
