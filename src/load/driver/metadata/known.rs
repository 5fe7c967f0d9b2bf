//! Keeps the list of brokers from which metadata can be requested.

use std::net::SocketAddr;

use crate::load::client::link::Link;
use crate::runtime::engine::tls::Tls;

/// The addresses of the brokers seen so far, each with its advertised host name if that is known.
/// Brokers behind one TLS address differ only in that name. No broker is ever removed, since one
/// that is down may be the first to return.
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

    /// Adds a broker unless it is already known, and returns its index.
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

    /// Returns the TLS settings with `host` as the server name, or `None` without TLS.
    pub(super) fn tls_for(&self, host: &str) -> Option<Tls> {
        self.tls.as_ref().map(|tls| tls.for_host(host))
    }

    /// Selects the broker at `index`, modulo the number of brokers, and returns its address. Also
    /// sets the TLS server name that `link` will use for it.
    pub(super) fn select(&mut self, index: usize, link: &mut Link) -> SocketAddr {
        self.current = index % self.brokers.len();
        let (address, host) = &self.brokers[self.current];
        link.set_tls(host.as_deref().map_or_else(|| self.tls.clone(), |host| self.tls_for(host)));
        *address
    }
}
