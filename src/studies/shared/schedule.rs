//! Decides which step of a survey runs next, from the time and the bytes that each step has used so
//! far.
//!
//! In every round, each step is repeated until it has used its fraction of the time. Each metric is
//! thus sampled throughout the survey, and a larger budget gives more samples of everything. A
//! round goes from the heaviest load to the lightest, which is the most easily disturbed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::workloads::Part;

/// The smallest budget at which a survey includes the steps `partitions` and `steady` by default.
pub(crate) const LARGE_BUDGET: Duration = Duration::from_secs(600);
/// The smallest budget at which a survey also measures the maxima of tuned brokers and of keyed
/// records.
pub(crate) const MAXIMA_BUDGET: Duration = Duration::from_secs(240);
/// The weight of the step `throughput` beside the further maxima, with which its shorter runs are
/// repeated as often as theirs.
const REPEATED_THROUGHPUT_WEIGHT: f64 = 54.0;
/// The steps at maximum throughput, in the order in which they get a further repeat. `Throughput`
/// is owed its first repeat, so it gets its second only after `Keyed` and `Tuned` have one each.
const MAXIMA: [Step; 4] = [Step::Keyed, Step::Tuned, Step::Throughput, Step::KeyedTuned];
/// The fraction of the rounds' bytes that the maxima may take even if the other steps want more
/// than the remainder. The value is a convention.
const MAXIMA_BYTES_FRACTION: f64 = 0.85;
const ROUND_S: f64 = 36.0;
/// The most repeats that a workload may have.
const UNITS_MAX: u32 = 1_000;

/// Workloads that are measured back to back, so that their repeats can be paired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Step {
    Throughput,
    Light,
    Half,
    Heavy,
    Isr,
    Distance,
    Partitions,
    Steady,
    /// Maximum throughput under the preset `fast`.
    #[value(skip)]
    Tuned,
    /// Maximum throughput with keyed records on many partitions. `KeyedTuned` measures it under the
    /// preset `fast`.
    #[value(skip)]
    Keyed,
    #[value(skip)]
    KeyedTuned,
    /// The comparison runs of the `isr` step: without the min-ISR gate, and without waiting for the
    /// controller.
    #[value(skip)]
    IsrControls,
    /// The long continuous run that measures the tail latency of the step `light`. `HalfTails` does
    /// the same for `half`.
    #[value(skip)]
    LightTails,
    #[value(skip)]
    HalfTails,
    /// Interleaved runs with the default settings and with the preset `fast`.
    #[value(skip)]
    Preset,
    #[value(skip)]
    Need,
    /// After a failed verdict, tests whether the preset `fast` would help. `Lowered` tests whether
    /// a lighter load would.
    #[value(skip)]
    Fast,
    #[value(skip)]
    Lowered,
    #[value(skip)]
    OtherModes,
    #[value(skip)]
    Search,
    #[value(skip)]
    Rebuild,
}

/// An amount of time and of bytes written, such as the cost of one repeat or of all repeats so far.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Cost {
    pub(crate) seconds: f64,
    pub(crate) bytes: f64,
}

impl Cost {
    pub(crate) fn plus(self, other: Cost) -> Cost {
        Cost { seconds: self.seconds + other.seconds, bytes: self.bytes + other.bytes }
    }

    pub(crate) fn less(self, other: Cost) -> Cost {
        self.plus(other.times(-1.0))
    }

    pub(crate) fn times(self, factor: f64) -> Cost {
        Cost { seconds: factor * self.seconds, bytes: factor * self.bytes }
    }

    pub(crate) fn fits(self, room: Cost) -> bool {
        self.seconds <= room.seconds && self.bytes <= room.bytes
    }
}

impl Step {
    /// The order of the steps within a round.
    const ORDER: [Step; 13] = [
        Step::Throughput,
        Step::Tuned,
        Step::Keyed,
        Step::KeyedTuned,
        Step::Rebuild,
        Step::Search,
        Step::Partitions,
        Step::Heavy,
        Step::Half,
        Step::Isr,
        Step::IsrControls,
        Step::Distance,
        Step::Light,
    ];

    /// The steps that run once before the rounds. Those in `LAST` run once after them.
    pub(crate) const FIRST: [Step; 2] = [Step::Need, Step::OtherModes];
    pub(crate) const LAST: [Step; 4] =
        [Step::LightTails, Step::HalfTails, Step::Preset, Step::Steady];

    /// The steps of a survey with `--need`.
    pub(crate) const OF_NEED: [Step; 5] =
        [Step::Need, Step::OtherModes, Step::Throughput, Step::Search, Step::Rebuild];

    /// Returns the default steps for `budget`, which run if the user names none.
    pub(crate) fn within(budget: Duration) -> Vec<Step> {
        let mut steps = vec![
            Step::Throughput,
            Step::Heavy,
            Step::Half,
            Step::Isr,
            Step::Distance,
            Step::Light,
            Step::Preset,
        ];
        if budget >= MAXIMA_BUDGET {
            steps.extend([Step::Tuned, Step::Keyed, Step::KeyedTuned]);
        }
        if budget >= LARGE_BUDGET {
            steps.extend([Step::Partitions, Step::Steady]);
        }
        steps
    }

    pub(crate) fn parts(self) -> &'static [Part] {
        match self {
            Step::Throughput => &[Part::PeakCached, Part::PeakSynced],
            Step::Tuned => &[Part::PeakFast],
            Step::Keyed => &[Part::KeyedCached, Part::KeyedSynced],
            Step::KeyedTuned => &[Part::KeyedFast],
            Step::LightTails => &[Part::LightTails],
            Step::HalfTails => &[Part::HalfTails],
            Step::Preset => &[Part::Preset],
            Step::OtherModes => &[Part::OtherModes],
            Step::Need => &[Part::Control, Part::Need],
            Step::Fast => &[Part::Fast],
            Step::Lowered => &[Part::Lowered],
            // Each repeat of the search is a verdict of its own, so the step has no fixed
            // workloads.
            Step::Search => &[],
            Step::Rebuild => &[Part::Rebuild],
            Step::Partitions => &[Part::Partitions],
            Step::Heavy => &[Part::Heavy],
            Step::Half => &[Part::Half],
            Step::Isr => &[Part::Gate, Part::OneFollower],
            Step::IsrControls => &[Part::NoGate, Part::NoWait],
            Step::Distance => &[Part::DistantGate, Part::Distant],
            Step::Light => &[Part::Light],
            Step::Steady => &[Part::Steady],
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Step::Throughput => "throughput",
            Step::Tuned => "throughput with --set preset=fast",
            Step::Keyed => "throughput with keyed records on many partitions",
            Step::KeyedTuned => "throughput with keyed records and --set preset=fast",
            Step::Need => "your load",
            Step::Fast => "the same load with --set preset=fast",
            Step::Lowered => "a lighter load",
            Step::OtherModes => "a few seconds of each other durability mode",
            Step::LightTails => "tail latency at light load",
            Step::HalfTails => "tail latency at half load",
            Step::Preset => "latency with and without --set preset=fast",
            Step::Search => "the highest rate within the limit",
            Step::Rebuild => "rebuilding a replica",
            Step::Partitions => "many partitions",
            Step::Heavy => "latency at heavy load",
            Step::Half => "latency at half load",
            Step::Isr => "followers leaving and returning",
            Step::IsrControls => {
                "the same without the min-ISR gate, and without waiting for the controller"
            }
            Step::Distance => "emulated distance between zones",
            Step::Light => "latency at light load",
            Step::Steady => "steady state",
        }
    }

    /// Returns whether the step measures maximum throughputs, in runs of a fixed length.
    pub(crate) fn is_maximum(self) -> bool {
        self == Step::Throughput || self.is_further_maximum()
    }

    /// Returns whether the step measures a maximum from which no load is derived. A survey leaves
    /// such a step out if it does not fit.
    pub(crate) fn is_further_maximum(self) -> bool {
        self == Step::Tuned || self.is_keyed()
    }

    /// Returns whether the decision on fsync needs the step's maximum, so that its runs are
    /// shortened to fit the write cap instead of being left out.
    pub(crate) fn is_essential_maximum(self) -> bool {
        matches!(self, Step::Throughput | Step::Tuned | Step::Keyed)
    }

    pub(crate) fn is_keyed(self) -> bool {
        matches!(self, Step::Keyed | Step::KeyedTuned)
    }

    /// Returns whether the step's load or its cost is derived from the measured maximum throughput.
    pub(crate) fn needs_rates(self) -> bool {
        !matches!(self, Step::Throughput | Step::Steady | Step::Need | Step::OtherModes)
    }

    /// Returns the step's weight in dividing a round's time, and the minimum number of repeats that
    /// it gets regardless.
    fn claim(self) -> (f64, u32) {
        match self {
            Step::Throughput => (24.0, 1),
            Step::Tuned => (28.0, 0),
            Step::Keyed => (50.0, 0),
            Step::KeyedTuned => (34.0, 0),
            Step::Search => (40.0, 0),
            Step::Rebuild => (10.0, 1),
            Step::Partitions => (14.0, 1),
            Step::Heavy => (3.0, 0),
            Step::Half | Step::Light => (30.0, 1),
            Step::Distance => (6.0, 0),
            Step::Isr => (8.0, 1),
            Step::IsrControls => (3.0, 0),
            // The steps in `Step::FIRST` and `Step::LAST` run once, outside the rounds.
            _ => (0.0, 0),
        }
    }
}

#[derive(Debug)]
struct Account {
    step: Step,
    /// The step's fraction of the time of all rounds.
    share: f64,
    units_min: u32,
    units: u32,
    spent: Cost,
    /// The estimated cost of one repeat, which is used until a repeat has run.
    guess: Cost,
}

impl Account {
    fn unit(&self) -> Cost {
        let units = f64::from(self.units);
        match self.units {
            0 => self.guess,
            _ => Cost { seconds: self.spent.seconds / units, bytes: self.spent.bytes / units },
        }
    }

    fn wanted_bytes(&self, seconds: f64) -> f64 {
        let unit = self.unit();
        unit.bytes * (self.share * seconds / unit.seconds).max(self.units_min.into())
    }
}

/// How the bytes of the rounds are divided between the steps.
#[derive(Debug)]
struct Allowance {
    /// The most repeats of each maximum, if there are further maxima and bytes are short.
    units_max: BTreeMap<Step, u32>,
    /// The most bytes that any other step may write, or infinity if they all fit.
    step_bytes_max: f64,
}

impl Allowance {
    fn bytes_max(&self, account: &Account) -> f64 {
        let units_max = self.units_max.get(&account.step);
        units_max.map_or(self.step_bytes_max, |units| f64::from(*units) * account.unit().bytes)
    }

    fn admits_repeat(&self, account: &Account) -> bool {
        match self.units_max.get(&account.step) {
            Some(units_max) => account.units < *units_max,
            None => account.spent.bytes + account.unit().bytes <= self.step_bytes_max,
        }
    }
}

/// The rounds of a survey. [`Step::FIRST`] and [`Step::LAST`] are not part of them.
#[derive(Debug)]
pub(crate) struct Schedule {
    accounts: Vec<Account>,
    allowed: Cost,
    round_s: f64,
    /// The current round, counted from 1.
    round: usize,
    turn: usize,
}

impl Schedule {
    /// Creates the schedule of `steps`. Unless `has_rates` is set, throughput is measured first for
    /// the steps that need it, even if it is not among `steps`.
    pub(crate) fn new(
        steps: &[Step],
        has_rates: bool,
        allowed: Cost,
        guess: impl Fn(Step) -> Cost,
    ) -> Schedule {
        let mut all = steps.to_vec();
        all.extend(steps.contains(&Step::Isr).then_some(Step::IsrControls));
        let is_pilot = !has_rates && all.iter().any(|step| step.needs_rates());
        all.extend(is_pilot.then_some(Step::Throughput));
        let all: Vec<_> = Step::ORDER.into_iter().filter(|step| all.contains(step)).collect();
        let weight = |step: Step| match step {
            Step::Throughput if !steps.contains(&step) => 0.0,
            Step::Throughput if steps.contains(&Step::Keyed) => REPEATED_THROUGHPUT_WEIGHT,
            _ => step.claim().0,
        };
        let total: f64 = all.iter().map(|step| weight(*step)).sum();
        let account = |step: Step| Account {
            step,
            share: weight(step) / total,
            units_min: step.claim().1,
            units: 0,
            spent: Cost::default(),
            guess: guess(step),
        };
        let round_s = allowed.seconds / (allowed.seconds / ROUND_S).round().clamp(2.0, 20.0);
        Schedule {
            accounts: all.into_iter().map(account).collect(),
            allowed,
            round_s,
            round: 1,
            turn: 0,
        }
    }

    /// Returns the round and the next step that can finish within `left`, or `None` if no step can.
    pub(crate) fn next(&mut self, left: Duration) -> Option<(usize, Step)> {
        let allowance = self.allowance();
        let written: f64 = self.accounts.iter().map(|account| account.spent.bytes).sum();
        let bytes_left = self.allowed.bytes - written;
        let fits = |account: &Account| {
            let unit = account.unit();
            let is_owed = account.units < account.units_min;
            let has_share = account.share > 0.0 && allowance.admits_repeat(account);
            (is_owed || has_share)
                && account.units < UNITS_MAX
                && unit.seconds <= left.as_secs_f64()
                && unit.bytes <= bytes_left
        };
        self.accounts.iter().find(|account| fits(account))?;
        loop {
            let account = &self.accounts[self.turn];
            let due_s = account.share * self.round_s * self.round as f64;
            let is_due = account.units < account.units_min
                || account.spent.seconds + account.unit().seconds / 2.0 <= due_s;
            if is_due && fits(account) {
                return Some((self.round, account.step));
            }
            self.turn = (self.turn + 1) % self.accounts.len();
            self.round += usize::from(self.turn == 0);
        }
    }

    pub(crate) fn record(&mut self, step: Step, cost: Cost) {
        for account in self.accounts.iter_mut().filter(|account| account.step == step) {
            account.units += 1;
            account.spent = account.spent.plus(cost);
        }
    }

    /// Returns the expected cost of the next repeat of `step`.
    pub(crate) fn unit(&self, step: Step) -> Cost {
        self.accounts
            .iter()
            .find(|account| account.step == step)
            .map(Account::unit)
            .unwrap_or_default()
    }

    /// Drops a step that has nothing left to measure.
    pub(crate) fn end(&mut self, step: Step) {
        for account in self.accounts.iter_mut().filter(|account| account.step == step) {
            account.share = 0.0;
            account.units_min = 0;
        }
    }

    pub(crate) fn revise(&mut self, guess: impl Fn(Step) -> Cost) {
        self.accounts.iter_mut().for_each(|account| account.guess = guess(account.step));
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = Step> {
        self.accounts.iter().map(|account| account.step)
    }

    /// Yields the steps that have not had their minimum number of repeats, and the further maxima
    /// whose turn never came.
    pub(crate) fn missed(&self) -> impl Iterator<Item = Step> {
        let is_missed = |account: &&Account| {
            let is_wanted = account.step.is_further_maximum() && account.share > 0.0;
            account.units < account.units_min.max(is_wanted.into())
        };
        self.accounts.iter().filter(is_missed).map(|account| account.step)
    }

    /// Yields the steps that get fewer repeats than their time allows, for lack of bytes.
    pub(crate) fn short_of_bytes(&self) -> impl Iterator<Item = Step> {
        let allowance = self.allowance();
        let is_short = move |account: &&Account| {
            account.wanted_bytes(self.allowed.seconds) > allowance.bytes_max(account)
        };
        self.accounts.iter().filter(is_short).map(|account| account.step)
    }

    pub(crate) fn is_short_of_bytes(&self) -> bool {
        self.short_of_bytes().next().is_some()
    }

    /// Returns the expected cost of all repeats of `step`, or `None` if it is not part of the
    /// rounds.
    pub(crate) fn expected(&self, step: Step) -> Option<Cost> {
        let account = self.accounts.iter().find(|account| account.step == step)?;
        let bytes = account
            .wanted_bytes(self.allowed.seconds)
            .min(self.allowance().bytes_max(account))
            .max(account.wanted_bytes(0.0));
        Some(Cost { seconds: account.unit().seconds * bytes / account.unit().bytes, bytes })
    }

    /// Returns the bytes that the short repeats (slices) of one round write, all of which stay on
    /// the disk until the round ends.
    pub(crate) fn round_bytes(&self) -> f64 {
        let slices = self.accounts.iter().filter(|account| account.step != Step::Throughput);
        slices.map(|account| account.wanted_bytes(self.round_s)).sum()
    }

    /// Returns the bytes by which the rounds exceed their allowance even if every step has only its
    /// minimum number of repeats.
    pub(crate) fn missing_bytes(&self) -> f64 {
        self.accounts.iter().map(|account| account.wanted_bytes(0.0)).sum::<f64>()
            - self.allowed.bytes
    }

    fn allowance(&self) -> Allowance {
        let wanted = |account: &Account| account.wanted_bytes(self.allowed.seconds);
        let is_short = self.accounts.iter().map(wanted).sum::<f64>() > self.allowed.bytes;
        let is_rationed = is_short && self.steps().any(Step::is_further_maximum);
        let (maxima, others): (Vec<&Account>, Vec<&Account>) =
            self.accounts.iter().partition(|account| is_rationed && account.step.is_maximum());
        let of_others: Vec<f64> = others.into_iter().map(wanted).collect();
        let for_maxima = (self.allowed.bytes - of_others.iter().sum::<f64>())
            .max(MAXIMA_BYTES_FRACTION * self.allowed.bytes);
        let (units_max, bytes) =
            repeats_within(&maxima, Cost { bytes: for_maxima, ..self.allowed });
        Allowance { units_max, step_bytes_max: equal_part(of_others, self.allowed.bytes - bytes) }
    }
}

/// Returns how many repeats each of `maxima` gets within `allowed`, and the bytes of them all.
///
/// Beyond the repeats that are owed, the steps get one each in the order of [`MAXIMA`], again and
/// again.
fn repeats_within(maxima: &[&Account], allowed: Cost) -> (BTreeMap<Step, u32>, f64) {
    let mut repeats = BTreeMap::new();
    let mut bytes: f64 = maxima.iter().map(|account| account.wanted_bytes(0.0)).sum();
    let ranked =
        MAXIMA.into_iter().filter_map(|step| maxima.iter().find(|account| account.step == step));
    let mut queue: VecDeque<_> = ranked.map(|account| (*account, account.units_min)).collect();
    while let Some((account, units)) = queue.pop_front() {
        let unit = account.unit();
        let has_time = f64::from(units) * unit.seconds < account.share * allowed.seconds;
        if has_time && units < UNITS_MAX && bytes + unit.bytes <= allowed.bytes {
            bytes += unit.bytes;
            queue.push_back((account, units + 1));
        } else {
            repeats.insert(account.step, units);
        }
    }
    (repeats, bytes)
}

/// Returns the most of `bytes` that one step may write, or infinity if all that is `wanted` fits.
/// Steps that write little get all that they want, and the others divide the remainder equally.
fn equal_part(mut wanted: Vec<f64>, mut bytes: f64) -> f64 {
    wanted.sort_by(f64::total_cmp);
    for (index, own) in wanted.iter().enumerate() {
        let equal = bytes / (wanted.len() - index) as f64;
        if *own > equal {
            return equal;
        }
        bytes -= own;
    }
    f64::INFINITY
}
