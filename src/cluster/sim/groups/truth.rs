//! The true history of each partition, and the invariants on it.

use std::collections::BTreeMap;

use crate::cluster::sim::invariants::{Violation, broken, expect};
use crate::kafka::protocol::group::{Generation, GroupPartition};
use crate::kafka::types::Offset;

/// A partition's history across all members.
#[derive(Clone, Debug, Default)]
struct History {
    /// All records below this offset have been processed.
    processed: i64,
    /// The member that last started the partition, and its generation.
    begun: Option<(usize, Generation)>,
    /// The highest offset whose commit was acknowledged.
    acknowledged: i64,
    /// The highest offset that OffsetFetch has returned.
    told: i64,
}

/// The histories of all partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Truth {
    partitions: BTreeMap<GroupPartition, History>,
}

impl Truth {
    /// Records that member `host` starts `partition`, and checks `one_owner`: no other member has
    /// started it in the same generation.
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

    /// Records that member `host` processes the offsets `from..to`, and returns how many of them
    /// were processed before.
    ///
    /// Checks the invariants `one_owner` (no other member has started the partition in a later
    /// generation) and `nothing_skipped` (no unprocessed record is skipped).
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

    /// Records a successful OffsetCommit.
    pub(super) fn acknowledge(&mut self, partition: &GroupPartition, offset: i64) {
        let history = self.partitions.entry(partition.clone()).or_default();
        history.acknowledged = history.acknowledged.max(offset);
    }

    /// Records an offset that OffsetFetch returned, and checks the invariant `offsets_kept`: it is
    /// not below an earlier one or an acknowledged commit.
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
