//! Identifies one partition's part of a request, across shards and inside the state machines.

use super::ShardId;
use crate::kafka::protocol::partition::RequestId;

/// The number of bits that hold a part's index when it is packed into a `RequestId`. A Kafka
/// message may have at most 2^18 elements.
const INDEX_BITS: u32 = 18;
const TICKET_BITS: u32 = 35;
const SENDER_BITS: u32 = 3;

/// The component that sent a partition request, and receives its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::cluster::shard) enum Sender {
    /// A client's Produce.
    Produce,
    /// A Fetch that lists all its partitions.
    FullFetch,
    /// A fetch session, on behalf of its incremental fetches.
    FetchSession,
    /// Any other request of a client.
    Client,
    /// A group coordinator.
    Coordinator,
    /// The remote WAL, which appends to the topic that announces its uploaded objects.
    Store,
}

/// One part of one request. Converts to and from a [`RequestId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Part {
    /// The shard that holds the request.
    pub(in crate::cluster::shard) origin: ShardId,
    pub(in crate::cluster::shard) sender: Sender,
    /// The number by which the sender identifies the request. It wraps at 2^35.
    pub(in crate::cluster::shard) ticket: u64,
    /// The part's position in the request.
    pub(in crate::cluster::shard) index: u32,
}

impl Part {
    /// The first part of a request.
    pub(in crate::cluster::shard) fn new(origin: ShardId, sender: Sender, ticket: u64) -> Part {
        Part { origin, sender, ticket: low(ticket, TICKET_BITS), index: 0 }
    }

    pub(in crate::cluster::shard) fn of_coordinator(origin: ShardId, ticket: u64) -> Part {
        Part::new(origin, Sender::Coordinator, ticket)
    }

    pub(in crate::cluster::shard) fn of_store(origin: ShardId, ticket: u64) -> Part {
        Part::new(origin, Sender::Store, ticket)
    }

    /// Another part of the same request.
    pub(in crate::cluster::shard) fn with_index(self, index: usize) -> Part {
        Part { index: index as u32, ..self }
    }

    /// The part's position in its request.
    pub fn place(self) -> usize {
        self.index as usize
    }
}

fn low(value: u64, bits: u32) -> u64 {
    value & ((1 << bits) - 1)
}

impl From<Part> for RequestId {
    fn from(part: Part) -> RequestId {
        let sender = u64::from(part.origin.0) << SENDER_BITS | part.sender as u64;
        let request = sender << TICKET_BITS | part.ticket;
        RequestId(request << INDEX_BITS | u64::from(part.index))
    }
}

impl From<RequestId> for Part {
    fn from(RequestId(id): RequestId) -> Part {
        let request = id >> INDEX_BITS;
        let sender = request >> TICKET_BITS;
        Part {
            origin: ShardId((sender >> SENDER_BITS) as u8),
            sender: match low(sender, SENDER_BITS) {
                0 => Sender::Produce,
                1 => Sender::FullFetch,
                2 => Sender::FetchSession,
                3 => Sender::Client,
                4 => Sender::Coordinator,
                _ => Sender::Store,
            },
            ticket: low(request, TICKET_BITS),
            index: low(id, INDEX_BITS) as u32,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Sender::{Client, Coordinator, FetchSession, FullFetch, Produce, Store};
    use super::*;

    #[test]
    fn every_configurable_shard_has_an_id() {
        assert_eq!(u64::from(u8::MAX) + 1, crate::config::defaults::SHARDS_MAX);
    }

    #[test]
    fn a_part_survives_the_conversion_to_a_request_id() {
        let last_index = crate::kafka::wire::ELEMENTS_MAX - 1;
        for sender in [Produce, FullFetch, FetchSession, Client, Coordinator, Store] {
            for (shard, ticket, index) in [(0, 0, 0), (3, 1 << 35, 7), (255, u64::MAX, last_index)]
            {
                let part = Part::new(ShardId(shard), sender, ticket).with_index(index);
                assert_eq!(Part::from(RequestId::from(part)), part);
            }
        }
    }
}
