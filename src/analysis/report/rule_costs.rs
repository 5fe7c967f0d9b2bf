//! Formats the latency that a replication rule (the min-ISR gate, or the wait for the controller)
//! adds, in the same way for all reports.

use crate::analysis::results::rule_costs::{Added, Finding};

/// Returns the number of decimals to show for `ms` milliseconds: none from 50, one from 1, and two
/// below that.
fn decimals(ms: f64) -> usize {
    [49.95, 0.995].iter().filter(|bound| ms.abs() < **bound).count()
}

/// Returns a time in ms without its unit, such as `104`, `1.1` or `0.25`.
pub(crate) fn milliseconds(ms: f64) -> String {
    format!("{ms:.0$}", decimals(ms))
}

/// Returns the value and its interval, such as `104 (98-110)`, `none (±0.02)` or `undecided (±3.1)`.
pub(crate) fn with_interval(added: &Added) -> String {
    let Some(ms) = added.added_ms else { return "not measured".to_owned() };
    let Some((low, high)) = added.interval_ms() else {
        return format!("{} (no interval)", milliseconds(ms));
    };
    let reach = high.max(-low);
    let decimals = decimals(if added.finding == Finding::Cost { ms } else { reach });
    // The ends are rounded outwards, so that the interval never looks narrower than it is.
    let rounded = |ms: f64, round: fn(f64) -> f64| {
        let scale = 10_f64.powi(decimals as i32);
        format!("{:.decimals$}", round(ms * scale) / scale)
    };
    let interval = match added.finding {
        Finding::Cost | Finding::Undecided if low > 0.0 => {
            format!("{}-{}", rounded(low, f64::floor), rounded(high, f64::ceil))
        }
        Finding::Undecided if high < 0.0 => {
            format!("{:.decimals$}±{}", low.midpoint(high), rounded((high - low) / 2.0, f64::ceil))
        }
        _ => format!("±{}", rounded(reach, f64::ceil)),
    };
    match added.finding {
        Finding::Cost => format!("{} ({interval})", milliseconds(ms)),
        Finding::None => format!("none ({interval})"),
        Finding::Undecided => format!("undecided ({interval})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::analysis::results::rule_costs::Statistic;

    #[test]
    fn every_value_shows_an_interval_that_contains_the_true_one() {
        for (ms, interval, expected) in [
            (Some(104.2), Some((98.7, 109.1)), "104 (98-110)"),
            (Some(1.12), Some((0.96, 1.21)), "1.1 (0.9-1.3)"),
            (Some(0.1), Some((-0.251, 0.2)), "none (±0.26)"),
            (Some(0.3), Some((0.2, 0.375)), "none (±0.38)"),
            (Some(1.0), Some((-0.5, 3.01)), "undecided (±3.1)"),
            (Some(0.4), Some((0.15, 2.5)), "undecided (0.1-2.5)"),
            (Some(-5.0), Some((-6.0, -4.0)), "undecided (-5.0±1.0)"),
            (Some(26.04), None, "26.0 (no interval)"),
            (None, None, "not measured"),
        ] {
            assert_eq!(with_interval(&Added::new(Statistic::Held, ms, interval, 12)), expected);
        }
    }
}
