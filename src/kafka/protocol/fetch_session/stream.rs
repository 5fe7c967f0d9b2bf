//! A follower's side of a fetch stream: a session whose responses do not wait for requests.
//!
//! After sending records, the leader continues reading from their end, as the follower's next fetch
//! would ask it to. The follower tracks that position here. Each response thus reaches the
//! partition's state machine as the response to one fetch, and a fetch is sent only if the leader
//! has not anticipated it.

use crate::kafka::protocol::partition::FollowerFetch;
use crate::kafka::types::{IdMap, TopicPartition};

/// The stream from one leader on one connection.
#[derive(Debug)]
pub(crate) struct FetchStream {
    partitions: IdMap<TopicPartition, Streamed>,
    /// Partitions for the next request to remove.
    forgotten: Vec<TopicPartition>,
    requests_sent: u64,
    window_bytes: u64,
    received_bytes: u64,
    /// The flow-control limit: the leader may begin a response only while all earlier ones total
    /// fewer bytes than this.
    credit: u64,
}

#[derive(Debug)]
struct Streamed {
    /// The fetch that the leader's next response for this partition will answer. It also holds the
    /// durable offset and log start offset that the follower last reported.
    fetch: FollowerFetch,
    /// The number of the request that listed the partition, counting from 1.
    listed_by: u64,
}

/// What the next request must tell the leader about a partition's fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Update {
    /// List the partition with its fetch position, because the leader is reading it at another
    /// position or not at all.
    List,
    /// Only report a new durable offset or log start offset; the position is unchanged.
    Acknowledge,
    Nothing,
}

impl FetchStream {
    /// Creates a stream whose opening request has been sent, and which lets the leader send
    /// `window_bytes` bytes of responses ahead of the follower.
    pub(crate) fn new(window_bytes: u64) -> FetchStream {
        FetchStream {
            partitions: IdMap::default(),
            forgotten: Vec::new(),
            requests_sent: 1,
            window_bytes,
            received_bytes: 0,
            credit: window_bytes,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Records the next fetch of a partition's state machine. Returns what the next request must
    /// tell the leader about it.
    pub(crate) fn fetch(&mut self, id: TopicPartition, fetch: FollowerFetch) -> Update {
        if self.partitions.get(&id).is_some_and(|streamed| streamed.fetch.has_position_of(&fetch)) {
            return self.acknowledge(id, fetch);
        }
        self.partitions.insert(id, Streamed { fetch, listed_by: self.requests_sent + 1 });
        Update::List
    }

    /// Records the durable offset and log start offset in `fetch`, like [`FetchStream::fetch`].
    /// Does nothing if the stream is no longer at the position of `fetch`.
    pub(crate) fn acknowledge(&mut self, id: TopicPartition, fetch: FollowerFetch) -> Update {
        let reported = |fetch: &FollowerFetch| (fetch.durable_offset, fetch.log_start_offset);
        match self.partitions.get_mut(&id).map(|streamed| &mut streamed.fetch) {
            Some(known) if known.has_position_of(&fetch) && reported(known) != reported(&fetch) => {
                *known = fetch;
                Update::Acknowledge
            }
            _ => Update::Nothing,
        }
    }

    /// Returns whether a request is needed even without updates: to remove partitions, or to let
    /// the leader send more bytes once a quarter of the flow-control window is used. `has_room` is
    /// false while the follower's disk is behind, and no more bytes are granted then.
    pub(crate) fn needs_request(&self, has_room: bool) -> bool {
        let used = self.received_bytes + self.window_bytes - self.credit;
        !self.forgotten.is_empty() || has_room && used > self.window_bytes / 4
    }

    /// Notes that a request is being sent. Returns the flow-control credit that it grants, which is
    /// the total bytes of responses that the leader may have sent, and the partitions that it
    /// removes.
    pub(crate) fn next_request(&mut self, has_room: bool) -> (u64, Vec<TopicPartition>) {
        self.requests_sent += 1;
        if has_room {
            self.credit = self.received_bytes + self.window_bytes;
        }
        (self.credit, std::mem::take(&mut self.forgotten))
    }

    pub(crate) fn count_response(&mut self, frame_bytes: usize) {
        self.received_bytes += frame_bytes as u64;
    }

    /// Returns the fetch that a partition in a response answers, or `None` if that fetch has been
    /// replaced or forgotten. `applied` is the number of requests that the leader had applied when
    /// it responded.
    pub(crate) fn fetch_of(&self, id: TopicPartition, applied: u64) -> Option<FollowerFetch> {
        self.partitions
            .get(&id)
            .filter(|streamed| streamed.listed_by <= applied)
            .map(|streamed| streamed.fetch)
    }

    /// Advances a partition after a response. The leader will next read at `continued`, and the
    /// follower's state machine wants `wanted`.
    ///
    /// If the positions differ, the partition is removed from the stream, because its further
    /// records would be discarded.
    pub(crate) fn advance(
        &mut self,
        id: TopicPartition,
        continued: Option<FollowerFetch>,
        wanted: Option<FollowerFetch>,
    ) {
        match (self.partitions.get_mut(&id), continued.zip(wanted)) {
            (Some(known), Some((continued, wanted))) if continued.has_position_of(&wanted) => {
                known.fetch = continued;
            }
            _ => {
                self.partitions.remove(&id);
                self.forgotten.push(id);
            }
        }
    }

    /// Ends the stream when its connection closes. Returns the fetches that will get no response.
    pub(crate) fn end(self) -> Vec<(TopicPartition, FollowerFetch)> {
        let mut fetches: Vec<_> =
            self.partitions.iter().map(|(id, streamed)| (*id, streamed.fetch)).collect();
        fetches.sort_unstable_by_key(|&(id, _)| id);
        fetches
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::{BrokerId, LeaderEpoch, MonotonicTime, Offset, PartitionId, TopicId};

    const ID: TopicPartition =
        TopicPartition { topic: TopicId([1; 16]), partition: PartitionId(0) };

    fn at(offset: i64, durable: i64) -> FollowerFetch {
        FollowerFetch {
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(3),
            offset: Offset(offset),
            durable_offset: Some(Offset(durable)),
            last_fetched_epoch: Some(LeaderEpoch(3)),
            log_start_offset: Offset::ZERO,
            not_before: MonotonicTime::ZERO,
        }
    }

    /// Returns a stream whose second request has listed the partition at offset 5.
    fn listed() -> FetchStream {
        let mut stream = FetchStream::new(1000);
        assert_eq!(stream.fetch(ID, at(5, 5)), Update::List);
        stream.next_request(true);
        stream
    }

    #[test]
    fn an_anticipated_fetch_reports_only_what_has_become_durable() {
        let mut stream = listed();
        stream.advance(ID, Some(at(7, 5)), Some(at(7, 5)));
        assert_eq!(stream.fetch(ID, at(7, 5)), Update::Nothing);
        stream.advance(ID, Some(at(9, 5)), Some(at(9, 7)));
        assert_eq!(stream.fetch(ID, at(9, 7)), Update::Acknowledge);
        assert_eq!(stream.acknowledge(ID, at(9, 9)), Update::Acknowledge);
        assert!(!stream.needs_request(true));
        assert_eq!(stream.end(), [(ID, at(9, 9))]);
    }

    #[test]
    fn a_response_sent_before_a_new_epoch_was_listed_belongs_to_no_fetch() {
        let mut stream = listed();
        let newer = FollowerFetch { leader_epoch: LeaderEpoch(4), ..at(5, 5) };
        assert_eq!(stream.fetch(ID, newer), Update::List);
        assert_eq!([2, 3].map(|applied| stream.fetch_of(ID, applied)), [None, Some(newer)]);
    }

    #[test]
    fn refused_records_stop_their_partition_until_it_is_listed_again() {
        let mut stream = listed();
        stream.advance(ID, Some(at(7, 5)), Some(at(5, 5)));
        assert_eq!(stream.fetch_of(ID, 2), None);
        assert_eq!(stream.acknowledge(ID, at(5, 5)), Update::Nothing);
        assert!(stream.needs_request(false));
        assert_eq!(stream.next_request(false).1, [ID]);
        assert_eq!(stream.fetch(ID, at(5, 5)), Update::List);
    }

    #[test]
    fn the_credit_grows_only_while_there_is_room() {
        let mut stream = listed();
        stream.count_response(1200);
        assert!(!stream.needs_request(false) && stream.needs_request(true));
        assert_eq!([false, true].map(|has_room| stream.next_request(has_room).0), [1000, 2200]);
        assert!(!stream.needs_request(true));
    }
}
