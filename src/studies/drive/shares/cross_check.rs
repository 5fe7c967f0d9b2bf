//! Protects an application's records from `retention.bytes` when several processes (`--share`) load
//! one topic. These rules do no I/O.
//!
//! Every share writes to all partitions, but consumes only its own. A share may therefore send only
//! a fixed allowance beyond the offset up to which it knows a partition to hold no foreign record
//! ([`CheckedOffsets`]). It learns that offset in two ways. The partition's reader reports it
//! ([`Reporter`]), and if those reports are late, the share reads the partition itself
//! ([`Inspector`]). The protection rests on the allowance alone, so no share depends on another.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::types::striping::Stripe;
use crate::load::client::checked_offsets::{CheckedOffsets, CleanSpan};
use crate::load::client::gauges::LoadGauges;

/// The fewest seconds of their load that a topic's retention must hold for shares to run on it.
/// With less, a brief pause would use up a share's allowance.
pub(crate) const RETAINED_S_MIN: f64 = 10.0;
/// The seconds without a report on a partition after which a share reads the partition itself.
const SILENCE_S: f64 = RETAINED_S_MIN / 2.0;
/// The reports that a share sends while its load fills the retention once. The value is a
/// convention.
const REPORTS_PER_RETENTION: f64 = 40.0;
/// The most reports, over all recipients, that a share sends in a second. The value is a convention.
const REPORTS_PER_S_MAX: f64 = 500.0;
/// The longest time between a share's reports, in seconds. One report can then be lost without
/// `SILENCE_S` passing.
const REPORT_INTERVAL_S_MAX: f64 = 0.4 * SILENCE_S;

/// Returns the time between the reports of each of `shares` shares, on a topic that retains
/// `retained_s` seconds of their load.
pub(crate) fn report_interval(retained_s: f64, shares: u32) -> Duration {
    let for_retention_s = retained_s.max(RETAINED_S_MIN) / REPORTS_PER_RETENTION;
    let for_recipients_s = f64::from(shares) / REPORTS_PER_S_MAX;
    Duration::from_secs_f64(for_retention_s.max(for_recipients_s).min(REPORT_INTERVAL_S_MAX))
}

/// A record that tells the other shares how far this share has checked its partitions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) spans: Vec<CleanSpan>,
    /// The partitions to which the record is written, one for each other share.
    pub(crate) partitions: Vec<i32>,
}

#[derive(Debug, Default)]
pub(crate) struct Reporter {
    reports: usize,
}

impl Reporter {
    /// Returns the next report, or `None` if nothing has been checked or the load must end.
    ///
    /// The reports rotate through each recipient's partitions, so that they spread evenly and a
    /// partition without a leader does not hold back all of them.
    pub(crate) fn next_report(&mut self, gauges: &LoadGauges) -> Option<Report> {
        let checked = in_progress(gauges).filter(|_| !gauges.has_stopped())?;
        let Stripe { index: own, count } = gauges.read_partitions;
        let spans: Vec<CleanSpan> = (own..checked.partitions())
            .step_by(count)
            .map(|partition| checked.clean_span(partition))
            .filter(|span| span.start < span.end)
            .collect();
        if spans.is_empty() {
            return None;
        }
        self.reports += 1;
        let partitions = (0..count).filter(|index| *index != own).map(|index| {
            let turn = self.reports % Stripe { index, count }.part_of(checked.partitions());
            (index + turn * count) as i32
        });
        Some(Report { spans, partitions: partitions.collect() })
    }
}

/// Decides which partitions a share must read itself.
#[derive(Debug, Default)]
pub(crate) struct Inspector {
    /// For each partition, its number of confirmations, and the time in seconds since which the
    /// share has waited for another.
    waits: Vec<(u64, f64)>,
}

impl Inspector {
    /// Returns the partitions that have taken half of their allowance, or have unchecked records
    /// and no report for `SILENCE_S`. Each comes with the offset from which to read it.
    pub(crate) fn overdue(&mut self, gauges: &LoadGauges, now_s: f64) -> BTreeMap<i32, i64> {
        let Some(checked) = in_progress(gauges) else { return BTreeMap::new() };
        self.waits.resize(checked.partitions(), (0, now_s));
        let mut overdue = unchecked(gauges);
        for (partition, wait) in self.waits.iter_mut().enumerate() {
            let confirmations = checked.confirmations(partition);
            if confirmations != wait.0 || !overdue.contains_key(&(partition as i32)) {
                *wait = (confirmations, now_s);
            }
        }
        overdue.retain(|&partition, _| {
            let unchecked_bytes = checked.unchecked_bytes(partition as usize);
            checked.allowance.is_some_and(|allowance| unchecked_bytes > allowance.bytes / 2)
                || now_s - self.waits[partition as usize].1 >= SILENCE_S
        });
        overdue
    }
}

/// Returns the partitions in which this share's records may lie behind a foreign record that nobody
/// has found, each with the offset from which to read it. A share reads them all after its load,
/// because its records would hide such a record from a later run.
pub(crate) fn unchecked(gauges: &LoadGauges) -> BTreeMap<i32, i64> {
    let Some(checked) = in_progress(gauges) else { return BTreeMap::new() };
    let starts = gauges.acknowledged_ends().into_iter().enumerate().filter_map(|(index, end)| {
        let clean = checked.clean_span(index);
        let is_unchecked = clean.end < end || checked.unchecked_bytes(index) > 0;
        is_unchecked.then_some((clean.partition, clean.end))
    });
    starts.collect()
}

/// Returns the checked offsets, unless the load has none or there is nothing left to find out.
fn in_progress(gauges: &LoadGauges) -> Option<&CheckedOffsets> {
    gauges.checked.as_ref().filter(|_| !gauges.has_found_others() && !gauges.is_topic_replaced())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::types::Offset;
    use crate::load::client::checked_offsets::Allowance;
    use crate::load::client::existing_topic::Author;
    use crate::load::client::gauges::Intake;

    /// Returns the gauges of share 0 of 3 on seven empty partitions, with an allowance of 100 bytes.
    fn gauges() -> LoadGauges {
        let allowance = Allowance { bytes: 100, retention_bytes: 333, counts_uncompressed: false };
        let checked = CheckedOffsets::new([0; 7].into_iter(), Some(allowance));
        LoadGauges::new(7, Stripe { index: 0, count: 3 }, true, None).with_checked(Some(checked))
    }

    #[test]
    fn reports_visit_every_partition_of_the_other_shares_and_end_at_a_foreign_record() {
        let (gauges, mut reporter) = (gauges(), Reporter::default());
        assert_eq!(reporter.next_report(&gauges), None);
        gauges.consumed([0, 9, 0, 4, 0, 0, 0].map(Offset).into_iter());
        for partitions in [vec![4, 5], vec![1, 2]] {
            let spans = vec![CleanSpan { partition: 3, start: 0, end: 4 }];
            assert_eq!(reporter.next_report(&gauges), Some(Report { spans, partitions }));
        }
        let mut intake = Intake::default();
        intake.skip(Author::Application, 1, 70);
        gauges.fetched(3, intake);
        assert_eq!(reporter.next_report(&gauges), None);
    }

    #[test]
    fn a_share_reads_a_partition_itself_only_after_half_of_its_allowance_or_a_silence() {
        let (gauges, mut inspector) = (gauges(), Inspector::default());
        assert!(inspector.overdue(&gauges, 0.0).is_empty());
        assert!(inspector.overdue(&gauges, 60.0).is_empty());
        assert!(gauges.admit_new(1, 50, 50) && gauges.admit_new(2, 51, 51));
        assert_eq!(inspector.overdue(&gauges, 64.9), BTreeMap::from([(2, 0)]));
        assert_eq!(inspector.overdue(&gauges, 65.0), BTreeMap::from([(1, 0), (2, 0)]));
    }

    #[test]
    fn a_report_is_due_well_before_a_share_would_read_for_itself() {
        for (retained_s, shares, interval_ms) in
            [(1.0, 2, 250), (40.0, 2, 1_000), (f64::INFINITY, 2, 2_000), (10.0, 1_000, 2_000)]
        {
            assert_eq!(report_interval(retained_s, shares).as_millis(), interval_ms);
        }
    }
}
