//! Injected network delay: decides how long each frame is held back, and records how long it really
//! was.
//!
//! A process has one table of [`Link`]s by peer address, as a host has one set of queueing
//! disciplines. The code that transports frames also holds them back: `engine::delayed` in the
//! event loops, and a [`Timer`] on the runtimes of the controller, the object store and the relay.
//!
//! A sleeping thread wakes tens of microseconds late. A link learns the median of that lateness
//! (its *lead*) and sets its timers earlier by that much, so nothing has to spin.

mod holds;
mod timer;
mod window;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use self::holds::Counters;
pub(crate) use self::holds::Holds;
pub(crate) use self::timer::Timer;
pub(crate) use self::window::Window;
use super::clock;
use crate::kafka::types::MonotonicTime;

/// The key under which a broker's status reports its [`Holds`]: the histograms of how long it
/// really delayed its frames.
pub(crate) const STATUS_KEY: &str = "link_delay.holds";
/// The placeholder address under which the table holds the link to the buckets outside a broker's
/// zone, which have no real address.
pub(crate) const OTHER_BUCKETS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
/// The most nanoseconds by which a link sets its timers early. Lateness beyond this comes from a
/// busy thread rather than from the timer.
const LEAD_MAX_NS: u64 = 100_000;
/// The most nanoseconds by which the first frame adjusts a link's lead (how early its timers are
/// set). The n-th frame adjusts it by at most this divided by n, until that limit has fallen to
/// [`STEP_LAST_NS`].
const STEP_FIRST_NS: u64 = 32_000;
const STEP_LAST_NS: u64 = 250;

static LINKS: Mutex<BTreeMap<SocketAddr, Arc<Link>>> = Mutex::new(BTreeMap::new());

/// The workload setting that gives a link its added round trip: the one between zones, or the one
/// to the controller. The delay that was achieved is checked separately for each setting's links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    #[default]
    ZoneRtt,
    ControllerRtt,
}

impl Setting {
    /// Returns the suffix (`/controller` or none) that names this setting wherever a peer's delay,
    /// or a count of delayed frames, is written as text.
    fn suffix(self) -> &'static str {
        match self {
            Setting::ZoneRtt => "",
            Setting::ControllerRtt => "/controller",
        }
    }

    fn split_off(text: &str) -> (&str, Setting) {
        let stripped = text.strip_suffix(Setting::ControllerRtt.suffix());
        stripped.map_or((text, Setting::ZoneRtt), |rest| (rest, Setting::ControllerRtt))
    }
}

/// The round-trip time that is added to the network path between two peers, with its jitter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delay {
    pub(crate) round_trip: Duration,
    /// The jitter of the round trip. Each direction's delay varies by up to half of this, up or
    /// down.
    pub(crate) jitter: Duration,
    pub(crate) setting: Setting,
    /// The most bytes that a connection carries in one round trip, if its socket buffer is fixed.
    pub(crate) window_bytes: Option<NonZeroU32>,
}

/// The delay to one peer. Its text form is
/// `ADDRESS,ROUND_TRIP_NS,JITTER_NS[,WINDOW_BYTES][/controller]`.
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
        let Delay { round_trip, jitter, setting, window_bytes } = self.delay;
        let [round_trip, jitter] = [round_trip, jitter].map(|time| time.as_nanos());
        let window = window_bytes.map(|bytes| format!(",{bytes}")).unwrap_or_default();
        write!(f, "{},{round_trip},{jitter}{window}{}", self.address, setting.suffix())
    }
}

impl FromStr for Route {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Route, Self::Err> {
        let time = |ns: &str| Some(Duration::from_nanos(ns.parse::<u32>().ok()?.into()));
        let (text, setting) = Setting::split_off(text);
        let route = || {
            let (address, times) = text.split_once(',')?;
            let (round_trip, jitter) = times.split_once(',')?;
            let (jitter, window_bytes) = match jitter.split_once(',') {
                Some((jitter, bytes)) => (jitter, Some(bytes.parse().ok()?)),
                None => (jitter, None),
            };
            let (round_trip, jitter) = (time(round_trip)?, time(jitter)?);
            let delay = Delay { round_trip, jitter, setting, window_bytes };
            Some(Route { address: address.parse().ok()?, delay })
        };
        route().ok_or("must be IP:PORT,ROUND_TRIP,JITTER, in nanoseconds up to 4294967295")
    }
}

/// The delay of one frame that is being held back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    since: MonotonicTime,
    length_ns: u64,
    /// When to deliver the frame.
    pub(crate) until: MonotonicTime,
}

/// Both directions of a delayed path. Threads share a link without locking, because a lost update
/// costs only one adjustment of how early the link sets its timers.
#[derive(Debug, Default)]
pub(crate) struct Link {
    delay: Delay,
    /// The seed of the jitter, which is renewed whenever a frame is sent while the link holds no
    /// other frame back.
    seed: AtomicU64,
    /// When the last frame that is being held back is due, in nanoseconds of the monotonic clock.
    busy_until_ns: AtomicU64,
    /// The lead: how many nanoseconds before a frame is due its timer is set.
    lead_ns: AtomicU64,
    arrivals: AtomicU64,
    held: Counters,
}

impl Link {
    pub(crate) fn new(delay: Delay) -> Link {
        let jitter = delay.jitter.min(delay.round_trip);
        Link {
            delay: Delay { jitter, ..delay },
            seed: AtomicU64::new(rand::random()),
            ..Link::default()
        }
    }

    pub(crate) fn is_instant(&self) -> bool {
        self.delay.round_trip.is_zero()
    }

    /// Starts holding back a frame at `now`, for half the round trip with jitter, plus `extra`.
    pub(crate) fn depart(&self, now: MonotonicTime, extra: Duration) -> Hold {
        let Delay { round_trip, jitter, .. } = self.delay;
        let length_ns = ((round_trip - jitter) / 2 + extra).as_nanos() as u64 + self.jitter_ns(now);
        let lead_ns = self.lead_ns.load(Relaxed).min(lead_max_ns(length_ns));
        let until = MonotonicTime(now.0 + length_ns - lead_ns);
        self.busy_until_ns.fetch_max(until.0, Relaxed);
        Hold { since: now, length_ns, until }
    }

    /// Like [`Link::depart`], for a frame of `bytes` that first waits for room in its connection's
    /// `window`. That wait does not count towards the round trip that the link achieves.
    pub(crate) fn depart_through(
        &self,
        window: &mut Window,
        bytes: usize,
        now: MonotonicTime,
        extra: Duration,
    ) -> Hold {
        self.depart(window.admit(self.delay, now, bytes), extra)
    }

    /// Returns the random part of the delay at `now`, between 0 and the jitter.
    ///
    /// A connection keeps its frames in order. With an independent draw per frame, each would wait
    /// for the slowest before it, and load would lengthen the round trip. Instead the delay drifts
    /// from one draw to the next, and never falls faster than time passes.
    fn jitter_ns(&self, now: MonotonicTime) -> u64 {
        let span = self.delay.jitter.as_nanos() as u64;
        let Some(period) = now.0.checked_div(span) else { return 0 };
        let mut seed = self.seed.load(Relaxed);
        if now.0 >= self.busy_until_ns.load(Relaxed) {
            // Reseed the jitter when the link holds no frame back. Otherwise a peer that waits for
            // each response would send most of its frames while the delay is low.
            seed = mix(seed ^ now.0);
            self.seed.store(seed, Relaxed);
        }
        let draw = |period: u64| mix(seed.wrapping_add(period)) % (span + 1);
        let passed = now.0 % span;
        (draw(period) * (span - passed) + draw(period + 1) * passed) / span
    }

    /// Records that the frame of `hold` was passed on at `now`, and uses its lateness to adjust how
    /// early the link sets its timers.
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

    /// Adds this link's histogram of how long it really delayed its frames to `holds`.
    pub(crate) fn add_to(&self, holds: &mut Holds) {
        holds.add((self.delay.setting, self.delay.round_trip), &self.held);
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

/// A guard for the network delays that were added to this process's table of peers. Dropping it
/// removes them.
#[derive(Debug, Default)]
pub(crate) struct Installed(Vec<(SocketAddr, Arc<Link>)>);

impl Installed {
    /// Adds the network delay of each of `routes` to this process's table of peers, for event loops
    /// that start from now on. Routes without a delay are left out.
    pub(crate) fn new(routes: &[Route]) -> Installed {
        let delayed = routes.iter().filter(|route| !route.delay.round_trip.is_zero());
        let own: Vec<_> =
            delayed.map(|route| (route.address, Arc::new(Link::new(route.delay)))).collect();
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

/// Returns, as an entry of a broker's status, the histograms of how long this process has held
/// frames back to emulate network delay.
pub(crate) fn status() -> (&'static str, String) {
    let mut holds = Holds::default();
    links().values().for_each(|link| link.add_to(&mut holds));
    (STATUS_KEY, holds.to_string())
}

/// Waits for the one-way delay of a frame to or from `peer`. Returns at once if the link to `peer`
/// has no delay.
pub(crate) async fn cross(peer: SocketAddr) -> io::Result<()> {
    let Some(link) = link_to(peer) else { return Ok(()) };
    let hold = link.depart(clock::now(), Duration::ZERO);
    Timer::default().sleep_until(hold.until).await?;
    link.arrive(hold, clock::now());
    Ok(())
}

#[cfg(test)]
mod tests;
