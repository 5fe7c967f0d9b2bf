//! Atomic file replacement: write a temporary file, sync it, rename it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// Replaces or creates `path`, which other processes may be replacing too. The new name is durable
/// once the caller has synced the directory.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_file_name(format!(".{}.part", uuid::Uuid::new_v4().simple()));
    replace_via(path, &temporary, bytes, File::sync_all)
}

/// Replaces `path` like [`replace`], through the fixed name `temporary`, so the file must have only
/// one writer. A `temporary` left by a crash is overwritten.
pub(crate) fn replace_via(
    path: &Path,
    temporary: &Path,
    bytes: &[u8],
    sync: fn(&File) -> io::Result<()>,
) -> io::Result<()> {
    let mut file = File::create(temporary)?;
    let written = file.write_all(bytes).and_then(|()| sync(&file));
    written.and_then(|()| fs::rename(temporary, path)).inspect_err(|_| {
        // A failure to remove the temporary file is ignored, because the error of the replacement
        // itself is the one to report.
        let _ = fs::remove_file(temporary);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_sync_keeps_the_old_content_and_leaves_no_temporary_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        replace(&path, b"the first").unwrap();
        replace(&path, b"second").unwrap();
        let fail = |_: &File| Err(io::ErrorKind::StorageFull.into());
        let error = replace_via(&path, &path.with_extension("tmp"), b"third", fail).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
