//! A connection to one node that reconnects after a backoff.
//!
//! A link tracks only the connection's state. A [`Dial`] opens and closes the connection.

use std::net::SocketAddr;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use crate::kafka::types::MonotonicTime;
use crate::runtime::engine::tls::Tls;
use crate::runtime::engine::{ConnectionId, Io};

/// The pause before a lost connection is reopened. It is long enough to leave the CPU to a
/// restarting broker, and short compared with any outage worth reporting.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// The longest pause before reconnecting, which is the default of the Java client's
/// `reconnect.backoff.max.ms`. Each pause is multiplied by a random factor from `JAVA_JITTER`, so
/// that clients do not all reconnect at once.
const JAVA_PAUSE_MAX: Duration = Duration::from_secs(1);
const JAVA_JITTER: Range<f64> = 0.8..1.2;

/// Opens and closes connections, on an engine or a simulated network. Outcomes arrive later as
/// events.
pub trait Dial<C> {
    /// Starts to connect to `address`, and returns the new connection's handle.
    fn dial(&mut self, address: SocketAddr) -> C;

    /// Starts to connect with the TLS settings `tls`, which include the server name. A simulated
    /// network ignores `tls`.
    fn dial_encrypted(&mut self, address: SocketAddr, _tls: &Tls) -> C {
        self.dial(address)
    }

    /// Closes a connection, whether or not it is established.
    fn hang_up(&mut self, connection: C);
}

impl Dial<ConnectionId> for dyn Io + '_ {
    fn dial(&mut self, address: SocketAddr) -> ConnectionId {
        self.connect(address)
    }

    fn dial_encrypted(&mut self, address: SocketAddr, tls: &Tls) -> ConnectionId {
        self.encrypt(tls.clone());
        self.connect(address)
    }

    fn hang_up(&mut self, connection: ConnectionId) {
        self.close(connection);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State<C> {
    Down { retry_at: MonotonicTime },
    Connecting(C),
    Up(C),
}

/// A reconnecting connection to one address.
#[derive(Debug)]
pub struct Link<C = ConnectionId> {
    address: SocketAddr,
    dialled: SocketAddr,
    /// The TLS settings. All links of an event loop must have them or none, because the engine
    /// keeps using the last settings that it was given.
    tls: AssertUnwindSafe<Option<Tls>>,
    state: State<C>,
    next_correlation_id: i32,
    /// The next pause before reconnecting, if the link backs off exponentially. The pause doubles
    /// with each connection that ends without a response.
    growing_pause: Option<Duration>,
}

impl<C: Copy + PartialEq> Link<C> {
    /// Creates a link, and starts to connect to `address`.
    pub fn open(dial: &mut (impl Dial<C> + ?Sized), address: SocketAddr) -> Link<C> {
        Link::open_with(dial, address, None)
    }

    /// Creates a link, and starts to connect to `address`, over TLS if `tls` is present.
    pub(crate) fn open_with(
        dial: &mut (impl Dial<C> + ?Sized),
        address: SocketAddr,
        tls: Option<Tls>,
    ) -> Link<C> {
        let state = State::Down { retry_at: MonotonicTime::ZERO };
        let tls = AssertUnwindSafe(tls);
        let mut link = Link {
            address,
            dialled: address,
            tls,
            state,
            next_correlation_id: 0,
            growing_pause: None,
        };
        link.reopen_if_due(dial, MonotonicTime::ZERO);
        link
    }

    /// Makes the link back off exponentially as Kafka's Java client does, which spares a cluster
    /// that is in use.
    pub(crate) fn back_off_as_java(&mut self) {
        self.growing_pause = Some(RECONNECT_PAUSE);
    }

    /// Resets the growing pause before reconnecting, once a response has arrived. A successful
    /// connect does not reset it, because a broker at its connection limit accepts connections and
    /// then closes them.
    pub(crate) fn on_response(&mut self) {
        if let Some(growing) = &mut self.growing_pause {
            *growing = RECONNECT_PAUSE;
        }
    }

    /// Sets the TLS settings, with the server's name, for the next reconnection.
    pub(crate) fn set_tls(&mut self, tls: Option<Tls>) {
        *self.tls = tls;
    }

    /// Returns the address to which the link connects next.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the latest connection, even if the link has been redirected since.
    pub(crate) fn dialled(&self) -> SocketAddr {
        self.dialled
    }

    /// Returns whether `connection` is this link's current connection.
    pub fn owns(&self, connection: C) -> bool {
        self.connection() == Some(connection)
    }

    /// Returns the current connection, even if it is still being established.
    pub(crate) fn connection(&self) -> Option<C> {
        match self.state {
            State::Connecting(connection) | State::Up(connection) => Some(connection),
            State::Down { .. } => None,
        }
    }

    /// Returns the connection if it is established and can carry requests.
    pub fn up(&self) -> Option<C> {
        match self.state {
            State::Up(connection) => Some(connection),
            State::Connecting(_) | State::Down { .. } => None,
        }
    }

    /// Marks the connection as established.
    pub fn on_connected(&mut self) {
        if let State::Connecting(connection) = self.state {
            self.state = State::Up(connection);
        }
    }

    /// Sets the address for the next reconnection. The current connection stays open.
    pub fn redirect(&mut self, address: SocketAddr) {
        self.address = address;
    }

    /// Changes the address. If it differs and the link is down, the rest of the pause before
    /// reconnecting is skipped.
    pub fn moved_to(&mut self, address: SocketAddr) {
        if address != self.address
            && let State::Down { retry_at } = &mut self.state
        {
            *retry_at = MonotonicTime::ZERO;
        }
        self.redirect(address);
    }

    /// Marks the connection as closed, and starts the pause before reconnecting.
    pub fn on_closed(&mut self, now: MonotonicTime) {
        let mut pause = RECONNECT_PAUSE;
        if let Some(growing) = &mut self.growing_pause {
            pause = growing.mul_f64(rand::random_range(JAVA_JITTER));
            *growing = (2 * *growing).min(JAVA_PAUSE_MAX);
        }
        self.state = State::Down { retry_at: now.plus(pause) };
    }

    /// Closes the connection, and starts the pause before reconnecting.
    pub fn give_up(&mut self, dial: &mut (impl Dial<C> + ?Sized), now: MonotonicTime) {
        if let Some(connection) = self.connection() {
            dial.hang_up(connection);
        }
        self.on_closed(now);
    }

    /// Starts to reconnect if the link is down and its pause before reconnecting has ended.
    pub fn reopen_if_due(&mut self, dial: &mut (impl Dial<C> + ?Sized), now: MonotonicTime) {
        if self.reopen_at().is_some_and(|at| at <= now) {
            self.dialled = self.address;
            self.state = State::Connecting(match &*self.tls {
                Some(tls) => dial.dial_encrypted(self.address, tls),
                None => dial.dial(self.address),
            });
        }
    }

    /// Returns the time at which the link is due to reconnect through [`Link::reopen_if_due`], or
    /// `None` if it is not down.
    pub fn reopen_at(&self) -> Option<MonotonicTime> {
        match self.state {
            State::Down { retry_at } => Some(retry_at),
            State::Connecting(_) | State::Up(_) => None,
        }
    }

    /// Returns a correlation id that no unanswered request of this link has.
    pub fn correlation_id(&mut self) -> i32 {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1) & i32::MAX;
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake network that numbers connections in the order in which they are opened.
    #[derive(Default)]
    struct Network {
        dialled: Vec<u16>,
        closed: Vec<usize>,
    }

    impl Dial<usize> for Network {
        fn dial(&mut self, address: SocketAddr) -> usize {
            self.dialled.push(address.port());
            self.dialled.len() - 1
        }

        fn hang_up(&mut self, connection: usize) {
            self.closed.push(connection);
        }
    }

    fn port(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    const LOST: MonotonicTime = MonotonicTime(1_000_000_000);

    fn lost() -> (Network, Link<usize>) {
        let mut network = Network::default();
        let mut link = Link::open(&mut network, port(1));
        link.on_connected();
        link.on_closed(LOST);
        (network, link)
    }

    #[test]
    fn requests_go_over_a_connection_that_is_up_only() {
        let mut network = Network::default();
        let mut link = Link::open(&mut network, port(1));
        assert_eq!((link.up(), link.owns(0), link.reopen_at()), (None, true, None));
        link.on_connected();
        assert_eq!((link.up(), link.owns(0), link.owns(1)), (Some(0), true, false));
        link.on_closed(LOST);
        assert_eq!((link.up(), link.owns(0)), (None, false), "a late event is nobody's");
    }

    #[test]
    fn a_lost_connection_is_tried_again_after_a_pause_once() {
        let (mut network, mut link) = lost();
        link.reopen_if_due(&mut network, LOST);
        assert_eq!(network.dialled, [1], "not at once");
        let due = link.reopen_at().expect("it is down");
        assert!(due > LOST);
        link.redirect(port(2));
        link.reopen_if_due(&mut network, due);
        link.reopen_if_due(&mut network, due);
        assert_eq!(network.dialled, [1, 2]);
        assert!(link.owns(1) && network.closed.is_empty());
    }

    #[test]
    fn javas_backoff_doubles_up_to_a_second_until_a_connection_has_responded() {
        let (mut network, mut link) = lost();
        link.back_off_as_java();
        for _ in 0..2 {
            for ms in [50, 100, 200, 400, 800, 1_000, 1_000] {
                link.reopen_if_due(&mut network, link.reopen_at().unwrap());
                link.on_connected();
                link.on_closed(LOST);
                let pause = link.reopen_at().unwrap().since(LOST).as_millis();
                assert!((ms * 8 / 10..=ms * 12 / 10).contains(&pause), "{pause} for {ms}");
            }
            link.on_response();
        }
    }

    #[test]
    fn what_listens_elsewhere_now_is_tried_at_once() {
        let (mut network, mut link) = lost();
        link.moved_to(port(1));
        link.reopen_if_due(&mut network, LOST);
        assert_eq!(network.dialled, [1], "it is where it was");
        link.moved_to(port(2));
        link.reopen_if_due(&mut network, LOST);
        assert_eq!(network.dialled, [1, 2]);
    }

    #[test]
    fn a_connection_that_is_given_up_is_closed_up_or_not() {
        let mut network = Network::default();
        let mut link = Link::open(&mut network, port(1));
        link.give_up(&mut network, LOST);
        assert_eq!((&network.closed[..], link.owns(0)), (&[0][..], false));
        link.give_up(&mut network, LOST);
        assert_eq!(network.closed, [0], "there is none to close");
    }
}
