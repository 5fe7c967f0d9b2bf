//! Keeps the offsets topic bounded, by the rule of `protocol::compaction`.

use std::collections::VecDeque;

use bytes::Bytes;

use super::super::env::ShardEnv;
use super::super::shard::Context;
use super::{Asked, Groups};
use crate::protocol::compaction::{Compaction, Step};
use crate::record;
use crate::types::{Offset, TopicPartition};

/// Of one partition, under one leader epoch.
#[derive(Default)]
pub(super) struct Compacting {
    rule: Compaction,
    /// The batches of appends that have not ended.
    appending: VecDeque<(Asked, Bytes)>,
}

impl Compacting {
    pub(super) fn appending(&mut self, asked: Asked, batch: Bytes) {
        self.appending.push_back((asked, batch));
    }

    pub(super) fn committed(&mut self, base_offset: Offset, batch: &[u8]) {
        self.rule.committed(base_offset, entries(batch));
    }
}

fn entries(batch: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    let records = record::records(batch).into_iter().flatten().flatten();
    records.map(|record| (record.key.unwrap_or_default(), record.value))
}

impl Groups {
    /// An append has ended, at `base_offset` if it is committed. Returns the partition's new log start.
    /// One that failed counts for nothing, as for the coordinator, though the log may have it.
    pub(super) fn compact<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        asked: Asked,
        base_offset: Option<Offset>,
    ) -> Option<Offset> {
        let Compacting { rule, appending } = &mut self.seats.get_mut(&id)?.compacting;
        let index = appending.iter().position(|(known, _)| *known == asked)?;
        let (_, batch) = appending.remove(index)?;
        rule.committed(base_offset?, entries(&batch));
        if appending.iter().any(|(asked, _)| *asked == Asked::Copy) {
            return None;
        }
        let keys = appending.iter().flat_map(|(_, batch)| entries(batch)).map(|(key, _)| key);
        let bytes_max = cx.shard.config.log.message_bytes_max.saturating_sub(record::HEADER_BYTES);
        match rule.step(keys, bytes_max) {
            Step::DeleteBefore(start) => return Some(start),
            Step::Copy(records) => {
                self.batch.start(cx.env.wall_ms());
                records.into_iter().for_each(|(key, value)| self.batch.push(0, Some(key), value));
                self.append_batch(cx, id, Asked::Copy);
            }
            Step::Wait => {}
        }
        None
    }
}
