//! The state of one voter, shared by all tasks on the controller's thread.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use openraft::{AnyError, StorageError, StorageIOError};
use tokio::sync::{Notify, watch};

use super::snapshot::{self, Snapshot};
use super::vote::VoteFile;
use super::{LogId, NodeId, StoredMembership};
use crate::cluster::node::controller::metadata_log::{
    self, MetadataLog, MetadataLogError, Recovery,
};
use crate::cluster::node::controller::metrics::Metrics;
use crate::kafka::protocol::metadata::{ClusterMetadata, MetadataMark};
use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset};

/// The position up to which this voter has applied committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::node::controller) struct Applied {
    /// The term of the last applied entry.
    pub(in crate::cluster::node::controller) epoch: LeaderEpoch,
    /// The offset after the last applied record.
    pub(in crate::cluster::node::controller) end_offset: Offset,
}

/// The last append that another voter accepted from this one.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastAck {
    /// When the append was sent, which is a safe lower bound for when it was accepted.
    pub(super) sent: MonotonicTime,
    /// The term in which this voter sent the append.
    pub(super) term: u64,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) metadata: ClusterMetadata,
    pub(super) last: Option<LogId>,
    pub(super) membership: StoredMembership,
}

#[derive(Debug)]
pub(in crate::cluster::node::controller) struct Voter {
    pub(super) node: NodeId,
    pub(super) directory: PathBuf,
    pub(in crate::cluster::node::controller) log: RefCell<MetadataLog>,
    pub(super) vote: RefCell<VoteFile>,
    pub(super) state: RefCell<State>,
    /// The latest durable snapshot.
    pub(super) snapshot: RefCell<Option<Rc<Snapshot>>>,
    /// The index of the last Raft entry that the latest durable snapshot covers. A purge of the log
    /// waits until this reaches the entries to be purged.
    pub(super) snapshotted: watch::Sender<Option<u64>>,
    pub(in crate::cluster::node::controller) applied: watch::Sender<Applied>,
    /// Each follower's latest acknowledgement, on which the leader's lease is based.
    pub(super) heard: RefCell<BTreeMap<NodeId, LastAck>>,
    /// The last term in which this voter was a candidate and saw a longer log.
    pub(super) behind_in_term: Cell<Option<u64>>,
    /// Notified when new entries need a sync.
    pub(super) flush_wanted: Notify,
    pub(in crate::cluster::node::controller) metrics: Metrics,
    failure: RefCell<Option<MetadataLogError>>,
}

impl Voter {
    /// Opens what the last process left in `data_dir`.
    pub(super) fn open(
        node: NodeId,
        data_dir: &Path,
    ) -> Result<(Voter, Recovery), MetadataLogError> {
        let directory = metadata_log::directory(data_dir)?;
        let (snapshot, state) = match snapshot::load(&directory)? {
            Some((snapshot, metadata)) => {
                let (last, membership) = (Some(snapshot.last), snapshot.membership.clone());
                (Some(Rc::new(snapshot)), State { metadata, last, membership })
            }
            None => (None, State::default()),
        };
        let point = snapshot.as_ref().map(|snapshot| snapshot.point());
        let (log, recovery) = MetadataLog::open(&directory, point)?;
        let end_offset = state.metadata.end_offset();
        let epoch = point.map_or(LeaderEpoch(0), |point| point.last.epoch);
        let vote = VoteFile::open(&directory)?;
        let voter = Voter {
            node,
            log: RefCell::new(log),
            vote: RefCell::new(vote),
            state: RefCell::new(state),
            snapshotted: watch::Sender::new(point.map(|point| point.last.index)),
            snapshot: RefCell::new(snapshot),
            applied: watch::Sender::new(Applied { epoch, end_offset }),
            heard: RefCell::default(),
            behind_in_term: Cell::new(None),
            flush_wanted: Notify::new(),
            metrics: Metrics::default(),
            failure: RefCell::new(None),
            directory,
        };
        Ok((voter, recovery))
    }

    /// Returns an error if this voter has stored a vote but has no log. A lone voter in that state
    /// could neither be elected nor recover its entries.
    pub(super) fn check_not_emptied(&self) -> Result<(), MetadataLogError> {
        let log = self.log.borrow();
        if self.vote.borrow().read().is_some() && log.last().is_none() {
            return Err(MetadataLogError::Emptied { path: log.active_path().to_owned() });
        }
        Ok(())
    }

    /// Returns the diverging epoch to report to a broker whose copy of the metadata, identified by
    /// `mark` and its encoded history `words`, is not continued by this log. See
    /// [`ClusterMetadata::diverging_epoch`].
    pub(in crate::cluster::node::controller) fn diverging_epoch(
        &self,
        mark: MetadataMark,
        words: &[i32],
    ) -> Option<(LeaderEpoch, Offset)> {
        self.state.borrow().metadata.diverging_epoch(mark, words)
    }

    /// Writes and syncs all entries that were pushed to the log.
    pub(super) fn flush(&self) -> Result<(), MetadataLogError> {
        self.log.borrow_mut().flush()
    }

    /// Adopts a durable snapshot if it is newer than the current one.
    pub(super) fn snapshotted(&self, snapshot: Snapshot) {
        let index = snapshot.last.index;
        if self.snapshotted.borrow().is_none_or(|before| before < index) {
            self.snapshot.replace(Some(Rc::new(snapshot)));
            self.snapshotted.send_replace(Some(index));
        }
    }

    /// Records `error` unless an earlier failure is recorded. The process exits with the first
    /// failure.
    pub(super) fn fail(&self, error: MetadataLogError) {
        self.failure.borrow_mut().get_or_insert(error);
        // Wake the tasks that wait for commits, so that they see the failure.
        self.applied.send_modify(|_| ());
    }

    pub(in crate::cluster::node::controller) fn take_failure(&self) -> Option<MetadataLogError> {
        self.failure.borrow_mut().take()
    }

    /// Records `error` and converts it for Raft, which then stops.
    pub(super) fn failed(&self, error: MetadataLogError) -> StorageError<NodeId> {
        let told = storage_error(&error);
        self.fail(error);
        told
    }
}

fn storage_error(error: &impl Display) -> StorageError<NodeId> {
    StorageIOError::write(AnyError::error(error)).into()
}
