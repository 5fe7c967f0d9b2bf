//! Formats latencies for the sentences of the HTML report.

use crate::analysis::report::numbers;

/// Formats a latency as [`numbers::latency`] does, but with the micro sign and a no-break space.
pub fn micros(value_ns: u64) -> String {
    numbers::latency(value_ns).replace(" us", "\u{a0}µs").replace(' ', "\u{a0}")
}

/// Formats `value_ns` minus `base_ns` with its sign.
pub fn difference(value_ns: u64, base_ns: u64) -> String {
    let sign = if value_ns < base_ns { '−' } else { '+' };
    format!("{sign}{}", micros(value_ns.abs_diff(base_ns)))
}
