//! Checks, before a cluster is started, that the load generator and every node can reach every
//! other node. During the check, each host's agent listens on the ports of that host's nodes.

use std::net::SocketAddr;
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
            if let Some(why) = agent::connect(to.address, &to.greeting) {
                let host = &self.machines()[to.slot.host].host().ssh;
                let doing = format!("be reached from the load generator's machine as {to}");
                return Err(HostError::new(host, &doing, self.advice(to, &why)));
            }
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
                let Some(from) = nodes.iter().find(needs_it) else { continue };
                let request =
                    HostRequest::Connect { address: to.address, greeting: to.greeting.clone() };
                if let Some(why) = machine.remote.send(&request).wait::<Option<String>>()? {
                    let host = &self.machines()[to.slot.host].host().ssh;
                    let doing = format!("connect {} to {to} on host {host}", from.slot.name);
                    return Err(HostError::new(&machine.host().ssh, &doing, self.advice(to, &why)));
                }
            }
        }
        Ok(())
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
