//! Holds the sample records that a user supplies as payloads.

use std::fmt;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use ring::digest::{SHA256, digest};

use super::matrix::RECORD_BYTES_MIN;

/// A non-empty set of sample record values.
#[derive(PartialEq, Eq)]
pub struct Samples {
    joined: Vec<u8>,
    /// The position in `joined` at which each value begins, followed by the end of the last.
    bounds: Vec<usize>,
    unit: &'static str,
    digest: u64,
    /// The total bytes of the values, counting equal values once.
    pub(crate) distinct_bytes: usize,
    /// The number of values that are files named like an archive, and were not unpacked.
    pub(crate) packed_count: usize,
}

impl Samples {
    /// The largest sample value, in bytes.
    pub(crate) const VALUE_BYTES_MAX: usize = 1 << 20;
    /// The most bytes of a payload file that are used.
    pub(crate) const BYTES_MAX: usize = 64 << 20;
    /// The most values that are read. If this many fit into `BYTES_MAX`, their mean length is below
    /// the minimum, so the file is rejected and further values need not be stored.
    pub(crate) const COUNT_MAX: usize = 2 * Samples::BYTES_MAX / RECORD_BYTES_MIN as usize;

    /// Parses `text` with one value per line, as `kafka-producer-perf-test` does.
    pub(crate) fn of_lines(text: &[u8]) -> Result<Samples, String> {
        let lines =
            text.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        Samples::of("line", &mut lines.flat_map(|line| line.split(|byte| *byte == b'\r')))
    }

    /// Generates `count` values of `value_bytes` bytes. Each begins with random bytes, and ends with
    /// the fraction `compressibility` of zeros.
    pub(crate) fn generate(
        count: usize,
        value_bytes: usize,
        compressibility: f64,
        seed: u64,
    ) -> Result<Samples, String> {
        if count.saturating_mul(value_bytes) > Samples::BYTES_MAX {
            let most = Samples::BYTES_MAX / value_bytes;
            return Err(format!("must be at most {most} with values of {value_bytes} B"));
        }
        let random_bytes = ((1.0 - compressibility) * value_bytes as f64).round() as usize;
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut joined = vec![0; count * value_bytes];
        joined.chunks_mut(value_bytes).for_each(|value| random.fill(&mut value[..random_bytes]));
        Samples::of("value", &mut joined.chunks(value_bytes))
    }

    /// Collects `values`, skipping empty ones. `unit` names what each was in the file, such as a
    /// line. An error says what is allowed.
    pub(crate) fn of(
        unit: &'static str,
        values: &mut dyn Iterator<Item = &[u8]>,
    ) -> Result<Samples, String> {
        let mut joined = Vec::new();
        let mut bounds = vec![0];
        let values = values.zip(1..).filter(|(value, _)| !value.is_empty());
        for (value, number) in values.take(Samples::COUNT_MAX) {
            if value.len() > Samples::VALUE_BYTES_MAX {
                return Err(format!("{unit} {number} has {} B: must be at most 1MiB", value.len()));
            }
            joined.extend_from_slice(value);
            bounds.push(joined.len());
        }
        let samples =
            Samples { joined, bounds, unit, digest: 0, distinct_bytes: 0, packed_count: 0 };
        match samples.mean_bytes() as u64 {
            0 => Err(format!("must have a record's value on each {unit}, but is empty")),
            mean @ 1..RECORD_BYTES_MIN => {
                Err(format!("its {unit}s average {mean} B: must be at least {RECORD_BYTES_MIN} B"))
            }
            _ => Ok(samples.hashed()),
        }
    }

    fn hashed(mut self) -> Samples {
        let mut hashes: Vec<_> = (0..self.count())
            .map(|index| {
                let value = self.value(index);
                let hash = digest(&SHA256, value)
                    .as_ref()
                    .first_chunk()
                    .map_or(0, |bytes| u64::from_be_bytes(*bytes));
                (hash, value.len())
            })
            .collect();
        self.digest = hashes.iter().fold(0_u64, |sum, (hash, _)| sum.wrapping_add(*hash));
        hashes.sort_unstable();
        hashes.dedup();
        self.distinct_bytes = hashes.iter().map(|(_, bytes)| bytes).sum();
        self
    }

    /// Returns a label with a digest of the values, which does not depend on their order or on the
    /// file's format.
    pub(crate) fn digest(&self) -> String {
        format!("samples {:016x}", self.digest)
    }

    /// Describes the samples, as in `200 of 4100 B on average, one for each line`.
    pub(crate) fn describe(&self) -> String {
        format!(
            "{} of {} B on average, one for each {}",
            self.count(),
            self.mean_bytes(),
            self.unit
        )
    }

    pub(crate) fn count(&self) -> usize {
        self.bounds.len() - 1
    }

    pub(crate) fn mean_bytes(&self) -> usize {
        (self.joined.len() + self.count() / 2) / self.count().max(1)
    }

    pub(crate) fn value(&self, index: usize) -> &[u8] {
        &self.joined[self.bounds[index]..self.bounds[index + 1]]
    }
}

/// Prints only the number of samples, because the values are the user's data.
impl fmt::Debug for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} samples", self.count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tiny_values_are_refused_before_their_end() {
        let error = Samples::of("line", &mut std::iter::repeat(&b"1"[..])).unwrap_err();
        assert!(error.contains("average 1 B"), "{error}");
    }

    #[test]
    fn each_line_is_a_value_whatever_ends_it() {
        let text = format!("a\r\n\n{}", "b".repeat(99));
        let samples = Samples::of_lines(text.as_bytes()).unwrap();
        assert_eq!((samples.count(), samples.mean_bytes(), samples.value(0)), (2, 50, &b"a"[..]));
        let long = format!("a\n{}", "b".repeat(Samples::VALUE_BYTES_MAX + 1));
        for (text, words) in [("\n", "is empty"), ("abc", "average 3 B"), (&long, "line 2")] {
            assert!(Samples::of_lines(text.as_bytes()).unwrap_err().contains(words), "{words}");
        }
    }
}
