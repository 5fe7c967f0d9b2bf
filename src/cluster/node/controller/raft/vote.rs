//! Stores this voter's vote under Kafka's file name, replacing the file atomically.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{NodeId, Vote};
use crate::cluster::node::controller::metadata_log::{MetadataLogError, at, sync_directory};
use crate::cluster::node::json_version;
use crate::kafka::types::Format;
use crate::runtime::measure::atomic_file;

pub(super) const FILE_NAME: &str = "quorum-state";
const FORMAT: Format = Format { name: "quorum state", newest: 1 };

/// The contents of the vote file: the candidate that this voter last voted for, and the term.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    /// The file's format version. Version 0 lacks this field and is otherwise the same.
    #[serde(default)]
    version: u32,
    leader_epoch: u64,
    voted_id: Option<NodeId>,
}

/// Refuses the contents of a vote file that a newer release wrote.
pub(super) fn check_version(bytes: &[u8]) -> io::Result<()> {
    Ok(FORMAT.check(json_version(bytes).unwrap_or(0))?)
}

/// The vote on disk.
#[derive(Debug)]
pub(super) struct VoteFile {
    directory: PathBuf,
    stored: Option<Vote>,
}

impl VoteFile {
    /// Reads the file in `directory`, if there is one.
    pub(super) fn open(directory: &Path) -> Result<VoteFile, MetadataLogError> {
        let path = directory.join(FILE_NAME);
        let stored = match fs::read(&path) {
            Ok(bytes) => {
                let foreign = |_| MetadataLogError::Foreign { path, what: "the vote" };
                Some(serde_json::from_slice::<Stored>(&bytes).map_err(foreign)?)
            }
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return at(&path, "read", Err(error)),
        };
        let stored = stored.map(|stored| {
            let mut vote = Vote::default();
            vote.leader_id.term = stored.leader_epoch;
            vote.leader_id.voted_for = stored.voted_id;
            vote
        });
        Ok(VoteFile { directory: directory.to_owned(), stored })
    }

    /// Returns the stored vote, always as uncommitted, so that a restarted leader must be
    /// re-elected. Such a leader may have lost entries that it sent before syncing them, and must
    /// not write different ones in the same term.
    pub(super) fn read(&self) -> Option<Vote> {
        self.stored
    }

    /// Makes a vote durable.
    pub(super) fn save(&mut self, vote: &Vote) -> Result<(), MetadataLogError> {
        let vote = Vote { committed: false, ..*vote };
        if self.stored == Some(vote) {
            return Ok(());
        }
        let (term, voted_id) = (vote.leader_id.term, vote.leader_id.voted_for);
        let stored = Stored { version: FORMAT.newest, leader_epoch: term, voted_id };
        let text = serde_json::json!(stored).to_string();
        let path = self.directory.join(FILE_NAME);
        let temporary = path.with_extension("new");
        at(
            &path,
            "replace",
            atomic_file::replace_via(&path, &temporary, text.as_bytes(), File::sync_all),
        )?;
        sync_directory(&self.directory)?;
        self.stored = Some(vote);
        Ok(())
    }

    /// Whether this voter's latest vote is for itself in `term`.
    pub(super) fn is_own_term(&self, node: NodeId, term: u64) -> bool {
        self.stored.is_some_and(|vote| {
            vote.leader_id.term == term && vote.leader_id.voted_for == Some(node)
        })
    }
}
