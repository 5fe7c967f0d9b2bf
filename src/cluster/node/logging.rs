//! A node's log on standard error: `2026-11-30T08:31:08.000250Z WARN message`.

use std::fmt;
use std::io::{self, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::runtime::measure::utc::date_and_clock;

/// Logs a normal change of state.
pub(super) fn info(message: impl fmt::Display) {
    write("INFO", &message);
}

/// Logs a fault that the node survives, or the repair of such a fault.
pub(super) fn warn(message: impl fmt::Display) {
    write("WARN", &message);
}

fn write(level: &str, message: &dyn fmt::Display) {
    let line = line(SystemTime::now(), level, message);
    if cfg!(test) {
        // The test harness captures only what the print macros write.
        eprint!("{line}");
    } else {
        // A single write keeps lines from interleaving. `eprint!` is avoided because it panics on a
        // closed pipe.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

fn line(time: SystemTime, level: &str, message: &dyn fmt::Display) -> String {
    let (date, [hour, minute, second]) = date_and_clock(time);
    let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().subsec_micros();
    format!("{date}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z {level} {message}\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_line_has_time_level_and_message() {
        let time = UNIX_EPOCH + Duration::new(1_709_251_199, 250_999);
        assert_eq!(line(time, "WARN", &"text"), "2024-02-29T23:59:59.000250Z WARN text\n");
    }
}
