//! Rereads files of /proc and /sys through open descriptors, since opening costs more than reading.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// The most bytes that are read from a file. Every value that the samplers need is within the first
/// page.
const TEXT_BYTES: usize = 4096;
/// The number of file descriptors that are left to the load generator's connections. This cache
/// uses at most a quarter of the remaining ones.
const RESERVED_DESCRIPTORS: u64 = 512;

#[derive(Default)]
struct Entry {
    file: Option<File>,
    /// The file's text in the current sampling round, which is empty if the file could not be read.
    text: String,
    round: u64,
}

/// A cache that reads each file at most once in a sampling round, however many sampled processes
/// share the file.
pub(super) struct Files {
    entries: HashMap<OsString, Entry>,
    round: u64,
    descriptors_left: u64,
}

impl Files {
    pub(super) fn new() -> Files {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let descriptors_left = limit.saturating_sub(RESERVED_DESCRIPTORS) / 4;
        Files { entries: HashMap::new(), round: 1, descriptors_left }
    }

    pub(super) fn next_round(&mut self) {
        self.round += 1;
    }

    pub(super) fn read(&mut self, path: &Path) -> Option<&str> {
        let entry = self.entries.entry(path.into()).or_default();
        if std::mem::replace(&mut entry.round, self.round) != self.round {
            entry.text.clear();
            self.descriptors_left += u64::from(entry.file.is_some());
            let file = entry.file.take().or_else(|| File::open(path).ok())?;
            let mut bytes = [0; TEXT_BYTES];
            let length = file.read_at(&mut bytes, 0).ok()?;
            entry.text.push_str(str::from_utf8(&bytes[..length]).ok()?.trim());
            if self.descriptors_left > 0 {
                self.descriptors_left -= 1;
                entry.file = Some(file);
            }
        }
        Some(entry.text.as_str()).filter(|text| !text.is_empty())
    }

    pub(super) fn close(&mut self, path: &Path) {
        let file = self.entries.remove(path.as_os_str()).and_then(|entry| entry.file);
        self.descriptors_left += u64::from(file.is_some());
    }
}

/// Parses the first `N` numbers of `line`. A missing field, as on an older kernel, is returned as
/// zero.
pub(super) fn numbers<const N: usize>(line: &str) -> [u64; N] {
    let mut fields = line.split_ascii_whitespace();
    [(); N].map(|()| fields.next().and_then(|field| field.parse().ok()).unwrap_or(0))
}

/// Returns the number that follows `key` in the first line of `text` that starts with `key`.
pub(super) fn value(text: &str, key: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_once_a_round_with_or_without_a_spare_descriptor() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("counter");
        for descriptors_left in [0, 1] {
            let mut files = Files { descriptors_left, ..Files::new() };
            std::fs::write(&path, "10\n").unwrap();
            assert_eq!(files.read(&path), Some("10"));
            std::fs::write(&path, "2\n").unwrap();
            assert_eq!(files.read(&path), Some("10"));
            files.next_round();
            assert_eq!(files.read(&path), Some("2"));
            files.close(&path);
            assert_eq!(files.descriptors_left, descriptors_left);
        }
    }
}
