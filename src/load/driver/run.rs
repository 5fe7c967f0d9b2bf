//! Runs a cell (one run of the load) on the `uring` engine, or on `epoll` where io_uring is denied.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use crate::load::client::logged_in::LoggedIn;
use crate::load::driver::cell::CellRun;
use crate::load::driver::controls::Controls;
use crate::load::driver::error::DriverError;
use crate::load::driver::merge::Part;
use crate::load::driver::outcome::CellOutcome;
use crate::load::driver::progress::{Phase, Progress};
use crate::load::driver::role::Role;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::threads;
use crate::load::driver::timeline::Exchange;
use crate::runtime::engine::affinity::allowed_cpus;
use crate::runtime::engine::{Limits, LoopOptions, delayed};
use crate::runtime::measure::evidence::{LoadEvidence, ThreadEvidence};
use crate::runtime::measure::threads::own_runnable_time;
use crate::runtime::measure::{clock, pages};

/// The size limit of a response frame, in bytes. It is twice the size limit of a fetch, which a
/// response may exceed by one batch.
const FRAME_BYTES_MAX: usize = 64 << 20;

/// Runs one cell against the cluster at `bootstrap`. Returns its outcome, and what the load
/// generator observed of its own load. If `stop` is set, the outcome is partial and marked as
/// interrupted. `progress` is called ten times a second on the calling thread. A cell with only one
/// thread runs on that thread, so time spent in `progress` then adds to the schedule lag.
///
/// Errors: [`DriverError`] if the cell is invalid, its topic cannot be created, or the cluster is
/// unreachable. Failed records are reported in the outcome.
pub fn run_cell(
    bootstrap: SocketAddr,
    spec: &CellSpec,
    controls: &Controls,
    stop: &AtomicBool,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<(CellOutcome, LoadEvidence), DriverError> {
    pages::avoid_huge_pages();
    spec.check()?;
    let roles = Role::all(spec, controls);
    if let [role] = &roles[..] {
        let part = run_role(bootstrap, spec, role, None, None, stop, progress)?;
        return Ok((part.outcome, part.evidence));
    }
    let cpus = allowed_cpus().map_err(DriverError::Thread)?;
    let pinned = cpus.get(..roles.len()).filter(|_| spec.pin).unwrap_or_default();
    let mut whole = threads::run(bootstrap, spec, &roles, pinned, stop, progress)?;
    let used = &mut whole.evidence.threads;
    used.busy = used.busy.map(|busiest| busiest.max(used.cpus / cpus.len() as f64));
    Ok((whole.outcome, whole.evidence))
}

/// Runs one thread's part of a cell on the calling thread.
pub(super) fn run_role(
    bootstrap: SocketAddr,
    spec: &CellSpec,
    role: &Role,
    cpu: Option<usize>,
    exchange: Option<Exchange>,
    stop: &AtomicBool,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Part, DriverError> {
    let mut meter = CpuMeter::default();
    let mut tick = |now: Progress<'_>| {
        meter.sample(&now);
        progress(now);
    };
    let cell = CellRun::new(bootstrap, spec, role, exchange, stop, &mut tick);
    // If the kernel refuses to reduce the timer slack, timers fire about 50 us late, which shows in
    // the schedule lag.
    let _ = clock::use_finest_timers();
    let loop_options = LoopOptions { cpu, ..LoopOptions::default() };
    let cell = match &spec.access.login {
        None => delayed::run_client(cell, limits(spec), loop_options)?,
        Some(login) => {
            delayed::run_client(LoggedIn::new(cell, login.clone()), limits(spec), loop_options)?
                .into_app()
        }
    };
    let mut part = cell.into_result()?;
    let runnable = meter.runnable_fraction();
    part.evidence.threads = ThreadEvidence {
        producers: role.produces.into(),
        consumers: (!role.produces).into(),
        cpus: meter.share.unwrap_or(0.0),
        busy: meter.share,
        runnable,
    };
    Ok(part)
}

/// Measures the calling thread's CPU utilisation during the measured period.
#[derive(Default)]
pub(crate) struct CpuMeter {
    /// The cell's elapsed time and the thread's CPU time at the first sample.
    first: Option<(Duration, Duration)>,
    /// The fraction of one CPU that the thread has used, or `None` before the second sample.
    pub(crate) share: Option<f64>,
    /// The time of the first sample, and how long the thread had been runnable by then.
    first_runnable: Option<(Instant, Duration)>,
}

impl CpuMeter {
    /// Returns the fraction of the time since the first sample in which the thread was running or
    /// waiting for a CPU. The wait for responses after the load is included, because the kernel's
    /// counter is too slow to read at every sample.
    fn runnable_fraction(&self) -> Option<f64> {
        let (began, before) = self.first_runnable?;
        Some(own_runnable_time()?.saturating_sub(before).div_duration_f64(began.elapsed()))
    }

    pub(crate) fn sample(&mut self, now: &Progress<'_>) {
        if now.phase == Phase::WarmUp {
            *self = CpuMeter::default();
        }
        if now.phase != Phase::Measuring {
            return;
        }
        if self.first.is_none() {
            self.first_runnable = own_runnable_time().map(|runnable| (Instant::now(), runnable));
        }
        let used = clock::thread_cpu_time();
        let (from, used_before) = *self.first.get_or_insert((now.elapsed, used));
        if now.elapsed > from {
            self.share =
                Some(used.saturating_sub(used_before).div_duration_f64(now.elapsed - from));
        }
    }
}

pub(super) fn limits(spec: &CellSpec) -> Limits {
    Limits {
        frame_bytes_max: FRAME_BYTES_MAX,
        half_frame_idle_max: spec.request_timeout.max(Duration::from_secs(1)),
    }
}
