//! Computes the net effect of a journal's entries on one log, and applies it to the log's files.

use std::ops::Range;
use std::path::PathBuf;

use super::format::{Change, Entry};
use super::replay::Replay;
use crate::cluster::storage::format::checkpoint;
use crate::cluster::storage::{PartitionLog, StorageError, delete};
use crate::kafka::record::{self, BatchHeader, parse_batch};
use crate::kafka::types::{Offset, PartitionId, TopicId, TopicPartition};

/// The net effect of a journal's entries on one log, with its fields in the order in which they are
/// applied. Entries are identified by their numbers in the journal.
pub(super) struct Effect {
    directory: PathBuf,
    topic_id: TopicId,
    deletes: bool,
    restart: Option<Offset>,
    truncations: Vec<(u64, Offset)>,
    /// The numbers of the journal entries that still count for this log: those from its last
    /// deletion or restart on.
    entries: Range<u64>,
    start_offset: Offset,
    /// The batches that are still to be written to the files.
    held: Vec<u8>,
    /// The log, which is opened for the first write.
    log: Option<PartitionLog>,
    /// Whether the log's files cannot be continued by the journal's remaining batches, which are
    /// then not replayed.
    is_damaged: bool,
}

impl Effect {
    pub(super) fn new(directory: PathBuf, topic_id: TopicId) -> Effect {
        Effect {
            directory,
            topic_id,
            deletes: false,
            restart: None,
            truncations: Vec::new(),
            entries: 0..0,
            start_offset: Offset::ZERO,
            held: Vec::new(),
            log: None,
            is_damaged: false,
        }
    }

    /// Returns the partition of the log that the directory holds after the replay.
    pub(super) fn id(&self) -> Option<TopicPartition> {
        let (_, partition) = self.directory.file_name()?.to_str()?.rsplit_once('-')?;
        Some(TopicPartition {
            topic: self.topic_id,
            partition: PartitionId(partition.parse().ok()?),
        })
    }

    /// Adds `entry` to the net effect, during replay's first pass over the journal.
    pub(super) fn note(&mut self, number: u64, entry: &Entry<'_>) {
        (self.topic_id, self.entries.end) = (entry.topic_id, number + 1);
        self.restart = match entry.change {
            Change::Append => return,
            Change::Truncate(to) => return self.truncations.push((number, to)),
            Change::LogStart(start) => {
                self.start_offset = start;
                return;
            }
            Change::Restart(at) => Some(at),
            Change::Delete => None,
        };
        self.deletes |= entry.change == Change::Delete;
        self.truncations.clear();
        (self.entries.start, self.start_offset) = (number, Offset::ZERO);
    }

    /// Removes the log if an entry deleted it. This runs after replay has read all entries once,
    /// and before it copies the batches.
    pub(super) fn delete(&self) -> Result<(), StorageError> {
        if self.deletes { delete::remove_log(&self.directory) } else { Ok(()) }
    }

    /// Buffers the batch of `entry` during replay's second pass over the journal, unless a later
    /// entry drops it or the log's files do not match. Returns the bytes buffered.
    pub(super) fn hold(&mut self, number: u64, entry: &Entry<'_>) -> usize {
        let Ok(header) = parse_batch(entry.batch) else { return 0 };
        let mut later = self.truncations.iter().rev().take_while(|(at, _)| *at > number);
        let is_truncated = later.any(|(_, to)| *to <= header.base_offset);
        if is_truncated || self.is_damaged || !self.entries.contains(&number) {
            return 0;
        }
        self.held.extend_from_slice(entry.batch);
        entry.batch.len()
    }

    /// Writes the buffered batches without a sync. The log keeps no memory for them and no open
    /// file, since thousands of logs may be replayed at once.
    pub(super) fn write_held(&mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        if self.held.is_empty() {
            return Ok(());
        }
        self.append_held(replay)?;
        self.log.as_mut().map_or(Ok(()), PartitionLog::write_copied)
    }

    /// Applies the remaining batches and the log start offset, and syncs the log.
    pub(super) fn finish(mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        self.append_held(replay)?;
        let Some(mut log) = self.log else { return Ok(()) };
        log.write_copied()?;
        log.expire_below(self.start_offset.min(log.log_end_offset()));
        log.sync_copied()
    }

    fn append_held(&mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        let held = std::mem::take(&mut self.held);
        if self.log.is_none() && !self.is_damaged {
            self.open(replay)?;
        }
        let Some(log) = &mut self.log else { return Ok(()) };
        for (header, range) in record::batches(&held).map_while(Result::ok) {
            if let Some(problem) = discontinuity(log, &header) {
                self.give_up(replay, &problem);
                break;
            }
            let BatchHeader { base_offset, leader_epoch, .. } = header;
            if base_offset == log.log_end_offset() {
                log.append(&held[range], base_offset, header.end_offset(), leader_epoch, false)?;
            }
        }
        Ok(())
    }

    /// Recovers the log from its files, and applies the restart and truncations that precede the
    /// batches.
    fn open(&mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        if checkpoint::load_topic(&self.directory)?.is_some_and(|found| found != self.topic_id) {
            self.give_up(replay, "holds another topic");
            return Ok(());
        }
        // Recovery keeps the valid prefix of the files, which reaches at least to the journal's
        // checkpoint.
        let (mut log, _) = PartitionLog::open_copy(
            &self.directory,
            self.topic_id,
            replay.config,
            replay.preparer,
        )?;
        if let Some(damaged) = log.lone_epoch().filter(|lone| lone.is_contradicted) {
            // Drop the batch with the damaged epoch. The journal may still hold it and those after
            // it.
            log.truncate_to(damaged.offset)?;
        }
        if let Some(at) = self.restart {
            log.restart_at(at)?;
        }
        // Skip truncations below the stored log start offset: they were applied to the files before
        // that offset was stored.
        let start_offset = log.log_start_offset();
        let truncations = self.truncations.iter().map(|(_, to)| *to);
        if let Some(to) = truncations.filter(|to| *to >= start_offset).min() {
            log.truncate_to(to)?;
        }
        self.log = Some(log);
        Ok(())
    }

    fn give_up(&mut self, replay: &mut Replay<'_>, problem: &str) {
        self.is_damaged = true;
        replay.warnings.push(format!("{}: {problem}; not replayed", self.directory.display()));
    }
}

/// Describes the mismatch if the log neither has `batch` nor can append it next. Replay stops at a
/// corrupt part of the journal, so the files may reflect a later truncation that it does not see.
fn discontinuity(log: &PartitionLog, batch: &BatchHeader) -> Option<String> {
    let (base_offset, end) = (batch.base_offset, log.log_end_offset());
    if base_offset > end {
        return Some(format!(
            "the log ends at offset {end}, and the journal goes on at {base_offset}"
        ));
    }
    let epochs = &log.contents().epochs;
    let &(epoch, _) =
        epochs[..epochs.partition_point(|(_, start)| *start <= base_offset)].last()?;
    let differs = match base_offset == end {
        true => batch.leader_epoch < epoch,
        false => base_offset >= log.log_start_offset() && batch.leader_epoch != epoch,
    };
    differs.then(|| {
        format!(
            "at offset {base_offset} the log has leader epoch {epoch}, and the journal {}",
            batch.leader_epoch
        )
    })
}
