//! Tests the client against listeners in this process.

use std::net::TcpListener;

use super::*;
use crate::runtime::engine::held_port::HeldPort;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Listens on the loopback address `ip`, and returns the listener and `localhost:PORT`. The other
/// loopback address refuses connections at that port.
fn one_of_two(ip: &str) -> (TcpListener, String) {
    let listener = TcpListener::bind((ip, 0)).expect("a loopback address");
    let port = listener.local_addr().expect("it listens").port();
    (listener, format!("localhost:{port}"))
}

#[test]
fn every_address_of_a_name_is_tried() {
    let names: Vec<SocketAddr> =
        ("localhost", 1).to_socket_addrs().expect("a hosts file").collect();
    for ip in ["127.0.0.1", "::1"] {
        // Skip an address that `localhost` does not resolve to on this host.
        if names.iter().any(|name| name.ip().to_string() == ip) {
            let (listener, name) = one_of_two(ip);
            let found =
                listening_at(&Access::default(), &name, TIMEOUT).expect("one of them listens");
            assert_eq!(found, listener.local_addr().expect("it listens"));
        }
    }
}

#[test]
fn an_address_that_refuses_is_said_to_refuse() {
    let port = HeldPort::new([127, 0, 0, 1].into());
    let free = port.address();
    for name in [free.to_string(), format!("localhost:{}", free.port())] {
        let said = Client::connect(&name, TIMEOUT).expect_err("nobody listens").to_string();
        assert!(said.starts_with(&format!("connect to {name}: ")), "{said}");
        assert!(said.contains("refused"), "{said}");
    }
}

/// A TLS listener responds to a plaintext request with an alert.
#[test]
fn a_listener_with_tls_is_told_apart() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("it listens").to_string();
    let server = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().expect("a client");
        socket.read_exact(&mut [0; 8]).expect("the begin of a request");
        socket.write_all(&[0x15, 3, 3, 0, 2, 2, 80]).expect("a client that listens");
        socket
    });
    let mut client = Client::connect(&address, TIMEOUT).expect("it listens");
    let said = client.ask(0, &crate::load::client::versions::request("test"));
    assert!(matches!(said, Err(ClientError::Encrypted { .. })), "{said:?}");
    drop(server.join());
}

#[test]
fn a_node_that_serves_no_metadata_is_taken_for_a_controller() {
    let (_listener, address) = one_of_two("127.0.0.1");
    let mut client = Client::connect(&address, TIMEOUT).expect("it listens");
    client.versions = Some(ApiVersionsResponse::default());
    let request = kafka_protocol::messages::MetadataRequest::default();
    let said = client.request(12, request).expect_err("it serves nothing").to_string();
    assert!(said.contains("a controller's port"), "{said}");
}
