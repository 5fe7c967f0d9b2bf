//! Stores the broker's copy of the cluster metadata in its data directory, and reads the copy that
//! the previous process left. The copy reveals controllers that were restored from a backup.

use std::path::Path;
use std::{fs, io};

use super::{LogManager, Warn};
use crate::cluster::shard::metadata_copy::{FILE, OUTDATED_FILE, decode, encode, encode_snapshot};
use crate::cluster::storage::{self, MetadataFile};
use crate::kafka::protocol::broker::EarlierRun;
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::types::Offset;

/// The state of the file that holds the broker's copy of the metadata.
pub(super) enum MetadataCopy {
    /// This process has not written the file yet, so any file is the previous process's.
    Inherited,
    Current(MetadataFile),
    /// The last write of the file failed, and a warning has been logged.
    Behind,
}

pub(crate) fn earlier_run(data_dir: &Path, warn: Warn) -> io::Result<EarlierRun> {
    if data_dir.join(OUTDATED_FILE).try_exists()? {
        return Ok(EarlierRun::FoundOutdated);
    }
    let path = data_dir.join(FILE);
    let metadata = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(EarlierRun::Unknown),
        read => decode(&read?),
    };
    if metadata.is_none() {
        warn(format_args!(
            "{}: damaged, so only the logs can show whether the controllers were restored",
            path.display()
        ));
    }
    Ok(metadata.map_or(EarlierRun::Unknown, |metadata| EarlierRun::ActedOn(metadata.lineage())))
}

impl LogManager {
    /// Appends the `added` records to the stored copy, or replaces the copy with a snapshot of
    /// `metadata`. A failure does not stop the broker, because on a full disk it must still apply
    /// the metadata that deletes logs.
    pub(crate) fn copy_metadata(
        &mut self,
        metadata: &ClusterMetadata,
        added: Option<&[(Offset, Record)]>,
    ) {
        if let (MetadataCopy::Current(file), Some(added)) = (&mut self.metadata, added)
            && file.append(&encode(added))
        {
            return;
        }
        let snapshot = encode_snapshot(metadata);
        match MetadataFile::replace(&self.config.data_dir, &snapshot, self.storage.preparer()) {
            Ok(file) => self.metadata = MetadataCopy::Current(file),
            Err(_) if matches!(self.metadata, MetadataCopy::Behind) => {}
            Err(error) => {
                self.metadata = MetadataCopy::Behind;
                (self.warn)(format_args!(
                    "{error}; until a later change of the metadata is stored, the next start may \
                     not notice restored controllers"
                ));
            }
        }
    }

    pub(crate) fn set_metadata_outdated(&mut self) {
        let [from, to] = [FILE, OUTDATED_FILE].map(|name| self.config.data_dir.join(name));
        if let Err(error) = storage::move_log(&from, &to) {
            (self.warn)(format_args!("{}: {error}; the next start may not halt", to.display()));
        }
    }
}
