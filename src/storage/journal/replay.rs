//! Recovery from the journals: brings every log's own files up to what was durable.
//!
//! Runs before any shard starts, so layout and shard count may differ from the last start. The
//! entries of each log are reduced to their net effect, which can be applied any number of times:
//! a crash during replay is followed by the same replay.

use std::collections::BTreeMap;
use std::path::Path;

use super::file::JournalFile;
use super::format::{Change, Entry, GROUP_HEADER_BYTES, GroupHeader, Header};
use super::location;
use crate::config::node::LogConfig;
use crate::record::{BatchHeader, parse_batch};
use crate::storage::open::{LogOptions, segment_spec};
use crate::storage::scan::Window;
use crate::storage::{Preparer, StorageError, checkpoint, delete, device};
use crate::types::{DurabilityMode, Offset, Preparation, TopicId};

/// Replays and closes all journals of a data directory. Gives a line for each damage found.
///
/// Damage does not stop the broker: a journal has entries only after an unclean shutdown, and such
/// a broker does not count as holding its records anyway.
pub(in crate::storage) fn replay_all(
    data_directory: &Path,
    config: &LogConfig,
    preparer: &Preparer,
) -> Result<Vec<String>, StorageError> {
    let mut damages = Vec::new();
    for path in location::existing(data_directory)? {
        let Some(mut journal) = JournalFile::open(&path)? else {
            damages.push(format!("{}: the header is corrupt; not replayed", path.display()));
            continue;
        };
        // After a killed process it may hold what a power loss would still take away.
        device::sync_data(journal.file()).map_err(StorageError::io("sync the journal", &path))?;
        if journal.header.is_closed {
            continue;
        }
        let mut ring = Ring { window: Window::new(journal.file(), &path)?, header: journal.header };
        let (logs, missing) = ring.read_effects()?;
        if ring.was_durable(missing)? {
            damages.push(format!(
                "{}: group {missing} was durable and is corrupt; later records are not replayed",
                path.display()
            ));
        }
        for (name, effect) in logs {
            damages.extend(effect.apply(&data_directory.join(name), config, preparer)?);
        }
        journal.close()?;
    }
    Ok(damages)
}

struct Ring<'a> {
    window: Window<'a>,
    header: Header,
}

impl Ring<'_> {
    /// The effects of the groups from the checkpoint on, by directory name, and the first sequence
    /// number that is missing.
    fn read_effects(&mut self) -> Result<(BTreeMap<String, Effect>, u64), StorageError> {
        let Header { checkpoint: mut next, ring_bytes, block_bytes, .. } = self.header;
        let mut logs = BTreeMap::new();
        'groups: loop {
            for position in [next.position, next.position.next_multiple_of(ring_bytes)] {
                let found = self.group_at(position, |group| group.sequence == next.sequence)?;
                let Some(mut entries) = found else { continue };
                let end = position + (GROUP_HEADER_BYTES + entries.len()) as u64;
                while let Some(entry) = Entry::decode(&mut entries) {
                    let effect = logs.entry(entry.name.to_owned());
                    effect.or_insert_with(|| Effect::new(entry.topic_id)).add(&entry);
                }
                next.sequence += 1;
                next.position = device::align_up(end, block_bytes);
                continue 'groups;
            }
            return Ok((logs, next.sequence));
        }
    }

    /// Whether any group says that group `sequence` was durable: then it is not a torn tail.
    fn was_durable(&mut self, sequence: u64) -> Result<bool, StorageError> {
        for position in (0..self.header.ring_bytes).step_by(self.header.block_bytes) {
            if self.group_at(position, |group| group.durable_sequence > sequence)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The entries of the group at `position`, if it is whole, of this incarnation, and wanted.
    fn group_at(
        &mut self,
        position: u64,
        is_wanted: impl Fn(&GroupHeader) -> bool,
    ) -> Result<Option<&[u8]>, StorageError> {
        let position = self.header.file_position(position);
        if position >= self.window.length() {
            return Ok(None);
        }
        match GroupHeader::decode(self.window.bytes(position, GROUP_HEADER_BYTES)?) {
            Some(group) if group.incarnation == self.header.incarnation && is_wanted(&group) => {
                Ok(group.entries(self.window.bytes(position, group.length)?))
            }
            _ => Ok(None),
        }
    }
}

/// The net effect of a log's entries, in the order in which it is applied.
struct Effect {
    topic_id: TopicId,
    deletes: bool,
    restart: Option<Offset>,
    truncations: Vec<Offset>,
    batches: Vec<(BatchHeader, Vec<u8>)>,
    start_offset: Offset,
}

impl Effect {
    fn new(topic_id: TopicId) -> Effect {
        Effect {
            topic_id,
            deletes: false,
            restart: None,
            truncations: Vec::new(),
            batches: Vec::new(),
            start_offset: Offset::ZERO,
        }
    }

    fn add(&mut self, entry: &Entry<'_>) {
        self.topic_id = entry.topic_id;
        let fresh = Effect::new(entry.topic_id);
        match entry.change {
            Change::Append => {
                let header = parse_batch(entry.batch).ok();
                self.batches.extend(header.map(|header| (header, entry.batch.to_vec())));
            }
            Change::Truncate(to) => {
                self.truncations.push(to);
                while self.batches.pop_if(|(header, _)| header.base_offset >= to).is_some() {}
            }
            Change::LogStart(start) => self.start_offset = start,
            Change::Restart(at) => {
                *self = Effect { deletes: self.deletes, restart: Some(at), ..fresh }
            }
            Change::Delete => *self = Effect { deletes: true, ..fresh },
        }
    }

    /// Gives what is wrong if the files do not lead up to the journal's records.
    fn apply(
        self,
        directory: &Path,
        config: &LogConfig,
        preparer: &Preparer,
    ) -> Result<Option<String>, StorageError> {
        let topic_id = self.topic_id;
        if self.deletes {
            delete::remove_log(directory)?;
        }
        if checkpoint::load_topic(directory)?.is_some_and(|found| found != topic_id) {
            return Ok(Some(format!("{}: holds another topic; not replayed", directory.display())));
        }
        let config = &LogConfig { durability: DurabilityMode::PageCache, ..*config };
        let spec = segment_spec(config, Preparation::Growing, 1);
        let mut options = LogOptions::standalone(directory, topic_id, config, spec, preparer);
        options.is_journaled = true;
        // The scan keeps the valid prefix of the files, which reaches the checkpoint at least.
        let (mut log, _) = options.open()?;
        if let Some(at) = self.restart {
            log.restart_at(at)?;
        }
        // A truncation below the stored log start reached the files before that start did.
        let start_offset = log.log_start_offset();
        if let Some(to) = self.truncations.into_iter().filter(|to| *to >= start_offset).min() {
            log.truncate_to(to)?;
        }
        let mut damage = None;
        for (header, batch) in self.batches {
            let (base_offset, end) = (header.base_offset, log.log_end_offset());
            if base_offset > end {
                damage = Some(format!(
                    "{}: the log ends at offset {end}, and the journal goes on at {base_offset}; \
                     not replayed",
                    directory.display()
                ));
                break;
            }
            if base_offset == end {
                log.append(&batch, base_offset, header.end_offset(), header.leader_epoch, false)?;
            }
        }
        log.expire_below(self.start_offset.min(log.log_end_offset()));
        log.finish_background()?;
        log.sync_for_checkpoint(None);
        log.finish_background()?;
        Ok(damage)
    }
}
