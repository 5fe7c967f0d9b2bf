//! The procedure of a survey:
//!
//! 1. Probe the disks, and choose the load and the sides.
//! 2. Run each side briefly at its maximum (the *pilot*), to choose its steps and the segments.
//! 3. Let the sides climb their staircases in rounds. Each round begins with another side.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::experiment::{Experiment, Held, Side};
use super::findings::Findings;
use super::lengths::{
    self, Expected, HEADROOM, Lengths, ROUNDS_MIN, Room, STEP_OVERHEAD_S, Step, WARM_UP,
};
use super::setup::{self, Only};
use super::workloads::{Builder, File};
use super::{loads, steady, summary};
use crate::analysis::report::document;
use crate::analysis::results::revision;
use crate::config::units::show_duration;
use crate::config::workload::Workload;
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::session::staircase::{Loaded, Stairs, Workloads};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::cost::{self, Cost, Footprint};
use crate::studies::shared::machine::{Machine, Result};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::{Request, SurveyError, SurveyRun, progress};
use crate::studies::shared::settings;
use crate::studies::shared::start::{RESERVE_FRACTION, Start, WIND_DOWN};
use crate::studies::shared::stored::{Method, Survey};
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::{BLOCK_BYTES, mode_named};

/// The length of a pilot, and the shortest budget that has time for the pilots.
const PILOT: Duration = Duration::from_millis(1_500);
const PILOT_BUDGET_MIN: Duration = Duration::from_secs(60);
/// The seconds of a maximum for which a pilot's segments are sized.
const USUAL_HOLD_S: f64 = 5.0;
/// The fraction of the write cap that one pilot may write.
const PILOT_BYTES_FRACTION: f64 = 0.01;
/// Without a pilot, the steps are chosen for this fraction of the guessed maximum, since a step
/// that is not sustained wastes its time.
const GUESS_FRACTION: f64 = 0.5;
/// The most padding that a step is expected to write before it has run, as a fraction of the
/// maximum.
const PADDING_FRACTION: f64 = 0.06;
/// The seconds for starting and stopping a cluster, until that has been timed. The value is a
/// convention.
const CLUSTER_S: f64 = 0.7;
/// The most rounds after which the disk's speed is probed again, and the seconds that each probe
/// takes. The probes get at most `PROBES_FRACTION` of what is left.
const PROBES_MAX: usize = 6;
const PROBE_S: f64 = 0.6;
const PROBES_FRACTION: f64 = 0.06;
/// The fraction of a staircase's time for which it may first wait for the stalls that the previous
/// one's deleted files cause.
const COOL_DOWN_FRACTION: f64 = 0.16;
/// The multiple of the budget at which a round other than the first is abandoned.
const OVERRUN_MAX: f64 = 1.1;
/// The fraction of the time and of the bytes that the rounds leave for `--only steady`.
const STEADY_FRACTION: f64 = 0.5;
/// The settings that a survey derives from its budget and from the disk's speed. They start no new
/// series in a history.
const DERIVED: [&str; 4] = ["duration", "write_bytes_max", "segment_bytes", "retention_bytes"];

pub(super) struct Runner<'a> {
    pub(super) request: &'a Request,
    pub(super) start: Start<'a>,
    pub(super) experiment: Experiment,
    pub(super) interrupt: &'a AtomicBool,
    pub(super) say: &'a dyn Fn(&str),
    /// The estimated bytes of all loads so far, which stand in for counters that are not visible.
    pub(super) estimated_bytes: f64,
    /// The bytes of all replicas' batches so far. The counters show less if other processes write.
    stored_bytes: f64,
    /// Each side's expected costs and, once the rounds have begun, its staircase.
    pub(super) expected: Vec<Expected>,
    stairs: Vec<Box<dyn Stairs>>,
    /// The lengths of the latest round.
    lengths: Option<Lengths>,
}

pub(crate) fn run_on(
    machine: &dyn Machine,
    request: &Request,
    interrupt: &AtomicBool,
    say: &dyn Fn(&str),
) -> Result<SurveyRun> {
    let wishes = &request.options.survey;
    wishes.check_modes(machine)?;
    let mut runner =
        Runner::new(request, Start::probed(machine, request, interrupt)?, interrupt, say)?;
    for side in &runner.experiment.sides {
        machine.check(&runner.builder().maximum(side)?.workload)?;
    }
    runner.start.introduce(&runner.cost(), say);
    let mut measured = if wishes.has_staircase() { runner.run_rounds() } else { Ok(()) };
    let mut steady = None;
    if measured.is_ok() && wishes.has(Only::Steady) && !runner.is_interrupted() {
        measured = steady::run(&mut runner).map(|run| steady = run);
    }
    let mut run = runner.so_far()?;
    if let Some((result, text)) = steady {
        run.workloads.push((result.workload.name.clone(), text));
        run.survey.results.push(result);
    }
    // The signal that interrupted the survey may have killed its nodes too, which is then no error.
    let death = runner.stairs.iter().find_map(|stairs| stairs.death());
    let death = death.map(|how| SurveyError::Node(how.to_owned()));
    run.error = death.or(measured.err()).filter(|_| !runner.is_interrupted());
    if let Some(error) = run.error.take_if(|_| run.survey.results.is_empty()) {
        return Err(error);
    }
    if let Some(error) = &run.error {
        run.survey.record.note_ending(&with_sources(error));
    }
    Ok(run)
}

impl<'a> Runner<'a> {
    pub(super) fn new(
        request: &'a Request,
        mut start: Start<'a>,
        interrupt: &'a AtomicBool,
        say: &'a dyn Fn(&str),
    ) -> Result<Runner<'a>> {
        let experiment = setup::experiment(request, &mut start)?;
        let guess = |side| {
            let workload = Builder::new(request, &start, &experiment).maximum(side)?.workload;
            let copies = f64::from(REPLICAS) * start.record.drive.amplification();
            Ok(Expected {
                maximum_bytes_per_s: start.host.peak(start.record.plan.shards),
                written_per_byte: copies * footprint(&workload).writes_per_byte,
                fixed: Cost { seconds: CLUSTER_S, bytes: cost::fixed_bytes(&workload) },
                steps: Vec::new(),
            })
        };
        let expected = experiment.sides.iter().map(guess).collect::<Result<_>>()?;
        let (estimated_bytes, stairs, lengths) = (0.0, Vec::new(), None);
        Ok(Runner {
            request,
            start,
            experiment,
            interrupt,
            say,
            estimated_bytes,
            stored_bytes: 0.0,
            expected,
            stairs,
            lengths,
        })
    }

    pub(super) fn cost(&self) -> String {
        format!(
            "This takes {} and {}.",
            show_duration(self.request.budget),
            self.start.write_bound()
        )
    }

    pub(super) fn has_pilot(&self) -> bool {
        let wishes = &self.request.options.survey;
        self.request.budget >= PILOT_BUDGET_MIN
            && [Only::Throughput, Only::Half, Only::Heavy].into_iter().any(|part| wishes.has(part))
    }

    fn run_rounds(&mut self) -> Result<()> {
        let mut modes: Vec<_> =
            self.experiment.sides.iter().filter_map(|side| mode_named(&side.durability)).collect();
        modes.dedup();
        for mode in modes.into_iter().filter(|mode| mode.is_synced()) {
            self.start.probe_synced(mode, self.left().bytes)?;
        }
        if self.has_pilot() {
            self.announce("a pilot run of each side, to choose its loads");
            for side in 0..self.expected.len() {
                self.pilot(side)?;
            }
        }
        let Some(mut rounds) = self.plan()?.map(|(rounds, _)| rounds) else { return Ok(()) };
        for side in &self.experiment.sides {
            let [steps, top] = self.files(side)?.map(|file| Some(file?.workload));
            self.stairs.push(self.machine().staircase(Workloads { steps, top })?);
        }
        while let Some((further, lengths)) = self.next_round(rounds) {
            rounds = self.experiment.rounds + further;
            self.announce(&format!("round {} of {rounds}", self.experiment.rounds + 1));
            if !self.run_round(lengths, self.cool_down_s(further))? {
                break;
            }
            if self.experiment.rounds == 1 && rounds > 1 {
                let survey = self.so_far()?.survey;
                let table = Findings::of(&survey).map(|found| summary::table(&found).into());
                (self.say)(&document::text(table.as_slice(), document::WIDTH));
            }
            let is_due = self.experiment.rounds.is_multiple_of(rounds.div_ceil(PROBES_MAX));
            if is_due && self.left().seconds > 0.0 {
                self.start.watch_drive(self.written_bytes(), self.left().bytes)?;
            }
            let record = &mut self.start.record;
            record.disk_bytes_per_s.extend(record.drive.probes.last().map(|last| last.bytes_per_s));
        }
        if (1..ROUNDS_MIN).contains(&self.experiment.rounds) && !self.is_interrupted() {
            let text = "--budget or --max-write allowed fewer than three rounds";
            self.start.record.note(Warning::new(Severity::Distortion, text));
        }
        if self.experiment.misses_retention() {
            let text = "some maxima ended before retention began: raise --budget or --max-write";
            self.start.record.note(Warning::new(Severity::Omission, text));
        }
        Ok(())
    }

    fn pilot(&mut self, index: usize) -> Result<()> {
        let guessed_bytes = self.expected[index].maximum_bytes_per_s * PILOT.as_secs_f64();
        self.choose_segments(self.expected[index].maximum_bytes_per_s * USUAL_HOLD_S);
        let workload = self.builder().maximum(&self.experiment.sides[index])?.workload;
        let room = setup::bytes_within_space(&self.start, &self.experiment);
        let bytes = room.min(PILOT_BYTES_FRACTION * self.start.cap_bytes);
        let expected = &self.expected[index];
        let bytes = (bytes / expected.written_per_byte).min(2.0 * guessed_bytes);
        // A side's journals may take more than so small a write cap has to spare.
        if self.is_interrupted() || expected.fixed.bytes > self.left().bytes / 20.0 {
            return Ok(());
        }
        let mut stairs =
            self.machine().staircase(Workloads { steps: None, top: Some(workload) })?;
        let began = self.machine().elapsed();
        let fixed_bytes = self.expected[index].fixed.bytes;
        let held = self.hold(&mut *stairs, index, (PILOT, bytes), fixed_bytes, self.interrupt);
        self.machine().delete(stairs.descend())?;
        if let Some(held) = held? {
            let took_s = (self.machine().elapsed() - began).as_secs_f64();
            self.expected[index].fixed.seconds = took_s - held.seconds;
        }
        Ok(())
    }

    /// Chooses the steps, the segments and the number of rounds. Returns `None` if the time is too
    /// short for one round.
    pub(super) fn plan(&mut self) -> Result<Option<(usize, Lengths)>> {
        let wishes = &self.request.options.survey;
        let fraction = if self.has_pilot() { 1.0 } else { GUESS_FRACTION };
        let cool_down_s = self.cool_down_s(ROUNDS_MIN + 1);
        let quiet_s = self.machine().quiet_time().as_secs_f64();
        for (expected, side) in self.expected.iter_mut().zip(&self.experiment.sides) {
            let maximum = fraction * expected.maximum_bytes_per_s;
            let mut earlier = setup::earlier(self.request).into_iter().flat_map(|all| &all.sides);
            let loads = match earlier.find(|earlier| earlier.label() == side.label()) {
                Some(earlier) if !earlier.loads_bytes_per_s.is_empty() => {
                    let mut loads = earlier.loads_bytes_per_s.clone();
                    loads.retain(|load| *load < expected.maximum_bytes_per_s);
                    loads::selected(wishes, loads, maximum)
                }
                _ => loads::of_side(wishes, maximum),
            };
            // At worst each record is padded to a block, but heavier loads fill their batches.
            let padding = BLOCK_BYTES / f64::from(wishes.record_bytes);
            let step = |bytes_per_s: f64| {
                let written = bytes_per_s + (padding * bytes_per_s).min(PADDING_FRACTION * maximum);
                Step { bytes_per_s, written_per_s: expected.written_per_byte * written }
            };
            expected.steps = loads.into_iter().map(step).collect();
            expected.fixed.seconds += if cool_down_s >= quiet_s { quiet_s } else { 0.0 };
        }
        self.choose_segments(0.0);
        let (room, wanted) = (self.room(ROUNDS_MIN), self.expected.clone());
        let Some((rounds, lengths)) = lengths::plan(&mut self.expected, room) else {
            let in_time = Room { left: Cost { bytes: f64::MAX, ..room.left }, ..room };
            let enough = (1..40)
                .map(|doublings| self.start.cap_bytes * 2_f64.powi(doublings))
                .find(|bytes| {
                    let left = Cost { bytes: bytes / 2.0, ..in_time.left };
                    lengths::plan(&mut wanted.clone(), Room { left, ..room }).is_some()
                });
            return enough
                .map_or(Ok(None), |bytes| Err(SurveyError::Wear(self.start.cap_bytes, bytes)));
        };
        for (side, expected) in self.experiment.sides.iter_mut().zip(&self.expected) {
            side.loads_bytes_per_s = expected.steps.iter().map(|step| step.bytes_per_s).collect();
        }
        let count = |sides: &[Expected]| sides.iter().map(|side| side.steps.len()).sum::<usize>();
        if count(&self.expected) < count(&wanted) {
            let text = "--budget or --max-write left no room for some of the loads";
            self.start.record.note(Warning::new(Severity::Omission, text));
        }
        let slowest = self.expected.iter().map(|side| side.maximum_bytes_per_s).reduce(f64::min);
        let hold_s = if room.has_maxima { lengths.hold_s } else { f64::INFINITY };
        self.choose_segments(slowest.unwrap_or(0.0) * hold_s);
        Ok(Some((rounds, lengths)))
    }

    /// Sets the segments for a maximum of `bytes`, unless the user or `--rates-from` gives them.
    pub(super) fn choose_segments(&mut self, bytes: f64) {
        let earlier = setup::earlier(self.request).map(|earlier| earlier.segment_bytes);
        self.experiment.segment_bytes =
            settings::size(&self.request.options.settings, "segment_bytes")
                .or(earlier)
                .unwrap_or_else(|| setup::segment_bytes(&self.start, &self.experiment, bytes));
    }

    /// Returns the lengths of the next round, and how many of the `rounds` are still to come.
    fn next_round(&self, rounds: usize) -> Option<(usize, Lengths)> {
        let further = rounds - self.experiment.rounds;
        Lengths::of_next(&self.expected, self.room(further), further)
            .filter(|_| !self.is_interrupted())
    }

    /// Returns what is left for `rounds` further rounds.
    fn room(&self, rounds: usize) -> Room {
        let wishes = &self.request.options.survey;
        let whole =
            Cost { seconds: self.request.budget.as_secs_f64(), bytes: self.start.cap_bytes };
        let for_steady = whole.times(if wishes.has(Only::Steady) { STEADY_FRACTION } else { 0.0 });
        let at_most = self.start.probe_bytes();
        let probe_bytes =
            at_most.min(PROBE_S * f64::from(REPLICAS) * self.start.host.disk_bytes_per_s);
        let wanted =
            Cost { seconds: PROBE_S, bytes: probe_bytes }.times(rounds.min(PROBES_MAX) as f64);
        let most = self.left().times(PROBES_FRACTION);
        let probes =
            Cost { seconds: wanted.seconds.min(most.seconds), bytes: wanted.bytes.min(most.bytes) };
        let climb_bytes = setup::bytes_within_space(&self.start, &self.experiment);
        Room {
            left: self.left().less(for_steady).less(probes),
            round_bytes_max: self.expected.len() as f64 * climb_bytes,
            has_maxima: wishes.has(Only::Throughput),
        }
    }

    /// Returns the longest cool-down before each staircase of `rounds` further rounds.
    fn cool_down_s(&self, rounds: usize) -> f64 {
        COOL_DOWN_FRACTION * self.room(rounds).left.seconds.max(0.0)
            / (rounds * self.expected.len()) as f64
    }

    /// Lets every side climb once, and returns whether the round was finished.
    fn run_round(&mut self, lengths: Lengths, cool_down_s: f64) -> Result<bool> {
        let (machine, interrupt) = (self.machine(), self.interrupt);
        let (count, round) = (self.stairs.len(), self.experiment.rounds);
        let overrun = if round == 0 { 2.0 } else { OVERRUN_MAX };
        let allowed = self.request.budget.mul_f64(overrun).saturating_sub(machine.elapsed());
        let mut stairs = std::mem::take(&mut self.stairs);
        let mut maxima = vec![None; count];
        let finished = machine.within(allowed, interrupt, &mut |stop| {
            for index in (0..count).map(|turn| (round + turn) % count) {
                let began = machine.elapsed();
                machine.cool_down(Duration::from_secs_f64(cool_down_s), stop);
                let climbed = self.climb(&mut *stairs[index], index, lengths, stop);
                machine.delete(stairs[index].descend())?;
                let Some((held, planned_s)) = climbed? else { return Ok(false) };
                maxima[index] = held;
                let took_s = (machine.elapsed() - began).as_secs_f64();
                self.expected[index].fixed.seconds = took_s - planned_s;
            }
            Ok(true)
        });
        self.stairs = stairs;
        if finished? != Some(true) {
            return Ok(false);
        }
        self.stairs.iter_mut().for_each(|stairs| stairs.keep_round());
        self.experiment
            .sides
            .iter_mut()
            .zip(maxima)
            .for_each(|(side, held)| side.maxima.extend(held));
        self.experiment.rounds += 1;
        self.lengths = Some(lengths);
        Ok(true)
    }

    /// Climbs the staircase of side `index`. Returns its maximum and the seconds that the plan gave
    /// its loads, or `None` if it was stopped or the write cap was reached.
    fn climb(
        &mut self,
        stairs: &mut dyn Stairs,
        index: usize,
        lengths: Lengths,
        stop: &AtomicBool,
    ) -> Result<Option<(Option<Held>, f64)>> {
        let label = self.experiment.sides[index].label();
        let mut fixed_bytes = self.expected[index].fixed.bytes;
        let mut planned_s = lengths.hold_s;
        for (number, step) in self.expected[index].steps.clone().into_iter().enumerate() {
            let seconds = lengths.of_step(&step);
            let (before, loaded_s) = (self.written_bytes(), seconds + WARM_UP.as_secs_f64());
            if !self.affords(fixed_bytes + step.written_per_s * loaded_s) {
                return Ok(None);
            }
            let Some(halves) = stairs.step(number, milliseconds(seconds), stop)? else {
                return Ok(None);
            };
            self.estimate(index, &halves, loaded_s / seconds, fixed_bytes)?;
            let written = self.written_bytes() - before - std::mem::take(&mut fixed_bytes);
            self.expected[index].steps[number].written_per_s =
                (written / loaded_s).max(f64::from(REPLICAS) * step.bytes_per_s);
            planned_s += seconds + STEP_OVERHEAD_S;
            let [leader, all] = halves.map(p50);
            self.announce(&format!(
                "{label}, {} MB/s: p50 {leader} with acks=1, {all} with acks=all",
                step.bytes_per_s / 1e6
            ));
        }
        if lengths.hold_s == 0.0 {
            return Ok(Some((None, planned_s)));
        }
        let Expected { maximum_bytes_per_s, written_per_byte, .. } = self.expected[index];
        let bytes = HEADROOM * maximum_bytes_per_s * lengths.hold_s;
        if !self.affords(fixed_bytes + bytes * written_per_byte) {
            return Ok(None);
        }
        let limits = (milliseconds(lengths.hold_s), bytes);
        let held = self.hold(stairs, index, limits, fixed_bytes, stop)?;
        // A maximum that its bytes ended early must not pass for a cheaper start of the cluster.
        Ok(held.map(|held| (Some(held), planned_s + (held.seconds - lengths.hold_s).min(0.0))))
    }

    /// Holds side `index` at its maximum for at most `length` and `bytes` of load. `fixed_bytes` are
    /// written too, if this starts the cluster.
    fn hold(
        &mut self,
        stairs: &mut dyn Stairs,
        index: usize,
        (length, bytes): (Duration, f64),
        fixed_bytes: f64,
        stop: &AtomicBool,
    ) -> Result<Option<Held>> {
        let before = self.written_bytes();
        let Some(top) = stairs.top(length, (f64::from(REPLICAS) * bytes) as u64, stop)? else {
            return Ok(None);
        };
        self.estimate(index, &[top], 1.0, fixed_bytes)?;
        let write_back_s = self.experiment.lasting_write_back_s(&top);
        let held = Held {
            bytes: top.acknowledged_records as f64 * f64::from(self.experiment.record_bytes),
            seconds: top.sending.as_secs_f64() + write_back_s,
            write_back_s,
        };
        let label = self.experiment.sides[index].label();
        if held.bytes == 0.0 {
            return Err(SurveyError::Node(format!("{label}: no record was acknowledged")));
        }
        let written = (self.written_bytes() - before - fixed_bytes)
            .max(f64::from(REPLICAS) * top.batch_bytes as f64);
        let expected = &mut self.expected[index];
        expected.maximum_bytes_per_s = held.bytes_per_s();
        expected.written_per_byte = written / held.bytes;
        let rate = number(held.bytes_per_s() / 1e6);
        self.announce(&format!("{label}, maximum: {rate} MB/s, p50 {} with acks=all", p50(top)));
        Ok(Some(held))
    }

    /// Adds the estimated writes of `loads`, which ran `scale` times as long as they were measured.
    fn estimate(
        &mut self,
        side: usize,
        loads: &[Loaded],
        scale: f64,
        fixed_bytes: f64,
    ) -> Result<()> {
        let footprint = footprint(&self.builder().maximum(&self.experiment.sides[side])?.workload);
        let bytes = |load: &Loaded| footprint.bytes(load.batch_bytes as f64, load.batches as f64);
        let batch_bytes: u64 = loads.iter().map(|load| load.batch_bytes).sum();
        self.stored_bytes += f64::from(REPLICAS) * scale * batch_bytes as f64;
        self.estimated_bytes +=
            fixed_bytes + f64::from(REPLICAS) * scale * loads.iter().map(bytes).sum::<f64>();
        Ok(())
    }

    pub(super) fn written_bytes(&self) -> f64 {
        let estimated = self.estimated_bytes + self.start.probes.written_bytes;
        let least = self.stored_bytes + self.start.probes.written_bytes;
        let counted = self.machine().written_bytes().map(|bytes| bytes.max(least));
        counted.unwrap_or(self.start.record.drive.amplification() * estimated)
    }

    /// Returns whether `bytes` more stay within the write cap. Half of the reserve may be used, so
    /// that a small error in the plan does not waste a round.
    fn affords(&self, bytes: f64) -> bool {
        bytes <= self.left().bytes + RESERVE_FRACTION / 2.0 * self.start.cap_bytes
    }

    /// Returns the time and the bytes that a plan may still use.
    pub(super) fn left(&self) -> Cost {
        let spent = self.machine().elapsed() + WIND_DOWN;
        Cost {
            seconds: self.request.budget.as_secs_f64() - spent.as_secs_f64(),
            bytes: (1.0 - RESERVE_FRACTION) * self.start.cap_bytes - self.written_bytes(),
        }
    }

    /// Returns the workloads of the steps and of the maximum of `side`, if those are measured.
    fn files(&self, side: &Side) -> Result<[Option<File>; 2]> {
        let mut builder = self.builder();
        if let Some(Lengths { step_s, hold_s, .. }) = self.lengths {
            builder = builder.lasting(milliseconds(step_s), milliseconds(hold_s));
        }
        let steps = (!side.loads_bytes_per_s.is_empty()).then(|| builder.steps(side));
        let top = self.request.options.survey.has(Only::Throughput).then(|| builder.maximum(side));
        Ok([steps.transpose()?, top.transpose()?])
    }

    /// Returns the finished rounds.
    fn so_far(&mut self) -> Result<SurveyRun> {
        let mut record = self.start.record.clone();
        record.method = Method::Staircase;
        record.modes = self.experiment.sides.iter().map(|side| side.durability.clone()).collect();
        record.modes.dedup();
        record.written_bytes = Some(self.written_bytes() as u64);
        record.experiment = Some(self.experiment.clone());
        let mut results: Vec<_> = self.stairs.iter_mut().flat_map(|each| each.results()).collect();
        for result in &mut results {
            result.environment.record_other_work(&record.drive.other_work);
            result.revision = revision::Method::Survey.current();
            let derived = DERIVED.iter().filter(|key| !record.settings.contains_key(**key));
            derived.for_each(|key| result.ignore_setting(key));
        }
        let mut workloads = Vec::new();
        for side in self.experiment.sides.iter().filter(|_| !results.is_empty()) {
            let files = self.files(side)?.into_iter().flatten();
            workloads.extend(files.map(|file| (file.workload.name, file.text)));
        }
        Ok(SurveyRun { survey: Survey { record, results }, workloads, error: None })
    }

    pub(super) fn builder(&self) -> Builder<'_> {
        Builder::new(self.request, &self.start, &self.experiment)
    }

    pub(super) fn machine(&self) -> &'a dyn Machine {
        self.start.probes.machine
    }

    pub(super) fn announce(&self, what: &str) {
        (self.say)(&progress(self.request.budget.saturating_sub(self.machine().elapsed()), what));
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }
}

fn footprint(workload: &Workload) -> Footprint {
    Footprint::of(workload, &workload.cells()[0])
}

/// Rounds `seconds` down to whole milliseconds, but not to zero, which no workload accepts.
fn milliseconds(seconds: f64) -> Duration {
    Duration::from_millis(((1e3 * seconds) as u64).max(1))
}

fn p50(loaded: Loaded) -> String {
    loaded.p50.map_or("unknown".to_owned(), |time| number(1e3 * time.as_secs_f64()) + " ms")
}
