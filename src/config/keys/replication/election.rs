//! The keys of `[election]`, which are the same in a controller's file and in a workload.

use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{Flag, choice, count};
use crate::kafka::types::Compat;

/// The default and highest `eligible.leader.replicas.version`, at which a new metadata log starts.
/// An existing log keeps the version that it has.
///
/// Level 0 is Kafka before KIP-966. Level 1 adds the ELR and the last known leader, and is all that
/// `kafka-4.2` has. Level 2 remembers every last known ELR member, and recovers by comparing their
/// logs.
const ELR_LEVEL: i16 = 2;

keys! {
    /// The rules by which a controller elects leaders and recovers partitions. The default is all
    /// of KIP-966 as written, including its highest feature level and the unclean recovery manager.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ElectionConfig in "election" {
        /// Whether to follow KIP-966 or Kafka 4.2 where they differ.
        compat: Compat = key(Compat::Kip, choice(&Compat::ALL));
        /// The feature level of eligible leader replicas (eligible.leader.replicas.version). Level
        /// 0 has no ELR, level 1 has it, and level 2 can also recover by comparing the replicas'
        /// logs. It is at most 1 under kafka-4.2.
        elr_level: i16 = key(ELR_LEVEL, count(0..=ELR_LEVEL as u64));
        /// Whether the controller compares the replicas' logs to elect a leader when no eligible
        /// replica is left.
        // This applies only at `elr_level` 2. If it is off, an unclean election takes the first
        // live replica without looking at its log.
        unclean_recovery_manager: bool = key(true, Flag);
    }
    besides {}
}
