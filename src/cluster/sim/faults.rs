//! Draws a run's faults by weight. `world` injects them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::options::FaultOptions;
use super::random::Random;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerEpoch, BrokerId};

/// Kinds of faults and of things operators do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A process ends and its broker loses what was not flushed.
    PowerFailure,
    /// A process ends; the operating system keeps what it wrote.
    Kill,
    /// A process is asked to stop.
    CleanStop,
    /// The links between a broker and the controller are cut.
    CutFromController,
    /// The links between a broker and all other brokers are cut.
    CutFromBrokers,
    /// One direction of the link between two brokers is cut.
    CutOneWay,
    /// The active controller restarts or fails over, losing uncommitted records.
    ControllerRestart,
    /// The operator asks for preferred leaders.
    PreferredElection,
    /// The operator elects the longest log in leaderless partitions, considering every replica that
    /// may hold acknowledged records.
    LongestLogElection,
    /// The operator changes min ISR.
    MinIsrChange,
    /// The operator changes the feature level.
    LevelChange,
    /// The operator gives the partitions other replicas.
    Reassignment,
    /// A broker ends, if it runs, and comes back with an empty disk.
    DiskReplacement,
    /// The operator deletes the topic and creates another under its name.
    TopicRecreation,
    /// The next disk read fails, as on a damaged segment.
    ReadError,
    /// The next AlterPartition request arrives long after its sender has lost the connection.
    LateAlterPartition,
    /// Real storage: a broker's drive has no space for a while.
    DiskFull,
    /// Real storage: power fails between two syncs of the next background task.
    PowerFailureInTask,
    /// The controllers replace the committed metadata log by a snapshot.
    MetadataSnapshot,
}

/// The faults that cut links.
pub const CUTS: [Fault; 3] = [Fault::CutFromController, Fault::CutFromBrokers, Fault::CutOneWay];
/// The operator's changes that affect the replication rules.
pub const CHANGES: [Fault; 3] = [Fault::MinIsrChange, Fault::LevelChange, Fault::Reassignment];

/// Draws faults.
#[derive(Debug)]
pub struct Faults {
    options: FaultOptions,
    weighted: Vec<Fault>,
    /// Brokers that stopped uncleanly and have not rejoined all ISRs, each with its registered
    /// epoch at the time.
    unclean: BTreeMap<BrokerId, Option<BrokerEpoch>>,
    /// Faults that will hit the next operation of their kind.
    armed: Vec<Fault>,
}

impl Faults {
    /// Faults at these rates.
    pub fn new(options: FaultOptions) -> Faults {
        let repeated = options.weights.iter().flat_map(|(&fault, &weight)| vec![fault; weight]);
        let weighted = repeated.collect();
        Faults { options, weighted, unclean: BTreeMap::new(), armed: Vec::new() }
    }

    /// Makes `fault` hit the next operation of its kind.
    pub fn arm(&mut self, fault: Fault) {
        self.armed.push(fault);
    }

    /// Whether `fault` hits the current operation.
    pub fn fires(&mut self, fault: Fault) -> bool {
        let armed = self.armed.iter().position(|&armed| armed == fault);
        armed.map(|index| self.armed.swap_remove(index)).is_some()
    }

    /// Pause until the next fault.
    pub fn pause(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(20), self.options.pause_max)
    }

    /// How long an outage lasts.
    pub fn outage(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(5), self.options.outage_max)
    }

    /// The next fault; none in a run without faults.
    pub fn next(&self, random: &mut Random) -> Option<Fault> {
        if self.weighted.is_empty() { None } else { Some(random.pick(&self.weighted)) }
    }

    /// A broker ended uncleanly while the controller knew it as `registered`.
    pub fn ended_uncleanly(&mut self, id: BrokerId, registered: Option<BrokerEpoch>) {
        self.unclean.insert(id, registered);
    }

    /// Whether broker `id` may stop uncleanly, given the limit on brokers that have not yet
    /// recovered.
    pub fn allows_unclean(&mut self, metadata: &ClusterMetadata, id: BrokerId) -> bool {
        self.unclean.retain(|&id, known| {
            let registered = metadata.broker(id).map(|broker| broker.epoch);
            let mut partitions = metadata.partitions();
            registered <= *known
                || partitions.any(|(_, partition)| {
                    partition.replicas.contains(&id) && !partition.isr.contains(&id)
                })
        });
        self.unclean.contains_key(&id) || self.unclean.len() < self.options.unclean_limit
    }
}
