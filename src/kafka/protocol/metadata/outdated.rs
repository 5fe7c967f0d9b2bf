//! Makes metadata usable that is known to lack an unknown number of changes.

use std::sync::Arc;

use super::{ClusterMetadata, PartitionRegistration};

/// Added to offsets and leader epochs, to pass those that were lost. Derived: a change every second
/// takes 194 days to use it up, and an epoch has room for 63 rebuilds.
const STEP: i32 = 1 << 24;
/// Producer ids are handed out a thousand per record.
const PRODUCER_ID_STEP: i64 = 1000 * STEP as i64;

impl ClusterMetadata {
    /// Keeps topics, assignments and settings. No broker is registered and no replica is eligible,
    /// so that an unclean recovery compares the logs of all replicas.
    pub(crate) fn distrust(&mut self) {
        self.last_offset = Some(self.end_offset().plus(STEP.into()));
        self.next_producer_id = self.next_producer_id.saturating_add(PRODUCER_ID_STEP);
        self.brokers.clear();
        for topic in self.topics.values_mut() {
            Arc::make_mut(topic).partitions.values_mut().for_each(PartitionRegistration::distrust);
        }
    }
}

impl PartitionRegistration {
    /// Leaves no replica eligible, so that an unclean recovery compares the logs of all.
    pub(crate) fn distrust(&mut self) {
        (self.leader, self.recovering) = (None, false);
        (self.isr, self.elr) = (Vec::new(), Vec::new());
        self.last_known_elr.clone_from(&self.replicas);
        let steps = self.leader_epoch.0 / STEP + 2;
        self.leader_epoch.0 = steps.saturating_mul(STEP);
    }

    /// Whether it has had no leader since [`Self::distrust`]. The leader epoch shows that
    /// to every later controller: it is a multiple of the step until the first election.
    pub(crate) fn is_distrusted(&self) -> bool {
        let epoch = self.leader_epoch.0;
        epoch > 0 && epoch % STEP == 0 && self.isr.is_empty() && self.elr.is_empty()
    }
}
