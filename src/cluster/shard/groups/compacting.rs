//! Compacts the offsets topic as `protocol::compaction` decides.

use std::collections::VecDeque;

use bytes::Bytes;

use super::super::env::ShardEnv;
use super::super::state::Context;
use super::{Groups, Purpose};
use crate::kafka::protocol::compaction::{Compaction, Step};
use crate::kafka::record;
use crate::kafka::types::{Offset, TopicPartition};

/// The compaction state of one partition of the offsets topic, in one leader epoch.
#[derive(Default)]
pub(super) struct Compacting {
    rule: Compaction,
    /// Batches whose appends have not completed.
    appending: VecDeque<(Purpose, Bytes)>,
}

impl Compacting {
    pub(super) fn appending(&mut self, purpose: Purpose, batch: Bytes) {
        self.appending.push_back((purpose, batch));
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
    /// Takes the next compaction step after an append has completed; `base_offset` is `None` if the
    /// append failed. Returns the new log start offset if the log can be trimmed.
    ///
    /// Like the coordinator, compaction ignores a failed append, although the log may contain it.
    pub(super) fn compact<P: ShardEnv>(
        &mut self,
        cx: &mut Context<'_, P>,
        id: TopicPartition,
        purpose: Purpose,
        base_offset: Option<Offset>,
    ) -> Option<Offset> {
        let Compacting { rule, appending } = &mut self.coordinators.get_mut(&id)?.compacting;
        let index = appending.iter().position(|(known, _)| *known == purpose)?;
        let (_, batch) = appending.remove(index)?;
        rule.committed(base_offset?, entries(&batch));
        if appending.iter().any(|(purpose, _)| *purpose == Purpose::Copy) {
            return None;
        }
        let keys = appending.iter().flat_map(|(_, batch)| entries(batch)).map(|(key, _)| key);
        let bytes_max = cx.shard.config.log.message_bytes_max.saturating_sub(record::HEADER_BYTES);
        match rule.step(keys, bytes_max) {
            Step::DeleteBefore(start) => return Some(start),
            Step::Copy(records) => {
                self.batch.start(cx.env.wall_ms());
                records.into_iter().for_each(|(key, value)| self.batch.push(0, Some(key), value));
                self.append_batch(cx, id, Purpose::Copy);
            }
            Step::Wait => {}
        }
        None
    }
}
