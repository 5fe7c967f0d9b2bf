//! Decides whether a cell's measurement window is in a steady state, and postpones the window until
//! it is.
//!
//! The window is divided into rounds, whose throughput and latency must be stable. That alone is
//! not enough, since a disk that is still filling its cache is stable too. The window must
//! therefore also begin after every buffer was filled. This module does no I/O and reads no clock.

mod rounds;
#[cfg(test)]
mod tests;

use std::time::Duration;

use self::rounds::Totals;
use crate::analysis::results::steady::{BurstReason, SteadyRound, SteadyState, SteadyWindow};
use crate::config::cells::Cell;
use crate::config::units::show_duration;
use crate::config::workload::{Load, Workload};
use crate::kafka::types::Acks;
use crate::load::driver::outcome::CellOutcome;
use crate::load::driver::{Phase, Progress};
use crate::runtime::measure::histogram::LatencyHistogram;

const ROUNDS: u32 = Load::STEADY_ROUNDS;
/// How long before the end of the measured period (the window) its last sub-interval (round) is
/// closed. This leaves time to postpone the window before the load ends.
const LAST_ROUND_MARGIN: Duration = Duration::from_millis(400);
/// The age at which the kernel writes back dirty pages by default (`vm.dirty_expire_centisecs`).
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);

const SEGMENT_ROLL: &str = "segment-roll";
const WRITE_BACK: &str = "write-back";
const RETENTION: &str = "retention";
const DEVICE_CACHE: &str = "device-cache";
const DEVICE_CAPACITY: &str = "device-capacity";

/// The bytes written to a broker's device since the load began, and that device's capacity.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub(crate) bytes: u64,
    pub(crate) capacity_bytes: u64,
}

/// Tracks whether one repeat of a cell has reached a steady state.
pub(crate) struct Judge<'a> {
    workload: &'a Workload,
    cell: Cell,
    /// The start of the measured period (the window), relative to the start of the load. It moves
    /// later each time that a window is not steady.
    pub(crate) warmup: Duration,
    pub(crate) window: Duration,
    /// The number of records and the total time of the windows that were discarded as not steady.
    discarded: (u64, Duration),
    rounds: Vec<SteadyRound>,
    last: Totals,
}

impl<'a> Judge<'a> {
    pub(crate) fn new(workload: &'a Workload, cell: &Cell) -> Judge<'a> {
        let load = &workload.load;
        let mut judge = Judge {
            workload,
            cell: *cell,
            warmup: load.warmup,
            window: if load.until_steady { ROUNDS * load.steady_round } else { load.duration },
            discarded: (0, Duration::ZERO),
            rounds: Vec::new(),
            last: Totals::default(),
        };
        judge.move_to(load.warmup);
        judge
    }

    /// Returns the latest start of the measured period (the window) at which it still ends within
    /// the workload's maximum duration.
    fn latest(&self) -> Duration {
        self.workload.load.warmup + self.workload.load.duration.saturating_sub(self.window)
    }

    fn move_to(&mut self, warmup: Duration) {
        self.warmup = if warmup + self.window > self.latest() { self.latest() } else { warmup };
        self.rounds.clear();
        self.last = Totals { elapsed: self.warmup, ..Totals::default() };
    }

    /// Returns the reason why this cell is exempt from the steady-state test, if it is.
    fn exemption(&self) -> Option<BurstReason> {
        let round = self.workload.load.steady_round;
        if !self.workload.faults.is_empty() || self.cell.group.is_some() {
            return Some(BurstReason::Other("not judged with faults or a group".to_owned()));
        }
        (self.window < ROUNDS * round).then(|| {
            BurstReason::ShorterThan(format!("{ROUNDS} rounds of {}", show_duration(round)))
        })
    }

    /// Processes a progress update of the load. If the measured period (the window) turns out not
    /// to be steady, makes it part of the warm-up and returns the reason. `written` returns the
    /// device counters as they were a given time ago.
    pub(crate) fn observe(
        &mut self,
        now: &Progress<'_>,
        written: impl FnOnce(Duration) -> Vec<Written>,
    ) -> Option<String> {
        let number = self.rounds.len() as u32 + 1;
        let due = self.warmup + self.window.saturating_sub(LAST_ROUND_MARGIN) * number / ROUNDS;
        if now.phase != Phase::Measuring
            || now.elapsed < due
            || number > ROUNDS
            || self.exemption().is_some()
        {
            return None;
        }
        let records = match self.cell.acks {
            Acks::None => now.records_sent,
            Acks::Leader | Acks::All => now.records_acknowledged,
        };
        let totals = Totals::new(now.elapsed, records, now.acknowledged);
        self.rounds.push(totals.since(&self.last));
        self.last = totals;
        let age = now.elapsed - self.warmup;
        let is_too_late = age + LAST_ROUND_MARGIN / 2 > self.window;
        if number < ROUNDS || self.warmup == self.latest() || is_too_late {
            return None;
        }
        let reasons = self.reasons(records as f64 / age.as_secs_f64(), &written(age));
        if reasons.is_empty() {
            return None;
        }
        self.discarded = (self.discarded.0 + records, self.discarded.1 + age);
        self.move_to(self.warmup + self.window);
        Some(BurstReason::join(&reasons))
    }

    /// Returns the names of the thresholds, such as the first segment roll, that the load has
    /// passed after `elapsed`. The load generator does not count warm-up records, so their number
    /// is estimated from `records_per_s`.
    fn crossed(
        &self,
        elapsed: Duration,
        records_per_s: f64,
        devices: &[Written],
    ) -> Vec<&'static str> {
        let (cluster, mode) = (&self.workload.cluster, self.cell.durability);
        let uncounted = elapsed.saturating_sub(self.discarded.1).as_secs_f64();
        let records = self.discarded.0 as f64 + records_per_s * uncounted;
        let bytes = (records * self.cell.record_bytes as f64) as u64;
        let log_bytes = bytes / u64::from(self.cell.partitions);
        let has_rolled = log_bytes > cluster.segment_bytes;
        let stored: u64 = devices.iter().map(|device| device.bytes).sum();
        // The device counters include other processes' writes, so trust them only once a segment
        // has rolled or dirty pages have expired.
        let is_written_back = (has_rolled || elapsed > DIRTY_EXPIRY)
            && 2 * stored > bytes * cluster.replication_factor as u64;
        let cache_bytes = self.workload.load.device_cache_bytes;
        // Require only the devices that hold a replica to be filled, since the others get no
        // writes.
        let loaded = devices.len().min(self.cell.partitions as usize * cluster.replication_factor);
        let filled = |limit: &dyn Fn(u64) -> u64| {
            devices.iter().filter(|device| device.bytes >= limit(device.capacity_bytes)).count()
                >= loaded.max(1)
        };
        let all = [
            (SEGMENT_ROLL, has_rolled),
            (WRITE_BACK, mode.is_synced() || mode.is_direct() || is_written_back),
            (
                RETENTION,
                cluster
                    .retention_bytes
                    .is_some_and(|retained| log_bytes > retained + cluster.segment_bytes),
            ),
            // An SLC cache holds at most a third of a TLC drive's capacity.
            (DEVICE_CACHE, cache_bytes == 0 || filled(&|capacity| cache_bytes.min(capacity / 3))),
            (DEVICE_CAPACITY, filled(&|capacity| capacity)),
        ];
        all.into_iter().filter_map(|(name, is_crossed)| is_crossed.then_some(name)).collect()
    }

    /// Returns the reasons why the measured period is not in a steady state, or an empty list if it
    /// is. `devices` are the device counters at the start of that period.
    fn reasons(&self, records_per_s: f64, devices: &[Written]) -> Vec<BurstReason> {
        if self.rounds.len() < ROUNDS as usize {
            return vec![
                self.exemption()
                    .unwrap_or_else(|| BurstReason::Other("its rounds are incomplete".to_owned())),
            ];
        }
        let tracks_latency = self.cell.pacing.arrival().is_some() && self.cell.acks != Acks::None;
        let mut reasons: Vec<_> =
            rounds::unevenness(&self.rounds, tracks_latency).into_iter().collect();
        let crossed = self.crossed(self.warmup, records_per_s, devices);
        let mut missing = vec![SEGMENT_ROLL];
        // Require the kernel's write-back to have begun only if there are device counters to
        // confirm it. Without counters, the measured period can count as steady only with
        // `load.device_cache_bytes = 0`.
        if !devices.is_empty() {
            missing.push(WRITE_BACK);
        }
        missing.extend(self.workload.cluster.retention_bytes.map(|_| RETENTION));
        missing.retain(|name| !crossed.contains(name));
        if !missing.is_empty() {
            reasons.push(format!("began before {}", missing.join(", ")));
        }
        if !crossed.contains(&DEVICE_CACHE) {
            reasons.push(
                match devices.is_empty() {
                    true => "no device counters: set load.device_cache_bytes = 0 to judge without",
                    false => "began before load.device_cache_bytes were written",
                }
                .to_owned(),
            );
        }
        reasons.into_iter().map(BurstReason::Other).collect()
    }

    /// Returns whether the repeat was in a steady state, and why not. `before` and `after` are the
    /// device counters at the start and the end of its measured period.
    pub(crate) fn verdict(
        self,
        repeat: usize,
        outcome: &CellOutcome,
        [before, after]: [Vec<Written>; 2],
    ) -> SteadyState {
        let rate = outcome.achieved_records_per_s;
        let mut reasons = self.reasons(rate, &before);
        let (acknowledged, committed) = (&outcome.acknowledged_latency, &outcome.committed_latency);
        if !self.rounds.is_empty() && self.cell.acks == Acks::Leader {
            reasons.extend(
                follower_lag(&acknowledged.response, &committed.response, self.window)
                    .map(BurstReason::Other),
            );
        }
        // A repeat that left records unsent is not steady, even with stable latency. A backlog that
        // has grown for hours changes little within one measured period, so its latency can look
        // stable.
        if reasons.is_empty() && outcome.counts.records_unsent > 0 {
            reasons.push(BurstReason::Other("the rate was not sustained".to_owned()));
        }
        let crossed = self.crossed(self.warmup + outcome.wall.min(self.window), rate, &after);
        let window = SteadyWindow {
            repeat,
            warmup_s: self.warmup.as_secs_f64(),
            rounds: self.rounds,
            ..SteadyWindow::default()
        };
        SteadyState::new(window, &crossed, reasons)
    }
}

/// Returns a reason if the followers did not keep up, judging by the commit latencies. Under
/// `acks=1`, the leader's latency can be stable while its followers fall behind.
fn follower_lag(
    acknowledged: &LatencyHistogram,
    committed: &LatencyHistogram,
    window: Duration,
) -> Option<String> {
    let median =
        |of: &LatencyHistogram| Duration::from_nanos(of.value_at_quantile(0.5).unwrap_or(0));
    let lags = median(committed) > median(acknowledged) + window / 20
        || 100 * committed.count() < 99 * acknowledged.count();
    lags.then(|| "followers were not seen to keep up".to_owned())
}
