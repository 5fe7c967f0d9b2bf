//! Runs and reads `--only steady`: one long run at maximum throughput, until the disk is in a steady
//! state.

use super::experiment::Side;
use super::findings::Bounded;
use super::runner::Runner;
use super::setup;
use super::workloads::STEADY_NAME;
use crate::analysis::results::schema::{Interval, RunResult};
use crate::analysis::results::steady::BurstReason;
use crate::harness::runner::session::Method;
use crate::kafka::types::DurabilityMode::Fsync;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::machine::Result;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::questions::mode_label;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::workloads::mode_named;

/// The seconds that the run needs for starting, and for deleting its data. Fitted on a virtual disk.
const OVERHEAD_S: f64 = 5.0;
const LENGTH_S_MIN: f64 = 5.0;
/// The number of tenths at the end of the run from which its throughput is estimated.
pub(super) const PARTS: usize = 5;

/// The throughput in the second half of the run.
#[derive(Debug)]
pub(crate) struct Steady {
    /// The name of the durability mode in reports.
    pub(crate) label: String,
    pub(crate) seconds: u64,
    pub(crate) gigabytes: f64,
    pub(crate) megabytes_per_s: Bounded,
    /// The reasons why the run had not reached steady state, if it had not.
    pub(crate) doubt: Option<String>,
}

/// Returns the index of the side that the run measures: fsync, unless `--durability` names others.
fn side_of(sides: &[Side]) -> usize {
    sides.iter().position(|side| side.durability == Fsync.name()).unwrap_or(0)
}

/// Returns the seconds for which the run may last, and whether the write cap shortened it.
pub(super) fn length_s(runner: &Runner<'_>) -> (f64, bool) {
    let index = side_of(&runner.experiment.sides);
    let (left, expected) = (runner.left(), &runner.expected[index]);
    let mode = mode_named(&runner.experiment.sides[index].durability);
    // A run that is sized for too low a rate would reach the write cap before its last window.
    let probed = mode.and_then(|mode| runner.start.record.drive.synced_speed(mode));
    let written_per_s =
        expected.written_per_byte * expected.maximum_bytes_per_s.max(probed.unwrap_or(0.0));
    let (in_time, in_bytes) = (left.seconds - OVERHEAD_S, left.bytes / written_per_s);
    (in_time.min(in_bytes).max(LENGTH_S_MIN).floor(), in_bytes < in_time)
}

/// Returns the result of the run with the text of its workload, unless it was interrupted.
pub(super) fn run(runner: &mut Runner<'_>) -> Result<Option<(RunResult, String)>> {
    let side = runner.experiment.sides[side_of(&runner.experiment.sides)].clone();
    let mode = mode_named(&side.durability).filter(|mode| mode.is_synced());
    if let Some(mode) = mode.filter(|mode| runner.start.record.drive.synced_speed(*mode).is_none())
    {
        runner.start.probe_synced(mode, runner.left().bytes)?;
    }
    if runner.experiment.rounds == 0 {
        runner.choose_segments(f64::INFINITY);
    }
    let (seconds, is_capped) = length_s(runner);
    if is_capped {
        let text = format!("--max-write shortened the steady-state run to {seconds} s");
        runner.start.record.note(Warning::new(Severity::Distortion, text));
    }
    let file = runner.builder().steady(&side, seconds as u64)?;
    let space = setup::bytes_within_space(&runner.start, &runner.experiment);
    let write_bytes_max = Some(runner.left().bytes.min(space));
    let machine = runner.machine();
    let mut session =
        machine.open(file.workload, Method { write_bytes_max, ..Method::default() })?;
    runner.announce("steady state");
    let repeated = session.repeat(runner.interrupt, runner.say);
    let mut result = session.result();
    if let Some(result) = &mut result {
        runner.describe(result);
        runner.estimated_bytes += written_bytes(result).unwrap_or(0.0);
    }
    if result.is_some() {
        runner.start.watch_drive(runner.written_bytes(), runner.left().bytes)?;
    }
    machine.delete(session.folders())?;
    repeated?;
    Ok(result.map(|result| (result, file.text)))
}

/// Returns the bytes that all replicas wrote in the run, including the windows that it discarded.
fn written_bytes(result: &RunResult) -> Option<f64> {
    let cell = result.cells.first()?;
    let counted = cell.storage.as_ref().and_then(|storage| storage.counts.get("payload_bytes"));
    let measured = cell.counts.acknowledged_value_bytes * u64::from(REPLICAS);
    Some(counted.copied().unwrap_or(measured) as f64)
}

impl Steady {
    pub(super) fn of(survey: &Survey) -> Option<Steady> {
        let result = survey.results.iter().find(|result| result.workload.name == STEADY_NAME)?;
        let cell = result.cells.first()?;
        let repeat = cell.repeats.first()?;
        let seconds = repeat.measured_s as u64;
        let tenth = (seconds / 10).max(1);
        let rate = |back: u64| {
            let from = seconds.checked_sub(back * tenth)?;
            let within = |second: &&Interval| (from..from + tenth).contains(&second.second);
            let records: f64 =
                repeat.intervals.iter().filter(within).map(|second| second.records as f64).sum();
            Some(survey.record.megabytes(records / tenth as f64))
        };
        let state = cell.steady_state.as_ref()?;
        Some(Steady {
            label: mode_label(&cell.factors.durability).to_owned(),
            seconds: seconds + cell.warmup_s().unwrap_or(0.0) as u64,
            gigabytes: written_bytes(result)? / 1e9,
            megabytes_per_s: Bounded::mean((1..=PARTS as u64).filter_map(rate))?,
            doubt: (state.state != "steady").then(|| BurstReason::join(&state.reasons)),
        })
    }
}
