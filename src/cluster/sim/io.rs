//! The I/O engine of a simulated node while it handles one event. It records the requested I/O,
//! which `world` then performs.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::ControlFlow;
use std::os::fd::OwnedFd;

use bytes::Bytes;

use super::stored::LoopFiles;
use crate::cluster::storage::simulated::Transfer;
use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{ConnectionId, FileId, Io, OperationId, Waker, Write};

/// A node's address, which stays the same when its process restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Address {
    /// A voter of the metadata log, which may or may not be the active controller.
    Controller(u8),
    /// A broker.
    Broker(BrokerId),
    /// All clients.
    Client,
}

impl Address {
    /// Returns the socket address by which nodes reach this address.
    pub fn socket(self) -> SocketAddr {
        let (network, host) = match self {
            Address::Controller(voter) => (1, voter),
            Address::Broker(id) => (0, u8::try_from(id.0).unwrap_or(u8::MAX)),
            Address::Client => (2, 0),
        };
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, network, host)), 9092)
    }

    /// Returns the node whose socket address is `socket`: the inverse of [`Address::socket`].
    pub fn of(socket: SocketAddr) -> Address {
        let IpAddr::V4(ip) = socket.ip() else { return Address::Client };
        match ip.octets() {
            [_, _, 0, id] => Address::Broker(BrokerId(id.into())),
            [_, _, 1, voter] => Address::Controller(voter),
            _ => Address::Client,
        }
    }
}

/// An I/O request that the simulation must perform.
#[derive(Debug)]
pub(crate) enum Action {
    /// Open a connection, whose local end has the given id.
    Connect(ConnectionId, SocketAddr),
    /// Send a frame.
    Send(ConnectionId, Bytes),
    /// Close a connection.
    Close(ConnectionId),
    /// Complete a write or sync later.
    Write(OperationId),
    /// Complete a read later.
    Read(OperationId),
    /// Execute an operation on a real file later.
    Transfer(Transfer),
}

/// An [`Io`] that records requests instead of performing them.
#[derive(Debug)]
pub struct SimIo<'a> {
    now: MonotonicTime,
    /// The number of connections opened in the whole run.
    opened: &'a mut u64,
    /// The requests of this step, in order.
    pub(crate) actions: Vec<Action>,
    /// The event loop's open files, if the run uses the real storage code instead of in-memory
    /// logs.
    pub(crate) files: Option<LoopFiles>,
}

impl<'a> SimIo<'a> {
    /// Creates the engine for a step at `now`.
    pub fn new(now: MonotonicTime, opened: &'a mut u64) -> SimIo<'a> {
        SimIo { now, opened, actions: Vec::new(), files: None }
    }

    fn loop_files(&self) -> &LoopFiles {
        self.files.as_ref().expect("only real logs have files and background jobs")
    }
}

impl Io for SimIo<'_> {
    fn now(&self) -> MonotonicTime {
        self.now
    }

    fn listen(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        Ok(address)
    }

    fn encrypt(&mut self, _: Tls) {
        unreachable!("brokers speak plainly")
    }

    /// Opens a connection. The ends of connection *n* are 2*n* for the initiator and 2*n* + 1 for
    /// the acceptor.
    fn connect(&mut self, address: SocketAddr) -> ConnectionId {
        *self.opened += 1;
        let connection = ConnectionId(*self.opened * 2);
        self.actions.push(Action::Connect(connection, address));
        connection
    }

    fn send(&mut self, connection: ConnectionId, head: Bytes, payload: &[Bytes]) {
        let frame = [&[head], payload].concat().concat();
        self.actions.push(Action::Send(connection, frame.into()));
    }

    fn unsent_bytes(&self, _: ConnectionId) -> usize {
        0
    }

    fn pause_reading(&mut self, _: ConnectionId, _: bool) {}

    fn close(&mut self, connection: ConnectionId) {
        self.actions.push(Action::Close(connection));
    }

    fn register_file(&mut self, file: OwnedFd, direct: bool) -> FileId {
        self.loop_files().files.borrow_mut().register(file, direct)
    }

    fn close_file(&mut self, file: FileId) {
        self.loop_files().files.borrow_mut().close(file);
    }

    fn submit_write(&mut self, write: Write) -> Option<io::Result<()>> {
        self.actions.push(match &self.files {
            None => Action::Write(write.operation),
            Some(LoopFiles { files, .. }) => match files.borrow_mut().submit_write(write) {
                ControlFlow::Break(result) => return Some(result),
                ControlFlow::Continue(transfer) => Action::Transfer(transfer),
            },
        });
        None
    }

    fn submit_read(&mut self, operation: OperationId, file: FileId, at: u64, length: usize) {
        self.actions.push(match &self.files {
            None => Action::Read(operation),
            Some(LoopFiles { files, .. }) => {
                Action::Transfer(files.borrow_mut().submit_read(operation, file, at, length))
            }
        });
    }

    fn waker(&self) -> Waker {
        self.loop_files().waker.clone()
    }
}
