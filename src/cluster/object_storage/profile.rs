//! Injects latency before each request, so that a folder behaves like a remote store. The
//! distribution is log-normal, given by its median and p99.

use std::time::Duration;

use rand_distr::{Distribution, LogNormal};

use crate::kafka::types::StoreProfile;

/// Standard deviations from the median to the 99th percentile.
const P99_DEVIATIONS: f64 = 2.326;

/// The latency that is added to the backend's own.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    /// The median and the 99th percentile of a PUT's delay, in milliseconds.
    put_ms: [f64; 2],
    get_ms: [f64; 2],
}

impl Latency {
    /// Returns the latency of `profile`, or `None` if it adds none. The values are assumptions, not
    /// measurements (spec/remote-wal.md 7).
    pub fn of(profile: StoreProfile) -> Option<Latency> {
        match profile {
            StoreProfile::None => None,
            StoreProfile::Express => Some(Latency { put_ms: [6.0, 15.0], get_ms: [4.0, 12.0] }),
            StoreProfile::Standard => {
                Some(Latency { put_ms: [70.0, 300.0], get_ms: [30.0, 150.0] })
            }
        }
    }

    /// Draws the delay of one PUT.
    pub fn put(&self) -> Duration {
        draw(self.put_ms)
    }

    /// Draws the delay of one GET.
    pub fn get(&self) -> Duration {
        draw(self.get_ms)
    }
}

fn draw([median_ms, p99_ms]: [f64; 2]) -> Duration {
    let deviation = (p99_ms / median_ms).ln() / P99_DEVIATIONS;
    // This fails only for an invalid deviation, which no profile has.
    let drawn = LogNormal::new(median_ms.ln(), deviation);
    let drawn_ms = drawn.map_or(median_ms, |spread| spread.sample(&mut rand::rng()));
    Duration::from_secs_f64(drawn_ms / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_are_below_the_median_and_one_in_a_hundred_beyond_p99() {
        let latency = Latency::of(StoreProfile::Express).expect("it takes time");
        let mut drawn: Vec<Duration> = (0..20_000).map(|_| latency.put()).collect();
        drawn.sort_unstable();
        let near =
            |index: usize, ms: f64| (drawn[index].as_secs_f64() * 1e3 / ms - 1.0).abs() < 0.1;
        assert!(near(10_000, 6.0) && near(19_800, 15.0), "{:?} {:?}", drawn[10_000], drawn[19_800]);
        assert!(Latency::of(StoreProfile::None).is_none());
    }
}
