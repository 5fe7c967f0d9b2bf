//! A read-only pass over a controller's files that refuses newer formats before recovery or an
//! election writes anything. Corrupt and unreadable files are left for recovery to report.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use bytes::Bytes;

use super::{snapshot, vote};
use crate::cluster::node::controller::metadata_log::{DIRECTORY, MetadataLogError, at};
use crate::kafka::record::{batches, check_crc, records};
use crate::kafka::types::Format;
use crate::kafka::wire::{MetadataRecordError, decode_metadata_record};

/// The format of control records, whose version is the first field of the record's key.
const CONTROL_RECORD: Format = Format { name: "metadata control record", newest: 0 };
/// The number of bytes read from the start of a snapshot, enough for its header. The records are
/// checked when the snapshot is loaded, which also precedes any write.
const SNAPSHOT_PREFIX_BYTES: u64 = 4096;

/// Checks the vote, the snapshots and the log segments in `data_dir`.
pub(in crate::cluster::node::controller) fn check_versions(
    data_dir: &Path,
) -> Result<(), MetadataLogError> {
    for entry in fs::read_dir(data_dir.join(DIRECTORY)).into_iter().flatten().flatten() {
        let path = entry.path();
        let checked = match path.extension().and_then(|extension| extension.to_str()) {
            Some("log") => check_batches(&read(&path, u64::MAX)),
            Some(snapshot::EXTENSION) => check_batches(&read(&path, SNAPSHOT_PREFIX_BYTES)),
            None if path.ends_with(vote::FILE_NAME) => vote::check_version(&read(&path, u64::MAX)),
            _ => Ok(()),
        };
        at(&path, "read", checked)?;
    }
    Ok(())
}

/// Returns up to `bytes_max` bytes from the start of the file, or none if the file is unreadable.
fn read(path: &Path, bytes_max: u64) -> Bytes {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes));
    read.map(|_| bytes.into()).unwrap_or_default()
}

fn check_batches(bytes: &Bytes) -> io::Result<()> {
    for (header, range) in batches(bytes).map_while(Result::ok) {
        let batch = bytes.slice(range);
        if check_crc(&batch, &header).is_err() {
            break;
        }
        for record in records(&batch).into_iter().flatten().map_while(Result::ok) {
            if !header.is_control() {
                check_record(&batch.slice_ref(record.value.unwrap_or_default()))?;
            } else if let Some([high, low, ..]) = record.key {
                CONTROL_RECORD.check(u16::from_be_bytes([*high, *low]))?;
            }
        }
    }
    Ok(())
}

fn check_record(value: &Bytes) -> io::Result<()> {
    use MetadataRecordError::{FrameVersion, UnknownType, UnknownVersion};
    match decode_metadata_record(value) {
        Err(error @ (FrameVersion(_) | UnknownType { .. } | UnknownVersion { .. })) => {
            Err(io::Error::new(io::ErrorKind::InvalidData, error))
        }
        _ => Ok(()),
    }
}
