//! The time window of one event in a consumer group, such as a member's leaving, and how long the
//! reading of each partition paused in it.

use super::PAUSE_NOTED_NS;
use super::reading::{Gap, Reading};

/// How a partition's ownership changed during the rebalance that followed a group event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// The partition's owner never stopped reading it.
    Untouched,
    /// The partition's owner had to stop reading it, and then got it back.
    Returned,
    /// The partition moved from a member that stayed in the group to another member.
    Transferred,
    /// The partition's owner left the group or failed, or the partition had no owner.
    Lost,
}

impl Class {
    /// The name used in results.
    pub fn name(self) -> &'static str {
        match self {
            Class::Untouched => "untouched",
            Class::Returned => "returned",
            Class::Transferred => "transferred",
            Class::Lost => "lost",
        }
    }
}

/// The period from an event until the group had settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The time of the event.
    pub from_ns: u64,
    /// The end of the window, a little after the group had settled.
    pub until_ns: u64,
}

/// The pauses in reading one partition between a group event and the end of its rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionPause {
    /// How the partition's ownership changed.
    pub class: Class,
    /// The partition's longest pause, in nanoseconds.
    pub pause_ns: u64,
    /// The total length in nanoseconds of the partition's pauses that exceed [`PAUSE_NOTED_NS`].
    pub lost_ns: u64,
    /// The nanoseconds in which no member owned the partition.
    pub unowned_ns: u64,
}

impl Window {
    /// The pauses of the partition that `reading` describes.
    pub fn felt(&self, reading: &Reading) -> PartitionPause {
        let gaps = || reading.gaps.iter().filter(|gap| gap.until_ns > self.from_ns);
        let gaps = || gaps().map(|gap| gap.within_ns(self.from_ns, self.until_ns));
        PartitionPause {
            class: self.class(reading),
            pause_ns: gaps().max().unwrap_or(0),
            lost_ns: gaps().filter(|length_ns| *length_ns > PAUSE_NOTED_NS).sum(),
            unowned_ns: self.unowned_ns(reading),
        }
    }

    /// Returns how often, within this window, the partition that `reading` describes was revoked
    /// from its owner.
    pub fn revocations(&self, reading: &Reading) -> u64 {
        let ends_here = |until_ns| (self.from_ns..self.until_ns).contains(&until_ns);
        let revoked = reading.tenures.iter().filter(|one| one.is_revoked);
        revoked.filter(|one| ends_here(one.until_ns)).count() as u64
    }

    /// How often the partition moved from a member that stayed in the group to another member.
    pub fn transfers(&self, reading: &Reading) -> u64 {
        let moves = reading.tenures.windows(2).filter(|pair| {
            let began = (self.from_ns..self.until_ns).contains(&pair[1].from_ns);
            began && pair[0].is_revoked && pair[0].member != pair[1].member
        });
        moves.count() as u64
    }

    fn class(&self, reading: &Reading) -> Class {
        let Some(before) = reading.owner_at(self.from_ns) else { return Class::Lost };
        if before.until_ns >= self.until_ns {
            return Class::Untouched;
        }
        let after = reading.tenures.iter().rfind(|one| one.from_ns < self.until_ns);
        match (before.is_revoked, after) {
            (false, _) => Class::Lost,
            (true, Some(after)) if after.member == before.member => Class::Returned,
            (true, _) => Class::Transferred,
        }
    }

    fn unowned_ns(&self, reading: &Reading) -> u64 {
        let mut free_from_ns = self.from_ns;
        let mut unowned_ns = 0;
        for one in reading.tenures.iter().filter(|one| one.from_ns < self.until_ns) {
            unowned_ns += one.from_ns.saturating_sub(free_from_ns);
            free_from_ns = free_from_ns.max(one.until_ns);
        }
        unowned_ns + self.until_ns.saturating_sub(free_from_ns)
    }
}

/// Returns the nanoseconds within `window` in which the reading of all partitions was paused at
/// once. Only pauses longer than [`PAUSE_NOTED_NS`] count.
pub fn stopped_world_ns(window: &Window, readings: &[Reading]) -> u64 {
    let is_noted = |gap: &&Gap| gap.length_ns() > PAUSE_NOTED_NS;
    let noted = readings.iter().flat_map(|reading| reading.gaps.iter().filter(is_noted));
    let clipped =
        noted.map(|gap| (gap.from_ns.max(window.from_ns), gap.until_ns.min(window.until_ns)));
    let mut edges: Vec<(u64, i64)> = clipped
        .filter(|(from_ns, until_ns)| from_ns < until_ns)
        .flat_map(|(from_ns, until_ns)| [(from_ns, 1), (until_ns, -1)])
        .collect();
    edges.sort_unstable();
    let (mut open, mut since_ns, mut total_ns) = (0, 0, 0);
    for (at_ns, step) in edges {
        if open == readings.len() as i64 {
            total_ns += at_ns - since_ns;
        }
        (open, since_ns) = (open + step, at_ns);
    }
    total_ns
}

#[cfg(test)]
mod tests {
    use super::super::reading::Tenure;
    use super::*;

    const MS: u64 = 1_000_000;
    const WINDOW: Window = Window { from_ns: 100 * MS, until_ns: 500 * MS };

    fn tenure(member: u32, from_ms: u64, until_ms: u64, is_revoked: bool) -> Tenure {
        let until_ns = if until_ms == 0 { u64::MAX } else { until_ms * MS };
        Tenure { member, generation: 1, from_ns: from_ms * MS, until_ns, is_revoked }
    }

    fn reading(tenures: &[Tenure], gaps_ms: &[(u64, u64)]) -> Reading {
        let gap = |&(from, until): &(u64, u64)| Gap { from_ns: from * MS, until_ns: until * MS };
        let gaps = gaps_ms.iter().map(gap).collect();
        Reading { tenures: tenures.to_vec(), gaps, ..Reading::default() }
    }

    #[test]
    fn a_partition_s_class_is_what_became_of_its_member() {
        let class = |tenures: &[Tenure]| WINDOW.felt(&reading(tenures, &[])).class;
        assert_eq!(class(&[tenure(1, 0, 0, false)]), Class::Untouched);
        assert_eq!(class(&[tenure(1, 0, 600, true)]), Class::Untouched, "stopped later");
        let [stopped, gone] = [true, false].map(|revoked| tenure(1, 0, 150, revoked));
        assert_eq!(class(&[stopped, tenure(1, 160, 0, false)]), Class::Returned);
        assert_eq!(class(&[stopped, tenure(2, 160, 0, false)]), Class::Transferred);
        assert_eq!(class(&[gone, tenure(2, 160, 0, false)]), Class::Lost);
        assert_eq!(class(&[gone, tenure(1, 160, 0, false)]), Class::Lost, "it came back");
        assert_eq!(class(&[]), Class::Lost);
    }

    #[test]
    fn transfers_revocations_and_time_without_an_owner_are_the_window_s() {
        let moved = [tenure(1, 0, 150, true), tenure(2, 170, 300, true), tenure(2, 330, 0, false)];
        let reading = reading(&moved, &[(50, 90), (120, 180), (295, 302), (450, 700)]);
        assert_eq!((WINDOW.transfers(&reading), WINDOW.revocations(&reading)), (1, 2));
        let felt = WINDOW.felt(&reading);
        assert_eq!(felt.unowned_ns, 50 * MS);
        assert_eq!((felt.pause_ns, felt.lost_ns), (60 * MS, 110 * MS), "7 ms is no pause");
    }

    #[test]
    fn the_world_stands_while_every_partition_does() {
        let gaps = |gaps: &[(u64, u64)]| reading(&[], gaps);
        let two = [gaps(&[(90, 200), (300, 400)]), gaps(&[(150, 250), (390, 600)])];
        assert_eq!(stopped_world_ns(&WINDOW, &two), (50 + 10) * MS);
        assert_eq!(stopped_world_ns(&WINDOW, &two[..1]), (100 + 100) * MS);
    }
}
