//! A topic's leaders and their addresses, from one Metadata response.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kafka_protocol::messages::MetadataResponse;
use uuid::Uuid;

use crate::kafka::types::{BrokerId, PartitionId, ProducerId};
use crate::load::client::link::{Dial, Link};
use crate::load::driver::address::resolve;
use crate::load::driver::error::DriverError;
use crate::load::driver::messages::Versions;
use crate::runtime::engine::Io;
use crate::runtime::engine::tls::Tls;

/// A topic's metadata, as one broker reported it.
#[derive(Clone, Debug)]
pub struct View {
    /// The topic's id, which is nil before version 10 of Metadata.
    pub topic_id: Uuid,
    /// The brokers and where they listen.
    pub brokers: Vec<(BrokerId, SocketAddr)>,
    /// Each broker's TLS settings, with its advertised host as the server name. The map is empty
    /// without TLS.
    pub tls: BTreeMap<BrokerId, Tls>,
    /// The leader of each partition, by index.
    pub leaders: Vec<Option<BrokerId>>,
    /// An id for each of the thread's producers, if they are idempotent.
    pub producer_ids: Vec<ProducerId>,
    /// Partitions whose ISR lacks a replica or that have no leader.
    pub not_ready: Vec<PartitionId>,
    /// The negotiated API versions.
    pub versions: Versions,
    /// Whether new connections back off as Kafka's Java client does.
    pub backs_off: bool,
}

impl View {
    /// Builds the view of the only topic in `response`, which has `partitions` partitions.
    ///
    /// Errors: [`DriverError::Address`].
    pub fn of(
        response: &MetadataResponse,
        partitions: usize,
        versions: Versions,
    ) -> Result<View, DriverError> {
        let brokers = response
            .brokers
            .iter()
            .map(|broker| Ok((BrokerId(broker.node_id.0), resolve(&broker.host, broker.port)?)))
            .collect::<Result<Vec<_>, DriverError>>()?;
        let mut view = View {
            topic_id: response.topics.first().map_or(Uuid::nil(), |topic| topic.topic_id),
            leaders: vec![None; partitions],
            not_ready: Vec::new(),
            producer_ids: Vec::new(),
            brokers,
            tls: BTreeMap::new(),
            versions,
            backs_off: false,
        };
        let mut ready = vec![false; partitions];
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let Ok(index) = usize::try_from(partition.partition_index) else { continue };
            let leader = BrokerId(partition.leader_id.0);
            if index >= ready.len() || view.address_of(leader).is_none() {
                continue;
            }
            view.leaders[index] = Some(leader);
            ready[index] = partition.isr_nodes.len() == partition.replica_nodes.len();
        }
        view.not_ready = (0_i32..)
            .zip(&ready)
            .filter(|(_, ready)| !**ready)
            .map(|(index, _)| PartitionId(index))
            .collect();
        Ok(view)
    }

    /// Starts to connect to `broker` at `address`.
    pub fn connect(&self, io: &mut dyn Io, broker: BrokerId, address: SocketAddr) -> Link {
        let mut link = Link::open_with(io, address, self.tls.get(&broker).cloned());
        if self.backs_off {
            link.back_off_as_java();
        }
        link
    }

    /// Points `link` at `address`, the current address of `broker`, for its next reconnection.
    ///
    /// An open connection to the old address is kept, because a name may have several addresses. It
    /// is closed only if another broker now has that address, and would refuse every request. With
    /// TLS it is always kept, since brokers may then share an address.
    pub fn redirect<C: Copy + PartialEq>(
        &self,
        dial: &mut (impl Dial<C> + ?Sized),
        link: &mut Link<C>,
        broker: BrokerId,
        address: SocketAddr,
    ) {
        if let Some(connection) = link.connection()
            && link.dialled() != address
            && self.tls.is_empty()
            && self.brokers.iter().any(|&(_, other)| other == link.dialled())
        {
            dial.hang_up(connection);
        }
        link.moved_to(address);
        link.set_tls(self.tls.get(&broker).cloned());
    }

    /// Returns the address of `broker`.
    pub fn address_of(&self, broker: BrokerId) -> Option<SocketAddr> {
        self.brokers.iter().find(|(id, _)| *id == broker).map(|(_, address)| *address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake network that records the closed connections, each identified by its port.
    struct Closed(Vec<u16>);

    impl Dial<u16> for Closed {
        fn dial(&mut self, address: SocketAddr) -> u16 {
            address.port()
        }

        fn hang_up(&mut self, connection: u16) {
            self.0.push(connection);
        }
    }

    #[test]
    fn a_connection_is_closed_once_another_broker_has_its_address() {
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let versions = Versions { produce: 9, fetch: 12 };
        let mut view = View::of(&MetadataResponse::default(), 0, versions).unwrap();
        let mut closed = Closed(Vec::new());
        let mut link = Link::open(&mut closed, at(1));
        link.on_connected();
        for (own, other, expected) in [(1, 2, &[][..]), (3, 2, &[]), (3, 1, &[1])] {
            view.brokers = vec![(BrokerId(1), at(own)), (BrokerId(2), at(other))];
            view.redirect(&mut closed, &mut link, BrokerId(1), at(own));
            assert_eq!((&closed.0[..], link.address()), (expected, at(own)));
        }
    }
}
