//! A log that never held a record has no directory and no open file. Most logs of a broker with
//! thousands are like that, and cost its start, its stop and its limits nothing.
//!
//! Zero-filled logs are the exception: their first record would wait for the fill.

use std::fs;

use super::background::Gate;
use super::background::queue::Executor;
use super::background::tasks::Task;
use super::disk::space::{self, Promise};
use super::{PartitionLog, StorageError};
use crate::kafka::types::Preparation;

impl PartitionLog {
    /// Whether it has files. One that has none takes its first record only after
    /// [`PartitionLog::make_files`], which [`PartitionLog::append`] calls if nobody else did.
    pub fn has_files(&self) -> bool {
        self.has_files
    }

    /// Whether the disk has space for [`PartitionLog::make_files`], beside the logs that are being
    /// created.
    pub(crate) fn has_space_for_files(&self) -> bool {
        self.directory().parent().is_none_or(|it| space::admits_log(it, self.first_fill_bytes()))
    }

    fn first_fill_bytes(&self) -> u64 {
        let spec = self.segments.spec;
        if spec.preparation == Preparation::ZeroFill { spec.capacity_bytes } else { 0 }
    }

    /// Makes directory and first segment, if they are not there yet. A log from
    /// [`PartitionLog::open`] blocks for a few syncs.
    ///
    /// Errors: [`StorageError::Io`]. The log is as it was, and may be asked again.
    #[inline]
    pub fn make_files(&mut self) -> Result<(), StorageError> {
        if self.has_files { Ok(()) } else { self.create_files() }
    }

    #[cold]
    fn create_files(&mut self) -> Result<(), StorageError> {
        let segments = &mut self.segments;
        let task = Task::Create {
            topic_id: self.topic_id,
            segment: segments.active().base_offset,
            spec: segments.spec,
            syncs_names: self.journaled.is_none() && self.writes.reaches_device(),
        };
        if segments.background.is_standalone() {
            segments.background.queue.drain().execute(task).inspect_err(|_| {
                // What is left would be taken for a log that had lost something.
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
