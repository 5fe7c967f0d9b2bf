//! Replaces the controllers' log while they are down. A takeover must follow.

use super::{Controllers, index};
use crate::cluster::sim::random::Random;
use crate::kafka::protocol::metadata::{ClusterMetadata, Record};
use crate::kafka::types::Offset;

impl Controllers {
    /// Goes back to a backup from any earlier moment. Returns the log as it was.
    pub fn restore_backup(&mut self, random: &mut Random) -> Vec<Record> {
        let whole = self.log.clone();
        self.commits.retain(|end| *end < self.committed_end);
        let end = random.pick(&self.commits);
        self.replace_log(whole[..index(end)].to_vec());
        whole
    }

    /// Starts over from a broker's `copy`, which the log continues.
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
