//! Formats the regression gate's limits and changes as percentages, without the sign `%`. Rounding
//! never shows a limit as zero, or a change on the wrong side of its limit.

/// The most decimals that are printed.
const DECIMALS_MAX: i32 = 6;
/// The percentage below which a limit, and a change that is compared with it, get decimals.
const SMALL_PERCENT: f64 = 10.0;

/// Formats the fraction `limit` with up to three significant digits, as in `10`, `12.5` or `0.5`.
pub(crate) fn limit(limit: f64) -> String {
    shown_limit(limit).to_string()
}

/// Formats the change by the factor `ratio` with its sign, as in `+15` or `-2.5`.
pub(crate) fn change(ratio: f64, limit: f64) -> String {
    let (percent, decimals) = rounded_beside(ratio - 1.0, limit);
    format!("{percent:+.decimals$}")
}

/// Formats a regression, which is a fraction of the baseline like `limit`.
pub(crate) fn regression(fraction: f64, limit: f64) -> String {
    let (percent, decimals) = rounded_beside(fraction, limit);
    format!("{percent:.decimals$}")
}

fn shown_limit(limit: f64) -> f64 {
    let percent = 100.0 * limit;
    let decimals = (2.0 - percent.log10().floor()).clamp(0.0, f64::from(DECIMALS_MAX));
    rounded(percent, decimals as i32)
}

/// Returns `fraction` in percent and its number of decimals, which are the fewest that keep its
/// size on the same side of the printed `limit`.
fn rounded_beside(fraction: f64, limit: f64) -> (f64, usize) {
    let (percent, shown_limit) = (100.0 * fraction, shown_limit(limit));
    let side = fraction.abs().total_cmp(&limit);
    let fewest = i32::from(percent.abs().max(shown_limit) < SMALL_PERCENT);
    let keeps_side =
        |decimals: &i32| rounded(percent.abs(), *decimals).total_cmp(&shown_limit) == side;
    let decimals = (fewest..=DECIMALS_MAX).find(keeps_side).unwrap_or(fewest);
    (rounded(percent, decimals), decimals as usize)
}

fn rounded(value: f64, decimals: i32) -> f64 {
    let scale = 10_f64.powi(decimals);
    // Adding zero removes the sign of a negative zero.
    (value * scale).round() / scale + 0.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_printed_as_it_was_given() {
        for given in ["0", "0.001", "0.25", "0.5", "1", "2.5", "7", "10", "12.5", "1000"] {
            assert_eq!(limit(given.parse::<f64>().unwrap() / 100.0), given);
        }
        assert_eq!(limit(0.373_456), "37.3");
    }

    #[test]
    fn a_change_is_printed_on_its_side_of_the_limit() {
        for (ratio, limit, expected) in [
            (1.153, 0.1, "+15"),
            (1.032, 0.1, "+3"),
            (1.103, 0.1, "+10.3"),
            (1.0996, 0.1, "+9.96"),
            (0.975, 0.01, "-2.5"),
            (0.9904, 0.01, "-0.96"),
            (1.004, 0.005, "+0.4"),
            (0.9999, 0.1, "+0"),
            (1.25, 0.25, "+25"),
        ] {
            assert_eq!(change(ratio, limit), expected);
        }
        assert_eq!(regression(0.0062, 0.005), "0.6");
    }
}
