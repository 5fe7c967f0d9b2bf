//! Handles SIGINT, SIGTERM and SIGHUP.
//!
//! The first signal asks the run to stop and store what it has measured. A signal that arrives more
//! than a second later ends the process at once. Signals are handled on a dedicated thread, which
//! can restore the terminal before the process exits.

use std::cell::OnceCell;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use crate::harness::live::terminal;
use crate::harness::machine::{scratch, space_watch};
use crate::runtime::measure::threads;

use super::exit::Failure;

/// The exit status after a signal: 128 plus SIGINT, as shells report it.
const INTERRUPTED_STATUS: i32 = 130;
/// The status of `Exit::Invalid`.
const INVALID_STATUS: i32 = 3;
/// Signals within this time of the first do not force an immediate exit. A closed terminal sends
/// SIGHUP twice, from the shell and from the kernel, and systemd may follow SIGTERM with SIGHUP.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// Whether SIGHUP has arrived, after which writes to the terminal fail.
static HUNG_UP: AtomicBool = AtomicBool::new(false);

/// Returns whether the terminal from which this process was started has hung up.
pub fn is_hung_up() -> bool {
    HUNG_UP.load(Ordering::Relaxed)
}

/// Installs the signal handlers, and returns a flag that the first SIGINT, SIGTERM or SIGHUP sets.
pub fn stop_flag() -> Result<Arc<AtomicBool>, Failure> {
    stop_flag_with(|| {})
}

/// Works like [`stop_flag`], and calls `before_exit` if a later signal ends the process.
pub fn stop_flag_with(before_exit: impl Fn() + Send + 'static) -> Result<Arc<AtomicBool>, Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    let flag = stop.clone();
    let first = OnceCell::new();
    on_each(&stopping_signals(), move |signal| {
        let since_first = first.get_or_init(Instant::now).elapsed();
        HUNG_UP.fetch_or(signal == SIGHUP, Ordering::Relaxed);
        if flag.swap(true, Ordering::Relaxed) && since_first > DUPLICATE_SIGNAL_WINDOW {
            terminal::restore();
            before_exit();
            std::process::exit(INTERRUPTED_STATUS);
        }
    })?;
    Ok(stop)
}

/// Makes the first signal remove this process's scratch folders and exit. Commands that have no
/// partial result to store use this instead of a stop flag.
pub(super) fn exit_without_scratch() -> Result<(), Failure> {
    on_each(&stopping_signals(), |_| abandon("interrupted", INTERRUPTED_STATUS))
}

/// Runs `work`, but removes this process's scratch folders and exits if another program needs the
/// free space of `directory`.
pub(super) fn giving_way<T>(directory: &Path, work: impl FnOnce() -> T) -> Result<T, Failure> {
    let give_way = |crowded| abandon(&format!("ackmark: {crowded}"), INVALID_STATUS);
    space_watch::watching(&[directory.to_owned()], give_way, work)
        .map_err(|error| Failure::failed(&error))
}

fn abandon(message: &str, status: i32) {
    scratch::remove_all_before_exit().iter().for_each(|failure| super::say(failure));
    super::say(message);
    std::process::exit(status);
}

fn stopping_signals() -> Vec<i32> {
    let mut signals = vec![SIGINT, SIGTERM];
    // Under nohup(1), SIGHUP is ignored and must stay ignored.
    if !is_ignored(SIGHUP) {
        signals.push(SIGHUP);
    }
    signals
}

/// Returns a channel that receives a message for every SIGTERM and SIGINT.
pub fn stopped() -> Result<crossbeam::channel::Receiver<()>, Failure> {
    let (tells, told) = crossbeam::channel::unbounded();
    // The receiver may be dropped after the first signal, so a failed send is ignored.
    on_each(&[SIGINT, SIGTERM], move |_| tells.send(()).unwrap_or(()))?;
    Ok(told)
}

/// Returns whether this process ignores `signal`, according to the `SigIgn` mask in
/// `/proc/self/status`.
fn is_ignored(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

/// Makes SIGQUIT restore the terminal before its default action ends the process.
pub fn restore_terminal() -> Result<(), Failure> {
    on_each(&[SIGQUIT], |signal| {
        terminal::restore();
        // The call fails only for an invalid signal number.
        let _ = emulate_default_handler(signal);
    })
}

fn on_each(signals: &[i32], act: impl Fn(i32) + Send + 'static) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::invalid(format!("cannot watch for signals: {error}"));
    let mut signals = Signals::new(signals).map_err(failed)?;
    let watch = move || signals.forever().for_each(act);
    threads::start("signals", watch).map(drop).map_err(failed)
}
