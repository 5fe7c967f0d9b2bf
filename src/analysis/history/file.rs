//! Reads and appends to history files, such as `results/history/NAME.jsonl`. Each has one line of
//! JSON per run, and is never rewritten.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crate::analysis::report::words::{counted, escape_controls};
use crate::analysis::results;
use crate::config::files;

use super::entry::{Entry, HISTORY_VERSION};
use super::{machines, names};

/// The extension of a history file, which is named after its workload.
const SUFFIX: &str = "jsonl";
/// The longest line that is read or written, in bytes. A cell takes up to 3 kB, and a workload has
/// at most 10,000 cells.
pub(super) const LINE_BYTES_MAX: usize = 32 << 20;
/// The number of invalid lines that get a warning of their own. Further ones are only counted.
const COMPLAINTS_MAX: usize = 5;
/// The longest reason that a warning gives, in characters. The parser's error can quote a whole line.
const REASON_CHARACTERS_MAX: usize = 200;

/// A history that cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}", path.display())]
pub struct HistoryError {
    /// The operation that failed.
    pub operation: &'static str,
    /// The affected path.
    pub path: PathBuf,
    /// The underlying I/O error.
    #[source]
    pub source: io::Error,
}

/// The contents of a history file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The entries, ordered by start time.
    pub entries: Vec<Entry>,
    /// Warnings about the invalid lines, which are skipped and never repaired.
    pub complaints: Vec<String>,
}

/// Returns the path of the history file of `workload` in `folder`.
///
/// # Errors
/// [`HistoryError`] if the name, which may come from a result file, is not that of a file.
pub fn path(folder: &Path, workload: &str) -> Result<PathBuf, HistoryError> {
    if workload.is_empty() || workload.contains('/') {
        let why = format!(
            "workload name {workload:?}: must not be empty or contain /, as it names a file"
        );
        return Err(failed("keep a history in", folder)(io::Error::other(why)));
    }
    Ok(folder.join(format!("{workload}.{SUFFIX}")))
}

/// Returns the sorted names of the workloads that have a history in `folder`. The list is empty if
/// the folder does not exist.
///
/// # Errors
/// [`HistoryError`]
pub fn workloads(folder: &Path) -> Result<Vec<String>, HistoryError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(failed("read", folder))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let file = entry.map_err(failed("read", folder))?.path();
        let is_history = file.extension().is_some_and(|suffix| suffix == SUFFIX);
        if let Some(name) = file.file_stem().and_then(|name| name.to_str()).filter(|_| is_history) {
            names.push(name.to_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Reads a history; a file that does not exist is an empty one. Entries from one machine get the
/// same [`Entry::machine`].
///
/// # Errors
/// [`HistoryError`]
pub fn load(file: &Path) -> Result<History, HistoryError> {
    let (lines, complaints) = read(file)?;
    Ok(History { entries: in_order(lines), complaints })
}

/// Sorts the runs of `lines` by their start, and gives each machine one digest and each cell one
/// name.
fn in_order(mut lines: Vec<Entry>) -> Vec<Entry> {
    machines::unify(&mut lines);
    lines.sort_by(|a, b| a.started_at.cmp(&b.started_at));
    names::unify(&mut lines);
    lines
}

/// A history file that has been read, so that runs can be judged against it and added to it.
pub(crate) struct HistoryFile {
    folder: PathBuf,
    path: PathBuf,
    /// The valid lines, in file order.
    lines: Vec<Entry>,
    /// Warnings about the invalid lines.
    pub(crate) complaints: Vec<String>,
}

impl HistoryFile {
    /// Reads the history of `workload` in `folder`. A file that does not exist is an empty history.
    pub(crate) fn open(folder: &Path, workload: &str) -> Result<HistoryFile, HistoryError> {
        let path = path(folder, workload)?;
        let (lines, complaints) = read(&path)?;
        Ok(HistoryFile { folder: folder.to_owned(), path, lines, complaints })
    }

    /// Returns the runs that `run` is judged against, as [`load`] does: all runs or, if `run`
    /// is already recorded, those before it. Also updates the machine digest, cell names and
    /// `accepted` flag of `run` to match the history.
    ///
    /// `descendant` is given those runs and a `run` that is not yet recorded, and returns the run's
    /// `ancestor_of`. A recorded run keeps the value with which it was recorded.
    pub(crate) fn runs_before(
        &self,
        run: &mut Entry,
        descendant: impl FnOnce(&[Entry], &Entry) -> Option<String>,
    ) -> Vec<Entry> {
        let mut runs = in_order(self.lines.clone());
        let own = runs.iter().position(|known| known.run_id == run.run_id);
        run.accepted |= own.is_some_and(|own| runs[own].accepted);
        let recorded_mark = own.map(|own| runs[own].ancestor_of.clone());
        runs.truncate(own.unwrap_or(runs.len()));
        runs.push(run.clone());
        machines::unify(&mut runs);
        names::unify(&mut runs);
        if let Some(unified) = runs.pop() {
            *run = unified;
        }
        run.ancestor_of = recorded_mark.unwrap_or_else(|| descendant(&runs, run));
        runs
    }

    /// Appends `run` in one write, and syncs it. Returns whether a line was written. A run that is
    /// already recorded is appended again only if the user has since accepted it as an intended
    /// change.
    pub(crate) fn append(&mut self, run: Entry) -> Result<bool, HistoryError> {
        let known = self.lines.iter().position(|known| known.run_id == run.run_id);
        if known.is_some_and(|known| self.lines[known].accepted || !run.accepted) {
            return Ok(false);
        }
        self.lines.push(run);
        machines::unify(&mut self.lines);
        let json = serde_json::to_string(&self.lines.last())
            .map_err(|error| failed("serialise", &self.path)(io::Error::other(error)))?;
        if json.len() > LINE_BYTES_MAX {
            let why = format!("the run takes over {LINE_BYTES_MAX} bytes; split its workload");
            return Err(failed("write", &self.path)(io::Error::other(why)));
        }
        if let Some(known) = known {
            self.lines.pop();
            self.lines[known].accepted = true;
        }
        results::folder::create(&self.folder).map_err(failed("create", &self.folder))?;
        append_line(&self.path, &json)?;
        Ok(true)
    }
}

/// Returns the valid lines in file order, and warnings about the invalid ones. A run that has
/// several lines, as after copies of a history were joined, is returned once.
fn read(file: &Path) -> Result<(Vec<Entry>, Vec<String>), HistoryError> {
    let mut reader = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        other => BufReader::new(other.map_err(failed("read", file))?),
    };
    let mut index_of_run = BTreeMap::new();
    let (mut valid, mut complaints) = (Vec::<Entry>::new(), Vec::new());
    let (mut line, mut number, mut invalid) = (Vec::new(), 0_u64, 0);
    while read_line(&mut reader, &mut line).map_err(failed("read", file))? {
        number += 1;
        match parse(&line) {
            Ok(None) => {}
            Ok(Some(run)) => {
                let at = *index_of_run.entry(run.run_id.clone()).or_insert(valid.len());
                match valid.get_mut(at) {
                    Some(known) => known.accepted |= run.accepted,
                    None => valid.push(run),
                }
            }
            Err(reason) => {
                invalid += 1;
                if invalid <= COMPLAINTS_MAX {
                    let mut reason =
                        reason.to_string().chars().take(REASON_CHARACTERS_MAX).collect();
                    escape_controls(&mut reason);
                    complaints.push(format!("{}:{number}: {reason}; skipped", file.display()));
                }
            }
        }
    }
    if invalid > COMPLAINTS_MAX {
        let more = counted(invalid - COMPLAINTS_MAX, "more invalid line");
        complaints.push(format!("{}: skipped {more}", file.display()));
    }
    Ok((valid, complaints))
}

/// Replaces `line` with the next line, and returns whether there was one. Of a line that is too
/// long, only one byte more than [`LINE_BYTES_MAX`] is kept.
fn read_line(reader: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let length = reader.by_ref().take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', line)?;
    if line.pop_if(|byte| *byte == b'\n').is_none() && length > LINE_BYTES_MAX {
        reader.skip_until(b'\n')?;
    }
    Ok(length > 0)
}

/// Why a line of a history is skipped.
#[derive(Debug, thiserror::Error)]
enum InvalidLine {
    #[error("not a line of history (it has over {LINE_BYTES_MAX} bytes)")]
    TooLong,
    #[error("not a line of history (a byte is not UTF-8)")]
    Encoding,
    #[error("not a line of history ({0})")]
    Json(#[from] serde_json::Error),
    #[error("history_version = {0}: must be {HISTORY_VERSION}")]
    Version(u32),
}

/// Returns the run on `line`, or `None` if the line is blank.
fn parse(line: &[u8]) -> Result<Option<Entry>, InvalidLine> {
    if line.len() > LINE_BYTES_MAX {
        return Err(InvalidLine::TooLong);
    }
    // Each line is decoded by itself, so that a malformed byte spoils only its own line, and so
    // that joined copies of a history may each have a byte order mark.
    let (text, false) = files::decode(line) else { return Err(InvalidLine::Encoding) };
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    let mut run: Entry = serde_json::from_str(&text)?;
    if run.history_version != HISTORY_VERSION {
        return Err(InvalidLine::Version(run.history_version));
    }
    run.revision = Some(run.revision());
    run.escape_texts();
    Ok(Some(run))
}

/// Appends the line `json` to `file` in one write, and syncs it.
fn append_line(file: &Path, json: &str) -> Result<(), HistoryError> {
    let mut handle = OpenOptions::new()
        .create(true)
        .read(true)
        .append(true)
        .open(file)
        .map_err(failed("open", file))?;
    // If a crash cut the last line short, a newline is added first, so that only that line is
    // invalid.
    let torn = if ends_mid_line(&mut handle).map_err(failed("read", file))? { "\n" } else { "" };
    handle.write_all(format!("{torn}{json}\n").as_bytes()).map_err(failed("write", file))?;
    handle.sync_all().map_err(failed("sync", file))
}

fn ends_mid_line(handle: &mut File) -> io::Result<bool> {
    if handle.seek(SeekFrom::End(0))? == 0 {
        return Ok(false);
    }
    let mut last = [0];
    handle.seek(SeekFrom::End(-1))?;
    handle.read_exact(&mut last)?;
    Ok(last != *b"\n")
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> HistoryError {
    let path = path.to_owned();
    move |source| HistoryError { operation, path, source }
}
