//! Records when the ISR changed during an outage, and when the clients resumed.
//!
//! A leader detects a lagging follower after a random time, which is far longer than a commit.
//! These instants let a comparison start its clock after the detection.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::waits::Waits;
use crate::kafka::types::Acks;
use crate::runtime::measure::isr::{IsrChange, IsrEvent, IsrEventKind, IsrOutcome};

/// The course of an outage in the partition whose leader was the last to propose an ISR shrink.
/// Instants are in nanoseconds since the outage began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Timing {
    /// The committed changes of the ISR, in order of time.
    pub(crate) changes: Vec<Change>,
    /// The time at which the leader accepted `acks=all` writes again, in nanoseconds since the
    /// outage began. It is absent if the ISR never fell below min ISR.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restored_ns: Option<u64>,
    /// The time at which the last delayed write was acknowledged, in nanoseconds since the outage
    /// began. It is absent if no write was delayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) writes_resumed_ns: Option<u64>,
    /// The time at which the last delayed record reached the consumer, in nanoseconds since the
    /// outage began. It is absent if no record was delayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reads_resumed_ns: Option<u64>,
    /// The highest latency, in nanoseconds, of the first write after the proposal of an ISR shrink
    /// and the first after its commit. The min-ISR gate and the wait for the controller's commit
    /// begin to act at those instants, so even a delay of a millisecond shows here.
    pub(crate) write_at_shrink_ns: u64,
}

/// One committed change of an ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Change {
    /// Whether the change removed followers. Otherwise it added one.
    pub(crate) is_shrink: bool,
    /// The time at which the leader proposed the change, in nanoseconds since the outage began.
    pub(crate) proposed_ns: u64,
    /// The time at which the leader learned that the controller had committed the change, in
    /// nanoseconds since the outage began.
    pub(crate) committed_ns: u64,
}

impl Change {
    /// Returns the change of `event` with its times since `zero_ns`, if the change was proposed
    /// from then on and committed.
    pub(super) fn of(event: &IsrEvent, zero_ns: u64) -> Option<Change> {
        let IsrEventKind::Change {
            change,
            submitted_ns,
            settled_ns,
            outcome: IsrOutcome::Committed,
            ..
        } = event.kind
        else {
            return None;
        };
        Some(Change {
            is_shrink: change == IsrChange::Shrink,
            proposed_ns: submitted_ns.checked_sub(zero_ns)?,
            committed_ns: settled_ns?.checked_sub(zero_ns)?,
        })
    }
}

impl Timing {
    /// Extracts the course of the outage whose first fault spans `fault`, or returns `None` unless
    /// a leader proposed a shrink during it. `events` are sorted by their start. `clients` and
    /// `held` each have an entry for the writes and one for the reads.
    pub(super) fn of(
        fault: &Range<u64>,
        acks: Acks,
        events: &[&IsrEvent],
        clients: [Option<&Waits>; 2],
        held: &[Option<Range<u64>>; 2],
    ) -> Option<Timing> {
        let zero_ns = fault.start;
        let is_shrink = |event: &&&IsrEvent| {
            event.began_ns() < fault.end
                && Change::of(event, zero_ns).is_some_and(|change| change.is_shrink)
        };
        let partition = events.iter().rfind(is_shrink)?.partition;
        let own = || events.iter().filter(|event| event.partition == partition);
        let changes: Vec<Change> = own().filter_map(|event| Change::of(event, zero_ns)).collect();
        let restored_ns = own().find_map(|event| match event.kind {
            IsrEventKind::UnderMinIsr { since_ns, until_ns } if since_ns >= zero_ns => until_ns,
            _ => None,
        });
        // Without the min-ISR gate, `acks=all` writes that were rejected below min ISR are late in
        // a period of their own, which need not be the longest. So the clients resume at the end of
        // the period in which min ISR was restored, if there is one.
        let refused_until_ns = restored_ns.filter(|_| acks == Acks::All);
        let [writes_resumed_ns, reads_resumed_ns] = [0, 1].map(|side| {
            let after_refusals =
                refused_until_ns.and_then(|at_ns| clients[side]?.held_until(at_ns));
            let end_ns = after_refusals.or(held[side].as_ref().map(|held| held.end))?;
            end_ns.checked_sub(zero_ns)
        });
        let shrinks = changes.iter().filter(|change| change.is_shrink);
        let instants = shrinks.flat_map(|change| [change.proposed_ns, change.committed_ns]);
        let write_waits = instants.filter_map(|at_ns| clients[0]?.next_wait_ns(zero_ns + at_ns));
        Some(Timing {
            write_at_shrink_ns: write_waits.max().unwrap_or(0),
            restored_ns: restored_ns.map(|at_ns| at_ns.saturating_sub(zero_ns)),
            changes,
            writes_resumed_ns,
            reads_resumed_ns,
        })
    }

    /// Returns the last shrink that was proposed in the first `fault_ns` of the outage, while the
    /// fault lasted.
    pub(crate) fn shrink(&self, fault_ns: u64) -> Option<Change> {
        self.changes
            .iter()
            .rfind(|change| change.is_shrink && change.proposed_ns < fault_ns)
            .copied()
    }

    /// Returns the producer's retry backoff in nanoseconds: how long rejected writes still waited
    /// after the leader would have accepted them.
    pub(crate) fn backoff_ns(&self) -> u64 {
        let instants = self.writes_resumed_ns.zip(self.restored_ns);
        instants.map_or(0, |(resumed_ns, restored_ns)| resumed_ns.saturating_sub(restored_ns))
    }
}
