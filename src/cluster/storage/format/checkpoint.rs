//! Reads and writes the small text files beside the segments. They are in Kafka's style, and are
//! replaced atomically.
//!
//! - `partition.metadata` names the log's topic (`version: 0`, `topic_id: <base64>`). Version 1,
//!   for a log that has had trailers, adds `trailer_key: <number>` and
//!   `trailers_from: <offset or none>`.
//! - `leader-epoch-checkpoint` has a version, a count, and one `epoch start-offset` per line. It is
//!   complete only below the recovery point; the recovery scan reads newer epochs from the batches.
//! - `recovery-point` has a version, and the offset below which all batches are on the device.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::kafka::types::{LeaderEpoch, Offset, TopicId};
use crate::runtime::measure::atomic_file;

use super::trailer::{Key, Trailers};
use crate::cluster::storage::StorageError;
use crate::cluster::storage::disk::device::{sync_all, sync_directory};
use crate::cluster::storage::disk::{reserve, space};
use crate::cluster::storage::segment::remove_if_there;

pub(in crate::cluster::storage) const METADATA_FILE: &str = "partition.metadata";
pub(in crate::cluster::storage) const METADATA_VERSION: u32 = 1;
pub(in crate::cluster::storage) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";
pub(in crate::cluster::storage) const RECOVERY_POINT_FILE: &str = "recovery-point";
/// The suffix of a file that is still being written. Such files are removed when a log is opened.
pub(in crate::cluster::storage) const TEMPORARY_SUFFIX: &str = ".tmp";

/// Atomically replaces the file at `path` with `bytes`. The change is durable once the directory is
/// synced, which the caller may do once for several files.
pub(in crate::cluster::storage) fn replace(path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    replace_with(path, bytes, sync_all)
}

/// Replaces a file like [`replace`], but without a sync, so a power loss may leave it torn.
pub(in crate::cluster::storage) fn replace_unsynced(
    path: &Path,
    bytes: &[u8],
) -> Result<(), StorageError> {
    replace_with(path, bytes, |_| Ok(()))
}

fn replace_with(
    path: &Path,
    bytes: &[u8],
    sync: fn(&File) -> std::io::Result<()>,
) -> Result<(), StorageError> {
    let mut name = path.as_os_str().to_owned();
    name.push(TEMPORARY_SUFFIX);
    let temporary = Path::new(&name);
    let write = || atomic_file::replace_via(path, temporary, bytes, sync);
    reserve::with_space(path, space::is_full, write)
        .map_err(StorageError::io("replace the checkpoint", temporary))
}

/// Checks that the log in `directory` belongs to `topic_id`, or stores that id in a new directory.
/// Returns the stored settings of the trailers that end its commit groups, if it has ever had any.
pub(in crate::cluster::storage) fn claim(
    directory: &Path,
    topic_id: TopicId,
) -> Result<Option<Trailers>, StorageError> {
    let path = directory.join(METADATA_FILE);
    let Some((found, trailers)) = load_metadata(directory)? else {
        store_metadata(directory, topic_id, None)?;
        return sync_directory(directory).map(|()| None);
    };
    if found == topic_id {
        Ok(trailers)
    } else {
        Err(StorageError::TopicId { path, found, expected: topic_id })
    }
}

/// Writes `partition.metadata`.
pub(in crate::cluster::storage) fn store_metadata(
    directory: &Path,
    topic_id: TopicId,
    trailers: Option<Trailers>,
) -> Result<(), StorageError> {
    let id = URL_SAFE_NO_PAD.encode(topic_id.0);
    let text = match trailers {
        None => format!("version: 0\ntopic_id: {id}\n"),
        Some(Trailers { key, from }) => format!(
            "version: 1\ntopic_id: {id}\ntrailer_key: {:019}\ntrailers_from: {}\n",
            key.number(),
            from.map_or("none".to_owned(), |from| from.0.to_string()),
        ),
    };
    replace(&directory.join(METADATA_FILE), text.as_bytes())
}

/// Reads `partition.metadata`; `None` if there is none.
pub(in crate::cluster::storage) fn load_metadata(
    directory: &Path,
) -> Result<Option<(TopicId, Option<Trailers>)>, StorageError> {
    let path = directory.join(METADATA_FILE);
    let Some(text) = read(&path)? else { return Ok(None) };
    let mut lines = Lines::new(&path, &text);
    let has_trailers = lines.next_with("`version: 0` or `version: 1`", |line| match line {
        "version: 0" => Some(false),
        "version: 1" => Some(true),
        _ => None,
    })?;
    let topic_id = lines.next_with("`topic_id: ` and 16 bytes in base64", |line| {
        let bytes = URL_SAFE_NO_PAD.decode(line.strip_prefix("topic_id: ")?).ok()?;
        bytes.try_into().ok().map(TopicId)
    })?;
    if !has_trailers {
        return Ok(Some((topic_id, None)));
    }
    let key = lines.next_with("`trailer_key: ` and a number", |line| {
        number::<u64>(line.strip_prefix("trailer_key: ")?).map(Key::from)
    })?;
    let from = lines.next_with("`trailers_from: ` and an offset or `none`", |line| {
        match line.strip_prefix("trailers_from: ")? {
            "none" => Some(None),
            offset => number(offset).map(Offset).map(Some),
        }
    })?;
    Ok(Some((topic_id, Some(Trailers { key, from }))))
}

/// Returns the topic id of the log in `directory`, or `None` if it has no `partition.metadata`.
pub(in crate::cluster::storage) fn load_topic(
    directory: &Path,
) -> Result<Option<TopicId>, StorageError> {
    Ok(load_metadata(directory)?.map(|(topic_id, _)| topic_id))
}

/// Writes `leader-epoch-checkpoint`, and returns whether it has changed.
pub(in crate::cluster::storage) fn store_epochs(
    directory: &Path,
    epochs: &[(LeaderEpoch, Offset)],
) -> Result<bool, StorageError> {
    let mut text = format!("0\n{}\n", epochs.len());
    for (epoch, start_offset) in epochs {
        text.push_str(&format!("{epoch} {start_offset}\n"));
    }
    let path = directory.join(EPOCHS_FILE);
    // Skip the write if nothing has changed. Epochs seldom change between two rolls, and every sync
    // delays appends.
    if fs::read(&path).is_ok_and(|stored| stored == text.as_bytes()) {
        return Ok(false);
    }
    replace(&path, text.as_bytes()).map(|()| true)
}

/// Reads `leader-epoch-checkpoint`; empty if there is none.
pub(in crate::cluster::storage) fn load_epochs(
    directory: &Path,
) -> Result<Vec<(LeaderEpoch, Offset)>, StorageError> {
    let path = directory.join(EPOCHS_FILE);
    let Some(text) = read(&path)? else { return Ok(Vec::new()) };
    let mut lines = Lines::new(&path, &text);
    lines.literal("0")?;
    let count: usize = lines.next_with("the number of epochs", |line| line.parse().ok())?;
    let mut epochs: Vec<(LeaderEpoch, Offset)> = Vec::new();
    for _ in 0..count {
        let last = epochs.last().copied();
        epochs.push(lines.next_with("`epoch start-offset`, both growing", |line| {
            let (epoch, offset) = line.split_once(' ')?;
            let entry = (LeaderEpoch(number(epoch)?), Offset(number(offset)?));
            last.is_none_or(|last| last.0 < entry.0 && last.1 < entry.1).then_some(entry)
        })?);
    }
    Ok(epochs)
}

/// Returns the contents of the file `recovery-point` for `offset`.
pub(in crate::cluster::storage) fn recovery_point_text(offset: Offset) -> String {
    format!("0\n{offset}\n")
}

/// Reads `recovery-point`. Without the file it returns zero, so that recovery scans the whole log.
pub(in crate::cluster::storage) fn load_recovery_point(
    directory: &Path,
) -> Result<Offset, StorageError> {
    let path = directory.join(RECOVERY_POINT_FILE);
    let Some(text) = read(&path)? else { return Ok(Offset::ZERO) };
    let mut lines = Lines::new(&path, &text);
    lines.literal("0")?;
    lines.next_with("an offset", number).map(Offset)
}

/// Removes `recovery-point`, so that recovery scans the whole log.
pub(in crate::cluster::storage) fn remove_recovery_point(
    directory: &Path,
) -> Result<(), StorageError> {
    remove_if_there(&directory.join(RECOVERY_POINT_FILE))
}

pub(crate) fn read(path: &Path) -> Result<Option<String>, StorageError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::io("read the checkpoint", path)(error)),
    }
}

/// Parses a non-negative number.
pub(in crate::cluster::storage) fn number<T: FromStr + PartialOrd + From<u8>>(
    text: &str,
) -> Option<T> {
    text.parse().ok().filter(|number| *number >= T::from(0))
}

/// A reader of a checkpoint's lines, whose errors name the line.
pub(in crate::cluster::storage) struct Lines<'a> {
    path: &'a Path,
    lines: std::str::Lines<'a>,
    /// The number of the line read last, counted from 1.
    line: usize,
}

impl<'a> Lines<'a> {
    pub(in crate::cluster::storage) fn new(path: &'a Path, text: &'a str) -> Lines<'a> {
        Lines { path, lines: text.lines(), line: 0 }
    }

    pub(in crate::cluster::storage) fn literal(
        &mut self,
        expected: &str,
    ) -> Result<(), StorageError> {
        self.next_with(&format!("`{expected}`"), |line| (line == expected).then_some(()))
    }

    pub(in crate::cluster::storage) fn next_with<T>(
        &mut self,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, StorageError> {
        self.line += 1;
        let found = self.lines.next();
        found.and_then(parse).ok_or_else(|| StorageError::Checkpoint {
            path: self.path.to_path_buf(),
            line: self.line,
            problem: match found {
                Some(found) => format!("`{found}` is not {expected}"),
                None => format!("expected {expected}, but the file ends here"),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_stored_is_loaded_and_nothing_stored_is_empty() {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        assert_eq!(load_epochs(directory).expect("none"), []);
        assert_eq!(load_recovery_point(directory).expect("none"), Offset::ZERO);
        let epochs = [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(7), Offset(12))];
        store_epochs(directory, &epochs).expect("stored");
        fs::write(directory.join(RECOVERY_POINT_FILE), recovery_point_text(Offset(12)))
            .expect("stored");
        assert_eq!(load_epochs(directory).expect("two"), epochs);
        assert_eq!(load_recovery_point(directory).expect("one"), Offset(12));
        let text = fs::read_to_string(directory.join(EPOCHS_FILE)).expect("text");
        assert_eq!(text, "0\n2\n0 0\n7 12\n");
    }

    #[test]
    fn a_directory_belongs_to_the_topic_that_came_first() {
        let directory = tempfile::tempdir().expect("a directory");
        claim(directory.path(), TopicId([1; 16])).expect("new");
        claim(directory.path(), TopicId([1; 16])).expect("again");
        let error = claim(directory.path(), TopicId([2; 16])).expect_err("another topic");
        assert!(error.to_string().contains("topic id is 0101"), "{error}");
    }

    #[test]
    fn a_bad_file_is_named_with_its_line() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(EPOCHS_FILE);
        for (text, line) in [
            ("", 1),
            ("0\n", 2),
            ("1\n0\n", 1),
            ("0\nx\n", 2),
            ("0\n1\n", 3),
            ("0\n2\n3 9\n2 10\n", 4),
            ("0\n1\n1 -4\n", 3),
        ] {
            fs::write(&path, text).expect("written");
            let error = load_epochs(directory.path()).expect_err(text).to_string();
            assert!(error.contains(&format!("{EPOCHS_FILE}: line {line}:")), "{text:?}: {error}");
            assert!(!error.contains("``"), "{text:?}: {error}");
        }
    }

    #[test]
    fn whatever_became_of_a_file_is_an_error_that_names_it() {
        type Load = fn(&Path) -> Result<(), StorageError>;
        let files: [(&str, Load); 3] = [
            (METADATA_FILE, |directory| claim(directory, TopicId([1; 16])).map(drop)),
            (EPOCHS_FILE, |directory| load_epochs(directory).map(drop)),
            (RECOVERY_POINT_FILE, |directory| load_recovery_point(directory).map(drop)),
        ];
        for (name, load) in files {
            for bytes in [Some(&b""[..]), Some(b"0"), Some(b"0\n\xff\n"), None] {
                let directory = tempfile::tempdir().expect("a directory");
                let path = directory.path().join(name);
                match bytes {
                    Some(bytes) => fs::write(&path, bytes).expect("written"),
                    None => fs::create_dir(&path).expect("created"),
                }
                let error = load(directory.path()).expect_err(name).to_string();
                assert!(error.starts_with(&format!("{}: ", path.display())), "{error}");
            }
        }
    }
}
