//! What really happened to the partitions, and what must never happen to them.

use std::collections::BTreeMap;

use crate::protocol::group::{Generation, GroupPartition};
use crate::sim::invariants::{Violation, broken, expect};
use crate::types::Offset;

/// A partition as nobody in the group sees it.
#[derive(Clone, Debug, Default)]
struct History {
    /// Everything before it was processed by somebody.
    processed: i64,
    /// Who began it last, and under which generation.
    begun: Option<(usize, Generation)>,
    /// The highest offset whose commit was answered.
    acknowledged: i64,
    /// The highest offset that was told to anybody.
    told: i64,
}

/// All partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Truth {
    partitions: BTreeMap<GroupPartition, History>,
}

impl Truth {
    /// `one_owner`: no second member begins a partition under the same generation.
    pub(super) fn begin(
        &mut self,
        partition: &GroupPartition,
        host: usize,
        generation: Generation,
    ) -> Result<(), Violation> {
        let history = self.partitions.entry(partition.clone()).or_default();
        match history.begun {
            Some((other, at)) if other != host && at == generation => broken(
                "one_owner",
                format!("{partition} begins at members {other} and {host} in {generation:?}"),
            ),
            Some((_, at)) if at > generation => Ok(()),
            _ => {
                history.begun = Some((host, generation));
                Ok(())
            }
        }
    }

    /// `one_owner`: nobody processes a partition that another began under a later generation.
    /// `nothing_skipped`: nobody begins after a record that was not processed. Gives how many of the
    /// records were processed before.
    pub(super) fn process(
        &mut self,
        partition: &GroupPartition,
        host: usize,
        generation: Generation,
        from: i64,
        to: i64,
    ) -> Result<u64, Violation> {
        let history = self.partitions.entry(partition.clone()).or_default();
        if let Some((other, at)) = history.begun
            && other != host
            && at > generation
        {
            let what = format!(
                "member {host} processes {partition} of {generation:?}, which member {other} began \
                 in {at:?}"
            );
            return broken("one_owner", what);
        }
        let processed = history.processed;
        expect(from <= processed, "nothing_skipped", || {
            format!("{partition} at {from}, processed to {processed}")
        })?;
        let repeated = history.processed.min(to) - from;
        history.processed = history.processed.max(to);
        Ok(repeated.unsigned_abs())
    }

    /// An OffsetCommit was answered NONE.
    pub(super) fn acknowledge(&mut self, partition: &GroupPartition, offset: i64) {
        let history = self.partitions.entry(partition.clone()).or_default();
        history.acknowledged = history.acknowledged.max(offset);
    }

    /// `offsets_kept`: what is told never goes back, nor behind what was acknowledged when it was asked
    /// for.
    pub(super) fn tell(
        &mut self,
        partition: &GroupPartition,
        offset: Option<Offset>,
    ) -> Result<(), Violation> {
        let history = self.partitions.entry(partition.clone()).or_default();
        let offset = offset.map_or(0, |offset| offset.0);
        let kept = history.acknowledged.max(history.told);
        history.told = offset;
        expect(offset >= kept, "offsets_kept", || {
            format!("{partition} is told {offset} after {kept}")
        })
    }
}
