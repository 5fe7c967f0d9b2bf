//! Latencies within the sentences of a page.

use crate::analysis::report::numbers;

/// As [`numbers::latency`], with the micro sign.
pub fn micros(value_ns: u64) -> String {
    numbers::latency(value_ns).replace(" us", "\u{a0}µs").replace(' ', "\u{a0}")
}

/// A difference of two latencies, signed.
pub fn difference(value_ns: u64, base_ns: u64) -> String {
    let sign = if value_ns < base_ns { '−' } else { '+' };
    format!("{sign}{}", micros(value_ns.abs_diff(base_ns)))
}
