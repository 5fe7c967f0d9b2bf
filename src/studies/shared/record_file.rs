//! Locates the JSON file in which a survey or an `isr-cost` run is stored, and says why it cannot be
//! read.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::analysis::results::folder::LoadError;

/// The JSON file of one kind of stored result.
#[derive(Debug)]
pub(crate) struct RecordFile {
    /// The kind of result as messages name it, such as `a survey`.
    pub(crate) kind: &'static str,
    /// The folder of all such results below `OUT`.
    pub(crate) folder: &'static str,
    pub(crate) name: &'static str,
    pub(crate) version_key: &'static str,
    /// The only version of the format that this release reads.
    pub(crate) version: u32,
    /// The most bytes that are read from the file.
    pub(crate) bytes_max: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(
        "cannot read {}; {} is a folder such as results/{}/TIME",
        file.display(),
        of.kind,
        of.folder
    )]
    Io { of: &'static RecordFile, file: PathBuf, source: io::Error },
    #[error("{}: not {}", file.display(), of.kind)]
    Format { of: &'static RecordFile, file: PathBuf, source: serde_json::Error },
    #[error("{}: {} = {found}: must be {}", file.display(), of.version_key, of.version)]
    Version { of: &'static RecordFile, file: PathBuf, found: u32 },
    #[error(transparent)]
    Result(#[from] LoadError),
}

impl RecordFile {
    /// Returns whether `path` is a folder that holds this file, or has this file's name.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        path.join(self.name).exists() || path.ends_with(self.name)
    }

    /// Returns the path of this file, given either that path or the file's folder.
    pub(crate) fn path(&self, path: &Path) -> PathBuf {
        if path.is_dir() { path.join(self.name) } else { path.to_owned() }
    }

    /// Returns the path and the text of this file, given either that path or the file's folder.
    pub(crate) fn read(&'static self, path: &Path) -> Result<(PathBuf, String), ReadError> {
        let file = self.path(path);
        match File::open(&file).and_then(|opened| io::read_to_string(opened.take(self.bytes_max))) {
            Ok(text) => Ok((file, text)),
            Err(source) => Err(ReadError::Io { of: self, file, source }),
        }
    }
}
