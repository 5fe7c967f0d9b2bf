//! Draws random machines (*worlds*) and loads from a seed, and counts how often their verdicts are
//! right.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Case;
use super::examples::batch_briefly;
use super::machine::Met;
use super::model::{Load, REQUEST_BYTES_MAX, UNLIMITED, World};
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::system::System;
use crate::studies::tests::{host, plan, unwrapped, verdict};

pub(super) struct Dice(ChaCha8Rng);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(ChaCha8Rng::seed_from_u64(seed))
    }

    pub(super) fn chance(&mut self, chance: f64) -> bool {
        self.0.random_bool(chance)
    }

    /// Draws a value between `least` and `most`, such that every order of magnitude is equally
    /// likely.
    pub(super) fn between(&mut self, least: f64, most: f64) -> f64 {
        self.0.random_range(least.ln()..most.ln()).exp()
    }

    pub(super) fn perhaps(&mut self, chance: f64, least: f64, most: f64) -> Option<f64> {
        self.0.random_bool(chance).then(|| self.between(least, most))
    }

    fn world(&mut self) -> World {
        let bytes_per_s = self.between(20e6, 14e9);
        let cpus = self.between(2.0, 129.0).floor();
        let pause_s = self.perhaps(0.25, 0.02, 2.0);
        World {
            bytes_per_s,
            burst_bytes: bytes_per_s * self.perhaps(0.3, 0.3, 300.0).unwrap_or(0.0),
            burst_factor: self.between(1.5, 10.0),
            writes_per_s: self.perhaps(0.3, 500.0, 100e3).unwrap_or(UNLIMITED),
            request_bytes_per_s: self
                .perhaps(0.3, 2.0, 64.0)
                .map_or(UNLIMITED, |depth| bytes_per_s / depth),
            sync_s: self.between(20e-6, 20e-3),
            pause_s: pause_s.unwrap_or(0.0),
            period_s: pause_s
                .map_or(UNLIMITED, |pause_s| self.between((5.0 * pause_s).max(1.0), 240.0)),
            copies: if self.0.random_bool(0.7) { 3.0 } else { 1.0 },
            roll_hold: self.perhaps(0.5, 0.02, 1.0).unwrap_or(0.0),
            cpus,
            memory_bytes: cpus * self.between(2e9, 8e9),
            free_bytes: self.between(20e9, 8e12),
            round_trip_s: self.perhaps(0.25, 2e-4, 30e-3).unwrap_or(0.0),
            follower_bytes_per_s: self
                .perhaps(0.15, bytes_per_s / 20.0, bytes_per_s / 2.0)
                .unwrap_or(UNLIMITED),
            consumer_bytes_per_s: self
                .perhaps(0.15, bytes_per_s / 20.0, bytes_per_s / 2.0)
                .unwrap_or(UNLIMITED),
            ..World::default()
        }
    }

    /// Adds conditions that would mislead a judge which relied on a disk's counters alone.
    fn complicate(&mut self, world: &mut World, need: &mut Need) {
        world.amplification =
            if self.chance(0.12) { 2.0 } else { self.perhaps(0.2, 1.0, 1.15).unwrap_or(1.0) };
        world.other_bytes_per_s = world.bytes_per_s * self.perhaps(0.12, 0.1, 2.0).unwrap_or(0.0);
        world.has_counters = self.chance(0.9);
        world.shows_dirty_bytes = self.chance(0.85);
        world.dirty_expiry_s = self.perhaps(0.3, 5.0, 600.0).map_or(30.0, f64::round);
        if world.copies == 1.0 {
            world.others_faster = self.between(1.0, 5.0) as usize;
        }
        need.record_bytes = self.perhaps(0.4, 64.0, 32_768.0).map_or(1024, |bytes| bytes as u32);
    }

    /// Adds a container's limit, a neighbour or a parallel drive, which may or may not become the limit.
    fn second_condition(&mut self, world: &mut World) {
        match self.0.random_range(0..7) {
            0 => world.cpu_quota = world.cpus * self.between(0.02, 0.9),
            1 => world.write_limit_bytes_per_s = world.bytes_per_s * self.between(0.05, 4.0),
            2 => world.read_bytes_per_s = world.bytes_per_s * self.between(0.02, 10.0),
            3 => world.other_cpu_share = 1.0 - self.between(0.05, 0.9),
            4 => world.background_share = self.between(0.5, 1.0),
            5 => world.has_crowded_host = true,
            _ => world.request_bytes_per_s = world.bytes_per_s / self.between(8.0, 128.0),
        }
    }

    /// Gives one world in twelve a fault under which no load holds, and returns the limit that the
    /// verdict must name.
    fn fault(&mut self, world: &mut World, need: &Need) -> Option<&'static str> {
        Some(match self.0.random_range(0..48) {
            0 => {
                world.has_write_errors = true;
                "drive_errors"
            }
            1 => {
                world.refused_share = self.between(1e-5, 0.05);
                "refusal"
            }
            2 => {
                world.lost_share = self.between(1e-5, 0.05);
                "lost_records"
            }
            // Only ackmark's brokers get a hang. Kafka's run comes after its control and its
            // warm-up, by when the hang would be over.
            3 if need.system == System::Ackmark => {
                world.hang_at_s = self.between(6.0, 14.0);
                world.hang_s = 600.0;
                "device"
            }
            _ => return None,
        })
    }

    fn need(&mut self, world: &World) -> Need {
        let usual = plan(&host(world.cpus as u32, world.bytes_per_s)).default_partitions();
        let mut need = Need {
            p99_ms: self.perhaps(0.75, 2.0, 2_000.0).map(f64::round),
            partitions: Some(self.perhaps(0.3, 1.0, 100.0).map_or(usual, |count| count as u32)),
            acks: if self.0.random_bool(0.75) { "all" } else { "1" }.to_owned(),
            durability: vec![
                if self.0.random_bool(0.5) { "fsync" } else { "page-cache" }.to_owned(),
            ],
            system: if self.0.random_bool(0.8) { System::Ackmark } else { System::Kafka },
            ..verdict::need(0.0)
        };
        // The verdict sets this too, but `carries` must know the linger beforehand.
        need.setup.producers.has_java_defaults = need.system == System::Ackmark;
        need
    }
}

/// Returns whether `world` can sustain the load of `need` at `bytes_per_s` indefinitely.
pub(super) fn carries(world: &World, need: &Need, bytes_per_s: f64) -> bool {
    let load = Load {
        bytes_per_s,
        record_bytes: need.record_bytes.into(),
        is_synced: need.durability != ["page-cache"],
        waits_for_all: need.acks == "all",
        is_fast: false,
        is_kafka: need.system == System::Kafka,
        partitions: need.partitions.unwrap().into(),
        segment_bytes: need.system.profile().segment_bytes as f64,
        linger_s: Need { bytes_per_s, ..need.clone() }.linger().as_secs_f64(),
    };
    world.carries(load, need.p99_ms.map(|ms| ms / 1e3))
}

/// Draws a case, and returns it with its load as a multiple of the true capacity. Worlds that
/// sustain almost nothing are drawn again.
pub(super) fn draw(seed: u64) -> (Case, f64) {
    let mut dice = Dice::new(!seed);
    draw_with(seed, &mut |world, need| dice.complicate(world, need))
}

fn draw_with_second_condition(seed: u64) -> (Case, f64) {
    let mut dice = Dice::new(!seed);
    draw_with(seed, &mut |world, need| {
        dice.complicate(world, need);
        dice.second_condition(world);
    })
}

fn draw_with(seed: u64, change: &mut dyn FnMut(&mut World, &mut Need)) -> (Case, f64) {
    let mut dice = Dice::new(seed);
    loop {
        let mut world = dice.world();
        let mut need = dice.need(&world);
        change(&mut world, &mut need);
        let halves = (1..8)
            .map(|halvings| 1.2 * world.bytes_per_s / world.copies / f64::from(1 << halvings));
        let mut candidates = halves.take_while(|rate| *rate > 1e6);
        let Some(mut limit) = candidates.find(|rate| carries(&world, &need, *rate)) else {
            continue;
        };
        for step in 1..=7 {
            let higher = limit * 0.5_f64.powi(step).exp2();
            limit = if carries(&world, &need, higher) { higher } else { limit };
        }
        let factor = dice.between(0.5, 2.0);
        let need = Need { bytes_per_s: factor * limit, ..need };
        return (Case { seed, ..Case::new(world, Some(need)) }, factor);
    }
}

/// Returns whether the load is unsustainable only because of something that the run never met
/// (spent burst credit, or a rare pause of the disk), and the `printed` summary lists that as
/// untested.
pub(super) fn is_beyond_the_run(world: &World, need: &Need, met: Met, printed: &str) -> bool {
    let says = |words| unwrapped(printed).contains(words);
    let mut as_met = *world;
    if !met.has_spent_credit && says("burst credits beyond") {
        as_met.bytes_per_s *= world.burst_factor;
    }
    if !met.has_met_pause && says("rare latency spikes") {
        as_met.pause_s = 0.0;
    }
    carries(&as_met, need, need.bytes_per_s)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    FarFromLimit,
    DecidedAtOnce,
    Decided,
    Undecided,
    RefusedForRoom,
    Fails,
    FailsUnderFault,
    AdviceCalledEnough,
    HoldsAfterAdvice,
    AdviceNotEnough,
    ClearlyHolding,
    HoldingDecided,
    WrongFails,
    ClearlyFailing,
    FailingDecided,
    HoldsButListedUntested,
    WrongHolds,
    /// Whether the right limit was named for a load that failed, or that was inconclusive because
    /// of its limit.
    Limit(Named),
    LimitBesideCondition(Named),
    TwoLimits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Named {
    Right,
    Unknown,
    Wrong,
}

const LIMITS: [&str; 12] = [
    "cpu_quota",
    "disk_limit",
    "other_processes",
    "drive_bandwidth",
    "drive_iops",
    "drive_syncs",
    "device",
    "roll_flush",
    "cpus",
    "distance",
    "replication",
    "consumers",
];

/// Returns a copy of `world` in which the limit named `limit` is removed.
fn eased(mut world: World, limit: &str) -> World {
    match limit {
        "drive_bandwidth" => {
            world.bytes_per_s *= 100.0;
            world.request_bytes_per_s = UNLIMITED;
        }
        "drive_iops" => world.writes_per_s = UNLIMITED,
        "drive_syncs" => {
            world.sync_s /= 100.0;
            world.request_bytes_per_s = UNLIMITED;
        }
        "cpu_quota" => world.cpu_quota = UNLIMITED,
        "disk_limit" => world.write_limit_bytes_per_s = UNLIMITED,
        "other_processes" => {
            let gain = 1.0 + world.read_bytes_per_s / world.bytes_per_s;
            world.bytes_per_s *= gain;
            world.writes_per_s += world.read_bytes_per_s / REQUEST_BYTES_MAX;
            world.request_bytes_per_s *= gain;
            world.sync_s /= gain;
            world.other_cpu_share = 0.0;
        }
        "device" => world.pause_s = 0.0,
        "roll_flush" => world.roll_hold = 0.0,
        "cpus" => world.cpus *= 100.0,
        "distance" => world.round_trip_s = 0.0,
        "replication" => world.follower_bytes_per_s = UNLIMITED,
        "consumers" => world.consumer_bytes_per_s = UNLIMITED,
        _ => {}
    }
    world
}

/// Rates the bottleneck that a verdict `named`. The name is right if removing that bottleneck
/// raises the `capacity` by a tenth or to the required load, or if that bottleneck alone would make
/// the load fail.
fn of_limit(world: &World, need: &Need, capacity: f64, named: &str) -> Named {
    let helps = carries(&eased(*world, named), need, need.bytes_per_s.min(1.1 * capacity));
    let alone = LIMITS.into_iter().filter(|other| *other != named).fold(*world, eased);
    match named {
        "unknown" => Named::Unknown,
        _ if LIMITS.contains(&named) && (helps || !carries(&alone, need, need.bytes_per_s)) => {
            Named::Right
        }
        _ => Named::Wrong,
    }
}

/// Runs a verdict on the machine drawn from `seed`, and classifies the result against the model's
/// true limits, as a list of `Count` values.
fn score(seed: u64, is_whole: bool) -> Vec<Count> {
    let has_condition = seed % 2 == 1;
    let (case, factor) = if has_condition { draw_with_second_condition(seed) } else { draw(seed) };
    let mut case = if is_whole { case.with("--budget 5m") } else { case.without_search() };
    let need = &case.need.clone().unwrap();
    let sound = case.world;
    let fault = Dice::new(seed.rotate_left(32)).fault(&mut case.world, need);
    let distance = if fault.is_some() { 1.0 } else { (factor - 1.0).abs() };
    let holds = fault.is_none() && carries(&sound, need, need.bytes_per_s);
    let run = |case: &Case| match case.run() {
        Err(SurveyError::Room(_)) => None,
        answer => Some(answer.unwrap()),
    };
    let follow = |flags: &str| run(&case.with(flags).without_search());
    let mut counts: Vec<_> = (distance > 0.25).then_some(Count::FarFromLimit).into_iter().collect();
    let Some(mut answer) = run(&case) else {
        return [counts, vec![Count::RefusedForRoom]].concat();
    };
    let named = match &answer.mode.run {
        Some(run) => run.decision.limits.iter().map(|limit| limit.name).collect(),
        None if answer.mode.outcome != Outcome::Fails => Vec::new(),
        // A load that is not even run is far beyond the disk's speed, and its summary says so.
        None if answer.printed.contains("I/O limit") => vec!["disk_limit"],
        None => vec!["drive_bandwidth"],
    };
    let of_model = |name: &str| of_limit(&sound, need, need.bytes_per_s / factor, name);
    let scores = named.iter().map(|name| match fault {
        Some(limit) if limit == *name => Named::Right,
        Some(_) if factor < 1.0 && *name != "unknown" => Named::Wrong,
        _ => of_model(name),
    });
    if let Some(worst) = scores.max() {
        if worst != Named::Right {
            let right: Vec<_> =
                LIMITS.into_iter().filter(|name| of_model(name) == Named::Right).collect();
            eprintln!(
                "{worst:?} {named:?} for {right:?} {fault:?}, seed {seed}\n{sound:?}\n{}",
                answer.printed
            );
        }
        counts.push(Count::Limit(worst));
        counts.extend(has_condition.then_some(Count::LimitBesideCondition(worst)));
        counts.extend((named.len() > 1).then_some(Count::TwoLimits));
    }
    if answer.mode.outcome == Outcome::Fails {
        counts.push(Count::Fails);
        counts.extend(fault.map(|_| Count::FailsUnderFault));
        if let (Some(flags), None) = (&answer.mode.sufficient_advice, fault) {
            counts.push(Count::AdviceCalledEnough);
            let has_held = follow(flags).is_some_and(|after| after.mode.outcome == Outcome::Holds);
            counts.push(if has_held { Count::HoldsAfterAdvice } else { Count::AdviceNotEnough });
        }
    }
    let is_budget =
        |advice: &&str| advice.starts_with("--budget") || advice.starts_with("--max-write");
    if distance > 0.1 {
        counts
            .extend((answer.mode.outcome != Outcome::Inconclusive).then_some(Count::DecidedAtOnce));
        let budget = answer.mode.advice.as_deref().filter(is_budget);
        answer = budget.and_then(|flags| run(&case.with(flags))).unwrap_or(answer);
        if answer.mode.outcome == Outcome::Inconclusive {
            counts.push(Count::Undecided);
        } else {
            counts.push(if holds { Count::HoldingDecided } else { Count::FailingDecided });
            counts.extend((distance > 0.25).then_some(Count::Decided));
        }

        let deciding =
            answer.machine.state.borrow().runs.iter().rfind(|run| !run.is_of_search).copied();
        counts.push(if holds { Count::ClearlyHolding } else { Count::ClearlyFailing });
        counts.extend(match (holds, answer.mode.outcome) {
            (true, Outcome::Fails) => Some(Count::WrongFails),
            (false, Outcome::Holds)
                if fault.is_none()
                    && is_beyond_the_run(&sound, need, deciding.unwrap(), &answer.printed) =>
            {
                Some(Count::HoldsButListedUntested)
            }
            (false, Outcome::Holds) => Some(Count::WrongHolds),
            _ => None,
        });
    }
    let misses = [
        Count::Undecided,
        Count::AdviceNotEnough,
        Count::WrongFails,
        Count::WrongHolds,
        Count::HoldsButListedUntested,
    ];
    for miss in counts.iter().filter(|count| misses.contains(count)) {
        eprintln!(
            "{miss:?}, seed {seed}, at {factor:.2} of the limit\n{case:?}\n{}",
            answer.printed
        );
    }
    counts
}

/// Adds up and prints the counters that `score` gives to each world. Fails if any world panicked.
pub(super) fn tally<C: Debug + Ord + Send>(
    seeds: Range<u64>,
    score: &(dyn Fn(u64) -> Vec<C> + Sync),
) -> BTreeMap<C, f64> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let of_seed = |seed: u64| catch_unwind(AssertUnwindSafe(|| score(seed))).map_err(|_| seed);
    let mut counts = BTreeMap::new();
    let mut broken = Vec::new();
    std::thread::scope(|scope| {
        let shares = (0..threads).map(|first| seeds.clone().skip(first).step_by(threads));
        let workers: Vec<_> =
            shares.map(|own| scope.spawn(move || own.map(of_seed).collect::<Vec<_>>())).collect();
        for scored in workers.into_iter().flat_map(|worker| worker.join().unwrap()) {
            match scored {
                Ok(own) => {
                    own.into_iter().for_each(|count| *counts.entry(count).or_default() += 1.0)
                }
                Err(seed) => broken.push(seed),
            }
        }
    });
    eprintln!("simulated worlds {seeds:?}: {counts:#?}");
    assert!(broken.is_empty(), "these seeds panicked: {broken:?}");
    counts
}

/// Checks the verdicts on the machines drawn from `seeds`. On one machine in every `whole_every`,
/// the verdict has the default budget, and also searches for the highest rate.
///
/// Returns the fraction of the unsustainable loads that got the outcome HOLDS, including those
/// whose summary listed the cause as untested.
fn check(seeds: Range<u64>, whole_every: u64) -> f64 {
    let counts = tally(seeds, &|seed| score(seed, seed.is_multiple_of(whole_every)));
    let count = |name| counts.get(&name).copied().unwrap_or(0.0);
    let [holding, failing] = [Count::ClearlyHolding, Count::ClearlyFailing].map(count);
    assert!(count(Count::WrongFails) <= 0.01 * holding);
    assert!(count(Count::WrongHolds) <= 0.01 * failing);
    assert!(count(Count::HoldsButListedUntested) <= 0.1 * failing);
    assert!(count(Count::HoldingDecided) >= 0.9 * holding);
    assert!(count(Count::FailingDecided) >= 0.9 * failing);
    assert!(count(Count::Decided) >= 0.9 * count(Count::FarFromLimit));
    for group in [Count::Limit, Count::LimitBesideCondition] {
        let [right, unknown, wrong] =
            [Named::Right, Named::Unknown, Named::Wrong].map(group).map(count);
        assert!(right >= 0.9 * (right + unknown + wrong));
        assert!(wrong <= 0.03 * (right + unknown + wrong));
    }
    let advised = count(Count::AdviceCalledEnough);
    assert!(advised >= 0.5 * count(Count::Fails));
    assert!(count(Count::HoldsAfterAdvice) >= 0.9 * advised);
    (count(Count::WrongHolds) + count(Count::HoldsButListedUntested)) / failing
}

#[test]
fn verdicts_on_drawn_worlds_are_right_and_decided_and_their_advice_is_enough() {
    check(0..300, 15);
}

#[test]
fn the_padding_of_many_partitions_stays_within_the_cap_on_writes() {
    for (seed, flags) in [(7_002_447, "--budget 3m"), (7_004_051, "--budget 30m --max-write 495GB")]
    {
        let (case, _) = draw_with(seed, &mut |_, need| batch_briefly(need));
        let answer = case.with(flags).run().unwrap();
        let cap = answer.survey.record.write_cap.unwrap().bytes;
        assert!((cap / 2.0..cap).contains(&answer.machine.state.borrow().drive.written_bytes));
    }
}

#[test]
#[ignore = "takes minutes: make sim-verdicts"]
fn many_worlds() {
    // The unsustainable loads that wrongly hold are mostly on disks whose burst credit outlasts a
    // survey, so their fraction is checked only on a large sample.
    assert!(check(asked_seeds(), 1) <= 0.03);
}

pub(super) fn asked_seeds() -> Range<u64> {
    let number = |name| std::env::var(name).unwrap().parse::<u64>().unwrap();
    let first = 1_000_000 * number("SEED");
    first..first + number("WORLDS")
}
