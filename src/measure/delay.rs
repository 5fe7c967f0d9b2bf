//! Injected network delay: how long a frame is held, and how long it really was.
//!
//! A process has one table of [`Link`]s by peer address, as a host has one set of queueing
//! disciplines. Whoever carries frames holds them: `engine::delayed` in the event loops, and a
//! [`Timer`] on the controller's and the relay's runtime.
//!
//! A sleeping thread wakes tens of microseconds late. A link learns the median of that lateness and
//! sets its timers earlier by as much, so nothing has to spin.

mod holds;
mod timer;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use self::holds::Counters;
pub(crate) use self::holds::Holds;
pub(crate) use self::timer::Timer;
use super::clock;
use crate::types::MonotonicTime;

/// The key of a broker's [`Holds`] in its status.
pub(crate) const STATUS_KEY: &str = "link_delay.holds";
/// Lateness beyond this is a busy thread's, not a timer's.
const LEAD_MAX_NS: u64 = 100_000;
/// The n-th frame moves the lead by at most this over n, and later ones by [`STEP_LAST_NS`].
const STEP_FIRST_NS: u64 = 32_000;
const STEP_LAST_NS: u64 = 250;

static LINKS: Mutex<BTreeMap<SocketAddr, Arc<Link>>> = Mutex::new(BTreeMap::new());

/// The round trip that is added to a path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delay {
    pub(crate) round_trip: Duration,
    /// Each direction varies uniformly by up to half of this, either way.
    pub(crate) jitter: Duration,
}

/// The delay to one peer. As text `ADDRESS,ROUND_TRIP_NS,JITTER_NS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) address: SocketAddr,
    pub(crate) delay: Delay,
}

impl Route {
    /// The arguments that give a child process this route.
    pub(crate) fn arguments(self) -> [std::ffi::OsString; 2] {
        ["--link-delay".into(), self.to_string().into()]
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Delay { round_trip, jitter } = self.delay;
        write!(f, "{},{},{}", self.address, round_trip.as_nanos(), jitter.as_nanos())
    }
}

impl FromStr for Route {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Route, Self::Err> {
        let time = |ns: &str| Some(Duration::from_nanos(ns.parse::<u32>().ok()?.into()));
        let route = || {
            let (address, times) = text.split_once(',')?;
            let (round_trip, jitter) = times.split_once(',')?;
            let delay = Delay { round_trip: time(round_trip)?, jitter: time(jitter)? };
            Some(Route { address: address.parse().ok()?, delay })
        };
        route().ok_or("must be IP:PORT,ROUND_TRIP,JITTER, in nanoseconds up to 4294967295")
    }
}

/// One frame on its way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    since: MonotonicTime,
    length_ns: u64,
    /// When to pass it on.
    pub(crate) until: MonotonicTime,
}

/// Both directions of a delayed path. Threads share it without locking; a lost update costs one
/// step of the lead.
#[derive(Debug, Default)]
pub(crate) struct Link {
    delay: Delay,
    /// How much earlier than due timers are set.
    lead_ns: AtomicU64,
    arrivals: AtomicU64,
    held: Counters,
}

impl Link {
    pub(crate) fn new(delay: Delay) -> Link {
        let jitter = delay.jitter.min(delay.round_trip);
        Link { delay: Delay { jitter, ..delay }, ..Link::default() }
    }

    pub(crate) fn is_instant(&self) -> bool {
        self.delay.round_trip.is_zero()
    }

    /// A frame enters at `now`, for half the round trip and `extra`.
    pub(crate) fn depart(&self, now: MonotonicTime, extra: Duration) -> Hold {
        let Delay { round_trip, jitter } = self.delay;
        let mut length_ns = ((round_trip - jitter) / 2 + extra).as_nanos() as u64;
        if !jitter.is_zero() {
            // Frames that enter at the same instant are one packet, and share their draw.
            length_ns += mix(now.0) % (jitter.as_nanos() as u64 + 1);
        }
        let lead_ns = self.lead_ns.load(Relaxed).min(lead_max_ns(length_ns));
        Hold { since: now, length_ns, until: MonotonicTime(now.0 + length_ns - lead_ns) }
    }

    /// The frame was passed on at `now`.
    pub(crate) fn arrive(&self, hold: Hold, now: MonotonicTime) {
        if hold.length_ns == 0 {
            return;
        }
        let held_ns = now.0.saturating_sub(hold.since.0);
        self.held.record(held_ns);
        let arrivals = self.arrivals.fetch_add(1, Relaxed) + 1;
        let step_ns = held_ns.abs_diff(hold.length_ns);
        let step_ns = step_ns.min((STEP_FIRST_NS / arrivals).max(STEP_LAST_NS));
        let lead_ns = self.lead_ns.load(Relaxed);
        let lead_ns = match held_ns > hold.length_ns {
            true => (lead_ns + step_ns).min(lead_max_ns(hold.length_ns).max(lead_ns)),
            false => lead_ns.saturating_sub(step_ns),
        };
        self.lead_ns.store(lead_ns, Relaxed);
    }

    /// Adds how long its frames were held so far.
    pub(crate) fn add_to(&self, holds: &mut Holds) {
        holds.add(self.delay.round_trip, &self.held);
    }
}

fn lead_max_ns(length_ns: u64) -> u64 {
    LEAD_MAX_NS.min(length_ns / 4 * 3)
}

/// The finaliser of SplitMix64.
fn mix(seed: u64) -> u64 {
    let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Routes that are in this process's table until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Installed(Vec<(SocketAddr, Arc<Link>)>);

impl Installed {
    /// For event loops that start from now on. Routes without a delay are left out.
    pub(crate) fn new(routes: &[Route]) -> Installed {
        let delayed = routes.iter().filter(|route| !route.delay.round_trip.is_zero());
        let own: Vec<_> = delayed.map(|it| (it.address, Arc::new(Link::new(it.delay)))).collect();
        links().extend(own.iter().cloned());
        Installed(own)
    }

    pub(crate) fn holds(&self) -> Holds {
        let mut holds = Holds::default();
        self.0.iter().for_each(|(_, link)| link.add_to(&mut holds));
        holds
    }
}

impl Drop for Installed {
    fn drop(&mut self) {
        links().retain(|_, link| !self.0.iter().any(|(_, own)| Arc::ptr_eq(own, link)));
    }
}

fn links() -> MutexGuard<'static, BTreeMap<SocketAddr, Arc<Link>>> {
    LINKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether this process delays anything.
pub(crate) fn is_active() -> bool {
    !links().is_empty()
}

pub(crate) fn link_to(address: SocketAddr) -> Option<Arc<Link>> {
    links().get(&address).cloned()
}

pub(crate) fn routes() -> Vec<Route> {
    links().iter().map(|(&address, link)| Route { address, delay: link.delay }).collect()
}

/// How long this process has held its frames, as an entry of a broker's status.
pub(crate) fn status() -> (&'static str, String) {
    let mut holds = Holds::default();
    links().values().for_each(|link| link.add_to(&mut holds));
    (STATUS_KEY, holds.to_string())
}

/// Waits while one frame travels to or from `peer`. Returns at once if that is not delayed.
pub(crate) async fn cross(peer: SocketAddr) -> io::Result<()> {
    let Some(link) = link_to(peer) else { return Ok(()) };
    let hold = link.depart(clock::now(), Duration::ZERO);
    Timer::default().sleep_until(hold.until).await?;
    link.arrive(hold, clock::now());
    Ok(())
}

#[cfg(test)]
mod tests;
