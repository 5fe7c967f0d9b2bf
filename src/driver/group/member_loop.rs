//! Members of one group on one event loop, as they are ordered to come and go.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use crossbeam::channel::Sender;

use super::directory::{Directory, Found};
use super::member::{Member, Standing, Turn};
use super::spec::GroupSpec;
use crate::config::workload::Offers;
use crate::driver::metadata::View;
use crate::engine::{App, Event, Io, Waker};
use crate::measure::group::observed::Observed;
use crate::types::MonotonicTime;

/// How long members may take to leave once all is over: a heavy drain, a commit, an answer.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// What members are ordered to do, by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// A member joins, new or once gone.
    Join(u32),
    /// It leaves in order.
    Leave(u32),
    /// It ends without a word.
    Kill(u32),
    /// It stands still: whatever comes waits for it.
    Pause(u32),
    /// It goes on.
    Resume(u32),
    /// All leave in order, and that is the end.
    Finish,
}

/// Polls for the next order, which comes with the protocols that a joining member offers.
pub(super) type Orders = Box<dyn FnMut() -> Option<(Order, Offers)> + Send>;

/// Where goes what is noted.
pub enum Notes {
    /// It is kept.
    Kept,
    /// To a file, a line each, so that it outlives the process.
    File(BufWriter<File>),
}

/// A member's place on the loop.
struct Seat {
    member: Member,
    /// What waits for it while it stands still.
    held: Option<VecDeque<Event>>,
    told: Standing,
    /// The member starts again with these once it has left.
    restart: Option<Offers>,
}

/// The program.
pub(super) struct MemberLoop {
    pub(super) spec: GroupSpec,
    pub(super) bootstrap: SocketAddr,
    pub(super) orders: Orders,
    /// Hears once how to wake this loop after an order.
    pub(super) wakers: Sender<Waker>,
    /// Hears how each member stands, whenever that changes.
    pub(super) standings: Sender<(u32, Standing)>,
    pub(super) notes: Notes,
    pub(super) observed: Vec<Observed>,
    directory: Option<Directory>,
    view: Option<View>,
    seats: Vec<Seat>,
    ends_at: Option<MonotonicTime>,
}

impl MemberLoop {
    pub(super) fn new(
        (spec, bootstrap): (GroupSpec, SocketAddr),
        orders: Orders,
        (wakers, standings): (Sender<Waker>, Sender<(u32, Standing)>),
        notes: Notes,
    ) -> MemberLoop {
        MemberLoop {
            spec,
            bootstrap,
            orders,
            wakers,
            standings,
            notes,
            observed: Vec::new(),
            directory: None,
            view: None,
            seats: Vec::new(),
            ends_at: None,
        }
    }

    fn obey(&mut self, io: &mut dyn Io, order: Order, offers: Offers) {
        let turn = &mut Turn { io, observed: &mut self.observed };
        let seat = |seats: &mut Vec<Seat>, number: u32| {
            seats.iter().position(|seat| seat.member.number() == number)
        };
        match order {
            Order::Join(number) => {
                // Cutting a clean shutdown short would lose its last commit.
                if let Some(at) = seat(&mut self.seats, number)
                    && self.seats[at].member.is_leaving
                    && self.seats[at].member.standing != Standing::Gone
                {
                    self.seats[at].restart = Some(offers);
                    return;
                }
                let mut member = Member::new(&self.spec, number, offers);
                if let Some(view) = &self.view {
                    member.on_view(turn, view);
                }
                let told = member.standing;
                let _ = self.standings.send((number, told));
                let new = Seat { member, held: None, told, restart: None };
                match seat(&mut self.seats, number) {
                    Some(at) => {
                        self.seats[at].member.end(turn);
                        self.seats[at] = new;
                    }
                    None => self.seats.push(new),
                }
            }
            Order::Leave(number) => {
                if let Some(at) = seat(&mut self.seats, number) {
                    self.seats[at].restart = None;
                    self.seats[at].member.leave(turn);
                }
            }
            Order::Kill(number) => {
                if let Some(at) = seat(&mut self.seats, number) {
                    self.seats[at].restart = None;
                    self.seats[at].member.end(turn);
                }
            }
            Order::Pause(number) => {
                if let Some(at) = seat(&mut self.seats, number) {
                    self.seats[at].held.get_or_insert_default();
                }
            }
            Order::Resume(number) => {
                let Some(at) = seat(&mut self.seats, number) else { return };
                for event in self.seats[at].held.take().unwrap_or_default() {
                    deliver(&mut self.seats[at].member, turn, event);
                }
            }
            Order::Finish => {
                self.ends_at = Some(turn.io.now().plus(LEAVE_TIMEOUT));
                for seat in &mut self.seats {
                    seat.held = None;
                    seat.restart = None;
                    seat.member.leave(turn);
                }
            }
        }
    }

    /// Starts the members whose restart waited for their shutdown.
    fn restart_stopped(&mut self, io: &mut dyn Io) {
        for at in 0..self.seats.len() {
            let seat = &self.seats[at];
            if let (Standing::Gone, Some(offers)) = (seat.member.standing, seat.restart) {
                let number = seat.member.number();
                self.obey(io, Order::Join(number), offers);
                // Its first turn must not wait for an event.
                io.waker().wake();
            }
        }
    }

    fn on_found(&mut self, io: &mut dyn Io, found: Found) {
        let turn = &mut Turn { io, observed: &mut self.observed };
        match found {
            Found::View(view) => {
                self.seats.iter_mut().for_each(|seat| seat.member.on_view(turn, &view));
                self.view = Some(view);
            }
            Found::Coordinator(address) => {
                let looking = |seat: &&mut Seat| seat.member.is_looking && seat.held.is_none();
                for seat in self.seats.iter_mut().filter(looking) {
                    seat.member.on_coordinator(turn, address);
                }
            }
        }
    }

    /// Says how members stand and writes down what they saw. Who is gone has no seat any more: a killed
    /// member would look for its coordinator again.
    fn tell(&mut self) {
        for seat in self.seats.iter_mut().filter(|seat| seat.told != seat.member.standing) {
            seat.told = seat.member.standing;
            // Nobody asks any more once the cell is over.
            let _ = self.standings.send((seat.member.number(), seat.told));
        }
        self.seats.retain(|seat| seat.told != Standing::Gone);
        if let Notes::File(file) = &mut self.notes {
            for one in self.observed.drain(..) {
                // What cannot be written is missed by who reads it: it counts as never done.
                let _ = serde_json::to_writer(&mut *file, &one).map(|()| file.write_all(b"\n"));
            }
            let _ = file.flush();
        }
    }
}

fn deliver(member: &mut Member, turn: &mut Turn<'_>, event: Event) {
    match event {
        Event::Connected { connection } => member.on_connected(turn, connection),
        Event::Closed { connection, .. } => member.on_closed(turn, connection),
        Event::Frame { connection, frame, received } => {
            member.on_frame(turn, connection, frame, received);
        }
        _ => {}
    }
}

impl App for MemberLoop {
    fn start(&mut self, io: &mut dyn Io) {
        self.directory = Some(Directory::open(io, self.bootstrap, &self.spec));
        // The thread that started the loop waits for this.
        let _ = self.wakers.send(io.waker());
    }

    fn on_event(&mut self, io: &mut dyn Io, event: Event) {
        let connection = match &event {
            Event::Connected { connection }
            | Event::Closed { connection, .. }
            | Event::Frame { connection, .. } => *connection,
            _ => return,
        };
        if let Some(directory) = self.directory.as_mut().filter(|one| one.owns(connection)) {
            let now = io.now();
            let found = match event {
                Event::Frame { frame, .. } => directory.on_frame(io, frame, now),
                Event::Closed { .. } => {
                    directory.on_closed(now);
                    None
                }
                _ => {
                    directory.on_connected();
                    None
                }
            };
            if let Some(found) = found {
                self.on_found(io, found);
            }
            return;
        }
        let Some(seat) = self.seats.iter_mut().find(|seat| seat.member.owns(connection)) else {
            return;
        };
        match &mut seat.held {
            Some(held) => held.push_back(event),
            None => {
                let turn = &mut Turn { io, observed: &mut self.observed };
                deliver(&mut seat.member, turn, event);
            }
        }
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        while let Some((order, offers)) = (self.orders)() {
            self.obey(io, order, offers);
        }
        let now = io.now();
        for seat in self.seats.iter_mut().filter(|seat| seat.held.is_none()) {
            seat.member.pump(&mut Turn { io, observed: &mut self.observed });
            if let Some(directory) = &mut self.directory {
                if seat.member.take_is_stale() {
                    directory.look_for_leaders();
                }
                if seat.member.is_looking {
                    directory.look_for_coordinator();
                }
            }
        }
        if let Some(directory) = &mut self.directory {
            directory.pump(io, now);
        }
        if self.ends_at.is_some_and(|at| at <= now) {
            let turn = &mut Turn { io, observed: &mut self.observed };
            self.seats.iter_mut().for_each(|seat| seat.member.end(turn));
        }
        self.restart_stopped(io);
        self.tell();
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let awake = self.seats.iter().filter(|seat| seat.held.is_none());
        let members = awake.filter_map(|seat| seat.member.deadline());
        let directory = self.directory.as_ref().and_then(Directory::deadline);
        members.chain(directory).chain(self.ends_at).min()
    }

    fn is_finished(&self) -> bool {
        self.ends_at.is_some() && self.seats.is_empty()
    }
}
