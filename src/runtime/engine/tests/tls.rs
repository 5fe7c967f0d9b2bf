//! Tests of TLS connections. The peer is rustls' own server on a blocking socket.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use super::host::{Host, TIMEOUT};
use super::sockets::{closed, framed, numbered, read_frame};
use super::{LIMITS, Run};
use crate::runtime::engine::tls::{Tls, TlsError};
use crate::runtime::engine::{CloseReason, ConnectionId, Event, Limits};

/// Returns a server configuration with a self-signed certificate for `name`, and client settings
/// that trust it.
fn certified(name: &str) -> (Arc<ServerConfig>, Tls) {
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed([name.to_owned()]).unwrap();
    #[expect(deprecated, reason = "as the client does")]
    let provider = Arc::new(ring::default_provider());
    let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
    let server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    let mut authorities = RootCertStore::empty();
    authorities.add(cert.der().clone()).unwrap();
    (Arc::new(server), Tls::trusting(authorities).unwrap())
}

/// Starts a thread that accepts one connection and passes it to `then`.
fn listener(then: impl FnOnce(TcpStream) + Send + 'static) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let serving = thread::spawn(move || {
        let (socket, _) = listener.accept().unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        then(socket);
    });
    (address, serving)
}

fn connect(host: &Host, tls: &Tls, address: SocketAddr) -> ConnectionId {
    let tls = tls.clone();
    host.call(move |_, io| {
        io.encrypt(tls);
        io.connect(address)
    })
}

pub(super) fn speaks_tls(engine: Run) {
    // The number of 1 MiB frames. They exceed what the sockets of both directions hold, even if
    // their buffers may grow to 32 MiB.
    const FRAMES: usize = 80;
    let (server, tls) = certified("localhost");
    let lengths = [5, 0, 1, 100, 65_536, 1_000_000];
    let (address, serving) = listener(move |socket| {
        let mut socket = StreamOwned::new(ServerConnection::new(server).unwrap(), socket);
        for _ in 0..lengths.len() + FRAMES {
            let frame = framed(&read_frame(&mut socket));
            socket.write_all(&frame).unwrap();
        }
        // The client hangs up.
        assert!(matches!(socket.read(&mut [0]), Ok(0) | Err(_)));
    });
    tls.found_by("localhost", address);
    let mut host = Host::start(engine);
    let connection = connect(&host, &tls, address);
    // What is sent before the connection is up must not be lost.
    host.send(connection, numbered(5, 5));
    host.wait(|event| {
        matches!(event, Event::Connected { connection: up } if *up == connection).then_some(())
    });
    assert_eq!(host.frame_from(connection), numbered(5, 5));
    for length in &lengths[1..] {
        let pieces = [numbered(*length, *length).into(), Bytes::from_static(b"tail")];
        host.call(move |_, io| io.send(connection, Bytes::from_static(b"head"), &pieces));
        let expected = [b"head".to_vec(), numbered(*length, *length), b"tail".to_vec()].concat();
        assert!(host.frame_from(connection) == expected, "a frame of {length} bytes changed");
    }
    // Send more at once than the sockets can hold.
    host.call(move |_, io| {
        (0..FRAMES).for_each(|n| io.send(connection, numbered(n, 1 << 20).into(), &[]));
        assert!(io.unsent_bytes(connection) > 0);
    });
    for number in 0..FRAMES {
        assert!(host.frame_from(connection) == numbered(number, 1 << 20), "frame {number}");
    }
    host.call(move |_, io| io.close(connection));
    assert!(matches!(closed(&mut host, connection), CloseReason::Orderly));
    serving.join().unwrap();
    assert!(host.finish().is_empty());
}

/// Connects to `address`, expects the handshake to fail, and returns the reason.
fn refusal(engine: Run, tls: &Tls, address: SocketAddr) -> CloseReason {
    let limits = Limits { half_frame_idle_max: Duration::from_millis(200), ..LIMITS };
    let mut host = Host::with_limits(engine, limits);
    let connection = connect(&host, tls, address);
    let reason = closed(&mut host, connection);
    assert!(host.finish().is_empty(), "it was up");
    reason
}

pub(super) fn refuses_who_does_not_prove_who_it_is(engine: Run) {
    let (server, trusting) = certified("elsewhere");
    let (_, trusting_another) = certified("elsewhere");
    for tls in [trusting, trusting_another] {
        let server = Arc::clone(&server);
        let (address, serving) = listener(move |mut socket| {
            let mut connection = ServerConnection::new(server).unwrap();
            let said = loop {
                if let Err(error) = connection.complete_io(&mut socket) {
                    break error.to_string();
                }
            };
            assert!(said.contains("alert"), "it is told why: {said}");
        });
        tls.found_by("localhost", address);
        match refusal(engine, &tls, address) {
            CloseReason::Tls(TlsError::Name { name, presented, .. }) => {
                assert!(name == "localhost" && presented == "elsewhere", "{presented}");
            }
            CloseReason::Tls(TlsError::Untrusted { address: whose }) => assert_eq!(whose, address),
            reason => panic!("{reason:?}"),
        }
        serving.join().unwrap();
    }
}

pub(super) fn refuses_who_speaks_no_tls(engine: Run) {
    let (_, tls) = certified("localhost");
    let (address, serving) = listener(|mut socket| {
        socket.write_all(&framed(b"hello")).unwrap();
        drop(socket.read_to_end(&mut Vec::new()));
    });
    let reason = refusal(engine, &tls, address);
    assert!(matches!(reason, CloseReason::Tls(TlsError::None { .. })), "{reason:?}");
    serving.join().unwrap();
    // A peer that never answers the handshake is closed at the idle limit.
    let (address, serving) = listener(|mut socket| drop(socket.read_to_end(&mut Vec::new())));
    assert!(matches!(refusal(engine, &tls, address), CloseReason::Idle));
    serving.join().unwrap();
}
