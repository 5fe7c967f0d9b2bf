//! The `[group]` and `[offsets_topic]` tables.

use std::time::Duration;

use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{Flag, choice, count, time, time_above_zero};
use crate::kafka::types::DurabilityMode;

/// The choices for the offsets topic's durability mode: `by-cell` (the mode of the measured topic),
/// and the modes that need no flush thresholds.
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
        /// The number of members that the group starts with.
        members: usize = key(4, count(1..=1000));
        /// The rebalance protocol and the policy by which partitions are assigned to members.
        policy: Policy = key(Policy::CoopImmediate, choice(&Policy::ALL));
        /// The time without a heartbeat after which a member is removed from the group
        /// (session.timeout.ms). It must exceed heartbeat_interval.
        // With Kafka's default of 45 s, each measurement in which a member is killed would last a
        // minute.
        session_timeout: Duration = key(Duration::from_secs(1), time_above_zero());
        /// The interval between a member's heartbeats (heartbeat.interval.ms).
        heartbeat_interval: Duration = key(Duration::from_millis(100), time_above_zero());
        /// How long a rebalance waits for members to rejoin.
        rebalance_timeout: Duration = key(Duration::from_secs(5), time_above_zero());
        /// The interval at which members commit their offsets (auto.commit.interval.ms).
        commit_interval: Duration = key(Duration::from_secs(1), time_above_zero());
        /// The interval between heartbeats while a member expects a follow-up rebalance. With 0,
        /// heartbeat_interval applies.
        followup_poll: Duration = key(Duration::from_millis(10), time());
        /// How long a departed member's partitions stay unassigned in case it returns, under the
        /// policies coop-deferred, coop-incremental and connect. It is also the longest pause that
        /// the key backoff causes.
        max_delay: Duration = key(Duration::from_secs(3), time());
        /// Whether a member that returns within max_delay gets its partitions back at once, or when
        /// the delay expires.
        return_mode: ReturnMode = key(ReturnMode::Immediate, choice(&ReturnMode::ALL));
        /// What a new group leader does with unowned partitions whose remaining delay it does not
        /// know: restart max_delay, or assign them at once.
        on_state_loss: OnStateLoss = key(OnStateLoss::RestartTimer, choice(&OnStateLoss::ALL));
        /// Whether members tell a new group leader how much of max_delay is left for a departed
        /// member's partitions.
        delay_hint: bool = key(true, Flag);
        /// How long a new group waits for more members before its first assignment; only for
        /// coop-deferred, coop-incremental and connect.
        initial_delay: Duration = key(Duration::ZERO, time());
        /// Whether the group backs off exponentially between consecutive rebalances that revoke
        /// partitions.
        backoff: bool = key(false, Flag);
        /// The most partitions that coop-incremental moves in one rebalance.
        max_moves: usize = key(1, count(1..=10_000));
        /// The pause between two rebalances in which coop-incremental moves partitions.
        move_interval: Duration = key(Duration::ZERO, time());
        /// With lease, a member that loses contact stops processing before the coordinator can
        /// reassign its partitions. With none, it continues until it gets an error, as Kafka's
        /// consumer does.
        fencing: Fencing = key(Fencing::Lease, choice(&Fencing::ALL));
        /// The time that a member takes to process each record.
        processing: Duration = key(Duration::ZERO, time());
        /// The time that a member takes to finish its work on a revoked partition: 2 ms with light,
        /// and 2 s with heavy. With mixed, every tenth partition is heavy and the others are light.
        drain: Drain = key(Drain::None, choice(&Drain::ALL));
        /// Whether a member uses one connection to the coordinator, as Kafka's consumer does,
        /// instead of three. Heartbeats then queue behind JoinGroup.
        one_connection: bool = key(false, Flag);
        /// Whether members run as tasks of one process, or each as its own process that can be
        /// signalled.
        host: MemberHost = key(MemberHost::Task, choice(&MemberHost::ALL));
    }
    besides {}
}

keys! {
    /// The internal topic of groups and offsets.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OffsetsTopic in "offsets_topic" {
        /// The number of partitions of the offsets topic (offsets.topic.num.partitions).
        // Kafka's default of 50 would add 150 logs for a single group.
        partitions: usize = key(1, count(1..=1000));
        /// The offsets topic's min.insync.replicas; at most cluster.replication_factor. It defaults
        /// to cluster.min_isr.
        min_isr: usize = key(2, count(1..=64));
        /// The offsets topic's durability mode. With by-cell, it is that of the cell's own topic.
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

/// When a returning member gets its partitions back (`group.return_mode`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnMode {
    /// In the rebalance in which the member returns.
    Immediate,
    /// When `max_delay`, for which its partitions were kept unassigned, expires.
    AtExpiry,
}

impl ReturnMode {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, ReturnMode); 2] =
        [("immediate", ReturnMode::Immediate), ("at-expiry", ReturnMode::AtExpiry)];
}

/// What a new group leader does with unowned partitions whose remaining delay it does not know
/// (`group.on_state_loss`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnStateLoss {
    /// Waits for the whole of `max_delay` again.
    RestartTimer,
    /// Assigns the unowned partitions at once.
    AssignNow,
}

impl OnStateLoss {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, OnStateLoss); 2] =
        [("restart-timer", OnStateLoss::RestartTimer), ("assign-now", OnStateLoss::AssignNow)];
}

/// How a member that has lost contact is kept from processing reassigned partitions
/// (`group.fencing`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fencing {
    /// A member stops processing when its lease expires, which is before the coordinator can
    /// reassign its partitions.
    Lease,
    /// A member continues until it gets an error, as Kafka's consumer does.
    None,
}

impl Fencing {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, Fencing); 2] =
        [("lease", Fencing::Lease), ("none", Fencing::None)];
}

/// The time that a member takes to give up a revoked partition (`group.drain`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// Revoking takes no time.
    None,
    /// Revoking takes 2 ms.
    Light,
    /// Revoking takes 2 s.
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

    /// Returns the time to revoke `partition`.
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

/// Where the group's members run (`group.host`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberHost {
    /// All members run as tasks on one thread of one process.
    Task,
    /// Each member runs in its own process.
    Process,
}

impl MemberHost {
    /// Every choice by its name in a workload.
    pub const ALL: [(&'static str, MemberHost); 2] =
        [("task", MemberHost::Task), ("process", MemberHost::Process)];
}
