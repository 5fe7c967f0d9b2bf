//! Decides when a leader that cannot append to or read its log hands the partition over to another
//! replica.
//!
//! ISR membership shows neither that a replica is alive nor that it has the `acks=1` records. The
//! leader therefore offers the partition only to a follower that has fetched since the fault and
//! has acknowledged the whole log as it was at the fault. Without such a follower, the leader keeps
//! leading. The exception is a leader that could not create its log, which offers the partition to
//! all in-sync followers.
//!
//! Records that arrive during a handover are acknowledged only once they are committed. An offer is
//! valid for one partition epoch, during which nothing is committed without the successor.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backoff::Backoff;
use crate::kafka::protocol::controller::Notice;
use crate::kafka::protocol::metadata::{ClusterMetadata, PartitionRegistration};
use crate::kafka::protocol::partition::IsrProposal;
use crate::kafka::types::{
    Acks, BrokerEpoch, BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionEpoch, TopicPartition,
};

/// What a leader is unable to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unable {
    /// The leader cannot append. The search for a successor lasts until it accepts a record again.
    Append,
    /// The leader cannot read its log but still accepts records. It therefore gives up looking for
    /// a successor after one fetch interval (`Handovers::turn`) for each ISR member.
    Read,
}

/// A follower's state, as reported by its fetch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerReport {
    pub(crate) follower: BrokerId,
    pub(crate) epoch: Option<BrokerEpoch>,
    pub(crate) acknowledged: Option<Offset>,
    /// The time at which the follower's request arrived. This may be earlier than the read, because
    /// a fetch session can repeat a read without a new request.
    pub(crate) received: MonotonicTime,
}

/// The attempts of the partition leaders on one shard (a broker's event-loop thread) to pass
/// leadership to a follower after a storage fault.
#[derive(Debug)]
pub(crate) struct Handovers {
    broker: BrokerId,
    /// The time within which a healthy follower is expected to fetch. The in-sync followers become
    /// eligible as the leader's successor one after another, at this interval.
    turn: Duration,
    searches: BTreeMap<TopicPartition, Search>,
    offers: BTreeMap<TopicPartition, PartitionEpoch>,
    backoffs: BTreeMap<TopicPartition, Backoff>,
}

#[derive(Debug)]
struct Search {
    unable: Unable,
    leader_epoch: LeaderEpoch,
    began: MonotonicTime,
    /// The successor must hold the records below this offset.
    end: Offset,
    expires: Option<MonotonicTime>,
}

impl Handovers {
    pub(crate) fn new(broker: BrokerId, turn: Duration) -> Handovers {
        let (searches, offers, backoffs) = Default::default();
        Handovers { broker, turn, searches, offers, backoffs }
    }

    /// Forgets a deleted replica's search for a successor, its offer of leadership, and its backoff
    /// between searches.
    pub(crate) fn forget(&mut self, id: TopicPartition) {
        self.searches.remove(&id);
        self.offers.remove(&id);
        self.backoffs.remove(&id);
    }

    /// Ends each search for a successor whose partition has a new leader epoch, and each offer of
    /// leadership whose partition has a new partition epoch.
    pub(crate) fn follow(&mut self, metadata: &ClusterMetadata) {
        self.searches.retain(|&id, search| {
            metadata.partition(id).is_some_and(|now| now.leader_epoch == search.leader_epoch)
        });
        self.offers.retain(|&id, offered| {
            metadata.partition(id).is_some_and(|now| now.partition_epoch == *offered)
        });
    }

    #[inline]
    pub(crate) fn is_searching(&self, now: MonotonicTime, id: TopicPartition) -> bool {
        self.searches.get(&id).is_some_and(|search| search.expires.is_none_or(|at| now < at))
    }

    /// Starts a search for a successor after a fault of the leader, whose log ends at `end`.
    /// Returns whether a new search began.
    pub(crate) fn begin(
        &mut self,
        now: MonotonicTime,
        (id, partition): (TopicPartition, &PartitionRegistration),
        unable: Unable,
        end: Offset,
    ) -> bool {
        let (candidates, expires) = match unable {
            Unable::Append => (&partition.replicas, None),
            Unable::Read => (&partition.isr, Some(self.after_turns(now, partition.isr.len()))),
        };
        let begins = candidates.len() > 1 && self.may_begin(now, id, partition);
        if begins {
            let leader_epoch = partition.leader_epoch;
            self.searches.insert(id, Search { unable, leader_epoch, began: now, end, expires });
        }
        begins
    }

    /// Handles a follower's fetch. Returns the offer to send to the controller if that follower
    /// qualifies as successor.
    ///
    /// Followers become eligible in rotation, so that leadership reaches a healthy replica even if
    /// several are faulty.
    pub(crate) fn fetched(
        &mut self,
        (id, partition): (TopicPartition, &PartitionRegistration),
        report: FollowerReport,
    ) -> Option<IsrProposal> {
        let search = self.searches.get(&id)?;
        let place = self.rotation(partition).position(|member| member == report.follower)?;
        if report.received <= self.after_turns(search.began, place)
            || report.acknowledged < Some(search.end)
        {
            return None;
        }
        Some(self.offer(id, partition, vec![(report.follower, report.epoch)]))
    }

    /// Returns the request with which a leader that cannot create its log asks the controller to
    /// move leadership to another replica.
    ///
    /// No follower can fetch from such a leader, so the request names all in-sync followers as
    /// possible successors. The leader has no record to lose, and it leads again if its successor
    /// turns out to be dead.
    pub(crate) fn offer_empty(
        &mut self,
        now: MonotonicTime,
        (id, partition): (TopicPartition, &PartitionRegistration),
    ) -> Option<IsrProposal> {
        if partition.isr.len() < 2 || !self.may_begin(now, id, partition) {
            return None;
        }
        let successors = self.rotation(partition).map(|member| (member, None)).collect();
        Some(self.offer(id, partition, successors))
    }

    /// Notes that the leader accepts a batch, and returns the `acks` level to apply to it. While
    /// leadership is being passed to a follower, `acks=1` is raised to `acks=all`.
    #[inline]
    pub(crate) fn admit(&mut self, now: MonotonicTime, id: TopicPartition, acks: Acks) -> Acks {
        if self.searches.is_empty() && self.offers.is_empty() {
            return acks;
        }
        if let Some(search) = self.searches.get(&id)
            && (search.unable == Unable::Append || !self.is_searching(now, id))
        {
            self.searches.remove(&id);
        }
        if acks == Acks::Leader && self.is_under_way(now, id) { Acks::All } else { acks }
    }

    fn is_under_way(&self, now: MonotonicTime, id: TopicPartition) -> bool {
        self.is_searching(now, id) || self.offers.contains_key(&id)
    }

    fn may_begin(
        &mut self,
        now: MonotonicTime,
        id: TopicPartition,
        partition: &PartitionRegistration,
    ) -> bool {
        partition.leader == Some(self.broker)
            && !self.is_under_way(now, id)
            && self.backoffs.entry(id).or_insert(Backoff::NONE).admits(now)
    }

    fn offer(
        &mut self,
        id: TopicPartition,
        partition: &PartitionRegistration,
        successors: Vec<(BrokerId, Option<BrokerEpoch>)>,
    ) -> IsrProposal {
        self.searches.remove(&id);
        self.offers.insert(id, partition.partition_epoch);
        Notice::handover(partition.partition_epoch, successors)
    }

    /// Returns the in-sync followers in assignment order, starting after this broker and wrapping
    /// around.
    fn rotation(&self, partition: &PartitionRegistration) -> impl Iterator<Item = BrokerId> {
        let around = partition.replicas.rsplit(|&replica| replica == self.broker);
        around.flatten().copied().filter(|replica| partition.isr.contains(replica))
    }

    fn after_turns(&self, start: MonotonicTime, turns: usize) -> MonotonicTime {
        start.plus(self.turn.saturating_mul(u32::try_from(turns).unwrap_or(u32::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{PartitionId, TopicId};

    const ID: TopicPartition =
        TopicPartition { topic: TopicId([7; 16]), partition: PartitionId(0) };

    /// Makes leader 2 start looking for a successor after a storage fault at 100 ns, when its log
    /// ends at offset 50. Its followers become eligible as successor 10 ns apart.
    fn searching(unable: Unable) -> (Handovers, PartitionRegistration) {
        let partition = PartitionRegistration {
            leader: Some(BrokerId(2)),
            isr: [1, 2, 4].map(BrokerId).into(),
            ..PartitionRegistration::created(&[1, 2, 3, 4].map(BrokerId))
        };
        let mut handovers = Handovers::new(BrokerId(2), Duration::from_nanos(10));
        assert!(handovers.begin(MonotonicTime(100), (ID, &partition), unable, Offset(50)));
        (handovers, partition)
    }

    fn report(follower: i32, acknowledged: i64, received: u64) -> FollowerReport {
        FollowerReport {
            follower: BrokerId(follower),
            epoch: None,
            acknowledged: Some(Offset(acknowledged)),
            received: MonotonicTime(received),
        }
    }

    #[test]
    fn a_successor_is_in_sync_and_acknowledges_the_whole_log_after_the_fault_in_its_turn() {
        for (report, succeeds) in [
            (report(4, 50, 101), true),
            (report(4, 49, 101), false),
            (report(4, 50, 100), false),
            (report(3, 50, 999), false),
            (report(1, 50, 110), false),
            (report(1, 50, 111), true),
        ] {
            let (mut handovers, partition) = searching(Unable::Append);
            let named = handovers.fetched((ID, &partition), report).map(|offer| offer.isr);
            assert_eq!(named, succeeds.then(|| vec![(report.follower, None)]), "{report:?}");
        }
    }

    #[test]
    fn a_record_either_ends_the_search_or_waits_for_its_commit() {
        for (unable, now, acks) in [
            (Unable::Append, 101, Acks::Leader),
            (Unable::Read, 129, Acks::All),
            (Unable::Read, 130, Acks::Leader),
        ] {
            let (mut handovers, partition) = searching(unable);
            assert_eq!(handovers.admit(MonotonicTime(now), ID, Acks::Leader), acks);
            let offer = handovers.fetched((ID, &partition), report(4, 50, 101));
            assert_eq!(offer.is_some(), acks == Acks::All);
            assert_eq!(handovers.admit(MonotonicTime(999), ID, Acks::Leader), acks);
            handovers.follow(&ClusterMetadata::default());
            assert_eq!(handovers.admit(MonotonicTime(999), ID, Acks::Leader), Acks::Leader);
        }
    }
}
