//! Recovers a log from its directory: trusts the segments below the recovery point, scans the
//! others, and truncates a torn tail.
//!
//! A batch is accepted only if its length is valid, its offset is the next one, its leader epoch is
//! not below the previous one, its CRC-32C matches, and it has a trailer where it needs one. The
//! scan stops at the first batch that fails. Everything after it is erased before the next append,
//! so that it cannot reappear.

pub(super) mod leftovers;
pub(super) mod lone_epoch;
pub(super) mod rest;
pub(super) mod stored_files;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::kafka::record::{BatchHeader, Producers, TIMESTAMP_AHEAD_MS_MAX, check_crc};
use crate::kafka::types::{LeaderEpoch, Offset};
use crate::runtime::measure::clock;

use self::leftovers::{first_batch, is_unused};
use self::lone_epoch::LoneEpoch;
use self::rest::examine_rest;
use super::StorageError;
use super::background::preparer::PREPARED_SUFFIX;
use super::close::CLEAN_SHUTDOWN_FILE;
use super::disk::allocation::SegmentSpec;
use super::disk::{device, substitute};
use super::format::checkpoint::{self, TEMPORARY_SUFFIX};
use super::format::group_scan::GroupScan;
use super::format::index::{Index, StoredIndex};
use super::format::log_start::{self, LogStart};
use super::format::lookalike::has_counts;
use super::format::scan::Window;
use super::format::trailer::Trailers;
use super::format::{producer_state, versions};
use super::segment::{
    Handle, Sealing, Segment, base_offset_of, index_path, list_names, remove_if_there,
    remove_segment, segment_path,
};

/// A report of what recovery found when a log was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The bytes of segments that were scanned; 0 after a clean close.
    pub scanned_bytes: u64,
    /// The bytes truncated, up to the last that was not zero. Stale bytes of recycled files count
    /// too.
    pub truncated_bytes: u64,
    /// The number of batches that the scan accepted.
    pub batches: u64,
    /// Whether a valid batch followed the first invalid bytes, which means that writes were lost in
    /// the middle and not just at the tail. This is expected only of data that was not durable.
    pub hole: bool,
    /// The log end offset after recovery.
    pub log_end_offset: Offset,
}

impl Recovery {
    /// Returns the report for a log that has no files.
    pub(super) fn of_nothing() -> Recovery {
        Recovery {
            scanned_bytes: 0,
            truncated_bytes: 0,
            batches: 0,
            hole: false,
            log_end_offset: Offset::ZERO,
        }
    }
}

/// The state of a log as recovered from its directory.
#[derive(Debug)]
pub(super) struct Recovered {
    /// The segments in order, without a gap. The list may be empty.
    pub(super) segments: Vec<Segment>,
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
    pub(super) lone_epoch: Option<LoneEpoch>,
    pub(super) producers: Producers,
    /// The offset below which all batches are on the device and indexed. It is at most the log end
    /// offset.
    pub(super) recovery_point: Offset,
    /// Whether the log was closed cleanly and everything is as the checkpoints say.
    pub(super) is_clean: bool,
    pub(super) start_offset: Offset,
    pub(super) report: Recovery,
}

impl Recovered {
    /// Returns the state of a log that has no files yet.
    pub(super) fn empty(directory: &Path) -> Recovered {
        Recovered {
            segments: vec![Segment::new(directory, Offset::ZERO, Handle::Closed)],
            epochs: Vec::new(),
            lone_epoch: None,
            producers: Producers::starting_at(Offset::ZERO),
            recovery_point: Offset::ZERO,
            is_clean: true,
            start_offset: Offset::ZERO,
            report: Recovery::of_nothing(),
        }
    }
}

/// Recovers the log in `directory`. With `is_of_broker`, a batch that follows padding must also
/// have a record count that matches its offsets ([`has_counts`]).
pub(super) fn recover(
    directory: &Path,
    spec: SegmentSpec,
    is_of_broker: bool,
) -> Result<Recovered, StorageError> {
    versions::check_log(directory)?;
    let (start, is_unsynced) = log_start::load(directory)?.unzip();
    let first_segment = match start {
        None => Offset::ZERO,
        Some(LogStart { first_segment: Some(first), .. }) => {
            // Sync first: after a kill, `log-start-offset` may not be durable, and segments are
            // about to be removed because of it.
            device::sync_directory(directory)?;
            first
        }
        Some(LogStart { offset, first_segment: None }) => {
            log_start::restart(directory, offset)?;
            offset
        }
    };
    let is_unsynced = is_unsynced == Some(true);
    let mut recovered = recover_from(directory, spec, is_of_broker, first_segment, is_unsynced)?;
    if let Some(start) = start.filter(|_| is_unsynced) {
        log_start::store(directory, start)?;
    }
    let Some(LogStart { offset, .. }) = start else { return Ok(recovered) };
    if offset > recovered.report.log_end_offset {
        // The surviving batches all lie below the stored log start offset, so restart the log empty
        // at that offset.
        log_start::restart(directory, offset)?;
        let report = Recovery { log_end_offset: offset, ..recovered.report };
        let empty = recover_from(directory, spec, is_of_broker, offset, false)?;
        recovered = Recovered { report, ..empty };
    }
    Ok(Recovered { start_offset: recovered.start_offset.max(offset), ..recovered })
}

/// Recovers the log from the segment at `first_segment` on; earlier segments have expired. If that
/// segment is missing and `needs_first` is set, the log is empty. Without `needs_first`, it starts
/// at the first segment that exists.
fn recover_from(
    directory: &Path,
    spec: SegmentSpec,
    is_of_broker: bool,
    first_segment: Offset,
    needs_first: bool,
) -> Result<Recovered, StorageError> {
    let files = Files::list(directory, first_segment)?;
    let first_found = files.base_offsets.first().copied();
    let start_offset = first_found.filter(|_| !needs_first).unwrap_or(first_segment);
    let mut recoverer = Recoverer {
        directory,
        spec,
        is_of_broker,
        trailers: Trailers::load(directory)?,
        recovery_point: checkpoint::load_recovery_point(directory)?,
        was_closed: files.was_closed,
        prepared: files.prepared,
        segments: Vec::new(),
        epochs: checkpoint::load_epochs(directory)?,
        producers: producer_state::load(directory, start_offset),
        lone_epoch: None,
        has_scanned: false,
        is_torn: false,
        end_offset: start_offset,
        report: Recovery::of_nothing(),
    };
    for (at, base_offset) in files.base_offsets.iter().enumerate() {
        if *base_offset != recoverer.end_offset {
            recoverer.adopt_prepared()?;
        }
        recoverer.take_segment(*base_offset, files.base_offsets.get(at + 1).copied())?;
    }
    recoverer.adopt_prepared()?;
    recoverer.drop_prepared()?;
    recoverer.finish()
}

/// The files of a log's directory that recovery needs.
#[derive(Default)]
struct Files {
    base_offsets: Vec<Offset>,
    prepared: Vec<PathBuf>,
    was_closed: bool,
}

impl Files {
    /// Lists the files in `directory`, and removes the temporary files, expired segments and
    /// indexes without a segment that a crash left. Such an index could pass for that of a later
    /// segment with the same offsets.
    fn list(directory: &Path, first_segment: Offset) -> Result<Files, StorageError> {
        let mut files = Files::default();
        let mut indexes = Vec::new();
        for name in list_names(directory)? {
            let path = directory.join(&name);
            match base_offset_of(&name) {
                Some(base_offset) if base_offset < first_segment => remove_segment(&path)?,
                Some(base_offset) => files.base_offsets.push(base_offset),
                None if name.ends_with(PREPARED_SUFFIX) => files.prepared.push(path),
                None if name.ends_with(TEMPORARY_SUFFIX) => remove_if_there(&path)?,
                None if index_path(&path) == path => indexes.push(path),
                None => files.was_closed |= name == CLEAN_SHUTDOWN_FILE,
            }
        }
        let index_of = |base_offset: &Offset| index_path(&segment_path(directory, *base_offset));
        let used: BTreeSet<_> = files.base_offsets.iter().map(index_of).collect();
        for orphan in indexes.iter().filter(|index| !used.contains(*index)) {
            remove_if_there(orphan)?;
        }
        Ok(files)
    }
}

struct Recoverer<'d> {
    directory: &'d Path,
    spec: SegmentSpec,
    is_of_broker: bool,
    trailers: Option<Trailers>,
    recovery_point: Offset,
    was_closed: bool,
    /// The files that were created in advance to become the next segment, in no particular order.
    prepared: Vec<PathBuf>,
    segments: Vec<Segment>,
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// The producer state, from the stored snapshot and then from the batches after it.
    producers: Producers,
    lone_epoch: Option<LoneEpoch>,
    has_scanned: bool,
    /// Whether the log's end has been found, so that later segments are discarded.
    is_torn: bool,
    end_offset: Offset,
    report: Recovery,
}

impl Recoverer<'_> {
    fn take_segment(
        &mut self,
        base_offset: Offset,
        next: Option<Offset>,
    ) -> Result<(), StorageError> {
        let path = segment_path(self.directory, base_offset);
        if self.is_torn || base_offset != self.end_offset {
            self.is_torn = true;
            return self.discard(&path);
        }
        // This segment continues the log, so any batch found after the previous segment's end was
        // left over in a recycled file, and is no sign of lost writes.
        self.report.hole = false;
        let metadata = fs::metadata(&path).map_err(StorageError::io("open the segment", &path))?;
        let modified_ms = metadata.mtime() * 1000 + metadata.mtime_nsec() / 1_000_000;
        let mut segment = Segment::new(self.directory, base_offset, Handle::Closed);
        (segment.sealing, segment.allocated_bytes) = (Sealing::Done, metadata.len());
        let stored = Index::load(&index_path(&path), base_offset);
        match stored.filter(|stored| self.is_trusted(stored, next)) {
            Some(stored) => {
                segment.largest_timestamp_ms = stored.largest_timestamp_ms.unwrap_or(modified_ms);
                self.trust(&mut segment, stored)?;
            }
            None => self.scan(&mut segment, next, modified_ms)?,
        }
        // Replace a timestamp far in the future by the file's modification time. Earlier releases
        // accepted any timestamp, and such a segment would never expire.
        let now_ms = clock::wall_ms().max(modified_ms);
        if segment.largest_timestamp_ms > now_ms.saturating_add(TIMESTAMP_AHEAD_MS_MAX) {
            segment.largest_timestamp_ms = modified_ms;
        }
        self.segments.push(segment);
        Ok(())
    }

    /// Returns whether the `stored` index can replace a scan. It must be below the recovery point
    /// and cover the whole segment, which holds once a rolled segment has been synced or, for the
    /// last segment, after a clean close.
    fn is_trusted(&self, stored: &StoredIndex, next: Option<Offset>) -> bool {
        let is_whole = next.map_or(self.was_closed, |next| stored.end_offset == next);
        is_whole && stored.end_offset <= self.recovery_point
    }

    fn trust(&mut self, segment: &mut Segment, stored: StoredIndex) -> Result<(), StorageError> {
        if self.producers.end_offset() < stored.end_offset {
            self.read_producers(segment, stored.end_position)?;
        }
        segment.end_position = stored.end_position;
        segment.issued_end = stored.end_position;
        segment.index = stored.index.into();
        self.end_offset = stored.end_offset;
        Ok(())
    }

    /// Updates the producer state from the batches of a segment that needs no scan, up to byte
    /// `end`, without checking their CRCs.
    fn read_producers(&mut self, segment: &mut Segment, end: u64) -> Result<(), StorageError> {
        let (path, mut offset) = (segment.path.clone(), segment.base_offset);
        let file = device::open_segment(&path, false, false)?;
        let mut window = Window::new(&file, &path)?;
        let mut position = 0;
        while let Some(header) = window.next_batch(&mut position, offset)?
            && position < end
        {
            self.producers.append(&header, header.base_offset);
            offset = header.end_offset();
            position += header.size_bytes as u64;
        }
        Ok(())
    }

    fn scan(
        &mut self,
        segment: &mut Segment,
        next: Option<Offset>,
        modified_ms: i64,
    ) -> Result<(), StorageError> {
        if !self.has_scanned {
            let start = self.end_offset;
            self.epochs.retain(|(_, epoch_start)| *epoch_start < start);
            // Lower the recovery point so that later segments are scanned too, since their epochs
            // were just dropped.
            self.recovery_point = self.recovery_point.min(start);
            self.has_scanned = true;
        }
        let path = segment.path.clone();
        let file = device::open_segment(&path, false, false)?;
        // Read from the device and not the page cache, where pages whose write-back failed remain
        // as clean. Dirty pages are not dropped, but are synced before they count as durable.
        device::drop_clean_pages(&file);
        let mut window = Window::new(&file, &path)?;
        let mut scan = GroupScan::new(self.trailers, segment.base_offset, next);
        self.scan_batches(&mut window, &mut scan, segment, modified_ms)?;
        let end_position = scan.end_position;
        let rest = examine_rest(&mut window, end_position, scan.expected)?;
        self.report.scanned_bytes += window.length();
        segment.issued_end = end_position;
        if rest.nonzero_end > end_position {
            // Erase what follows the last valid batch, but do not end the log here: a recycled file
            // ends in stale bytes, and the next segment may still continue it. Only the simulator's
            // injected bug ends it.
            self.is_torn |= rest.has_batch && substitute::trusts_stale_batches();
            self.report.truncated_bytes += rest.nonzero_end - end_position;
            self.report.hole |= rest.has_batch;
            let erased = self.spec.erase(&file, end_position, rest.nonzero_end);
            erased.map_err(StorageError::io("cut the segment", &path))?;
            segment.allocated_bytes =
                segment.allocated_bytes.min(self.spec.allocation(end_position));
        } else if self.trailers.is_some() {
            // Sync the segment, because later recoveries will accept its batches without the
            // trailers that otherwise prove them complete.
            device::sync_data(&file).map_err(StorageError::io("sync the segment", &path))?;
        }
        remove_if_there(&index_path(&path))
    }

    /// Adds the segment's batches to the log, up to the first invalid one.
    fn scan_batches(
        &mut self,
        window: &mut Window<'_>,
        scan: &mut GroupScan,
        segment: &mut Segment,
        modified_ms: i64,
    ) -> Result<(), StorageError> {
        let mut latest = self.epochs.last().map(|(epoch, _)| *epoch);
        let is_of_broker = self.is_of_broker;
        let mut fell_to = None;
        let mut is_valid = |header: &BatchHeader, bytes: &[u8], follows_padding: bool| {
            let is_intact = (has_counts(bytes) || !(follows_padding && is_of_broker))
                && check_crc(bytes, header).is_ok();
            if is_intact && latest.replace(header.leader_epoch) > Some(header.leader_epoch) {
                fell_to = Some(header.leader_epoch);
                return false;
            }
            is_intact
        };
        let mut group = Vec::new();
        while scan.next_group(window, &mut is_valid, &mut group)? {
            for (position, header) in &group {
                let (epoch, offset) = (header.leader_epoch, header.base_offset);
                self.lone_epoch = None;
                if self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
                    self.epochs.push((epoch, offset));
                    self.lone_epoch = Some(LoneEpoch { epoch, offset, is_contradicted: false });
                }
                segment.note(header.base_offset, *position, header, || modified_ms);
                self.producers.append(header, header.base_offset);
                self.report.batches += 1;
                self.end_offset = header.end_offset();
            }
        }
        // If the scan stopped at a batch with a lower leader epoch, record whether that shows the
        // last accepted batch's epoch to be corrupt. Skip this for a log that has recycled its
        // files, where the rejected batch may be a leftover.
        if let (Some(lone), Some(next), None) = (&mut self.lone_epoch, fell_to, self.trailers) {
            let before = self.epochs.iter().nth_back(1);
            lone.is_contradicted = before.is_none_or(|(epoch, _)| *epoch <= next);
        }
        Ok(())
    }

    /// Adopts the files that were created in advance for a roll and that continue the log. They are
    /// segments whose rename was lost in a power failure, and are identified by their first batch.
    fn adopt_prepared(&mut self) -> Result<(), StorageError> {
        while !self.is_torn {
            let Some(at) = self.find_next_prepared()? else { break };
            let from = self.prepared.swap_remove(at);
            let base_offset = self.end_offset;
            let path = segment_path(self.directory, base_offset);
            self.segments.pop_if(|last| last.path == path);
            fs::rename(&from, &path).map_err(StorageError::io("name the segment", &path))?;
            device::sync_directory(self.directory)?;
            self.take_segment(base_offset, None)?;
        }
        Ok(())
    }

    /// Returns the index in `prepared` of the file that begins with the log's expected next batch.
    /// Those files were created in advance for a roll, and still have temporary names.
    fn find_next_prepared(&self) -> Result<Option<usize>, StorageError> {
        for (at, path) in self.prepared.iter().enumerate() {
            if first_batch(path, self.end_offset)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Removes the remaining files that were created in advance for a roll, which are not part of
    /// the log.
    fn drop_prepared(&mut self) -> Result<(), StorageError> {
        for path in std::mem::take(&mut self.prepared) {
            if is_unused(&path)? {
                remove_if_there(&path)?;
            } else {
                self.discard(&path)?;
            }
        }
        Ok(())
    }

    /// Removes a file that is not part of the log, and counts its contents as truncated.
    fn discard(&mut self, path: &Path) -> Result<(), StorageError> {
        let file = device::open_segment(path, false, false)?;
        let mut window = Window::new(&file, path)?;
        let rest = examine_rest(&mut window, 0, self.end_offset)?;
        self.report.truncated_bytes += rest.nonzero_end;
        self.report.hole |= rest.has_batch;
        remove_segment(path)
    }

    fn finish(mut self) -> Result<Recovered, StorageError> {
        device::sync_directory(self.directory)?;
        let end_offset = self.end_offset;
        self.epochs.retain(|(_, start)| *start < end_offset);
        self.producers.truncate(end_offset);
        self.report.log_end_offset = end_offset;
        let is_clean = self.was_closed && !self.has_scanned && !self.is_torn;
        let recovery_point = self.recovery_point.min(end_offset);
        let Recoverer { segments, epochs, producers, report, .. } = self;
        let start_offset = segments.first().map_or(end_offset, |first| first.base_offset);
        Ok(Recovered {
            segments,
            epochs,
            lone_epoch: self.lone_epoch,
            producers,
            recovery_point,
            is_clean,
            start_offset,
            report,
        })
    }
}
