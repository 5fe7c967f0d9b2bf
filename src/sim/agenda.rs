//! What is to happen, in virtual time: packets under way, mail between loops, timers, operations of the
//! disk. Whoever does it is not known here.
//!
//! Connections are as TCP has them: frames of one direction arrive in order or not at all; what a cut
//! link holds back arrives when it is mended, though whoever sent it may have given up the connection
//! long before; a connection may break with everything on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::clients::Call;
use super::io::{Address, SimIo};
use super::options::NetworkOptions;
use super::queue::Queue;
use super::random::Random;
use crate::engine::{self, ConnectionId};
use crate::host::{Message, ShardId};
use crate::storage::simulated::Transfer;
use crate::types::{BrokerId, MonotonicTime, Offset};

/// Longest time a message takes between two loops of a broker.
const MAIL_DELAY_MAX: Duration = Duration::from_millis(2);

/// What happens.
#[derive(Debug)]
pub(crate) enum Event {
    /// A packet arrives at this end of a connection.
    Arrive(ConnectionId, Packet),
    /// A message of another shard of its broker arrives.
    Mail(Node, Message),
    /// A loop may have something due.
    Wake(Node),
    /// An operation of a loop is done.
    Done(Node, engine::Event),
    /// An operation of a loop on a real file is executed and completes.
    Transfer(Node, Transfer),
    /// A background job of a process runs.
    Job(Node, u64),
    /// A broker's full drive has space again.
    FreeSpace(BrokerId),
    /// A broker's process starts, if none runs.
    StartBroker(BrokerId),
    /// Whoever has this end of a connection has waited for long enough.
    GiveUp(ConnectionId),
    /// The metadata log is committed up to here, if the controller's machine is still that one.
    Commit(u64, Offset),
    /// A client does something.
    Client(Call),
    /// Something fails.
    Fault,
    /// These cut links work again.
    Mend(Vec<(Address, Address)>),
}

/// One event loop of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    /// Where it runs.
    pub address: Address,
    /// A broker's process starts, up to its own.
    pub life: u32,
    /// Which of the process's loops.
    pub shard: u8,
}

impl Node {
    /// The loop of a voter: whatever process runs there.
    pub fn controller(voter: u8) -> Node {
        Node { address: Address::Controller(voter), life: 0, shard: 0 }
    }
}

/// What goes over a connection.
#[derive(Clone, Debug)]
pub enum Packet {
    /// Somebody wants to connect.
    Open,
    /// Somebody listens there.
    Accept,
    /// A frame.
    Frame(Bytes),
    /// The end: nobody listens, or whoever was there is gone.
    Close,
}

/// One end of a connection.
#[derive(Debug)]
struct End {
    /// From here to the other end.
    link: (Address, Address),
    /// Who has it; nobody yet, or nobody any more.
    node: Option<Node>,
    /// Whoever has it wants it no more, and has not been told of its end yet.
    is_given_up: bool,
    is_closed: bool,
    /// Sent from here into a cut link.
    held: Vec<Packet>,
    /// When the newest packet from here arrives.
    arrives: MonotonicTime,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Agenda {
    queue: Queue<Event>,
    options: NetworkOptions,
    cut: BTreeSet<(Address, Address)>,
    ends: BTreeMap<ConnectionId, End>,
    /// Connections so far.
    opened: u64,
    /// Wake-ups that are scheduled, so that each is scheduled once.
    wakes: BTreeMap<Node, MonotonicTime>,
    /// When the newest message between two loops arrives: none overtakes another.
    mail: BTreeMap<(Node, u8), MonotonicTime>,
}

/// The other end.
fn peer(end: ConnectionId) -> ConnectionId {
    ConnectionId(end.0 ^ 1)
}

impl Agenda {
    /// Nothing is to happen yet.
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

    /// The time of the event at hand.
    pub fn now(&self) -> MonotonicTime {
        self.queue.now()
    }

    /// The event loop of a node for a step now.
    pub fn io(&mut self) -> SimIo<'_> {
        SimIo::new(self.queue.now(), &mut self.opened)
    }

    /// Has an event happen after `delay`.
    pub fn add(&mut self, delay: Duration, event: Event) {
        self.queue.add(delay, event);
    }

    /// Goes on to the next event, if there is one.
    pub fn advance(&mut self) -> Option<Event> {
        self.queue.advance()
    }

    // --- connections -----------------------------------------------------------------------------

    /// `from` begins a connection to `to`; `end` is its end of it.
    pub fn open(&mut self, random: &mut Random, end: ConnectionId, from: Node, to: Address) {
        let ends = [(end, (from.address, to), Some(from)), (peer(end), (to, from.address), None)];
        for (end, link, node) in ends {
            let (held, arrives) = (Vec::new(), MonotonicTime::ZERO);
            let is_new = End { link, node, is_given_up: false, is_closed: false, held, arrives };
            self.ends.insert(end, is_new);
        }
        self.send(random, end, Packet::Open);
    }

    /// Who has an end, and has not given it up.
    pub fn node(&self, end: ConnectionId) -> Option<Node> {
        self.ends.get(&end).filter(|end| !end.is_given_up)?.node
    }

    /// Where an end is.
    pub fn address(&self, end: ConnectionId) -> Option<Address> {
        self.ends.get(&end).map(|end| end.link.0)
    }

    /// Somebody accepts at this end.
    pub fn accept(&mut self, random: &mut Random, end: ConnectionId, node: Node) {
        if let Some(accepting) = self.ends.get_mut(&end) {
            accepting.node = Some(node);
            self.send(random, end, Packet::Accept);
        }
    }

    /// Whoever has `end` gives the connection up, and is told with the next [`Packet::Close`].
    pub fn give_up(&mut self, random: &mut Random, end: ConnectionId) {
        if self.node(end).is_some()
            && let Some(given_up) = self.ends.get_mut(&end)
        {
            given_up.is_given_up = true;
            self.queue.add(Duration::ZERO, Event::Arrive(end, Packet::Close));
            self.send(random, end, Packet::Close);
        }
    }

    /// An end is gone; gives whom to tell.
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

    /// Nobody is there any more, or nobody was: the other end hears of it.
    pub fn hang_up(&mut self, random: &mut Random, end: ConnectionId) {
        self.close(end);
        self.send(random, end, Packet::Close);
    }

    /// The process there is gone, and with it every connection it had.
    pub fn end_process(&mut self, random: &mut Random, address: Address) {
        let is_its = |end: &End| end.node.is_some_and(|node| node.address == address);
        let ends = self.ends.iter().filter(|(_, end)| is_its(end)).map(|(&id, _)| id);
        let ends: Vec<ConnectionId> = ends.collect();
        ends.into_iter().for_each(|end| self.hang_up(random, end));
    }

    /// A packet leaves `from` for the other end. A connection that breaks closes at both.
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

    /// A packet gets through, behind those before it.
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

    /// The connection breaks for its sender at once, while `frame` still arrives after `delay`.
    pub fn strand(&mut self, from: ConnectionId, frame: Bytes, delay: Duration) {
        let Some(end) = self.ends.get_mut(&from) else { return };
        end.is_given_up = true;
        end.arrives = self.queue.now().plus(delay).max(end.arrives);
        self.queue.add(Duration::ZERO, Event::Arrive(from, Packet::Close));
        for packet in end.held.drain(..).chain([Packet::Frame(frame), Packet::Close]) {
            self.queue.add_at(end.arrives, Event::Arrive(peer(from), packet));
        }
    }

    /// Every connection of `address` breaks at both ends, with all that is on it.
    pub fn reset(&mut self, address: Address) {
        for (&id, end) in &mut self.ends {
            if end.link.0 == address || end.link.1 == address {
                end.is_given_up = true;
                self.queue.add(Duration::ZERO, Event::Arrive(id, Packet::Close));
            }
        }
    }

    /// Nothing gets from one to the other any more.
    pub fn cut(&mut self, links: &[(Address, Address)]) {
        self.cut.extend(links);
    }

    /// Cut links work again, with all that they held back.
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

    /// Nothing is slow, broken or cut from now on.
    pub fn calm(&mut self, random: &mut Random) {
        let delay_max = self.options.delay_max.min(Duration::from_millis(2));
        self.options =
            NetworkOptions { delay_max, slow_delay_max: delay_max, ..NetworkOptions::default() };
        self.mend(random, self.cut.iter().copied().collect());
    }

    /// Requests to the object store that are not answered well now, of a thousand.
    pub fn store_fails_per_mille(&self) -> usize {
        self.options.store_fails_per_mille
    }

    // --- loops -----------------------------------------------------------------------------------

    /// Messages of one loop of a broker to others; none overtakes another.
    pub fn post(&mut self, random: &mut Random, node: Node, mail: Vec<(ShardId, Message)>) {
        for (shard, message) in mail {
            let delay = random.between(Duration::from_micros(5), MAIL_DELAY_MAX);
            let newest = self.mail.entry((node, shard.0)).or_insert(MonotonicTime::ZERO);
            *newest = self.queue.now().plus(delay).max(*newest);
            self.queue.add_at(*newest, Event::Mail(Node { shard: shard.0, ..node }, message));
        }
    }

    /// A loop has something due then, or now if that is past.
    pub fn wake(&mut self, node: Node, at: MonotonicTime) {
        let at = at.max(self.now());
        if self.wakes.get(&node).is_none_or(|&wake| at < wake) {
            self.wakes.insert(node, at);
            self.queue.add_at(at, Event::Wake(node));
        }
    }

    /// Whether the wake-up at hand is the one meant: another has come before it otherwise.
    pub fn take_wake(&mut self, node: Node) -> bool {
        let is_due = self.wakes.get(&node) == Some(&self.now());
        if is_due {
            self.wakes.remove(&node);
        }
        is_due
    }
}
