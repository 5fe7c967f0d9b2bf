//! How a consumer group read one partition during one repeat of a benchmark: which members owned
//! it, and the gaps in which records were available but not read.

use super::PAUSE_NOTED_NS;
use super::observed::{Observed, Sight};

/// A period in which one member owned the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The member's number.
    pub member: u32,
    /// The generation that assigned the partition to the member.
    pub generation: i32,
    /// When the member started reading.
    pub from_ns: u64,
    /// When the member stopped reading; `u64::MAX` if it never did.
    pub until_ns: u64,
    /// Whether the ownership ended because the partition was revoked, or because the member
    /// released it to rejoin the group.
    pub is_revoked: bool,
}

/// A period in which a committed record was waiting and no record of the partition was processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// When the record became readable, or when the previous record was processed if that was
    /// later.
    pub from_ns: u64,
    /// When the record was processed, or when the load ended if it never was.
    pub until_ns: u64,
}

impl Gap {
    /// Returns the gap's length in nanoseconds.
    pub fn length_ns(&self) -> u64 {
        self.until_ns.saturating_sub(self.from_ns)
    }

    /// Returns how many nanoseconds of the gap lie between `from_ns` and `until_ns`.
    pub fn within_ns(&self, from_ns: u64, until_ns: u64) -> u64 {
        self.until_ns.min(until_ns).saturating_sub(self.from_ns.max(from_ns))
    }
}

/// The consumption history of one partition.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The periods of ownership, ordered by start.
    pub tenures: Vec<Tenure>,
    /// The gaps of non-zero length, in order.
    pub gaps: Vec<Gap>,
    /// For each batch, the time at which it was processed and its delay since it became readable,
    /// in order of processing.
    pub delays_ns: Vec<(u64, u64)>,
    /// The number of repeated processings of records. A record that was processed three times
    /// counts twice.
    pub duplicates: u64,
    /// The number of records that a member processed after another member had started reading the
    /// partition under a later group generation.
    pub double_processed: u64,
    /// The highest offset that was acknowledged as committed.
    pub committed: i64,
    /// Unprocessed offset ranges below a processed offset.
    pub(super) holes: Vec<(i64, i64)>,
    /// The offset after the last processed record.
    pub(super) end: i64,
    pub(super) last_read_ns: u64,
}

impl Reading {
    /// Builds the history of each partition from `observed`, which is in time order.
    pub fn of_all(observed: &[Observed], partitions: usize) -> Vec<Reading> {
        let mut readings = vec![Reading::default(); partitions];
        for one in observed {
            let of = match one.what {
                Sight::Gone => {
                    let stop = |reading: &mut Reading| reading.stop(one.member, one.at_ns, false);
                    readings.iter_mut().for_each(stop);
                    continue;
                }
                Sight::Processed(batch) => batch.partition,
                Sight::Started { partition, .. }
                | Sight::Stopped { partition, .. }
                | Sight::Committed { partition, .. } => partition,
                Sight::Applied { .. } | Sight::Answered(_) | Sight::Failed(_) => continue,
            };
            if let Some(reading) = readings.get_mut(of as usize) {
                reading.take(one);
            }
        }
        readings
    }

    /// Records below the last committed offset that no member processed.
    pub fn skipped(&self) -> u64 {
        let in_holes: i64 =
            self.holes.iter().map(|&(from, to)| (to.min(self.committed) - from).max(0)).sum();
        (in_holes + (self.committed - self.end).max(0)).unsigned_abs()
    }

    /// Returns the offset after the last record that a member processed.
    pub(crate) fn end_offset(&self) -> i64 {
        self.end
    }

    /// Adds the gap of a record that was readable from `visible_ns` on, and was still unprocessed
    /// when the load ended at `until_ns`.
    pub(crate) fn leave_unread(&mut self, visible_ns: u64, until_ns: u64) {
        let from_ns = visible_ns.max(self.last_read_ns);
        if from_ns < until_ns {
            self.gaps.push(Gap { from_ns, until_ns });
        }
    }

    /// Returns the gap of more than [`PAUSE_NOTED_NS`] that lasted until `at_ns` or beyond.
    pub(super) fn pause_at(&self, at_ns: u64) -> Option<&Gap> {
        let gap = self.gaps.get(self.gaps.partition_point(|gap| gap.until_ns < at_ns))?;
        (gap.from_ns < at_ns && gap.length_ns() > PAUSE_NOTED_NS).then_some(gap)
    }

    /// The partition's owner at `at_ns`.
    pub fn owner_at(&self, at_ns: u64) -> Option<&Tenure> {
        self.tenures.iter().rev().find(|one| one.from_ns <= at_ns && at_ns < one.until_ns)
    }

    fn take(&mut self, one: &Observed) {
        let (member, at_ns) = (one.member, one.at_ns);
        match one.what {
            Sight::Started { generation, .. } => {
                self.stop(member, at_ns, false);
                let until_ns = u64::MAX;
                let tenure =
                    Tenure { member, generation, from_ns: at_ns, until_ns, is_revoked: false };
                self.tenures.push(tenure);
            }
            Sight::Stopped { is_revoked, .. } => self.stop(member, at_ns, is_revoked),
            Sight::Committed { offset, .. } => self.committed = self.committed.max(offset),
            Sight::Processed(batch) => {
                let (seen, new) = self.fill(batch.from, batch.to);
                self.duplicates += seen;
                let is_later = |tenure: &Tenure| {
                    tenure.member != member && tenure.generation > batch.generation
                };
                if self.tenures.iter().any(is_later) {
                    self.double_processed += (batch.to - batch.from).unsigned_abs();
                }
                if new {
                    // If the time at which the batch became readable is unknown, its intended send
                    // time serves as a lower bound.
                    let visible_ns = batch.visible_ns.unwrap_or(batch.due_ns);
                    let from_ns = visible_ns.max(self.last_read_ns);
                    if at_ns > from_ns {
                        self.gaps.push(Gap { from_ns, until_ns: at_ns });
                    }
                    self.delays_ns.push((at_ns, at_ns.saturating_sub(visible_ns)));
                    self.last_read_ns = at_ns;
                }
            }
            Sight::Applied { .. } | Sight::Answered(_) | Sight::Failed(_) | Sight::Gone => {}
        }
    }

    fn stop(&mut self, member: u32, at_ns: u64, is_revoked: bool) {
        let open = |one: &&mut Tenure| one.member == member && one.until_ns == u64::MAX;
        if let Some(tenure) = self.tenures.iter_mut().rev().find(open) {
            (tenure.until_ns, tenure.is_revoked) = (at_ns, is_revoked);
        }
    }

    /// Marks offsets as processed. Returns the number of duplicates, and whether any offset was
    /// new.
    fn fill(&mut self, from: i64, to: i64) -> (u64, bool) {
        let mut new = 0;
        if from > self.end {
            self.holes.push((self.end, from));
        }
        new += (to - from.max(self.end)).max(0);
        let mut left = Vec::with_capacity(self.holes.len());
        for &(low, high) in &self.holes {
            let (cut_low, cut_high) = (low.max(from), high.min(to));
            if cut_low >= cut_high {
                left.push((low, high));
                continue;
            }
            new += cut_high - cut_low;
            left.extend([(low, cut_low), (cut_high, high)].into_iter().filter(|(a, b)| a < b));
        }
        self.holes = left;
        self.end = self.end.max(to);
        ((to - from - new).max(0).unsigned_abs(), new > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::super::observed::Batch;
    use super::*;

    fn seen(member: u32, at_ns: u64, what: Sight) -> Observed {
        Observed { member, at_ns, what }
    }

    fn read(
        member: u32,
        at_ns: u64,
        generation: i32,
        from: i64,
        to: i64,
        visible: u64,
    ) -> Observed {
        let visible_ns = Some(visible);
        let batch = Batch { partition: 0, from, to, generation, due_ns: 0, visible_ns };
        seen(member, at_ns, Sight::Processed(batch))
    }

    fn started(member: u32, at_ns: u64, generation: i32) -> Observed {
        seen(member, at_ns, Sight::Started { partition: 0, generation })
    }

    fn of(observed: &[Observed]) -> Reading {
        Reading::of_all(observed, 1).remove(0)
    }

    #[test]
    fn a_pause_is_the_time_in_which_something_could_be_read_and_was_not() {
        let reading = of(&[
            started(1, 0, 1),
            read(1, 10, 1, 0, 1, 8),
            // This record was committed long after the previous one was read, so the gap is only
            // its own wait.
            read(1, 100, 1, 1, 2, 97),
            // This record was committed before the previous one was read, so the gap begins at that
            // read.
            read(1, 150, 1, 2, 5, 60),
        ]);
        let lengths: Vec<u64> = reading.gaps.iter().map(Gap::length_ns).collect();
        assert_eq!(lengths, [2, 3, 50]);
        assert_eq!(reading.gaps[2].within_ns(120, 130), 10);
        assert_eq!((reading.duplicates, reading.skipped()), (0, 0));
    }

    #[test]
    fn a_record_is_processed_doubly_if_another_member_had_begun_since() {
        let both = [started(1, 0, 1), read(1, 10, 1, 0, 4, 9), started(2, 20, 2)];
        let again = of(&[&both[..], &[read(2, 30, 2, 2, 6, 9)]].concat());
        assert_eq!((again.duplicates, again.double_processed), (2, 0), "from the last commit on");
        let zombie = of(&[&both[..], &[read(2, 30, 2, 4, 6, 9), read(1, 40, 1, 4, 5, 9)]].concat());
        assert_eq!((zombie.duplicates, zombie.double_processed), (1, 1));
    }

    #[test]
    fn what_is_committed_and_was_never_read_is_skipped() {
        let committed = |offset| seen(1, 90, Sight::Committed { partition: 0, offset });
        let holed = [started(1, 0, 1), read(1, 10, 1, 0, 4, 9), read(1, 20, 1, 6, 9, 9)];
        assert_eq!(of(&holed).skipped(), 0, "nothing is committed");
        assert_eq!(of(&[&holed[..], &[committed(5)]].concat()).skipped(), 1);
        assert_eq!(of(&[&holed[..], &[committed(12)]].concat()).skipped(), 2 + 3);
        let later = [read(1, 30, 1, 3, 7, 9), committed(9)];
        let filled = of(&[&holed[..], &later].concat());
        assert_eq!((filled.skipped(), filled.duplicates), (0, 2));
    }

    #[test]
    fn a_member_that_is_gone_has_nothing() {
        let reading = of(&[started(1, 5, 1), seen(1, 20, Sight::Gone), started(2, 30, 2)]);
        let owner = |at| reading.owner_at(at).map(|tenure| tenure.member);
        assert_eq!([4, 5, 19, 20, 30].map(owner), [None, Some(1), Some(1), None, Some(2)]);
    }
}
