//! Schedules events in virtual time: packets, messages between shards, timers and disk operations.
//!
//! Connections behave like TCP. Frames in one direction arrive in order or not at all. Frames held
//! by a cut link arrive once it is restored, even if the sender has closed the connection. A
//! connection may break and lose all frames in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::clients::Call;
use super::io::{Address, SimIo};
use super::options::NetworkOptions;
use super::queue::Queue;
use super::random::Random;
use crate::cluster::shard::{Message, ShardId};
use crate::cluster::storage::simulated::Transfer;
use crate::kafka::types::{BrokerId, MonotonicTime, Offset};
use crate::runtime::engine::{self, ConnectionId};

/// The longest simulated delay of a message between two shards of a broker.
const MAIL_DELAY_MAX: Duration = Duration::from_millis(2);

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Event {
    /// A packet arrives at this end of a connection.
    Arrive(ConnectionId, Packet),
    /// A message arrives from another shard of the same broker.
    Mail(Node, Message),
    /// An event loop's timer may be due.
    Wake(Node),
    /// An event loop's I/O operation completes.
    Done(Node, engine::Event),
    /// A read, write or sync that the real storage code submitted on this event loop is executed
    /// and completes.
    Transfer(Node, Transfer),
    /// A background job of a process runs.
    Job(Node, u64),
    /// A process checks whether its disk is hung.
    WatchDisk(Node),
    /// A broker's full disk has space again.
    FreeSpace(BrokerId),
    /// A broker's process starts, unless one is already running.
    StartBroker(BrokerId),
    /// The node that owns this end of a connection times out, and closes it.
    GiveUp(ConnectionId),
    /// The metadata log is committed up to the offset. The `u64` is the controller's incarnation;
    /// the event is ignored if the controller has restarted since.
    Commit(u64, Offset),
    /// A client takes its next action.
    Client(Call),
    /// The next fault is injected.
    Fault,
    /// These cut links are restored.
    Mend(Vec<(Address, Address)>),
}

/// One event loop of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    /// The address at which the process runs.
    pub address: Address,
    /// The process's incarnation, which is the number of times that the broker has started.
    pub life: u32,
    /// The index of the event loop within the process.
    pub shard: u8,
}

impl Node {
    /// Returns the event loop of the controller `voter`, in any incarnation.
    pub fn controller(voter: u8) -> Node {
        Node { address: Address::Controller(voter), life: 0, shard: 0 }
    }
}

/// A packet on a simulated connection.
#[derive(Clone, Debug)]
pub enum Packet {
    /// A connection request.
    Open,
    /// The connection was accepted.
    Accept,
    /// A frame.
    Frame(Bytes),
    /// The connection was refused or closed.
    Close,
}

/// One end of a connection.
#[derive(Debug)]
struct End {
    /// The local and the remote address.
    link: (Address, Address),
    /// The event loop that owns this end; `None` before the accept and after the close.
    node: Option<Node>,
    /// Whether the owner has closed this end and awaits the close event.
    is_given_up: bool,
    is_closed: bool,
    /// Outgoing packets that a cut link holds back.
    held: Vec<Packet>,
    /// The arrival time of the latest outgoing packet.
    arrives: MonotonicTime,
}

#[derive(Debug)]
pub(crate) struct Agenda {
    queue: Queue<Event>,
    options: NetworkOptions,
    cut: BTreeSet<(Address, Address)>,
    ends: BTreeMap<ConnectionId, End>,
    /// The number of connections opened so far.
    opened: u64,
    /// The time of each event loop's next scheduled wake-up, kept so that it is not scheduled
    /// twice.
    wakes: BTreeMap<Node, MonotonicTime>,
    /// The arrival time of the latest message between each pair of shards, to keep messages in
    /// order.
    mail: BTreeMap<(Node, u8), MonotonicTime>,
}

/// Returns the other end of the connection.
fn peer(end: ConnectionId) -> ConnectionId {
    ConnectionId(end.0 ^ 1)
}

impl Agenda {
    /// Creates a schedule without any events or connections.
    pub fn new(options: NetworkOptions) -> Agenda {
        Agenda {
            queue: Queue::new(),
            options,
            cut: BTreeSet::new(),
            ends: BTreeMap::new(),
            opened: 0,
            wakes: BTreeMap::new(),
            mail: BTreeMap::new(),
        }
    }

    /// Returns the time of the current event.
    pub fn now(&self) -> MonotonicTime {
        self.queue.now()
    }

    /// Returns the `Io` implementation for one step of a node.
    pub fn io(&mut self) -> SimIo<'_> {
        SimIo::new(self.queue.now(), &mut self.opened)
    }

    /// Schedules `event` after `delay`.
    pub fn add(&mut self, delay: Duration, event: Event) {
        self.queue.add(delay, event);
    }

    /// Advances the clock to the next event and returns it.
    pub fn advance(&mut self) -> Option<Event> {
        self.queue.advance()
    }

    // --- connections -----------------------------------------------------------------------------

    /// Opens a connection from `from` to `to`. `end` is the initiator's end.
    pub fn open(&mut self, random: &mut Random, end: ConnectionId, from: Node, to: Address) {
        let ends = [(end, (from.address, to), Some(from)), (peer(end), (to, from.address), None)];
        for (end, link, node) in ends {
            let (held, arrives) = (Vec::new(), MonotonicTime::ZERO);
            let is_new = End { link, node, is_given_up: false, is_closed: false, held, arrives };
            self.ends.insert(end, is_new);
        }
        self.send(random, end, Packet::Open);
    }

    /// Returns the owner of `end`, unless it has closed the connection.
    pub fn node(&self, end: ConnectionId) -> Option<Node> {
        self.ends.get(&end).filter(|end| !end.is_given_up)?.node
    }

    /// Returns the local address of `end`.
    pub fn address(&self, end: ConnectionId) -> Option<Address> {
        self.ends.get(&end).map(|end| end.link.0)
    }

    /// Accepts the connection at `end` for `node`.
    pub fn accept(&mut self, random: &mut Random, end: ConnectionId, node: Node) {
        if let Some(accepting) = self.ends.get_mut(&end) {
            accepting.node = Some(node);
            self.send(random, end, Packet::Accept);
        }
    }

    /// Closes `end` at its owner's request. The owner then receives a [`Packet::Close`].
    pub fn give_up(&mut self, random: &mut Random, end: ConnectionId) {
        if self.node(end).is_some()
            && let Some(given_up) = self.ends.get_mut(&end)
        {
            given_up.is_given_up = true;
            self.queue.add(Duration::ZERO, Event::Arrive(end, Packet::Close));
            self.send(random, end, Packet::Close);
        }
    }

    /// Marks `end` as closed and returns the node to notify.
    pub fn close(&mut self, end: ConnectionId) -> Option<Node> {
        let closed = self.ends.get_mut(&end)?;
        closed.is_closed = true;
        let node = closed.node.take();
        let both = [end, peer(end)];
        if both.iter().all(|end| self.ends[end].is_closed && self.ends[end].held.is_empty()) {
            both.iter().for_each(|end| drop(self.ends.remove(end)));
        }
        node
    }

    /// Closes or refuses `end`, and notifies the peer.
    pub fn hang_up(&mut self, random: &mut Random, end: ConnectionId) {
        self.close(end);
        self.send(random, end, Packet::Close);
    }

    /// Closes all connections of the process at `address`.
    pub fn end_process(&mut self, random: &mut Random, address: Address) {
        let is_its = |end: &End| end.node.is_some_and(|node| node.address == address);
        let ends = self.ends.iter().filter(|(_, end)| is_its(end)).map(|(&id, _)| id);
        let ends: Vec<ConnectionId> = ends.collect();
        ends.into_iter().for_each(|end| self.hang_up(random, end));
    }

    /// Sends a packet to the peer of `from`. This may randomly break the connection at both ends.
    pub fn send(&mut self, random: &mut Random, from: ConnectionId, packet: Packet) {
        let Some(end) = self.ends.get_mut(&from) else { return };
        if self.cut.contains(&end.link) || !end.held.is_empty() {
            end.held.push(packet);
        } else if matches!(packet, Packet::Frame(_)) && random.chance(self.options.break_per_mille)
        {
            for end in [peer(from), from] {
                self.queue.add(Duration::ZERO, Event::Arrive(end, Packet::Close));
            }
        } else {
            self.carry(random, from, packet);
        }
    }

    /// Delivers a packet after a random delay, preserving order.
    fn carry(&mut self, random: &mut Random, from: ConnectionId, packet: Packet) {
        let options = &self.options;
        let is_slow = random.chance(options.slow_per_mille);
        let delay_max = if is_slow { options.slow_delay_max } else { options.delay_max };
        let at = self.queue.now().plus(random.between(Duration::from_micros(50), delay_max));
        if let Some(end) = self.ends.get_mut(&from) {
            end.arrives = at.max(end.arrives);
            self.queue.add_at(end.arrives, Event::Arrive(peer(from), packet));
        }
    }

    /// Closes the connection for its sender at once, but still delivers `frame` after `delay`.
    pub fn strand(&mut self, from: ConnectionId, frame: Bytes, delay: Duration) {
        let Some(end) = self.ends.get_mut(&from) else { return };
        end.is_given_up = true;
        end.arrives = self.queue.now().plus(delay).max(end.arrives);
        self.queue.add(Duration::ZERO, Event::Arrive(from, Packet::Close));
        for packet in end.held.drain(..).chain([Packet::Frame(frame), Packet::Close]) {
            self.queue.add_at(end.arrives, Event::Arrive(peer(from), packet));
        }
    }

    /// Breaks every connection of `address` at both ends, dropping the frames in flight.
    pub fn reset(&mut self, address: Address) {
        for (&id, end) in &mut self.ends {
            if end.link.0 == address || end.link.1 == address {
                end.is_given_up = true;
                self.queue.add(Duration::ZERO, Event::Arrive(id, Packet::Close));
            }
        }
    }

    /// Cuts the directed `links`.
    pub fn cut(&mut self, links: &[(Address, Address)]) {
        self.cut.extend(links);
    }

    /// Restores `links` and delivers the packets that they held.
    pub fn mend(&mut self, random: &mut Random, links: Vec<(Address, Address)>) {
        for link in links {
            self.cut.remove(&link);
            let mut held = Vec::new();
            for (&from, end) in self.ends.iter_mut().filter(|(_, end)| end.link == link) {
                held.extend(end.held.drain(..).map(|packet| (from, packet)));
            }
            held.into_iter().for_each(|(from, packet)| self.carry(random, from, packet));
        }
    }

    /// Ends all network faults: restores cut links, stops connection breaks and object store
    /// failures, and caps delays at 2 ms.
    pub fn calm(&mut self, random: &mut Random) {
        let delay_max = self.options.delay_max.min(Duration::from_millis(2));
        self.options =
            NetworkOptions { delay_max, slow_delay_max: delay_max, ..NetworkOptions::default() };
        self.mend(random, self.cut.iter().copied().collect());
    }

    /// Returns the current failure rate of object store requests, per mille.
    pub fn store_fails_per_mille(&self) -> usize {
        self.options.store_fails_per_mille
    }

    // --- event loops -----------------------------------------------------------------------------

    /// Delivers messages from one shard to others, in order.
    pub fn post(&mut self, random: &mut Random, node: Node, mail: Vec<(ShardId, Message)>) {
        for (shard, message) in mail {
            let delay = random.between(Duration::from_micros(5), MAIL_DELAY_MAX);
            let newest = self.mail.entry((node, shard.0)).or_insert(MonotonicTime::ZERO);
            *newest = self.queue.now().plus(delay).max(*newest);
            self.queue.add_at(*newest, Event::Mail(Node { shard: shard.0, ..node }, message));
        }
    }

    /// Schedules a wake-up for `at`, or now if that has passed.
    pub fn wake(&mut self, node: Node, at: MonotonicTime) {
        let at = at.max(self.now());
        if self.wakes.get(&node).is_none_or(|&wake| at < wake) {
            self.wakes.insert(node, at);
            self.queue.add_at(at, Event::Wake(node));
        }
    }

    /// Consumes the wake-up of `node` that is due now. Returns false if the event is stale, because
    /// the wake-up was since rescheduled.
    pub fn take_wake(&mut self, node: Node) -> bool {
        let is_due = self.wakes.get(&node) == Some(&self.now());
        if is_due {
            self.wakes.remove(&node);
        }
        is_due
    }
}
