//! Finds the outages of one repeat in the timestamps that the load generator and the leaders
//! recorded.

use std::ops::Range;

use super::faults::{self, Injected};
use super::long::{self, LongOutageDetails};
use super::timing::Timing;
use super::waits::{self, Waits, length};
use super::{HoldUp, Outage, causes};
use crate::analysis::results::measured::Measured;
use crate::config::workload::Fault;
use crate::kafka::types::Acks;
use crate::runtime::measure::evidence::{LoadEvidence, LongOutageEvidence};
use crate::runtime::measure::isr::{IsrChange, IsrEvent, IsrEventKind, IsrOutcome};
use crate::runtime::measure::stalls::spans::Spans;

/// The length, in nanoseconds, of the period before a fault in which the usual latency is measured.
/// The period is at most half the time since the previous fault.
const CALM_NS: u64 = 100_000_000;
/// The time after a follower is unfenced within which the high watermark begins to wait for it
/// again, if it does. It takes one fetch, whose retry backoff is 1 s in Kafka.
const REJOIN_NS: u64 = 1_000_000_000;
/// The longest timeline as a multiple of its fault's duration, for an ordinary and a long outage.
const TIMELINE_LENGTHS: u64 = 2;
const LONG_TIMELINE_LENGTHS: u64 = 6;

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
    /// The evidence of a long outage, if the harness followed one.
    long: Option<&'a LongOutageEvidence>,
    /// The controller's commits during a long outage, if the leaders reported their events.
    commits: Option<Spans>,
}

pub(super) fn outages(
    planned: &[Fault],
    acks: Acks,
    measured: &Measured,
    load: &LoadEvidence,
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
    events.sort_by_key(|event| event.began_ns());
    let gaps = [0].into_iter().chain(injected.iter().map(|fault| fault.over_ns)).zip(&injected);
    let calm: Vec<_> = gaps
        .map(|(since_ns, next): (u64, &Injected)| {
            let until_ns = zero_ns + next.first_ns.start;
            until_ns - CALM_NS.min((next.first_ns.start - since_ns) / 2)..until_ns
        })
        .collect();
    let fault_ns = injected.iter().map(|fault| length(&fault.first_ns)).min().unwrap_or(0);
    let (evidence, long) = (&load.waits, load.long_outage.as_ref());
    let waits = |arrived: Vec<Range<u64>>, given_up: &[Range<u64>]| {
        let threshold_ns = match long {
            Some(_) => long::threshold_ns(&arrived, zero_ns + injected[0].first_ns.start),
            None => waits::threshold_ns(&arrived, &calm, fault_ns)?,
        };
        Waits::new(arrived, given_up, threshold_ns)
    };
    let repeat = Repeat {
        acks,
        zero_ns,
        length_ns,
        writes: waits(acknowledged.collect(), &evidence.given_up),
        reads: waits(evidence.consumed.clone(), &evidence.unread),
        refused: &evidence.refused,
        commits: (long.is_some() && !events.is_empty())
            .then(|| long::commits(&events, &measured.failovers, zero_ns)),
        events,
        pauses,
        long,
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
        let unreported_end_ns = self.unreported_end_ns(injected, &events).min(limit_ns);
        let span = from_ns..ends.fold(over_ns.max(unreported_end_ns), u64::max);
        let clients = [self.writes.as_ref(), self.reads.as_ref()];
        let held = clients.map(|waits| waits?.held(&span, limit_ns));
        let [writes, reads] = clients.map(|waits| Some(self.hold_up(waits?, injected, &span)));
        let long = self.long.map(|long| Box::new(self.details(long, injected, &span, &events)));
        // A pause of the machine just before the fault counts too: after it the leader drops every
        // follower from the ISR at once, and needs time to readmit them.
        let end_ns = held.iter().flatten().map(|held| held.end).fold(span.end, u64::max);
        let pauses = self.pauses.touching(&(from_ns.saturating_sub(CALM_NS)..end_ns));
        let fault_ns = length(&injected.first_ns);
        let machine_paused = pauses.iter().any(|pause| {
            long.as_ref().is_none_or(|details| details.is_spoilt_by(length(pause), fault_ns))
        });
        let has_resumed = held.iter().flatten().all(|period| period.end < limit_ns);
        let has_new_leader = events.iter().any(
            |event| matches!(event.kind, IsrEventKind::Led { known_ns, .. } if known_ns >= from_ns),
        );
        let divided = held[usize::from(self.acks != Acks::All)].as_ref();
        let refused = self.refused.iter().filter(|(at_ns, _)| (from_ns..limit_ns).contains(at_ns));
        Outage {
            event: injected.event.clone() + if has_new_leader { " and leaders change" } else { "" },
            at_us: injected.first_ns.start / 1_000,
            fault_ns,
            recovered: match self.long {
                Some(long) => long.has_recovered,
                None => has_resumed && have_rejoined(&events),
            },
            writes,
            reads,
            refused_records: refused.map(|(_, records)| records).sum(),
            causes: divided.and_then(|held| causes::of(held, return_ns, self.acks, &events)),
            timing: Timing::of(&(from_ns..return_ns), self.acks, &events, clients, &held)
                .filter(|_| !has_new_leader),
            machine_paused,
            long,
        }
    }

    /// Returns the time up to which the ISRs were changing, as far as that is known without the
    /// leaders' `events`, which Apache Kafka does not report. Returns 0 if it is not known.
    fn unreported_end_ns(&self, injected: &Injected, events: &[&IsrEvent]) -> u64 {
        let unfenced_ns = injected.unfenced_ns.filter(|_| events.is_empty());
        let rejoining_ns = unfenced_ns.map(|offset_ns| self.zero_ns + offset_ns + REJOIN_NS);
        self.long.and_then(|long| long.incomplete_ns).max(rejoining_ns).unwrap_or(0)
    }

    /// Summarises how the outage of `injected`, which lasted for `span`, delayed the clients of
    /// `waits`.
    fn hold_up(&self, waits: &Waits, injected: &Injected, span: &Range<u64>) -> HoldUp {
        let fault = span.start..self.zero_ns + injected.first_ns.end;
        let limit_ns = self.limit_ns(injected);
        let lengths = if self.long.is_some() { LONG_TIMELINE_LENGTHS } else { TIMELINE_LENGTHS };
        let timeline_us = waits.timeline_us(&fault, lengths, limit_ns);
        let worst = self.commits.as_ref().and_then(|all| Some((waits.worst(span, limit_ns)?, all)));
        let controller_ns = worst.map(|(wait, commits)| long::controller_ns(wait, commits));
        HoldUp { timeline_us, controller_ns, ..waits.hold_up(span, fault.end, limit_ns) }
    }

    fn details(
        &self,
        evidence: &LongOutageEvidence,
        injected: &Injected,
        span: &Range<u64>,
        events: &[&IsrEvent],
    ) -> LongOutageDetails {
        let over_ns = self.zero_ns + injected.first_ns.end;
        let unfenced_ns = injected.unfenced_ns.filter(|_| injected.is_restart);
        let return_ns = unfenced_ns.map_or(over_ns, |offset_ns| self.zero_ns + offset_ns);
        let hold_up = |arrived: &[Range<u64>]| {
            let waits = Waits::new(arrived.to_vec(), &[], long::threshold_ns(arrived, span.start))?;
            Some(self.hold_up(&waits, injected, span))
        };
        let late_reads =
            self.reads.as_ref().and_then(|reads| reads.late(span, self.limit_ns(injected)).last());
        LongOutageDetails {
            detection_ns: evidence.shrunk_ns.map(|at_ns| at_ns.saturating_sub(span.start)),
            smallest_isr: evidence.smallest_isr,
            downtime_ns: unfenced_ns.map(|_| return_ns - span.start),
            incomplete_after_return_ns: length(&(return_ns..evidence.incomplete_ns.unwrap_or(0))),
            late_after_return_ns: late_reads.map_or(0, |late| late.end.saturating_sub(return_ns)),
            rejoin_waits_ns: long::rejoin_waits_ns(events, over_ns),
            healthy_writes_ns: long::healthy_ns(&evidence.writes, span.start),
            writes: hold_up(&evidence.writes),
            reads: hold_up(&evidence.reads),
            other_writes: hold_up(&evidence.other_writes),
            separate_writes: hold_up(&evidence.separate_writes),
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
