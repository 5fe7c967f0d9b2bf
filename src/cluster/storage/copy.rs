//! Writes and reads a log with blocking calls and without an event loop, to copy batches from a
//! journal into segment files. Such a log holds no open file between two copies, because thousands
//! may exist at once.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::BytesMut;

use super::background::tasks::Task;
use super::memory::tail_chunk::{GroupBytes, LogPosition};
use super::open::{LogOptions, segment_spec};
use super::{PartitionLog, Preparer, Read, Recovery, StorageError};
use crate::config::node::LogConfig;
use crate::kafka::types::{DurabilityMode, Offset, Preparation, TopicId};

impl PartitionLog {
    /// Recovers the segment files in `directory` as the target of a copy.
    pub(super) fn open_copy(
        directory: &Path,
        topic_id: TopicId,
        config: &LogConfig,
        preparer: &Preparer,
    ) -> Result<(PartitionLog, Recovery), StorageError> {
        let config =
            &LogConfig { durability: DurabilityMode::PageCache, memory_bytes: 0, ..*config };
        let spec = segment_spec(config, Preparation::Growing, 1);
        let options = LogOptions::standalone(directory, topic_id, config, spec, preparer);
        LogOptions { is_copy: true, ..options }.open()
    }

    /// Writes the appended batches without a sync, and frees their memory.
    pub(super) fn write_copied(&mut self) -> Result<(), StorageError> {
        let end = self.log_end_offset();
        while let Some(group) = self.writes.tail.next_write() {
            self.writes.count(&group);
            let GroupBytes { segment, position, data, more, length, .. } = group;
            if let Some(segment) = self.segments.starting_at(segment) {
                segment.issued_end = position + length as u64;
            }
            self.segments.background.push(Task::Write { segment, position, data, more });
        }
        self.segments.send_seals(end);
        self.segments.background.push(Task::CloseSegment);
        self.finish_background()?;
        let (segment, position) =
            (self.segments.active().base_offset, self.writes.tail.append_position());
        self.writes.written_up_to(LogPosition { segment, position, offset: end });
        Ok(())
    }

    /// Makes the written batches durable. Only the active segment needs a sync, because the earlier
    /// ones were synced after their roll.
    pub(super) fn sync_copied(&mut self) -> Result<(), StorageError> {
        if self.has_files() {
            let unsealed = self.segments.unsealed();
            self.segments.background.push(Task::Sync(unsealed));
        }
        self.finish_background()
    }

    /// Reads like [`PartitionLog::read`], but waits for the disk. Returns no batch if `from` is
    /// outside the log or its batch is corrupt.
    pub(super) fn read_now(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> Result<BytesMut, StorageError> {
        let mut batches = Vec::new();
        if let Ok(Read::Disk(read)) = self.read(from, until, bytes_max, &mut batches) {
            let mut bytes = BytesMut::zeroed(read.length);
            let filled = File::open(&read.path).and_then(|file| {
                let available = file.metadata()?.len().saturating_sub(read.position);
                bytes.truncate(available.min(read.length as u64) as usize);
                file.read_exact_at(&mut bytes, read.position)
            });
            filled.map_err(StorageError::io("read the segment", &read.path))?;
            // The caller finds the corruption again, since it gets no batch.
            let _ = self.complete_disk_read(&read, bytes.freeze(), &mut batches);
        }
        let mut out = BytesMut::new();
        batches.iter().for_each(|batches| out.extend_from_slice(batches));
        Ok(out)
    }
}
