//! Replays the rings at start-up, so that every log's own files hold what was durable.
//!
//! Replay runs before any log is opened, so the layout and shard count may differ from the last
//! start. A first pass reduces the entries of each log to their net effect. That can be applied any
//! number of times, so a crash during replay is followed by the same replay. A second pass copies
//! the batches, a bounded amount at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::effect::Effect;
use super::file::JournalFile;
use super::format::{Entry, Header};
use super::location::{Location, Owner};
use super::marker::Marker;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::scan::Window;
use crate::cluster::storage::journal::format::{GROUP_HEADER_BYTES, GroupHeader};
use crate::cluster::storage::journal::recovery::group_at;
use crate::cluster::storage::{Preparer, StorageError};
use crate::config::node::LogConfig;
use crate::kafka::types::TopicPartition;

/// The bytes of batches that a journal's replay buffers before it writes them to their logs. The
/// tests' builds use a smaller value, because their journals are far smaller.
const HELD_BYTES_MAX: usize = if cfg!(debug_assertions) { 8 << 10 } else { 16 << 20 };

pub(in crate::cluster::storage) struct Replay<'a> {
    pub(in crate::cluster::storage) data_directory: &'a Path,
    pub(in crate::cluster::storage) config: &'a LogConfig,
    pub(in crate::cluster::storage) preparer: &'a Preparer,
    /// The list that receives a warning for each damage found. Damage does not stop the broker: a
    /// journal has entries only after an unclean shutdown, and the controller then no longer
    /// assumes that the broker has all its records.
    pub(in crate::cluster::storage) warnings: &'a mut Vec<String>,
}

impl Replay<'_> {
    /// Replays all journals (the shards' write-ahead logs) into the partition logs, except the
    /// `deleted` ones. Then marks the journals that this broker owns as closed.
    pub(in crate::cluster::storage) fn run(
        &mut self,
        location: &Location,
        deleted: &BTreeSet<TopicPartition>,
    ) -> Result<(), StorageError> {
        let mut expected = Marker::list(self.data_directory)?;
        for path in location.journals()? {
            let Some(mut journal) = JournalFile::open(&path)? else {
                self.warnings
                    .push(format!("{}: the header is corrupt; not replayed", path.display()));
                expected.retain(|marker| marker.journal(&location.directory) != path);
                continue;
            };
            let Header { incarnation, is_closed, .. } = journal.header;
            let marker = Marker::new(self.data_directory, &path, incarnation);
            // Another broker's journal is found if this data directory is a copy of that broker's.
            // Skip it if that broker has closed or reused it since the copy was made.
            if location.owner == Owner::Another && (is_closed || !expected.contains(&marker)) {
                continue;
            }
            expected.retain(|other| *other != marker);
            // Sync the journal before replaying it: after a kill, some of its writes may be only in
            // the page cache.
            let synced = device::sync_data(journal.file());
            synced.map_err(StorageError::io("sync the journal", &path))?;
            if !is_closed {
                self.replay(&journal, &path, deleted)?;
                if location.owner == Owner::ThisBroker {
                    journal.close()?;
                }
            }
        }
        self.warnings.extend(expected.iter().map(|marker| {
            format!(
                "{}: the journal of the last start is missing or was replaced; acknowledged records \
                 that only it held are lost unless another replica has them",
                marker.journal(&location.directory).display()
            )
        }));
        location.remove_markers()
    }

    fn replay(
        &mut self,
        journal: &JournalFile,
        path: &Path,
        deleted: &BTreeSet<TopicPartition>,
    ) -> Result<(), StorageError> {
        let mut ring = Ring { window: Window::new(journal.file(), path)?, header: journal.header };
        let mut logs: BTreeMap<String, Effect> = BTreeMap::new();
        let missing = ring.visit_entries(|number, entry| {
            let first = || Effect::new(self.data_directory.join(entry.name), entry.topic_id);
            logs.entry(entry.name.to_owned()).or_insert_with(first).note(number, entry);
            Ok(())
        })?;
        if ring.was_durable(missing)? {
            self.warnings.push(format!(
                "{}: group {missing} was durable and is corrupt; later records are not replayed",
                path.display()
            ));
        }
        // Delete the logs whose deletion the journal records before copying any batch, because that
        // frees space.
        logs.values().try_for_each(Effect::delete)?;
        logs.retain(|_, log| log.id().is_none_or(|id| !deleted.contains(&id)));
        let mut held_bytes = 0;
        ring.visit_entries(|number, entry| {
            held_bytes += logs.get_mut(entry.name).map_or(0, |log| log.hold(number, entry));
            if held_bytes >= HELD_BYTES_MAX {
                held_bytes = 0;
                logs.values_mut().try_for_each(|log| log.write_held(self))?;
            }
            Ok(())
        })?;
        logs.into_values().try_for_each(|log| log.finish(self))
    }
}

struct Ring<'a> {
    window: Window<'a>,
    header: Header,
}

impl Ring<'_> {
    /// Calls `visit` with each entry from the checkpoint on, and its number. Returns the sequence
    /// number of the first group (journal write) that is missing or invalid.
    fn visit_entries(
        &mut self,
        mut visit: impl FnMut(u64, &Entry<'_>) -> Result<(), StorageError>,
    ) -> Result<u64, StorageError> {
        let Header { checkpoint: mut next, ring_bytes, block_bytes, .. } = self.header;
        let mut number = 0;
        'groups: loop {
            for position in [next.position, next.position.next_multiple_of(ring_bytes)] {
                let found = self.group_at(position, |group| group.sequence == next.sequence)?;
                let Some(mut entries) = found else { continue };
                let end = position + (GROUP_HEADER_BYTES + entries.len()) as u64;
                while let Some(entry) = Entry::decode(&mut entries) {
                    visit(number, &entry)?;
                    number += 1;
                }
                next.sequence += 1;
                next.position = device::align_up(end, block_bytes);
                continue 'groups;
            }
            return Ok(next.sequence);
        }
    }

    /// Returns whether the header of any group (one write of the journal) records that the group
    /// numbered `sequence` was durable. If so, the loss of that group is corruption and not a torn
    /// tail.
    fn was_durable(&mut self, sequence: u64) -> Result<bool, StorageError> {
        for position in (0..self.header.ring_bytes).step_by(self.header.block_bytes) {
            if self.group_at(position, |group| group.durable_sequence > sequence)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the encoded entries of the group (one write of the journal) at `position`. The group
    /// must be intact, carry the incarnation id of the journal's last start, and be accepted by
    /// `is_wanted`.
    fn group_at(
        &mut self,
        position: u64,
        is_wanted: impl Fn(&GroupHeader) -> bool,
    ) -> Result<Option<&[u8]>, StorageError> {
        let position = self.header.file_position(position);
        let incarnation = self.header.incarnation;
        group_at(&mut self.window, position, |group| {
            group.incarnation == incarnation && is_wanted(group)
        })
    }
}
