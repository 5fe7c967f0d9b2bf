//! Chooses the loads of a side's steps from the series 1, 2, 5, 10 MB/s and so on, so that sides and
//! surveys have loads in common.

use super::setup::{Only, Wishes};

/// The most steps above the lightest.
const HIGHER_STEPS: usize = 4;
/// The highest step, as a fraction of the side's maximum. The loads of the series are at most 2.5
/// times apart, so that step is above a quarter of the maximum.
const TOP_FRACTION: f64 = 0.7;
/// The fewest records per second on a step. With fewer, a second of one kind of producer would have
/// no median.
const RECORDS_PER_S_MIN: f64 = 50.0;

/// Yields the loads of the series, in bytes per second, that have enough records of `record_bytes`.
fn series(record_bytes: u32) -> impl Iterator<Item = f64> {
    let all = (6..12).flat_map(|power| [1.0, 2.0, 5.0].map(|digit| digit * 10_f64.powi(power)));
    all.filter(move |load| *load >= RECORDS_PER_S_MIN * f64::from(record_bytes))
}

/// Returns the loads for a side whose maximum is `maximum_bytes_per_s`: the lightest, and the highest
/// that it sustains with ease. `--only` selects among them.
pub(super) fn of_side(wishes: &Wishes, maximum_bytes_per_s: f64) -> Vec<f64> {
    let is_easy = |load: &f64| *load <= TOP_FRACTION * maximum_bytes_per_s;
    let mut loads: Vec<f64> = series(wishes.record_bytes).take_while(is_easy).collect();
    if loads.len() > 1 + HIGHER_STEPS {
        loads.drain(1..loads.len() - HIGHER_STEPS);
    }
    selected(wishes, loads, maximum_bytes_per_s)
}

/// Returns those of `loads` that `--only` names.
pub(super) fn selected(wishes: &Wishes, loads: Vec<f64>, maximum_bytes_per_s: f64) -> Vec<f64> {
    let half = loads.iter().rfind(|load| **load <= maximum_bytes_per_s / 2.0);
    let named = [(Only::Light, loads.first()), (Only::Half, half), (Only::Heavy, loads.last())];
    let is_wanted = |load: &&f64| {
        wishes.only.is_empty()
            || named.iter().any(|(name, own)| wishes.has(*name) && *own == Some(*load))
    };
    loads.iter().filter(is_wanted).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn megabytes(only: &[Only], record_bytes: u32, maximum: f64) -> Vec<f64> {
        let wishes = Wishes { only: only.to_vec(), record_bytes, ..Wishes::default() };
        of_side(&wishes, maximum * 1e6).iter().map(|load| load / 1e6).collect()
    }

    #[test]
    fn the_steps_are_the_lightest_load_and_the_four_highest_easy_ones() {
        assert_eq!(megabytes(&[], 1024, 130.0), [1.0, 5.0, 10.0, 20.0, 50.0]);
        assert_eq!(megabytes(&[], 1024, 4000.0), [1.0, 200.0, 500.0, 1000.0, 2000.0]);
        assert_eq!(megabytes(&[], 1024, 8.0), [1.0, 2.0, 5.0]);
        assert!(megabytes(&[], 1024, 1.0).is_empty());
        assert_eq!(megabytes(&[], 1 << 20, 400.0), [100.0, 200.0]);
        for maximum in (2..3_000).map(f64::from) {
            let top = *megabytes(&[], 1024, maximum).last().unwrap();
            assert!((maximum / 4.0..maximum).contains(&top), "{top} of {maximum}");
        }
    }

    #[test]
    fn only_selects_steps() {
        assert_eq!(megabytes(&[Only::Light], 1024, 160.0), [1.0]);
        assert_eq!(megabytes(&[Only::Heavy, Only::Half], 1024, 160.0), [50.0, 100.0]);
        assert!(megabytes(&[Only::Throughput], 1024, 160.0).is_empty());
    }
}
