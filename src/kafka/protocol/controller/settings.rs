//! The controller's settings, including which of Apache Kafka's departures from KIP-966 to follow.

use std::time::Duration;

use crate::kafka::types::Compat;

/// What `LastKnownElr` holds (spec/kip966.md 2.5, `lastKnownMode`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LastKnown {
    /// At ELR feature level 1: the last leader of a leaderless partition, which is re-elected if it
    /// returns.
    Leader,
    /// At ELR feature level 2: every replica that an unclean shutdown removed from the ELR.
    FullSet,
}

/// Switches for the individual ways in which Apache Kafka departs from KIP-966. [`Quirks::of`]
/// returns the switches for a value of `ackmark.compat`.
///
/// Ids such as C26 name conformance vectors of spec/kip966.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Quirks {
    /// The last known leader is elected even if it is fenced (4.0.x, KAFKA-19522, C26).
    pub last_known_leader_may_be_fenced: bool,
    /// An ISR that loses a member raises the leader epoch (metadata.version before 3.6-IV0, C48).
    pub isr_shrink_raises_leader_epoch: bool,
    /// Unregistering a broker leaves it in ELRs (C51).
    pub unregister_keeps_elr: bool,
    /// Writing any min ISR value clears the ELRs, even if the ISR is smaller than the new value
    /// (C64, C66, C68).
    pub min_isr_change_clears_elr: bool,
    /// Assigning a directory wipes the ELR (C90).
    pub directory_assignment_wipes_elr: bool,
    /// A replica removed by a reassignment may stay in the ELR (C89).
    pub removed_replica_stays_in_elr: bool,
    /// When a leader is elected from the ELR and alone satisfies min ISR, the other ELR members
    /// stay in the ELR.
    pub elr_outlives_min_isr: bool,
    /// A change of settings, such as min ISR, does not bump partition epochs. A leader that has not
    /// yet read the change can still get ISR changes committed, and ELRs survive a downgrade of the
    /// ELR feature.
    pub settings_leave_partitions: bool,
}

impl Quirks {
    /// Returns whether a reassignment completes only once the replicas that stay are in the ISR too
    /// (conformance vector C86). This has no field of its own, because Kafka 4.2's two departures
    /// from KIP-966 in reassignments always apply together.
    pub(super) fn reassignment_awaits_all_replicas(self) -> bool {
        self.removed_replica_stays_in_elr
    }

    /// Returns the departures from KIP-966 of one compatibility mode.
    pub fn of(compat: Compat) -> Quirks {
        let shipped = compat == Compat::Kafka42;
        Quirks {
            last_known_leader_may_be_fenced: false,
            isr_shrink_raises_leader_epoch: false,
            unregister_keeps_elr: shipped,
            min_isr_change_clears_elr: shipped,
            directory_assignment_wipes_elr: shipped,
            removed_replica_stays_in_elr: shipped,
            elr_outlives_min_isr: shipped,
            settings_leave_partitions: shipped,
        }
    }
}

/// The settings that are fixed while a controller runs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// The id of this cluster. Brokers that register with another cluster id are rejected.
    pub cluster_id: String,
    /// `broker.session.timeout.ms`: a broker is fenced after this long without a heartbeat.
    pub session_timeout: Duration,
    /// `unclean.leader.election.interval.ms`: how often leaderless partitions whose topic allows an
    /// unclean election get one.
    pub unclean_election_interval: Duration,
    /// The level of `eligible.leader.replicas.version` that is written into a new metadata log: 0,
    /// 1 or 2.
    pub elr_level: i16,
    /// `unclean.recovery.manager.enabled`: whether, at ELR feature level 2, the controller compares
    /// the replicas' logs before an unclean election. Otherwise the first live replica is elected,
    /// as below level 2.
    pub unclean_recovery_manager: bool,
    /// How to interpret a partition's last known ELR while the ELR feature is at level 0: as the
    /// last leader, or as a set of former ELR members.
    pub last_known_when_off: LastKnown,
    /// The cluster-wide `ackmark.compat` value of a new metadata log, which selects KIP-966's or
    /// Kafka 4.2's rules.
    pub compat: Compat,
    /// The departures from KIP-966 that apply if neither the topic nor the cluster sets `compat`.
    pub quirks: Quirks,
}

impl Settings {
    /// Creates settings with Kafka's default intervals and all of KIP-966: ELR feature level 2 with
    /// the unclean recovery manager.
    pub fn new(cluster_id: String, session_timeout: Duration) -> Settings {
        Settings {
            cluster_id,
            session_timeout,
            unclean_election_interval: Duration::from_secs(300),
            elr_level: 2,
            unclean_recovery_manager: true,
            last_known_when_off: LastKnown::Leader,
            compat: Compat::Kip,
            quirks: Quirks::of(Compat::Kip),
        }
    }
}
