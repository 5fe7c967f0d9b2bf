//! Derives independent random streams from one seed, one for each part of the simulation. An extra
//! draw in one stream does not shift the others, so a change to the clients leaves a seed's faults
//! as they were.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// A seeded random stream.
#[derive(Clone, Debug)]
pub struct Random(ChaCha8Rng);

/// All streams of a run.
#[derive(Clone, Debug)]
pub struct Streams {
    /// The stream for the run's options and rates.
    pub options: Random,
    /// The stream for network delays and failures.
    pub network: Random,
    /// The stream for flush times, and for what survives a power failure.
    pub disk: Random,
    /// The stream for the kinds and times of faults.
    pub faults: Random,
    /// The stream for the actions of the plain producer and the consumers.
    pub clients: Random,
    /// The stream for the actions of idempotent producers.
    pub producers: Random,
}

impl Streams {
    /// Returns the streams of `seed`.
    pub fn of(seed: u64) -> Streams {
        let stream = |number| {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            random.set_stream(number);
            Random(random)
        };
        Streams {
            options: stream(0),
            network: stream(1),
            disk: stream(2),
            faults: stream(3),
            clients: stream(4),
            producers: stream(5),
        }
    }
}

impl Random {
    /// Creates a standalone stream from `seed`.
    pub fn of(seed: u64) -> Random {
        Random(ChaCha8Rng::seed_from_u64(seed))
    }

    /// Draws uniformly from `0..bound`. Returns 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        if bound == 0 { 0 } else { self.0.random_range(0..bound) }
    }

    /// Returns true with a probability of `per_mille` in a thousand.
    pub fn chance(&mut self, per_mille: usize) -> bool {
        self.below(1000) < per_mille
    }

    /// Draws a duration uniformly from `low..=high`, in whole microseconds.
    pub fn between(&mut self, low: Duration, high: Duration) -> Duration {
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let (low, high) = (micros(low), micros(high));
        Duration::from_micros(self.0.random_range(low..=high.max(low)))
    }

    /// Draws the duration of a disk operation.
    pub fn operation(&mut self, longest: Duration) -> Duration {
        self.between(Duration::from_micros(100), longest)
    }

    /// Draws one of `choices`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}
