//! Tracks the producers' backlog: the records that were scheduled but not yet acknowledged, in
//! seconds of load.

use super::{BACKLOG_S_MIN, DRIVE_TOLERANCE};
use crate::analysis::results::observed::keeps_up;
use crate::analysis::results::schema::Repeat;
use crate::studies::shared::tail::records_by_second;

/// The number of final readings, one per second, over which a backlog must rise at every step to
/// count as growing. The value is a convention.
const GROWING_READINGS: usize = 4;

pub(super) struct Backlog {
    /// The backlog at the end of each second of the run.
    by_second: Vec<f64>,
    pub(super) final_s: f64,
    pub(super) acknowledged_share: f64,
}

impl Backlog {
    pub(super) fn of(repeat: &Repeat, records_per_s: f64) -> Backlog {
        let acknowledged_share = repeat.achieved_per_s / records_per_s;
        let by_second = records_by_second(repeat).scan(0.0, |waiting_s, records| {
            *waiting_s += 1.0 - records / records_per_s;
            Some(*waiting_s)
        });
        Backlog {
            by_second: by_second.collect(),
            final_s: (1.0 - acknowledged_share) * repeat.measured_s,
            acknowledged_share,
        }
    }

    /// Returns whether the backlog stayed more than `BACKLOG_S_MIN` above its lowest level
    /// throughout the last quarter of the run.
    pub(super) fn stayed(&self) -> bool {
        let least = |seconds: &[f64]| seconds.iter().copied().fold(f64::INFINITY, f64::min);
        let last_quarter = &self.by_second[self.by_second.len() * 3 / 4..];
        least(last_quarter) > least(&self.by_second) + BACKLOG_S_MIN
    }

    /// Returns whether the backlog had already stayed high, as `stayed` tests it, before the last
    /// `seconds` of the run.
    pub(super) fn began_before_last(mut self, seconds: f64) -> bool {
        self.by_second.truncate(self.by_second.len().saturating_sub(seconds.ceil() as usize));
        self.stayed()
    }

    pub(super) fn is_left_at_end(&self, limit_ms: Option<f64>) -> bool {
        let tolerated_s = limit_ms.map_or(0.0, |ms| ms / 1e3).max(BACKLOG_S_MIN);
        let is_long = !keeps_up(self.acknowledged_share) && self.final_s > tolerated_s;
        is_long || self.is_growing()
    }

    /// Returns whether the backlog was still growing at the end. This catches a disk whose burst
    /// credit ran out late in the run, which leaves a backlog that is small but never shrinks.
    fn is_growing(&self) -> bool {
        let Some(last) = self.by_second.last_chunk::<GROWING_READINGS>() else { return false };
        let rose_each_second = last.windows(2).all(|pair| pair[1] - pair[0] > DRIVE_TOLERANCE);
        rose_each_second && self.final_s > BACKLOG_S_MIN
    }
}
