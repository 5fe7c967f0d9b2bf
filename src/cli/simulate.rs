//! `ackmark simulate`: checks the replication rules in deterministic simulations with random faults
//! and virtual time.

use std::time::Instant;

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::cluster::sim::{self, Profile, invariants};

use super::exit::{Exit, Failure};

/// The number of seeds between progress lines.
const PROGRESS_SEEDS: u64 = 1000;

/// Run deterministic simulations with faults, check the replication invariants after every step,
/// and print the seed of any failure
///
/// With 300 seeds or more, the command also fails if one of the profile's rare scenarios is never
/// reached.
#[derive(Debug, Args)]
pub struct SimulateArguments {
    /// Number of simulations to run, each with the next seed
    #[arg(long, value_name = "N", default_value_t = 1000, conflicts_with = "seed")]
    seeds: u64,
    /// Seed of the first simulation
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with = "seed")]
    first_seed: u64,
    /// Run only the simulation with this seed, and print a trace of its events
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Profile from which each simulation draws its settings and faults
    #[arg(long, default_value = "kip966", value_parser = profile_names())]
    profile: String,
    /// Check only this invariant; needs --seed
    #[arg(long, value_name = "PROPERTY", requires = "seed", value_parser = property_names())]
    only: Option<String>,
}

fn profile_names() -> PossibleValuesParser {
    PossibleValuesParser::new(Profile::ALL.map(|(name, _)| name))
}

fn property_names() -> PossibleValuesParser {
    PossibleValuesParser::new(invariants::ALL.map(|invariant| invariant.name))
}

/// Runs `ackmark simulate`.
pub fn run(arguments: &SimulateArguments) -> Result<Exit, Failure> {
    let profile = Profile::ALL.into_iter().find(|(name, _)| *name == arguments.profile);
    let profile = profile.map_or(Profile::Kip966, |(_, profile)| profile);
    if arguments.only.is_some() && arguments.seed.is_none() {
        super::say("--only applies to one --seed: checking every property");
    }
    match arguments.seed {
        Some(seed) => replay(seed, profile, arguments.only.as_deref()),
        None => run_many(arguments.first_seed, arguments.seeds, profile),
    }
}

fn replay(seed: u64, profile: Profile, only: Option<&str>) -> Result<Exit, Failure> {
    let replay = sim::replay(seed, profile, only);
    super::print(&replay.trace)?;
    let stats = replay.result.map_err(|failure| Failure::invalid(failure.to_string()))?;
    super::print(&format!("seed {seed} holds: {}\n", stats))?;
    Ok(Exit::Done)
}

fn run_many(first: u64, count: u64, profile: Profile) -> Result<Exit, Failure> {
    let started = Instant::now();
    let progress = |seed: u64| {
        if (seed + 1).is_multiple_of(PROGRESS_SEEDS) {
            super::say(&format!("{} seeds …", seed + 1));
        }
    };
    let stats = sim::run_seeds(first..first.saturating_add(count), profile, progress);
    let stats = stats.map_err(|failure| Failure::invalid(failure.to_string()))?;
    let seconds = started.elapsed().as_secs_f64();
    super::print(&format!(
        "{}: {count} seeds hold in {seconds:.0} s, {:.0} a second: {}\n",
        profile.name(),
        count as f64 / seconds,
        stats,
    ))?;
    let unreached = stats.unreached(profile, count);
    if unreached.is_empty() {
        return Ok(Exit::Done);
    }
    Err(Failure::invalid(format!(
        "none of {count} seeds reached these scenarios, so they are untested: {}; a change has \
         probably made them rarer, so adjust the options that lead to them in src/cluster/sim",
        unreached.join(", ")
    )))
}
