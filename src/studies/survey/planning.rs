//! Plans a survey's rounds: runs the pilots, and chooses the steps, the segments and the room that
//! [`lengths`] divides.

use std::time::Duration;

use super::lengths::{self, Expected, Lengths, ROUNDS_MIN, Room, STEPS_ENOUGH, Step};
use super::loads;
use super::rounds::Before;
use super::runner::Runner;
use super::setup::{self, Only};
use crate::harness::runner::session::staircase::Workloads;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::cost::Cost;
use crate::studies::shared::machine::Result;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::settings;
use crate::studies::shared::workloads::BLOCK_BYTES;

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
/// The most rounds after which the disk's speed is probed again, and the seconds that each probe
/// takes. The probes get at most `PROBES_FRACTION` of what is left.
pub(super) const PROBES_MAX: usize = 6;
const PROBE_S: f64 = 0.6;
const PROBES_FRACTION: f64 = 0.06;
/// The fraction of a staircase's time for which it may first wait for the stalls that the previous
/// one's deleted files cause.
const COOL_DOWN_FRACTION: f64 = 0.145;
/// The fraction of the time and of the bytes that the rounds leave for `--only steady`.
const STEADY_FRACTION: f64 = 0.5;

impl Runner<'_> {
    pub(super) fn has_pilot(&self) -> bool {
        let wishes = &self.request.options.survey;
        self.request.budget >= PILOT_BUDGET_MIN
            && [Only::Throughput, Only::Half, Only::Heavy].into_iter().any(|part| wishes.has(part))
    }

    pub(super) fn pilot(&mut self, index: usize) -> Result<()> {
        let guessed_bytes = self.expected[index].maximum_bytes_per_s * PILOT.as_secs_f64();
        self.choose_segments(self.expected[index].maximum_bytes_per_s * USUAL_HOLD_S);
        let workload = self.builder().maximum(&self.experiment.sides[index])?.workload;
        let room = setup::bytes_within_space(&self.start, &self.experiment);
        let bytes = room.min(PILOT_BYTES_FRACTION * self.start.cap_bytes);
        let expected = &self.expected[index];
        let bytes = (bytes / expected.written_per_byte).min(2.0 * guessed_bytes);
        // A side's zero-filled segments may take more than so small a write cap has to spare.
        if self.is_interrupted() || expected.fixed.bytes > self.left().bytes / 20.0 {
            return Ok(());
        }
        let mut stairs =
            self.machine().staircase(Workloads { steps: None, top: Some(workload) })?;
        let began = self.machine().elapsed();
        let before = Before { logged_bytes: 0.0, fixed_bytes: self.expected[index].fixed.bytes };
        let held = self.hold(&mut *stairs, index, (PILOT, bytes), before, self.interrupt);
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
        let count = |sides: &[Expected]| {
            sides.iter().map(|side| side.steps.len().min(STEPS_ENOUGH)).sum::<usize>()
        };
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
    pub(super) fn next_round(&self, rounds: usize) -> Option<(usize, Lengths)> {
        let further = rounds - self.experiment.rounds;
        Lengths::of_round(&self.expected, self.room(further), self.request.budget, further, rounds)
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
    pub(super) fn cool_down_s(&self, rounds: usize) -> f64 {
        COOL_DOWN_FRACTION * self.room(rounds).left.seconds.max(0.0)
            / (rounds * self.expected.len()) as f64
    }
}
