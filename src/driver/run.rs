//! Runs a cell on the `uring` engine.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use crate::client::logged_in::LoggedIn;
use crate::driver::cell::CellRun;
use crate::driver::error::DriverError;
use crate::driver::outcome::CellOutcome;
use crate::driver::progress::Progress;
use crate::driver::spec::CellSpec;
use crate::engine::{Limits, Manner, uring};
use crate::measure::clock;
use crate::measure::evidence::LoadEvidence;

/// Twice what a fetch asks for: an answer may exceed that by one batch.
const FRAME_BYTES_MAX: usize = 64 << 20;

/// Runs one cell against the cluster at `bootstrap`, on the calling thread, until it is over or
/// `stop` is set; a stopped cell gives what it has, marked. `progress` is called every tenth of a
/// second, on the same thread: what it takes is schedule lag.
///
/// Errors: [`DriverError`] if the cell makes no sense, its topic cannot be created, or the cluster
/// cannot be reached. Failed records are part of the outcome instead.
pub fn run_cell(
    bootstrap: SocketAddr,
    spec: &CellSpec,
    stop: &AtomicBool,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<CellOutcome, DriverError> {
    observe_cell(bootstrap, spec, stop, progress).map(|(outcome, _)| outcome)
}

/// As [`run_cell`], with what the driver observed of its own load.
pub(crate) fn observe_cell(
    bootstrap: SocketAddr,
    spec: &CellSpec,
    stop: &AtomicBool,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<(CellOutcome, LoadEvidence), DriverError> {
    let cell = CellRun::new(bootstrap, spec, stop, progress)?;
    // Where the kernel refuses, timers fire some 50 us late, which the schedule lag shows.
    let _ = clock::use_finest_timers();
    let cell = match &spec.access.login {
        None => uring::run(cell, limits(spec), Manner::default())?,
        Some(login) => {
            uring::run(LoggedIn::new(cell, login.clone()), limits(spec), Manner::default())?
                .into_app()
        }
    };
    let evidence = cell.evidence();
    Ok((cell.into_result()?, evidence))
}

fn limits(spec: &CellSpec) -> Limits {
    Limits {
        frame_bytes_max: FRAME_BYTES_MAX,
        half_frame_idle_max: spec.request_timeout.max(Duration::from_secs(1)),
    }
}
