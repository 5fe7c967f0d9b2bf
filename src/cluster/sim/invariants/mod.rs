//! The invariants that are checked after every step, one per file. Each reads the current state and
//! the partition's [`History`] without changing them.
//!
//! The simulation and the exhaustive model check the same list.

mod acknowledged_is_replicated;
mod acknowledged_survives;
mod committed_prefix_identical;
mod consumers_see_committed;
mod eligible_hold_committed;
mod eligible_reach_min_isr;
mod elr_only_under_min_isr;
mod high_watermark_monotonic;
mod isr_elr_disjoint;
mod latest_offset_monotonic;
mod maximal_isr_covers_eligible;
mod one_leader_per_epoch;

use super::disk::Disk;
use super::history::{History, Write};
use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionRegistration, TopicConfig};
use crate::kafka::protocol::partition::Partition;
use crate::kafka::types::{BrokerId, LeaderEpoch, Offset, TopicPartition};

/// One replica, running or not.
#[derive(Clone, Debug)]
pub struct ReplicaView<'a> {
    /// The broker that hosts the replica.
    pub broker: BrokerId,
    /// The contents of the replica's log.
    pub disk: &'a Disk,
    /// The replica's state machine, while its broker is running and has opened the log.
    pub machine: Option<MachineView>,
}

/// The part of a replica's state machine that invariants read. The invariants need no new check
/// while this view, the logs and the metadata are unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineView {
    /// The leader epoch that the replica knows; `None` before it has applied any metadata.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The replica's own high watermark.
    pub high_watermark: Offset,
    /// The leader's state, if the replica is a leader.
    pub leads: Option<LeaderView>,
}

/// The part of a leader's state that invariants read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderView {
    /// The effective min ISR, according to the metadata that the leader has applied.
    pub min_isr: usize,
    /// Whether the leader's ISR, as the controller has committed it, is large enough for the high
    /// watermark to advance.
    pub may_commit: bool,
    /// The replicas that the high watermark waits for: the committed ISR and any proposed
    /// additions.
    pub maximal_isr: Vec<BrokerId>,
}

impl MachineView {
    /// Captures the current state of `machine`.
    pub fn of(machine: &Partition) -> MachineView {
        MachineView {
            leader_epoch: machine.leader_epoch(),
            high_watermark: machine.high_watermark(),
            leads: machine.min_isr().map(|min_isr| LeaderView {
                min_isr,
                may_commit: machine.may_commit(),
                maximal_isr: machine.maximal_isr(),
            }),
        }
    }
}

/// The kind of request that the controller handled in the current step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A broker registered after an unclean shutdown.
    UncleanRegistration,
    /// Any other request, or none.
    Other,
}

/// The guarantees that must hold under the run's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Promises {
    /// Whether KIP-966's durability guarantee is checked. It assumes strict min ISR, ELR on, no
    /// unclean election and a fixed min ISR.
    pub kip966: bool,
    /// Whether no number of crashes may lose acknowledged records, because they are synced and the
    /// controller can find a replica that has them all.
    pub lossless: bool,
    /// Whether the ELR may be non-empty although the ISR has min ISR members, as happens in
    /// released Kafka.
    pub elr_outlives_min_isr: bool,
}

/// The current state of one partition.
#[derive(Clone, Copy, Debug)]
pub struct Present<'a> {
    /// The partition's id.
    pub id: TopicPartition,
    /// The controller's metadata, including uncommitted changes.
    pub metadata: &'a ClusterMetadata,
    /// The partition's replica on each broker.
    pub replicas: &'a [ReplicaView<'a>],
    /// The guarantees that must hold under the run's settings.
    pub promises: Promises,
    /// The request that the controller has just handled.
    pub cause: Cause,
    /// The topic's settings at the controller.
    pub config: TopicConfig,
}

/// The current state of one partition, with its history.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The state after this step.
    pub now: Present<'a>,
    /// The history up to the previous step.
    pub past: &'a History,
}

impl<'a> Present<'a> {
    /// Returns the partition in the controller's metadata.
    pub fn partition(&self) -> Option<&'a PartitionRegistration> {
        self.metadata.partition(self.id)
    }

    /// Returns the effective min ISR at the controller.
    pub fn min_isr(&self) -> usize {
        self.partition()
            .map_or(usize::MAX, |partition| partition.replicas.len().min(self.config.min_isr))
    }

    /// Returns the lowest min ISR in use, by the controller or by a leader with stale metadata.
    pub fn lowest_min_isr(&self) -> usize {
        let leaders = self.leaders().map(|(.., leader)| leader.min_isr);
        leaders.fold(self.min_isr(), usize::min)
    }

    /// Returns the replica on `broker`.
    pub fn replica(&self, broker: BrokerId) -> Option<&'a ReplicaView<'a>> {
        self.replicas.iter().find(|replica| replica.broker == broker)
    }

    /// Returns the leader, if it was elected from outside the ISR and ELR and has not yet reported
    /// recovery.
    pub fn unclean_leader(&self) -> Option<&'a ReplicaView<'a>> {
        let partition = self.partition().filter(|partition| partition.recovering)?;
        self.replica(partition.leader?)
    }

    /// Returns every replica that considers itself the leader, with its state.
    pub fn leaders(
        &self,
    ) -> impl Iterator<Item = (&'a ReplicaView<'a>, &'a MachineView, &'a LeaderView)> {
        self.replicas.iter().filter_map(|replica| {
            let machine = replica.machine.as_ref()?;
            Some((replica, machine, machine.leads.as_ref()?))
        })
    }
}

impl<'a> View<'a> {
    /// Returns the replica that leads, or is about to lead, in the newest leader epoch so far.
    /// Returns `None` while that replica is down.
    pub fn newest_leader(&self) -> Option<&'a ReplicaView<'a>> {
        let is_heard = |replica: &&ReplicaView<'_>| {
            !self.past.crash_is_unheard(replica.broker, self.now.metadata)
        };
        let unclean = self.now.unclean_leader().filter(is_heard);
        let newest = self.past.reigns.keys().copied().max();
        let leaders = self.now.leaders().filter(|(_, machine, _)| machine.leader_epoch >= newest);
        unclean.or_else(|| {
            let last = leaders.max_by_key(|(_, machine, _)| machine.leader_epoch);
            last.map(|(replica, ..)| replica)
        })
    }

    /// Returns the lowest min ISR in use since `write` was appended. The batch must survive as long
    /// as fewer replicas than that have had an unclean shutdown.
    pub fn min_isr_of(&self, write: &Write) -> usize {
        write.min_isr.min(self.now.lowest_min_isr())
    }

    /// Returns whether KIP-966's durability guarantee still applies to the partition in this run.
    pub fn is_promised(&self) -> bool {
        self.now.promises.kip966 && !self.past.is_excused
    }
}

/// A named invariant.
#[derive(Clone, Copy)]
pub struct Invariant {
    /// The name, which is also that of its file.
    pub name: &'static str,
    /// Returns a description of the violation, if there is one.
    pub check: fn(&View<'_>) -> Result<(), String>,
}

/// All invariants.
pub const ALL: [Invariant; 12] = [
    Invariant { name: "acknowledged_survives", check: acknowledged_survives::check },
    Invariant { name: "acknowledged_is_replicated", check: acknowledged_is_replicated::check },
    Invariant { name: "committed_prefix_identical", check: committed_prefix_identical::check },
    Invariant { name: "consumers_see_committed", check: consumers_see_committed::check },
    Invariant { name: "high_watermark_monotonic", check: high_watermark_monotonic::check },
    Invariant { name: "latest_offset_monotonic", check: latest_offset_monotonic::check },
    Invariant { name: "one_leader_per_epoch", check: one_leader_per_epoch::check },
    Invariant { name: "maximal_isr_covers_eligible", check: maximal_isr_covers_eligible::check },
    Invariant { name: "eligible_hold_committed", check: eligible_hold_committed::check },
    Invariant { name: "isr_elr_disjoint", check: isr_elr_disjoint::check },
    Invariant { name: "elr_only_under_min_isr", check: elr_only_under_min_isr::check },
    Invariant { name: "eligible_reach_min_isr", check: eligible_reach_min_isr::check },
];

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Violation {
    /// The name of the violated invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
}

/// Returns a violation of `invariant`, described by `what`.
///
/// # Errors
/// Always returns the violation as an error.
pub fn broken<T>(invariant: &'static str, what: String) -> Result<T, Violation> {
    Err(Violation { invariant, what })
}

/// Checks an invariant inline.
///
/// # Errors
/// Unless `holds` is true, returns a violation of `invariant` that `what` describes.
pub fn expect(
    holds: bool,
    invariant: &'static str,
    what: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds { Ok(()) } else { broken(invariant, what()) }
}

/// Returns the first violation. `only` restricts the check to one invariant.
pub fn check_all(view: &View<'_>, only: Option<&str>) -> Option<Violation> {
    let mut checked = ALL.iter().filter(|invariant| only.is_none_or(|only| invariant.name == only));
    checked.find_map(|invariant| {
        let broken = (invariant.check)(view).err()?;
        Some(Violation { invariant: invariant.name, what: broken })
    })
}

/// Returns whether committed records were lost after more unclean shutdowns than the protocol
/// tolerates. That is no violation, but ends the durability guarantee for the partition.
pub fn is_loss_excused(view: &View<'_>) -> bool {
    view.is_promised() && acknowledged_survives::is_loss_excused(view)
}
