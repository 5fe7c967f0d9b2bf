//! What a member runs on: its loop over the partitions that it was given.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::options::Options;
use crate::protocol::group::member::{Member, Settings};
use crate::protocol::group::{Generation, GroupPartition, MemberId};
use crate::sim::invariants::{Violation, broken};
use crate::types::{MonotonicTime, PartitionId};

/// The one topic.
pub(super) const TOPIC: &str = "topic";
/// A session lasts so long.
const SESSION: Duration = Duration::from_secs(1);
/// A round waits so long.
const REBALANCE: Duration = Duration::from_secs(3);

/// A partition that is processed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    /// Next offset.
    pub(super) next: i64,
    /// Under which generation it began.
    pub(super) generation: Generation,
    /// It takes no more records.
    pub(super) is_stopped: bool,
}

/// See the file.
pub(super) struct Host {
    /// `None`: killed, or gone.
    pub(super) machine: Option<Member>,
    /// Of its connections to the coordinator.
    pub(super) epoch: u64,
    /// Nothing happens before that.
    pub(super) paused_until: MonotonicTime,
    pub(super) running: BTreeMap<GroupPartition, Running>,
    /// What it began and has neither released nor dropped.
    pub(super) held: BTreeSet<GroupPartition>,
    pub(super) is_leaving: bool,
}

impl Host {
    /// Member number `number`.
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

    /// Whether its lease says that nobody else may have `partition`.
    fn holds(&self, now: MonotonicTime, partition: &GroupPartition) -> bool {
        let until = self.machine.as_ref().and_then(Member::runs_until);
        self.held.contains(partition) && until.is_some_and(|until| now < until)
    }
}

/// `one_owner`: a member begins a partition; another one's last offset of it is committed by then.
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
