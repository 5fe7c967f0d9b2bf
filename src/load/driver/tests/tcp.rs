//! Runs a cell over real sockets, on the engine that real measurements use.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use super::door::{self, PASSWORD, USER};
use super::fake::Fake;
use super::{read_back, spec};
use crate::kafka::types::{Acks, ErrorCode};
use crate::load::client::access::Access;
use crate::load::client::blocking::{Client, ClientError};
use crate::load::client::sasl::{Login, LoginError, Mechanism};
use crate::load::client::versions;
use crate::load::driver::controls::Controls;
use crate::load::driver::run::run_cell;
use crate::load::driver::spec::CellSpec;
use crate::runtime::engine::ConnectionId;
use crate::runtime::measure::clock;

pub(super) struct Server {
    pub(super) fake: Fake,
    /// Whether clients must authenticate.
    requires_login: bool,
    sockets: BTreeMap<ConnectionId, TcpStream>,
}

/// Serves one connection until its peer closes it. Responses are written under the lock, so that a
/// fetch response that another connection's append triggers cannot overtake them.
fn serve(server: &Mutex<Server>, connection: ConnectionId, mut socket: TcpStream) {
    let requires_login = server.lock().unwrap().requires_login;
    if requires_login && door::authenticate(&mut socket).is_none() {
        return socket.shutdown(Shutdown::Both).unwrap();
    }
    let mut length = [0; 4];
    while socket.read_exact(&mut length).is_ok() {
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        if socket.read_exact(&mut frame).is_err() {
            return;
        }
        let Server { fake, sockets, .. } = &mut *server.lock().unwrap();
        for (of, answer) in fake.serve(connection, Bytes::from(frame), clock::now()) {
            let length = (answer.len() as u32).to_be_bytes();
            if let Some(mut socket) = sockets.get(&of) {
                // Ignore a peer that has disconnected.
                let _ = socket.write_all(&[length.as_slice(), &answer].concat());
            }
        }
    }
}

/// Starts a broker on a free port, which runs for as long as the test does.
pub(super) fn listen(requires_login: bool) -> Arc<Mutex<Server>> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut fake = Fake::new(1);
    fake.port = listener.local_addr().unwrap().port();
    fake.answer_ns = 0;
    let server = Arc::new(Mutex::new(Server { fake, requires_login, sockets: BTreeMap::new() }));
    let accepting = Arc::clone(&server);
    thread::spawn(move || {
        for (number, socket) in (0..).zip(listener.incoming()) {
            let socket = socket.unwrap();
            socket.set_nodelay(true).unwrap();
            let connection = ConnectionId(number);
            let answers = socket.try_clone().unwrap();
            accepting.lock().unwrap().sockets.insert(connection, answers);
            let server = Arc::clone(&accepting);
            thread::spawn(move || serve(&server, connection, socket));
        }
    });
    server
}

#[test]
fn a_cell_runs_over_sockets() {
    for acks in [Acks::All, Acks::Leader] {
        let server = listen(false);
        let bootstrap = server.lock().unwrap().fake.address(0);
        let spec = CellSpec { acks, warmup: Duration::from_millis(200), ..spec() };
        let stop = AtomicBool::new(false);
        let mut told = 0;
        let (outcome, _) =
            run_cell(bootstrap, &spec, &Controls::default(), &stop, &mut |_| told += 1).unwrap();
        assert_eq!(outcome.counts.records_due, 1_000);
        assert_eq!(outcome.counts.records_acknowledged, 1_000, "{:?}", outcome.failures);
        assert_eq!(outcome.counts.records_consumed, 1_000);
        assert_eq!(outcome.acknowledged_latency.response.count(), 1_000);
        assert_eq!(outcome.acknowledged_latency.response.clock_anomaly_count(), 0);
        assert!(told > 5, "progress was told {told} times");
        let verdict = read_back(&server.lock().unwrap().fake, &spec, &outcome);
        assert!(verdict.is_sound(), "{verdict:?}");
        assert_eq!(verdict.acknowledged, 1_200);
    }
}

fn as_user(mechanism: Mechanism, password: &str) -> Access {
    let login = Login::Password { mechanism, user: USER.to_owned(), password: password.into() };
    Access { login: Some(login), ..Access::default() }
}

#[test]
fn a_cell_runs_where_every_connection_has_to_log_in() {
    for mechanism in [Mechanism::Plain, Mechanism::ScramSha512] {
        let server = listen(true);
        let bootstrap = server.lock().unwrap().fake.address(0);
        let spec = CellSpec { access: as_user(mechanism, PASSWORD), ..spec() };
        let (outcome, _) =
            run_cell(bootstrap, &spec, &Controls::default(), &AtomicBool::new(false), &mut |_| {})
                .unwrap();
        assert_eq!(outcome.counts.records_acknowledged, 1_000, "{:?}", outcome.failures);
        assert_eq!(outcome.counts.records_consumed, 1_000);
    }
}

#[test]
fn who_is_not_let_in_is_told_why() {
    let server = listen(true);
    let address = server.lock().unwrap().fake.address(0).to_string();
    let patience = Duration::from_secs(60);
    let mut stranger = Client::connect(&address, patience).unwrap();
    assert!(stranger.ask(0, &versions::request("test")).is_err(), "the door is shut");
    for mechanism in [Mechanism::Plain, Mechanism::ScramSha512] {
        let right = Client::connect_as(&as_user(mechanism, PASSWORD), &address, patience);
        assert!(right.and_then(|client| client.elsewhere(&address)).is_ok());
        let wrong = Client::connect_as(&as_user(mechanism, "pen"), &address, patience);
        let Err(ClientError::Login { source: LoginError::Refused { error, .. }, .. }) = wrong
        else {
            panic!("{wrong:?}")
        };
        assert_eq!(error, ErrorCode::SaslAuthenticationFailed);
    }
    let unknown = Client::connect_as(&as_user(Mechanism::ScramSha256, ""), &address, patience);
    assert!(unknown.is_err());
}
