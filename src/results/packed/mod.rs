//! A result's file compressed, for folders that are committed: `result.json` becomes
//! `result.json.gz`, the same bytes at about a third of the size. Readers take either (see
//! [`super::folder::load`]).

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::folder::{self, LoadError, WriteError, failed};
use super::percentiles;
use crate::measure::atomic_file;

/// What the name of a compressed file has behind that of the plain one.
pub const EXTENSION: &str = "gz";

/// What every gzip file begins with.
const MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Why a result was not packed.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// It is none that can be read.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The packed file cannot be written, or the plain one not be removed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A packed file of something else stands there.
    #[error("{}: is there already and holds another result", packed.display())]
    Taken {
        /// The packed file.
        packed: PathBuf,
    },
}

/// What packing a result came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed {
    /// The compressed file.
    pub file: PathBuf,
    /// Bytes of all that was removed.
    pub bytes_before: u64,
    /// Bytes of the compressed file.
    pub bytes_after: u64,
}

/// Compresses the result in a folder, or a result's file, in its place; removes the plain file and
/// the percentile files that can be made from it. `None` if it is packed already.
///
/// At every moment a whole result is there: the plain file goes last.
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
        // Left by one that was stopped before the plain file was gone.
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

/// Whether a file's bytes are to be handed to [`decompress`]: by its name, or by how it begins.
pub(super) fn is_compressed(file: &Path, bytes: &[u8]) -> bool {
    file.extension().is_some_and(|extension| extension == EXTENSION) || bytes.starts_with(&MAGIC)
}

/// The bytes of the plain file.
///
/// # Errors
/// It is too large, cut short, or not what was compressed.
pub(super) fn decompress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    // Of several members: what is appended to the one there should be is looked at, not skipped.
    folder::limits::read_json(MultiGzDecoder::new(bytes))
}

/// Equal bytes give equal bytes: neither a time nor a name is in the header.
fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    encoder.finish()
}

/// `result.json` → `result.json.gz`.
pub(super) fn with_extension(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".");
    name.push(EXTENSION);
    PathBuf::from(name)
}

/// Writes a file under another name first: whole, or not at all.
fn put(file: &Path, bytes: &[u8]) -> Result<(), WriteError> {
    atomic_file::replace(file, bytes).map_err(failed("create", file))?;
    folder::sync_folder(file.parent().filter(|parent| *parent != "").unwrap_or(Path::new(".")))
}

/// Removes a file that need not be there; returns its size.
fn remove(file: &Path) -> Result<u64, WriteError> {
    let Ok(about) = fs::metadata(file) else { return Ok(0) };
    fs::remove_file(file).map_err(failed("remove", file))?;
    Ok(about.len())
}

#[cfg(test)]
mod tests;
