//! Chooses ports for nodes whose address must be known in advance and survive a restart.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Finds `count` distinct free addresses. The ports are released on return.
///
/// # Errors
/// No port is available.
#[cfg(any(test, feature = "internals"))]
pub fn free_addresses(ip: Ipv4Addr, count: usize) -> io::Result<Vec<SocketAddr>> {
    listeners(ip, count)?.into_iter().map(release_port).collect()
}

/// Finds free addresses, and leaves their ports in `TIME_WAIT`. For a
/// minute the kernel then assigns them to no other process, such as a concurrent run. Binding them
/// requires `SO_REUSEADDR`.
pub(crate) fn reserve_addresses(ip: Ipv4Addr, count: usize) -> io::Result<Vec<SocketAddr>> {
    let reserve = |listener: TcpListener| {
        let address = listener.local_addr()?;
        // The end that closes first keeps its port in TIME_WAIT. If this fails, the port is still
        // free, and the node reports whatever is wrong with the network.
        if let Ok(_client) = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            drop(listener.accept());
        }
        release_port(listener)
    };
    listeners(ip, count)?.into_iter().map(reserve).collect()
}

fn listeners(ip: Ipv4Addr, count: usize) -> io::Result<Vec<TcpListener>> {
    (0..count).map(|_| TcpListener::bind((ip, 0))).collect()
}

/// Stops `listener` and returns its address. Closing the socket is not enough, because a child
/// process that another thread is starting has a copy of its descriptor until `exec`.
pub(crate) fn release_port(listener: TcpListener) -> io::Result<SocketAddr> {
    let address = listener.local_addr()?;
    // If the kernel refuses the shutdown, closing the last copy still frees the port.
    let _ = TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both);
    Ok(address)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn free_addresses_differ() {
        let found = free_addresses(Ipv4Addr::LOCALHOST, 8).unwrap();
        assert_eq!(found.iter().collect::<BTreeSet<_>>().len(), 8, "{found:?}");
    }

    #[test]
    fn a_released_address_can_be_bound_while_a_copy_of_its_listener_is_open() {
        let listener = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 110), 0)).unwrap();
        let _inherited = listener.try_clone().unwrap();
        assert!(TcpListener::bind(listener.local_addr().unwrap()).is_err());
        TcpListener::bind(release_port(listener).unwrap()).unwrap();
    }

    #[test]
    fn reserved_addresses_go_to_no_other_run_and_can_be_bound() {
        let ip = Ipv4Addr::new(127, 0, 0, 109);
        let reserved = reserve_addresses(ip, 100).unwrap();
        for _ in 0..2_000 {
            assert!(!reserved.contains(&free_addresses(ip, 1).unwrap()[0]));
        }
        for address in reserved {
            TcpListener::bind(address).unwrap();
        }
    }
}
