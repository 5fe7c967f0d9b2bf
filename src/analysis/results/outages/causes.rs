//! Breaks down the time for which an outage delayed the clients by cause, using the ISR events that
//! the leaders reported.

use std::ops::Range;

use super::Causes;
use crate::kafka::types::Acks;
use crate::runtime::measure::isr::{IsrChange, IsrEvent, IsrEventKind};

/// One proposed change of an ISR.
struct Proposal {
    is_shrink: bool,
    submitted_ns: u64,
    sent_ns: u64,
    settled_ns: u64,
}

impl Proposal {
    fn of(event: &IsrEvent) -> Option<Proposal> {
        let IsrEventKind::Change { change, submitted_ns, sent_ns, settled_ns, .. } = event.kind
        else {
            return None;
        };
        Some(Proposal {
            is_shrink: change == IsrChange::Shrink,
            submitted_ns,
            // An ISR change's send time is unknown if a metadata update confirmed the change and
            // the leader proposed the next one before the AlterPartition response arrived. The time
            // of the proposal is used then.
            sent_ns: sent_ns.unwrap_or(submitted_ns),
            settled_ns: settled_ns.unwrap_or(u64::MAX),
        })
    }
}

/// Breaks down the period `held` by cause, for a fault that ended at `return_ns`. Returns `None` if
/// no partition stalled or got a new leader during that period.
pub(super) fn of(
    held: &Range<u64>,
    return_ns: u64,
    acks: Acks,
    events: &[&IsrEvent],
) -> Option<Causes> {
    let blocks = |event: &&&IsrEvent| match event.kind {
        IsrEventKind::Stall { .. } => true,
        IsrEventKind::UnderMinIsr { .. } => acks == Acks::All,
        // The partition had no leader that clients could reach until it got this one.
        IsrEventKind::Led { known_ns, .. } => known_ns >= held.start,
        IsrEventKind::Change { .. } => false,
    };
    let overlaps =
        |event: &&&IsrEvent| event.began_ns() < held.end && event.ended_ns() > held.start;
    let last =
        events.iter().filter(blocks).filter(overlaps).max_by_key(|event| event.ended_ns())?;
    let resumed_ns = last.ended_ns().min(held.end);
    let own = events.iter().filter(|event| event.partition == last.partition);
    let own: Vec<_> = own.filter(|event| event.began_ns() <= resumed_ns).copied().collect();
    let mut proposals: Vec<_> = own.iter().copied().filter_map(Proposal::of).collect();
    proposals.sort_by_key(|proposal| proposal.submitted_ns);
    // A later shrink removes a follower that has rejoined and is still copying its backlog.
    let detects = |proposal: &&Proposal| proposal.is_shrink && proposal.submitted_ns <= return_ns;
    let shrunk_ns = proposals.iter().rfind(detects).map(|proposal| proposal.submitted_ns);
    let fenced = own.iter().find(|event| matches!(event.kind, IsrEventKind::UnderMinIsr { .. }));
    let detected_ns = shrunk_ns.or(fenced.map(|event| event.began_ns())).unwrap_or(return_ns);

    let mut causes = Causes { backlog_ns: held.end - resumed_ns, ..Causes::default() };
    let mut now_ns = held.start;
    // Advances `now_ns` to an instant, unless that has already passed, and returns the time that
    // elapsed.
    let mut until = |instant_ns: u64| {
        let passed_ns = instant_ns.min(resumed_ns).saturating_sub(now_ns);
        now_ns += passed_ns;
        passed_ns
    };
    causes.detection_ns = until(detected_ns.min(return_ns));
    // If the stall lasted until the ISR was expanded, all the time until the broker's return counts
    // as its absence. A shrink that was committed meanwhile delayed nobody.
    if proposals.iter().any(|proposal| !proposal.is_shrink) {
        causes.away_ns = until(return_ns);
    }
    // Nobody waited for an expansion that was committed after the partition had resumed.
    for proposal in
        proposals.iter().filter(|proposal| proposal.is_shrink || proposal.settled_ns <= resumed_ns)
    {
        causes.catch_up_ns += until(proposal.submitted_ns);
        causes.queue_ns += until(proposal.sent_ns.min(proposal.settled_ns));
        causes.commit_ns += until(proposal.settled_ns);
    }
    causes.away_ns += until(return_ns);
    causes.catch_up_ns += until(resumed_ns);
    Some(causes)
}
