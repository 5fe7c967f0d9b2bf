//! Decides when a share plans, connects and starts its load.
//!
//! While planning, each share opens as many test connections as all shares need. The shares
//! therefore plan one after another, and connect their clients only after the last has finished, so
//! that none counts another's connections as taken.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use super::Share;
use crate::kafka::types::MonotonicTime;
use crate::load::client::blocking::Client;
use crate::runtime::measure::clock;

/// The earliest that a process of a shared load (`--share`) begins to prepare before `--start-at`.
/// Until then it holds no connection and no topic.
const PREPARATION_MAX: Duration = Duration::from_secs(60);
/// The time before the start that is reserved for creating the topic and connecting. The value is a
/// convention.
const CONNECTING_MIN: Duration = Duration::from_secs(10);
/// The fraction of the preparation time, after subtracting `CONNECTING_MIN`, over which the
/// processes of a shared load take their turns to plan.
const PLANNING_TIME_FRACTION: f64 = 0.75;
/// The processes of a shared load (`--share`) take turns to plan, over at least the preparation
/// time divided by this number. If all counted the brokers' free connections at once, their test
/// connections would add up.
const PLANNING_TIME_DIVISOR: u32 = 8;
/// Each process of a shared load (`--share`) delays connecting a little, so that the processes poll
/// the brokers at different moments. It does so only if at least this many polling intervals remain
/// before the start. The value is a convention.
const PHASED_INTERVALS_MIN: u128 = 6;
const POLL: Duration = Duration::from_millis(50);
/// The number of times that the controller's clock is read. The reading with the shortest round
/// trip is used.
const CLOCK_READINGS: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timetable {
    pub(crate) share: Share,
    /// The time at which this share inspects the cluster and plans.
    pub(crate) turn_at: SystemTime,
    /// The time at which the last share's planning slot has ended.
    connect_at: SystemTime,
}

impl Timetable {
    pub(crate) fn new(share: Share, now: SystemTime) -> Timetable {
        let preparation =
            share.start().duration_since(now).unwrap_or_default().min(PREPARATION_MAX);
        let first_turn_at = share.start() - preparation;
        let turns = preparation
            .saturating_sub(CONNECTING_MIN)
            .mul_f64(PLANNING_TIME_FRACTION)
            .max(preparation / PLANNING_TIME_DIVISOR);
        Timetable {
            share,
            turn_at: first_turn_at + turns * share.index / share.count,
            connect_at: first_turn_at + turns,
        }
    }

    /// Returns the time at which this share creates its topic, connects, and begins to poll the
    /// brokers once per `interval`.
    ///
    /// Each share polls at its own offset within the interval, because polls from all shares at the
    /// same instant would delay records.
    pub(crate) fn connection_time(self, now: SystemTime, interval: Duration) -> SystemTime {
        let Timetable { share, connect_at, .. } = self;
        let earliest = connect_at.max(now);
        let last_probe_at = share.start() - interval * share.index / share.count;
        let left = last_probe_at.duration_since(earliest).unwrap_or_default();
        match left.as_nanos() / interval.as_nanos() {
            count @ PHASED_INTERVALS_MIN.. => last_probe_at - interval * count as u32,
            _ => earliest,
        }
    }
}

/// Sleeps until `time` on the wall clock, even if that clock is adjusted meanwhile. Returns `false`
/// if `stop` was set first.
pub(crate) fn wait_until(time: SystemTime, stop: &AtomicBool) -> bool {
    while !stop.load(Ordering::Relaxed) {
        let Ok(left) = time.duration_since(SystemTime::now()) else { return true };
        thread::sleep(left.min(POLL));
    }
    false
}

/// Returns the scheduled send time of this share's first record. The shares are staggered like the
/// producers of one process, so that they do not all send at the same instants.
pub(crate) fn first_due(share: Share, records_per_s: u64) -> MonotonicTime {
    let gap = Duration::from_secs(1).div_f64(records_per_s as f64);
    let delay = gap * share.index / share.count;
    start(share).map_or(MonotonicTime::ZERO, |start| start.plus(delay))
}

/// Returns `--start-at` on this machine's monotonic clock; `None` once it has passed.
pub(crate) fn start(share: Share) -> Option<MonotonicTime> {
    share.time_left().map(|left| clock::now().plus(left))
}

/// Returns the lower and upper bound, in milliseconds, of how far the active controller's clock is
/// ahead of this machine's. By that clock, this share starts late by the same amount.
///
/// Returns `None` if the cluster does not reveal that clock.
pub(crate) fn start_offset_ms(client: &mut Client) -> Option<[i64; 2]> {
    let mut readings = Vec::new();
    for _ in 0..CLOCK_READINGS {
        let sent_ms = clock::wall_ms();
        let quorum = client.quorum().ok()?;
        let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader)?;
        let shown_ms = leader.last_fetch_timestamp_ms?;
        readings.push([shown_ms - clock::wall_ms(), shown_ms - sent_ms]);
    }
    readings.into_iter().min_by_key(|[least, most]| most - least)
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn shares_take_turns_in_the_last_minute_or_in_what_is_left_of_it() {
        let before_start = |index, now_s| {
            let share = Share { index, count: 3, start_at_ms: 1_000_000 };
            let times = Timetable::new(share, UNIX_EPOCH + Duration::from_secs(now_s));
            [times.turn_at, times.connect_at]
                .map(|at| share.start().duration_since(at).unwrap().as_secs_f64())
        };
        assert_eq!(before_start(0, 0), [60.0, 22.5]);
        assert_eq!(before_start(2, 500), [35.0, 22.5]);
        assert_eq!(before_start(2, 994), [5.5, 5.25]);
        assert_eq!(before_start(2, 2_000), [0.0, 0.0]);
    }

    #[test]
    fn shares_probe_out_of_phase_unless_that_could_make_them_late() {
        let waits_ms = |now_ms| {
            let now = UNIX_EPOCH + Duration::from_millis(now_ms);
            [0, 1, 2, 3].map(|index| {
                let times = Timetable::new(Share { index, count: 4, start_at_ms: 10_000 }, now);
                times
                    .connection_time(now, Duration::from_millis(400))
                    .duration_since(now)
                    .unwrap()
                    .as_millis()
            })
        };
        assert_eq!(waits_ms(2_000), [1_200, 1_100, 1_000, 1_300]);
        assert_eq!(waits_ms(9_000), [125; 4]);
    }
}
