//! Makes outdated metadata, which lacks an unknown number of later changes, safe to use.

use std::sync::Arc;

use super::{ClusterMetadata, PartitionRegistration};

/// The amount by which offsets and leader epochs are raised when outdated metadata is put back into
/// use, so that they exceed those of the changes it lacks. At one change per second, using up this
/// many takes 194 days. A leader epoch has room for 63 such raises.
const STEP: i32 = 1 << 24;
/// The number of producer ids to skip when outdated metadata is put back into use: each record that
/// it lacks may have allocated a block of 1000.
const PRODUCER_ID_STEP: i64 = 1000 * STEP as i64;

impl ClusterMetadata {
    /// Discards everything in this outdated metadata that its missing changes may have invalidated,
    /// and keeps topics, assignments and settings.
    ///
    /// Afterwards no broker is registered and no replica is eligible, so that an unclean recovery
    /// compares the logs of all replicas.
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
    /// Empties the ISR and the ELR and raises the leader epoch, so that an unclean recovery
    /// compares the logs of all replicas.
    pub(crate) fn distrust(&mut self) {
        (self.leader, self.recovering) = (None, false);
        (self.isr, self.elr) = (Vec::new(), Vec::new());
        self.last_known_elr.clone_from(&self.replicas);
        let steps = self.leader_epoch.0 / STEP + 2;
        self.leader_epoch.0 = steps.saturating_mul(STEP);
    }

    /// Returns whether the partition has had no leader since [`Self::distrust`]. Any later
    /// controller can tell this from the leader epoch, which stays a multiple of `STEP` until the
    /// first election.
    pub(crate) fn is_distrusted(&self) -> bool {
        let epoch = self.leader_epoch.0;
        epoch > 0 && epoch % STEP == 0 && self.isr.is_empty() && self.elr.is_empty()
    }
}
