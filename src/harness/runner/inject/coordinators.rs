//! Returns the offsets topic to its preferred leaders after a cell's faults.
//!
//! That topic outlives the cell. Without an election, the next cell's group would have another
//! coordinator, and a fault that names a broker would hit another role.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::{POLL, PREFERRED, elect};
use crate::harness::deployment::embedded::Cluster;
use crate::kafka::types::PartitionId;
use crate::load::client::cluster_view::PartitionDescription;
use crate::load::client::groups::OFFSETS_TOPIC;

/// How long a preferred leader may take to rejoin the ISR and be elected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Elects the preferred leaders of the offsets topic, and waits until all brokers know them.
///
/// # Errors
/// A sentence for the user, if the election has not succeeded within [`ELECTION_TIMEOUT`].
pub(super) fn restore(cluster: &Cluster, stop: &AtomicBool) -> Result<(), String> {
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    while !stop.load(Ordering::Relaxed) {
        match cluster.ask_all(OFFSETS_TOPIC).map(|topic| displaced(&topic.partitions)) {
            Some(partitions) if partitions.is_empty() => break,
            // The loop retries a failed election, and asks again while the brokers disagree.
            Some(partitions) => drop(elect(cluster, PREFERRED, OFFSETS_TOPIC, partitions)),
            None => {}
        }
        if Instant::now() > deadline {
            return Err(format!(
                "the preferred leaders of {OFFSETS_TOPIC} were not elected within {} s, so later \
                 cells may have another coordinator",
                ELECTION_TIMEOUT.as_secs()
            ));
        }
        thread::sleep(POLL);
    }
    Ok(())
}

/// Returns the partitions whose leader is not their preferred (first) replica.
fn displaced(partitions: &[PartitionDescription]) -> Vec<PartitionId> {
    let is_displaced = |(_, partition): &(i32, &PartitionDescription)| {
        partition.leader.is_some_and(|leader| partition.replicas.first() != Some(&leader))
    };
    (0..).zip(partitions).filter(is_displaced).map(|(index, _)| PartitionId(index)).collect()
}
