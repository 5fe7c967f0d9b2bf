//! A simulated member process, which processes its assigned partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::options::Options;
use crate::cluster::sim::invariants::{Violation, broken};
use crate::kafka::protocol::group::member::{Member, Settings};
use crate::kafka::protocol::group::{Generation, GroupPartition, MemberId};
use crate::kafka::types::{MonotonicTime, PartitionId};

pub(super) const TOPIC: &str = "topic";
/// The session timeout.
const SESSION: Duration = Duration::from_secs(1);
/// The rebalance timeout.
const REBALANCE: Duration = Duration::from_secs(3);

/// A partition that is processed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    /// Next offset.
    pub(super) next: i64,
    /// The generation in which the member started it.
    pub(super) generation: Generation,
    /// It takes no more records.
    pub(super) is_stopped: bool,
}

pub(super) struct Host {
    /// `None` once the member was killed or has left.
    pub(super) machine: Option<Member>,
    /// The epoch of its connections to the coordinator.
    pub(super) epoch: u64,
    pub(super) paused_until: MonotonicTime,
    pub(super) running: BTreeMap<GroupPartition, Running>,
    /// The partitions that it has started and neither released nor dropped.
    pub(super) held: BTreeSet<GroupPartition>,
    pub(super) is_leaving: bool,
}

impl Host {
    pub(super) fn new(options: &Options, number: usize) -> Host {
        let id = || MemberId(format!("member-{number}").into());
        let settings = Settings {
            topics: vec![Arc::from(TOPIC)],
            instance_id: None,
            offers: options.offers.clone(),
            reconciled_as: options.is_reconciled.then(id),
            session_timeout: SESSION,
            rebalance_timeout: REBALANCE,
            heartbeat_interval: Duration::from_millis(100),
            heartbeat_phase: options.heartbeat_phase,
            followup_poll: Duration::from_millis(10),
            commit_interval: Duration::from_millis(150),
            retry_backoff: Duration::from_millis(20),
            fencing: options.fencing,
        };
        Host {
            machine: Some(Member::new(settings)),
            epoch: 0,
            paused_until: MonotonicTime::ZERO,
            running: BTreeMap::new(),
            held: BTreeSet::new(),
            is_leaving: false,
        }
    }

    /// Whether the member holds `partition` under a valid lease.
    fn holds(&self, now: MonotonicTime, partition: &GroupPartition) -> bool {
        let until = self.machine.as_ref().and_then(Member::runs_until);
        self.held.contains(partition) && until.is_some_and(|until| now < until)
    }
}

/// Checks `one_owner` as a member starts a partition: the previous owner must have released it.
pub(super) fn take_hold(
    hosts: &mut [Host],
    host: usize,
    now: MonotonicTime,
    partition: &GroupPartition,
) -> Result<(), Violation> {
    let holds = |(other, one): &(usize, &Host)| *other != host && one.holds(now, partition);
    if let Some((other, _)) = hosts.iter().enumerate().find(holds) {
        let what =
            format!("member {host} begins {partition}, which member {other} has not released");
        return broken("one_owner", what);
    }
    hosts[host].held.insert(partition.clone());
    Ok(())
}

/// All partitions of the topic.
pub(super) fn partitions(count: i32) -> Vec<GroupPartition> {
    let partition =
        |index| GroupPartition { topic: Arc::from(TOPIC), partition: PartitionId(index) };
    (0..count).map(partition).collect()
}
