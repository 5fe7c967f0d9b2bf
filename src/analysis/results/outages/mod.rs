//! What each absence of a follower cost producers and consumers.
//!
//! The figures are per outage, so none depends on how often faults are injected.

mod causes;
mod faults;
mod repeat;
#[cfg(test)]
mod tests;
mod waits;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::measured::Measured;
use super::observed::evidence::Evidence;
use super::schema::Cell;
use crate::config::workload::Fault;
use crate::kafka::types::Acks;

/// The event names of outages in which followers are paused.
pub(crate) const ONE_FOLLOWER: &str = "one follower stops";
pub(crate) const TWO_FOLLOWERS: &str = "two followers stop";

/// The steps of [`HoldUp::timeline_us`] that the fault lasts.
pub(crate) const TIMELINE_STEPS: u64 = 50;

/// Faults that overlapped, and what followed until the cluster had recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Outage {
    /// What happened, such as `one follower stops`. Only outages of the same event are comparable.
    pub event: String,
    /// When its first fault began, since the measured part began.
    pub at_us: u64,
    /// How long that fault lasted.
    pub fault_ns: u64,
    /// Whether the clients and the ISR had recovered before the next fault or the end of the load.
    /// If not, the figures are lower bounds.
    pub recovered: bool,
    /// The delay of acknowledgements; absent under `acks=0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<HoldUp>,
    /// The delay of delivery to a consumer; absent if no record arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<HoldUp>,
    /// Records whose first attempt got an error response.
    pub refused_records: u64,
    /// The parts of `writes.held_ns` under `acks=all`, and otherwise of `reads.held_ns`. Absent if
    /// leaders changed or reported no stall; Apache Kafka's report none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causes: Option<Causes>,
}

/// How an outage affected producers or consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct HoldUp {
    /// The longest unbroken period in which late records were waiting; 0 if none was late.
    pub held_ns: u64,
    /// The part of that period after the first fault had ended.
    pub after_return_ns: u64,
    /// The highest latency of a record.
    pub worst_ns: u64,
    /// The latency above which a record counted as late.
    pub threshold_ns: u64,
    /// The age of the oldest waiting record in each step from the start of the outage; a step is a
    /// fiftieth of `fault_ns`. Kept for the median outage of each event and repeat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline_us: Vec<u64>,
}

/// What the partition that resumed last was waiting for. The parts do not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Causes {
    /// For the leader to find that a follower lags, or to learn that it was fenced.
    pub detection_ns: u64,
    /// From then on, for the fault to end.
    pub away_ns: u64,
    /// For a follower that was back to catch up.
    pub catch_up_ns: u64,
    /// For its ISR change to be sent to an active controller.
    pub queue_ns: u64,
    /// For the controller to commit that change.
    pub commit_ns: u64,
    /// After it had resumed: for retries, and for the records that had piled up.
    pub backlog_ns: u64,
}

impl Causes {
    pub(crate) fn parts_ns(self) -> [u64; 6] {
        let Causes { detection_ns, away_ns, catch_up_ns, queue_ns, commit_ns, backlog_ns } = self;
        [detection_ns, away_ns, catch_up_ns, queue_ns, commit_ns, backlog_ns]
    }

    /// The time spent waiting for the controller.
    pub(crate) fn controller_ns(self) -> u64 {
        self.queue_ns.saturating_add(self.commit_ns)
    }
}

/// Adds the outages of `repeats`, each of which has its `evidence`, to `cell`.
pub(crate) fn apply(
    cell: &mut Cell,
    faults: &[Fault],
    acks: Acks,
    repeats: &[Measured],
    evidence: &[Evidence],
) {
    let mut has_recovered = true;
    for window in cell.steady_state.iter_mut().flat_map(|state| &mut state.windows) {
        let own = repeats.iter().zip(evidence).find(|(it, _)| it.repeat == window.repeat);
        let Some((measured, evidence)) = own else { continue };
        window.outages = repeat::outages(faults, acks, measured, &evidence.load.waits);
        has_recovered &= window.outages.iter().all(|outage| outage.recovered);
    }
    if !has_recovered {
        let warning = "an outage lasted until the next fault or the end of the load: raise the \
                       fault's `every` or load.duration";
        cell.warnings.push(warning.to_owned());
    }
}

impl Cell {
    /// The outages of all repeats by their event, in order of first occurrence.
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
