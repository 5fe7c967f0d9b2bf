//! Keeps ports for nodes whose address must be known in advance and survive a restart.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use tokio::net::TcpSocket;

/// Ports that the kernel gives to no other test until this value is dropped. Their sockets are
/// bound but never listen, so a node, which sets `SO_REUSEADDR`, can still bind them.
pub struct HeldPorts(Vec<TcpSocket>);

impl HeldPorts {
    pub fn new(ip: Ipv4Addr, count: usize) -> HeldPorts {
        let hold = |_| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind((ip, 0).into()).unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket
        };
        HeldPorts((0..count).map(hold).collect())
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.0.iter().map(|socket| socket.local_addr().unwrap()).collect()
    }
}

#[test]
fn a_held_port_goes_to_no_other_listener_and_survives_a_restart() {
    let ip = Ipv4Addr::new(127, 0, 0, 111);
    let ports = HeldPorts::new(ip, 100);
    let held = ports.addresses();
    for _restart in 0..2 {
        for address in &held {
            TcpListener::bind(address).unwrap();
        }
        for _ in 0..2_000 {
            let other = TcpListener::bind((ip, 0)).unwrap();
            assert!(!held.contains(&other.local_addr().unwrap()));
        }
    }
}
