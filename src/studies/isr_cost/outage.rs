//! The timing of the short outages that `isr-cost` injects by pausing followers.

use std::time::Duration;

/// The longest pause of the followers, which is well within the brokers' session timeout.
pub(crate) const AWAY_MAX: Duration = Duration::from_secs(5);
/// The lag limit (`replica.lag.time.max.ms`) on fast disks and networks. The limit is short, so
/// that many outages fit into the budget.
pub(super) const LAG_LIMIT: Duration = Duration::from_millis(80);
/// The longest round trip or sync for which `LAG_LIMIT` is long enough. A follower needs several of
/// each to rejoin the ISR.
pub(super) const STEP_MAX: Duration = Duration::from_millis(10);
/// The milliseconds from the start of the measured period to the first pause.
pub(super) const LEAD_MS: u16 = 30;
