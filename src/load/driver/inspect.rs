//! Identifies the records of stored batches for the checker, and verifies their contents.

use serde::{Deserialize, Serialize};

use crate::kafka::record::{self, BatchHeader};
use crate::kafka::types::PartitionId;
use crate::load::checker::replica::{Found, Replica};

use super::payload::Payload;
use super::spec::CellSpec;

/// Recognises and verifies, in a replica's log, the records that one run of the load sent to one
/// partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Inspector {
    payload: Payload,
    seed: u64,
    partitions: u64,
    partition: u64,
    sent_end: u64,
}

impl Inspector {
    /// Creates an inspector for a partition that was sent the records numbered below `sent_end`.
    pub fn new(spec: &CellSpec, partition: PartitionId, sent_end: u64) -> Inspector {
        Inspector {
            payload: Payload::new(spec.seed, spec.record_bytes, spec.compressible),
            seed: spec.seed,
            partitions: u64::from(spec.partitions),
            partition: u64::from(partition.0.unsigned_abs()),
            sent_end,
        }
    }

    /// Adds the next batch of a replica's log to `replica`.
    pub fn enter(&self, replica: &mut Replica, header: &BatchHeader, batch: &[u8]) {
        let records = record::records(batch).ok();
        let Some(records) = records.filter(|_| record::check_crc(batch, header).is_ok()) else {
            replica.damaged.add(header.record_count.unsigned_abs().into(), header.base_offset);
            replica.end = header.end_offset();
            return;
        };
        for record in records {
            let Ok(record) = record else {
                replica.damaged.add(1, header.base_offset);
                break;
            };
            let offset = header.base_offset.plus(record.offset_delta.into());
            replica.found(offset, self.identify(record.value), self.sent_end);
        }
    }

    fn identify(&self, value: Option<&[u8]>) -> Found {
        let Some(Ok(header)) = value.map(|value| self.payload.check(value)) else {
            return Found::Damaged;
        };
        let (number, home) = (header.sequence / self.partitions, header.sequence % self.partitions);
        let is_ours = header.seed == self.seed && home == self.partition;
        if is_ours { Found::Record { number } } else { Found::Foreign }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::record::BatchBuilder;
    use crate::kafka::types::{LeaderEpoch, MonotonicTime, Offset};

    const SEED: u64 = 5;
    const VALUE_BYTES: usize = 64;

    /// Returns an inspector for partition 1 of two, which was sent three records.
    fn inspector() -> Inspector {
        Inspector {
            payload: Payload::new(SEED, VALUE_BYTES, 0.0),
            seed: SEED,
            partitions: 2,
            partition: 1,
            sent_end: 3,
        }
    }

    fn value(seed: u64, sequence: u64) -> Vec<u8> {
        let mut value = vec![0; VALUE_BYTES];
        Payload::new(seed, VALUE_BYTES, 0.0).write(sequence, MonotonicTime(1), &mut value);
        value
    }

    fn batch(offset: i64, values: &[Vec<u8>]) -> Vec<u8> {
        let mut builder = BatchBuilder::with_capacity(1024);
        builder.start(0);
        values.iter().for_each(|value| builder.push(0, None, value));
        let mut batch = builder.finish().to_vec();
        record::stamp(&mut batch, Offset(offset), LeaderEpoch(0));
        batch
    }

    fn entered(batches: &[Vec<u8>]) -> Replica {
        let mut replica = Replica::default();
        for batch in batches {
            let header = record::parse_batch(batch).unwrap();
            inspector().enter(&mut replica, &header, batch);
        }
        replica
    }

    #[test]
    fn records_of_the_partition_are_found_where_they_are() {
        let replica = entered(&[batch(7, &[value(SEED, 1), value(SEED, 3)])]);
        let found: Vec<_> = replica.found.iter().map(|run| (run.offset, run.numbers())).collect();
        assert_eq!(found, [(Offset(7), 0..2)]);
        assert_eq!((replica.damaged.records, replica.phantom.records), (0, 0));
        assert_eq!(replica.end, Offset(9));
    }

    #[test]
    fn nobody_sent_what_is_of_another_cell_or_partition_or_beyond_the_last() {
        let strangers = [value(SEED + 1, 1), value(SEED, 2), value(SEED, 7)];
        let replica = entered(&[batch(0, &strangers)]);
        assert!(replica.found.is_empty());
        assert_eq!((replica.phantom.records, replica.phantom.first), (3, Some(Offset(0))));
    }

    #[test]
    fn a_changed_byte_is_damage_in_a_record_or_a_batch() {
        let mut changed = value(SEED, 1);
        changed[VALUE_BYTES - 1] ^= 1;
        let mut broken = batch(1, &[value(SEED, 3), value(SEED, 5)]);
        *broken.last_mut().unwrap() ^= 1;
        let replica = entered(&[batch(0, &[changed]), broken]);
        assert!(replica.found.is_empty());
        assert_eq!((replica.damaged.records, replica.damaged.first), (3, Some(Offset(0))));
        assert_eq!(replica.end, Offset(3), "what follows stands behind it");
    }
}
