//! The keys of `[cluster]` that concern the traffic between zones.

#![allow(dead_code, reason = "`keys!` also declares what only node files need")]

use std::time::Duration;

use serde_json::Value;

use crate::experiment::keys::{key, keys};
use crate::experiment::units::{Scalar, show_duration};
use crate::experiment::values::{Values, time, words};

/// The `driver_zone` without brokers.
pub(crate) const OWN_ZONE: &str = "own";
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

keys! {
    /// The emulated network between zones.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Distances in "cluster" {
        /// Round trip added to everything that crosses a zone. Without zones, each broker is one.
        zone_rtt: Duration = key(Duration::ZERO, RoundTrip);
        /// Each emulated round trip varies by up to this much, either way; at most zone_rtt.
        zone_jitter: Duration = key(Duration::ZERO, RoundTrip);
        /// The driver's zone under zone_rtt; own is one without brokers. By default the first of
        /// zones, or own without them.
        driver_zone: String = key(String::new(), words("one of zones (without them `broker-1`, …), or `own`"));
        /// Round trip between every broker and every controller; with 0, that of their zones.
        controller_rtt: Duration = key(Duration::ZERO, RoundTrip);
        /// remote-wal: local.retention.ms of the cells' topics. Comprehensive republishing into
        /// another zone's bucket skips older segments; nothing is deleted.
        local_retention: Option<Duration> = key(None, super::storage::TimeLimit);
    }
    besides {}
}

impl Distances {
    pub(super) const NONE: Distances = Distances {
        zone_rtt: Duration::ZERO,
        zone_jitter: Duration::ZERO,
        driver_zone: String::new(),
        controller_rtt: Duration::ZERO,
        local_retention: None,
    };
}

struct RoundTrip;

impl Values for RoundTrip {
    type Value = Duration;

    fn read(&self, written: &Scalar) -> Result<Duration, String> {
        match time().read(written)? {
            duration if duration <= ROUND_TRIP_MAX => Ok(duration),
            _ => Err(format!("must be {}", self.allowed())),
        }
    }

    fn write(&self, value: &Duration) -> Scalar {
        time().write(value)
    }

    fn schema(&self) -> Value {
        time().schema()
    }

    fn allowed(&self) -> String {
        format!("0 to {}", show_duration(ROUND_TRIP_MAX))
    }
}
