//! Wall-clock instants as UTC dates.

use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, Timelike};

/// Returns the UTC date of `time`, formatted like `2026-11-30`, and its hour, minute and second.
pub(crate) fn date_and_clock(time: SystemTime) -> (String, [u32; 3]) {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let utc = DateTime::from_timestamp(seconds as i64, 0).unwrap_or_default();
    (utc.date_naive().to_string(), [utc.hour(), utc.minute(), utc.second()])
}
