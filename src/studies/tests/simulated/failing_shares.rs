//! Tests processes of a shared load (`--share`) that die, freeze and start late on an existing topic,
//! to which an application begins to write. None may make `retention.bytes` evict the application's
//! record, and a brief disturbance must stop none of them.
//!
//! The real planner creates each share's gauges, and the real cross-check decides what to report and
//! to read. This file stands in for the brokers, the producers, the consumers and their threads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::clusters::{HEALTHY, need, options, target};
use super::given_topics::PLAIN;
use super::logs::Logs;
use super::running::{Conditions, Given, Running};
use super::shares::share;
use super::worlds::{Dice, asked_seeds, tally};
use crate::kafka::types::{BrokerId, Offset};
use crate::load::client::batch_scan::Scan;
use crate::load::client::checked_offsets::CleanSpan;
use crate::load::client::existing_topic::Author;
use crate::load::client::gauges::{Intake, LoadGauges};
use crate::studies::drive::harm::Sign;
use crate::studies::drive::shares::cross_check::{self, Inspector, Reporter};
use crate::studies::drive::target::{Plan, Prepared};
use crate::studies::drive::topic::Replication;
use crate::studies::drive::watcher::sign_of;
use crate::studies::drive::{DriveError, Question};
use crate::studies::shared::need::Need;

const STEP_S: f64 = 0.1;
const LOAD_S: f64 = 45.0;
const START_DELAY_S_MAX: f64 = 8.0;
/// The longest freeze, or time without a leader, that must stop no share.
const BRIEF_S: f64 = 3.0;
/// The batches per second that each share sends to a partition, on average.
const BATCHES_PER_S: f64 = 8.0;
const SMALL_BATCH_BYTES: u64 = 150;
const QUICK_SEEDS: Range<u64> = 0..60;
const NEVER: Range<f64> = 0.0..0.0;

/// The parts of the cross-check that the simulated shares have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Whole,
    WithoutAllowance,
    Absent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    ShareDied,
    ShareFroze,
    ShareStartedLate,
    LeaderChanged,
    Undisturbed,
    CompletedDespiteFault,
    FoundByReader,
    FoundByOtherShare,
    StoppedUnchecked,
    Evicted,
}

#[derive(Clone, Debug)]
struct Fate {
    starts_at_s: f64,
    frozen_s: Range<f64>,
    dies_at_s: f64,
}

#[derive(Clone, Debug)]
struct Scenario {
    partitions: usize,
    megabytes: f64,
    retention_bytes: u64,
    fates: Vec<Fate>,
    /// The time at which an application writes one record to the first partition.
    foreign_at_s: f64,
    /// The period during which the last partition has no leader.
    leaderless_s: Range<f64>,
    /// Whether a share's own reads of other shares' partitions all fail.
    do_scans_fail: bool,
}

struct Batch {
    author: Author,
    bytes: u64,
    reported: Vec<CleanSpan>,
}

/// A partition in which each batch has one offset, and retention deletes at the earliest moment.
#[derive(Default)]
struct Partition {
    batches: Vec<Batch>,
    start: usize,
    bytes: u64,
}

struct Topic {
    partitions: Vec<Partition>,
    retention_bytes: u64,
    leaderless: Option<usize>,
    has_evicted: bool,
}

struct Process {
    fate: Fate,
    gauges: Arc<LoadGauges>,
    report_interval_s: f64,
    reported_at_s: f64,
    reporter: Reporter,
    inspector: Inspector,
    drawn_batches: u64,
    /// For each partition, the batches that are due and not yet sent.
    waiting_batches: Vec<u64>,
    positions: Vec<usize>,
    scans_under_load: usize,
    has_ended: bool,
}

impl Scenario {
    fn draw(seed: u64) -> Scenario {
        let mut dice = Dice::new(seed);
        let shares = dice.between(2.0, 6.0) as usize;
        let partitions = (shares as f64 * dice.between(1.0, 3.0)) as usize;
        let megabytes = dice.between(1.0, 10.0);
        let retained_s = if dice.chance(0.5) { 10.01 } else { dice.between(10.01, 100.0) };
        let period = |dice: &mut Dice, chance, longest_s| {
            let start_s = dice.between(1.0, LOAD_S);
            dice.perhaps(chance, 0.5, longest_s)
                .map_or(NEVER, |length_s| start_s..start_s + length_s)
        };
        let fates = (0..shares).map(|_| Fate {
            starts_at_s: dice.perhaps(0.15, 0.5, START_DELAY_S_MAX).unwrap_or(0.0),
            frozen_s: period(&mut dice, 0.2, 40.0),
            dies_at_s: dice.perhaps(0.2, 0.05, LOAD_S).unwrap_or(f64::INFINITY),
        });
        Scenario {
            partitions,
            megabytes,
            retention_bytes: (1e6 * megabytes * retained_s / partitions as f64) as u64,
            fates: fates.collect(),
            foreign_at_s: dice.perhaps(0.5, 1.0, LOAD_S).unwrap_or(f64::INFINITY),
            leaderless_s: period(&mut dice, 0.25, BRIEF_S),
            do_scans_fail: dice.chance(0.2),
        }
    }

    fn batches_per_s(&self) -> f64 {
        BATCHES_PER_S * self.partitions as f64
    }

    fn batch_bytes(&self) -> u64 {
        (1e6 * self.megabytes / self.fates.len() as f64 / self.batches_per_s()) as u64
    }

    /// Runs all shares to their end, and returns them with the topic.
    fn run(&self, rule: Rule, seed: u64) -> (Vec<Process>, Topic) {
        let given = Given {
            partitions: self.partitions as u32,
            retention_bytes: self.retention_bytes as i64,
            ..PLAIN
        };
        let shares = self.fates.len() as u32;
        let processes = (0..).zip(&self.fates).map(|(index, fate)| {
            Process::new(plan(given, &need(self.megabytes), index, shares).unwrap(), fate.clone())
        });
        let mut processes: Vec<Process> = processes.collect();
        let mut topic = Topic {
            partitions: (0..self.partitions).map(|_| Partition::default()).collect(),
            retention_bytes: self.retention_bytes,
            leaderless: None,
            has_evicted: false,
        };
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut foreign_at_s = Some(self.foreign_at_s);
        let mut now_s = 0.0;
        while processes.iter().any(|process| process.is_running(now_s)) {
            topic.leaderless = self.leaderless_s.contains(&now_s).then_some(self.partitions - 1);
            if foreign_at_s.take_if(|at_s| *at_s <= now_s).is_some() {
                topic.append(0, Author::Application, SMALL_BATCH_BYTES, Vec::new());
            }
            for process in &mut processes {
                if process.is_running(now_s) && !process.fate.frozen_s.contains(&now_s) {
                    process.step(self, rule, &mut topic, &mut random, now_s);
                }
            }
            now_s += STEP_S;
        }
        (processes, topic)
    }
}

impl Topic {
    /// Appends a batch, and returns the partition's new end offset.
    fn append(
        &mut self,
        index: usize,
        author: Author,
        bytes: u64,
        reported: Vec<CleanSpan>,
    ) -> i64 {
        let partition = &mut self.partitions[index];
        partition.batches.push(Batch { author, bytes, reported });
        partition.bytes += bytes;
        while partition.bytes > self.retention_bytes {
            let oldest = &partition.batches[partition.start];
            self.has_evicted |= oldest.author == Author::Application;
            partition.bytes -= oldest.bytes;
            partition.start += 1;
        }
        partition.batches.len() as i64
    }

    /// Returns the retained batches of a partition from offset `from`, or `None` if it has no leader.
    fn read(&self, index: usize, from: usize) -> Option<&[Batch]> {
        let partition = &self.partitions[index];
        (self.leaderless != Some(index)).then(|| &partition.batches[from.max(partition.start)..])
    }
}

impl Process {
    fn new(plan: Plan, fate: Fate) -> Process {
        let partitions = plan.workload.matrix.partitions[0] as usize;
        Process {
            fate,
            gauges: plan.external.load.gauges.unwrap(),
            report_interval_s: plan.report_interval.unwrap().as_secs_f64(),
            reported_at_s: 0.0,
            reporter: Reporter::default(),
            inspector: Inspector::default(),
            drawn_batches: 0,
            waiting_batches: vec![0; partitions],
            positions: vec![0; partitions],
            scans_under_load: 0,
            has_ended: false,
        }
    }

    fn is_running(&self, now_s: f64) -> bool {
        !self.has_ended && now_s < self.fate.dies_at_s
    }

    /// Does the work that is due. In the worst order, a share that wakes from a freeze sends its whole
    /// backlog before it reads anything.
    fn step(
        &mut self,
        scenario: &Scenario,
        rule: Rule,
        topic: &mut Topic,
        random: &mut ChaCha8Rng,
        now_s: f64,
    ) {
        let elapsed_s = now_s - self.fate.starts_at_s;
        while (self.drawn_batches as f64) < elapsed_s.min(LOAD_S) * scenario.batches_per_s() {
            self.waiting_batches[random.random_range(0..scenario.partitions)] += 1;
            self.drawn_batches += 1;
        }
        self.produce(topic, scenario.batch_bytes(), rule);
        self.consume(topic);
        self.has_ended = self.gauges.take_stop() || elapsed_s >= LOAD_S;
        if rule == Rule::Absent {
            return;
        }
        let starts = if self.has_ended {
            cross_check::unchecked(&self.gauges)
        } else {
            self.report(topic, elapsed_s);
            let overdue = self.inspector.overdue(&self.gauges, now_s);
            self.scans_under_load += overdue.len();
            overdue
        };
        if !scenario.do_scans_fail {
            self.scan(topic, &starts);
        }
    }

    fn produce(&mut self, topic: &mut Topic, bytes: u64, rule: Rule) {
        for (partition, waiting) in self.waiting_batches.iter_mut().enumerate() {
            while *waiting > 0 && topic.leaderless != Some(partition) {
                if rule == Rule::Whole && !self.gauges.admit_new(partition, bytes, bytes) {
                    return;
                }
                let end = topic.append(partition, Author::Ackmark, bytes, Vec::new());
                self.gauges.acknowledged(partition, BrokerId(1), 1, Offset(end));
                *waiting -= 1;
            }
        }
    }

    fn consume(&mut self, topic: &Topic) {
        for (partition, position) in self.positions.iter_mut().enumerate() {
            let is_own = self.gauges.read_partitions.contains(partition);
            let Some(batches) = topic.read(partition, *position).filter(|_| is_own) else {
                continue;
            };
            let mut intake = Intake::default();
            for batch in batches {
                intake.skip(batch.author, 1, batch.bytes);
                intake.reported.extend(&batch.reported);
            }
            self.gauges.fetched(partition, intake);
            *position = topic.partitions[partition].batches.len();
        }
        self.gauges.consumed(self.positions.iter().map(|position| Offset(*position as i64)));
    }

    fn report(&mut self, topic: &mut Topic, elapsed_s: f64) {
        if elapsed_s < self.reported_at_s + self.report_interval_s {
            return;
        }
        self.reported_at_s = elapsed_s;
        let Some(report) = self.reporter.next_report(&self.gauges) else { return };
        let bytes = SMALL_BATCH_BYTES;
        for partition in report.partitions.into_iter().map(|partition| partition as usize) {
            if self.gauges.admit_new(partition, bytes, bytes) && topic.leaderless != Some(partition)
            {
                topic.append(partition, Author::Ackmark, bytes, report.spans.clone());
            }
        }
    }

    fn scan(&self, topic: &Topic, starts: &BTreeMap<i32, i64>) {
        for (&partition, &start) in starts {
            let Some(batches) = topic.read(partition as usize, start as usize) else { continue };
            let end = topic.partitions[partition as usize].batches.len() as i64;
            self.gauges.scanned(
                match batches.iter().find(|batch| batch.author != Author::Ackmark) {
                    Some(batch) => Scan::Shared { partition, author: batch.author },
                    None => Scan::Clean { partition, end, is_whole: true },
                },
            );
        }
    }
}

/// Plans share `index` of `shares` on an empty topic.
fn plan(given: Given, need: &Need, index: u32, shares: u32) -> Result<Plan, DriveError> {
    let logs = Rc::new(RefCell::new(Logs::new(given.partitions, given.retention_bytes, 0)));
    let cluster = Running::with_logs(Conditions { given: Some(given), ..HEALTHY }, logs);
    let (options, budget) = (&options(need, false), Duration::from_secs(60));
    let question = Question { need, options, replication: Replication::default(), budget };
    match target(&cluster, false).for_share(share(index, shares)).prepare(&question)? {
        Prepared::Planned(both) => Ok(both.1),
        Prepared::Known(known) => panic!("{:?}", known.survey.foregone_reason()),
    }
}

fn score(seed: u64) -> Vec<Count> {
    let scenario = Scenario::draw(seed);
    let (processes, topic) = scenario.run(Rule::Whole, seed);
    let signs: Vec<Option<Sign>> =
        processes.iter().map(|process| sign_of(&process.gauges)).collect();
    let context = format!("seed {seed}: {signs:?} in {scenario:?}");

    let any_fate = |test: fn(&Fate) -> bool| scenario.fates.iter().any(test);
    let faults = [
        (Count::ShareDied, any_fate(|fate| fate.dies_at_s.is_finite())),
        (Count::ShareFroze, any_fate(|fate| !fate.frozen_s.is_empty())),
        (Count::ShareStartedLate, any_fate(|fate| fate.starts_at_s > 0.0)),
        (Count::LeaderChanged, !scenario.leaderless_s.is_empty()),
    ];
    let mut counts: Vec<Count> =
        faults.into_iter().filter_map(|(count, is_met)| is_met.then_some(count)).collect();
    let is_undisturbed = counts.is_empty();
    let is_mild = !scenario.do_scans_fail
        && !any_fate(|fate| fate.frozen_s.end - fate.frozen_s.start > BRIEF_S);
    if scenario.foreign_at_s.is_infinite() && (is_undisturbed || is_mild) {
        assert!(signs.iter().all(Option::is_none), "a share was stopped for nothing; {context}");
        let has_scanned = processes.iter().any(|process| process.scans_under_load > 0);
        assert!(!(is_undisturbed && has_scanned), "a partition was read twice; {context}");
        counts.push(if is_undisturbed { Count::Undisturbed } else { Count::CompletedDespiteFault });
    }

    // A share that ends after writing behind the foreign record must know of it, so that it marks
    // the topic.
    let first = &topic.partitions[0].batches;
    let foreign_offset = first.iter().position(|batch| batch.author == Author::Application);
    for process in processes.iter().filter(|process| process.has_ended) {
        let end = process.gauges.acknowledged_ends()[0] as usize;
        let has_hidden = foreign_offset.is_some_and(|offset| offset < end);
        let is_known = process.gauges.has_found_others();
        assert!(!has_hidden || is_known || scenario.do_scans_fail, "it went unnoticed; {context}");
    }
    let is_found = |sign: &Option<Sign>| matches!(sign, Some(Sign::ForeignRecord { .. }));
    let is_unchecked = |sign: &Option<Sign>| matches!(sign, Some(Sign::UncheckedRecords { .. }));
    if is_found(&signs[0]) {
        counts.push(Count::FoundByReader);
    } else if signs.iter().any(is_found) {
        counts.push(Count::FoundByOtherShare);
    }
    counts.extend(signs.iter().any(is_unchecked).then_some(Count::StoppedUnchecked));
    counts.extend(topic.has_evicted.then_some(Count::Evicted));
    assert!(!topic.has_evicted, "the record was evicted; {context}");
    counts
}

fn check(seeds: Range<u64>) {
    let scenarios = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &score);
    for met in [
        Count::ShareDied,
        Count::ShareFroze,
        Count::ShareStartedLate,
        Count::LeaderChanged,
        Count::Undisturbed,
        Count::CompletedDespiteFault,
        Count::FoundByReader,
        Count::FoundByOtherShare,
        Count::StoppedUnchecked,
    ] {
        assert!(counts.get(&met).is_some_and(|count| *count >= 0.02 * scenarios), "{met:?}");
    }
}

#[test]
fn shares_that_die_freeze_or_start_late_evict_no_foreign_record() {
    check(QUICK_SEEDS);
}

#[test]
#[ignore = "takes a minute: make sim-clusters"]
fn many_clusters_with_failing_shares() {
    check(asked_seeds());
}

#[test]
fn shares_evict_records_without_the_cross_check_and_without_its_allowance() {
    for rule in [Rule::Absent, Rule::WithoutAllowance] {
        let counts = tally(QUICK_SEEDS, &|seed| {
            let (_, topic) = Scenario::draw(seed).run(rule, seed);
            topic.has_evicted.then_some(Count::Evicted).into_iter().collect()
        });
        assert!(counts.contains_key(&Count::Evicted), "{rule:?}");
    }
}

#[test]
fn shares_are_refused_only_if_the_retention_holds_less_than_ten_seconds_of_their_load() {
    let with = |retention_bytes, shares| {
        plan(Given { partitions: 3, retention_bytes, ..PLAIN }, &need(3.0), 0, shares)
    };
    let refusal = with(9_999_999, 2).err().unwrap().to_string();
    assert!(
        refusal.contains("retention.bytes=9999999") && refusal.contains("10000000"),
        "{refusal}"
    );
    assert!(with(10_000_000, 2).unwrap().report_interval.is_some());
    for (retention_bytes, shares) in [(1_000, 1), (-1, 2)] {
        let plan = with(retention_bytes, shares).unwrap();
        assert!(
            plan.report_interval.is_none() && plan.external.load.gauges.unwrap().checked.is_none()
        );
    }
}
