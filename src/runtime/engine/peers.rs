//! Restricts the machines whose connections a node accepts. Every listener for Kafka or Raft
//! requests checks [`is_allowed`] before it reads from a new connection.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

use ipnet::IpNet;

/// The networks that this process serves. It serves everyone while this is unset.
static ALLOWED: OnceLock<Vec<IpNet>> = OnceLock::new();

/// Makes this process serve only peers in `networks`. Call it once, before anything listens.
pub(crate) fn allow_only(networks: Vec<IpNet>) {
    ALLOWED.set(networks).expect("a process runs one node");
}

/// Returns whether a connection from `peer` may be served. Under a restriction, a connection whose
/// peer cannot be determined is refused.
pub(crate) fn is_allowed(peer: impl FnOnce() -> io::Result<SocketAddr>) -> bool {
    ALLOWED.get().is_none_or(|networks| peer().is_ok_and(|peer| contains(networks, peer.ip())))
}

fn contains(networks: &[IpNet], peer: IpAddr) -> bool {
    // An IPv6 listener sees an IPv4 peer at an IPv4-mapped address.
    networks.iter().any(|network| network.contains(&peer.to_canonical()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_matched_by_its_network_in_either_notation() {
        let networks = ["192.0.2.1/32", "198.51.100.0/24", "2001:db8::1/128"];
        let networks = networks.map(|text| text.parse().unwrap());
        for (peer, expected) in [
            ("192.0.2.1", true),
            ("::ffff:192.0.2.1", true),
            ("198.51.100.7", true),
            ("2001:db8::1", true),
            ("192.0.2.2", false),
            ("2001:db8::2", false),
        ] {
            assert_eq!(contains(&networks, peer.parse().unwrap()), expected, "{peer}");
        }
    }
}
