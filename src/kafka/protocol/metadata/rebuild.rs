//! What a rebuild of the controllers adds to the copy that it begins with.
//!
//! An absent broker may have acted on later changes, which the rebuild supersedes. Its logs may yet
//! lead, so the rebuild skips the leader epochs and producer ids that those changes can have used.

use super::lineage::REBUILD_MS;
use super::{ClusterMetadata, MetadataMark, PartitionRegistration, Record, Timeline};
use crate::kafka::types::crc::crc32c;
use crate::kafka::types::{BrokerEpoch, BrokerId};

/// Derived: a replica uses two epochs for each restart, so this covers 5,000 of them.
const SKIPPED_EPOCHS: i32 = 10_000;
/// Producer ids are handed out a thousand at a time.
const SKIPPED_PRODUCER_IDS: i64 = 1000 * SKIPPED_EPOCHS as i64;

impl ClusterMetadata {
    /// Records that controllers are rebuilt from this copy, and returns those records. Each voter
    /// derives the same ones.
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
        for (id, partition) in self.partitions().filter(|(_, it)| !it.is_distrusted()) {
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
    /// The replicas that are expected to have the committed records.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = BrokerId> {
        self.isr.iter().chain(&self.elr).chain(&self.last_known_elr).copied()
    }
}
