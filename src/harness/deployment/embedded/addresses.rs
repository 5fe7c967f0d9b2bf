//! Determines the addresses at which a cluster's nodes reach each other, directly or through the
//! relay, and the emulated delay of each link.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;

use super::{Cluster, ClusterError, Distance, Plan};
use crate::config::workload::Site;
use crate::harness::deployment::member::Member;
use crate::harness::deployment::node_files::BrokerAddresses;
use crate::harness::faults::relay::{End, Relay};
use crate::kafka::types::BrokerId;

impl Cluster {
    /// Returns the cluster's emulated network, whose delays may be zero, or `None` if the nodes run
    /// on remote hosts.
    pub(crate) fn distance(&self) -> Option<&Distance> {
        self.distance.as_deref()
    }

    pub(super) fn start_relay(&mut self) -> Result<(), ClusterError> {
        let _confined = self.confine_load_generator()?;
        self.relay = Some(Relay::start().map_err(ClusterError::Relay)?);
        Ok(())
    }

    /// Reserves and returns the brokers' listen addresses if a network delay is emulated, because
    /// the controllers must then be told at startup which addresses to delay. Returns `None`
    /// otherwise.
    pub(super) fn place_distant_brokers(
        &mut self,
        plan: &Plan<'_>,
    ) -> Result<Option<Vec<SocketAddr>>, ClusterError> {
        if self.distance().is_none_or(Distance::is_zero) {
            return Ok(None);
        }
        let seats = plan.broker_listen_addresses().map_err(ClusterError::Port)?;
        let mut advertised = Vec::new();
        for (id, listen) in (1..).map(BrokerId).zip(&seats) {
            advertised.push(
                self.shared_relay_address(id).map_err(ClusterError::Relay)?.unwrap_or(*listen),
            );
        }
        if let Some(distance) = &mut self.distance {
            distance.set_brokers(advertised);
        }
        Ok(Some(seats))
    }

    /// Sets up the emulated link delays for Kafka's nodes, starting the relay if there are any.
    /// Clients connect directly to the brokers' listen addresses, `seats`.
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

    /// Returns the command-line arguments that set the link delays of the node at `site`.
    /// `controllers` are the addresses at which that node reaches the controllers.
    pub(super) fn link_delays(&self, site: Site, controllers: &[SocketAddr]) -> Vec<OsString> {
        self.distance().map(|distance| distance.arguments(site, controllers)).unwrap_or_default()
    }

    /// The relay address that all connections to node `id` share; `None` without a relay.
    pub(super) fn shared_relay_address(&mut self, id: BrokerId) -> io::Result<Option<SocketAddr>> {
        let to = End::Node(id);
        let door = |relay: &mut Relay| relay.address(to).map_or_else(|| relay.door(None, to), Ok);
        self.relay.as_mut().map(door).transpose()
    }

    /// Returns each voter's id with the address at which the voter `own` reaches it. `seats` are
    /// the voters' listen addresses.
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

    /// Returns the addresses for the configuration of broker `id`: those at which it reaches the
    /// controllers, and the one that it advertises. With a relay, opens relay ports for them.
    pub(super) fn doors(
        &mut self,
        id: BrokerId,
        listen: SocketAddr,
    ) -> io::Result<BrokerAddresses> {
        let advertised = self.shared_relay_address(id)?;
        let Some(relay) = &mut self.relay else {
            let controllers = self.controllers.iter().filter_map(Member::address).collect();
            return Ok(BrokerAddresses { listen, controllers, advertised });
        };
        let controllers = self.controllers.iter().map(|controller| End::Node(controller.id));
        let from = Some(End::Node(id));
        Ok(BrokerAddresses {
            listen,
            controllers: controllers.map(|to| relay.door(from, to)).collect::<io::Result<_>>()?,
            advertised,
        })
    }
}
