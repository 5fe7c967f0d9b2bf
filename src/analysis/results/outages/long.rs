//! The additional measurements of a long outage, during which the harness polls the leader and runs
//! light `acks=all` clients beside the load.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::HoldUp;
use super::timing::Change;
use super::waits::length;
use crate::analysis::results::schema::Failover;
use crate::analysis::statistics::median::lower_median;
use crate::runtime::measure::failover::Interval;
use crate::runtime::measure::isr::IsrEvent;
use crate::runtime::measure::stalls::spans::Spans;

/// The margin that replaces [`LATE_NS`](super::LATE_NS) in a long outage. A heavy load has stalls
/// of its own, such as those of segment rolls, which would otherwise count as part of the outage.
const LONG_LATE_NS: u64 = 250_000_000;
/// A pause of the machine disqualifies a long outage if it exceeds the time below min ISR divided
/// by this number. That time is what the min-ISR gate costs.
const PAUSE_DIVISOR: u64 = 10;
/// The length of the period before the fault in which the healthy latency is taken.
const HEALTHY_NS: u64 = 2_000_000_000;

/// What was measured in a long outage besides the delays of the load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LongOutageDetails {
    /// The nanoseconds from the start of the outage until the faulty brokers were followers in no
    /// ISR. It is null if that did not happen before their return.
    pub(crate) detection_ns: Option<u64>,
    /// The size of the smallest ISR from the start of the outage on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) smallest_isr: Option<usize>,
    /// The nanoseconds from the start of the outage until a restarted broker was unfenced, which
    /// counts as its return. It is absent if no broker was restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) downtime_ns: Option<u64>,
    /// The nanoseconds from the followers' return until every ISR was complete again.
    #[serde(default)]
    pub(crate) incomplete_after_return_ns: u64,
    /// The nanoseconds from the followers' return until the last late record of the load was read.
    pub(crate) late_after_return_ns: u64,
    /// The shortest and the longest time in nanoseconds for which a partition's leader waited for
    /// the controller to add a follower to the ISR. Apache Kafka does not report these times.
    pub(crate) rejoin_waits_ns: Option<(u64, u64)>,
    /// The median latency of the light producer's writes before the outage, in nanoseconds.
    pub(crate) healthy_writes_ns: Option<u64>,
    /// The light producer's writes to the loaded partitions.
    pub(crate) writes: Option<HoldUp>,
    /// The delivery of those writes to a consumer.
    pub(crate) reads: Option<HoldUp>,
    /// The same producer's writes, on the same connection, to a topic with min ISR 1.
    pub(crate) other_writes: Option<HoldUp>,
    /// The writes of a second producer, with its own connection, to a topic with min ISR 1.
    pub(crate) separate_writes: Option<HoldUp>,
}

impl LongOutageDetails {
    /// Returns the nanoseconds until the return from an outage whose fault lasted for `fault_ns`.
    pub(crate) fn away_ns(&self, fault_ns: u64) -> u64 {
        self.downtime_ns.unwrap_or(fault_ns)
    }

    /// Returns whether a pause of the machine of `pause_ns` is long compared with the cost that an
    /// outage of `fault_ns` measures.
    pub(super) fn is_spoilt_by(&self, pause_ns: u64, fault_ns: u64) -> bool {
        let detected_ns = self.away_ns(fault_ns).saturating_sub(self.detection_ns.unwrap_or(0));
        pause_ns > detected_ns / PAUSE_DIVISOR
    }
}

/// Returns the shortest and the longest time that a leader waited for the commit of an ISR
/// expansion that it proposed from `return_ns` on.
pub(super) fn rejoin_waits_ns(events: &[&IsrEvent], return_ns: u64) -> Option<(u64, u64)> {
    let changes = events.iter().filter_map(|event| Change::of(event, return_ns));
    let waits_ns = changes
        .filter(|change| !change.is_shrink)
        .map(|change| change.committed_ns.saturating_sub(change.proposed_ns));
    waits_ns.clone().min().zip(waits_ns.max())
}

/// Returns the periods in which the controller was committing one of the ISR changes in `events` or
/// the election of one of `failovers`, whose times count from `zero_ns`.
pub(super) fn commits(events: &[&IsrEvent], failovers: &[Failover], zero_ns: u64) -> Spans {
    let changes = events.iter().filter_map(|event| Change::of(event, 0));
    let elections = failovers.iter().filter_map(|failover| {
        let lost_ns = zero_ns + 1_000 * failover.at_us;
        let after = |interval: Interval| Some(lost_ns + failover.took_ns.get(interval.name())?);
        Some(after(Interval::Detection)?..after(Interval::LeaderElected)?)
    });
    changes.map(|change| change.proposed_ns..change.committed_ns).chain(elections).collect()
}

/// Returns the nanoseconds of `wait` that lie within `commits`.
pub(super) fn controller_ns(wait: &Range<u64>, commits: &Spans) -> u64 {
    let shared = |commit: &Range<u64>| commit.start.max(wait.start)..commit.end.min(wait.end);
    commits.touching(wait).iter().map(|commit| length(&shared(commit))).sum()
}

/// Returns the median of those `waits` that ended shortly before the fault that began at `from_ns`.
pub(super) fn healthy_ns(waits: &[Range<u64>], from_ns: u64) -> Option<u64> {
    let is_healthy = |wait: &&Range<u64>| wait.end + HEALTHY_NS >= from_ns && wait.end <= from_ns;
    lower_median(waits.iter().filter(is_healthy).map(|wait| length(wait) as f64))
        .map(|ns| ns as u64)
}

/// Returns the latency above which one of `waits` counts as late in the long outage that began at
/// `from_ns`. Most of the load is late in such an outage, so only the time before it is a guide.
pub(super) fn threshold_ns(waits: &[Range<u64>], from_ns: u64) -> u64 {
    LONG_LATE_NS + 2 * healthy_ns(waits, from_ns).unwrap_or(0)
}
