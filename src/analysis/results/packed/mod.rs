//! Compresses (*packs*) result files for folders that are committed. `result.json` becomes
//! `result.json.gz`, at about a third of the size. Readers accept either (see
//! [`super::folder::load`]).

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::folder::{self, LoadError, WriteError, failed};
use super::percentiles;
use crate::runtime::measure::atomic_file;

/// The extension appended to the name of a compressed file.
pub const EXTENSION: &str = "gz";

/// The first two bytes of every gzip file.
const MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Why a result was not packed.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// The result cannot be loaded.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The packed file cannot be written, or the plain one cannot be removed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A packed file with different contents already exists.
    #[error("{}: already exists and holds another result", packed.display())]
    Taken {
        /// The packed file.
        packed: PathBuf,
    },
}

/// The outcome of packing a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed {
    /// The compressed file.
    pub file: PathBuf,
    /// The total size of the removed files, in bytes.
    pub bytes_before: u64,
    /// The size of the compressed file, in bytes.
    pub bytes_after: u64,
}

/// Compresses the result at `path`, which is a result folder or file, and removes the plain file
/// and the `.hgrm` files that can be derived from it. Returns `None` if the result is already
/// packed.
///
/// The plain file is removed last, so an interruption always leaves a complete result.
///
/// # Errors
/// [`PackError`]
pub fn pack(path: &Path) -> Result<Option<Packed>, PackError> {
    let file = folder::result_file(path);
    let result = folder::load(&file)?;
    let bytes = fs::read(&file).map_err(|source| LoadError::Read { file: file.clone(), source })?;
    if is_compressed(&file, &bytes) {
        return Ok(None);
    }
    let packed = with_extension(&file);
    let compressed = compress(&bytes).map_err(failed("compress", &packed))?;
    match fs::read(&packed) {
        // An earlier attempt was interrupted before it removed the plain file.
        Ok(there) if there == compressed => {}
        Ok(_) => return Err(PackError::Taken { packed }),
        Err(_) => put(&packed, &compressed)?,
    }
    let parent = file.parent().unwrap_or(Path::new(""));
    let mut bytes_before = bytes.len() as u64;
    for (name, _) in percentiles::files(&result) {
        bytes_before += remove(&parent.join(name))?;
    }
    remove(&file)?;
    Ok(Some(Packed { file: packed, bytes_before, bytes_after: compressed.len() as u64 }))
}

/// Returns whether a file is compressed, judging by its extension or by its first bytes.
pub(super) fn is_compressed(file: &Path, bytes: &[u8]) -> bool {
    file.extension().is_some_and(|extension| extension == EXTENSION) || bytes.starts_with(&MAGIC)
}

/// Decompresses a packed result.
///
/// # Errors
/// The data is too large, truncated or corrupt.
pub(super) fn decompress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    // A multi-member decoder reports trailing bytes instead of ignoring them.
    folder::limits::read_json(MultiGzDecoder::new(bytes))
}

/// Compresses deterministically: the header has no time or file name.
fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    encoder.finish()
}

/// Appends the extension of packed files, turning `result.json` into `result.json.gz`.
pub(super) fn with_extension(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".");
    name.push(EXTENSION);
    PathBuf::from(name)
}

/// Writes a file atomically and syncs its folder.
fn put(file: &Path, bytes: &[u8]) -> Result<(), WriteError> {
    atomic_file::replace(file, bytes).map_err(failed("create", file))?;
    folder::sync_folder(file.parent().filter(|parent| *parent != "").unwrap_or(Path::new(".")))
}

/// Removes `file` and returns its size in bytes, or 0 if it does not exist.
fn remove(file: &Path) -> Result<u64, WriteError> {
    let Ok(about) = fs::metadata(file) else { return Ok(0) };
    fs::remove_file(file).map_err(failed("remove", file))?;
    Ok(about.len())
}

#[cfg(test)]
mod tests;
