//! Frees the space of expired segments a little at a time.
//!
//! On a file system mounted with `discard`, freeing a whole segment at once can keep the device
//! busy for tens of milliseconds. So the file is unlinked while it is open, and then truncated in
//! steps with pauses, which shorten as more files wait.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crossbeam::channel::{Sender, bounded};

use super::StorageError;
use super::segment::remove_segment;
use crate::measure::threads;

const STEP_BYTES: u64 = 1 << 20;
/// Between two steps while no other file waits.
const PAUSE: Duration = Duration::from_millis(16);
/// Each holds a descriptor and its space. A file beyond these is freed at once.
const WAITING_MAX: usize = 4;

/// Handle of the thread; the default has none and frees at once.
#[derive(Clone, Debug, Default)]
pub(super) struct Reclaimer(Option<Sender<File>>);

impl Reclaimer {
    pub(super) fn start() -> io::Result<Reclaimer> {
        let (sender, files) = bounded(WAITING_MAX);
        threads::start("log-reclaimer", move || {
            for file in &files {
                // After an error, closing the file frees the rest.
                let _ = shrink(&file, || thread::sleep(PAUSE / (1 << (2 * files.len()))));
            }
        })?;
        Ok(Reclaimer(Some(sender)))
    }

    /// Removes the segment at `path`; its space follows.
    pub(super) fn remove(&self, path: &Path) -> Result<(), StorageError> {
        let file = OpenOptions::new().write(true).open(path);
        remove_segment(path)?;
        if let (Some(files), Ok(file)) = (&self.0, file) {
            let _ = files.try_send(file);
        }
        Ok(())
    }
}

/// Leaves the last step to the close, and leaves a file alone that has another name: a backup's.
fn shrink(file: &File, mut pause: impl FnMut()) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 {
        return Ok(());
    }
    for steps in (1..metadata.len().div_ceil(STEP_BYTES)).rev() {
        pause();
        file.set_len(steps * STEP_BYTES)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_without_a_name_shrinks_and_by_one_step_at_a_time() {
        let lengths = |file: &File| {
            let mut seen = Vec::new();
            let mut look = || seen.push(file.metadata().unwrap().len() / STEP_BYTES);
            shrink(file, &mut look).unwrap();
            look();
            seen
        };
        let named = tempfile::NamedTempFile::new().unwrap();
        named.as_file().set_len(4 * STEP_BYTES).unwrap();
        assert_eq!(lengths(named.as_file()), [4]);
        assert_eq!(lengths(&named.into_file()), [4, 3, 2, 1]);
    }
}
