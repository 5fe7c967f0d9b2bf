//! The `[group]` and `[offsets_topic]` tables.

use std::time::Duration;

use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{Flag, choice, count, time, time_above_zero};
use crate::kafka::types::DurabilityMode;

/// The durability modes that need no flush thresholds.
const OFFSETS_DURABILITIES: [(&str, Option<DurabilityMode>); 6] = [
    ("by-cell", None),
    ("page-cache", Some(DurabilityMode::PageCache)),
    ("fsync", Some(DurabilityMode::Fsync)),
    ("direct", Some(DurabilityMode::Direct)),
    ("direct-fsync", Some(DurabilityMode::DirectFsync)),
    ("direct-dsync", Some(DurabilityMode::DirectDsync)),
];

keys! {
    /// The consumer group of a cell.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Group in "group" {
        /// Initial number of members.
        members: usize = key(4, count(1..=1000));
        /// Assignment policy and rebalance protocol.
        policy: Policy = key(Policy::CoopImmediate, choice(&Policy::ALL));
        /// session.timeout.ms; must exceed heartbeat_interval.
        // Kafka's 45 s would make a killed member's cell a minute long.
        session_timeout: Duration = key(Duration::from_secs(1), time_above_zero());
        /// heartbeat.interval.ms.
        heartbeat_interval: Duration = key(Duration::from_millis(100), time_above_zero());
        /// How long a rebalance waits for members to rejoin.
        rebalance_timeout: Duration = key(Duration::from_secs(5), time_above_zero());
        /// auto.commit.interval.ms.
        commit_interval: Duration = key(Duration::from_secs(1), time_above_zero());
        /// Heartbeat interval while a follow-up rebalance is expected; 0 uses heartbeat_interval.
        followup_poll: Duration = key(Duration::from_millis(10), time());
        /// How long a departed member's partitions stay unassigned.
        max_delay: Duration = key(Duration::from_secs(3), time());
        /// Whether a returning member gets its partitions at once or after max_delay.
        return_mode: ReturnMode = key(ReturnMode::Immediate, choice(&ReturnMode::ALL));
        /// Whether a new group leader restarts the delay for unowned partitions or assigns them.
        on_state_loss: OnStateLoss = key(OnStateLoss::RestartTimer, choice(&OnStateLoss::ALL));
        /// Whether members report their remaining delay to a new group leader.
        delay_hint: bool = key(true, Flag);
        /// How long a new group waits for more members; coop-deferred, coop-incremental and connect
        /// only.
        initial_delay: Duration = key(Duration::ZERO, time());
        /// Exponential back-off between consecutive revoking rebalances.
        backoff: bool = key(false, Flag);
        /// Partitions that coop-incremental moves per rebalance.
        max_moves: usize = key(1, count(1..=10_000));
        /// Pause between coop-incremental's moves.
        move_interval: Duration = key(Duration::ZERO, time());
        /// With lease, a member stops before the coordinator can reassign its partitions.
        fencing: Fencing = key(Fencing::Lease, choice(&Fencing::ALL));
        /// Processing time per record.
        processing: Duration = key(Duration::ZERO, time());
        /// Time to revoke a partition: light 2ms, heavy 2s, mixed every tenth heavy.
        drain: Drain = key(Drain::None, choice(&Drain::ALL));
        /// One coordinator connection instead of three, as in Kafka's consumer; heartbeats then
        /// queue behind JoinGroup.
        one_connection: bool = key(false, Flag);
        /// Run members as tasks of one process, or as processes that can be signalled.
        host: MemberHost = key(MemberHost::Task, choice(&MemberHost::ALL));
    }
    besides {}
}

keys! {
    /// The internal topic of groups and offsets.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OffsetsTopic in "offsets_topic" {
        /// offsets.topic.num.partitions.
        // Kafka's 50 would be 150 more logs for one group.
        partitions: usize = key(1, count(1..=1000));
        /// Its min.insync.replicas; at most cluster.replication_factor. By default cluster.min_isr.
        min_isr: usize = key(2, count(1..=64));
        /// Its durability mode; by-cell is that of the cell's own topic.
        durability: Option<DurabilityMode> = key(None, choice(&OFFSETS_DURABILITIES));
    }
    besides {}
}

/// `group.policy`: the assignor and the rebalance protocol (spec/rebalancing.md 5.4, 5.7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Eager protocol with range assignment.
    Eager,
    /// Eager protocol with sticky assignment.
    EagerSticky,
    /// `Eager` with static membership (KIP-345).
    Static,
    /// Cooperative: only the partitions that move are revoked.
    CoopImmediate,
    /// As `CoopImmediate`, but a departed member's partitions wait for its return.
    CoopDeferred,
    /// As `CoopDeferred`, moving a few partitions per rebalance.
    CoopIncremental,
    /// Kafka's `cooperative-sticky` assignor, with its wire format.
    KafkaCooperativeSticky,
    /// Kafka Connect's incremental cooperative policy.
    Connect,
    /// Server-side assignment (KIP-848).
    ServerReconcile,
}

impl Policy {
    /// Every policy by its name in a workload.
    pub const ALL: [(&'static str, Policy); 9] = [
        ("eager", Policy::Eager),
        ("eager-sticky", Policy::EagerSticky),
        ("static", Policy::Static),
        ("coop-immediate", Policy::CoopImmediate),
        ("coop-deferred", Policy::CoopDeferred),
        ("coop-incremental", Policy::CoopIncremental),
        ("kafka-cooperative-sticky", Policy::KafkaCooperativeSticky),
        ("connect", Policy::Connect),
        ("server-reconcile", Policy::ServerReconcile),
    ];
}

/// `group.return_mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnMode {
    /// In the rebalance in which the member returns.
    Immediate,
    /// When the delay expires.
    AtExpiry,
}

impl ReturnMode {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, ReturnMode); 2] =
        [("immediate", ReturnMode::Immediate), ("at-expiry", ReturnMode::AtExpiry)];
}

/// `group.on_state_loss`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnStateLoss {
    /// Restarts the delay.
    RestartTimer,
    /// Assigns the unowned partitions at once.
    AssignNow,
}

impl OnStateLoss {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, OnStateLoss); 2] =
        [("restart-timer", OnStateLoss::RestartTimer), ("assign-now", OnStateLoss::AssignNow)];
}

/// `group.fencing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fencing {
    /// A member stops when its lease expires.
    Lease,
    /// A member continues until it gets an error, as Kafka's consumer does.
    None,
}

impl Fencing {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, Fencing); 2] =
        [("lease", Fencing::Lease), ("none", Fencing::None)];
}

/// `group.drain`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// At once.
    None,
    /// 2 ms.
    Light,
    /// 2 s.
    Heavy,
    /// Heavy for every tenth partition, light for the others.
    Mixed,
}

impl Drain {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, Drain); 4] = [
        ("none", Drain::None),
        ("light", Drain::Light),
        ("heavy", Drain::Heavy),
        ("mixed", Drain::Mixed),
    ];

    /// The time to revoke `partition`.
    pub fn of(self, partition: i32) -> Duration {
        const LIGHT: Duration = Duration::from_millis(2);
        const HEAVY: Duration = Duration::from_secs(2);
        match self {
            Drain::None => Duration::ZERO,
            Drain::Mixed if partition % 10 == 0 => HEAVY,
            Drain::Light | Drain::Mixed => LIGHT,
            Drain::Heavy => HEAVY,
        }
    }
}

/// `group.host`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberHost {
    /// In one process, on one thread.
    Task,
    /// In a process each.
    Process,
}

impl MemberHost {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, MemberHost); 2] =
        [("task", MemberHost::Task), ("process", MemberHost::Process)];
}
