//! Splits the reference program's logs into segments, as a broker does.
//!
//! One background thread prepares the next segment. Another starts write-back, syncs each full
//! segment, and then expires the segment before it.

use std::fs::File;
use std::io::{self, Seek};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{mem, panic};

use crate::runtime::engine::helper::start_write_back;
use crate::runtime::engine::write_back_pace::{STEP_BYTES, WriteBackPace};
use crate::runtime::measure::threads;

/// The bytes by which an expired segment is truncated in each step, as in a broker. On a file
/// system mounted with `discard`, freeing a whole segment at once would stall the disk.
const TRUNCATION_STEP_BYTES: u64 = 256 << 10;

/// Work that a writer hands to the background thread. Starting write-back is included, because even
/// that can block behind a sync.
enum Task {
    WriteBack(File, u64),
    Seal(File),
}

/// What happens to a segment once the next one is full and synced.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expiry {
    Never,
    Delete,
    Recycle,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rolls {
    /// The segment size, in bytes. The log rolls after the write that reaches this size.
    pub(crate) segment_bytes: u64,
    pub(crate) expiry: Expiry,
    /// Whether write-back is started as the segment grows, instead of only when the log rolls.
    pub(crate) is_paced: bool,
}

pub(super) struct Roller {
    rolls: Rolls,
    pace: WriteBackPace,
    position: u64,
    prepared: Receiver<io::Result<File>>,
    recycled: Receiver<File>,
    tasks: Sender<Task>,
    preparer: JoinHandle<()>,
    sealer: JoinHandle<io::Result<Vec<File>>>,
}

impl Roller {
    pub(super) fn start(
        rolls: Rolls,
        pace: WriteBackPace,
        new_file: impl Fn() -> io::Result<File> + Send + 'static,
    ) -> io::Result<Roller> {
        let (offer, prepared) = sync_channel(0);
        let ((tasks, unsealed), (recycle, recycled)) = (channel(), channel());
        let preparer =
            threads::start("bare preparer", move || while offer.send(new_file()).is_ok() {})?;
        let sealer =
            threads::start("bare sealer", move || seal(&unsealed, rolls.expiry, &recycle))?;
        Ok(Roller { rolls, pace, position: 0, prepared, recycled, tasks, preparer, sealer })
    }

    /// Records that `bytes` were appended to the `active` segment. Replaces that segment with the
    /// next one if it is full, and otherwise starts paced write-back when that is due.
    pub(super) fn appended(&mut self, active: &mut File, bytes: u64) -> io::Result<()> {
        let (start, end) = (self.position, self.position + bytes);
        self.position = end;
        if end >= self.rolls.segment_bytes {
            let next = match self.recycled.try_recv() {
                Ok(file) => file,
                Err(_) => self.prepared.recv().map_err(io::Error::other)??,
            };
            self.tasks.send(Task::Seal(mem::replace(active, next))).map_err(io::Error::other)?;
            self.position = 0;
        } else if self.rolls.is_paced && self.pace.is_due(start..end) {
            let task = Task::WriteBack(active.try_clone()?, start - start % STEP_BYTES);
            self.tasks.send(task).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Waits until the last full segment is synced, and returns the full segments that have not
    /// expired.
    pub(super) fn finish(self) -> io::Result<Vec<File>> {
        drop((self.prepared, self.tasks));
        let sealed = self.preparer.join().and(self.sealer.join());
        sealed.unwrap_or_else(|cause| panic::resume_unwind(cause))
    }
}

fn seal(tasks: &Receiver<Task>, expiry: Expiry, recycle: &Sender<File>) -> io::Result<Vec<File>> {
    let mut kept: Vec<File> = Vec::new();
    let mut deletion: Option<Deletion> = None;
    let mut rolled_at = Instant::now();
    loop {
        let segment =
            match tasks.recv_timeout(deletion.as_ref().map_or(Duration::MAX, Deletion::pause)) {
                Ok(Task::Seal(segment)) => segment,
                Ok(Task::WriteBack(file, bytes)) => {
                    start_write_back(&file, bytes);
                    continue;
                }
                Err(RecvTimeoutError::Timeout) => {
                    deletion = deletion.map_or(Ok(None), Deletion::step)?;
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(kept),
            };
        let period = mem::replace(&mut rolled_at, Instant::now()).elapsed();
        segment.sync_data()?;
        match expiry {
            Expiry::Never => {}
            Expiry::Delete => {
                deletion = kept.pop().map(|expired| Deletion::begin(expired, period)).transpose()?
            }
            Expiry::Recycle => {
                if let Some(mut expired) = kept.pop() {
                    expired.rewind()?;
                    recycle.send(expired).map_err(io::Error::other)?;
                }
            }
        }
        kept.push(segment);
    }
}

/// An expired segment that is being truncated in steps, spread over the time until the next
/// expected roll.
struct Deletion {
    file: File,
    bytes: u64,
    deadline: Instant,
}

impl Deletion {
    fn begin(file: File, period: Duration) -> io::Result<Deletion> {
        // Finish in 8/9 of the time between rolls, because a broker frees nine bytes for every
        // eight that it writes.
        Ok(Deletion {
            bytes: file.metadata()?.len(),
            file,
            deadline: Instant::now() + period * 8 / 9,
        })
    }

    /// Returns the time to wait before the next truncation. It is randomised, so that the replicas'
    /// discards do not queue behind each other at every step.
    fn pause(&self) -> Duration {
        let steps = self.bytes.div_ceil(TRUNCATION_STEP_BYTES).max(1) as f64;
        (self.deadline - Instant::now()).mul_f64(rand::random_range(0.5..1.5) / steps)
    }

    /// Truncates the file by `TRUNCATION_STEP_BYTES`. Returns the remaining deletion, or `None` once the file
    /// is empty.
    fn step(self) -> io::Result<Option<Deletion>> {
        let bytes = self.bytes.saturating_sub(TRUNCATION_STEP_BYTES);
        self.file.set_len(bytes)?;
        Ok((bytes > 0).then_some(Deletion { bytes, ..self }))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_segment_expires_once_the_next_is_sealed() {
        for (expiry, kept, rewound) in
            [(Expiry::Never, 3, 0), (Expiry::Delete, 1, 0), (Expiry::Recycle, 1, 2)]
        {
            let ((full, unsealed), (recycle, recycled)) = (channel(), channel::<File>());
            for _ in 0..3 {
                let mut segment = tempfile::tempfile().unwrap();
                segment.write_all(b"full").unwrap();
                full.send(Task::Seal(segment)).unwrap();
            }
            drop(full);
            assert_eq!(seal(&unsealed, expiry, &recycle).unwrap().len(), kept);
            let positions = recycled.try_iter().map(|mut file| file.stream_position().unwrap());
            assert_eq!(positions.into_iter().collect::<Vec<_>>(), vec![0_u64; rewound]);
        }
    }

    #[test]
    fn a_deleted_segment_shrinks_by_one_step_at_a_time() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(2 * TRUNCATION_STEP_BYTES).unwrap();
        let rest = Deletion::begin(file, Duration::ZERO).unwrap().step().unwrap().unwrap();
        assert_eq!(rest.file.metadata().unwrap().len(), TRUNCATION_STEP_BYTES);
        assert!(rest.step().unwrap().is_none());
    }

    #[test]
    fn a_segment_that_cannot_be_made_fails_the_roll() {
        let rolls = Rolls { segment_bytes: 2, expiry: Expiry::Never, is_paced: false };
        let pace = WriteBackPace::of_replica(0, 0);
        let mut roller =
            Roller::start(rolls, pace, || Err(io::ErrorKind::StorageFull.into())).unwrap();
        let mut active = tempfile::tempfile().unwrap();
        roller.appended(&mut active, 1).unwrap();
        assert_eq!(roller.appended(&mut active, 1).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
