//! Rewrites batches that wait for a retry. A batch that was too large is split, and the batches
//! after one that failed permanently get new sequence numbers.

use super::{Encoders, Partition, Producer, Round, Source};
use crate::kafka::record;
use crate::kafka::types::{ProducerEpoch, ProducerId};
use crate::load::driver::recorder::BatchFacts;
use crate::load::driver::trackers::Produced;

impl Producer {
    /// Splits in two the batch of partition `index` that waits for a retry and begins with
    /// `first_sequence`. The records keep their sequence numbers, so later batches still follow
    /// without a gap.
    pub(super) fn split(
        &mut self,
        round: &mut Round<'_>,
        encoders: &mut Encoders,
        index: usize,
        first_sequence: u64,
    ) -> Option<()> {
        let Source::Accumulated(accumulator) = &mut self.source else { return None };
        let encoder = encoders.accumulated.as_mut()?;
        let Partition { resend, sequence, .. } = &mut self.partitions[index];
        let place = resend.iter().position(|(facts, _)| facts.first_sequence == first_sequence)?;
        let header = record::parse_batch(&resend[place].1).ok()?;
        let mut front = accumulator.unanswered.take(first_sequence)?;
        let back = front.split_off(front.len() / 2);
        let (whole, _) = resend.remove(place)?;
        assert!(!front.is_empty(), "only a batch of several records is split");
        assert_eq!(front.len() + back.len(), whole.dues.records() as usize);
        for (skipped, records) in [(front.len(), back), (0, front)] {
            let first_sequence = first_sequence + skipped as u64;
            let producer = sequence.as_ref().map(|_| {
                let base_sequence = header.base_sequence.wrapping_add(skipped as i32) & i32::MAX;
                (
                    ProducerId(header.producer_id),
                    ProducerEpoch(header.producer_epoch),
                    base_sequence,
                )
            });
            let (BatchFacts { dues, .. }, batch) = encoder.encode_as(
                whole.partition,
                &records,
                first_sequence,
                producer,
                self.pumped_at,
            )?;
            round.trackers.announce(
                index,
                Produced::Sent { first_sequence, dues: dues.clone(), at: whole.first_sent },
            );
            resend.insert(place, (BatchFacts { first_sequence, dues, ..whole }, batch));
            accumulator.unanswered.add(first_sequence, records);
        }
        encoder.forget_estimate();
        Some(())
    }
}

impl Partition {
    /// Begins a new producer epoch if a batch that failed permanently has left a gap in the
    /// sequence numbers, and renumbers the batches that wait for a retry.
    ///
    /// This waits until all batches before the gap have ended. No batch after the gap can have been
    /// appended, so the new numbers cause no duplicates.
    pub(super) fn close_gap(&mut self) {
        let next = self.resend.front().map_or(u64::MAX, |(facts, _)| facts.first_sequence);
        let Some(sequence) =
            self.sequence.as_mut().filter(|sequence| sequence.is_stuck_before(next))
        else {
            return;
        };
        assert!(
            self.resend.iter().is_sorted_by_key(|(facts, _)| facts.first_sequence),
            "batches are renumbered in their original order"
        );
        sequence.begin_epoch();
        for (facts, batch) in &mut self.resend {
            let (_, epoch, base_sequence) = sequence.take(facts.dues.records() as i32);
            let mut bytes = batch.to_vec();
            record::renumber(&mut bytes, epoch.0, base_sequence);
            *batch = bytes.into();
        }
    }
}
