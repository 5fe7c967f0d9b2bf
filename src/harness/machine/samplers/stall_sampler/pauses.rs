//! Detects the periods in which the machine did not run, using threads that only sleep (sleepers).
//!
//! A sleeper wakes late if its timer fired late, or if it then waited for a CPU. The scheduler
//! reports the wait for a CPU, so the remaining lateness is a pause of the machine. This needs no
//! real-time priority.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::harness::machine::samplers::files::numbers;
use crate::runtime::engine::affinity;
use crate::runtime::measure::stalls::spans::Spans;
use crate::runtime::measure::{clock, threads};

/// The largest CPU count at which every CPU gets a sleeping thread that detects pauses. A load
/// generator and three brokers use all of four CPUs, so a pause of any single CPU counts.
const SMALL_MACHINE_CPUS: usize = 4;
/// The number of sleeping threads that detect pauses on a machine with more than
/// `SMALL_MACHINE_CPUS`, each on its own CPU. A pause counts only if it delays all of them.
const LARGE_MACHINE_SLEEPERS: usize = 2;
/// The least lateness of a sleeping thread's wake-up that counts as a delay, in nanoseconds. A CPU
/// leaves even its deepest idle state in less time.
const LATE_MIN_NS: u64 = 1_000_000;

/// The periods in which the sleepers woke late, by cause.
#[derive(Default)]
pub(super) struct Delays {
    /// The periods in which the machine did not run.
    pub(super) pauses: Spans,
    /// The periods in which the machine ran, but this process was stopped or throttled.
    pub(super) stops: Spans,
    /// The periods in which a woken thread waited for a CPU.
    pub(super) crowded: Spans,
}

/// The running sleeper threads. Dropping this value ends them.
pub(super) struct PauseWatch {
    running: Arc<()>,
    sleepers: Vec<JoinHandle<Option<Delays>>>,
    watches_every_cpu: bool,
}

impl PauseWatch {
    pub(super) fn start(period: Duration) -> io::Result<PauseWatch> {
        let mut cpus = affinity::allowed_cpus().unwrap_or_default();
        let watches_every_cpu = cpus.len() <= SMALL_MACHINE_CPUS;
        if !watches_every_cpu {
            cpus.truncate(LARGE_MACHINE_SLEEPERS);
        }
        let running = Arc::new(());
        let start = |cpu| {
            let running = Arc::downgrade(&running);
            threads::start("pause watch", move || sleep_on(cpu, period, &running))
        };
        let sleepers = cpus.into_iter().map(start).collect::<io::Result<_>>()?;
        Ok(PauseWatch { running, sleepers, watches_every_cpu })
    }

    /// Stops the sleepers and returns their combined delays. Returns `None` if the kernel has no
    /// scheduler statistics, or if a thread could not be pinned.
    pub(super) fn finish(self) -> Option<Delays> {
        drop(self.running);
        self.sleepers.iter().for_each(|sleeper| sleeper.thread().unpark());
        let each = self
            .sleepers
            .into_iter()
            .map(|sleeper| sleeper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        let combined = |all: &Spans, one: &Spans| match self.watches_every_cpu {
            true => all.iter().chain(one.iter()).collect(),
            false => all.intersection(one),
        };
        each.collect::<Option<Vec<_>>>()?.into_iter().reduce(|all, one| Delays {
            pauses: combined(&all.pauses, &one.pauses),
            stops: combined(&all.stops, &one.stops),
            crowded: combined(&all.crowded, &one.crowded),
        })
    }
}

fn sleep_on(cpu: usize, period: Duration, running: &Weak<()>) -> Option<Delays> {
    affinity::confine_to(&[cpu]).ok()?;
    clock::use_finest_timers().ok()?;
    let schedstat = File::open("/proc/thread-self/schedstat").ok()?;
    let counters = || {
        let mut bytes = [0; 64];
        let length = schedstat.read_at(&mut bytes, 0).ok()?;
        let [_, queued_ns, turns] = numbers(str::from_utf8(&bytes[..length]).ok()?);
        (turns > 0).then_some([queued_ns, turns])
    };
    let (mut pauses, mut stops, mut crowded) = (Vec::new(), Vec::new(), Vec::new());
    let mut before = counters()?;
    while running.strong_count() > 0 {
        let from_ns = clock::now().0;
        thread::park_timeout(period);
        let (slept_ns, after) = (from_ns..clock::now().0, counters()?);
        let [queued_ns, turns] = [0, 1].map(|field| after[field].saturating_sub(before[field]));
        if queued_ns >= LATE_MIN_NS {
            crowded.push(slept_ns.end.saturating_sub(queued_ns)..slept_ns.end);
        }
        let kind = if is_stopped(turns) { &mut stops } else { &mut pauses };
        kind.extend(oversleep(slept_ns, period.as_nanos() as u64, queued_ns));
        before = after;
    }
    let [pauses, stops, crowded] = [pauses, stops, crowded].map(Spans::from_iter);
    Some(Delays { pauses, stops, crowded })
}

/// Whether a sleeper was stopped, throttled or blocked while the machine ran. That is the case if
/// it was scheduled more than once (`turns`) during one sleep.
fn is_stopped(turns: u64) -> bool {
    turns > 1
}

/// Returns the part of one sleep that neither the timer nor a wait for a CPU explains.
fn oversleep(slept_ns: Range<u64>, period_ns: u64, queued_ns: u64) -> Option<Range<u64>> {
    let due_ns = slept_ns.start + period_ns;
    let late_ns = slept_ns.end.saturating_sub(due_ns + queued_ns);
    // Start the pause up to half a period before the timer was due, because it may have begun at
    // any time during the sleep.
    (late_ns >= LATE_MIN_NS).then(|| due_ns - late_ns.min(period_ns / 2)..due_ns + late_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_wait_for_a_cpu_nor_a_stopped_process_is_a_pause() {
        const MS: u64 = 1_000_000;
        let found = |queued_ms: u64, turns| {
            oversleep(0..34 * MS, 4 * MS, queued_ms * MS).filter(|_| !is_stopped(turns))
        };
        assert_eq!([found(0, 1), found(10, 1)], [Some(2 * MS..34 * MS), Some(2 * MS..24 * MS)]);
        assert_eq!([found(30, 1), found(0, 2)], [None, None]);
    }
}
