//! A user's sample records: one value on each line, as `kafka-producer-perf-test` reads them.

use std::fmt;

use super::matrix::RECORD_BYTES_MIN;

/// The largest value that a verdict sends.
const VALUE_BYTES_MAX: usize = 512 << 10;

/// At least one value.
#[derive(PartialEq, Eq)]
pub struct Samples {
    joined: Vec<u8>,
    /// Where each value begins, and where the last one ends.
    bounds: Vec<usize>,
}

impl Samples {
    /// Empty lines are skipped. An error says what is allowed.
    pub(crate) fn of_lines(text: &[u8]) -> Result<Samples, String> {
        let mut samples = Samples { joined: Vec::new(), bounds: vec![0] };
        for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            if line.len() > VALUE_BYTES_MAX {
                return Err(format!("line {number} has {} B: must be at most 512KiB", line.len()));
            }
            if !line.is_empty() {
                samples.joined.extend_from_slice(line);
                samples.bounds.push(samples.joined.len());
            }
        }
        match samples.mean_bytes() as u64 {
            0 => Err("must have a record's value on each line, but is empty".to_owned()),
            mean @ 1..RECORD_BYTES_MIN => {
                Err(format!("its lines average {mean} B: must be at least {RECORD_BYTES_MIN} B"))
            }
            _ => Ok(samples),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.bounds.len() - 1
    }

    pub(crate) fn total_bytes(&self) -> usize {
        self.joined.len()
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
