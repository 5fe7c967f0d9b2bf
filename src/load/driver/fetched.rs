//! Collects evidence from fetch responses: how far the logs were committed, and why records could
//! not be read.
//!
//! Hot path: only batch headers are read, except for the first batch.

use std::ops::Range;
use std::time::Duration;

use crate::kafka::record;
use crate::kafka::types::MonotonicTime;
use crate::kafka::wire::FetchPartitionResponse;
use crate::load::driver::mark;
use crate::load::driver::spec::CellSpec;
use crate::load::driver::standing_topic::StandingTopic;
use crate::load::driver::tap::Tap;
use crate::runtime::measure::evidence::ConsumerEvidence;

/// The most distinct causes of unreadable data that are kept. The number is limited because their
/// text depends on what the broker sent.
const PROBLEMS_MAX: usize = 4;

pub(super) struct Fetched {
    /// The offset at which this load's records begin in each partition.
    start_offsets: Vec<i64>,
    /// Each partition's high watermark minus its entry in `start_offsets`, or `None` until a
    /// response reports one.
    high_watermarks: Vec<Option<u64>>,
    measured: Range<MonotonicTime>,
    /// The number of records by which the high watermarks advanced during the measured period.
    committed_in_time: u64,
    /// The seed of the cell's records, if other producers may write to the topic too.
    own_seed: Option<u64>,
    evidence: ConsumerEvidence,
}

impl Fetched {
    pub(super) fn new(spec: &CellSpec, topic: &StandingTopic, tap: &Tap) -> Fetched {
        Fetched {
            start_offsets: (0..spec.partitions as usize)
                .map(|partition| topic.end_offset(partition).0)
                .collect(),
            high_watermarks: vec![None; spec.partitions as usize],
            measured: MonotonicTime::ZERO..MonotonicTime::ZERO,
            committed_in_time: 0,
            own_seed: (topic.is_shared() || tap.light_reads.is_some()).then_some(spec.seed),
            evidence: ConsumerEvidence { is_present: spec.consume, ..Default::default() },
        }
    }

    pub(super) fn begin(&mut self, measured: Range<MonotonicTime>) {
        self.measured = measured;
        self.committed_in_time = 0;
    }

    pub(super) fn record(&mut self, response: &FetchPartitionResponse, at: MonotonicTime) {
        let known = self.high_watermarks.get_mut(response.partition.0 as usize);
        if let Some((known, offset)) = known.zip(response.high_watermark) {
            let known = known.get_or_insert(0);
            let own = offset.0.saturating_sub(self.start_offsets[response.partition.0 as usize]);
            let advance = u64::try_from(own).unwrap_or(0).saturating_sub(*known);
            *known += advance;
            if self.measured.contains(&at) {
                self.committed_in_time = self.committed_in_time.saturating_add(advance);
            }
        }
        for chunk in &response.records {
            for (index, batch) in record::batches(chunk).enumerate() {
                match batch {
                    Ok((header, range)) => self.on_batch(&header, &chunk[range]),
                    Err(error) => {
                        // A truncated last batch is normal, but the first batch must be complete.
                        if index == 0 {
                            self.problem(format!("unreadable batch: {error}"));
                        }
                        break;
                    }
                }
            }
        }
    }

    /// Subtracts `records` of other producers, fetched at `at`, from `committed_in_time`, from
    /// which this load's rate of committed records is computed. Does nothing outside the measured
    /// period, or on a topic to which only this load writes.
    pub(super) fn skip(&mut self, records: u64, at: MonotonicTime) {
        if self.own_seed.is_some() && self.measured.contains(&at) {
            self.committed_in_time = self.committed_in_time.saturating_sub(records);
        }
    }

    fn on_batch(&mut self, header: &record::BatchHeader, batch: &[u8]) {
        self.evidence.fetched_records += u64::from(header.record_count.unsigned_abs());
        let is_of_others = |seed| mark::of(batch).is_none_or(|mark| mark.seed != seed);
        if self.evidence.has_producer_id.is_some() || self.own_seed.is_some_and(is_of_others) {
            return;
        }
        self.evidence.has_producer_id = Some(header.producer_id >= 0);
        match record::first_value(batch) {
            Ok(value) => self.evidence.value_bytes = value.map(|value| value.len()),
            Err(error) => self.problem(format!("unreadable batch: {error}")),
        }
    }

    fn problem(&mut self, cause: String) {
        if self.evidence.problems.len() < PROBLEMS_MAX {
            self.evidence.problems.insert(cause);
        }
    }

    /// Returns what the fetch responses showed, such as the rate of committed records and any
    /// unreadable data, for a load that ended at `end`.
    pub(super) fn evidence(&self, end: MonotonicTime) -> ConsumerEvidence {
        let elapsed = end.min(self.measured.end).since(self.measured.start);
        let known = self.high_watermarks.iter().flatten().copied();
        let committed = known.reduce(u64::saturating_add);
        ConsumerEvidence {
            committed_per_s: (committed.is_some() && elapsed > Duration::ZERO)
                .then(|| self.committed_in_time as f64 / elapsed.as_secs_f64()),
            committed_records: committed.unwrap_or(0),
            ..self.evidence.clone()
        }
    }
}
