//! Finds the outages of one repeat in the timestamps that the load generator and the leaders
//! recorded.

use super::faults::{self, Injected};
use super::timing::Timing;
use super::waits::{Waits, length};
use super::{HoldUp, Outage, causes};
use crate::analysis::results::measured::Measured;
use crate::config::workload::Fault;
use crate::kafka::types::Acks;
use crate::kafka::types::cold::ColdSort;
use crate::runtime::measure::evidence::WaitEvidence;
use crate::runtime::measure::isr::{IsrChange, IsrEvent, IsrEventKind, IsrOutcome};
use crate::runtime::measure::stalls::spans::Spans;

/// The length, in nanoseconds, of the period before a fault in which the usual latency is measured.
/// The period is at most half the time since the previous fault.
const CALM_NS: u64 = 100_000_000;

struct Repeat<'a> {
    acks: Acks,
    zero_ns: u64,
    length_ns: u64,
    writes: Option<Waits>,
    reads: Option<Waits>,
    refused: &'a [(u64, u64)],
    /// The ISR events, sorted by start time.
    events: Vec<&'a IsrEvent>,
    /// The machine's pauses of 10 ms or more.
    pauses: &'a Spans,
}

pub(super) fn outages(
    planned: &[Fault],
    acks: Acks,
    measured: &Measured,
    evidence: &WaitEvidence,
    pauses: &Spans,
) -> Vec<Outage> {
    let length_ns = (measured.measured_s * 1e9) as u64;
    let injected = faults::injected(planned, &measured.events, length_ns);
    let Some(zero_ns) = measured.measured_from_ns.filter(|_| !injected.is_empty()) else {
        return Vec::new();
    };
    let acknowledged =
        measured.spans.acknowledged.iter().map(|span| span.dues.oldest().0..span.until.0);
    let mut events: Vec<_> = measured.isr_events.iter().collect();
    events.cold_sort_by_key(|event| event.began_ns());
    let gaps = [0].into_iter().chain(injected.iter().map(|fault| fault.over_ns)).zip(&injected);
    let calm: Vec<_> = gaps
        .map(|(since_ns, next): (u64, &Injected)| {
            let until_ns = zero_ns + next.first_ns.start;
            until_ns - CALM_NS.min((next.first_ns.start - since_ns) / 2)..until_ns
        })
        .collect();
    let fault_ns = injected.iter().map(|fault| length(&fault.first_ns)).min().unwrap_or(0);
    let repeat = Repeat {
        acks,
        zero_ns,
        length_ns,
        writes: Waits::new(acknowledged.collect(), &evidence.given_up, &calm, fault_ns),
        reads: Waits::new(evidence.consumed.clone(), &[], &calm, fault_ns),
        refused: &evidence.refused,
        events,
        pauses,
    };
    injected.iter().map(|injected| repeat.outage(injected)).collect()
}

impl Repeat<'_> {
    /// Returns the time at which the next fault began or, if there was none, the load ended.
    fn limit_ns(&self, injected: &Injected) -> u64 {
        self.zero_ns + injected.next_ns.unwrap_or(self.length_ns)
    }

    fn outage(&self, injected: &Injected) -> Outage {
        let [from_ns, return_ns, over_ns] =
            [injected.first_ns.start, injected.first_ns.end, injected.over_ns]
                .map(|offset_ns| self.zero_ns + offset_ns);
        let limit_ns = self.limit_ns(injected);
        let begun =
            &self.events[..self.events.partition_point(|event| event.began_ns() < limit_ns)];
        let events: Vec<_> =
            begun.iter().filter(|event| event.ended_ns() >= from_ns).copied().collect();
        // The outage ends with its faults or its last ISR event, whichever is later. Extending it
        // to the next fault would take in unrelated stalls. ISR events that end after the next
        // fault began are ignored, because they may belong to that fault's stall.
        let ends = events.iter().map(|event| event.ended_ns()).filter(|end_ns| *end_ns < limit_ns);
        let span = from_ns..ends.fold(over_ns, u64::max);
        let clients = [self.writes.as_ref(), self.reads.as_ref()];
        let held = clients.map(|waits| waits?.held(&span, limit_ns));
        let [writes, reads] = clients.map(|waits| {
            let timeline_us = waits?.timeline_us(&(from_ns..return_ns), limit_ns);
            Some(HoldUp { timeline_us, ..waits?.hold_up(&span, return_ns, limit_ns) })
        });
        // A pause of the machine just before the fault counts too: after it the leader drops every
        // follower from the ISR at once, and needs time to readmit them.
        let end_ns = held.iter().flatten().map(|held| held.end).fold(span.end, u64::max);
        let exposed = from_ns.saturating_sub(CALM_NS)..end_ns;
        let has_new_leader = events.iter().any(
            |event| matches!(event.kind, IsrEventKind::Led { known_ns, .. } if known_ns >= from_ns),
        );
        let divided = if self.acks == Acks::All { &held[0] } else { &held[1] };
        let divided = divided.as_ref().filter(|_| !has_new_leader);
        let refused = self.refused.iter().filter(|(at_ns, _)| (from_ns..limit_ns).contains(at_ns));
        Outage {
            event: injected.event.clone() + if has_new_leader { " and leaders change" } else { "" },
            at_us: injected.first_ns.start / 1_000,
            fault_ns: length(&injected.first_ns),
            recovered: held.iter().flatten().all(|period| period.end < limit_ns)
                && have_rejoined(&events),
            writes,
            reads,
            refused_records: refused.map(|(_, records)| records).sum(),
            causes: divided.and_then(|held| causes::of(held, return_ns, self.acks, &events)),
            timing: Timing::of(&(from_ns..return_ns), self.acks, &events, clients, &held)
                .filter(|_| !has_new_leader),
            machine_paused: !self.pauses.touching(&exposed).is_empty(),
        }
    }
}

/// Returns whether at least as many replicas joined an ISR as the leaders removed.
fn have_rejoined(events: &[&IsrEvent]) -> bool {
    let count = |wanted: IsrChange| -> usize {
        let members =
            events.iter().map(|event| match &event.kind {
                IsrEventKind::Change {
                    change, members, outcome: IsrOutcome::Committed, ..
                } if *change == wanted => members.len(),
                _ => 0,
            });
        members.sum()
    };
    count(IsrChange::Expand) >= count(IsrChange::Shrink)
}
