//! The records that are appended to a broker's copy of the metadata when the controllers are
//! rebuilt from it.
//!
//! An absent broker may have acted on later changes, which the copy lacks and the rebuild discards.
//! That broker's replicas may still become leaders, so the rebuild skips the leader epochs and
//! producer ids that those changes could have used.

use super::lineage::REBUILD_MS;
use super::{ClusterMetadata, MetadataMark, PartitionRegistration, Record, Timeline};
use crate::kafka::types::crc::crc32c;
use crate::kafka::types::{BrokerEpoch, BrokerId};

/// The number of leader epochs that are skipped when the controllers' metadata is rebuilt from a
/// broker's copy, which may lack later elections. A replica's restart uses two epochs, so this
/// covers 5,000 restarts.
const SKIPPED_EPOCHS: i32 = 10_000;
/// The number of producer ids that are skipped when the metadata is rebuilt from a broker's copy:
/// `SKIPPED_EPOCHS` blocks of 1000.
const SKIPPED_PRODUCER_IDS: i64 = 1000 * SKIPPED_EPOCHS as i64;

impl ClusterMetadata {
    /// Applies the records that mark a rebuild of the controllers from this copy, and returns them.
    /// Every voter derives the same records.
    pub(crate) fn mark_rebuilt(&mut self) -> Vec<Record> {
        let MetadataMark { timeline, end } = self.lineage().mark();
        let id = crc32c(format!("{} {end}", timeline.0).as_bytes());
        let mut records = vec![
            Timeline::new(id).record(end),
            Timeline::time_record(end, REBUILD_MS),
            Record::ProducerIds {
                broker: BrokerId(-1),
                epoch: BrokerEpoch(-1),
                next_producer_id: self.next_producer_id.saturating_add(SKIPPED_PRODUCER_IDS),
            },
        ];
        for (id, partition) in self.partitions().filter(|(_, state)| !state.is_distrusted()) {
            let mut later = partition.clone();
            later.leader_epoch.0 = later.leader_epoch.0.saturating_add(SKIPPED_EPOCHS);
            later.partition_epoch.0 += 1;
            records.push(Record::Partition(id, later));
        }
        for record in &records {
            self.apply(self.end_offset(), record)
                .expect("the records name only topics of this log");
        }
        records
    }
}

impl PartitionRegistration {
    /// Returns the replicas that are expected to have the committed records: the ISR, the ELR and
    /// the last known ELR.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = BrokerId> {
        self.isr.iter().chain(&self.elr).chain(&self.last_known_elr).copied()
    }
}
