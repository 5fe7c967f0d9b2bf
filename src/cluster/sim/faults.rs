//! Draws a run's faults by weight. `world` injects them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::options::FaultOptions;
use super::random::Random;
use crate::kafka::protocol::metadata::ClusterMetadata;
use crate::kafka::types::{BrokerEpoch, BrokerId};

/// A kind of fault or operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A broker's process ends, and its unflushed records may be lost.
    PowerFailure,
    /// A broker's process is killed. The page cache keeps what it wrote.
    Kill,
    /// A broker's process is asked to shut down cleanly.
    CleanStop,
    /// The links between a broker and the controller are cut.
    CutFromController,
    /// The links between a broker and all other brokers are cut.
    CutFromBrokers,
    /// One direction of the link between two brokers is cut.
    CutOneWay,
    /// The active controller restarts or fails over, losing uncommitted records.
    ControllerRestart,
    /// The operator requests a preferred leader election.
    PreferredElection,
    /// The operator elects the longest log in leaderless partitions, considering every replica that
    /// may hold acknowledged records.
    LongestLogElection,
    /// The operator changes min ISR.
    MinIsrChange,
    /// The operator changes the feature level of ELR (eligible leader replicas).
    LevelChange,
    /// The operator reassigns the partitions to other replicas.
    Reassignment,
    /// A broker is stopped if it is running, and comes back with an empty disk.
    DiskReplacement,
    /// The operator deletes the topic and creates another under its name.
    TopicRecreation,
    /// The next disk read fails, as on a damaged segment.
    ReadError,
    /// The next AlterPartition request arrives long after its sender has lost the connection.
    LateAlterPartition,
    /// A broker's disk is full for a while. This occurs only in runs of the real storage code.
    DiskFull,
    /// Power fails between two syncs of the next background task. This occurs only in runs of the
    /// real storage code.
    PowerFailureInTask,
    /// The controllers replace the committed metadata log by a snapshot.
    MetadataSnapshot,
}

/// The faults that cut links.
pub const CUTS: [Fault; 3] = [Fault::CutFromController, Fault::CutFromBrokers, Fault::CutOneWay];
/// The operator's changes that count as faults: of min ISR, of the ELR feature level, and of the
/// replica assignment.
pub const CHANGES: [Fault; 3] = [Fault::MinIsrChange, Fault::LevelChange, Fault::Reassignment];

/// Chooses a run's faults and their timing.
#[derive(Debug)]
pub struct Faults {
    options: FaultOptions,
    weighted: Vec<Fault>,
    /// Brokers that stopped uncleanly and have not rejoined all ISRs, each with its registered
    /// epoch at the time.
    unclean: BTreeMap<BrokerId, Option<BrokerEpoch>>,
    /// Faults that wait for the next operation that they apply to, such as a read error for the
    /// next disk read.
    armed: Vec<Fault>,
}

impl Faults {
    /// Creates a source of faults with the weights and timing in `options`.
    pub fn new(options: FaultOptions) -> Faults {
        let repeated = options.weights.iter().flat_map(|(&fault, &weight)| vec![fault; weight]);
        let weighted = repeated.collect();
        Faults { options, weighted, unclean: BTreeMap::new(), armed: Vec::new() }
    }

    /// Makes `fault` hit the next operation that it applies to, such as the next disk read.
    pub fn arm(&mut self, fault: Fault) {
        self.armed.push(fault);
    }

    /// Returns whether `fault` was waiting for its next operation (see `arm`), and so hits the
    /// current one. It then waits no longer.
    pub fn fires(&mut self, fault: Fault) -> bool {
        let armed = self.armed.iter().position(|&armed| armed == fault);
        armed.map(|index| self.armed.swap_remove(index)).is_some()
    }

    /// Draws the pause until the next fault.
    pub fn pause(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(20), self.options.pause_max)
    }

    /// Draws the duration of an outage.
    pub fn outage(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(5), self.options.outage_max)
    }

    /// Draws the next fault. Returns `None` in a run without faults.
    pub fn next(&self, random: &mut Random) -> Option<Fault> {
        if self.weighted.is_empty() { None } else { Some(random.pick(&self.weighted)) }
    }

    /// Records that broker `id` stopped uncleanly while it was registered with the broker epoch
    /// `registered`.
    pub fn ended_uncleanly(&mut self, id: BrokerId, registered: Option<BrokerEpoch>) {
        self.unclean.insert(id, registered);
    }

    /// Returns whether broker `id` may stop uncleanly, given the limit on brokers that have not yet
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
