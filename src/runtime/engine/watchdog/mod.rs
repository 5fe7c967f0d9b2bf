//! Detects from another thread that a shard's event loop is stuck, and ends the process with a
//! message.
//!
//! A loop that sleeps for ever looks like an idle one. So each watched loop must complete an
//! iteration (a *turn*) at least every [`TURN_INTERVAL_MAX`], and one watchdog thread per process
//! counts how many of its own ticks pass without one. The watchdog counts ticks rather than elapsed
//! time, so that a stopped or suspended process is not mistaken for a stalled shard.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::runtime::measure::threads;

/// The longest that a watched event loop may sleep between two iterations. This is also the
/// watchdog's tick.
pub const TURN_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Exit status of a process that was ended because one of its shards had stalled.
pub const STALL_EXIT_CODE: i32 = 86;

/// The number of one-second ticks without an iteration after which a loop counts as stuck. A disk
/// under write-back can stall a blocking call for seconds, but not for half a minute.
const STUCK_TICKS_MAX: u32 = 30;

/// The handle through which a watched loop reports its iterations. Dropping it ends the watch.
#[derive(Debug)]
pub struct Heartbeat {
    turns: Arc<AtomicU64>,
}

impl Heartbeat {
    /// Reports that the loop has completed an iteration. This costs one relaxed atomic addition.
    pub fn beat(&self) {
        self.turns.fetch_add(1, Ordering::Relaxed);
    }
}

/// Starts watching the calling loop under `name`, and starts the process's watchdog thread if
/// necessary.
///
/// # Errors
/// The thread could not be started.
pub fn watch(name: String) -> io::Result<Heartbeat> {
    static WATCHDOG: Mutex<Option<Watchdog>> = Mutex::new(None);
    let mut watchdog = WATCHDOG.lock().unwrap_or_else(PoisonError::into_inner);
    let running = match watchdog.take() {
        Some(running) => running,
        None => Watchdog::start(TURN_INTERVAL_MAX, STUCK_TICKS_MAX)?,
    };
    Ok(watchdog.insert(running).watch(name))
}

struct Watchdog {
    watched: Arc<Mutex<Vec<Watched>>>,
}

struct Watched {
    name: String,
    turns: Arc<AtomicU64>,
    turns_seen: u64,
    stuck_ticks: u32,
}

impl Watchdog {
    fn start(tick: Duration, stuck_ticks_max: u32) -> io::Result<Watchdog> {
        let watched = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&watched);
        threads::start("watchdog", move || {
            loop {
                thread::sleep(tick);
                let mut watched = shared.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(name) = first_stalled(&mut watched, stuck_ticks_max) {
                    end_process(&name, tick * stuck_ticks_max);
                }
            }
        })?;
        Ok(Watchdog { watched })
    }

    fn watch(&self, name: String) -> Heartbeat {
        let turns = Arc::new(AtomicU64::new(0));
        let heartbeat = Heartbeat { turns: Arc::clone(&turns) };
        let watched = Watched { name, turns, turns_seen: 0, stuck_ticks: 0 };
        self.watched.lock().unwrap_or_else(PoisonError::into_inner).push(watched);
        heartbeat
    }
}

/// Advances all watched loops by one tick, and returns the name of the first that is stuck. Forgets
/// the loops whose [`Heartbeat`] was dropped.
fn first_stalled(watched: &mut Vec<Watched>, stuck_ticks_max: u32) -> Option<String> {
    watched.retain(|watched| Arc::strong_count(&watched.turns) > 1);
    watched.iter_mut().for_each(Watched::tick);
    watched
        .iter()
        .find(|watched| watched.stuck_ticks >= stuck_ticks_max)
        .map(|stalled| stalled.name.clone())
}

impl Watched {
    fn tick(&mut self) {
        let turns = self.turns.load(Ordering::Relaxed);
        self.stuck_ticks = if turns == self.turns_seen { self.stuck_ticks + 1 } else { 0 };
        self.turns_seen = turns;
    }
}

fn end_process(name: &str, stalled: Duration) -> ! {
    let message = format!(
        "ackmark: shard \"{name}\" has made no progress for {stalled:?}: its event loop is \
         stuck; ending this process with status {STALL_EXIT_CODE}\n"
    );
    // std's stderr is bypassed, because the stuck thread may hold its lock.
    //
    // SAFETY: `message` outlives the call, and the length passed is that of `message`.
    unsafe { libc::write(libc::STDERR_FILENO, message.as_ptr().cast(), message.len()) };
    // SAFETY: _exit(2) takes no pointers. `exit` is avoided because an exit handler may wait for
    // the stuck thread.
    unsafe { libc::_exit(STALL_EXIT_CODE) }
}

#[cfg(test)]
mod tests;
