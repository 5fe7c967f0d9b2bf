//! Runs the control after a missed p99: the same writes and syncs without brokers. This separates
//! the disk's part of the latency from the brokers'.

use std::time::Duration;

use super::runner::Runner;
use crate::harness::machine::bare::writer::BareLoad;
use crate::studies::shared::cost::{self, Cost};
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::rolls;
use crate::studies::shared::stored::ControlWrites;
use crate::studies::shared::workloads::{Part, mode_named};

/// The control run (the same writes without brokers) lasts for `RUN_FRACTION` of the run that it
/// explains, and uses at most `LEFT_FRACTION` of the remaining time, bytes and space. Both are
/// conventions.
const RUN_FRACTION: f64 = 0.1;
const LEFT_FRACTION: f64 = 0.7;
/// The shortest control run (the same writes without brokers), in seconds. A shorter one has too
/// few syncs to measure tail latency.
const LENGTH_S_MIN: f64 = 3.0;
/// The warm-up of the control run without brokers, which excludes the first writes to new files and
/// the stalls that follow the deletion of a probe's files.
const WARMUP: Duration = Duration::from_secs(1);
/// The most logs for which the control run without brokers is made. Each log takes a thread, so
/// with more the control would measure the scheduler.
const LOGS_MAX: u32 = 64;

impl Runner<'_> {
    /// Runs the same writes and syncs without brokers for the first durability mode whose missed
    /// p99 calls for that, if the time and the bytes allow for it.
    pub(super) fn run_control(&mut self, is_announced: bool) -> Result<(), SurveyError> {
        let (left, machine) = (self.left(), self.machine());
        let Some(load) = self.control_load(left) else { return Ok(()) };
        if is_announced {
            self.announce("the same writes and syncs without brokers");
        }
        // Cool down for at most the part of the remaining time that the control cannot use.
        let spare = Duration::from_secs_f64((1.0 - LEFT_FRACTION) * left.seconds);
        machine.cool_down(spare.min(load.duration), self.interrupt);
        let slice = machine.write_bare(&load, self.start.record.plan.pin)?;
        self.start.record.control_writes =
            Some(ControlWrites { slice, seconds: load.duration.as_secs_f64() });
        self.count_writes(cost::bare_bytes_per_s(&load) * (WARMUP + load.duration).as_secs_f64());
        Ok(())
    }

    fn control_load(&self, left: Cost) -> Option<BareLoad> {
        let (verdict, survey) = (self.judge(), self.so_far().survey);
        let failed = verdict.modes.iter().find(|mode| mode.asks_for_control())?;
        let mode = mode_named(&failed.durability).filter(|mode| mode.is_synced())?;
        let has_journal = survey
            .cells(Part::Need)
            .iter()
            .any(|cell| cell.factors.durability == failed.durability && rolls::has_journal(cell));
        let record = &self.start.record;
        let logs = if has_journal { record.plan.shards.into() } else { record.partitions() };
        if !record.profile().has_own_brokers || self.machine().hosts().is_some() || logs > LOGS_MAX
        {
            return None;
        }
        let ratio = survey.cells(Part::Need).first()?.compression_ratio();
        let load = BareLoad {
            mode,
            shards: logs,
            records_per_s: verdict.need.records_per_s().try_into().ok()?,
            record_bytes: (f64::from(verdict.need.record_bytes) / ratio).ceil() as u64,
            linger: verdict.need.linger(),
            warmup: WARMUP,
            duration: Duration::ZERO,
        };
        let bytes = left.bytes.min(self.machine().free_bytes() as f64)
            / self.start.record.drive.amplification();
        let allowed_s = LEFT_FRACTION * left.seconds.min(bytes / cost::bare_bytes_per_s(&load))
            - WARMUP.as_secs_f64();
        let seconds =
            (RUN_FRACTION * failed.run.as_ref()?.measured_s).max(LENGTH_S_MIN).min(allowed_s);
        (seconds >= LENGTH_S_MIN)
            .then(|| BareLoad { duration: Duration::from_secs(seconds as u64), ..load })
    }
}
