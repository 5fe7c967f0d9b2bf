//! Resolves the addresses that brokers advertise.

use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::load::driver::error::DriverError;

/// The connect timeout for each of a broker's addresses.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the first address of `host` that accepts connections. The call blocks, so it is made
/// only before the load or while a broker is down.
pub(super) fn resolve(host: &str, port: i32) -> Result<SocketAddr, DriverError> {
    let unusable = || {
        DriverError::Address(format!(
            "a broker advertises {host}:{port}, which cannot be resolved: check its \
             advertised.listeners and this host's DNS"
        ))
    };
    let port = u16::try_from(port).map_err(|_| unusable())?;
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, port));
    }
    let addresses: Vec<SocketAddr> =
        (host, port).to_socket_addrs().map_err(|_| unusable())?.collect();
    let listens = |address: &&SocketAddr| {
        addresses.len() == 1 || TcpStream::connect_timeout(address, ADDRESS_TIMEOUT).is_ok()
    };
    // If none accepts a connection, use the first: the broker may be restarting.
    addresses.iter().find(listens).or(addresses.first()).copied().ok_or_else(unusable)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_name_with_several_addresses_means_the_one_that_listens() {
        let names: Vec<SocketAddr> =
            ("localhost", 1).to_socket_addrs().expect("a hosts file").collect();
        for name in names {
            let listener = TcpListener::bind((name.ip(), 0)).expect("a loopback address");
            let address = listener.local_addr().expect("it listens");
            let found = resolve("localhost", address.port().into()).expect("an address");
            assert_eq!(found, address);
        }
    }
}
