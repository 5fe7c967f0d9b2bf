//! Summarises the ISR changes and high watermark stalls that the brokers reported during a cell
//! (one combination of a workload's settings).

use serde::{Deserialize, Serialize};

use crate::runtime::measure::around::{self, Split};
use crate::runtime::measure::isr::{IsrChange, IsrEvent, IsrEventKind, IsrInterval, IsrTotals};

use super::measured::{Measured, latency};
use super::schema::{self, Latency};

/// The maximum number of ISR events that are stored per cell. The distributions include all events.
pub const EVENTS_MAX: usize = 2_000;

/// The ISR changes and high watermark stalls of all repeats, from the warm-up to the end of the
/// load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Isr {
    /// The distribution of each ISR-related time interval that has samples.
    pub intervals: Vec<Interval>,
    /// The counts of ISR changes for each partition whose ISR changed.
    pub partitions: Vec<Partition>,
    /// The stalls of the high watermark, by reason.
    pub stalls: Vec<Stalls>,
    /// The latencies during and outside stalls, present only in cells with faults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub around_stalls: Vec<AroundStalls>,
    /// The first 2000 ISR events, ordered by repeat and time.
    pub events: Vec<Event>,
    /// The number of events that were omitted from `events`.
    pub left_out_events: u64,
    /// The number of events that the brokers could not store. If it is above zero, the other counts
    /// are too low.
    pub lost_events: u64,
}

/// The distribution of one kind of time interval, such as the time from an ISR proposal to its
/// commit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Interval {
    /// The interval's name, such as `alter_commit`.
    pub name: String,
    /// The interval's symbol in the KIP-966 latency decomposition, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub symbol: Option<String>,
    /// A description of where the interval begins and ends.
    pub meaning: String,
    /// The distribution of the interval's length.
    pub latency: Latency,
}

/// The counts of changes to one partition's ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Partition {
    /// The partition's index.
    pub partition: i32,
    /// The number of committed ISR expansions.
    pub expands: u64,
    /// The number of committed shrinks that the partition's leader proposed. Shrinks caused by the
    /// controller's fencing of a broker are not counted.
    pub shrinks: u64,
    /// The number of proposed ISR changes that were rejected, or superseded by another change of
    /// the partition.
    pub dropped: u64,
    /// The number of times that a replica was removed from the ISR again after it had joined.
    pub flaps: u64,
}

/// The totals of all high watermark stalls that had the same reason.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Stalls {
    /// The reason for the stalls: `under_min_isr`, `lagging_member` or `new_leader`.
    pub reason: String,
    /// The number of stalls.
    pub count: u64,
    /// The number of records whose commit the stalls delayed.
    pub records: u64,
    /// The time for which the stalls kept records invisible to consumers, in seconds summed over
    /// all those records.
    pub held_record_s: f64,
}

/// One latency, split by whether a batch's wait overlapped a stall of any partition's high
/// watermark. Stalls with the reason `new_leader` do not count.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AroundStalls {
    /// The latency that is split: `acknowledged` or `committed`.
    pub latency: String,
    /// The latency of batches that overlapped a stall.
    pub met: Latency,
    /// The latency of the other batches.
    pub outside: Latency,
}

/// An ISR event that a broker reported in one repeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Event {
    /// The repeat's index, from 0.
    pub repeat: usize,
    /// The event as the broker reported it.
    #[serde(flatten)]
    pub event: IsrEvent,
}

/// Summarises all repeats of a cell; `None` if the brokers reported no event.
pub(super) fn isr(repeats: &[Measured]) -> Option<Isr> {
    let count: usize = repeats.iter().map(|repeat| repeat.isr_events.len()).sum();
    if count == 0 {
        return None;
    }
    let mut events = Vec::with_capacity(count.min(EVENTS_MAX));
    let mut totals = IsrTotals::default();
    let mut splits = [Split::default(), Split::default()];
    for repeat in repeats {
        let stalls = around::stalls(&repeat.isr_events);
        let spans = [&repeat.spans.acknowledged, &repeat.spans.committed];
        for (split, spans) in splits.iter_mut().zip(spans) {
            split.merge(&Split::of(spans, &stalls));
        }
        let from_ns = repeat.measured_from_ns.unwrap_or(0);
        for passed_ns in fenced(from_ns, &repeat.events, &repeat.isr_events) {
            let samples = totals.intervals.entry(IsrInterval::ShrinkByFencing).or_default();
            samples.record_ns(passed_ns);
        }
        // Flaps (removals of a replica that had joined the ISR) are counted within each repeat,
        // because each has its own topic.
        totals.merge(IsrTotals::of(&repeat.isr_events));
        let numbered = repeat
            .isr_events
            .iter()
            .map(|event| Event { repeat: repeat.repeat, event: event.clone() });
        let room = EVENTS_MAX - events.len();
        events.extend(numbered.take(room));
    }
    let interval = |interval: IsrInterval| {
        let histogram = totals.intervals.get(&interval)?;
        Some(Interval {
            name: interval.name().to_owned(),
            symbol: (!interval.symbol().is_empty()).then(|| interval.symbol().to_owned()),
            meaning: interval.meaning().to_owned(),
            latency: latency(histogram),
        })
    };
    let partitions = totals.partitions.iter().map(|(&partition, changes)| Partition {
        partition,
        expands: changes.expands,
        shrinks: changes.shrinks,
        dropped: changes.dropped,
        flaps: changes.flaps,
    });
    let stalls = totals.stalls.iter().map(|(reason, total)| Stalls {
        reason: reason.name().to_owned(),
        count: total.count,
        records: total.records,
        held_record_s: total.held_record_ns as f64 / 1e9,
    });
    let split = |(name, split): (&str, &Split)| {
        let is_empty = split.met.is_empty() && split.outside.is_empty();
        (!is_empty).then(|| AroundStalls {
            latency: name.to_owned(),
            met: latency(&split.met),
            outside: latency(&split.outside),
        })
    };
    Some(Isr {
        around_stalls: ["acknowledged", "committed"]
            .into_iter()
            .zip(&splits)
            .filter_map(split)
            .collect(),
        intervals: IsrInterval::ALL.into_iter().filter_map(interval).collect(),
        partitions: partitions.collect(),
        stalls: stalls.collect(),
        left_out_events: (count - events.len()) as u64,
        lost_events: totals.lost,
        events,
    })
}

/// The kinds of fault that may disconnect a broker from the controller.
const DISCONNECTING_FAULTS: [&str; 9] = [
    "kill",
    "pause",
    "stop",
    "page-cache-loss",
    "disk-full",
    "write-error",
    "sync-error",
    "cut",
    "cut-heartbeats",
];

/// Returns, for each time that a partition fell below min ISR because the controller fenced a
/// broker, the nanoseconds since the latest active disconnecting fault began. Fencing is assumed
/// whenever the leader did not propose the shrink itself.
fn fenced(measured_from_ns: u64, faults: &[schema::Event], told: &[IsrEvent]) -> Vec<u64> {
    let instant = |at_us: u64| measured_from_ns + 1_000 * at_us;
    let lasts_at = |event: &&schema::Event, at_ns: u64| {
        let has_begun = instant(event.at_us) <= at_ns;
        has_begun && event.until_us.is_none_or(|until_us| instant(until_us) >= at_ns)
    };
    let passed = |event: &IsrEvent| {
        let IsrEventKind::UnderMinIsr { since_ns, .. } = event.kind else { return None };
        if told.iter().any(|other| proposed(other, event.partition, since_ns)) {
            return None;
        }
        let parting =
            faults.iter().filter(|fault| DISCONNECTING_FAULTS.contains(&fault.kind.as_str()));
        let lasting = parting.filter(|fault| lasts_at(fault, since_ns));
        lasting.map(|fault| instant(fault.at_us)).max().map(|begun_ns| since_ns - begun_ns)
    };
    told.iter().filter_map(passed).collect()
}

/// Returns whether `event` is a shrink of `partition` that may have taken effect at `at_ns`. If the
/// leader does not wait for the controller, a shrink takes effect as early as its proposal.
fn proposed(event: &IsrEvent, partition: i32, at_ns: u64) -> bool {
    match event.kind {
        IsrEventKind::Change { change: IsrChange::Shrink, submitted_ns, settled_ns, .. }
            if event.partition == partition =>
        {
            (submitted_ns..=settled_ns.unwrap_or(u64::MAX)).contains(&at_ns)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests;
