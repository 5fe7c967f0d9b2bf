//! Histograms of how long frames were really held back to emulate network delay, with a precision
//! of 0.4 %.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::Setting;

/// The workload key that sets an emulated network delay, and the round trip that it is set to.
type Asked = (Setting, Duration);

/// The base-2 logarithm of the number of buckets for each doubling of the value.
const FRACTION_BITS: u32 = 7;
/// The number of buckets, enough for values up to `u32::MAX` nanoseconds.
const BUCKETS: usize = (33 - FRACTION_BITS as usize) << FRACTION_BITS;

fn bucket(ns: u64) -> usize {
    let ns = ns.min(u32::MAX.into());
    let shift = (ns | 1).ilog2().saturating_sub(FRACTION_BITS);
    ((shift as usize) << FRACTION_BITS) + (ns >> shift) as usize
}

fn middle_ns(bucket: usize) -> u64 {
    let shift = (bucket >> FRACTION_BITS).saturating_sub(1);
    (((bucket - (shift << FRACTION_BITS)) as u64) << shift) + (1 << shift) / 2
}

/// A histogram of how long one emulated network link held its frames back, as a count of frames per
/// bucket.
#[derive(Debug)]
pub(super) struct Counters(Box<[AtomicU64]>);

impl Default for Counters {
    fn default() -> Counters {
        Counters((0..BUCKETS).map(|_| AtomicU64::new(0)).collect())
    }
}

impl Counters {
    pub(super) fn record(&self, held_ns: u64) {
        self.0[bucket(held_ns)].fetch_add(1, Relaxed);
    }
}

/// Histograms of how long frames were really held back to emulate network delay, one for each
/// configured round trip. The text form is a list of words, each
/// `ROUND_TRIP_NS:BUCKET:FRAMES[/controller]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holds(BTreeMap<(Asked, usize), u64>);

impl Holds {
    pub(super) fn add(&mut self, asked: Asked, counters: &Counters) {
        let counts = counters.0.iter().map(|count| count.load(Relaxed));
        for (bucket, frames) in counts.enumerate().filter(|(_, frames)| *frames > 0) {
            *self.0.entry((asked, bucket)).or_default() += frames;
        }
    }

    /// Parses the text form. Returns `None` if `text` is malformed.
    pub(crate) fn parse(text: &str) -> Option<Holds> {
        let entry = |word: &str| {
            let (word, setting) = Setting::split_off(word);
            let (asked, rest) = word.split_once(':')?;
            let (bucket, frames) = rest.split_once(':')?;
            let bucket = bucket.parse::<usize>().ok().filter(|bucket| *bucket < BUCKETS)?;
            let frames = frames.parse::<u64>().ok().filter(|frames| *frames < 1 << 48)?;
            Some((((setting, Duration::from_nanos(asked.parse().ok()?)), bucket), frames))
        };
        text.split_whitespace().map(entry).collect::<Option<_>>().map(Holds)
    }

    pub(crate) fn merge(&mut self, other: &Holds) {
        for (key, frames) in &other.0 {
            *self.0.entry(*key).or_default() += frames;
        }
    }

    /// Returns the frame counts added since the snapshot `earlier`. If a count has fallen, the
    /// process has restarted since, and all its counts are returned.
    pub(crate) fn since(mut self, earlier: &Holds) -> Holds {
        if earlier.0.iter().all(|(key, frames)| self.0.get(key) >= Some(frames)) {
            self.0.iter_mut().for_each(|(key, frames)| *frames -= earlier.0.get(key).unwrap_or(&0));
        }
        self
    }

    /// Returns the achieved round trip, which is twice the median hold time, on the links
    /// configured as `asked`. Returns `None` if they held fewer than `frames_min` frames.
    pub(crate) fn round_trip(&self, asked: Asked, frames_min: u64) -> Option<Duration> {
        let mut buckets = self.0.range((asked, 0)..(asked, BUCKETS));
        let frames: u64 = buckets.clone().map(|(_, frames)| frames).sum();
        let mut seen = 0;
        let ((_, median), _) = buckets.find(|(_, count)| {
            seen += **count;
            2 * seen >= frames
        })?;
        (frames >= frames_min.max(1)).then(|| Duration::from_nanos(2 * middle_ns(*median)))
    }

    /// Returns a histogram of `frames` frames that were each held for half of `achieved`.
    #[cfg(test)]
    pub(crate) fn of(asked: Asked, achieved: Duration, frames: u64) -> Holds {
        Holds([((asked, bucket(achieved.as_nanos() as u64 / 2)), frames)].into())
    }
}

impl fmt::Display for Holds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(((setting, asked), bucket), frames)| {
            write!(f, "{}:{bucket}:{frames}{} ", asked.as_nanos(), setting.suffix())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_within_four_thousandths_of_its_values() {
        for ns in (0..1_000).chain((10..32).flat_map(|bit| [1 << bit, (2 << bit) - 1])) {
            assert!(middle_ns(bucket(ns)).abs_diff(ns) * 256 <= ns, "{ns}");
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn holds_survive_text_and_leave_earlier_frames_out() {
        let [exact, late] = [1, 4].map(Duration::from_millis);
        let asked = (Setting::ControllerRtt, exact);
        let before = Holds::of(asked, late, 50);
        let mut after = Holds::of(asked, exact, 10);
        let restarted = after.clone();
        after.merge(&before);
        assert_eq!(Holds::parse(&after.to_string()).as_ref(), Some(&after));
        let median_ms =
            |holds: &Holds| Some((holds.round_trip(asked, 10)?.as_micros() + 50) / 1000);
        assert_eq!(median_ms(&after), Some(4));
        assert_eq!(median_ms(&after.clone().since(&before)), Some(1));
        assert_eq!(restarted.clone().since(&before), restarted);
        assert_eq!(
            (after.round_trip(asked, 61), after.round_trip((Setting::ZoneRtt, exact), 0)),
            (None, None)
        );
        for malformed in ["1:2", "1:99999:1", "a:b:c", "1:2:18446744073709551615"] {
            assert_eq!(Holds::parse(malformed), None, "{malformed}");
        }
    }
}
