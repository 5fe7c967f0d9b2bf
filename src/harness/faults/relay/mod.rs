//! A TCP relay for the connections between nodes and from clients to brokers. Each direction of a
//! link can be cut or delayed separately.
//!
//! A cut link passes no bytes and no new connections, and neither end is notified. Bytes in flight
//! arrive once the link is restored, as retransmitted packets would. Resets and the effect of lost
//! ACKs on the window are not emulated.
//!
//! A *door* is a relay port that forwards to one node. Each broker has its own door to each
//! controller, so the port identifies the caller. All callers share the door to a broker, so there
//! the relay identifies the caller by the client id in its first request.
//!
//! The relay also emulates the network delay between Kafka's nodes, and the limit that a fixed socket
//! buffer puts on a connection with that delay.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

use crate::kafka::types::{BrokerId, MonotonicTime};
use crate::runtime::measure::delay::{Hold, Link, Timer, Window};
use crate::runtime::measure::{clock, threads};

/// The loopback address on which the relay listens. No outgoing connection uses it as its source
/// address, so none can take one of the relay's ports.
const DOORS_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 200);
/// The most bytes that are read from a socket in one call.
const CHUNK_BYTES: usize = 64 << 10;
/// The most chunks that are buffered for one direction of a connection. Beyond that, the relay
/// stops reading, which applies backpressure to the sender.
const CHUNKS_MAX: usize = 256;
/// The prefixes that precede the node id in a node's client id. They belong to ackmark's brokers,
/// and to Kafka's replica fetchers, Raft clients and broker-to-controller channels, in that order.
const NODE_CLIENT_IDS: [&str; 4] = ["ackmark-broker-", "broker-", "raft-client-", ""];
/// The size of a request up to its client id, in bytes: the length prefix, the API key, the
/// version, the correlation id and the length of the client id.
const HEAD_BYTES: usize = 14;
/// The longest client id that is read, in bytes. No node uses a longer one, so a caller that does
/// is treated as a client.
const CLIENT_ID_BYTES_MAX: usize = 256;
/// The big-endian keys of BrokerRegistration and BrokerHeartbeat. A connection whose first request
/// has one of them is a broker's heartbeat connection.
const HEARTBEAT_APIS: [[u8; 2]; 2] = [[0, 62], [0, 63]];
/// The position of a request's API key, after the length prefix.
const API_KEY: std::ops::Range<usize> = 4..6;
/// The delay before retrying after a failure to connect to a target, or to accept a connection.
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(20);
const CONNECT_ATTEMPTS: u32 = 3;
/// The listen backlog.
const BACKLOG: u32 = 1024;

/// An endpoint of a relayed connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// A broker or a controller, identified by its node id.
    Node(BrokerId),
    /// All clients together, such as the load generator's producers and consumers.
    Clients,
}

/// The faults that apply to one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkState {
    /// Whether all traffic is blocked.
    pub is_cut: bool,
    /// Whether a broker's heartbeat connection to a controller is blocked. It also carries the
    /// registration and ISR proposals, but not the metadata log.
    pub cuts_heartbeats: bool,
    /// The extra one-way delay of all traffic in this direction.
    pub delay: Duration,
}

/// The fault state of all directed links, shared between the harness and the relay's thread.
#[derive(Clone, Default)]
struct Switches(Arc<Mutex<Links>>);

/// The links, keyed by sender and receiver.
type Links = HashMap<(End, End), Switch>;

#[derive(Default)]
struct Switch {
    state: watch::Sender<LinkState>,
    /// Schedules the delayed delivery of bytes. It adds no delay of its own unless a round-trip
    /// time is emulated.
    link: Arc<Link>,
}

impl Switches {
    fn with<T>(&self, from: End, to: End, act: impl FnOnce(&mut Switch) -> T) -> T {
        let mut links = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        act(links.entry((from, to)).or_default())
    }

    fn watch(&self, from: End, to: End) -> (watch::Receiver<LinkState>, Arc<Link>) {
        self.with(from, to, |switch| (switch.state.subscribe(), Arc::clone(&switch.link)))
    }
}

struct Door {
    from: Option<End>,
    to: End,
    address: SocketAddr,
    /// A socket that is bound but not listening, which reserves the port while the relay refuses
    /// connections on it.
    _reserved: TcpSocket,
    /// The target address and the task that accepts connections, while the port is forwarding.
    open: Option<(SocketAddr, tokio::task::AbortHandle)>,
}

/// The running relay. Dropping it closes all its ports and connections.
pub struct Relay {
    /// A handle to the event loop, which runs on a thread of its own until `_running` is dropped.
    runtime: tokio::runtime::Handle,
    _running: oneshot::Sender<()>,
    switches: Switches,
    doors: Vec<Door>,
}

impl std::fmt::Debug for Relay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Relay of {} doors", self.doors.len())
    }
}

impl Relay {
    /// Starts a relay on its own thread. The relay has no ports yet.
    ///
    /// # Errors
    /// The thread or its event loop cannot be created.
    pub fn start() -> io::Result<Relay> {
        // The thread is spawned here, because the runtime panics if it cannot spawn its own.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, ended) = oneshot::channel::<()>();
        threads::start("relay", move || drop(runtime.block_on(ended)))?;
        Ok(Relay {
            runtime: handle,
            _running: running,
            switches: Switches::default(),
            doors: Vec::new(),
        })
    }

    /// Reserves a port (a door) that forwards to `to`, for `from` alone or for all callers. It
    /// refuses connections until [`Relay::lead`] sets the target.
    ///
    /// # Errors
    /// No port is available.
    pub fn door(&mut self, from: Option<End>, to: End) -> io::Result<SocketAddr> {
        let reserved = bind(SocketAddr::from((DOORS_ADDRESS, 0)))?;
        let address = reserved.local_addr()?;
        self.doors.push(Door { from, to, address, _reserved: reserved, open: None });
        Ok(address)
    }

    /// Forwards the relay's ports for `to` to `target`. Without a target they are closed, and
    /// connections are refused.
    ///
    /// # Errors
    /// A socket operation failed.
    pub fn lead(&mut self, to: End, target: Option<SocketAddr>) -> io::Result<()> {
        for door in self.doors.iter_mut().filter(|door| door.to == to) {
            if door.open.as_ref().map(|(target, _)| *target) == target {
                continue;
            }
            if let Some((_, accepting)) = door.open.take() {
                accepting.abort();
            }
            let Some(target) = target else { continue };
            let _entered = self.runtime.enter();
            let listener = bind(door.address)?.listen(BACKLOG)?;
            let passage =
                Passage { switches: self.switches.clone(), from: door.from, to: door.to, target };
            let accepting = self.runtime.spawn(accept(listener, passage));
            door.open = Some((target, accepting.abort_handle()));
        }
        Ok(())
    }

    /// Returns the relay address for `to` that all callers share, if there is one.
    pub fn address(&self, to: End) -> Option<SocketAddr> {
        self.doors.iter().find(|door| door.to == to && door.from.is_none()).map(|door| door.address)
    }

    /// Applies `change` to the state of the link from `from` to `to`. The state governs the bytes
    /// that `from` sends, no matter which end opened the connection.
    pub fn switch(&self, from: End, to: End, change: impl FnOnce(&mut LinkState)) {
        self.switches.with(from, to, |switch| switch.state.send_modify(change));
    }

    /// Gives future connections between `one` and `other` the emulated delay of `link`, in both
    /// directions.
    pub(crate) fn set_link(&self, one: End, other: End, link: &Arc<Link>) {
        for (from, to) in [(one, other), (other, one)] {
            self.switches.with(from, to, |switch| switch.link = Arc::clone(link));
        }
    }
}

/// Binds with `SO_REUSEPORT`, so that the socket that reserves a relay port and the listener can
/// share that port.
fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    // With port 0, set `SO_REUSEPORT` only after the bind. Otherwise the kernel might pick a port
    // that the relay already uses.
    socket.set_reuseport(address.port() != 0)?;
    socket.bind(address)?;
    socket.set_reuseport(true)?;
    Ok(socket)
}

/// The state shared by the connections through one relay port.
#[derive(Clone)]
struct Passage {
    switches: Switches,
    from: Option<End>,
    to: End,
    target: SocketAddr,
}

async fn accept(listener: TcpListener, passage: Passage) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(carry(stream, passage.clone()))),
            // File descriptors may have run out, so wait before accepting again.
            Err(_) => sleep(CONNECT_RETRY_DELAY).await,
        }
    }
}

/// Relays one connection until it closes.
async fn carry(mut caller: TcpStream, passage: Passage) {
    let Passage { switches, from, to, target } = passage;
    let mut first = Vec::new();
    let from = match from {
        Some(from) => from,
        None => match identify(&mut caller, &mut first).await {
            Ok(from) => from,
            Err(_) => return,
        },
    };
    let (mut there, mut back) = (switches.watch(from, to), switches.watch(to, from));
    // A TCP handshake needs both directions of the link.
    let passes = |link: &LinkState| !link.is_cut;
    if there.0.wait_for(passes).await.is_err() || back.0.wait_for(passes).await.is_err() {
        return;
    }
    let Some(callee) = dial(target).await else { return };
    // Disables Nagle's algorithm, which would delay responses.
    let _ = (caller.set_nodelay(true), callee.set_nodelay(true));
    let (caller_reads, caller_writes) = caller.into_split();
    let (callee_reads, callee_writes) = callee.into_split();
    // The end of either direction ends both: no peer uses half-close.
    tokio::select! {
        () = pump(caller_reads, callee_writes, there, first) => {}
        () = pump(callee_reads, caller_writes, back, Vec::new()) => {}
    }
}

/// Reads the head of the first request into `first`; the client id in it identifies the caller.
async fn identify(caller: &mut TcpStream, first: &mut Vec<u8>) -> io::Result<End> {
    first.resize(HEAD_BYTES, 0);
    caller.read_exact(first).await?;
    let length = i16::from_be_bytes([first[HEAD_BYTES - 2], first[HEAD_BYTES - 1]]);
    let length = usize::try_from(length).unwrap_or(0);
    if length > CLIENT_ID_BYTES_MAX {
        return Ok(End::Clients);
    }
    first.resize(HEAD_BYTES + length, 0);
    caller.read_exact(&mut first[HEAD_BYTES..]).await?;
    Ok(caller_named(&first[HEAD_BYTES..]))
}

fn caller_named(client_id: &[u8]) -> End {
    let client_id = std::str::from_utf8(client_id).unwrap_or_default();
    let name = client_id.split_once("-fetcher-").map_or(client_id, |(broker, _)| broker);
    let number = NODE_CLIENT_IDS.iter().find_map(|prefix| name.strip_prefix(prefix)?.parse().ok());
    number.map_or(End::Clients, |id| End::Node(BrokerId(id)))
}

async fn dial(target: SocketAddr) -> Option<TcpStream> {
    for _ in 0..CONNECT_ATTEMPTS {
        if let Ok(stream) = TcpStream::connect(target).await {
            return Some(stream);
        }
        sleep(CONNECT_RETRY_DELAY).await;
    }
    None
}

/// Forwards one direction of a connection until it closes. Each chunk is queued until its delay has
/// passed and the link is not cut.
async fn pump(
    mut reads: OwnedReadHalf,
    mut writes: OwnedWriteHalf,
    (mut state, link): (watch::Receiver<LinkState>, Arc<Link>),
    first: Vec<u8>,
) {
    let mut queue: VecDeque<(Hold, Vec<u8>)> = VecDeque::new();
    let (mut timer, mut window) = (Timer::default(), Window::default());
    // The first bytes show whether this is a broker's heartbeat connection to a controller, which a
    // fault can cut separately.
    let mut is_of_heartbeats = None;
    if !first.is_empty() {
        is_of_heartbeats = Some(begins_heartbeats(&first));
        queue.push_back((link.depart(clock::now(), state.borrow().delay), first));
    }
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut has_ended = false;
    while !(has_ended && queue.is_empty()) {
        let LinkState { is_cut, cuts_heartbeats, delay } = *state.borrow_and_update();
        let is_cut = is_cut || cuts_heartbeats && is_of_heartbeats == Some(true);
        let due = queue.front().map(|(hold, _)| hold.until);
        let is_instant = delay.is_zero() && link.is_instant();
        let has_due = due.is_some() && !is_cut;
        tokio::select! {
            biased;
            changed = state.changed() => if changed.is_err() { return },
            slept = timer.sleep_until(due.unwrap_or(MonotonicTime::ZERO)), if has_due => {
                let Some((hold, bytes)) = queue.pop_front() else { continue };
                if slept.is_err() || writes.write_all(&bytes).await.is_err() {
                    return;
                }
                // Record the arrival after the write, so that the measured delay includes the
                // relay's own write, which a direct connection would not need.
                link.arrive(hold, clock::now());
            }
            read = reads.read(&mut buffer), if !is_cut && !has_ended && queue.len() < CHUNKS_MAX => {
                if let Ok(read @ 1..) = read {
                    is_of_heartbeats.get_or_insert_with(|| begins_heartbeats(&buffer[..read]));
                }
                let is_held = cuts_heartbeats && is_of_heartbeats == Some(true);
                match read {
                    Ok(0) | Err(_) => has_ended = true,
                    Ok(read) if queue.is_empty() && is_instant && !is_held => {
                        if writes.write_all(&buffer[..read]).await.is_err() {
                            return;
                        }
                    }
                    Ok(read) => {
                        let hold = link.depart_through(&mut window, read, clock::now(), delay);
                        queue.push_back((hold, buffer[..read].to_vec()));
                    }
                }
            }
        }
    }
}

/// Whether a connection's first bytes are those of a broker that registers or sends heartbeats.
fn begins_heartbeats(first: &[u8]) -> bool {
    first.get(API_KEY).is_some_and(|key| HEARTBEAT_APIS.iter().any(|api| api == key))
}

#[cfg(test)]
mod tests;
