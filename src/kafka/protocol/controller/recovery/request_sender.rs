//! Schedules GetReplicaLogInfo requests. Each broker has a queue and at most one request in flight;
//! waiting partitions are batched into the next. The caller sends the requests, so nothing here
//! blocks.

use std::collections::{BTreeMap, BTreeSet};

use crate::kafka::protocol::controller::QueryId;
use crate::kafka::types::{BrokerId, MonotonicTime, TopicPartition};

/// The partition limit of one request (spec/kip966.md 2.12).
pub(super) const PARTITIONS_MAX: usize = 1000;

/// A GetReplicaLogInfo request to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) query: QueryId,
    pub(super) broker: BrokerId,
    /// The partitions to query; never empty.
    pub(super) partitions: Vec<TopicPartition>,
}

/// The queued and in-flight GetReplicaLogInfo requests of all brokers.
///
/// Invariant: a partition is never both queued and in flight for the same broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RequestSender {
    next_query: u64,
    queues: BTreeMap<BrokerId, Queue>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Queue {
    waiting: BTreeSet<TopicPartition>,
    in_flight: Option<(QueryId, BTreeSet<TopicPartition>)>,
    /// The end of the retry delay.
    not_before: Option<MonotonicTime>,
}

impl RequestSender {
    /// Creates a sender whose query ids start at `first_query`.
    pub(super) fn new(first_query: u64) -> RequestSender {
        RequestSender { next_query: first_query, queues: BTreeMap::new() }
    }

    /// Queues a query of `partition` at `broker`, unless one is already queued or in flight. If the
    /// response to that one turns out to be stale, its handler queues another.
    pub(super) fn ask(&mut self, broker: BrokerId, partition: TopicPartition) {
        let queue = self.queues.entry(broker).or_default();
        let asked = queue.in_flight.as_ref().is_some_and(|(_, asked)| asked.contains(&partition));
        if !asked {
            queue.waiting.insert(partition);
        }
    }

    /// Drops the queued queries of `partition`.
    pub(super) fn forget(&mut self, partition: TopicPartition) {
        for queue in self.queues.values_mut() {
            queue.waiting.remove(&partition);
        }
    }

    /// Drops an unregistered broker's queue. Late responses are ignored.
    pub(super) fn forget_broker(&mut self, broker: BrokerId) {
        self.queues.remove(&broker);
    }

    /// Completes request `query` and returns its partitions; `None` if it is not the one in flight.
    pub(super) fn complete_query(
        &mut self,
        broker: BrokerId,
        query: QueryId,
    ) -> Option<BTreeSet<TopicPartition>> {
        let queue = self.queues.get_mut(&broker)?;
        let (_, asked) = queue.in_flight.take_if(|(in_flight, _)| *in_flight == query)?;
        Some(asked)
    }

    /// Holds back GetReplicaLogInfo requests to `broker` until `until`.
    pub(super) fn hold(&mut self, broker: BrokerId, until: MonotonicTime) {
        self.queues.entry(broker).or_default().not_before = Some(until);
    }

    /// Ends the retry delay of `broker`, so that its queued requests may be sent at once.
    pub(super) fn release(&mut self, broker: BrokerId) {
        if let Some(queue) = self.queues.get_mut(&broker) {
            queue.not_before = None;
        }
    }

    /// Takes the requests that may be sent now.
    pub(super) fn take_questions(&mut self, now: MonotonicTime) -> Vec<Question> {
        let mut questions = Vec::new();
        for (&broker, queue) in &mut self.queues {
            if !queue.is_ready(now) {
                continue;
            }
            let asked: BTreeSet<TopicPartition> =
                queue.waiting.iter().copied().take(PARTITIONS_MAX).collect();
            queue.waiting.retain(|partition| !asked.contains(partition));
            queue.not_before = None;
            let query = QueryId(self.next_query);
            self.next_query += 1;
            let partitions = asked.iter().copied().collect();
            queue.in_flight = Some((query, asked));
            questions.push(Question { query, broker, partitions });
        }
        questions
    }

    /// Returns when the earliest retry delay ends, among the brokers that have queries waiting.
    pub(super) fn deadline(&self) -> Option<MonotonicTime> {
        let held = self.queues.values().filter(|queue| queue.wants_to_ask());
        held.filter_map(|queue| queue.not_before).min()
    }
}

impl Queue {
    fn wants_to_ask(&self) -> bool {
        self.in_flight.is_none() && !self.waiting.is_empty()
    }

    fn is_ready(&self, now: MonotonicTime) -> bool {
        self.wants_to_ask() && self.not_before.is_none_or(|not_before| not_before <= now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::kafka::types::{PartitionId, TopicId};

    const NOW: MonotonicTime = MonotonicTime(1);

    fn id(partition: i32) -> TopicPartition {
        TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(partition) }
    }

    #[test]
    fn what_waits_for_a_broker_goes_in_one_question_and_only_one_is_in_flight() {
        let mut sender = RequestSender::new(7);
        for partition in [2, 1, 2] {
            sender.ask(BrokerId(1), id(partition));
        }
        sender.ask(BrokerId(2), id(1));
        let questions = sender.take_questions(NOW);
        let asked: Vec<_> = questions.iter().map(|q| (q.query.0, q.broker.0)).collect();
        assert_eq!(asked, [(7, 1), (8, 2)]);
        assert_eq!(questions[0].partitions, [id(1), id(2)]);
        sender.ask(BrokerId(1), id(1));
        sender.ask(BrokerId(1), id(3));
        assert_eq!(sender.take_questions(NOW), []);
        assert_eq!(sender.complete_query(BrokerId(1), QueryId(8)), None);
        assert_eq!(sender.complete_query(BrokerId(1), QueryId(7)), Some([id(1), id(2)].into()));
        assert_eq!(sender.complete_query(BrokerId(1), QueryId(7)), None);
        assert_eq!(sender.take_questions(NOW)[0].partitions, [id(3)]);
    }

    #[test]
    fn a_question_holds_a_thousand_partitions_at_most() {
        let mut sender = RequestSender::new(0);
        (0..1500).for_each(|partition| sender.ask(BrokerId(1), id(partition)));
        let first = sender.take_questions(NOW).remove(0);
        assert_eq!(first.partitions.len(), PARTITIONS_MAX);
        sender.complete_query(BrokerId(1), first.query);
        assert_eq!(sender.take_questions(NOW)[0].partitions.len(), 500);
    }

    #[test]
    fn a_held_broker_is_asked_later_or_when_it_shows_itself() {
        let mut sender = RequestSender::new(0);
        let later = NOW.plus(Duration::from_secs(1));
        sender.ask(BrokerId(1), id(1));
        sender.hold(BrokerId(1), later);
        assert_eq!((sender.take_questions(NOW), sender.deadline()), (vec![], Some(later)));
        assert_eq!(sender.take_questions(later).len(), 1);
        assert_eq!(sender.deadline(), None);
        sender.ask(BrokerId(2), id(1));
        sender.hold(BrokerId(2), later);
        sender.release(BrokerId(2));
        assert_eq!(sender.take_questions(NOW).len(), 1);
    }

    #[test]
    fn the_first_held_broker_that_there_is_something_to_ask_of_sets_the_deadline() {
        let mut sender = RequestSender::new(0);
        let at = |seconds| NOW.plus(Duration::from_secs(seconds));
        (1..=3).for_each(|broker| sender.hold(BrokerId(broker), at(broker as u64)));
        assert_eq!(sender.deadline(), None);
        sender.ask(BrokerId(3), id(1));
        sender.ask(BrokerId(2), id(1));
        assert_eq!(sender.deadline(), Some(at(2)));
    }

    #[test]
    fn what_nobody_wants_to_know_is_not_asked() {
        let mut sender = RequestSender::new(0);
        sender.ask(BrokerId(1), id(1));
        sender.ask(BrokerId(2), id(1));
        sender.forget(id(1));
        sender.ask(BrokerId(2), id(2));
        sender.forget_broker(BrokerId(2));
        assert_eq!(sender.take_questions(NOW), []);
    }
}
