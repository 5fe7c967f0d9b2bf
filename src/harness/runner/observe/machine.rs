//! Collects a cell's device usage, stalls and steady-state verdicts over its repeats.

use std::ops::Range;
use std::time::Duration;

use super::devices::recording::Recording;
use super::stalls::ObservedStalls;
use crate::analysis::results::devices::{self, DeviceUse, TimeSeries};
use crate::analysis::results::schema;
use crate::analysis::results::steady::{SteadyState, SteadyWindow};
use crate::harness::runner::load::steady::Judge;
use crate::kafka::types::MonotonicTime;
use crate::load::driver::Progress;
use crate::load::driver::outcome::CellOutcome;
use crate::runtime::measure::clock;

/// The observers of the current repeat.
pub(crate) struct Watch<'a> {
    pub(crate) judge: Judge<'a>,
    pub(crate) recording: Recording,
    /// The stalls of the repeat. They are set once the load has ended, except under `acks=0`.
    pub(crate) stalls: Option<ObservedStalls>,
    pub(crate) consumed_intervals: Vec<schema::Interval>,
}

/// The device use and steady state of a cell's completed repeats.
#[derive(Clone, Default)]
pub(crate) struct MachineUse {
    devices: Vec<DeviceUse>,
    timeline: Vec<TimeSeries>,
    steady_state: Option<SteadyState>,
}

impl Watch<'_> {
    /// Passes a progress update to the steady-state test. If the test rejects the current measured
    /// period and adds it to the warm-up, returns the warm-up's new length and a note for the user.
    pub(crate) fn observe(&mut self, now: &Progress<'_>) -> Option<(Duration, String)> {
        let reasons = self.judge.observe(now, |ago| {
            let then = clock::now().0.saturating_sub(ago.as_nanos() as u64);
            self.recording.written(MonotonicTime(then))
        })?;
        let note = format!("not steady after {:.0} s: {reasons}", now.elapsed.as_secs_f64());
        Some((self.judge.warmup, note))
    }

    pub(crate) fn finish(self, repeat: usize, outcome: &CellOutcome, cell: &mut MachineUse) {
        let from = outcome.measured_from;
        let until = from.plus(outcome.wall.min(self.judge.window));
        let (devices, timeline) = self.recording.summary(repeat, &(from..until));
        devices.into_iter().for_each(|device| device.add_to(&mut cell.devices));
        cell.timeline.extend(timeline);
        let written = [from, until].map(|at| self.recording.written(at));
        let mut verdict = self.judge.verdict(repeat, outcome, written);
        if let Some((window, stalls)) = verdict.windows.first_mut().zip(self.stalls) {
            stalls.add_to(window, from..until);
            window.consumed_intervals = self.consumed_intervals;
        }
        verdict.add_to(&mut cell.steady_state);
    }
}

impl MachineUse {
    /// Adds the time series from which a verdict (`--need`) estimates what the disks can sustain:
    /// their writes per second during the `load`, and their bytes and writes during the final
    /// `write_back`.
    pub(crate) fn add_limits(
        &mut self,
        recording: &Recording,
        repeat: usize,
        load: &Range<MonotonicTime>,
        write_back: Option<&Range<MonotonicTime>>,
    ) {
        let mut add = |span: &Range<MonotonicTime>, metric: &str, of: fn(DeviceUse) -> f64| {
            self.timeline.extend(recording.series(repeat, span, metric, of));
        };
        add(load, devices::WRITES, |device| (device.writes as f64 / device.measured_s).round());
        if let Some(span) = write_back {
            add(span, devices::WRITE_BACK_WRITTEN, |device| device.written_bytes as f64);
            add(span, devices::WRITE_BACK_WRITES, |device| device.writes as f64);
        }
    }

    pub(crate) fn latest_window(&mut self) -> Option<&mut SteadyWindow> {
        self.steady_state.as_mut()?.windows.last_mut()
    }

    pub(crate) fn apply(&self, cell: &mut schema::Cell, until_steady: bool) {
        for device in self.devices.iter().filter(|device| device.throttled == Some(true)) {
            cell.warnings.push(schema::CellWarning::Other(format!(
                "{} throttled or overheated",
                device.name
            )));
        }
        if until_steady && self.steady_state.as_ref().is_some_and(|state| !state.reasons.is_empty())
        {
            cell.warnings.push(schema::CellWarning::Other(
                "no steady state was reached: the measurements describe only a burst".to_owned(),
            ));
        }
        cell.devices.clone_from(&self.devices);
        cell.timeline.clone_from(&self.timeline);
        cell.steady_state.clone_from(&self.steady_state);
    }
}
