//! A user's sample records.

use std::fmt;

use ring::digest::{SHA256, digest};

use super::matrix::RECORD_BYTES_MIN;

/// The largest value that a verdict sends.
const VALUE_BYTES_MAX: usize = 512 << 10;

/// At least one value.
#[derive(PartialEq, Eq)]
pub struct Samples {
    joined: Vec<u8>,
    /// Where each value begins, and where the last one ends.
    bounds: Vec<usize>,
    unit: &'static str,
    digest: u64,
    /// It counts equal values once.
    pub(crate) distinct_bytes: usize,
}

impl Samples {
    /// One value on each line, as `kafka-producer-perf-test` reads them.
    pub(crate) fn of_lines(text: &[u8]) -> Result<Samples, String> {
        let lines =
            text.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        Samples::of("line", &mut lines.flat_map(|line| line.split(|byte| *byte == b'\r')))
    }

    /// Each of `values` was one `unit` of the file. Empty ones are skipped, and an error says what is allowed.
    pub(crate) fn of(
        unit: &'static str,
        values: &mut dyn Iterator<Item = &[u8]>,
    ) -> Result<Samples, String> {
        let mut joined = Vec::new();
        let mut bounds = vec![0];
        let mut hashes = Vec::new();
        for (value, number) in values.zip(1..).filter(|(value, _)| !value.is_empty()) {
            if value.len() > VALUE_BYTES_MAX {
                return Err(format!(
                    "{unit} {number} has {} B: must be at most 512KiB",
                    value.len()
                ));
            }
            joined.extend_from_slice(value);
            bounds.push(joined.len());
            let hash = digest(&SHA256, value)
                .as_ref()
                .first_chunk()
                .map_or(0, |bytes| u64::from_be_bytes(*bytes));
            hashes.push((hash, value.len()));
        }
        let digest = hashes.iter().fold(0_u64, |sum, (hash, _)| sum.wrapping_add(*hash));
        hashes.sort_unstable();
        hashes.dedup();
        let distinct_bytes = hashes.iter().map(|(_, bytes)| bytes).sum();
        let samples = Samples { joined, bounds, unit, digest, distinct_bytes };
        match samples.mean_bytes() as u64 {
            0 => Err(format!("must have a record's value on each {unit}, but is empty")),
            mean @ 1..RECORD_BYTES_MIN => {
                Err(format!("its {unit}s average {mean} B: must be at least {RECORD_BYTES_MIN} B"))
            }
            _ => Ok(samples),
        }
    }

    /// It is the same for the same values, in whatever order and format.
    pub(crate) fn digest(&self) -> String {
        format!("samples {:016x}", self.digest)
    }

    /// `200 of 4100 B on average, one for each line`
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

/// The values are the user's data, and are never printed.
impl fmt::Debug for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} samples", self.count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_a_value_whatever_ends_it() {
        let text = format!("a\r\n\n{}", "b".repeat(99));
        let samples = Samples::of_lines(text.as_bytes()).unwrap();
        assert_eq!((samples.count(), samples.mean_bytes(), samples.value(0)), (2, 50, &b"a"[..]));
        let long = format!("a\n{}", "b".repeat(VALUE_BYTES_MAX + 1));
        for (text, words) in [("\n", "is empty"), ("abc", "average 3 B"), (&long, "line 2")] {
            assert!(Samples::of_lines(text.as_bytes()).unwrap_err().contains(words), "{words}");
        }
    }
}
