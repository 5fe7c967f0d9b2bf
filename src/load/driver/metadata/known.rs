//! The brokers that metadata can be requested from.

use std::net::SocketAddr;

use crate::load::client::link::Link;
use crate::runtime::engine::tls::Tls;

/// Addresses, each with its advertised host if that is known: brokers behind one TLS address differ
/// only in that. None is removed, since a broker that is down may be the first to return.
#[derive(Debug)]
pub(super) struct KnownBrokers {
    brokers: Vec<(SocketAddr, Option<String>)>,
    current: usize,
    tls: Option<Tls>,
}

impl KnownBrokers {
    pub(super) fn new(bootstrap: SocketAddr, tls: Option<Tls>) -> KnownBrokers {
        KnownBrokers { brokers: vec![(bootstrap, None)], current: 0, tls }
    }

    /// Returns the broker's index.
    pub(super) fn add(&mut self, address: SocketAddr, host: Option<&str>) -> usize {
        // The host name matters only for TLS.
        let broker = (address, host.filter(|_| self.tls.is_some()).map(str::to_owned));
        self.brokers.iter().position(|known| *known == broker).unwrap_or_else(|| {
            self.brokers.push(broker);
            self.brokers.len() - 1
        })
    }

    pub(super) fn current(&self) -> usize {
        self.current
    }

    /// TLS with `host` as the server name.
    pub(super) fn tls_for(&self, host: &str) -> Option<Tls> {
        self.tls.as_ref().map(|tls| tls.for_host(host))
    }

    /// Makes the broker at `index`, counted cyclically, the one that `link` reconnects to.
    pub(super) fn select(&mut self, index: usize, link: &mut Link) -> SocketAddr {
        self.current = index % self.brokers.len();
        let (address, host) = &self.brokers[self.current];
        link.set_tls(host.as_deref().map_or_else(|| self.tls.clone(), |host| self.tls_for(host)));
        *address
    }
}
