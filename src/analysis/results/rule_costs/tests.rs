//! Tests the estimates of the latency that the min-ISR gate and the wait for the controller add, on
//! simulated outages and short fault-free repeats (slices) whose true costs are known. Times are in
//! ms.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::analysis::results::outages::timing::{Change, Timing};
use crate::analysis::results::outages::{HoldUp, ONE_FOLLOWER, Outage, TWO_FOLLOWERS};
use crate::analysis::results::schema::Repeat;
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::analysis::results::{folder, measured};
use crate::runtime::measure::histogram::LatencyHistogram;

/// A simulated cluster with a lag limit of 80 ms.
pub(crate) struct Model {
    pub(crate) outage_ms: f64,
    pub(crate) commit_ms: f64,
    pub(crate) random: ChaCha8Rng,
}

fn ns(ms: f64) -> u64 {
    (ms * 1e6) as u64
}

impl Model {
    pub(crate) fn new(outage_ms: f64, commit_ms: f64, seed: u64) -> Model {
        Model { outage_ms, commit_ms, random: ChaCha8Rng::seed_from_u64(seed) }
    }

    fn noise(&mut self) -> f64 {
        self.random.random_range(0.2..0.6)
    }

    pub(crate) fn outage(&mut self, variant: Variant, acks: &str, is_below: bool) -> Outage {
        let wait = if variant == Variant::NoWait { 0.0 } else { self.commit_ms };
        let detected = self.random.random_range(80.0..120.0);
        let caught_up = self.outage_ms + self.noise();
        let (shrunk, restored) = (detected + wait, caught_up + wait);
        let resumed = match (is_below, acks) {
            (true, "all") => restored + self.random.random_range(0.0..20.0),
            (true, _) if variant != Variant::NoGate => restored,
            _ => shrunk,
        };
        let writes = (acks == "all").then(|| resumed + self.noise());
        let reads = resumed + self.noise();
        let change = |is_shrink, proposed: f64| Change {
            is_shrink,
            proposed_ns: ns(proposed),
            committed_ns: ns(proposed + self.commit_ms),
        };
        let changes = vec![change(true, detected), change(false, caught_up)];
        let hold_up = |held: f64| HoldUp {
            held_ns: ns(held),
            timeline_us: vec![1_000, ns(held) / 1_000, 500],
            ..HoldUp::default()
        };
        Outage {
            event: if is_below { TWO_FOLLOWERS } else { ONE_FOLLOWER }.to_owned(),
            fault_ns: ns(self.outage_ms),
            recovered: true,
            writes: Some(hold_up(writes.unwrap_or(0.0))),
            reads: Some(hold_up(reads)),
            timing: Some(Timing {
                changes,
                restored_ns: is_below.then_some(ns(restored)),
                writes_resumed_ns: writes.map(ns),
                reads_resumed_ns: Some(ns(reads)),
                write_at_shrink_ns: ns(self.noise()),
            }),
            ..Outage::default()
        }
    }

    fn added(&mut self, rule: Rule, client: Client, is_below: bool, count: usize) -> Added {
        let [with, without] = [Variant::Kip966, rule.control()].map(|variant| -> Vec<Outage> {
            (0..count).map(|_| self.outage(variant, client.acks(), is_below)).collect()
        });
        events::added(client, &with.iter().collect::<Vec<_>>(), &without.iter().collect::<Vec<_>>())
    }

    /// Returns a cell with `count` outages of each kind.
    pub(crate) fn outage_cell(&mut self, variant: Variant, acks: &str, count: usize) -> Cell {
        let outages = (0..2 * count).map(|index| self.outage(variant, acks, index % 2 == 0));
        let window = SteadyWindow { outages: outages.collect(), ..SteadyWindow::default() };
        Cell {
            steady_state: Some(SteadyState::new(window, &[], Vec::new())),
            ..cell(variant, acks)
        }
    }

    /// Returns a cell of `count` slices with 75 records each, on a machine whose speed drifts.
    pub(crate) fn healthy_cell(
        &mut self,
        variant: Variant,
        acks: &str,
        count: usize,
        added_ms: f64,
    ) -> Cell {
        let mut cell = cell(variant, acks);
        let template = cell.repeats[0].clone();
        let slice = |repeat: usize| {
            let mut histogram = LatencyHistogram::new();
            for _ in 0..75 {
                histogram.record_ns(ns(0.1 * (repeat % 7) as f64 + self.noise() / 10.0 + added_ms));
            }
            let latency = measured::latency(&histogram);
            Repeat { repeat, acknowledged: latency.clone(), consumed: latency, ..template.clone() }
        };
        cell.repeats = (0..count).map(slice).collect();
        cell
    }
}

fn cell(variant: Variant, acks: &str) -> Cell {
    let result = folder::load("fixtures/results/v2/paced.json".as_ref()).unwrap();
    let mut cell = result.cells[0].clone();
    let factors = &mut cell.factors;
    factors.acks = acks.to_owned();
    factors.hwm_gate = if variant == Variant::NoGate { "legacy" } else { "kip966" }.to_owned();
    factors.isr_wait = if variant == Variant::NoWait { "none" } else { "controller" }.to_owned();
    cell
}

#[test]
fn every_known_cost_is_found_and_no_other() {
    for (outage_ms, commit_ms) in [(200.0, 1.0), (700.0, 25.0)] {
        let mut model = Model::new(outage_ms, commit_ms, 3);
        for is_below in [false, true] {
            for (rule, client) in Rule::ALL.into_iter().flat_map(|r| Client::ALL.map(|c| (r, c))) {
                let (truth_ms, tolerance_ms) = match (rule, client) {
                    (_, Client::Acks1Writes) => (0.0, 0.3),
                    (Rule::ControllerWait, _) => (commit_ms, 0.3),
                    (Rule::Gate, Client::Acks1Reads) if is_below => (outage_ms - 100.0, 12.0),
                    (Rule::Gate, _) => (0.0, 0.3),
                };
                let added = model.added(rule, client, is_below, 20);
                let expected = if truth_ms > 0.0 { Finding::Cost } else { Finding::None };
                let context = format!("{rule:?} {client:?} below={is_below}: {added:?}");
                assert_eq!((added.finding, added.events), (expected, 20), "{context}");
                assert!((added.added_ms.unwrap() - truth_ms).abs() < tolerance_ms, "{context}");
            }
        }
    }
}

#[test]
fn nine_events_decide_nothing_and_ten_do() {
    let mut model = Model::new(200.0, 5.0, 1);
    let findings = [0, 5, 9, 10].map(|count| {
        let added = model.added(Rule::ControllerWait, Client::AcksAllWrites, false, count);
        (added.finding, added.added_ms.is_some(), added.low_ms.is_some())
    });
    let undecided = Finding::Undecided;
    assert_eq!(
        findings,
        [
            (undecided, false, false),
            (undecided, true, false),
            (undecided, true, true),
            (Finding::Cost, true, true)
        ]
    );
}

#[test]
fn findings_change_at_their_thresholds() {
    for (statistic, added, interval, expected) in [
        (Statistic::Held, 0.51, (0.01, 1.0), Finding::Cost),
        (Statistic::Held, 0.5, (0.01, 1.0), Finding::None),
        (Statistic::Held, 1.0, (0.0, 2.0), Finding::None),
        (Statistic::Held, 1.0, (0.0, 2.01), Finding::Undecided),
        (Statistic::Held, 0.4, (0.1, 2.5), Finding::Undecided),
        (Statistic::Held, -1.5, (-2.0, -1.0), Finding::None),
        (Statistic::Held, -5.0, (-6.0, -4.0), Finding::Undecided),
        (Statistic::P50, 0.051, (0.001, 0.2), Finding::Cost),
        (Statistic::P50, 0.05, (0.001, 0.1), Finding::None),
        (Statistic::P99, 0.0, (-0.101, 0.1), Finding::Undecided),
    ] {
        let found = Added::new(statistic, Some(added), Some(interval), EVENTS_MIN).finding;
        assert_eq!(found, expected, "{statistic:?} {added} {interval:?}");
    }
}

#[test]
fn a_rule_that_held_acks_1_writes_would_be_found_but_a_pause_is_not_mistaken_for_one() {
    let mut model = Model::new(200.0, 1.0, 5);
    let mut outages = |held_ms: f64, machine_paused| -> Vec<Outage> {
        let mut outages: Vec<_> =
            (0..12).map(|_| model.outage(Variant::Kip966, "1", true)).collect();
        for outage in &mut outages {
            outage.timing.as_mut().unwrap().write_at_shrink_ns += ns(held_ms);
            outage.machine_paused = machine_paused;
        }
        outages
    };
    let [calm, other, held, paused] =
        [(0.0, false), (0.0, false), (1.0, false), (100.0, true)].map(|(ms, is)| outages(ms, is));
    let control: Vec<&Outage> = other.iter().collect();
    let added = |with: Vec<&Outage>| events::added(Client::Acks1Writes, &with, &control);
    assert_eq!(added(held.iter().collect()).finding, Finding::Cost);
    let mixed = added(calm.iter().chain(&paused).collect());
    assert_eq!((mixed.finding, mixed.events), (Finding::None, 12));
}

#[test]
fn paired_slices_find_a_small_cost_despite_a_drift() {
    let mut model = Model::new(200.0, 1.0, 9);
    let [plain, twin, slower] =
        [0.0, 0.0, 0.08].map(|added_ms| model.healthy_cell(Variant::Kip966, "1", 14, added_ms));
    for (with, expected) in [(&twin, Finding::None), (&slower, Finding::Cost)] {
        let p50 = healthy::added_to_p50(Client::Acks1Writes, [with, &plain]);
        let p99 = healthy::added_to_p99(Client::Acks1Reads, [with, &plain]).unwrap();
        assert_eq!([p50.finding, p99.finding], [expected; 2], "{p50:?} {p99:?}");
    }
}

#[test]
fn a_paused_slice_is_left_out_with_its_pair() {
    let mut model = Model::new(200.0, 1.0, 9);
    let [plain, mut paused] = [0; 2].map(|_| model.healthy_cell(Variant::Kip966, "1", 14, 0.0));
    let window =
        SteadyWindow { repeat: 3, longest_pause_ns: Some(ns(100.0)), ..SteadyWindow::default() };
    paused.steady_state = Some(SteadyState::new(window, &[], Vec::new()));
    assert_eq!(healthy::added_to_p50(Client::Acks1Writes, [&plain, &paused]).events, 13);
    // Thirteen slices have 975 samples, and a p99 needs 1,000.
    assert_eq!(healthy::added_to_p99(Client::Acks1Writes, [&plain, &paused]), None);
}

#[test]
fn a_cost_among_many_values_must_be_further_from_zero() {
    let finding = |low_ms: f64, count| {
        Added::new(Statistic::Held, Some(1.0), Some((low_ms, 1.5)), 14).among(count).finding
    };
    assert_eq!([finding(0.05, 1), finding(0.48, 32)], [Finding::Cost; 2]);
    assert_eq!([finding(0.05, 2), finding(0.43, 32)], [Finding::Undecided; 2]);
    assert_eq!(finding(-0.1, 32), Finding::None);
}

#[test]
fn runs_without_a_true_cost_rarely_find_one_among_their_values() {
    let mut model = Model::new(200.0, 1.0, 5);
    // Each run tests 32 values on a machine whose noise is far above the smallest cost.
    let mut run = || -> Vec<Added> {
        let mut value = || {
            let [with, without] = [(); 2].map(|()| -> Vec<Outage> {
                let mut outage = || {
                    let mut outage = model.outage(Variant::Kip966, "1", false);
                    let resumed_ns = outage.timing.as_mut().unwrap().reads_resumed_ns.as_mut();
                    *resumed_ns.unwrap() += ns(-8.0 * model.random.random::<f64>().ln());
                    outage
                };
                (0..14).map(|_| outage()).collect()
            });
            let [with, without] = [&with, &without].map(|side| side.iter().collect::<Vec<_>>());
            events::added(Client::Acks1Reads, &with, &without)
        };
        (0..32).map(|_| value()).collect()
    };
    let runs: Vec<Vec<Added>> = (0..100).map(|_| run()).collect();
    let with_cost = |count: usize| {
        let is_cost = |added: &Added| added.among(count).finding == Finding::Cost;
        runs.iter().filter(|values| values.iter().any(is_cost)).count()
    };
    assert!(with_cost(1) >= 25 && with_cost(32) <= 5, "{} and {}", with_cost(1), with_cost(32));
}
