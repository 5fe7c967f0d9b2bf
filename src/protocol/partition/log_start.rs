//! The log start offset: retention and DeleteRecords raise it, and followers adopt their leader's.
//! The caller deletes the records below [`Partition::log_start_offset`].

use super::Partition;
use crate::types::{ErrorCode, Offset};

/// In DeleteRecords, this offset stands for the high watermark.
const HIGH_WATERMARK: Offset = Offset(-1);

impl Partition {
    /// Raises the log start offset, at most to the high watermark.
    pub(crate) fn raise_log_start(&mut self, to: Offset) {
        self.local.log.raise_log_start(to);
    }

    /// DeleteRecords. Returns the offset that the low watermark must reach.
    pub(crate) fn delete_records(&mut self, before: Offset) -> Result<Offset, ErrorCode> {
        self.leading().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let before = if before == HIGH_WATERMARK { self.high_watermark() } else { before };
        if before < Offset::ZERO || before > self.high_watermark() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        self.raise_log_start(before);
        Ok(before)
    }

    /// The lowest log start offset of the replicas on unfenced brokers, in the ISR or not.
    pub(crate) fn low_watermark(&self) -> Result<Offset, ErrorCode> {
        let followers = &self.leading().ok_or(ErrorCode::NotLeaderOrFollower)?.followers;
        let live = followers.iter().filter(|it| it.peer.is_some_and(|peer| !peer.fenced));
        Ok(live.map(|it| it.log_start_offset).fold(self.log_start_offset(), Offset::min))
    }
}
