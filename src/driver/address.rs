//! Where brokers are: from the names that metadata gives them to addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use kafka_protocol::messages::MetadataResponse;

use crate::driver::error::DriverError;
use crate::engine::tls::Tls;
use crate::types::BrokerId;

/// How long each of several addresses of a broker may take to be connected to.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// A broker's advertised address: of several that its name has, the first at which somebody
/// listens. Names are looked up, which blocks: before the load begins or while a broker is away.
pub(super) fn resolve(host: &str, port: i32) -> Result<SocketAddr, DriverError> {
    let unusable = || DriverError::Address(format!("{host}:{port}"));
    let port = u16::try_from(port).map_err(|_| unusable())?;
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, port));
    }
    let addresses: Vec<SocketAddr> =
        (host, port).to_socket_addrs().map_err(|_| unusable())?.collect();
    let listens = |address: &&SocketAddr| {
        addresses.len() == 1 || TcpStream::connect_timeout(address, ADDRESS_TIMEOUT).is_ok()
    };
    // A broker that is away now may be back at the first one.
    addresses.iter().find(listens).or(addresses.first()).copied().ok_or_else(unusable)
}

/// Has each of the `brokers`, as `response` tells of them, need a certificate for the name that it has
/// there.
pub(super) fn prove_by_name(
    tls: &Tls,
    response: &MetadataResponse,
    brokers: &[(BrokerId, SocketAddr)],
) -> Result<(), DriverError> {
    let mut seen = BTreeSet::new();
    for (broker, (_, address)) in response.brokers.iter().zip(brokers) {
        if !seen.insert(address) {
            return Err(DriverError::OneAddress(*address));
        }
        tls.found_by(&broker.host, *address);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn brokers_told_apart_by_name_alone_are_refused() {
        let tls = Tls::trusting(rustls::RootCertStore::empty()).expect("a version of TLS");
        let broker = |host: &'static str| {
            kafka_protocol::messages::metadata_response::MetadataResponseBroker::default()
                .with_host(host.into())
        };
        let response = MetadataResponse::default().with_brokers(vec![broker("a"), broker("b")]);
        let at = |last| (BrokerId(last), SocketAddr::from(([127, 0, 0, last as u8], 9092)));
        prove_by_name(&tls, &response, &[at(1), at(2)]).expect("an address each");
        let said = prove_by_name(&tls, &response, &[at(1), at(1)]).expect_err("one for both");
        assert!(said.to_string().contains("127.0.0.1:9092"), "{said}");
    }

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
