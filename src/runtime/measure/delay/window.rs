//! Emulates the limit that a fixed socket buffer puts on a connection over a distance.

use super::Delay;
use crate::kafka::types::MonotonicTime;

/// The TCP window of one direction of a connection, which carries at most
/// [`Delay::window_bytes`] in each round trip.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Window {
    /// When the sender will have received the ACKs for all bytes so far, in nanoseconds of the
    /// monotonic clock.
    acknowledged_ns: u64,
}

impl Window {
    /// Takes `bytes` that are ready to be sent at `now`, and returns when the last of them can
    /// leave. That is `now` if they fit into the unused part of the window.
    pub(super) fn admit(
        &mut self,
        delay: Delay,
        now: MonotonicTime,
        bytes: usize,
    ) -> MonotonicTime {
        let Some(window_bytes) = delay.window_bytes else { return now };
        let round_trip_ns = delay.round_trip.as_nanos() as u64;
        let transfer_ns =
            (bytes as u64).saturating_mul(round_trip_ns) / u64::from(window_bytes.get());
        self.acknowledged_ns = self.acknowledged_ns.max(now.0) + transfer_ns;
        MonotonicTime(self.acknowledged_ns.saturating_sub(round_trip_ns).max(now.0))
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;
    use std::time::Duration;

    use super::*;

    /// Returns when each of `frames`, a time in milliseconds and a size, leaves through a window of
    /// `window_bytes` over a round trip of 10 ms.
    fn departures_ms(window_bytes: u32, frames: &[(u64, usize)]) -> Vec<u64> {
        let (round_trip, window_bytes) = (Duration::from_millis(10), NonZeroU32::new(window_bytes));
        let (delay, mut window) =
            (Delay { round_trip, window_bytes, ..Delay::default() }, Window::default());
        let depart = |&(at_ms, bytes): &(u64, usize)| {
            window.admit(delay, MonotonicTime(at_ms * 1_000_000), bytes).0 / 1_000_000
        };
        frames.iter().map(depart).collect()
    }

    #[test]
    fn frames_within_the_window_leave_at_once() {
        let frames = [(100, 1_000), (110, 500), (111, 500), (130, 0)];
        assert_eq!(departures_ms(1_000, &frames), [100, 110, 111, 130]);
        assert_eq!(departures_ms(0, &[(100, 1 << 30)]), [100]);
    }

    #[test]
    fn each_further_window_takes_a_round_trip_however_the_bytes_are_divided() {
        assert_eq!(departures_ms(1_000, &[(100, 10_000)]), [190]);
        assert_eq!(departures_ms(1_000, &[(100, 500); 20]).last(), Some(&190));
        assert_eq!(departures_ms(1_000, &[(100, 3_000), (101, 0), (900, 3_000)]), [120, 120, 920]);
    }
}
