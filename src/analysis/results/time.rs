//! Formats wall-clock times, which are used only to name and date runs and never to measure
//! durations.

use std::time::SystemTime;

use crate::runtime::measure::utc::date_and_clock;

/// Formats `time` in UTC to the second, as in RFC 3339: `2026-11-30T08:31:08Z`.
pub fn rfc3339(time: SystemTime) -> String {
    let (date, clock) = date_and_clock(time);
    format!("{date}T{:02}:{:02}:{:02}Z", clock[0], clock[1], clock[2])
}

/// Formats `time` as a folder name that sorts by time and has no colons: `2026-11-30T08-31-08Z`.
pub fn folder_name(time: SystemTime) -> String {
    rfc3339(time).replace(':', "-")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn known_instants() {
        let cases = [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (1_709_251_200, "2024-03-01T00:00:00Z"),
            (4_102_444_800, "2100-01-01T00:00:00Z"),
        ];
        for (seconds, expected) in cases {
            assert_eq!(rfc3339(UNIX_EPOCH + Duration::from_secs(seconds)), expected);
        }
        assert_eq!(folder_name(UNIX_EPOCH), "1970-01-01T00-00-00Z");
    }
}
