//! The ways to brokers on other hosts: from the driver, and from broker to broker.

use std::net::SocketAddr;
use std::time::Duration;

use crate::client::access::Access;
use crate::client::clocks::clocks;
use crate::measure::clock;
use crate::measure::clocks::Sighting;
use crate::results::clocks::{Link, links};
use crate::system::hosts::{HostError, Hosts};
use crate::types::BrokerId;

/// How long a broker may take for each answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// From this host, by one look: what `between` asks other hosts. `None` if a broker does not tell.
pub fn from_here(bootstrap: SocketAddr) -> Option<Vec<Link>> {
    Some(links(&clocks(&Access::default(), bootstrap, TIMEOUT)?, &[], clock::clock_id()))
}

/// From the first broker of each host to all on others.
pub(super) fn between(
    hosts: &Hosts,
    bootstrap: SocketAddr,
    brokers: usize,
) -> Result<Vec<Link>, HostError> {
    let told = hosts.links(bootstrap)?;
    let from = told.iter().take(brokers).flat_map(|(from, said)| {
        // It is this program's own; what is none is no link.
        let links: Vec<Link> = serde_json::from_slice(said).unwrap_or_default();
        links.into_iter().map(|link| Link { from_broker: Some(from.0), ..link })
    });
    Ok(from.collect())
}

/// All that a repeat saw: `before` and `after` it from here, and those `between` brokers.
pub(super) fn seen(
    before: &[(BrokerId, Sighting)],
    after: &[(BrokerId, Sighting)],
    between: &[Link],
) -> Vec<Link> {
    let from_here = links(before, after, clock::clock_id());
    from_here.into_iter().chain(between.iter().cloned()).collect()
}
