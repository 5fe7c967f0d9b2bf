//! Replaces the controllers' metadata log while they are down, as a restore or a rebuild does. The
//! caller must then make a controller take over.

use super::{Controllers, index};
use crate::cluster::sim::random::Random;
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::types::Offset;

impl Controllers {
    /// Rolls the metadata log back to a random earlier commit, as if restored from a backup.
    /// Returns the log as it was before.
    pub fn restore_backup(&mut self, random: &mut Random) -> Vec<Record> {
        let whole = self.log.clone();
        self.commits.retain(|end| *end < self.committed_end);
        let end = random.pick(&self.commits);
        self.replace_log(whole[..index(end)].to_vec());
        whole
    }

    /// Rebuilds the metadata log from a broker's `copy` of the metadata, and drops the records that
    /// the copy lacks.
    pub(crate) fn rebuild(&mut self, mut copy: ClusterMetadata) {
        let mut log = self.log[..index(copy.end_offset())].to_vec();
        log.extend(copy.mark_rebuilt());
        self.replace_log(log);
        self.take_snapshot();
        self.is_rebuilt = true;
    }

    pub fn replace_log(&mut self, log: Vec<Record>) {
        self.committed_end = Offset(log.len() as i64);
        self.log = log;
        self.snapshot.discard();
    }
}
