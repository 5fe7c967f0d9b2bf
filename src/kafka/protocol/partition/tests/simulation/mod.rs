//! A seeded in-memory simulation of three replicas and a small controller. Messages are lost and
//! reordered, brokers crash and lose unsynced records, and leaders change. Leaders are chosen only
//! from the ISR.
//!
//! After every step, each ISR member's durable log must hold every record that was acknowledged
//! under `acks=all` or lay below any leader's high watermark, and the committed prefix must be
//! unchanged. Half of the seeds use pipelined fetches, and some serve followers after the leader's
//! sync. At the end the faults stop, and the partition must recover.

mod broker;
mod controller;
mod oracle;
mod world;

use super::*;
use world::{Faults, World};

const SEEDS: u64 = 400;
const STEPS: u32 = 5_000;

/// A SplitMix64 random number generator, whose output is the same on every platform and in every
/// release.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a nearly uniform number in `0..bound`. `bound` must be small and not zero.
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % u64::try_from(bound).unwrap()).unwrap()
    }

    fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }
}

/// Runs one seed: faults, then healing. The error says what broke, and at which step.
fn simulate(seed: u64, isr_wait: IsrWait) -> Result<World, String> {
    let mut random = Random(seed);
    let isr_expand = if random.percent(50) { IsrExpand::Kafka } else { IsrExpand::CaughtUp };
    let fails = random.percent(50);
    let produce_under_min_isr =
        if fails { ProduceUnderMinIsr::Fail } else { ProduceUnderMinIsr::Wait };
    let pipelined = random.percent(50);
    let fetch_pipeline = if pipelined { FetchPipeline::Pipelined } else { FetchPipeline::Classic };
    let after = random.percent(30);
    let serve_followers =
        if after { ServeFollowers::AfterSync } else { ServeFollowers::BeforeSync };
    let settings = Settings {
        produce_under_min_isr,
        min_isr: 2,
        hwm_gate: HwmGate::Kip966,
        isr_wait,
        isr_expand,
        fetch_pipeline,
        serve_followers,
        lag_time_max: Duration::from_millis(400),
        fetch_backoff: Duration::from_millis(50),
    };
    let faults = Faults {
        lost_percent: random.below(15),
        kill_percent: random.below(4),
        election_percent: random.below(5),
    };
    let mut world = World::new(settings, random);
    for step in 0..STEPS {
        world.random_action(&faults);
        world.check().map_err(|what| format!("step {step}: {what}"))?;
    }
    world.heal()?;
    Ok(world)
}

#[test]
fn no_acknowledged_record_is_lost_and_the_replicas_heal() {
    let (mut acknowledged, mut elections, mut expands, mut shrinks, mut truncations) =
        (0, 0, 0, 0, 0);
    let mut acknowledgements = 0;
    for seed in 0..SEEDS {
        let result = std::panic::catch_unwind(|| simulate(seed, IsrWait::Controller));
        let world = match result {
            Ok(Ok(world)) => world,
            Ok(Err(what)) => panic!("seed {seed}: {what}"),
            Err(panic) => {
                eprintln!("seed {seed}: the machine panicked");
                std::panic::resume_unwind(panic);
            }
        };
        acknowledged += world.acknowledged();
        elections += world.elections();
        expands += world.isr_counters().expands;
        shrinks += world.isr_counters().shrinks;
        truncations += world.truncations();
        acknowledgements += world.acknowledgements;
    }
    // Check that the seeds really exercised elections, truncations and ISR changes.
    assert!(acknowledged > 10 * usize::try_from(SEEDS).unwrap(), "{acknowledged} acknowledged");
    assert!(elections > SEEDS && truncations > SEEDS, "{elections}, {truncations} truncations");
    assert!(acknowledgements > SEEDS, "{acknowledgements} beside a fetch");
    assert!(expands > SEEDS && shrinks > SEEDS, "{expands} expands, {shrinks} shrinks");
}

/// Negative control: a leader that does not wait for the controller loses records.
#[test]
fn without_waiting_for_the_controller_acknowledged_records_are_lost() {
    let lost = |seed| {
        simulate(seed, IsrWait::None).is_err_and(|what| what.contains("acknowledged record"))
    };
    assert!((0..SEEDS).any(lost));
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let trace = |seed| simulate(seed, IsrWait::Controller).map(|world| world.fingerprint());
    assert_eq!(trace(7), trace(7));
}
