//! Writes `results/<name>/<time>/` atomically, without overwriting an older result, and loads it
//! with errors that name the file and the field.

pub(super) mod limits;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::config::{files, log_dirs};
use crate::runtime::measure::histogram::{HistogramError, LatencyHistogram};

use super::schema::{Cell, Latency, RunResult, SCHEMA_VERSION};
use super::{migration, packed};

/// The name of the file that holds a whole result. A packed folder has it compressed; see
/// [`packed`].
pub const RESULT_FILE: &str = "result.json";

/// The maximum number of results of one workload that can share a timestamp.
const FOLDERS_PER_SECOND_MAX: u32 = 100;

/// Why a result could not be written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}", path.display())]
pub struct WriteError {
    /// The operation that failed.
    pub operation: &'static str,
    /// The file or folder on which the operation failed.
    pub path: PathBuf,
    /// The underlying I/O error.
    #[source]
    pub source: io::Error,
}

/// Why a result could not be read.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file could not be read.
    #[error("cannot read {}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// Neither the plain file nor the compressed one is in the folder.
    #[error("{}: holds neither {RESULT_FILE} nor {RESULT_FILE}.{}", folder.display(), packed::EXTENSION)]
    Absent {
        /// The folder.
        folder: PathBuf,
    },
    /// A compressed file is truncated or corrupt.
    #[error("{}: damaged, cannot be decompressed", file.display())]
    Compressed {
        /// The file.
        file: PathBuf,
        /// The decompressor's error.
        #[source]
        source: io::Error,
    },
    /// The file is not JSON, lacks a required key, or has a value of the wrong type.
    #[error("{}: not a result", file.display())]
    Format {
        /// The file.
        file: PathBuf,
        /// The parser's error, which names the field and its position.
        #[source]
        source: serde_json::Error,
    },
    /// The file has a schema version that this release cannot read.
    #[error(
        "{}: schema_version = {found}: must be 1 to {SCHEMA_VERSION}; read it with the release \
         that wrote it",
        file.display()
    )]
    SchemaVersion {
        /// The file.
        file: PathBuf,
        /// The version in the file.
        found: Value,
    },
    /// A histogram is damaged.
    #[error("{}: cells[{cell}]: {field}", file.display())]
    Histogram {
        /// The file.
        file: PathBuf,
        /// The cell's index in `cells`.
        cell: usize,
        /// The path of the histogram's key within the cell.
        field: &'static str,
        /// The decoding error.
        #[source]
        source: HistogramError,
    },
}

/// Checks, before anything is measured, that results of the workload `name` can be written below
/// `out`, and creates their parent folder.
///
/// # Errors
/// [`WriteError`]
pub fn prepare(out: &Path, name: &str) -> Result<(), WriteError> {
    let parent = out.join(name);
    create(&parent).map_err(failed("create", &parent))?;
    let trial = parent.join(format!(".trial-{}", uuid::Uuid::new_v4()));
    File::create(&trial).map_err(failed("write in", &parent))?;
    fs::remove_file(&trial).map_err(failed("remove", &trial))
}

/// Writes `result` into a new folder below `out`, and returns the folder.
///
/// `folder_name` is the time part of the path. If it is taken, `-2`, `-3` and so on is appended.
///
/// # Errors
/// [`WriteError`]; then no folder of that name is left behind.
pub fn write(out: &Path, folder_name: &str, result: &RunResult) -> Result<PathBuf, WriteError> {
    let parent = out.join(&result.workload.name);
    create(&parent).map_err(failed("create", &parent))?;
    let hidden = parent.join(format!(".{folder_name}.{}", result.run_id));
    fs::create_dir(&hidden).map_err(failed("create", &hidden))?;
    let outcome = fill(&hidden, result).and_then(|()| publish(&hidden, &parent, folder_name));
    if outcome.is_err() {
        // The first error is the one to report, and a half-written hidden folder does no harm.
        let _ = fs::remove_dir_all(&hidden);
    }
    outcome
}

/// Reads a result from its folder or from the file itself, plain or compressed.
///
/// # Errors
/// [`LoadError`] naming the file and, where there is one, the field.
pub fn load(path: &Path) -> Result<RunResult, LoadError> {
    let file = result_file(path);
    if path.is_dir() && !file.exists() {
        return Err(LoadError::Absent { folder: path.to_owned() });
    }
    let bytes = limits::read_file(&file)
        .map_err(|source| LoadError::Read { file: file.clone(), source })?;
    parse(&file, bytes)
}

/// Parses `bytes`, the plain or compressed contents of `file`.
///
/// # Errors
/// As [`load`].
pub fn parse(file: &Path, bytes: Vec<u8>) -> Result<RunResult, LoadError> {
    let file = file.to_owned();
    let mut json = bytes;
    if packed::is_compressed(&file, &json) {
        json = packed::decompress(&json).map_err(|source| match source.kind() {
            io::ErrorKind::FileTooLarge => LoadError::Read { file: file.clone(), source },
            _ => LoadError::Compressed { file: file.clone(), source },
        })?;
    } else {
        limits::check_json(&json)
            .map_err(|source| LoadError::Read { file: file.clone(), source })?;
    }
    let format = |source| LoadError::Format { file: file.clone(), source };
    let (json, false) = files::decode(&json) else {
        return Err(format(serde::de::Error::custom("a byte is not UTF-8")));
    };
    let mut value: Value = serde_json::from_str(&json).map_err(format)?;
    let found = value.get("schema_version").cloned().unwrap_or(Value::Null);
    let mut result: RunResult = if found == SCHEMA_VERSION {
        drop(value);
        serde_json::from_str(&json).map_err(format)?
    } else if migration::bring_up_to_date(&mut value) {
        parse_migrated(&value).map_err(format)?
    } else {
        return Err(LoadError::SchemaVersion { file, found });
    };
    for (index, cell) in result.cells.iter().enumerate() {
        check_histograms(&file, index, cell)?;
    }
    migration::complete_factors(&mut result);
    // Earlier releases stored these properties without masking secrets. Masking them here lets
    // those results match newer ones.
    if let Some(Value::String(pairs)) = result.workload.cluster.get_mut("kafka_properties") {
        *pairs = crate::config::secrets::masked(pairs);
    }
    Ok(result)
}

/// Deserialises a migrated result by way of its JSON text, because any call but `from_str` would
/// compile a second deserializer for the whole schema.
fn parse_migrated(value: &Value) -> serde_json::Result<RunResult> {
    serde_json::from_str(&value.to_string()).map_err(|error| {
        // The error's position refers to the regenerated text and not to the user's file, so it is
        // removed.
        let position = format!(" at line {} column {}", error.line(), error.column());
        serde::de::Error::custom(error.to_string().trim_end_matches(&position))
    })
}

/// Returns the file that [`load`] reads for `path`: the path itself or, for a folder, its plain
/// result file or else its compressed one.
pub(super) fn result_file(path: &Path) -> PathBuf {
    if !path.is_dir() {
        return path.to_owned();
    }
    let plain = path.join(RESULT_FILE);
    if plain.exists() { plain } else { packed::with_extension(&plain) }
}

fn check_histograms(file: &Path, index: usize, cell: &Cell) -> Result<(), LoadError> {
    let latencies: [(&'static str, &Latency); 3] = [
        ("latency.acknowledged.histogram_v2_deflate_base64", &cell.latency.acknowledged),
        ("latency.committed.histogram_v2_deflate_base64", &cell.latency.committed),
        ("latency.consumed.histogram_v2_deflate_base64", &cell.latency.consumed),
    ];
    for (field, latency) in latencies {
        if let Some(text) = &latency.histogram_v2_deflate_base64 {
            LatencyHistogram::from_base64(text).map_err(|source| LoadError::Histogram {
                file: file.to_owned(),
                cell: index,
                field,
                source,
            })?;
        }
    }
    Ok(())
}

fn fill(folder: &Path, result: &RunResult) -> Result<(), WriteError> {
    let file = folder.join(RESULT_FILE);
    let json = serde_json::to_vec_pretty(result)
        .map_err(|error| failed("serialise", &file)(io::Error::other(error)))?;
    write_synced(&file, &json)
}

/// Creates `file`, which must not exist, writes `bytes` to it and syncs it.
fn write_synced(file: &Path, bytes: &[u8]) -> Result<(), WriteError> {
    let mut handle = File::create_new(file).map_err(failed("create", file))?;
    handle.write_all(bytes).map_err(failed("write", file))?;
    handle.sync_all().map_err(failed("sync", file))
}

/// Claims a name with an empty folder, then atomically renames the finished folder over it.
fn publish(hidden: &Path, parent: &Path, folder_name: &str) -> Result<PathBuf, WriteError> {
    sync_folder(hidden)?;
    let folder = claim(parent, folder_name)?;
    fs::rename(hidden, &folder).map_err(|error| {
        // Releases the claimed name. The rename's error is the one to report.
        let _ = fs::remove_dir(&folder);
        failed("rename to", &folder)(error)
    })?;
    sync_folder(parent)?;
    Ok(folder)
}

/// Creates the folder `folder_name` in `parent` and returns its path. If the name is taken, a
/// number is appended, so that nothing is ever overwritten.
///
/// # Errors
/// [`WriteError`] if the folder cannot be created, or too many names are taken.
pub fn claim(parent: &Path, folder_name: &str) -> Result<PathBuf, WriteError> {
    for attempt in 1..=FOLDERS_PER_SECOND_MAX {
        let name = match attempt {
            1 => folder_name.to_owned(),
            later => format!("{folder_name}-{later}"),
        };
        let folder = parent.join(name);
        match log_dirs::create_outside(&folder) {
            Ok(()) => return Ok(folder),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(failed("create", &folder)(error)),
        }
    }
    let taken = parent.join(folder_name);
    Err(failed("create", &taken)(io::Error::from(io::ErrorKind::AlreadyExists)))
}

/// Creates `folder` and its parents, but fails if it lies in a Kafka log directory.
pub(crate) fn create(folder: &Path) -> io::Result<()> {
    log_dirs::create_all_outside(folder)
}

pub(super) fn sync_folder(folder: &Path) -> Result<(), WriteError> {
    File::open(folder).and_then(|handle| handle.sync_all()).map_err(failed("sync", folder))
}

pub(super) fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> WriteError {
    let path = path.to_owned();
    move |source| WriteError { operation, path, source }
}

#[cfg(test)]
mod tests;
