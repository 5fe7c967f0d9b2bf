//! What the entries of a journal do to one log, and its application to the log's files.

use std::ops::Range;
use std::path::PathBuf;

use super::format::{Change, Entry};
use super::replay::Replay;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::checkpoint;
use crate::cluster::storage::memory::tail::Tail;
use crate::cluster::storage::memory::tail_chunk::LogPosition;
use crate::cluster::storage::open::{LogOptions, segment_spec};
use crate::cluster::storage::{PartitionLog, StorageError, delete};
use crate::config::node::LogConfig;
use crate::kafka::record::{self, BatchHeader, parse_batch};
use crate::kafka::types::{
    DurabilityMode, Offset, PartitionId, Preparation, TopicId, TopicPartition,
};

/// The net effect, in the order in which it is applied. Entries are known by their numbers.
pub(super) struct Effect {
    directory: PathBuf,
    topic_id: TopicId,
    deletes: bool,
    restart: Option<Offset>,
    truncations: Vec<(u64, Offset)>,
    /// Those after the last deletion or restart.
    entries: Range<u64>,
    start_offset: Offset,
    /// Batches that the files have yet to get.
    held: Vec<u8>,
    /// Opened for the first write.
    log: Option<PartitionLog>,
    /// Its active segment was written to and closed.
    needs_sync: bool,
    /// The files do not lead up to the remaining batches.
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
            needs_sync: false,
            is_damaged: false,
        }
    }

    /// Of the log that the directory holds in the end.
    pub(super) fn id(&self) -> Option<TopicPartition> {
        let (_, partition) = self.directory.file_name()?.to_str()?.rsplit_once('-')?;
        Some(TopicPartition {
            topic: self.topic_id,
            partition: PartitionId(partition.parse().ok()?),
        })
    }

    /// First pass.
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

    /// Between the passes.
    pub(super) fn delete(&self) -> Result<(), StorageError> {
        if self.deletes { delete::remove_log(&self.directory) } else { Ok(()) }
    }

    /// Second pass: keeps the batch of `entry` unless a later entry drops it. Gives its size.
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

    /// Writes the held batches without a sync. The log keeps no memory for them and no open file,
    /// since thousands may be replayed at once.
    pub(super) fn write_held(&mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        if self.held.is_empty() {
            return Ok(());
        }
        self.append_held(replay)?;
        let Some(log) = &mut self.log else { return Ok(()) };
        log.finish_background()?;
        log.segments.background.queue.drain().close_segment();
        self.needs_sync = true;
        let (segment, offset) = (log.segments.active().base_offset, log.log_end_offset());
        let end = LogPosition { segment, position: log.writes.tail.append_position(), offset };
        log.writes.tail = Tail::new(replay.config, log.segments.spec, None, end);
        Ok(())
    }

    /// Applies the rest, durably.
    pub(super) fn finish(mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        self.append_held(replay)?;
        let Some(mut log) = self.log else { return Ok(()) };
        log.expire_below(self.start_offset.min(log.log_end_offset()));
        log.finish_background()?;
        // Earlier segments were sealed.
        let path = &log.segments.active().path;
        if self.needs_sync && path.exists() {
            let synced = device::sync_data(&device::open_segment(path, false, false)?);
            synced.map_err(StorageError::io("sync the segment", path))?;
        }
        log.sync_for_checkpoint(None);
        log.finish_background()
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

    /// Recovers the log, and applies what precedes the batches.
    fn open(&mut self, replay: &mut Replay<'_>) -> Result<(), StorageError> {
        if checkpoint::load_topic(&self.directory)?.is_some_and(|found| found != self.topic_id) {
            self.give_up(replay, "holds another topic");
            return Ok(());
        }
        let config = &LogConfig { durability: DurabilityMode::PageCache, ..*replay.config };
        let spec = segment_spec(config, Preparation::Growing, 1);
        let mut options =
            LogOptions::standalone(&self.directory, self.topic_id, config, spec, replay.preparer);
        options.is_journaled = true;
        // The scan keeps the valid prefix of the files, which reaches the checkpoint at least.
        let (mut log, _) = options.open()?;
        if let Some(damaged) = log.lone_epoch().filter(|lone| lone.is_contradicted) {
            // The journal may still hold that batch and those behind it.
            log.truncate_to(damaged.offset)?;
        }
        if let Some(at) = self.restart {
            log.restart_at(at)?;
        }
        // A truncation below the stored log start reached the files before that start did.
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

/// Why the log neither has this batch nor can take it next. After a corrupt group, the files may
/// have followed a truncation that replay does not see.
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
