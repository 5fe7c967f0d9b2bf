//! Runs group members on a thread, or a single member as its own process.

use std::fs::File;
use std::io::BufWriter;
use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, unbounded};

pub use super::member::{Membership, Standing};
pub use super::member_loop::Order;
use super::member_loop::{MemberLoop, Notes};
use super::spec::GroupSpec;
use crate::config::workload::Offers;
use crate::load::driver::error::DriverError;
use crate::runtime::engine::{Limits, LoopOptions, Waker, delayed};
use crate::runtime::measure::group::observed::Observed;
use crate::runtime::measure::{clock, threads};

/// The size limit of a response frame, in bytes. It is twice the size limit of a fetch, which a
/// response may exceed by one batch.
const FRAME_BYTES_MAX: usize = 64 << 20;
/// The time after which a connection is closed if a partly received frame makes no progress.
const HALF_FRAME_IDLE_MAX: Duration = Duration::from_secs(30);

/// A handle to the group members that run on a thread of their own.
pub struct Members {
    orders: Sender<(Order, Offers)>,
    waker: Waker,
    standings: Receiver<(u32, Standing)>,
    /// The members' thread, or `None` once it has been joined.
    thread: Option<JoinHandle<Result<Vec<Observed>, DriverError>>>,
}

impl Drop for Members {
    fn drop(&mut self) {
        // Ask the members to leave, but do not wait for them.
        if self.thread.is_some() {
            self.order(Order::Finish);
        }
    }
}

impl Members {
    /// Starts the thread. Members join only on [`Order::Join`].
    ///
    /// Errors: [`DriverError`] if the thread or its event loop cannot be started.
    pub fn start(bootstrap: SocketAddr, spec: GroupSpec) -> Result<Members, DriverError> {
        let (orders, ordered) = unbounded();
        let ordered = Box::new(move || ordered.try_recv().ok());
        let (wakers, woken) = unbounded();
        let (publisher, standings) = unbounded();
        let member_loop =
            MemberLoop::new((spec, bootstrap), ordered, (wakers, publisher), Notes::Kept);
        let thread =
            threads::start("members", move || run(member_loop)).map_err(DriverError::Thread)?;
        match woken.recv() {
            Ok(waker) => Ok(Members { orders, waker, standings, thread: Some(thread) }),
            Err(_) => Err(joined(thread).err().unwrap_or(DriverError::Stopped)),
        }
    }

    /// Queues a command. Commands run in order.
    pub fn order(&self, order: Order) {
        self.order_offering(order, Offers::Policy);
    }

    /// Works like [`Members::order`], and also sets the protocols that a joining member offers.
    pub(crate) fn order_offering(&self, order: Order, offers: Offers) {
        // If the thread has exited, `finish` reports why.
        let _ = self.orders.send((order, offers));
        self.waker.wake();
    }

    /// Returns the members' state changes since the last call.
    pub fn standings(&self) -> impl Iterator<Item = (u32, Standing)> + '_ {
        self.standings.try_iter()
    }

    /// Stops all members cleanly and returns their observations in time order.
    ///
    /// Errors: [`DriverError::Engine`].
    pub fn finish(mut self) -> Result<Vec<Observed>, DriverError> {
        self.order(Order::Finish);
        self.thread.take().map_or(Err(DriverError::Stopped), joined)
    }
}

fn joined(
    thread: JoinHandle<Result<Vec<Observed>, DriverError>>,
) -> Result<Vec<Observed>, DriverError> {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs a member on the calling thread until `orders` stop it. The member offers the protocols of
/// `offers`. What it observes is written to `notes` before any request that results from it is sent
/// to the cluster.
///
/// Errors: [`DriverError::Engine`].
pub(crate) fn run_alone(
    bootstrap: SocketAddr,
    spec: GroupSpec,
    notes: File,
    orders: Receiver<Order>,
    wakers: Sender<Waker>,
    offers: Offers,
) -> Result<(), DriverError> {
    let orders = Box::new(move || orders.try_recv().ok().map(|order| (order, offers)));
    let (publisher, _) = unbounded();
    let notes = Notes::File(BufWriter::new(notes));
    run(MemberLoop::new((spec, bootstrap), orders, (wakers, publisher), notes)).map(|_| ())
}

fn run(member_loop: MemberLoop) -> Result<Vec<Observed>, DriverError> {
    let _ = clock::use_finest_timers();
    let limits =
        Limits { frame_bytes_max: FRAME_BYTES_MAX, half_frame_idle_max: HALF_FRAME_IDLE_MAX };
    Ok(delayed::run_client(member_loop, limits, LoopOptions::default())?.observed)
}
