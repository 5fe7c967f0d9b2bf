//! Decides when the journal is checkpointed, and which log syncs next. This module does no I/O.
//!
//! A checkpoint notes the journal's durable end, makes every log that was written before it sync
//! its files, and then stores that position, which frees the journal's space before it. The syncs
//! are spread out as the journal fills, so that they do not reach the device in a burst. An idle
//! shard finishes them at once.
//!
//! Each sync flushes the device and so delays the journal's syncs. If there are many logs, they
//! therefore only write their files, and share syncs of the whole file system.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::storage::journal::Mark;
use crate::kafka::types::TopicPartition;

/// The fraction of the journal in use at which a checkpoint begins. By the fraction `END_USAGE`,
/// every log should have started its sync for that checkpoint.
const BEGIN_USAGE: f64 = 0.4;
const END_USAGE: f64 = 0.75;
/// The most logs that sync at the same time once the journal's usage reaches `END_USAGE`. Before
/// that, they sync one at a time.
const SYNCS_MAX: usize = 4;
/// The number of logs that share one sync of the whole file system during a journal checkpoint.
/// With more, their metadata would reach the device in a burst.
pub(super) const LOGS_PER_SHARED_SYNC: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The logs with journal entries that no checkpoint has begun to cover. Each has the sequence
    /// number of the last journal write that carries an entry of that log.
    dirty: BTreeMap<TopicPartition, u64>,
    running: Option<Running>,
    /// The journal position up to which the last checkpoint that was begun reaches.
    begun: Mark,
    /// The number of logs from which a checkpoint syncs the whole file system instead of each log's
    /// files; `None` if the file system does not support that.
    pub(super) logs_per_shared_sync: Option<usize>,
}

#[derive(Debug)]
struct Running {
    log_count: usize,
    waiting: BTreeSet<TopicPartition>,
    /// The logs that are due to sync, each with whether it has queued its sync yet.
    syncing: BTreeMap<TopicPartition, bool>,
    /// The number of logs that have written their files since the last sync of the whole file
    /// system began.
    unsynced: usize,
}

/// What the shard must do for a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    SyncFileSystem,
    Store(Mark),
}

/// The journal's current state, from which the next step of a checkpoint is decided.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) stored: Mark,
    pub(super) durable: Mark,
    /// The fraction of the journal in use, from 0 to 1. An idle shard reports 1, so that it
    /// checkpoints at once.
    pub(super) usage: f64,
    /// Whether the checkpoint must wait for a deleted log's directory to go: either the journal has
    /// entries that its files lack, or a new log needs the directory.
    pub(super) is_deleting: bool,
    pub(super) is_syncing_file_system: bool,
}

impl Checkpoints {
    pub(super) fn journaled(&mut self, log: TopicPartition, sequence: u64) {
        self.dirty.insert(log, sequence);
    }

    /// Returns how many logs of the running checkpoint share one sync of the whole file system;
    /// `None` if each syncs its own files.
    pub(super) fn sharing(&self) -> Option<usize> {
        let running = self.running.as_ref()?;
        self.logs_per_shared_sync.filter(|logs| running.log_count >= *logs)
    }

    /// Returns whether `log` must queue its sync now. Also notes a sync that has finished.
    pub(super) fn wants_sync(&mut self, log: TopicPartition, is_syncing: bool) -> bool {
        let Some(running) = &mut self.running else { return false };
        let Some(is_queued) = running.syncing.get_mut(&log) else { return false };
        let was_queued = std::mem::replace(is_queued, true);
        if was_queued && !is_syncing {
            running.syncing.remove(&log);
            running.unsynced += 1;
        }
        !was_queued
    }

    /// Forgets a deleted log. Returns whether the journal has entries that its files may lack.
    pub(super) fn deleted(&mut self, log: TopicPartition) -> bool {
        let mut is_behind = self.dirty.remove(&log).is_some();
        if let Some(running) = &mut self.running {
            is_behind |= running.waiting.remove(&log);
            is_behind |= running.syncing.remove(&log).is_some();
        }
        is_behind
    }

    /// Advances the checkpoint, and returns the step that the shard must take, if any. Pushes the
    /// logs that are due to sync to `ready`.
    pub(super) fn advance(
        &mut self,
        now: Progress,
        ready: &mut Vec<TopicPartition>,
    ) -> Option<Step> {
        if now.stored == self.begun && now.durable != self.begun && now.usage >= BEGIN_USAGE {
            assert!(self.running.is_none(), "a checkpoint is stored before the next one begins");
            self.begun = now.durable;
            let waiting: BTreeSet<_> = self.dirty.keys().copied().collect();
            self.dirty.retain(|_, last| *last >= now.durable.sequence);
            let syncing = BTreeMap::new();
            self.running =
                Some(Running { log_count: waiting.len(), waiting, syncing, unsynced: 0 });
        }
        let sharing = self.sharing();
        let running = self.running.as_mut()?;
        // Wait for urgent deletions. A deleted log's files lack its latest entries, so the journal
        // must keep them until the files are gone. Nor can a new log in the same directory write
        // its files before that.
        if now.is_deleting {
            return None;
        }
        let fraction_left = (END_USAGE - now.usage) / (END_USAGE - BEGIN_USAGE);
        let syncs_max = if fraction_left > 0.0 { 1 } else { SYNCS_MAX };
        while running.waiting.len() as f64 >= fraction_left * running.log_count as f64
            && running.syncing.len() < syncs_max
            && let Some(log) = running.waiting.pop_first()
        {
            running.syncing.insert(log, false);
            ready.push(log);
        }
        if now.is_syncing_file_system {
            return None;
        }
        let is_written = running.waiting.is_empty() && running.syncing.is_empty();
        if sharing.is_some_and(|logs| running.unsynced >= if is_written { 1 } else { logs }) {
            running.unsynced = 0;
            return Some(Step::SyncFileSystem);
        }
        self.running.take_if(|_| is_written).map(|_| Step::Store(self.begun))
    }
}
