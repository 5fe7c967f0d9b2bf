//! Reads and writes the fields that several of the hand-written codecs share.

use std::time::Duration;

use crate::kafka::types::{BrokerId, LeaderEpoch, Offset};

use super::error::Problem;
use super::reader::Reader;
use super::writer::Writer;

/// A partition's leader, sent with an error to save the client a metadata request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentLeader {
    /// The leader; `None` if there is none.
    pub id: Option<BrokerId>,
    /// The current leader epoch.
    pub epoch: LeaderEpoch,
}

/// Size of a leader and its epoch with an empty section of tagged fields.
pub(super) const CURRENT_LEADER_BYTES: usize = 9;

pub(super) fn write_current_leader(writer: &mut Writer, leader: CurrentLeader) {
    writer.i32(leader.id.map_or(-1, |id| id.0));
    writer.i32(leader.epoch.0);
    writer.tag_count(0);
}

/// Reads the current leader; `None` if its epoch is unknown.
pub(super) fn read_current_leader(
    reader: &mut Reader<'_>,
) -> Result<Option<CurrentLeader>, Problem> {
    let id = reader.i32()?;
    let epoch = reader.i32()?;
    reader.skip_tags()?;
    let id = (id >= 0).then_some(BrokerId(id));
    Ok((epoch >= 0).then_some(CurrentLeader { id, epoch: LeaderEpoch(epoch) }))
}

/// Converts a duration to whole milliseconds as in Kafka's messages, capped at `i32::MAX`.
pub fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Converts a wire offset, in which a negative value means no offset.
pub(super) fn some_offset(offset: i64) -> Option<Offset> {
    (offset >= 0).then_some(Offset(offset))
}

pub(super) fn offset_or_none(offset: Option<Offset>) -> i64 {
    offset.map_or(-1, |offset| offset.0)
}
