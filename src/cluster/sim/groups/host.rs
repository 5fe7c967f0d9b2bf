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
/// The members' session timeout (`session.timeout.ms`).
const SESSION: Duration = Duration::from_secs(1);
/// The members' rebalance timeout.
const REBALANCE: Duration = Duration::from_secs(3);

/// A partition that a member is processing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    /// The offset of the next record to process.
    pub(super) next: i64,
    /// The group generation in which the member started the partition.
    pub(super) generation: Generation,
    /// Whether the member has stopped taking new records from the partition.
    pub(super) is_stopped: bool,
}

pub(super) struct Host {
    /// The member's state machine; `None` once the member was killed or has left.
    pub(super) machine: Option<Member>,
    /// The epoch of the member's connections to the coordinator. Messages of an earlier epoch are
    /// dropped.
    pub(super) epoch: u64,
    pub(super) paused_until: MonotonicTime,
    pub(super) running: BTreeMap<GroupPartition, Running>,
    /// The partitions that the member has started and has neither released nor abandoned.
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

    /// Returns whether the member holds `partition` and its lease, the time until which it may
    /// process records, has not expired.
    fn holds(&self, now: MonotonicTime, partition: &GroupPartition) -> bool {
        let until = self.machine.as_ref().and_then(Member::runs_until);
        self.held.contains(partition) && until.is_some_and(|until| now < until)
    }
}

/// Records that member `host` starts `partition`, and checks the invariant `one_owner`: any
/// previous owner must have released it or lost its lease.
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

/// Returns the topic's `count` partitions.
pub(super) fn partitions(count: i32) -> Vec<GroupPartition> {
    let partition =
        |index| GroupPartition { topic: Arc::from(TOPIC), partition: PartitionId(index) };
    (0..count).map(partition).collect()
}
