//! Follows the course of a long outage from periodic samples, and decides when its load ends. The
//! module does no I/O. Times count from the start of the measured period.

use std::ops::Range;
use std::time::Duration;

/// The time before the pause at which the load must have been found to be sustained. The load
/// generator needs part of this time to stop.
const CHECK_LEAD: Duration = Duration::from_millis(500);
/// The readers' latency is the lowest within this period before the check, so one passing stall
/// does not end the load.
const SUSTAINED_WITHIN: Duration = Duration::from_millis(1_500);
/// A latency that is not on time still counts as sustained up to this value, if it has not grown
/// since the middle of the lead. Kafka has such latencies if it syncs many partitions in turn.
const STEADY_WAIT_MAX: Duration = Duration::from_secs(2);
/// The time for which the ISRs must be full and the reads on time before the outage is over.
const SETTLED_FOR: Duration = Duration::from_secs(2);
/// The time that followers get to reduce the readers' latency before they count as too slow.
const COPYING_TRIAL: Duration = Duration::from_secs(10);

/// What the ISRs and the readers showed at one instant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at: Duration,
    /// The highest latency of the records that were read since the previous sample, if any were.
    pub(super) read_wait: Option<Duration>,
    /// The size of the smallest ISR, if the cluster responded.
    pub(super) smallest_isr: Option<usize>,
    /// The size of the largest ISR among the partitions that a healthy broker leads.
    pub(super) largest_isr: Option<usize>,
}

/// The reason why the load ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The readers were behind before the outage began.
    NotSustained,
    Recovered,
    /// The readers fall further behind although the followers are back.
    FallingBehind,
}

#[derive(Debug)]
pub(super) struct Course {
    pause: Range<Duration>,
    /// The latency up to which a read is on time. From the pause on, it includes twice the latency
    /// before the pause.
    on_time: Duration,
    /// The time until followers with a backlog have given every partition its turn. The readers'
    /// latency can rise for that long although the followers are catching up.
    round: Duration,
    replicas: usize,
    paused: usize,
    is_sustained: bool,
    /// The time and the latency of each sample before the pause in which a record was read.
    early_reads: Vec<(Duration, Duration)>,
    settled_since: Option<Duration>,
    /// The time of the first late read after the followers' return, and the highest latency within
    /// one round of it.
    first_late_read: Option<(Duration, Duration)>,
    /// The first time at which the faulty brokers were followers in no ISR.
    pub(super) shrunk_at: Option<Duration>,
    /// The size of the smallest ISR since the load was found to be sustained.
    pub(super) smallest_isr: Option<usize>,
    /// The last time at which an ISR lacked a replica.
    pub(super) incomplete_at: Option<Duration>,
}

impl Course {
    /// Starts to follow an outage in which `paused` of the `replicas` fail during `pause`.
    pub(super) fn new(
        pause: Range<Duration>,
        on_time: Duration,
        round: Duration,
        replicas: usize,
        paused: usize,
    ) -> Course {
        Course {
            pause,
            on_time,
            round,
            replicas,
            paused,
            is_sustained: false,
            early_reads: Vec::new(),
            settled_since: None,
            first_late_read: None,
            shrunk_at: None,
            smallest_isr: None,
            incomplete_at: None,
        }
    }

    /// Takes the next sample, and returns the reason if the load is to end now.
    pub(super) fn observe(&mut self, sample: Sample) -> Option<Ending> {
        if !self.is_sustained {
            return self.before_pause(sample);
        }
        self.smallest_isr = self.smallest_isr.into_iter().chain(sample.smallest_isr).min();
        if sample.smallest_isr.is_some_and(|smallest| smallest < self.replicas) {
            self.incomplete_at = Some(sample.at);
        }
        let has_shrunk = sample.largest_isr.is_some_and(|size| size + self.paused <= self.replicas);
        if has_shrunk && self.pause.contains(&sample.at) {
            self.shrunk_at.get_or_insert(sample.at);
        }
        if sample.at < self.pause.end { None } else { self.after_return(sample) }
    }

    fn before_pause(&mut self, sample: Sample) -> Option<Ending> {
        self.early_reads.extend(sample.read_wait.map(|wait| (sample.at, wait)));
        if sample.at + CHECK_LEAD < self.pause.start {
            return None;
        }
        let Some(recent) = self.waits_until(sample.at).min() else {
            return Some(Ending::NotSustained);
        };
        if recent > self.on_time {
            let earlier = self.waits_until(sample.at / 2).max().unwrap_or_default();
            if recent > earlier.min(STEADY_WAIT_MAX) {
                return Some(Ending::NotSustained);
            }
        }
        self.on_time += 2 * recent;
        self.is_sustained = true;
        None
    }

    /// Returns the readers' latencies in the period of [`SUSTAINED_WITHIN`] that ends at `end`.
    fn waits_until(&self, end: Duration) -> impl Iterator<Item = Duration> {
        let period = end.saturating_sub(SUSTAINED_WITHIN)..=end;
        self.early_reads.iter().filter(move |(at, _)| period.contains(at)).map(|(_, wait)| *wait)
    }

    fn after_return(&mut self, sample: Sample) -> Option<Ending> {
        let is_complete = sample.smallest_isr.is_some_and(|smallest| smallest >= self.replicas);
        if !is_complete {
            self.settled_since = None;
        }
        let wait = sample.read_wait?;
        if wait > self.on_time {
            self.settled_since = None;
            let (first_at, peak) = self.first_late_read.get_or_insert((sample.at, wait));
            let round_end = *first_at + self.round;
            if sample.at <= round_end {
                *peak = wait.max(*peak);
            }
            let has_grown = wait > (*peak).max(self.pause.end - self.pause.start);
            return (has_grown && sample.at >= round_end + COPYING_TRIAL)
                .then_some(Ending::FallingBehind);
        }
        let is_settled =
            is_complete && sample.at >= *self.settled_since.get_or_insert(sample.at) + SETTLED_FOR;
        is_settled.then_some(Ending::Recovered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETURN_S: f64 = 25.0;

    /// Samples an outage from 5 s to 25 s ten times a second, for two minutes at most. `state` maps
    /// the time to the readers' latency and the size of every ISR.
    fn follow(state: impl Fn(f64) -> (Option<f64>, usize)) -> (Course, Option<(Ending, f64)>) {
        follow_rounds(0.0, state)
    }

    fn follow_rounds(
        round_s: f64,
        state: impl Fn(f64) -> (Option<f64>, usize),
    ) -> (Course, Option<(Ending, f64)>) {
        let seconds = Duration::from_secs_f64;
        let mut course =
            Course::new(seconds(5.0)..seconds(RETURN_S), seconds(0.5), seconds(round_s), 3, 2);
        let ending = (0..1_200).find_map(|step| {
            let at = Duration::from_millis(100 * step);
            let (wait_s, size) = state(at.as_secs_f64());
            let sample = Sample {
                at,
                read_wait: wait_s.map(seconds),
                smallest_isr: Some(size),
                largest_isr: Some(size),
            };
            Some((course.observe(sample)?, at.as_secs_f64()))
        });
        (course, ending)
    }

    /// Returns the state under the min-ISR gate, for followers that rejoin `delay_s` after their
    /// return and then copy `speed` times as fast as the load.
    fn gated(at_s: f64, speed: f64, delay_s: f64) -> (Option<f64>, usize) {
        let copying_s = at_s - RETURN_S - delay_s;
        match at_s {
            ..5.0 => (Some(0.01), 3),
            ..13.0 => (None, 3),
            _ if copying_s < 0.0 => (None, 1),
            _ => (Some((at_s - 5.0 - speed * copying_s).max(0.01)), 3),
        }
    }

    #[test]
    fn the_load_runs_until_the_readers_have_caught_up_and_not_only_until_the_isr_is_full() {
        let (course, ending) = follow(|at_s| gated(at_s, 3.0, 0.0));
        assert_eq!(ending, Some((Ending::Recovered, 36.8)));
        assert_eq!(course.shrunk_at, Some(Duration::from_secs(13)));
        assert_eq!(course.smallest_isr, Some(1));
        assert_eq!(course.incomplete_at, Some(Duration::from_millis(24_900)));
    }

    #[test]
    fn followers_just_slower_than_the_load_end_it_and_those_just_faster_do_not() {
        for delay_s in [0.0, 12.0] {
            let ending = |speed| follow(|at_s| gated(at_s, speed, delay_s)).1;
            assert_eq!(ending(0.98), Some((Ending::FallingBehind, 35.0 + delay_s)));
            assert_eq!(ending(1.02), None);
        }
    }

    #[test]
    fn a_latency_that_rises_within_each_round_ends_the_load_only_if_its_peaks_rise_too() {
        let ending = |speed: f64| {
            let state = |at_s: f64| {
                let (wait_s, size) = gated(at_s, speed, 0.0);
                let rise_s = (at_s - RETURN_S).max(0.0) % 6.0;
                (wait_s.map(|wait_s| if wait_s > 1.0 { wait_s + rise_s } else { wait_s }), size)
            };
            follow_rounds(6.0, state).1.map(|(ending, _)| ending)
        };
        assert_eq!([1.3, 0.9].map(ending), [Ending::Recovered, Ending::FallingBehind].map(Some));
    }

    #[test]
    fn a_second_stall_is_awaited_while_an_isr_is_incomplete() {
        let (_, ending) = follow(|at_s| match at_s {
            ..13.0 => ((at_s < 5.0).then_some(0.01), 3),
            ..28.0 => (Some(if at_s == 26.0 { 0.8 } else { 0.01 }), 1),
            ..37.0 => (None, 1),
            ..40.0 => (Some(9.0), 3),
            _ => (Some(0.01), 3),
        });
        assert_eq!(ending, Some((Ending::Recovered, 42.0)));
    }

    #[test]
    fn a_growing_backlog_ends_the_load_before_the_pause_and_a_passing_stall_does_not() {
        let first_ending = |wait_s: fn(f64) -> Option<f64>| {
            let state = |at_s| if at_s < 5.0 { (wait_s(at_s), 3) } else { gated(at_s, 9.0, 0.0) };
            follow(state).1.map(|(ending, _)| ending)
        };
        assert_eq!(first_ending(|at_s| Some(0.18 * at_s)), Some(Ending::NotSustained));
        assert_eq!(first_ending(|_| None), Some(Ending::NotSustained));
        assert_eq!(first_ending(|at_s| Some(0.15 * at_s)), Some(Ending::Recovered));
        assert_eq!(first_ending(|at_s| (at_s < 3.2).then_some(0.01)), Some(Ending::Recovered));
        assert_eq!(first_ending(|at_s| Some((4.0 - at_s).max(0.01))), Some(Ending::Recovered));
    }

    #[test]
    fn a_steady_latency_is_sustained_up_to_two_seconds_and_the_readers_return_to_it() {
        let ending = |steady_s: f64, growth: f64| {
            let state = |at_s: f64| match at_s {
                ..5.0 => (Some(steady_s + growth * at_s), 3),
                _ => {
                    let (wait_s, size) = gated(at_s, 9.0, 0.0);
                    (wait_s.map(|wait_s| wait_s.max(steady_s)), size)
                }
            };
            follow(state).1.map(|(ending, _)| ending)
        };
        assert_eq!(ending(1.9, 0.0), Some(Ending::Recovered));
        assert_eq!(ending(2.1, 0.0), Some(Ending::NotSustained));
        assert_eq!(ending(1.0, 0.02), Some(Ending::NotSustained));
    }
}
