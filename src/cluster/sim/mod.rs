//! Simulates a cluster deterministically. The real [`crate::cluster::shard`] and controller state machine
//! exchange frames in virtual time, under delays, broken connections, power failures, kills, cut
//! links and controller failovers. The [`invariants`] are checked after every event, and the
//! cluster must heal once faults stop. On real storage it must then stay live under one lasting
//! fault, and survive controllers that are restored from a backup.
//!
//! Only the environment is simulated: logs (`log` on `disk`, or real ones in `stored`), the engine
//! (`io`) and the network (`agenda`).
//!
//! Reading order: `options`, `world`, `agenda`, `cluster`, `broker`, `controller`, `io`, `log`,
//! `disk`, `faults`, `operator`, `clients`, `witness`, `history`, `invariants`, `message_checks`.
//! The module `lone` runs a single broker for fuzzing.
//!
//! Everything in a run follows from its seed and its [`Profile`]: the same two give the same trace,
//! byte for byte.

mod agenda;
mod broker;
mod clients;
mod cluster;
mod controller;
pub mod disk;
mod fast;
mod faults;
mod groups;
pub mod history;
pub mod invariants;
mod io;
mod log;
#[cfg(any(test, feature = "internals"))]
pub mod lone;
mod message_checks;
mod operator;
mod options;
mod queue;
mod random;
mod replica_log;
mod retention;
mod scenarios;
mod stats;
mod stored;
mod trace;
mod witness;
mod world;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

pub use options::{Options, Profile};
#[cfg(any(test, feature = "internals"))]
pub use scenarios::SEEDS_NEEDED;
pub use stats::Stats;
pub use stored::Defect;

use invariants::Violation;
use random::Streams;
use stored::StorageRun;
use trace::Trace;
use world::World;

/// A run that violated an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The seed of the run.
    pub seed: u64,
    /// The profile of the run.
    pub profile: Profile,
    /// The only invariant that was checked, if the run was restricted to one.
    pub only: Option<String>,
    /// The number of the event at which the run ended, counted from 1.
    pub event: u64,
    /// The name of the violated invariant, or `machine_asserts` if an assertion in a state machine
    /// failed.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { seed, profile, only, event, invariant, what } = self;
        let only = only.as_ref().map_or(String::new(), |only| format!(" --only {only}"));
        write!(
            f,
            "{invariant} is broken at event {event}: {what}\n\
             replay: cargo run --release -- simulate --seed {seed} --profile {}{only}",
            profile.name()
        )
    }
}

impl std::error::Error for Failure {}

/// A run with its full trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replay {
    /// One line per event, with the resulting state.
    pub trace: String,
    /// The run's statistics or its failure.
    pub result: Result<Stats, Failure>,
}

/// Runs one seed and keeps its trace. `only` restricts the checks to one invariant.
pub fn replay(seed: u64, profile: Profile, only: Option<&str>) -> Replay {
    let mut trace = Trace::recording();
    let result = run(seed, profile, None, only, &mut trace);
    Replay { trace: trace.into_lines(), result }
}

/// Runs seeds on all cores until one fails. `progress` is called for each passing seed, in any
/// order.
///
/// # Errors
/// The failure of the lowest failing seed.
pub fn run_seeds(
    seeds: Range<u64>,
    profile: Profile,
    progress: impl Fn(u64) + Sync,
) -> Result<Stats, Failure> {
    in_parallel(seeds, |seed| {
        run(seed, profile, None, None, &mut Trace::default()).inspect(|_| progress(seed))
    })
}

/// Works like [`run_seeds`] for the profile `storage`, with `defect` injected.
///
/// # Errors
/// The failure of the lowest failing seed.
#[cfg(any(test, feature = "internals"))]
pub fn run_on_storage(seeds: Range<u64>, defect: Option<Defect>) -> Result<Stats, Failure> {
    in_parallel(seeds, |seed| run(seed, Profile::Storage, defect, None, &mut Trace::default()))
}

/// Calls `run_seed` for `seeds` on all cores until one fails. Returns the sum of the statistics, or
/// the failure of the lowest failing seed.
fn in_parallel(
    seeds: Range<u64>,
    run_seed: impl Fn(u64) -> Result<Stats, Failure> + Sync,
) -> Result<Stats, Failure> {
    let next = AtomicU64::new(seeds.start);
    let end = AtomicU64::new(seeds.end);
    let work = || {
        let mut total = Stats::default();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            // Seeds below a failing one still run, so that the lowest failing seed is reported.
            if seed >= end.load(Ordering::Relaxed) {
                return Ok(total);
            }
            match run_seed(seed) {
                Ok(stats) => total = total.plus(stats),
                Err(failure) => {
                    end.fetch_min(seed, Ordering::Relaxed);
                    return Err(failure);
                }
            }
        }
    };
    let outcomes: Vec<Result<Stats, Failure>> = thread::scope(|scope| {
        // This thread also works, so the run proceeds even if no thread can be started.
        let start = |_| thread::Builder::new().spawn_scoped(scope, work).ok();
        let threads: Vec<_> = (1..core_count()).filter_map(start).collect();
        let own = work();
        // Joining cannot fail, since each run catches its own panics.
        threads.into_iter().filter_map(|thread| thread.join().ok()).chain([own]).collect()
    });
    let (good, failures): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(Result::is_ok);
    match failures.into_iter().filter_map(Result::err).min_by_key(|failure| failure.seed) {
        Some(failure) => Err(failure),
        None => Ok(good.into_iter().flatten().fold(Stats::default(), Stats::plus)),
    }
}

fn core_count() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Finds the first seed that violates `invariant`, checking no other. This shows what unsafe
/// settings can lose.
#[cfg(any(test, feature = "internals"))]
pub fn find(mut seeds: Range<u64>, profile: Profile, invariant: &str) -> Option<Failure> {
    seeds.find_map(|seed| {
        let failure = run(seed, profile, None, Some(invariant), &mut Trace::default()).err();
        failure.filter(|failure| failure.invariant == invariant)
    })
}

/// Simulates the run of `seed`. `defect` is a deliberate bug, which only tests set.
fn run(
    seed: u64,
    profile: Profile,
    defect: Option<Defect>,
    only: Option<&str>,
    trace: &mut Trace,
) -> Result<Stats, Failure> {
    let mut random = Streams::of(seed);
    let (has_storage, is_fast) = (profile.has_storage(seed), profile == Profile::Fast);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        if profile == Profile::Groups {
            return groups::run(random, trace);
        }
        let mut options = Options::draw(&mut random.options, profile);
        let storage =
            has_storage.then(|| StorageRun::draw(&mut random.options, &mut options, defect));
        let storage = storage.map(|run| StorageRun { splices_batches: is_fast, ..run });
        if !has_storage {
            scenarios::steer(seed, profile.base(), &mut options);
        }
        if is_fast {
            fast::apply(&mut random.options, &mut options, has_storage);
        }
        let mut world = World::new(options, storage, random, only, trace);
        world.run().map(|()| world.stats())
    }));
    let outcome = outcome.unwrap_or_else(|panic| {
        Err(Violation { invariant: "machine_asserts", what: panic_message(panic.as_ref()) })
    });
    outcome.map_err(|Violation { invariant, what }| {
        trace.detail(|| format!("{invariant} is broken: {what}"));
        let only = only.map(str::to_owned);
        Failure { seed, profile, only, event: trace.events(), invariant, what }
    })
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a message").to_owned()
}
