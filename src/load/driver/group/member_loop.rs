//! Runs the members of one group on one event loop, and starts and stops them on command.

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
use crate::kafka::types::MonotonicTime;
use crate::load::driver::metadata::View;
use crate::runtime::engine::{App, Event, Io, Waker};
use crate::runtime::measure::group::observed::Observed;

/// How long members may take to drain, commit and leave at the end of a cell.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// A command for the member with the given number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Start or restart the member.
    Join(u32),
    /// Leave the group cleanly.
    Leave(u32),
    /// Stop without leaving the group.
    Kill(u32),
    /// Stop handling events, which are queued meanwhile.
    Pause(u32),
    /// Handle the queued events and continue.
    Resume(u32),
    /// All members leave cleanly, and the loop ends.
    Finish,
}

/// A function that returns the next pending order, if there is one, together with the protocols
/// that a joining member is to offer.
pub(super) type Orders = Box<dyn FnMut() -> Option<(Order, Offers)> + Send>;

/// Where the members' observations are stored.
pub enum Notes {
    /// The observations are kept in memory.
    Kept,
    /// The observations are written to a file, one per line, so that they survive if the process is
    /// killed.
    File(BufWriter<File>),
}

/// A member and the loop's state for it.
struct Slot {
    member: Member,
    /// The queued events, while the member is paused.
    held: Option<VecDeque<Event>>,
    published: Standing,
    /// The rebalance protocols that the member will offer when it restarts, if a restart is waiting
    /// for it to finish leaving the group.
    restart: Option<Offers>,
}

/// The engine application that hosts the members.
pub(super) struct MemberLoop {
    pub(super) spec: GroupSpec,
    pub(super) bootstrap: SocketAddr,
    pub(super) orders: Orders,
    /// Sends the loop's waker to the commanding thread, once at startup.
    pub(super) wakers: Sender<Waker>,
    /// Publishes every change of a member's state.
    pub(super) standings: Sender<(u32, Standing)>,
    pub(super) notes: Notes,
    pub(super) observed: Vec<Observed>,
    directory: Option<Directory>,
    view: Option<View>,
    slots: Vec<Slot>,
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
            slots: Vec::new(),
            ends_at: None,
        }
    }

    fn execute(&mut self, io: &mut dyn Io, order: Order, offers: Offers) {
        let turn = &mut Turn { io, observed: &mut self.observed };
        let slot = |slots: &mut Vec<Slot>, number: u32| {
            slots.iter().position(|slot| slot.member.number() == number)
        };
        match order {
            Order::Join(number) => {
                // If the member is still leaving, restart it only afterwards: cutting a clean
                // shutdown short would lose its last commit.
                if let Some(at) = slot(&mut self.slots, number)
                    && self.slots[at].member.is_leaving
                    && self.slots[at].member.standing != Standing::Gone
                {
                    self.slots[at].restart = Some(offers);
                    return;
                }
                let mut member = Member::new(&self.spec, number, offers);
                if let Some(view) = &self.view {
                    member.on_view(turn, view);
                }
                let published = member.standing;
                let _ = self.standings.send((number, published));
                let new = Slot { member, held: None, published, restart: None };
                match slot(&mut self.slots, number) {
                    Some(at) => {
                        self.slots[at].member.end(turn);
                        self.slots[at] = new;
                    }
                    None => self.slots.push(new),
                }
            }
            Order::Leave(number) => {
                if let Some(at) = slot(&mut self.slots, number) {
                    self.slots[at].restart = None;
                    self.slots[at].member.leave(turn);
                }
            }
            Order::Kill(number) => {
                if let Some(at) = slot(&mut self.slots, number) {
                    self.slots[at].restart = None;
                    self.slots[at].member.end(turn);
                }
            }
            Order::Pause(number) => {
                if let Some(at) = slot(&mut self.slots, number) {
                    self.slots[at].held.get_or_insert_default();
                }
            }
            Order::Resume(number) => {
                let Some(at) = slot(&mut self.slots, number) else { return };
                for event in self.slots[at].held.take().unwrap_or_default() {
                    deliver(&mut self.slots[at].member, turn, event);
                }
            }
            Order::Finish => {
                self.ends_at = Some(turn.io.now().plus(LEAVE_TIMEOUT));
                for slot in &mut self.slots {
                    slot.held = None;
                    slot.restart = None;
                    slot.member.leave(turn);
                }
            }
        }
    }

    /// Starts the members whose restart waited for their shutdown.
    fn restart_stopped(&mut self, io: &mut dyn Io) {
        for at in 0..self.slots.len() {
            let slot = &self.slots[at];
            if let (Standing::Gone, Some(offers)) = (slot.member.standing, slot.restart) {
                let number = slot.member.number();
                self.execute(io, Order::Join(number), offers);
                // Wake the loop, so that the restarted member runs without waiting for an event.
                io.waker().wake();
            }
        }
    }

    fn on_found(&mut self, io: &mut dyn Io, found: Found) {
        let turn = &mut Turn { io, observed: &mut self.observed };
        match found {
            Found::View(view) => {
                self.slots.iter_mut().for_each(|slot| slot.member.on_view(turn, &view));
                self.view = Some(view);
            }
            Found::Coordinator(address) => {
                let looking =
                    |slot: &&mut Slot| slot.member.awaits_coordinator && slot.held.is_none();
                for slot in self.slots.iter_mut().filter(looking) {
                    slot.member.on_coordinator(turn, address);
                }
            }
        }
    }

    /// Publishes state changes and writes out observations. Stopped members are removed, since a
    /// killed one would otherwise look for its coordinator again.
    fn publish(&mut self) {
        for slot in self.slots.iter_mut().filter(|slot| slot.published != slot.member.standing) {
            slot.published = slot.member.standing;
            // The receiver is gone once the cell has ended.
            let _ = self.standings.send((slot.member.number(), slot.published));
        }
        self.slots.retain(|slot| slot.published != Standing::Gone);
        if let Notes::File(file) = &mut self.notes {
            for one in self.observed.drain(..) {
                // A failed write is ignored. The process that reads the file then does not learn of
                // this observation.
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
        // The thread that started the loop is waiting for this waker.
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
        let Some(slot) = self.slots.iter_mut().find(|slot| slot.member.owns(connection)) else {
            return;
        };
        match &mut slot.held {
            Some(held) => held.push_back(event),
            None => {
                let turn = &mut Turn { io, observed: &mut self.observed };
                deliver(&mut slot.member, turn, event);
            }
        }
    }

    fn on_batch_end(&mut self, io: &mut dyn Io) {
        while let Some((order, offers)) = (self.orders)() {
            self.execute(io, order, offers);
        }
        let now = io.now();
        for slot in self.slots.iter_mut().filter(|slot| slot.held.is_none()) {
            slot.member.pump(&mut Turn { io, observed: &mut self.observed });
            if let Some(directory) = &mut self.directory {
                if slot.member.take_is_stale() {
                    directory.refresh_leaders();
                }
                if slot.member.awaits_coordinator {
                    directory.refresh_coordinator();
                }
            }
        }
        if let Some(directory) = &mut self.directory {
            directory.pump(io, now);
        }
        if self.ends_at.is_some_and(|at| at <= now) {
            let turn = &mut Turn { io, observed: &mut self.observed };
            self.slots.iter_mut().for_each(|slot| slot.member.end(turn));
        }
        self.restart_stopped(io);
        self.publish();
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        let awake = self.slots.iter().filter(|slot| slot.held.is_none());
        let members = awake.filter_map(|slot| slot.member.deadline());
        let directory = self.directory.as_ref().and_then(Directory::deadline);
        members.chain(directory).chain(self.ends_at).min()
    }

    fn is_finished(&self) -> bool {
        self.ends_at.is_some() && self.slots.is_empty()
    }
}
