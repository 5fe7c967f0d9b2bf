//! Balanced assignment in O((partitions + members) log members). Members are numbered in order of
//! their ids, and partitions in sorted order. Source: spec/rebalancing.md 5.3.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// Returns each partition's target member, such that loads differ by at most one and the fewest
/// partitions move. `kept` holds each partition's current owner.
pub(in crate::kafka::protocol::group) fn sticky(
    kept: &[Option<usize>],
    member_count: usize,
) -> Vec<usize> {
    let caps = caps(kept, member_count);
    let mut loads = vec![0; member_count];
    let mut targets: Vec<Option<usize>> = Vec::with_capacity(kept.len());
    for &holder in kept {
        let stays = holder.filter(|&member| loads[member] < caps[member]);
        if let Some(member) = stays {
            loads[member] += 1;
        }
        targets.push(stays);
    }
    let share = kept.len() / member_count;
    let mut places = recipients_below(&loads, share);
    targets.into_iter().map(|target| target.unwrap_or_else(|| places.take())).collect()
}

/// Returns how many partitions each member may keep: the partition count divided by the member
/// count, plus one for the most loaded members until the remainder is used up.
fn caps(kept: &[Option<usize>], member_count: usize) -> Vec<usize> {
    let (share, extra) = (kept.len() / member_count, kept.len() % member_count);
    let mut claims = vec![0usize; member_count];
    for &member in kept.iter().flatten() {
        claims[member] += 1;
    }
    let mut above: Vec<usize> =
        (0..member_count).filter(|&member| claims[member] > share).collect();
    above.sort_by_key(|&member| Reverse(claims[member]));
    let mut caps = vec![share; member_count];
    for &member in above.iter().take(extra) {
        caps[member] += 1;
    }
    caps
}

/// The members that can take more partitions in a sticky assignment, in the order in which they get
/// those that no member keeps.
struct Recipients {
    share: usize,
    below: BinaryHeap<Reverse<(usize, usize)>>,
    /// The members that will have exactly `share` partitions (partitions divided by members,
    /// rounded down) once none has fewer, by descending id. Each may take one partition of the
    /// remainder.
    at_share: Vec<usize>,
}

fn recipients_below(loads: &[usize], share: usize) -> Recipients {
    let below = loads.iter().enumerate().filter(|&(_, &load)| load < share);
    Recipients {
        share,
        below: below.map(|(member, &load)| Reverse((load, member))).collect(),
        at_share: (0..loads.len()).rev().filter(|&member| loads[member] <= share).collect(),
    }
}

impl Recipients {
    /// Returns the member that receives the next partition: the least loaded one with fewer than
    /// `share` partitions or, when none is left, each member with exactly `share` once.
    fn take(&mut self) -> usize {
        let Some(Reverse((load, member))) = self.below.pop() else {
            return self.at_share.pop().expect("shares add up to all partitions");
        };
        if load + 1 < self.share {
            self.below.push(Reverse((load + 1, member)));
        }
        member
    }
}

/// Yields each partition's member, in contiguous blocks in order of member ids. The first members
/// take the remainder.
pub(super) fn range(partition_count: usize, member_count: usize) -> impl Iterator<Item = usize> {
    let (share, extra) = (partition_count / member_count, partition_count % member_count);
    (0..member_count)
        .flat_map(move |member| std::iter::repeat_n(member, share + usize::from(member < extra)))
}

/// The partition count of each member, ordered by load.
#[derive(Debug)]
pub(super) struct Loads {
    loads: Vec<usize>,
    order: BTreeSet<(usize, usize)>,
}

impl Loads {
    /// Counts the partitions of each member in `holders`. `member_count` must be at least 1.
    pub(super) fn count(holders: &[Option<usize>], member_count: usize) -> Loads {
        let mut loads = vec![0; member_count];
        for &member in holders.iter().flatten() {
            loads[member] += 1;
        }
        let order = loads.iter().enumerate().map(|(member, &load)| (load, member)).collect();
        Loads { loads, order }
    }

    pub(super) fn of(&self, member: usize) -> usize {
        self.loads[member]
    }

    /// Returns the least loaded member; the first on a tie.
    pub(super) fn least(&self) -> usize {
        self.order.first().expect("a group has members").1
    }

    /// Returns the most loaded member; the first on a tie.
    pub(super) fn most(&self) -> usize {
        let &(load, _) = self.order.last().expect("a group has members");
        self.order.range((load, 0)..).next().expect("the last is one of them").1
    }

    /// Returns whether loads differ by at most one.
    pub(super) fn are_even(&self) -> bool {
        self.of(self.most()) < self.of(self.least()) + 2
    }

    /// Adds a partition to the least loaded member and returns that member.
    pub(super) fn place(&mut self) -> usize {
        let member = self.least();
        self.set(member, self.loads[member] + 1);
        member
    }

    /// Moves one partition's load between members.
    pub(super) fn shift(&mut self, from: usize, to: usize) {
        self.set(from, self.loads[from] - 1);
        self.set(to, self.loads[to] + 1);
    }

    fn set(&mut self, member: usize, load: usize) {
        self.order.remove(&(self.loads[member], member));
        self.loads[member] = load;
        self.order.insert((load, member));
    }
}
