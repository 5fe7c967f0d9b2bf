//! Decides which step runs next, from the time that is left and what steps took before.
//!
//! Cells keep their length on every host; a slow host gets fewer rounds. Each round starts at
//! another step, so that drift and the after-effects of a step do not always hit the same figures.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::workloads::Part;

/// From this budget on, a survey includes many partitions and steady state.
pub(super) const LARGE_BUDGET: Duration = Duration::from_secs(600);

/// Workloads that are measured back to back, so that their repeats can be paired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Step {
    Throughput,
    Light,
    Half,
    Isr,
    Partitions,
    Steady,
}

impl Step {
    /// The steps of a survey that names none.
    pub(crate) fn within(budget: Duration) -> Vec<Step> {
        let mut steps = vec![Step::Throughput, Step::Light, Step::Half, Step::Isr];
        if budget >= LARGE_BUDGET {
            steps.extend([Step::Partitions, Step::Steady]);
        }
        steps
    }

    pub(super) fn parts(self) -> &'static [Part] {
        match self {
            Step::Throughput => &[Part::PeakSynced, Part::PeakCached],
            Step::Light => &[Part::Light],
            Step::Half => &[Part::Half],
            Step::Isr => &[Part::Gate, Part::NoWait],
            Step::Partitions => &[Part::Partitions],
            Step::Steady => &[Part::Steady],
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Step::Throughput => "throughput",
            Step::Light => "latency at light load",
            Step::Half => "latency at half load",
            Step::Isr => "followers leaving and returning",
            Step::Partitions => "many partitions",
            Step::Steady => "steady state",
        }
    }
}

/// The rounds of a survey. [`Step::Steady`] is not part of them: it runs once, afterwards.
#[derive(Debug)]
pub(super) struct Schedule {
    steps: Vec<Step>,
    queue: VecDeque<Step>,
    /// From 1.
    round: usize,
    shortest: BTreeMap<Step, Duration>,
}

impl Schedule {
    /// Unless `has_rates`, throughput comes first even if it is not among `steps`; twice where the
    /// budget allows, so that one stall does not set the rates.
    pub(super) fn new(steps: &[Step], has_rates: bool, budget: Duration) -> Schedule {
        let mut steps: Vec<Step> = steps.iter().copied().filter(|it| *it != Step::Steady).collect();
        steps.sort();
        steps.dedup();
        let mut queue = VecDeque::from(steps.clone());
        if !has_rates && steps.iter().any(|step| *step != Step::Throughput) {
            queue.retain(|step| *step != Step::Throughput);
            let pilots = if budget >= Duration::from_secs(120) { 2 } else { 1 };
            (0..pilots).for_each(|_| queue.push_front(Step::Throughput));
        }
        Schedule { steps, queue, round: 1, shortest: BTreeMap::new() }
    }

    /// The next step that can end within `left`, and its round. One that has never run is tried.
    pub(super) fn next(&mut self, left: Duration) -> Option<(usize, Step)> {
        for _ in 0..self.queue.len() + self.steps.len() {
            if self.queue.is_empty() {
                self.queue.extend(&self.steps);
                self.queue.rotate_left(self.round % self.steps.len());
                self.round += 1;
            }
            let step = self.queue.pop_front()?;
            if self.shortest.get(&step).copied().unwrap_or(Duration::from_secs(1)) <= left {
                return Some((self.round, step));
            }
        }
        None
    }

    pub(super) fn record(&mut self, step: Step, took: Duration) {
        self.shortest.entry(step).and_modify(|known| *known = took.min(*known)).or_insert(took);
    }
}

/// The part of `budget` that is kept for steady state.
pub(super) fn steady_time(steps: &[Step], budget: Duration) -> Duration {
    match steps.iter().filter(|step| **step == Step::Steady).count() {
        0 => Duration::ZERO,
        count if count == steps.len() => budget,
        _ => budget * 3 / 10,
    }
}
