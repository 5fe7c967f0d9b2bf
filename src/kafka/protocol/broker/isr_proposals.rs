//! The broker's AlterPartition queue. One request is in flight at a time, and later proposals are
//! batched into the next. Both behaviours can be disabled to measure their cost.
//!
//! Each response is passed to its partition together with the proposal, so that the partition can
//! ignore a response to a proposal that is no longer pending (KAFKA-12686).
//!
//! A request sent on a connection that has since closed may still reach the controller, even after
//! its retry was rejected with INELIGIBLE_REPLICA. That error then does not prove that nothing was
//! applied. The broker therefore withdraws the proposal, which makes the controller bump the
//! partition epoch. A faulty leader's rejected offer to hand over leadership is also withdrawn,
//! because the leader waits for that epoch to change.
//!
//! Source: spec/kip966.md 1.6.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::kafka::protocol::controller::{AlterPartition, Notice};
use crate::kafka::protocol::partition::{IsrCommitted, IsrProposal};
use crate::kafka::types::{
    AlterPartitionPolicy, BrokerEpoch, BrokerId, ErrorCode, MonotonicTime, TopicPartition,
};

/// The delay before a request is retried after a top-level error.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// The delay before a request is retried after NOT_CONTROLLER.
const CONTROLLER_POLL: Duration = Duration::from_millis(100);

/// One partition of an AlterPartition response.
pub type PartitionAnswer = (TopicPartition, Result<IsrCommitted, ErrorCode>);

/// An event for [`IsrProposals`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrProposalsInput {
    /// A partition's leader proposes an ISR change.
    Propose(TopicPartition, IsrProposal),
    /// The response to [`IsrProposalsOutput::Send`]: per partition, or a top-level error.
    Answered(Result<Vec<PartitionAnswer>, ErrorCode>),
    /// The connection to the controller is open.
    Connected,
    /// The connection closed; requests in flight will get no response.
    Disconnected,
    /// The broker has registered and received this new broker epoch.
    Epoch(BrokerEpoch),
    /// The time returned by `deadline` has come.
    Tick,
}

/// An action for the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrProposalsOutput {
    /// Send AlterPartition.
    Send(AlterPartition),
    /// Notify the partition that the controller committed this proposal.
    Committed {
        /// The partition.
        id: TopicPartition,
        /// The proposal that was committed.
        proposal: IsrProposal,
        /// The resulting partition state.
        committed: IsrCommitted,
    },
    /// Notify the partition that this proposal was rejected.
    Refused {
        /// The partition.
        id: TopicPartition,
        /// The proposal that was rejected.
        proposal: IsrProposal,
        /// The reason. `OperationNotAttempted` means that another proposal for the partition is
        /// still pending.
        error: ErrorCode,
    },
    /// This controller is not the active one; look the active one up again.
    ForgetController,
}

/// The AlterPartition queue of one broker.
///
/// Invariant: at most one proposal per partition is queued or in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IsrProposals {
    broker: BrokerId,
    epoch: Option<BrokerEpoch>,
    connected: bool,
    /// The proposals without a response, whether in flight or not.
    queue: BTreeMap<TopicPartition, IsrProposal>,
    policy: AlterPartitionPolicy,
    /// The sorted partitions of each in-flight request, in the order of their responses.
    in_flight: VecDeque<Vec<TopicPartition>>,
    not_before: MonotonicTime,
    /// Queued proposals that were in flight on a closed connection and may still arrive.
    in_doubt: BTreeMap<TopicPartition, Doubt>,
    /// Notices, which are proposals that carry a message for the controller (such as an offer to
    /// hand over leadership) instead of an ISR. Each is held back until its partition's queued
    /// proposal completes.
    notices: BTreeMap<TopicPartition, IsrProposal>,
}

/// What to send for a proposal that was in flight on a closed connection, and so may still reach
/// the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Doubt {
    Retry,
    Withdraw,
}

impl IsrProposals {
    /// Creates an empty queue that, like Kafka, batches proposals and keeps one request in flight.
    /// Nothing is sent until the broker epoch is known and the connection is open.
    pub fn new(broker: BrokerId) -> IsrProposals {
        IsrProposals {
            broker,
            epoch: None,
            connected: false,
            queue: BTreeMap::new(),
            policy: AlterPartitionPolicy::default(),
            in_flight: VecDeque::new(),
            not_before: MonotonicTime::ZERO,
            in_doubt: BTreeMap::new(),
            notices: BTreeMap::new(),
        }
    }

    /// Returns this queue with `policy`, which says whether proposals are batched and whether only
    /// one request may be in flight.
    pub fn under(self, policy: AlterPartitionPolicy) -> IsrProposals {
        IsrProposals { policy, ..self }
    }

    /// Returns the number of proposals that have no response yet.
    #[cfg(any(test, feature = "internals"))]
    pub fn unanswered(&self) -> usize {
        self.queue.len()
    }

    /// Returns when [`IsrProposalsInput::Tick`] is due, or `None` if nothing waits for time to
    /// pass.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        self.may_send().then_some(self.not_before)
    }

    /// Handles one input at `now` and appends the resulting actions to `out`.
    pub fn step(
        &mut self,
        now: MonotonicTime,
        input: IsrProposalsInput,
        out: &mut Vec<IsrProposalsOutput>,
    ) {
        match input {
            IsrProposalsInput::Propose(id, proposal) => self.propose(id, proposal, out),
            IsrProposalsInput::Answered(answer) => self.answered(now, answer, out),
            IsrProposalsInput::Connected => self.connected = true,
            IsrProposalsInput::Disconnected => {
                self.connected = false;
                for id in self.in_flight.drain(..).flatten() {
                    self.in_doubt.entry(id).or_insert(Doubt::Retry);
                }
            }
            IsrProposalsInput::Epoch(epoch) => self.epoch = Some(epoch),
            IsrProposalsInput::Tick => {}
        }
        self.send_if_due(now, out);
    }

    fn propose(
        &mut self,
        id: TopicPartition,
        proposal: IsrProposal,
        out: &mut Vec<IsrProposalsOutput>,
    ) {
        match self.queue.entry(id) {
            Entry::Vacant(free) => {
                free.insert(proposal);
            }
            Entry::Occupied(_) if Notice::of(&proposal).is_some() => {
                self.notices.insert(id, proposal);
            }
            Entry::Occupied(_) => {
                let error = ErrorCode::OperationNotAttempted;
                out.push(IsrProposalsOutput::Refused { id, proposal, error });
            }
        }
    }

    fn answered(
        &mut self,
        now: MonotonicTime,
        answer: Result<Vec<PartitionAnswer>, ErrorCode>,
        out: &mut Vec<IsrProposalsOutput>,
    ) {
        let Some(sent) = self.in_flight.pop_front() else { return };
        match answer {
            Err(ErrorCode::NotController) => self.forget_controller(now, out),
            Err(_) => self.not_before = now.plus(RETRY_BACKOFF),
            Ok(answers) if answers.iter().any(is_not_controller) => {
                self.forget_controller(now, out);
            }
            Ok(answers) => self.deliver_results(&sent, answers, out),
        }
    }

    /// Handles NOT_CONTROLLER by keeping all proposals of the request queued for a retry. Those
    /// that did succeed then get INVALID_UPDATE_VERSION, and their partitions learn the result from
    /// the metadata.
    fn forget_controller(&mut self, now: MonotonicTime, out: &mut Vec<IsrProposalsOutput>) {
        self.not_before = now.plus(CONTROLLER_POLL);
        out.push(IsrProposalsOutput::ForgetController);
    }

    /// Passes each partition's result in an AlterPartition response to that partition's state
    /// machine. Results of fault reports and other special requests, and of proposals that must now
    /// be withdrawn, are not passed on.
    ///
    /// A partition missing from the response stays queued, and one that was not requested is
    /// ignored.
    fn deliver_results(
        &mut self,
        sent: &[TopicPartition],
        answers: Vec<PartitionAnswer>,
        out: &mut Vec<IsrProposalsOutput>,
    ) {
        for (id, result) in answers {
            if sent.binary_search(&id).is_err() {
                continue;
            }
            let doubt = self.in_doubt.remove(&id);
            let withdraws = if self.queue.get(&id).and_then(Notice::of) == Some(Notice::Handover) {
                doubt != Some(Doubt::Withdraw) && result != Err(ErrorCode::InvalidUpdateVersion)
            } else {
                doubt.is_some() && result == Err(ErrorCode::IneligibleReplica)
            };
            if withdraws {
                self.in_doubt.insert(id, Doubt::Withdraw);
                continue;
            }
            let Some(proposal) = self.queue.remove(&id) else { continue };
            self.queue.extend(self.notices.remove_entry(&id));
            if Notice::of(&proposal).is_some() {
                continue;
            }
            out.push(match result {
                Ok(committed) => IsrProposalsOutput::Committed { id, proposal, committed },
                Err(error) => IsrProposalsOutput::Refused { id, proposal, error },
            });
        }
    }

    fn may_send(&self) -> bool {
        let has_turn = self.in_flight.is_empty() || !self.policy.single_flight;
        has_turn && self.connected && self.epoch.is_some() && self.unsent().next().is_some()
    }

    fn unsent(&self) -> impl Iterator<Item = (&TopicPartition, &IsrProposal)> {
        let is_sent = |id| self.in_flight.iter().any(|sent| sent.binary_search(id).is_ok());
        self.queue.iter().filter(move |&(id, _)| !is_sent(id))
    }

    fn outgoing(&self, id: TopicPartition, proposal: &IsrProposal) -> IsrProposal {
        match self.in_doubt.get(&id) {
            Some(Doubt::Withdraw) => {
                Notice::Withdrawal.at(proposal.leader_epoch, proposal.partition_epoch)
            }
            Some(Doubt::Retry) | None => proposal.clone(),
        }
    }

    fn send_if_due(&mut self, now: MonotonicTime, out: &mut Vec<IsrProposalsOutput>) {
        while let Some(epoch) = self.epoch.filter(|_| now >= self.not_before && self.may_send()) {
            let limit = if self.policy.batched { usize::MAX } else { 1 };
            let next = self.unsent().take(limit);
            let proposals: Vec<_> =
                next.map(|(&id, proposal)| (id, self.outgoing(id, proposal))).collect();
            self.in_flight.push_back(proposals.iter().map(|&(id, _)| id).collect());
            let broker = self.broker;
            out.push(IsrProposalsOutput::Send(AlterPartition { broker, epoch, proposals }));
        }
    }
}

fn is_not_controller((_, result): &PartitionAnswer) -> bool {
    *result == Err(ErrorCode::NotController)
}
