//! A partition's ISR and high watermark events as its leader timed them, and the intervals, stalls
//! and flaps derived from them.
//!
//! Defines the intervals' names (spec/kip966.md 5.2) and the event format, one JSON object per
//! line. Intervals that begin with a fault, such as a leader's death, are computed elsewhere from
//! these timestamps and the fault's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::histogram::LatencyHistogram;

/// One ISR or high watermark event of one partition. Timestamps are nanoseconds of
/// `CLOCK_MONOTONIC`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct IsrEvent {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The id of the broker that led the partition and recorded the event.
    pub broker: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The number of events that the broker's shard lost just before this one, because they came
    /// faster than they could be stored.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lost_before: u64,
    /// The kind of event, with its timestamps.
    #[serde(flatten)]
    pub kind: IsrEventKind,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The kind of an ISR event, with its timestamps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum IsrEventKind {
    /// The broker became the leader. The event is recorded when its high watermark first advances,
    /// or when its leadership ends without that.
    Led {
        /// When the broker learned that it leads.
        known_ns: u64,
        /// When the first record was appended in this leader epoch; absent if none was.
        first_append_ns: Option<u64>,
        /// When the high watermark first advanced in this leader epoch; absent if it never did.
        first_commit_ns: Option<u64>,
    },
    /// A change of the ISR that this leader proposed.
    Change {
        /// Whether the ISR expands or shrinks.
        change: IsrChange,
        /// The ids of the brokers that join or leave the ISR.
        members: Vec<i32>,
        /// The size of the ISR before the change.
        isr_before: usize,
        /// The size of the ISR after the change.
        isr_after: usize,
        /// The effective min ISR at the time of the proposal.
        min_isr: usize,
        /// For an expansion, the time of the fetch with which the follower first qualified to join.
        /// For a shrink, when the follower that has lagged longest was last caught up; absent if it
        /// never was.
        detected_ns: Option<u64>,
        /// When the proposal was put into the broker's queue of AlterPartition requests.
        submitted_ns: u64,
        /// When the AlterPartition request that got a response was sent; absent if none got one.
        sent_ns: Option<u64>,
        /// When the leader learned the outcome, from the response or from a metadata record that
        /// arrived before it.
        settled_ns: Option<u64>,
        /// How the proposal ended.
        outcome: IsrOutcome,
        /// When the high watermark first advanced after the proposal.
        high_watermark_moved_ns: Option<u64>,
    },
    /// Records waited while the high watermark did not advance, for a reason that involves the ISR.
    /// Ordinary waits for a sync or a fetch are not stalls.
    Stall {
        /// Why the high watermark did not advance.
        reason: StallReason,
        /// When records began to wait for this reason.
        since_ns: u64,
        /// When the high watermark advanced, or when the min-ISR gate closed and so began a stall
        /// of its own.
        until_ns: u64,
        /// The number of records that the high watermark then passed, or that were waiting when the
        /// min-ISR gate closed.
        records: u64,
        /// The time for which records were invisible to consumers during the stall, in nanoseconds
        /// summed over the records.
        held_record_ns: u64,
    },
    /// The committed ISR was under min ISR.
    UnderMinIsr {
        /// When the leader learned that the ISR had fallen below min ISR.
        since_ns: u64,
        /// When the leader learned that the ISR had reached min ISR again; absent if its leadership
        /// ended first.
        until_ns: Option<u64>,
    },
}

/// Whether an ISR change adds or removes members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum IsrChange {
    /// A follower joins.
    Expand,
    /// Members leave.
    Shrink,
}

/// How a proposed change ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum IsrOutcome {
    /// The controller committed the change as proposed.
    Committed,
    /// The change was refused, or overtaken by another change.
    Dropped,
    /// The broker's leadership ended before the outcome was known.
    Open,
}

/// Why the high watermark stood still.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StallReason {
    /// The min-ISR gate was closed: the high watermark is held while the ISR is below min ISR.
    UnderMinIsr,
    /// A member of the ISR did not acknowledge records, and the leader proposed to remove it.
    LaggingMember,
    /// A new leader waited for its followers.
    NewLeader,
}

impl StallReason {
    /// The name used in results.
    pub fn name(self) -> &'static str {
        match self {
            StallReason::UnderMinIsr => "under_min_isr",
            StallReason::LaggingMember => "lagging_member",
            StallReason::NewLeader => "new_leader",
        }
    }
}

macro_rules! intervals {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $symbol:literal, $meaning:literal;)*) => {
        /// A named interval between two instants of an event.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum IsrInterval {
            $($(#[$doc])* $variant,)*
        }

        impl IsrInterval {
            /// All intervals.
            pub const ALL: [IsrInterval; [$($name,)*].len()] = [$(IsrInterval::$variant,)*];

            /// The name in results and reports.
            pub fn name(self) -> &'static str {
                match self {
                    $(IsrInterval::$variant => $name,)*
                }
            }

            /// The symbol of spec/kip966.md 5.2; empty where it has none.
            pub fn symbol(self) -> &'static str {
                match self {
                    $(IsrInterval::$variant => $symbol,)*
                }
            }

            /// Describes where the interval starts and ends.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(IsrInterval::$variant => $meaning,)*
                }
            }
        }
    };
}

intervals! {
    /// From the fetch that catches up until the leader proposes the expansion. Committed expansions
    /// only.
    ExpandDetect = "expand_detect", "xD",
        "from the fetch that catches up until the leader proposes the larger ISR";
    /// From a proposal until its AlterPartition request is sent. Committed changes only.
    AlterQueue = "alter_queue", "xQ",
        "from a proposal until its AlterPartition request is sent";
    /// From the AlterPartition request until the leader learns the outcome. Committed changes only.
    AlterCommit = "alter_commit", "xC",
        "from that request until the leader learns of the commit";
    /// From the fetch that catches up until the leader learns the outcome. Committed expansions
    /// only.
    ExpandWait = "expand_wait", "X",
        "from the fetch that catches up until the leader learns that the larger ISR is committed";
    /// From the fetch that catches up until the high watermark advances. Only committed expansions
    /// that brought the ISR up to min ISR count.
    ExpandStall = "expand_stall", "",
        "from the fetch that catches up until the high watermark moves, if the expansion \
         reached min ISR";
    /// From when the follower was last caught up until the leader proposes the shrink. Committed
    /// shrinks only.
    ShrinkDetect = "shrink_detect", "sD",
        "from when a follower was last caught up until the leader proposes to remove it";
    /// From a fault that cuts a broker off from the controller until the leader learns of the
    /// smaller ISR.
    ShrinkByFencing = "shrink_by_fencing", "sF",
        "from the fault until the leader learns that fencing left it under min ISR";
    /// The length of a stall caused by a lagging member of the ISR.
    LaggingStall = "lagging_member_stall", "S",
        "records wait for a lagging follower, until it is removed";
    /// The length of a period in which the ISR was below min ISR.
    UnderMinIsr = "under_min_isr", "U",
        "the ISR is smaller than min ISR";
    /// The length of a period in which records waited because the high watermark is held while the
    /// ISR is below min ISR (the min-ISR gate).
    GateStall = "gate_stall", "",
        "records wait at the closed min-ISR gate";
    /// From when a broker learns that it leads until its first append.
    FirstAppend = "leader_first_append", "",
        "from becoming leader until the first append";
    /// From when a broker learns that it leads until its high watermark first advances.
    FirstCommit = "leader_first_commit", "",
        "from becoming leader until the high watermark first moves";
}

impl IsrEvent {
    /// Returns when the event began, in nanoseconds. An ISR change begins when the leader submitted
    /// its proposal, not when it detected the need for it.
    pub fn began_ns(&self) -> u64 {
        match self.kind {
            IsrEventKind::Led { known_ns, .. } => known_ns,
            IsrEventKind::Change { submitted_ns, .. } => submitted_ns,
            IsrEventKind::Stall { since_ns, .. } | IsrEventKind::UnderMinIsr { since_ns, .. } => {
                since_ns
            }
        }
    }

    /// Returns the event's latest timestamp, in nanoseconds. An ISR change ends when its proposal
    /// was settled, not when the high watermark advanced afterwards.
    pub fn ended_ns(&self) -> u64 {
        let instants = match self.kind {
            IsrEventKind::Led { known_ns, first_append_ns, first_commit_ns } => {
                [Some(known_ns), first_append_ns, first_commit_ns]
            }
            IsrEventKind::Change { submitted_ns, settled_ns, .. } => {
                [Some(submitted_ns), settled_ns, None]
            }
            IsrEventKind::Stall { until_ns, .. } => [Some(until_ns), None, None],
            IsrEventKind::UnderMinIsr { since_ns, until_ns } => [Some(since_ns), until_ns, None],
        };
        instants.into_iter().flatten().max().unwrap_or(0)
    }

    /// The intervals that this event's timestamps define, in nanoseconds.
    pub fn intervals(&self) -> Vec<(IsrInterval, u64)> {
        let mut found = Vec::new();
        let mut tell = |interval, from: Option<u64>, to: Option<u64>| {
            let passed = from.zip(to).and_then(|(from, to)| to.checked_sub(from));
            found.extend(passed.map(|passed| (interval, passed)));
        };
        match &self.kind {
            IsrEventKind::Led { known_ns, first_append_ns, first_commit_ns } => {
                tell(IsrInterval::FirstAppend, Some(*known_ns), *first_append_ns);
                tell(IsrInterval::FirstCommit, Some(*known_ns), *first_commit_ns);
            }
            IsrEventKind::Change {
                change,
                isr_before,
                isr_after,
                min_isr,
                detected_ns,
                submitted_ns,
                sent_ns,
                settled_ns,
                outcome: IsrOutcome::Committed,
                high_watermark_moved_ns,
                ..
            } => {
                let submitted_ns = Some(*submitted_ns);
                tell(IsrInterval::AlterQueue, submitted_ns, *sent_ns);
                tell(IsrInterval::AlterCommit, *sent_ns, *settled_ns);
                if *change == IsrChange::Shrink {
                    tell(IsrInterval::ShrinkDetect, *detected_ns, submitted_ns);
                    return found;
                }
                tell(IsrInterval::ExpandDetect, *detected_ns, submitted_ns);
                tell(IsrInterval::ExpandWait, *detected_ns, *settled_ns);
                if isr_before < min_isr && isr_after >= min_isr {
                    tell(IsrInterval::ExpandStall, *detected_ns, *high_watermark_moved_ns);
                }
            }
            IsrEventKind::Change { .. } => {}
            IsrEventKind::Stall { reason, since_ns, until_ns, .. } => {
                let interval = match reason {
                    StallReason::UnderMinIsr => Some(IsrInterval::GateStall),
                    StallReason::LaggingMember => Some(IsrInterval::LaggingStall),
                    StallReason::NewLeader => None,
                };
                if let Some(interval) = interval {
                    tell(interval, Some(*since_ns), Some(*until_ns));
                }
            }
            IsrEventKind::UnderMinIsr { since_ns, until_ns } => {
                tell(IsrInterval::UnderMinIsr, Some(*since_ns), *until_ns);
            }
        }
        found
    }

    /// Converts all timestamps from a clock that is `ahead_ns` ahead of the local one.
    pub fn set_back(&mut self, ahead_ns: i64) {
        let instants: [Option<&mut u64>; 5] = match &mut self.kind {
            IsrEventKind::Led { known_ns, first_append_ns, first_commit_ns } => {
                [Some(known_ns), first_append_ns.as_mut(), first_commit_ns.as_mut(), None, None]
            }
            IsrEventKind::Change {
                detected_ns,
                submitted_ns,
                sent_ns,
                settled_ns,
                high_watermark_moved_ns,
                change: _,
                members: _,
                isr_before: _,
                isr_after: _,
                min_isr: _,
                outcome: _,
            } => [
                Some(submitted_ns),
                detected_ns.as_mut(),
                sent_ns.as_mut(),
                settled_ns.as_mut(),
                high_watermark_moved_ns.as_mut(),
            ],
            IsrEventKind::Stall {
                since_ns,
                until_ns,
                reason: _,
                records: _,
                held_record_ns: _,
            } => [Some(since_ns), Some(until_ns), None, None, None],
            IsrEventKind::UnderMinIsr { since_ns, until_ns } => {
                [Some(since_ns), until_ns.as_mut(), None, None, None]
            }
        };
        for instant in instants.into_iter().flatten() {
            *instant = instant.saturating_add_signed(ahead_ns.saturating_neg());
        }
    }
}

/// The counts of one partition's ISR changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionChanges {
    /// The number of committed expansions.
    pub expands: u64,
    /// The number of committed shrinks.
    pub shrinks: u64,
    /// The number of proposals that were refused or overtaken.
    pub dropped: u64,
    /// How often a replica left the ISR after having joined it.
    pub flaps: u64,
}

/// The totals of all stalls that have the same reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StallTotal {
    /// The number of stalls.
    pub count: u64,
    /// The number of records that these stalls delayed.
    pub records: u64,
    /// The time for which those records were invisible to consumers during the stalls, in
    /// nanoseconds summed over the records.
    pub held_record_ns: u64,
}

/// Totals over a list of ISR events.
#[derive(Debug, Default)]
pub struct IsrTotals {
    /// The distribution of each interval. Intervals without samples have no entry.
    pub intervals: BTreeMap<IsrInterval, LatencyHistogram>,
    /// The ISR changes of each partition.
    pub partitions: BTreeMap<i32, PartitionChanges>,
    /// The stall totals for each reason.
    pub stalls: BTreeMap<StallReason, StallTotal>,
    /// The number of events that brokers lost before they could be stored.
    pub lost: u64,
}

impl IsrTotals {
    /// Adds the totals of `other`, which come from another list of events.
    pub fn merge(&mut self, other: IsrTotals) {
        for (interval, samples) in other.intervals {
            self.intervals.entry(interval).or_default().merge(&samples);
        }
        for (partition, more) in other.partitions {
            let sum = self.partitions.entry(partition).or_default();
            sum.expands += more.expands;
            sum.shrinks += more.shrinks;
            sum.dropped += more.dropped;
            sum.flaps += more.flaps;
        }
        for (reason, more) in other.stalls {
            let sum = self.stalls.entry(reason).or_default();
            sum.count += more.count;
            sum.records += more.records;
            sum.held_record_ns = sum.held_record_ns.saturating_add(more.held_record_ns);
        }
        self.lost += other.lost;
    }

    /// Computes the totals of `events`, in which each partition's events must be in time order.
    pub fn of<'a>(events: impl IntoIterator<Item = &'a IsrEvent>) -> IsrTotals {
        let mut totals = IsrTotals::default();
        let mut joined: Vec<(i32, i32)> = Vec::new();
        for event in events {
            totals.lost += event.lost_before;
            for (interval, passed_ns) in event.intervals() {
                totals.intervals.entry(interval).or_default().record_ns(passed_ns);
            }
            match &event.kind {
                IsrEventKind::Change { change, members, outcome, .. } => {
                    let partition = totals.partitions.entry(event.partition).or_default();
                    let keys = members.iter().map(|&member| (event.partition, member));
                    match (outcome, change) {
                        (IsrOutcome::Committed, IsrChange::Expand) => {
                            partition.expands += 1;
                            joined.extend(keys);
                        }
                        (IsrOutcome::Committed, IsrChange::Shrink) => {
                            partition.shrinks += 1;
                            for key in keys {
                                let before = joined.len();
                                joined.retain(|known| *known != key);
                                partition.flaps += u64::from(joined.len() < before);
                            }
                        }
                        (IsrOutcome::Dropped, _) => partition.dropped += 1,
                        (IsrOutcome::Open, _) => {}
                    }
                }
                IsrEventKind::Stall { reason, records, held_record_ns, .. } => {
                    let total = totals.stalls.entry(*reason).or_default();
                    total.count += 1;
                    total.records += records;
                    total.held_record_ns = total.held_record_ns.saturating_add(*held_record_ns);
                }
                IsrEventKind::Led { .. } | IsrEventKind::UnderMinIsr { .. } => {}
            }
        }
        totals
    }
}

mod line;
#[cfg(test)]
mod tests;
