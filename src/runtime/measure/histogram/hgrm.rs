//! Writes a histogram in HdrHistogram's `.hgrm` text format.

use std::io;

use super::{HGRM_TICKS_PER_HALF_DISTANCE, LatencyHistogram};

impl LatencyHistogram {
    /// Writes the percentile distribution as HdrHistogram's `.hgrm` text (spec/measurement.md 2.3),
    /// with values in microseconds. Without samples, it writes a note instead of rows.
    ///
    /// Fails if writing to `out` fails.
    pub fn write_hgrm(&self, out: &mut dyn io::Write) -> io::Result<()> {
        writeln!(
            out,
            "{:>12} {:>14} {:>10} {:>14}\n",
            "Value", "Percentile", "TotalCount", "1/(1-Percentile)"
        )?;
        if self.is_empty() {
            return writeln!(out, "#[No samples]");
        }
        let counts = self.counts.to_hdr();
        self.write_hgrm_rows(&counts, out)?;
        let mean_us = self.mean_ns().unwrap_or_default() / 1e3;
        let deviation_us = counts.stdev() / 1e3;
        writeln!(out, "#[Mean    = {mean_us:12.3}, StdDeviation   = {deviation_us:12.3}]")?;
        let max_us = self.max_ns as f64 / 1e3;
        writeln!(out, "#[Max     = {max_us:12.3}, Total count    = {:12}]", self.count())?;
        let sub_buckets = counts.distinct_values() / (usize::from(counts.buckets()) + 1);
        writeln!(
            out,
            "#[Buckets = {:12}, SubBuckets     = {:12}]",
            counts.buckets(),
            2 * sub_buckets
        )?;
        if self.overflow_count > 0 {
            writeln!(out, "#[Overflow = {} samples above one hour]", self.overflow_count)?;
        }
        Ok(())
    }

    fn write_hgrm_rows(
        &self,
        counts: &hdrhistogram::Histogram<u64>,
        out: &mut dyn io::Write,
    ) -> io::Result<()> {
        let mut total = 0;
        for row in counts.iter_quantiles(HGRM_TICKS_PER_HALF_DISTANCE) {
            total += row.count_since_last_iteration();
            let value_us = row.value_iterated_to().min(self.max_ns) as f64 / 1e3;
            let quantile = row.quantile_iterated_to();
            write!(out, "{value_us:12.3} {quantile:2.12} {total:10}")?;
            if quantile < 1.0 {
                write!(out, " {:14.2}", 1.0 / (1.0 - quantile))?;
            }
            writeln!(out)?;
        }
        Ok(())
    }
}
