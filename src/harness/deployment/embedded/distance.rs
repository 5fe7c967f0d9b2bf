//! Emulates the round-trip times between the zones of a local cluster.
//!
//! The load generator and ackmark's nodes delay their own connections, according to the routes that
//! they are given. Kafka's nodes cannot, so they reach each other through the relay, which adds the
//! delay.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::Plan;
use crate::config::defaults::CONTROLLER_NODE_ID;
use crate::config::workload::{Cluster as Settings, Fetching, Site};
use crate::harness::faults::relay::{End, Relay};
use crate::kafka::types::BrokerId;
use crate::runtime::measure::delay::{
    Delay, Holds, Installed, Link, OTHER_BUCKETS, Route, Setting,
};

#[derive(Debug)]
pub(crate) struct Distance {
    pub(crate) settings: Settings,
    zone_rtt: Duration,
    /// The brokers' advertised addresses, in id order.
    brokers: Vec<SocketAddr>,
    driver: Installed,
    relayed: Vec<Arc<Link>>,
}

impl Distance {
    /// Returns the emulated network for `plan`, or `None` if the nodes run on remote hosts, whose
    /// network is real.
    pub(super) fn of(plan: &Plan<'_>) -> Option<Box<Distance>> {
        plan.hosts.is_none().then(|| {
            Box::new(Distance {
                settings: plan.settings.clone(),
                zone_rtt: plan.variant.zone_rtt,
                brokers: Vec::new(),
                driver: Installed::default(),
                relayed: Vec::new(),
            })
        })
    }

    pub(super) fn is_zero(&self) -> bool {
        self.zone_rtt.is_zero() && self.settings.controller_rtt.is_zero()
    }

    /// Records the brokers' addresses, and makes this process delay its connections to them.
    pub(super) fn set_brokers(&mut self, advertised: Vec<SocketAddr>) {
        self.brokers = advertised;
        self.driver = Installed::new(&self.routes(Site::Driver, &[]));
    }

    /// Returns the command-line arguments that set the link delays of the node at `from`.
    /// `controllers` are the addresses at which that node reaches the controllers.
    pub(super) fn arguments(&self, from: Site, controllers: &[SocketAddr]) -> Vec<OsString> {
        self.routes(from, controllers).into_iter().flat_map(Route::arguments).collect()
    }

    /// Makes `relay` delay the connections among the brokers and the single controller.
    pub(super) fn delay_in(&mut self, relay: &Relay) {
        let ids = (1..).map(BrokerId).take(self.brokers.len());
        let mut nodes: Vec<_> = ids.map(|id| (id, Site::Broker(id))).collect();
        nodes.push((BrokerId(CONTROLLER_NODE_ID), Site::Controller(0)));
        for (index, &(id, site)) in nodes.iter().enumerate() {
            for &(other, other_site) in &nodes[..index] {
                let link = Arc::new(Link::new(self.delay(site, other_site)));
                relay.set_link(End::Node(id), End::Node(other), &link);
                self.relayed.push(link);
            }
        }
    }

    /// Returns statistics of the delays that this process has applied to frames so far, for the
    /// load generator and for the relay, each with a label.
    pub(crate) fn holds(&self) -> [(String, Holds); 2] {
        let mut relayed = Holds::default();
        self.relayed.iter().for_each(|link| link.add_to(&mut relayed));
        [("the load generator".to_owned(), self.driver.holds()), ("the relay".to_owned(), relayed)]
    }

    fn delay(&self, one: Site, other: Site) -> Delay {
        let round_trip = self.settings.round_trip(one, other, self.zone_rtt);
        let setting = match self.settings.has_controller_rtt(one, other) {
            true => Setting::ControllerRtt,
            false => Setting::ZoneRtt,
        };
        let replicates = matches!((one, other), (Site::Broker(_), Site::Broker(_)));
        let fetching = self.settings.fetching.filter(|_| replicates);
        let window_bytes = fetching.and_then(Fetching::window_bytes);
        Delay { round_trip, jitter: self.settings.zone_jitter, setting, window_bytes }
    }

    fn routes(&self, from: Site, controllers: &[SocketAddr]) -> Vec<Route> {
        let brokers = (1..).map(BrokerId).map(Site::Broker).zip(&self.brokers);
        let peers = brokers.chain((0..).map(Site::Controller).zip(controllers));
        let routes = peers.map(|(to, &address)| Route { address, delay: self.delay(from, to) });
        let buckets = matches!(from, Site::Broker(_)).then(|| {
            let (round_trip, jitter) = (self.zone_rtt, self.settings.zone_jitter);
            let delay = Delay { round_trip, jitter, setting: Setting::ZoneRtt, window_bytes: None };
            Route { address: OTHER_BUCKETS, delay }
        });
        routes.chain(buckets).filter(|route| !route.delay.round_trip.is_zero()).collect()
    }
}
