//! Compares the clients' history with the logs, and describes each violated guarantee.

use std::ops::Range;

use crate::kafka::types::{BrokerId, Offset, PartitionId};

use super::extents::{Extents, Index};
use super::history::{History, PartitionHistory};
use super::numbers::{Numbers, total};
use super::replica::{Replica, Tally};

/// The guarantees that hold only under some settings, such as `acks` and the durability mode. An
/// anomaly that they allow is counted, but is not a violation.
///
/// All settings forbid damaged records, records that were never sent, divergence below the high
/// watermark, duplicates without a retry, and a decrease of one broker's high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promise {
    /// Whether acknowledged records must stay at their acknowledged offsets.
    pub acknowledged: bool,
    /// Whether records that a consumer has received must stay at the offsets at which it received
    /// them.
    pub visible: bool,
    /// Whether acknowledged records that were sent only once must keep their order. Order is not
    /// guaranteed if a partition may switch between several connections to its leader.
    pub order: bool,
}

/// The logs of all replicas of one partition, as they were read back.
#[derive(Clone, Debug)]
pub struct Replicas {
    /// The high watermark after all replicas had caught up.
    pub high_watermark: Offset,
    /// Each replica's log, the leader's first.
    pub held: Vec<(BrokerId, Replica)>,
    /// The offset and broker of the first difference below the high watermark.
    pub divergence: Option<(Offset, BrokerId)>,
}

/// The checker's findings, summed over all partitions. Each count is a number of records unless its
/// comment says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Records that were acknowledged.
    pub acknowledged: u64,
    /// Acknowledged records that are not in the log.
    pub lost: u64,
    /// Acknowledged records that are in the log at a different offset than the acknowledged one.
    pub moved: u64,
    /// Extra copies in the log of records that were sent only once.
    pub duplicated: u64,
    /// Extra copies in the log of records that a non-idempotent producer retried.
    pub duplicated_by_retries: u64,
    /// Acknowledged records that were sent only once, and follow a record that was sent later.
    pub reordered: u64,
    /// Retried or unacknowledged records that follow a record sent later.
    pub reordered_by_retries: u64,
    /// Records that a consumer received at an offset that now holds another record, or none.
    pub visible_lost: u64,
    /// How often a broker reported a lower high watermark than before.
    pub high_watermark_steps_back: u64,
    /// How often a new leader reported a lower high watermark than an earlier leader.
    pub high_watermark_lower_at_next_leader: u64,
    /// Records that are in a replica's log although they were never sent.
    pub phantom: u64,
    /// Records whose stored bytes differ from those sent.
    pub damaged: u64,
    /// The number of partitions whose replicas differ below the high watermark.
    pub divergent_partitions: u64,
    /// Records that were sent but not acknowledged, and are in the log.
    pub unknown_kept: u64,
    /// Records that were sent but not acknowledged, and are not in the log.
    pub unknown_lost: u64,
    /// One sentence for each violated guarantee, which names the partition and the offsets.
    pub violations: Vec<String>,
}

impl Verdict {
    /// Returns whether no guarantee was violated.
    #[cfg(any(test, feature = "internals"))]
    pub fn is_sound(&self) -> bool {
        self.violations.is_empty()
    }
}

/// Compares `history` with the logs, and returns the anomalies found. `replicas` is indexed by
/// partition.
pub fn judge(history: &History, replicas: &[Replicas], promise: Promise) -> Verdict {
    let mut verdict = Verdict::default();
    for (index, (seen, held)) in history.partitions.iter().zip(replicas).enumerate() {
        let partition = PartitionId(i32::try_from(index).unwrap_or(i32::MAX));
        Judge { partition, promise, verdict: &mut verdict }.partition(seen, held);
    }
    verdict
}

struct Judge<'a> {
    partition: PartitionId,
    promise: Promise,
    verdict: &'a mut Verdict,
}

impl Judge<'_> {
    fn partition(&mut self, seen: &PartitionHistory, replicas: &Replicas) {
        if let Some((offset, broker)) = replicas.divergence {
            self.verdict.divergent_partitions += 1;
            let end = replicas.high_watermark;
            self.add_violation(format!(
                "replicas differ below the high watermark {end}: broker {broker} from offset \
                 {offset} on"
            ));
        }
        for (broker, replica) in &replicas.held {
            self.bytes(*broker, replica);
        }
        self.high_watermarks(seen);
        // Any divergence was reported above, so checking the leader's log is enough.
        if let Some((_, reference)) = replicas.held.first() {
            self.log(seen, &committed(&reference.found, replicas.high_watermark));
        }
    }

    fn bytes(&mut self, broker: BrokerId, replica: &Replica) {
        let Tally { records, first } = replica.damaged;
        self.verdict.damaged += records;
        if let Some(first) = first {
            self.add_violation(format!(
                "{} damaged on broker {broker}, the first at offset {first}",
                are(records)
            ));
        }
        let Tally { records, first } = replica.phantom;
        self.verdict.phantom += records;
        if let Some(first) = first {
            self.add_violation(format!(
                "{} on broker {broker} that no producer sent, the first at offset {first}",
                are(records)
            ));
        }
    }

    fn high_watermarks(&mut self, seen: &PartitionHistory) {
        let told = seen.high_watermark;
        self.verdict.high_watermark_steps_back += told.steps_back;
        self.verdict.high_watermark_lower_at_next_leader += told.lower_at_next_leader;
        if let Some((from, to)) = told.first_step_back {
            self.add_violation(format!(
                "the high watermark decreased on one broker, first from {from} to {to}"
            ));
        }
    }

    fn log(&mut self, seen: &PartitionHistory, log: &Extents) {
        let index = log.index();
        let walk = self.walk(seen, log);
        self.acknowledged(seen, &walk, &index);
        self.visible(seen, &index);
        let mut told = Numbers::default();
        seen.acknowledged.iter().for_each(|extent| told.insert(extent.numbers()));
        for unknown in told.missing(0..seen.sent_end) {
            let kept = total(&walk.within(unknown.clone()));
            self.verdict.unknown_kept += kept;
            self.verdict.unknown_lost += unknown.end - unknown.start - kept;
        }
    }

    /// Checks for duplicates and reordering in one pass. Returns the record numbers in the log.
    fn walk(&mut self, seen: &PartitionHistory, log: &Extents) -> Numbers {
        let mut told = Numbers::default();
        seen.acknowledged.iter().for_each(|extent| told.insert(extent.numbers()));
        let (mut there, mut highest) = (Numbers::default(), 0);
        let (mut duplicated, mut reordered) = (Tally::default(), Tally::default());
        for extent in log.iter() {
            let numbers = extent.numbers();
            for twice in there.within(numbers.clone()) {
                let by_retries = total(&seen.resent.within(twice.clone()));
                self.verdict.duplicated_by_retries += by_retries;
                for once in seen.resent.missing(twice) {
                    duplicated.add(once.end - once.start, extent.offset_of(once.start));
                }
            }
            let late = numbers.start..numbers.end.min(highest);
            for late in non_empty(late).into_iter().flat_map(|late| there.missing(late)) {
                let mut promised = Vec::new();
                for told in told.within(late.clone()) {
                    promised.extend(seen.resent.missing(told));
                }
                self.verdict.reordered_by_retries += late.end - late.start - total(&promised);
                for late in promised {
                    reordered.add(late.end - late.start, extent.offset_of(late.start));
                }
            }
            highest = highest.max(numbers.end);
            there.insert(numbers);
        }
        self.verdict.duplicated += duplicated.records;
        self.verdict.reordered += reordered.records;
        if let Some(first) = duplicated.first {
            let records = are(duplicated.records);
            self.add_violation(format!(
                "{records} duplicated in the log without a retry, the first at offset {first}"
            ));
        }
        if let Some(first) = reordered.first.filter(|_| self.promise.order) {
            let records = are(reordered.records);
            self.add_violation(format!(
                "{records} out of order in the log, the first at offset {first}"
            ));
        }
        there
    }

    fn acknowledged(&mut self, seen: &PartitionHistory, there: &Numbers, index: &Index) {
        let (mut lost, mut moved) = (Tally::default(), Tally::default());
        for extent in seen.acknowledged.iter() {
            self.verdict.acknowledged += extent.records;
            for gap in there.missing(extent.numbers()) {
                lost.add(gap.end - gap.start, extent.offset_of(gap.start));
            }
            let at_home = index.at_the_same_offsets(extent);
            for part in there.within(extent.numbers()) {
                for away in at_home.missing(part) {
                    moved.add(away.end - away.start, extent.offset_of(away.start));
                }
            }
        }
        self.verdict.lost += lost.records;
        self.verdict.moved += moved.records;
        let records = |tally: Tally| match tally.records {
            1 => "1 acknowledged record is".to_owned(),
            many => format!("{many} acknowledged records are"),
        };
        if let Some(first) = lost.first.filter(|_| self.promise.acknowledged) {
            self.add_violation(format!("{} lost, starting at offset {first}", records(lost)));
        }
        if let Some(first) = moved.first.filter(|_| self.promise.acknowledged) {
            let records = records(moved);
            self.add_violation(format!(
                "{records} not at the acknowledged offset, starting at offset {first}"
            ));
        }
    }

    fn visible(&mut self, seen: &PartitionHistory, index: &Index) {
        let mut gone = Tally::default();
        for extent in seen.seen.iter() {
            for gap in index.at_the_same_offsets(extent).missing(extent.numbers()) {
                gone.add(gap.end - gap.start, extent.offset_of(gap.start));
            }
        }
        self.verdict.visible_lost += gone.records;
        if let Some(first) = gone.first.filter(|_| self.promise.visible) {
            self.add_violation(format!(
                "{} gone after being read by a consumer, the first at offset {first}",
                are(gone.records)
            ));
        }
    }

    fn add_violation(&mut self, sentence: String) {
        self.verdict.violations.push(format!("partition {}: {sentence}", self.partition));
    }
}

/// Returns the part of `log` below the high watermark.
fn committed(log: &Extents, high_watermark: Offset) -> Extents {
    let mut below = Extents::default();
    for extent in log.iter() {
        let room = u64::try_from(high_watermark.0.saturating_sub(extent.offset.0)).unwrap_or(0);
        below.push(extent.offset, extent.number, extent.records.min(room));
    }
    below
}

fn non_empty(range: Range<u64>) -> Option<Range<u64>> {
    (!range.is_empty()).then_some(range)
}

fn are(records: u64) -> String {
    match records {
        1 => "1 record is".to_owned(),
        many => format!("{many} records are"),
    }
}
