//! Decides whether the controllers' lost metadata may be rebuilt from one broker's copy of it.
//!
//! This is allowed only if no other broker reports a better copy: one that is further along in the
//! cluster's history (see `Lineage::rank`). Each broker describes its own copy whenever it
//! connects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::kafka::protocol::metadata::{ClusterMetadata, Lineage, MetadataMark};
use crate::kafka::types::{BrokerId, MonotonicTime};

/// How long to wait for reports from brokers that are not registered in the metadata copy being
/// checked, once all registered brokers have reported. In this time a broker tries each of three
/// controllers more than three times.
const UNKNOWN_BROKERS_WAIT: Duration = Duration::from_millis(500);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CopyVerdict {
    /// More brokers may still report, so there is no verdict yet.
    Pending,
    /// The controllers may not be rebuilt from this metadata copy yet: no majority of the required
    /// brokers has reported its own copy for comparison. Only further reports can change this
    /// verdict.
    TooFew,
    Accepted,
    /// The controllers must not be rebuilt from this metadata copy, because the given broker has a
    /// copy that is further along in the cluster's history.
    Refused(BrokerId),
}

#[derive(Debug)]
pub(crate) struct CopyCheck<'a> {
    copy: &'a ClusterMetadata,
    lineage: Lineage,
    /// The brokers whose reports count towards a majority: those that are unfenced in the metadata
    /// copy, or that it lists as candidates to lead a partition.
    needed: BTreeSet<BrokerId>,
    reports: BTreeMap<BrokerId, Lineage>,
    /// When the most recent broker to report its metadata copy sent its first report. The wait for
    /// further brokers is counted from then.
    last_news: MonotonicTime,
    /// How long to wait for registered brokers that have not reported their metadata copy. After
    /// that, reports from a majority of `needed` suffice.
    patience: Duration,
}

impl<'a> CopyCheck<'a> {
    pub(crate) fn new(copy: &'a ClusterMetadata, patience: Duration, now: MonotonicTime) -> Self {
        let unfenced = copy.brokers().filter(|broker| !broker.fenced);
        let mut needed: BTreeSet<BrokerId> = unfenced.map(|broker| broker.id).collect();
        for (_, partition) in copy.partitions() {
            needed.extend(partition.candidates());
        }
        let (lineage, reports) = (copy.lineage(), BTreeMap::new());
        CopyCheck { copy, lineage, needed, reports, last_news: now, patience }
    }

    /// Records a broker's report of its own copy of the metadata. `mark` says where that copy ends,
    /// and `words` is its history as encoded by [`Lineage::to_words`].
    pub(crate) fn hear(
        &mut self,
        now: MonotonicTime,
        broker: BrokerId,
        mark: MetadataMark,
        words: &[i32],
    ) {
        if self.reports.insert(broker, self.lineage.of_other(mark, words)).is_none() {
            self.last_news = now;
        }
    }

    /// Returns the brokers that are registered in the metadata copy being checked and have not yet
    /// reported their own copy.
    pub(crate) fn missing(&self) -> Vec<BrokerId> {
        let registered = self.copy.brokers().map(|broker| broker.id);
        registered.filter(|broker| !self.reports.contains_key(broker)).collect()
    }

    /// Returns the reporting brokers whose metadata diverges from the copy being checked. After a
    /// rebuild from that copy, they keep a partition's log only until another replica leads.
    pub(crate) fn diverged(&self) -> Vec<BrokerId> {
        let reports = self.reports.iter();
        let diverged = reports.filter(|(_, report)| self.copy.divergence(report.mark()).is_some());
        diverged.map(|(&broker, _)| broker).collect()
    }

    /// Returns the broker whose reported copy of the metadata is furthest along in the cluster's
    /// history, or `None` if no reported copy ranks above the one being checked.
    pub(crate) fn better(&self) -> Option<BrokerId> {
        let all: Vec<_> = self.reports.values().collect();
        let (rank, broker) =
            self.reports.iter().map(|(&id, report)| (report.rank(&all), id)).max()?;
        (rank > self.lineage.rank(&all)).then_some(broker)
    }

    pub(crate) fn verdict(&self, now: MonotonicTime) -> CopyVerdict {
        let is_complete = self.missing().is_empty();
        let wait = if is_complete { UNKNOWN_BROKERS_WAIT } else { self.patience };
        if now.since(self.last_news) < wait {
            return CopyVerdict::Pending;
        }
        let heard = self.needed.iter().filter(|broker| self.reports.contains_key(broker)).count();
        match self.better() {
            Some(broker) => CopyVerdict::Refused(broker),
            None if is_complete || 2 * heard > self.needed.len() => CopyVerdict::Accepted,
            None => CopyVerdict::TooFew,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CopyVerdict::{Accepted, Pending, Refused, TooFew};
    use super::*;
    use crate::kafka::protocol::controller::tests::world::registered;
    use crate::kafka::protocol::metadata::{Record, Timeline};

    fn with(metadata: &ClusterMetadata, records: &[Record]) -> ClusterMetadata {
        let mut grown = metadata.clone();
        records.iter().for_each(|record| grown.apply(grown.end_offset(), record).unwrap());
        grown
    }

    fn grown(metadata: &ClusterMetadata, count: usize) -> ClusterMetadata {
        with(metadata, &vec![Record::ClearElr { topic: None }; count])
    }

    fn taken_over(metadata: &ClusterMetadata, day: u32) -> ClusterMetadata {
        let (start, began_ms) = (metadata.end_offset(), i64::from(day) * 86_400_000);
        with(
            metadata,
            &[Timeline::new(day << 2).record(start), Timeline::time_record(start, began_ms)],
        )
    }

    fn backup() -> ClusterMetadata {
        let brokers = [1, 2, 3].map(|id| registered(BrokerId(id), false, false));
        with(&taken_over(&ClusterMetadata::default(), 10), &brokers)
    }

    /// Returns whether the controllers may be rebuilt from the metadata `copy`, judged `seconds`
    /// after brokers 1, 2 and so on have reported `copies` as their own metadata.
    fn judge(copy: &ClusterMetadata, copies: &[&ClusterMetadata], seconds: u64) -> CopyVerdict {
        let mut check = CopyCheck::new(copy, Duration::from_secs(9), MonotonicTime::ZERO);
        for (id, lineage) in (1..).zip(copies.iter().map(|copy| copy.lineage())) {
            check.hear(MonotonicTime::ZERO, BrokerId(id), lineage.mark(), &lineage.to_words());
        }
        check.verdict(MonotonicTime::ZERO.plus(Duration::from_secs(seconds)))
    }

    #[test]
    fn only_the_end_of_the_original_branch_is_accepted_however_long_or_common_the_others_are() {
        let backup = backup();
        let restored = grown(&taken_over(&backup, 60), 50);
        let emptied = grown(&taken_over(&ClusterMetadata::default(), 70), 50);
        for original in [grown(&backup, 1), taken_over(&backup, 30)] {
            for wrong in [&backup, &restored, &emptied] {
                let copies = [wrong, &original, wrong];
                assert_eq!(judge(wrong, &copies, 1), Refused(BrokerId(2)));
                assert_eq!(judge(&original, &copies, 1), Accepted);
            }
        }
    }

    #[test]
    fn a_broker_that_missed_a_rebuild_never_has_the_better_copy() {
        // Try every sequence of four metadata rebuilds. Each base-3 digit of `absences` says which
        // of three brokers misses that rebuild, while holding metadata records that the rebuild
        // discards.
        for absences in 0..3_usize.pow(4) {
            let mut history = backup();
            let mut abandoned = Vec::new();
            for round in 0..4 {
                let absent = absences / 3_usize.pow(round) % 3;
                abandoned.push(grown(&history, 40));
                abandoned.push(taken_over(&history, 20 + 2 * round));
                history.mark_rebuilt();
                history = taken_over(&history, 21 + 2 * round);
                for old in &abandoned {
                    let mut copies = [&history; 3];
                    copies[absent] = old;
                    assert_eq!(judge(&history, &copies, 1), Accepted);
                    assert_eq!(
                        judge(old, &copies, 1),
                        Refused(BrokerId(if absent == 2 { 2 } else { 3 }))
                    );
                }
            }
        }
    }

    #[test]
    fn a_majority_goes_on_after_a_while_and_a_minority_never() {
        let copy = backup();
        assert_eq!(judge(&copy, &[&copy, &copy], 8), Pending);
        assert_eq!(judge(&copy, &[&copy, &copy], 9), Accepted);
        assert_eq!(judge(&copy, &[&copy], 9999), TooFew);
    }

    #[test]
    fn the_mark_of_an_earlier_release_is_enough_without_a_fork() {
        let copy = taken_over(&backup(), 20);
        for (other, is_better) in [
            (backup(), false),
            (copy.clone(), false),
            (grown(&copy, 1), true),
            (taken_over(&copy, 30), true),
        ] {
            let mut check = CopyCheck::new(&copy, Duration::ZERO, MonotonicTime::ZERO);
            check.hear(MonotonicTime::ZERO, BrokerId(1), other.lineage().mark(), &[]);
            assert_eq!(check.better().is_some(), is_better);
        }
    }
}
