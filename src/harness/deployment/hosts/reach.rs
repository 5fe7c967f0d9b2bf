//! Checks, before a cluster is started, that the load generator and every node can reach every
//! other node. During the check, each host's agent listens on the ports of that host's nodes.
//!
//! The check also learns the source address of each of these connections, which NAT or a second
//! interface can make differ from a machine's known address. The nodes then accept those sources.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;

use super::{HostError, Hosts};
use crate::config::workload::Cluster as Settings;
use crate::harness::deployment::layout::{self, Slot};
use crate::harness::deployment::monitor::agent::{self, HostRequest};

struct Node {
    slot: Slot,
    address: SocketAddr,
    greeting: String,
}

impl Hosts {
    /// Checks all connections that a cluster with `settings` needs. The error names the first pair
    /// that cannot connect.
    pub(super) fn check_reachable(&self, settings: &Settings) -> Result<(), HostError> {
        let mut addresses = self.broker_listen_addresses(settings.brokers);
        addresses.extend(self.controller_listen_addresses(settings.controllers));
        if addresses.iter().all(|address| self.shared.ports().reached.contains(address)) {
            return Ok(());
        }
        let node = |(slot, address): (Slot, &SocketAddr)| {
            let greeting = format!("{} {}", self.shared.folder, slot.name);
            Node { slot, address: *address, greeting }
        };
        let slots = layout::slots(settings, self.machines().len());
        let nodes: Vec<_> = slots.into_iter().zip(&addresses).map(node).collect();
        let check = || {
            let checked = self.listen(&nodes).and_then(|()| self.connect(&nodes));
            self.each::<()>(&HostRequest::CloseListeners);
            checked
        };
        // The listeners on a remote host close if the ssh connection to it is lost. A failed
        // reachability check then says nothing about the network, so it is repeated once.
        let losses =
            || self.machines().iter().map(|machine| machine.remote.losses()).sum::<usize>();
        let before = losses();
        check().or_else(|error| if losses() > before { check() } else { Err(error) })?;
        self.shared.ports().reached.extend(addresses);
        Ok(())
    }

    fn listen(&self, nodes: &[Node]) -> Result<(), HostError> {
        for Node { slot, address, greeting } in nodes {
            let machine = &self.machines()[slot.host];
            let request = HostRequest::Listen { address: *address, greeting: greeting.clone() };
            let doing = format!("listen on {address} for {}; set another `port`", slot.name);
            let is_behind_nat = machine.remote.send(&request).wait_for(&doing)?;
            machine.is_behind_nat.store(is_behind_nat, Ordering::Relaxed);
        }
        Ok(())
    }

    fn connect(&self, nodes: &[Node]) -> Result<(), HostError> {
        for to in nodes {
            let source = agent::connect(to.address, &to.greeting).map_err(|why| {
                let host = &self.machines()[to.slot.host].host().ssh;
                let doing = format!("be reached from the load generator's machine as {to}");
                HostError::new(host, &doing, self.advice(to, &why))
            })?;
            self.allow(source);
        }
        for (index, machine) in self.machines().iter().enumerate() {
            for to in nodes {
                // A broker and a controller on the same host do not need to reach each other at the
                // public address, so that pair is not checked.
                let needs_it = |from: &&Node| {
                    from.slot.host == index
                        && from.address != to.address
                        && (to.slot.host != index || to.slot.is_broker == from.slot.is_broker)
                };
                let from = nodes.iter().find(needs_it);
                // A host without nodes still measures its round trips to the brokers.
                if from.is_none() && (to.slot.host == index || !to.slot.is_broker) {
                    continue;
                }
                let request =
                    HostRequest::Connect { address: to.address, greeting: to.greeting.clone() };
                match (machine.remote.send(&request).wait::<Result<IpAddr, String>>()?, from) {
                    (Ok(source), _) => self.allow(source),
                    (Err(_), None) => {}
                    (Err(why), Some(from)) => {
                        let host = &self.machines()[to.slot.host].host().ssh;
                        let doing = format!("connect {} to {to} on host {host}", from.slot.name);
                        let advice = self.advice(to, &why);
                        return Err(HostError::new(&machine.host().ssh, &doing, advice));
                    }
                }
            }
        }
        Ok(())
    }

    fn allow(&self, source: IpAddr) {
        self.shared.ports().allowed.insert(source.into());
    }

    fn advice(&self, to: &Node, why: &str) -> String {
        match self.machines()[to.slot.host].is_behind_nat.load(Ordering::Relaxed) {
            true => format!(
                "{why}; {} is on none of that host's interfaces, so correct its `address` or \
                 forward the port to it",
                to.address.ip()
            ),
            false => format!("{why}; check the route, and open that port in the firewalls"),
        }
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.slot.name, self.address)
    }
}
