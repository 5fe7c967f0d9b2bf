//! Implements openraft's storage for the log and the vote.
//!
//! A follower syncs entries before it acknowledges them. The leader reports them as stored at once,
//! so that replication and its own sync overlap. To stay safe, the leader syncs before it applies
//! an entry and before it announces the entry's commit. A restarted leader must be re-elected (see
//! `vote`), so an entry that it sent and then lost cannot be confused with its replacement.

use std::fmt::Debug;
use std::ops::{Bound, Range, RangeBounds};
use std::rc::Rc;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader, StorageError};

use super::entry::{decode_entry, log_id, to_batch};
use super::voter::Voter;
use super::{Entry, LogId, NodeId, TypeConfig, Vote};
use crate::cluster::node::controller::metadata_log::MetadataLogError;

type Stored<T> = Result<T, StorageError<NodeId>>;

#[derive(Clone, Debug)]
pub(super) struct LogStore(pub(super) Rc<Voter>);

impl LogStore {
    fn push(&self, entry: Entry) -> Result<(), MetadataLogError> {
        let mut log = self.0.log.borrow_mut();
        let index = entry.log_id.index;
        let batch = to_batch(entry, log.end_offset());
        log.push(index, batch)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Stored<Vec<Entry>> {
        let log = self.0.log.borrow();
        let entries = log.kept(indexes(&range, log.next_index())).map(decode_entry);
        entries.collect::<Result<_, _>>().map_err(|error| self.0.failed(error))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<Vec<Entry>> {
        let log = self.0.log.borrow();
        if log.purged().is_some_and(|purged| start <= purged.index) {
            // The first requested entries have been purged since openraft chose the range. Return
            // none, because the remaining ones would leave a gap in the follower's log.
            return Ok(Vec::new());
        }
        let entries = log.entries(start..end).map(decode_entry);
        entries.collect::<Result<_, _>>().map_err(|error| self.0.failed(error))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Stored<LogState<TypeConfig>> {
        let log = self.0.log.borrow();
        Ok(LogState {
            last_purged_log_id: log.purged().map(log_id),
            last_log_id: log.last().map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Stored<()> {
        self.0.flush().map_err(|error| self.0.failed(error))?;
        self.0.vote.borrow_mut().save(vote).map_err(|error| self.0.failed(error))
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote>> {
        Ok(self.0.vote.borrow().read())
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut is_leader = false;
        for entry in entries {
            let term = entry.log_id.leader_id.term;
            is_leader = self.0.vote.borrow().is_own_term(self.0.node, term);
            self.push(entry).map_err(|error| self.0.failed(error))?;
        }
        if is_leader {
            self.0.flush_wanted.notify_one();
        } else {
            self.0.flush().map_err(|error| self.0.failed(error))?;
        }
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Stored<()> {
        self.0.log.borrow_mut().truncate(from.index).map_err(|error| self.0.failed(error))
    }

    /// Waits until a snapshot covers the entries before purging them. A received snapshot may still
    /// be installing, and a crash must leave either the entries or the snapshot.
    async fn purge(&mut self, upto: LogId) -> Stored<()> {
        let mut snapshotted = self.0.snapshotted.subscribe();
        let covered = |index: &Option<u64>| index.is_some_and(|index| index >= upto.index);
        // The sender lives as long as the voter.
        let _ = snapshotted.wait_for(covered).await;
        self.0.log.borrow_mut().purge(upto.index).map_err(|error| self.0.failed(error))
    }
}

fn indexes(range: &impl RangeBounds<u64>, end: u64) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&start) => start,
        Bound::Excluded(&before) => before + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&last) => last + 1,
        Bound::Excluded(&end) => end,
        Bound::Unbounded => end,
    };
    start..end
}
