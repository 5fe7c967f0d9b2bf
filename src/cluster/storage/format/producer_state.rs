//! Reads and writes the file `producer-state`, a snapshot of a log's idempotent producers up to an
//! offset. It spares the next start from reading all batches; an unusable file is rebuilt from
//! them.
//!
//! The first line is the version. The second has the end offset, and the id below which producers
//! may have been forgotten. Each further line is one producer: its id, the epoch of its older
//! batches (-1 if there are none), and the offset, sequence, record count and epoch of each
//! remembered batch.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::kafka::record::Producers;
use crate::kafka::types::{LastBatches, Offset, ProducerEpoch, ProducerId, SequencedBatch};

use super::checkpoint;
use crate::cluster::storage::StorageError;
use crate::cluster::storage::segment::remove_if_there;

pub(in crate::cluster::storage) const FILE: &str = "producer-state";
const VERSION: &str = "0";

/// Writes the file `producer-state`, which is durable once the directory is synced.
pub(in crate::cluster::storage) fn store(
    directory: &Path,
    producers: &Producers,
) -> Result<(), StorageError> {
    checkpoint::replace(&directory.join(FILE), text(producers).as_bytes())
}

pub(in crate::cluster::storage) fn text(producers: &Producers) -> String {
    let mut text =
        format!("{VERSION}\n{} {}\n", producers.end_offset(), producers.forgotten_below());
    for (id, last) in producers.batches() {
        let older = last.older().map_or(-1, |epoch| epoch.0);
        let _ = write!(text, "{id} {older}");
        for batch in last.batches() {
            let SequencedBatch { base_offset, base_sequence, record_count, epoch } = batch;
            let _ = write!(text, " {base_offset} {base_sequence} {record_count} {epoch}");
        }
        text.push('\n');
    }
    text
}

/// Returns the stored producer state of the log that begins at `start`. If the file is unusable,
/// returns an empty state at `start`.
pub(in crate::cluster::storage) fn load(directory: &Path, start: Offset) -> Producers {
    let text = fs::read_to_string(directory.join(FILE)).ok();
    let stored = text.as_deref().and_then(parse).filter(|stored| stored.end_offset() >= start);
    stored.unwrap_or_else(|| Producers::starting_at(start))
}

/// Removes the file `producer-state`, so that the next start rebuilds the state from the batches.
pub(in crate::cluster::storage) fn remove(directory: &Path) -> Result<(), StorageError> {
    remove_if_there(&directory.join(FILE))
}

pub(in crate::cluster::storage) fn parse(text: &str) -> Option<Producers> {
    let mut lines = text.strip_suffix('\n')?.lines();
    lines.next().filter(|version| *version == VERSION)?;
    let (end_offset, forgotten_below) = lines.next()?.split_once(' ')?;
    let end_offset = Offset(end_offset.parse().ok()?);
    let forgotten_below = ProducerId(forgotten_below.parse().ok()?);
    let producers: Option<Vec<_>> = lines.map(producer).collect();
    Some(Producers::restored(end_offset, forgotten_below, producers?))
}

fn producer(line: &str) -> Option<(ProducerId, LastBatches)> {
    let numbers: Result<Vec<i64>, _> = line.split(' ').map(str::parse).collect();
    let numbers = numbers.ok()?;
    let (&[id, older], batches) = numbers.split_first_chunk()?;
    let (batches, []) = batches.as_chunks() else { return None };
    let older = i16::try_from(older).ok()?;
    let mut last = LastBatches::after((older >= 0).then_some(ProducerEpoch(older)));
    for &[base_offset, base_sequence, record_count, epoch] in batches {
        last.push(SequencedBatch {
            base_offset: Offset(base_offset),
            base_sequence: base_sequence.try_into().ok()?,
            record_count: record_count.try_into().ok()?,
            epoch: ProducerEpoch(epoch.try_into().ok()?),
        });
    }
    Some((ProducerId(id), last))
}
