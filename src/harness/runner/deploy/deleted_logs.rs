//! Frees the space of Kafka's deleted topics between loads. Kafka's brokers are configured to keep
//! those files, because deleting them during a load would stall the disk.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// Kafka gives this suffix to the directory of a log that it no longer uses.
const DELETED_SUFFIX: &str = "-delete";

/// The deleted logs in the data directories of a Kafka cluster.
#[derive(Default)]
pub(crate) struct DeletedLogs {
    pub(crate) data_dirs: Vec<PathBuf>,
}

impl DeletedLogs {
    /// Returns the total size of the deleted logs' segments, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.segments().filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    /// Truncates the deleted logs' segments. Unlinking would free nothing while the brokers have
    /// the files open. Errors are ignored, since the caller checks the free space afterwards.
    pub(super) fn free(&self) {
        for segment in self.segments() {
            let _ = File::options().write(true).truncate(true).open(segment);
        }
    }

    /// Returns the `.log` files of the deleted logs. Index files are excluded, because the brokers
    /// have them memory-mapped.
    fn segments(&self) -> impl Iterator<Item = PathBuf> {
        let logs = self.data_dirs.iter().flat_map(|directory| children(directory));
        logs.filter(|log| log.to_string_lossy().ends_with(DELETED_SUFFIX))
            .flat_map(|log| children(&log))
            .filter(|file| file.extension().is_some_and(|extension| extension == "log"))
    }
}

fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_segments_of_deleted_logs_are_freed_even_while_open() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["a-0.7f-delete/0.log", "a-0.7f-delete/0.index", "to-delete-0/0.log"];
        let open = names.map(|name| {
            let file = folder.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "records").unwrap();
            File::open(file).unwrap()
        });
        let logs = DeletedLogs { data_dirs: vec![folder.path().into(), "gone".into()] };
        assert_eq!(logs.bytes(), 7);
        logs.free();
        assert_eq!(open.map(|file| file.metadata().unwrap().len()), [0, 7, 7]);
    }
}
