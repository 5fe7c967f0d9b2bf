//! How leaders are elected and recovered: the same keys in a controller's file and in a workload.

use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{Flag, choice, count};
use crate::kafka::types::Compat;

/// Level at which a new metadata log starts `eligible.leader.replicas.version`: 0 as before the
/// KIP, 1 the ELR and the last leader (all that `kafka-4.2` has), 2 every last known ELR member and
/// recovery from their logs. An existing log keeps its level.
const ELR_LEVEL: i16 = 2;

keys! {
    /// Which rules of elections and recovery a controller follows. By default KIP-966 whole, which
    /// is what this product measures: its text where Kafka 4.2 departs from it, its levels, and the
    /// unclean recovery manager.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ElectionConfig in "election" {
        /// Whether to follow KIP-966 or Kafka 4.2 where they differ.
        compat: Compat = key(Compat::Kip, choice(&Compat::ALL));
        /// eligible.leader.replicas.version; at most 1 under kafka-4.2.
        elr_level: i16 = key(ELR_LEVEL, count(0..=ELR_LEVEL as u64));
        /// Whether the controller compares the replicas' logs to elect a leader when no eligible
        /// replica is left.
        // Read at level 2 only. Off: an unclean election takes the first live replica without
        // looking at its log.
        unclean_recovery_manager: bool = key(true, Flag);
    }
    besides {}
}
