//! Live progress of a run: a terminal view or plain lines, and metrics over HTTP.
//!
//! Reading order: `state` (accumulates updates, without I/O), `lines` and `view` (formatting),
//! [`terminal`] (setup and restore), `metrics`. These run on their own threads; the run only sends
//! updates ([`crate::harness::runner::progress`]).

mod lines;
mod metrics;
#[cfg_attr(not(feature = "tui"), allow(dead_code, reason = "the view reads most of the state"))]
mod state;
#[cfg_attr(not(feature = "tui"), path = "no_terminal.rs")]
pub mod terminal;
#[cfg(feature = "tui")]
mod view;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};

use crate::harness::runner::ExpectedDuration;
use crate::harness::runner::progress::{Progress, SNAPSHOT_INTERVAL, Update};
use crate::runtime::measure::exporter;
use crate::runtime::measure::threads::stand_back;

use self::lines::Lines;
use self::state::State;
use self::terminal::Terminal;

/// The settings of a run's live progress display.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The workload's name.
    pub workload: String,
    /// The number of cell measurements in the run, including repeats.
    pub steps: usize,
    /// Whether progress is printed as plain lines even on a terminal.
    pub plain: bool,
    /// The endpoint that serves the run's Prometheus metrics, if any.
    pub metrics: Option<Endpoint>,
}

/// Serves the Prometheus metrics of the latest display that was started with it. It holds its port
/// until the process exits, so a command that runs several loads needs the same one for all.
#[derive(Clone, Debug)]
pub struct Endpoint {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Endpoint {
    /// Starts to serve at `address`. With port 0, a free port is chosen.
    ///
    /// # Errors
    /// [`LiveError::Metrics`]
    pub fn listen(address: SocketAddr) -> Result<Endpoint, LiveError> {
        let state = Arc::new(Mutex::new(State::new("", 0, Instant::now())));
        let served = Arc::clone(&state);
        let address = exporter::spawn(address, move || metrics::render(&held(&served)))
            .map_err(|source| LiveError::Metrics { address, source })?;
        Ok(Endpoint { address, state })
    }
}

/// An error in starting the live progress display.
#[derive(Debug, thiserror::Error)]
pub enum LiveError {
    /// The metrics address could not be bound.
    #[error("--metrics-listen {address}: cannot listen there")]
    Metrics {
        /// The requested address.
        address: SocketAddr,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The display's thread could not be spawned.
    #[error("cannot start a thread")]
    Thread(#[source] io::Error),
}

/// A run's live display. Dropping it shows the pending updates and restores the terminal.
#[derive(Debug)]
pub struct Live {
    updates: Sender<Update>,
    state: Arc<Mutex<State>>,
    is_watched: bool,
    metrics: Option<SocketAddr>,
    thread: Option<JoinHandle<()>>,
}

impl Live {
    /// Starts the display.
    ///
    /// # Errors
    /// [`LiveError`]. The terminal is left unchanged after an error.
    pub fn start(settings: &Settings) -> Result<Live, LiveError> {
        Live::start_with(settings, Lines::default())
    }

    pub(crate) fn start_for_verdict(settings: &Settings) -> Result<Live, LiveError> {
        Live::start_with(settings, Lines::of_verdict())
    }

    fn start_with(settings: &Settings, lines: Lines) -> Result<Live, LiveError> {
        let metrics = settings.metrics.as_ref().map(|endpoint| endpoint.address);
        let mut fresh = State::new(&settings.workload, settings.steps, Instant::now());
        fresh.metrics = metrics;
        let state = match &settings.metrics {
            Some(endpoint) => {
                *held(&endpoint.state) = fresh;
                Arc::clone(&endpoint.state)
            }
            None => Arc::new(Mutex::new(fresh)),
        };
        let terminal = if settings.plain { None } else { Terminal::take() };
        let is_watched = terminal.is_some() || metrics.is_some();
        let (updates, told) = channel::unbounded();
        let shown = Arc::clone(&state);
        let show = move || show(&told, &shown, terminal, lines);
        let thread = thread::Builder::new().name("live".to_owned()).spawn(show);
        let thread = Some(thread.map_err(LiveError::Thread)?);
        Ok(Live { updates, state, is_watched, metrics, thread })
    }

    /// Shows the run's `expected` duration beside the elapsed time. The terminal view hides the
    /// earlier message that announced it.
    pub(crate) fn show_duration(&self, expected: &ExpectedDuration) {
        let bound = if expected.is_incomplete() { "more than" } else { "about" };
        held(&self.state).expected = format!("{bound} {}", expected.rounded());
    }

    /// Returns the handle through which the run sends updates to this display.
    pub fn progress(&self) -> Progress {
        Progress::new(self.updates.clone(), self.is_watched)
    }

    /// Returns the address on which metrics are served, if any.
    pub fn metrics(&self) -> Option<SocketAddr> {
        self.metrics
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        let _ = self.updates.send(Update::Finished);
        if let Some(thread) = self.thread.take() {
            // A panicked thread has already printed its message and restored the terminal.
            let _ = thread.join();
        }
    }
}

fn show(
    told: &Receiver<Update>,
    state: &Mutex<State>,
    mut terminal: Option<Terminal>,
    mut lines: Lines,
) {
    stand_back();
    let mut next_frame = Instant::now();
    loop {
        match told.recv_deadline(next_frame) {
            Ok(Update::Finished) | Err(RecvTimeoutError::Disconnected) => break,
            Ok(update) => {
                let mut state = held(state);
                if terminal.is_none() {
                    lines.show(&update, state.steps);
                }
                state.apply(update, Instant::now());
            }
            Err(RecvTimeoutError::Timeout) => {
                next_frame = Instant::now() + SNAPSHOT_INTERVAL;
                if let Some(terminal) = &mut terminal {
                    terminal.draw(&held(state));
                }
            }
        }
    }
}

/// Locks the state, ignoring poisoning. The state is plain data, and is still worth showing if a
/// panic left it partly updated.
fn held(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
