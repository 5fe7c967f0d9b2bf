//! Keeps a port for one unit test.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// A port that the kernel gives to no other test until this value is dropped. Its socket never
/// listens, so the port refuses connections until a listener with `SO_REUSEADDR` binds it.
pub(crate) struct HeldPort(TcpSocket);

impl HeldPort {
    pub(crate) fn new(ip: Ipv4Addr) -> HeldPort {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((ip, 0).into()).unwrap();
        socket.set_reuseaddr(true).unwrap();
        HeldPort(socket)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }
}
