//! Rebuilds a journal's catalog from its files: loads the checkpoint, applies the entries after it,
//! and ends each log before a batch that a damaged file has lost. The only change to a file is the
//! repair of a damaged index by [`first_corrupt`].

use std::collections::BTreeSet;

use super::catalog::{Catalog, LogState, Record};
use super::checkpoint::decode_log;
use super::files::JournalFiles;
use super::format::{Change, Entry, GROUP_HEADER_BYTES, GroupHeader, LogId, Mark};
use super::reading::{Access, Wanted, read_extents, select};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device;
use crate::cluster::storage::format::scan::Window;
use crate::cluster::storage::read::{DISK_READ_BYTES_MAX, intact_batches};
use crate::kafka::record::parse_batch;
use crate::kafka::types::Offset;

/// Applies the groups that follow the catalog's end, up to the first that is missing or invalid.
pub(super) fn replay(files: &JournalFiles, catalog: &mut Catalog) -> Result<(), StorageError> {
    if catalog.is_closed {
        return Ok(());
    }
    replay_file(files, catalog, catalog.end.file, catalog.end.position)?;
    while replay_file(files, catalog, catalog.end.file + 1, 0)? {}
    Ok(())
}

/// Applies the groups of the file `number` from byte `position` on. Returns whether it had any.
fn replay_file(
    files: &JournalFiles,
    catalog: &mut Catalog,
    number: u64,
    mut position: u64,
) -> Result<bool, StorageError> {
    let Some(file) = files.open(number)? else { return Ok(false) };
    let (path, first) = (files.data(number), catalog.end.sequence);
    let mut window = Window::new(&file, &path)?;
    loop {
        let (incarnation, sequence) = (catalog.incarnation, catalog.end.sequence);
        let is_next =
            |group: &GroupHeader| group.incarnation == incarnation && group.sequence == sequence;
        let Some(entries) = group_at(&mut window, position, is_next)? else {
            return Ok(sequence > first);
        };
        let end = position + (GROUP_HEADER_BYTES + entries.len()) as u64;
        for (Entry { log, change, payload }, position) in located_entries(entries, position) {
            let adopted = || (change == Change::Adopt).then(|| decode_log(payload)).flatten();
            let first_state = || adopted().unwrap_or_else(|| LogState::starting_at(Offset::ZERO));
            catalog.logs.entry(log).or_insert_with(first_state);
            catalog.next_log = catalog.next_log.max(LogId(log.0 + 1));
            let batch = parse_batch(payload).ok();
            catalog.apply(&Record { log, change, batch, file: number, position });
        }
        position = device::align_up(end, catalog.block_bytes);
        catalog.advance(Mark { sequence: sequence + 1, file: number, position });
    }
}

/// Decodes the `entries` of the group at byte `position`, each with its payload's byte position.
pub(super) fn located_entries(
    mut entries: &[u8],
    position: u64,
) -> impl Iterator<Item = (Entry<'_>, u32)> {
    let end = position + (GROUP_HEADER_BYTES + entries.len()) as u64;
    std::iter::from_fn(move || {
        let entry = Entry::decode(&mut entries)?;
        Some((entry, (end - (entries.len() + entry.payload.len()) as u64) as u32))
    })
}

/// Returns the encoded entries of the group at byte `position`, if it is intact and is accepted by
/// `is_wanted`.
pub(in crate::cluster::storage) fn group_at<'w>(
    window: &'w mut Window<'_>,
    position: u64,
    is_wanted: impl Fn(&GroupHeader) -> bool,
) -> Result<Option<&'w [u8]>, StorageError> {
    if position >= window.length() {
        return Ok(None);
    }
    match GroupHeader::decode(window.bytes(position, GROUP_HEADER_BYTES)?) {
        Some(group) if is_wanted(&group) => {
            Ok(group.entries(window.bytes(position, group.length)?))
        }
        _ => Ok(None),
    }
}

/// Returns whether a later group records that the one after the catalog's end was durable. If so,
/// the loss of that group is corruption and not a torn tail.
pub(super) fn was_next_durable(
    files: &JournalFiles,
    catalog: &Catalog,
) -> Result<bool, StorageError> {
    let Catalog { end, incarnation, block_bytes, .. } = *catalog;
    let is_witness = |group: &GroupHeader| {
        group.incarnation == incarnation && group.durable_sequence > end.sequence
    };
    for number in files.list()?.into_iter().filter(|number| *number >= end.file) {
        let (Some(file), path) = (files.open(number)?, files.data(number)) else { continue };
        let mut window = Window::new(&file, &path)?;
        let start = if number == end.file { end.position } else { 0 };
        for position in (start..window.length()).step_by(block_bytes) {
            if group_at(&mut window, position, is_witness)?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the files of a checkpoint whose batches must be read to be trusted: those that have
/// changed since their check, or have none.
pub(super) fn doubtful_files(
    files: &JournalFiles,
    catalog: &Catalog,
) -> Result<BTreeSet<u64>, StorageError> {
    let mut doubtful = BTreeSet::new();
    for (number, file) in &catalog.files {
        let is_unchanged = match file.check {
            Some(check) => files.check(*number, file.data_bytes, check.used_bytes)? == Some(check),
            None => false,
        };
        doubtful.extend((!is_unchanged).then_some(*number));
    }
    Ok(doubtful)
}

/// Reads the batches of `log` in the `doubtful` files. Returns the offset of the first that is not
/// intact, with the number of its file.
pub(super) fn first_corrupt(
    files: &JournalFiles,
    id: LogId,
    log: &LogState,
    doubtful: &BTreeSet<u64>,
) -> Result<Option<(Offset, u64)>, StorageError> {
    for extent in log.extents.iter().filter(|extent| doubtful.contains(&extent.file)) {
        let (mut from, until) = (extent.offsets.start.max(log.start), extent.offsets.end);
        while from < until {
            let wanted = Wanted { from, until, bytes_max: DISK_READ_BYTES_MAX };
            let extents = select(&log.extents, wanted);
            let bytes = read_extents(files, id, &extents, wanted, Access::Cached)?;
            match intact_batches(&bytes, from, &log.contents.epochs).last() {
                Some((header, _)) => from = header.end_offset(),
                None => return Ok(Some((from, extent.file))),
            }
        }
    }
    Ok(None)
}
