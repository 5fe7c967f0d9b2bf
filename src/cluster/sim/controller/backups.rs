//! Replaces the controllers' log while they are down. A takeover must follow.

use super::{Controllers, index};
use crate::cluster::sim::random::Random;
use crate::kafka::protocol::metadata::Record;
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

    pub fn replace_log(&mut self, log: Vec<Record>) {
        self.committed_end = Offset(log.len() as i64);
        self.log = log;
        self.snapshot.discard();
    }
}
