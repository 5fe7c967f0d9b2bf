//! A consumer group member: joining, starting and revoking partitions, committing offsets, and the
//! lease that fences it.
//!
//! The caller feeds [`Input`]s with the time, and carries out the [`Output`]s in order.
//!
//! ```text
//! Partitions (metadata), FindCoordinator -> CoordinatorFound      three connections are open
//! Send(JoinGroup) -> Answered    Send(SyncGroup) -> Answered      a rebalance
//! Start(partition, offset)       consume from there               processed() after each record
//! Stop(partition) -> Drained     finish the records taken         final commit, then Released
//! Abandon                        stop immediately                 nothing is drained or committed
//! Leave -> ... -> Left           the last output
//! ```
//!
//! - Each [`Request`] names its [`Connection`], because responses on a connection are ordered. A
//!   request gets at most one `Answered`. On `FindCoordinator` the caller closes all three
//!   connections, and responses to older requests are ignored.
//! - The caller checks [`Member::runs_until`] before every record and processes none from that time
//!   on, even before the `Tick` that emits `Abandon`.
//! - [`Member::deadline`] is when to send `Tick`.
//!
//! Source: spec/rebalancing.md 6.

mod apply;
mod lease;
mod membership;
mod message;
mod offsets;
mod owned;
mod planning;
mod rebalance;
mod reconciled;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

pub use message::{
    Answer, Connection, JoinGroup, JoinRefused, Joined, Membership, Reconcile, Request, RequestId,
    SyncGroup,
};

use lease::Lease;
use membership::{Coordinator, Heartbeats, Leaving};
use offsets::Offsets;
use owned::OwnedPartitions;
use rebalance::Rebalance;
use reconciled::Reconciled;

use super::policy::Offer;
use super::{Generation, GroupPartition, MemberId};
use crate::kafka::types::{ErrorCode, MonotonicTime, Offset};

/// A member's configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The subscribed topics; the same for all members of a group.
    pub topics: Vec<Arc<str>>,
    /// `group.instance.id`, for static membership.
    pub instance_id: Option<Arc<str>>,
    /// The offered protocols in order of preference: at least one, all of one protocol type. Unused
    /// in a KIP-848 group.
    pub offers: Vec<Offer>,
    /// The member's id in a KIP-848 group, which must never be reused; `None` for a classic group.
    pub reconciled_as: Option<MemberId>,
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// How long a rebalance waits for this member's JoinGroup and SyncGroup.
    pub rebalance_timeout: Duration,
    /// Time between heartbeats.
    pub heartbeat_interval: Duration,
    /// The delay from an assignment to the next heartbeat, below `heartbeat_interval`. It should
    /// differ between members, which would otherwise heartbeat in lockstep.
    pub heartbeat_phase: Duration,
    /// The time between heartbeats while other members are revoking partitions, so that a further
    /// rebalance is expected.
    pub followup_poll: Duration,
    /// Time between commits.
    pub commit_interval: Duration,
    /// The delay before a failed request is retried.
    pub retry_backoff: Duration,
    /// Whether the member stops processing, by its own clock, as soon as the coordinator could have
    /// reassigned its partitions.
    pub fencing: Fencing,
}

/// What prevents two members from processing the same partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fencing {
    /// The member stops processing, by its own clock, before its session or rebalance timeout can
    /// have expired at the coordinator.
    Lease,
    /// No fencing, as in Kafka's consumer: a paused member continues until it gets an error.
    None,
}

/// An event for a [`Member`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// All partitions of the subscribed topics, sent after each metadata refresh. The member joins
    /// after the first.
    Partitions(Vec<GroupPartition>),
    /// Completes [`Output::FindCoordinator`]: the connections to the coordinator for rebalances,
    /// commits and heartbeats are open.
    CoordinatorFound,
    /// The coordinator cannot be found or reached, or one of its connections broke.
    CoordinatorLost,
    /// A response arrived.
    Answered(RequestId, Answer),
    /// Completes [`Output::Stop`]: every record taken from the partition is processed.
    Drained(GroupPartition),
    /// Leave the group gracefully.
    Leave,
    /// The time returned by `deadline` has come.
    Tick,
}

/// An action for the caller. Actions are carried out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Close any connections to the coordinator, look it up, and open three new ones: for
    /// rebalances, commits and heartbeats.
    FindCoordinator,
    /// Send this request.
    Send(RequestId, Request),
    /// Process the partition from this offset on; `None`: from the start of its log.
    Start(GroupPartition, Option<Offset>),
    /// Take no more records from the partition; send [`Input::Drained`] once those taken are
    /// processed.
    Stop(GroupPartition),
    /// The partition is revoked and its last offset committed, so another member may take it.
    Released(GroupPartition),
    /// Stop processing all partitions immediately, without draining or committing.
    Abandon,
    /// An assignment has taken effect.
    Applied {
        /// The generation of the assignment.
        generation: Generation,
        /// The number of owned partitions that the assignment listed neither as assigned nor as
        /// revoked. The member revokes them.
        protocol_violations: usize,
    },
    /// The member has left. This is the last output.
    Left,
    /// The member has left after a fatal error. This is the last output.
    Failed(Failure),
}

/// A fatal error of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The coordinator returned a non-retriable error.
    Refused(ErrorCode),
    /// This member, as group leader, found another member with a different subscription.
    Subscriptions {
        /// This member's topics.
        own: Vec<Arc<str>>,
        /// The other member.
        member: MemberId,
        /// The other member's topics.
        theirs: Vec<Arc<str>>,
    },
}

/// The state machine of one group member.
///
/// Invariants: at most one request of each kind is in flight; partitions are owned only under an
/// applied assignment; JoinGroup is not sent while a partition is being drained.
#[derive(Debug)]
pub struct Member {
    settings: Settings,
    coordinator: Coordinator,
    next_request: u64,
    /// The member id. It is kept when the member gives up its partitions after a timeout, because a
    /// new id would leave the old one in the group until its session expired.
    id: Option<MemberId>,
    /// The newest generation received, which requests carry.
    known: Option<Generation>,
    /// The generation of the applied assignment, which subscriptions carry.
    applied: Option<Generation>,
    lease: Lease,
    partitions: OwnedPartitions,
    rebalance: Rebalance,
    /// The state of a member of a KIP-848 group, which uses neither `rebalance` nor `heartbeats`;
    /// `None` in a classic group.
    reconciled: Option<Reconciled>,
    heartbeats: Heartbeats,
    offsets: Offsets,
    leaving: Option<Leaving>,
    /// Whether the member has emitted `Left` or `Failed`.
    is_over: bool,
}

impl Member {
    /// Creates a member that has not joined yet.
    ///
    /// # Panics
    /// If `settings.offers` is empty.
    pub fn new(settings: Settings) -> Member {
        assert!(!settings.offers.is_empty(), "a member offers a protocol");
        Member {
            coordinator: Coordinator::default(),
            next_request: 0,
            id: None,
            known: None,
            applied: None,
            lease: Lease::new(settings.session_timeout, settings.rebalance_timeout),
            partitions: OwnedPartitions::default(),
            rebalance: Rebalance::new(&settings.offers),
            reconciled: settings.reconciled_as.clone().map(Reconciled::new),
            heartbeats: Heartbeats::default(),
            offsets: Offsets::default(),
            leaving: None,
            is_over: false,
            settings,
        }
    }

    /// Returns when the member's lease ends, which is the earliest time at which the coordinator
    /// could reassign its partitions. No record may be processed from then on. Returns `None` if
    /// fencing is off or there is no lease yet.
    pub fn runs_until(&self) -> Option<MonotonicTime> {
        match self.settings.fencing {
            Fencing::Lease => self.lease.until(),
            Fencing::None => None,
        }
    }

    /// Returns the generation of the applied assignment.
    pub fn generation(&self) -> Option<Generation> {
        self.applied
    }

    /// Records that all offsets of `partition` before `next` are processed.
    pub fn processed(&mut self, partition: &GroupPartition, next: Offset) {
        self.partitions.processed(partition, next);
    }

    /// Returns when [`Input::Tick`] is due; `None` once the member has left.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        if self.is_over {
            return None;
        }
        let lapse = self.applied.and_then(|_| self.runs_until());
        let leave = self.leaving.as_ref().map(|leaving| leaving.by);
        let requests = match self.coordinator {
            Coordinator::Known => [
                self.next_join(),
                self.next_heartbeat(),
                self.reconciled
                    .as_ref()
                    .and_then(|reconciled| reconciled.next_heartbeat(&self.partitions)),
                self.offsets.next_commit(&self.partitions),
                self.offsets.next_fetch(&self.partitions),
                self.coordinator_timeout_at(),
            ]
            .into_iter()
            .flatten()
            .min(),
            Coordinator::Discovering => None,
            Coordinator::Unknown { retry_at } => Some(retry_at),
        };
        MonotonicTime::earliest([lapse, leave, requests])
    }

    /// Handles one input at `now` and appends the resulting actions to `out`.
    pub fn step(&mut self, now: MonotonicTime, input: Input, out: &mut Vec<Output>) {
        if self.is_over {
            return;
        }
        // Check the lease (the time for which the member may process its partitions) before the
        // input, because no input can restore the partitions once it has expired.
        self.expire_lease_if_due(now, out);
        match input {
            Input::Partitions(partitions) => match &mut self.reconciled {
                Some(reconciled) => reconciled.take_partitions(partitions),
                None => self.rebalance.take_partitions(now, partitions),
            },
            Input::CoordinatorFound => self.coordinator = Coordinator::Known,
            Input::CoordinatorLost => self.lose_coordinator(now),
            Input::Answered(request, answer) => self.on_response(now, request, answer, out),
            Input::Drained(partition) => self.partitions.drained(&partition, out),
            Input::Leave => self.leave(now, None),
            Input::Tick => {}
        }
        self.advance(now, out);
    }

    /// Starts everything that is due. All timer-driven actions begin here.
    fn advance(&mut self, now: MonotonicTime, out: &mut Vec<Output>) {
        self.continue_leaving(now, out);
        if self.is_over {
            return;
        }
        self.check_coordinator_timeout(now);
        self.find_coordinator_if_due(now, out);
        if self.coordinator != Coordinator::Known {
            return;
        }
        self.fetch_if_due(now, out);
        self.join_if_due(now, out);
        self.commit_if_due(now, out);
        self.heartbeat_if_due(now, out);
        reconciled::heartbeat_if_due(self, now, out);
    }

    fn on_response(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        answer: Answer,
        out: &mut Vec<Output>,
    ) {
        match answer {
            Answer::JoinGroup(answer) => self.on_join_response(now, request, answer, out),
            Answer::SyncGroup(answer) => self.on_sync_response(now, request, answer, out),
            Answer::Heartbeat { error, joined } => {
                self.on_heartbeat_response(now, request, error, joined, out);
            }
            Answer::Reconcile(answer) => reconciled::on_response(self, now, request, answer, out),
            Answer::LeaveGroup(_) => self.on_leave_response(request, out),
            Answer::OffsetCommit(answers) => self.on_commit_response(now, request, answers, out),
            Answer::OffsetFetch(answer) => self.on_fetch_response(now, request, answer, out),
        }
    }

    fn send(&mut self, request: Request, out: &mut Vec<Output>) -> RequestId {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        out.push(Output::Send(id, request));
        id
    }

    /// Returns the identity for requests; `None` before the first generation.
    fn membership(&self) -> Option<Membership> {
        Some(Membership {
            member: self.id.clone()?,
            instance_id: self.settings.instance_id.clone(),
            generation: self.known?,
        })
    }
}
