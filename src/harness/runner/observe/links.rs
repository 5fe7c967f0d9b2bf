//! Measures the round-trip times to remote brokers, from the load generator and from other brokers.

use std::net::SocketAddr;
use std::time::Duration;

use crate::analysis::results::clocks::{Link, links, merged};
use crate::harness::deployment::hosts::{HostError, Hosts};
use crate::kafka::types::BrokerId;
use crate::load::client::access::Access;
use crate::load::client::clocks::clocks;
use crate::runtime::measure::clock;
use crate::runtime::measure::clocks::Sighting;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Measures the round-trip time from this host to each remote broker once. Returns `None` if a
/// broker does not report its clock.
pub fn from_here(bootstrap: SocketAddr) -> Option<Vec<Link>> {
    Some(links(&clocks(&Access::default(), bootstrap, TIMEOUT)?, &[], clock::clock_id()))
}

/// Measures the links from the first broker of each host to the brokers on all other hosts.
pub(crate) fn between(
    hosts: &Hosts,
    bootstrap: SocketAddr,
    brokers: usize,
) -> Result<Vec<Link>, HostError> {
    let outputs = hosts.links(bootstrap)?;
    let from = outputs.iter().take(brokers).flat_map(|(from, output)| {
        // The output comes from `ackmark links`; anything unparsable counts as no links.
        let links: Vec<Link> = serde_json::from_slice(output).unwrap_or_default();
        links.into_iter().map(|link| Link { from_broker: Some(from.0), ..link })
    });
    Ok(from.collect())
}

/// Returns all links of a repeat: the load generator's, which are derived from the measured clock
/// `offsets`, followed by those `between` brokers.
pub(crate) fn seen(offsets: &[(BrokerId, Vec<Sighting>)], between: &[Link]) -> Vec<Link> {
    let mut all = Vec::new();
    for (broker, offsets) in offsets {
        for (index, held) in offsets.iter().enumerate() {
            let next = offsets.get(index + 1).map(|next| (*broker, *next));
            all.extend(links(&[(*broker, *held)], next.as_slice(), clock::clock_id()));
        }
    }
    merged(&all).into_iter().chain(between.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::ClockId;

    #[test]
    fn only_the_drift_between_two_renewals_is_uncertain() {
        let clock = ClockId(clock::clock_id().0 ^ 1);
        let offsets = (0..100).map(|n| Sighting { clock, ahead_ns: 4 * n, round_trip_ns: 40 });
        let links = seen(&[(BrokerId(2), offsets.collect())], &[]);
        let link = Link { from_broker: None, broker: 2, round_trip_ns: 40, uncertainty_ns: 24 };
        assert_eq!(links, [link]);
    }
}
