//! Generates record values. Each begins with its record's number. For real logs they are large
//! enough to fill segments, and some contain forged batches that recovery could mistake for the
//! log's own.

use super::Clients;
use crate::cluster::sim::random::Random;
use crate::kafka::record::{self, BatchBuilder};
use crate::kafka::types::{Acks, LeaderEpoch, MonotonicTime, Offset, TopicPartition};

const SECTOR_BYTES: usize = 512;
/// The byte position of the first record's value within a batch, for values of 64 bytes to 8 KB.
const VALUE_POSITION: usize = record::HEADER_BYTES + 8;

#[derive(Clone, Copy, Debug)]
pub struct Payloads {
    /// The maximum size of a value, in bytes.
    pub bytes_max: usize,
    /// The fraction of values that contain a forged batch (one that log recovery could mistake for
    /// a real one), per mille.
    pub forged_per_mille: usize,
}

impl Clients {
    /// Starts a batch. Returns its first record's number, which identifies it within the run.
    pub(super) fn start_batch(
        &mut self,
        now: MonotonicTime,
        partition: TopicPartition,
        acks: Acks,
        record_count: usize,
    ) -> u64 {
        let number = self.records + 1;
        self.builder.start((now.0 / 1_000_000) as i64);
        for _ in 0..record_count {
            self.records += 1;
            let mut value =
                (self.records * 2 + u64::from(acks == Acks::All)).to_be_bytes().to_vec();
            if let Some(payloads) = self.options.payloads {
                let near = self.position(partition);
                self.forged += u64::from(payloads.extend(&mut value, self.records, near));
            }
            self.builder.push(0, None, &value);
        }
        number
    }
}

/// Returns the number that identifies `batch`, if it was sent with `acks=all`.
pub fn name_of(batch: &[u8]) -> Option<u64> {
    let first = record::records(batch).ok()?.next()?.ok()?;
    let value = u64::from_be_bytes(*first.value?.first_chunk()?);
    (value % 2 == 1).then_some(value / 2)
}

impl Payloads {
    /// Pads a record's `value` to a random length, and sometimes fills it with forged batches.
    /// `near` is roughly the log end offset. Returns whether the value contains forged batches.
    fn extend(self, value: &mut Vec<u8>, seed: u64, near: Offset) -> bool {
        let mut random = Random::of(seed);
        let length = 128 + random.below(self.bytes_max - 128);
        let is_forged = random.chance(self.forged_per_mille);
        let mut position = value.len();
        value.resize(length, 0xaa);
        // Put the next forged batch at a sector boundary. With direct I/O each write begins at a
        // sector, so that is where recovery's scan looks for a batch.
        while is_forged && let Some(rest) = value.get_mut(position..) {
            let ahead = if random.chance(700) { random.below(150) } else { 5_000_000 };
            let batch = forge(near.plus(ahead as i64));
            let Some(place) = rest.get_mut(..batch.len()) else { break };
            place.copy_from_slice(&batch);
            position = (VALUE_POSITION + position + 1).next_multiple_of(SECTOR_BYTES);
            position -= VALUE_POSITION;
        }
        is_forged
    }
}

fn forge(base_offset: Offset) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.start(0);
    builder.push(0, None, b"forged");
    let mut batch = builder.finish().to_vec();
    record::stamp(&mut batch, base_offset, LeaderEpoch(1_000));
    batch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forged_batches_are_valid_and_begin_at_sectors_of_the_outer_batch() {
        let payloads = Payloads { bytes_max: 1200, forged_per_mille: 1000 };
        let mut values = (0..).map(|seed| {
            let mut value = vec![0; 8];
            assert!(payloads.extend(&mut value, seed, Offset(40)));
            value
        });
        let mut builder = BatchBuilder::default();
        builder.start(0);
        builder.push(0, None, &values.find(|value| value.len() > 1100).unwrap());
        let outer = builder.finish();
        for inner in [&outer[SECTOR_BYTES..], &outer[2 * SECTOR_BYTES..]] {
            let header = record::parse_batch(inner).unwrap();
            record::check_crc(inner, &header).unwrap();
            assert!(header.base_offset >= Offset(40));
        }
    }
}
