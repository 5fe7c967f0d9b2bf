//! Sets of periods on the load generator's clock.

use std::ops::Range;

/// Periods in nanoseconds, in order of time. No two of them overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spans(Vec<Range<u64>>);

impl FromIterator<Range<u64>> for Spans {
    /// Builds the union of `spans`.
    fn from_iter<I: IntoIterator<Item = Range<u64>>>(spans: I) -> Spans {
        Spans::merged(spans.into_iter().collect())
    }
}

impl Spans {
    fn merged(mut spans: Vec<Range<u64>>) -> Spans {
        spans.retain(|span| !span.is_empty());
        spans.sort_unstable_by_key(|span| span.start);
        spans.dedup_by(|next, last| {
            let overlaps = next.start <= last.end;
            if overlaps {
                last.end = last.end.max(next.end);
            }
            overlaps
        });
        Spans(spans)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().cloned()
    }

    /// Returns the spans that overlap `period`, without clipping them to it.
    pub(crate) fn touching(&self, period: &Range<u64>) -> &[Range<u64>] {
        let later = &self.0[self.0.partition_point(|span| span.end <= period.start)..];
        &later[..later.partition_point(|span| span.start < period.end)]
    }

    fn within(&self, period: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let spans = self.touching(&period).iter();
        spans.map(move |span| span.start.max(period.start)..span.end.min(period.end))
    }

    pub(crate) fn covered_ns(&self, period: &Range<u64>) -> u64 {
        self.within(period.clone()).map(|span| span.end.saturating_sub(span.start)).sum()
    }

    pub(crate) fn contains(&self, at_ns: u64) -> bool {
        !self.touching(&(at_ns..at_ns + 1)).is_empty()
    }

    pub(crate) fn intersection(&self, other: &Spans) -> Spans {
        self.iter().flat_map(|span| other.within(span)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_that_several_spans_cover_counts_once() {
        let spans: Spans = [50..60, 10..30, 12..14, 25..35].into_iter().collect();
        assert_eq!([0..100, 30..55, 35..50].map(|period| spans.covered_ns(&period)), [35, 10, 0]);
        assert_eq!([9, 10, 34, 35].map(|ns| spans.contains(ns)), [false, true, true, false]);
        let both = spans.intersection(&[0..11, 33..52].into_iter().collect::<Spans>());
        assert_eq!(both, [10..11, 33..35, 50..52].into_iter().collect::<Spans>());
    }
}
