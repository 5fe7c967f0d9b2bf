//! Converts the wall-clock timestamps that the active controller writes into the metadata log to
//! this host's monotonic clock.

use std::net::SocketAddr;
use std::time::Duration;

use super::blocking::{Client, ClientError};
use crate::kafka::types::MonotonicTime;
use crate::kafka::wire::ApiKey;
use crate::runtime::measure::clock;

/// The number of times that the controller's clock is read for one update. The reading with the
/// fastest round trip is used.
const READINGS: usize = 3;
/// The age at which a reading of the controller's clock is renewed. Clocks that drift by 100 ppm
/// move half a millisecond apart in this time.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// Converts a controller's timestamps to this host's monotonic clock.
pub(super) struct WallClock {
    is_local: bool,
    /// The latest reading of a remote controller's clock: its time in Unix milliseconds, and this
    /// host's monotonic time at that moment.
    reading: Option<(i64, MonotonicTime)>,
}

impl WallClock {
    pub(super) fn of(controller: SocketAddr) -> WallClock {
        WallClock { is_local: controller.ip().is_loopback(), reading: None }
    }

    /// Reads a remote controller's clock on the first call. Later calls renew a reading that is
    /// older than `RENEWAL_INTERVAL`, but only if `is_idle` says that the log has no new records.
    pub(super) fn update(&mut self, client: &mut Client, is_idle: bool) -> Result<(), ClientError> {
        let is_old = |at| clock::now().since(at) >= RENEWAL_INTERVAL;
        if self.is_local || !self.reading.is_none_or(|(_, at)| is_idle && is_old(at)) {
            return Ok(());
        }
        let mut fastest = Duration::MAX;
        for _ in 0..READINGS {
            let sent = clock::now();
            let quorum = client.quorum()?;
            let round_trip = clock::now().since(sent);
            // The leader reports the current time as that of its own last fetch.
            let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader);
            let shown_ms = leader.and_then(|leader| leader.last_fetch_timestamp_ms);
            let shown_ms = shown_ms.ok_or_else(|| client.unexpected(ApiKey::DescribeQuorum))?;
            if round_trip < fastest {
                fastest = round_trip;
                self.reading = Some((shown_ms, sent.plus(round_trip / 2)));
            }
        }
        Ok(())
    }

    pub(super) fn to_monotonic(&self, wall_ms: i64) -> MonotonicTime {
        let (shown_ms, at) = self.reading.unwrap_or_else(|| (clock::wall_ms(), clock::now()));
        let later_ns = wall_ms.saturating_sub(shown_ms).saturating_mul(1_000_000);
        MonotonicTime(at.0.saturating_add_signed(later_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_timestamp_is_placed_without_this_hosts_wall_clock() {
        let remote = WallClock { is_local: false, reading: Some((500, MonotonicTime(9_000_000))) };
        let placed = [498, 503, i64::MIN].map(|wall_ms| remote.to_monotonic(wall_ms).0);
        assert_eq!(placed, [7_000_000, 12_000_000, 0]);
    }
}
