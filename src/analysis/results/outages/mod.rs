//! Measures how long each outage, such as the absence of a follower, delayed producers and
//! consumers.
//!
//! All values are per outage, so none depends on how often faults are injected.

mod causes;
mod faults;
pub(crate) mod long;
mod repeat;
#[cfg(test)]
mod tests;
pub(crate) mod timing;
mod waits;

use std::ptr;

use serde::{Deserialize, Serialize};

pub(crate) use self::faults::followers_stop;
use self::long::LongOutageDetails;
use self::timing::Timing;
use super::measured::Measured;
use super::observed::evidence::Evidence;
use super::schema::Cell;
use super::warnings::CellWarning;
use crate::config::workload::Fault;
use crate::kafka::types::Acks;

/// The event names of outages in which followers are paused.
#[cfg(test)]
pub(crate) const ONE_FOLLOWER: &str = "one follower stops";
#[cfg(test)]
pub(crate) const TWO_FOLLOWERS: &str = "two followers stop";

/// The margin, in nanoseconds, by which a record's latency must exceed twice the usual latency (or
/// half the fault's duration, if that is less) for the record to count as late.
pub(crate) const LATE_NS: u64 = 10_000_000;

/// The number of steps of [`HoldUp::timeline_us`] into which a fault's duration is divided.
pub(crate) const TIMELINE_STEPS: u64 = 50;

/// One outage: a group of overlapping faults, and their effect on the clients until the cluster had
/// recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Outage {
    /// What happened, such as `one follower stops`. Only outages of the same event are comparable.
    pub event: String,
    /// The time at which the outage's first fault began, in microseconds since the measured
    /// period began.
    pub at_us: u64,
    /// The duration of the outage's first fault, in nanoseconds.
    pub fault_ns: u64,
    /// Whether the clients and the ISR had recovered before the next fault or the end of the load.
    /// If not, the outage's times are lower bounds.
    pub recovered: bool,
    /// The delay of acknowledgements; absent under `acks=0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<HoldUp>,
    /// The delay of delivery to a consumer; absent if no record arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<HoldUp>,
    /// The number of records whose first attempt got an error response.
    pub refused_records: u64,
    /// The breakdown by cause of `writes.held_ns` under `acks=all`, and otherwise of
    /// `reads.held_ns`. It is absent if no leader reported a stall of the high watermark or its own
    /// election. Apache Kafka's leaders report neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causes: Option<Causes>,
    /// The times at which the ISR changed and the clients resumed. They are absent unless a leader
    /// proposed to remove a follower, and in the results of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timing: Option<Timing>,
    /// Whether the machine or the load generator's process was paused for 10 ms or more during the
    /// outage or just before it. In the long outage of `isr-cost`, a pause counts only if it exceeds
    /// a tenth of the time below min ISR.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) machine_paused: bool,
    /// The additional measurements of the long outage of `isr-cost`; absent in any other outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) long: Option<Box<LongOutageDetails>>,
}

/// How an outage affected producers or consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct HoldUp {
    /// The length of the longest continuous period in which late records were waiting, in
    /// nanoseconds; 0 if no record was late.
    pub held_ns: u64,
    /// The total length of the other periods in which late records were waiting, in nanoseconds.
    /// The field is absent if there were none, and in the results of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) held_again_ns: Option<u64>,
    /// The part of `held_ns` that came after the outage's first fault had ended, in nanoseconds.
    pub after_return_ns: u64,
    /// The highest latency of any record during the outage, in nanoseconds.
    pub worst_ns: u64,
    /// The part of `worst_ns` during which the controller was committing an election or an ISR
    /// change, in nanoseconds. Only the long outage of `isr-cost` on ackmark's brokers has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) controller_ns: Option<u64>,
    /// The latency above which a record counted as late, in nanoseconds.
    pub threshold_ns: u64,
    /// The age of the oldest waiting record in microseconds, for each step from the start of the
    /// outage. A step is a fiftieth of `fault_ns`. The timeline is kept only for the median outage
    /// of each event, within each repeat and over all repeats.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline_us: Vec<u64>,
}

impl HoldUp {
    /// Returns the total time in nanoseconds for which late records were waiting.
    pub(crate) fn late_ns(&self) -> u64 {
        self.held_ns.saturating_add(self.held_again_ns.unwrap_or(0))
    }
}

/// The breakdown of an outage's delay by what the partition that resumed last was waiting for. The
/// parts do not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Causes {
    /// The nanoseconds until the leader found that a follower was lagging, or learned that it was
    /// fenced.
    pub detection_ns: u64,
    /// The nanoseconds spent waiting, after detection, for the fault to end.
    pub away_ns: u64,
    /// The nanoseconds spent waiting for a follower that had returned to catch up.
    pub catch_up_ns: u64,
    /// The nanoseconds spent waiting for the partition's ISR change to be sent to an active
    /// controller.
    pub queue_ns: u64,
    /// The nanoseconds spent waiting for the controller to commit the ISR change.
    pub commit_ns: u64,
    /// The nanoseconds spent, after the partition had resumed, on retries and on the records that
    /// had piled up.
    pub backlog_ns: u64,
}

impl Causes {
    pub(crate) fn parts_ns(self) -> [u64; 6] {
        let Causes { detection_ns, away_ns, catch_up_ns, queue_ns, commit_ns, backlog_ns } = self;
        [detection_ns, away_ns, catch_up_ns, queue_ns, commit_ns, backlog_ns]
    }

    /// Returns the nanoseconds spent waiting for the controller, both in its queue and for its
    /// commit.
    pub(crate) fn controller_ns(self) -> u64 {
        self.queue_ns.saturating_add(self.commit_ns)
    }
}

/// Finds the outages in `repeats` and adds them to `cell`. `evidence` has one entry for each
/// repeat.
pub(crate) fn apply(
    cell: &mut Cell,
    faults: &[Fault],
    acks: Acks,
    repeats: &[Measured],
    evidence: &[Evidence],
) {
    let mut has_recovered = true;
    for window in cell.steady_state.iter_mut().flat_map(|state| &mut state.windows) {
        let pauses = std::mem::take(&mut window.long_pauses);
        let own =
            repeats.iter().zip(evidence).find(|(measured, _)| measured.repeat == window.repeat);
        let Some((measured, evidence)) = own else { continue };
        window.outages = repeat::outages(faults, acks, measured, &evidence.load, &pauses);
        has_recovered &= window.outages.iter().all(|outage| outage.recovered);
    }
    drop_spare_timelines(cell);
    if !has_recovered {
        let warning = "an outage lasted until the next fault or the end of the load: raise the \
                       fault's `every` or load.duration";
        cell.warnings.push(CellWarning::Other(warning.to_owned()));
    }
}

/// Drops the timelines of all outages but the median ones, to keep the result small.
fn drop_spare_timelines(cell: &mut Cell) {
    let Some(state) = &mut cell.steady_state else { return };
    let all: Vec<&Outage> = state.windows.iter().flat_map(|window| &window.outages).collect();
    let mut medians = median_outages(&all);
    for window in &state.windows {
        medians.extend(median_outages(&window.outages.iter().collect::<Vec<_>>()));
    }
    let is_median = |outage: &&Outage| medians.iter().any(|median| ptr::eq(*median, *outage));
    let are_kept: Vec<bool> = all.iter().map(is_median).collect();
    let outages = state.windows.iter_mut().flat_map(|window| &mut window.outages);
    for (outage, _) in outages.zip(are_kept).filter(|(_, is_kept)| !is_kept) {
        for hold_up in outage.writes.iter_mut().chain(&mut outage.reads) {
            hold_up.timeline_us = Vec::new();
        }
    }
}

/// Returns the median outage of each event among `outages`, for writes and for reads.
fn median_outages<'a>(outages: &[&'a Outage]) -> Vec<&'a Outage> {
    let mut sorted = outages.to_vec();
    sorted.sort_by_key(|outage| outage.event.as_str());
    let events = sorted.chunk_by(|one, other| one.event == other.event);
    events
        .flat_map(|alike| [Side::Writes.median(alike), Side::Reads.median(alike)])
        .flatten()
        .collect()
}

/// Returns the outages during which the machine itself did not pause, or all outages if it paused
/// during every one.
pub(crate) fn unpaused<'a>(outages: &[&'a Outage]) -> Vec<&'a Outage> {
    let is_hopeless = outages.iter().all(|outage| outage.machine_paused);
    outages.iter().copied().filter(|outage| is_hopeless || !outage.machine_paused).collect()
}

/// The clients whose delay is meant: the producers (writes) or the consumers (reads).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Writes,
    Reads,
}

impl Side {
    pub(crate) fn of(self, outage: &Outage) -> Option<&HoldUp> {
        match self {
            Side::Writes => outage.writes.as_ref(),
            Side::Reads => outage.reads.as_ref(),
        }
    }

    /// Returns the outage that delayed this side (writes or reads) for the median time, among the
    /// [`unpaused`] ones. Of two middle outages, the shorter is returned.
    pub(crate) fn median<'a>(self, outages: &[&'a Outage]) -> Option<&'a Outage> {
        let mut sorted = unpaused(outages);
        sorted.retain(|outage| self.of(outage).is_some());
        sorted.sort_by_key(|outage| self.of(outage).map(HoldUp::late_ns));
        sorted.get(sorted.len().checked_sub(1)? / 2).copied()
    }
}

impl Cell {
    /// Returns the outages of all repeats grouped by their event, in order of first occurrence.
    pub(crate) fn outages(&self) -> Vec<(&str, Vec<&Outage>)> {
        let mut events: Vec<(&str, Vec<&Outage>)> = Vec::new();
        let windows = self.steady_state.iter().flat_map(|state| &state.windows);
        for outage in windows.flat_map(|window| &window.outages) {
            match events.iter_mut().find(|(event, _)| *event == outage.event) {
                Some((_, outages)) => outages.push(outage),
                None => events.push((&outage.event, vec![outage])),
            }
        }
        events
    }
}
