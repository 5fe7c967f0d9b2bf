//! Lets a restarted Kafka broker be back when its outage ends.
//!
//! A JVM needs many seconds from its launch until the broker is unfenced, and more on fewer CPUs.
//! If it were launched at the end of the outage, the outage would be longer than the user asked for.

use std::thread;
use std::time::{Duration, Instant};

use super::faulty_broker;
use crate::config::workload::{FaultKind, Workload};
use crate::harness::deployment::child::STOP_TIMEOUT;
use crate::harness::deployment::embedded::{Cluster, ClusterError};
use crate::kafka::types::SystemKind;

/// How long to wait for all brokers to be unfenced.
const COMPLETE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait between the stop and the timed start.
const REST_MAX: Duration = Duration::from_secs(20);
/// The shortest time between the signal and the launch of the next process.
const DOWN_MIN: Duration = Duration::from_secs(1);

/// If `workload` restarts a Kafka broker, times one start of that broker, and returns the workload
/// with a fault that is shorter by this time. ackmark's brokers start within milliseconds.
pub(in crate::harness::runner::load) fn start_ahead(
    cluster: &mut Cluster,
    workload: &Workload,
) -> Result<Option<Workload>, ClusterError> {
    let mut kinds = workload.faults.iter().map(|fault| fault.kind);
    let is_slow = cluster.system() == SystemKind::Kafka
        && kinds.any(|kind| matches!(kind, FaultKind::Stop | FaultKind::Kill));
    let Some(id) = faulty_broker(&workload.faults).filter(|_| is_slow) else { return Ok(None) };
    cluster.await_complete(COMPLETE_TIMEOUT)?;
    let member = cluster.member_mut(id).expect("a fault's target is a node of the cluster");
    member.ask_to_stop();
    // A broker that had to be killed starts more slowly, which only makes the timing less exact.
    let _complaint = member.stopped(Instant::now() + STOP_TIMEOUT);
    // In the outage, the broker starts after its session has expired, and beside JVMs that have long
    // finished their own start. Without this wait, the timed start takes about twice as long.
    thread::sleep(workload.cluster.session_timeout.min(REST_MAX));
    let launched = Instant::now();
    member.restart()?;
    cluster.await_complete(COMPLETE_TIMEOUT)?;
    let start_up = launched.elapsed();

    let mut adjusted = workload.clone();
    for lasts in adjusted.faults.iter_mut().filter_map(|fault| fault.lasts.as_mut()) {
        *lasts = lasts.saturating_sub(start_up).max(DOWN_MIN);
    }
    Ok(Some(adjusted))
}
