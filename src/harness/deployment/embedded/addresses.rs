//! Where the nodes of a cluster reach each other: directly or through the relay, and how far away.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;

use super::{Cluster, ClusterError, Distance, Plan};
use crate::config::workload::Site;
use crate::harness::deployment::member::Member;
use crate::harness::deployment::node_files::Doors;
use crate::harness::faults::relay::{End, Relay};
use crate::kafka::types::BrokerId;

impl Cluster {
    /// Its emulated network, which may be without delay; `None` on other hosts.
    pub(crate) fn distance(&self) -> Option<&Distance> {
        self.distance.as_deref()
    }

    pub(super) fn start_relay(&mut self) -> Result<(), ClusterError> {
        let _confined = self.confine_driver()?;
        self.relay = Some(Relay::start().map_err(ClusterError::Relay)?);
        Ok(())
    }

    /// Where the brokers will listen, if the controllers have to know that when they start.
    pub(super) fn place_distant_brokers(
        &mut self,
        plan: &Plan<'_>,
    ) -> Result<Option<Vec<SocketAddr>>, ClusterError> {
        if self.distance().is_none_or(Distance::is_zero) {
            return Ok(None);
        }
        let seats = plan.broker_seats().map_err(ClusterError::Port)?;
        let mut advertised = Vec::new();
        for (id, listen) in (1..).map(BrokerId).zip(&seats) {
            advertised.push(self.shared_door(id).map_err(ClusterError::Relay)?.unwrap_or(*listen));
        }
        if let Some(distance) = &mut self.distance {
            distance.set_brokers(advertised);
        }
        Ok(Some(seats))
    }

    /// Puts Kafka's nodes at their distance. Clients reach the brokers directly, at `seats`.
    pub(super) fn place_kafka(&mut self, seats: &[SocketAddr]) -> Result<(), ClusterError> {
        if self.distance().is_some_and(|distance| !distance.is_zero()) {
            self.start_relay()?;
        }
        if let (Some(distance), Some(relay)) = (&mut self.distance, &self.relay) {
            distance.set_brokers(seats.to_vec());
            distance.delay_in(relay);
        }
        Ok(())
    }

    /// The arguments of the node at `site`, which reaches the controllers at these addresses.
    pub(super) fn link_delays(&self, site: Site, controllers: &[SocketAddr]) -> Vec<OsString> {
        self.distance().map(|distance| distance.arguments(site, controllers)).unwrap_or_default()
    }

    /// The relay address that all connections to node `id` share; `None` without a relay.
    pub(super) fn shared_door(&mut self, id: BrokerId) -> io::Result<Option<SocketAddr>> {
        let to = End::Node(id);
        let door = |relay: &mut Relay| relay.address(to).map_or_else(|| relay.door(None, to), Ok);
        self.relay.as_mut().map(door).transpose()
    }

    /// All voters as voter `own` reaches them.
    pub(super) fn voters_for(
        &mut self,
        own: BrokerId,
        seats: &[(BrokerId, SocketAddr)],
    ) -> io::Result<Vec<(BrokerId, SocketAddr)>> {
        let reached = |&(id, listen): &(BrokerId, SocketAddr)| match &mut self.relay {
            Some(relay) if id != own => Ok((id, relay.door(Some(End::Node(own)), End::Node(id))?)),
            _ => Ok((id, listen)),
        };
        seats.iter().map(reached).collect()
    }

    /// Where broker `id` reaches the controllers, and where others reach the broker.
    pub(super) fn doors(&mut self, id: BrokerId, listen: SocketAddr) -> io::Result<Doors> {
        let advertised = self.shared_door(id)?;
        let Some(relay) = &mut self.relay else {
            let controllers = self.controllers.iter().filter_map(Member::address).collect();
            return Ok(Doors { listen, controllers, advertised });
        };
        let controllers = self.controllers.iter().map(|controller| End::Node(controller.id));
        let from = Some(End::Node(id));
        Ok(Doors {
            listen,
            controllers: controllers.map(|to| relay.door(from, to)).collect::<io::Result<_>>()?,
            advertised,
        })
    }
}
