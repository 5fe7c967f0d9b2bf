//! Defines the outage that a survey injects by pausing followers, and the timeline of one such
//! outage for the HTML report.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::plan::{Plan, REPLICAS};
use crate::analysis::results::measured::Measured;
use crate::runtime::measure::around::Span;
use crate::runtime::measure::isr::{IsrEventKind, IsrOutcome};

/// The shortest pause of the followers. A leader removes a follower from the ISR within 1.5 times
/// the lag limit, and the pause must outlast that.
pub(crate) const AWAY_MIN: Duration = Duration::from_millis(200);
/// The longest pause of the followers, which is well within the brokers' session timeout.
pub(crate) const AWAY_MAX: Duration = Duration::from_secs(5);
/// The lag limit (`replica.lag.time.max.ms`) on fast disks and networks. The limit is short, so
/// that many outages fit into the budget.
pub(crate) const LAG_LIMIT: Duration = Duration::from_millis(80);
/// The longest round trip or sync for which `LAG_LIMIT` is long enough. A follower needs several of
/// each to rejoin the ISR.
pub(crate) const STEP_MAX: Duration = Duration::from_millis(10);
/// The milliseconds from the start of the measured period to the first pause.
pub(crate) const LEAD_MS: u16 = 30;
const POINTS: u64 = 150;

/// The timing of the injected outage, in milliseconds: the lag limit, how long the followers are
/// paused, and the period at which the pause repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Outage {
    /// The lag limit (`replica.lag.time.max.ms`).
    pub(crate) lag_ms: u16,
    /// The milliseconds for which the followers are paused.
    pub(crate) away_ms: u16,
    /// The milliseconds from the start of one pause to that of the next.
    pub(crate) period_ms: u16,
}

impl Outage {
    pub(crate) fn new(plan: &Plan, away: Duration, round_trip: Duration) -> Outage {
        let steps = round_trip.as_millis().div_ceil(STEP_MAX.as_millis()) as u16;
        let scale = steps.clamp(1 + u16::from(plan.slow_disk), 20);
        let away_ms = away.max(AWAY_MIN * u32::from(scale)).as_millis() as u16;
        Outage {
            lag_ms: LAG_LIMIT.as_millis() as u16 * scale,
            away_ms,
            period_ms: away_ms + 120 * scale,
        }
    }

    /// Reconstructs the outage of a stored survey that did not record it.
    pub(crate) fn implied(plan: &Plan) -> Outage {
        let outage = Outage::new(plan, AWAY_MIN, Duration::ZERO);
        Outage { period_ms: outage.away_ms * 5 / 2, ..outage }
    }
}

/// The first outage of one repeat under `acks=1`. Times are in ms from the start of the load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Timeline {
    /// When the followers were paused.
    pub(crate) paused_ms: f64,
    /// When the followers were resumed.
    pub(crate) resumed_ms: f64,
    /// Each size of the ISR, as a pair of the time at which the leader learned of it and the size.
    pub(crate) isr_sizes: Vec<(f64, usize)>,
    /// The progress of the load, in chronological order.
    pub(crate) points: Vec<Point>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Point {
    /// The milliseconds since the start of the load.
    pub(crate) at_ms: f64,
    /// The number of records that were acknowledged up to this point.
    pub(crate) acknowledged: u64,
    /// The number of records that were committed up to this point.
    pub(crate) committed: u64,
    /// The longest wait for an acknowledgement, in milliseconds, among the records scheduled since
    /// the previous point.
    pub(crate) acknowledged_after_ms: Option<f64>,
    /// The longest wait for a commit, in milliseconds, among the records scheduled since the
    /// previous point.
    pub(crate) committed_after_ms: Option<f64>,
}

impl Timeline {
    pub(crate) fn of(measured: &Measured, outage: Outage) -> Option<Timeline> {
        let zero_ns = measured.measured_from_ns?;
        let pause = measured.events.iter().find(|event| event.kind == "pause")?;
        let step_ns = u64::from(outage.period_ms) * 1_000_000 / POINTS;
        let end_ns = zero_ns + POINTS * step_ns;
        let ms = |ns: u64| ns.saturating_sub(zero_ns) as f64 / 1e6;
        let sizes = measured.isr_events.iter().filter_map(|event| match event.kind {
            IsrEventKind::Change {
                isr_after,
                settled_ns: Some(at_ns),
                outcome: IsrOutcome::Committed,
                ..
            } if at_ns < end_ns => Some((ms(at_ns), isr_after)),
            _ => None,
        });
        let point = |at_ns: u64| {
            let count = |spans: &[Span]| {
                let done = spans.iter().filter(|span| span.until.0 <= at_ns);
                done.map(|span| u64::from(span.dues.records())).sum()
            };
            let wait_ms = |spans: &[Span]| {
                let due = at_ns.saturating_sub(step_ns)..at_ns;
                let spans = spans.iter().filter(|span| due.contains(&span.dues.oldest().0));
                let longest = spans.map(|span| span.until.since(span.dues.oldest())).max()?;
                Some(longest.as_micros() as f64 / 1e3)
            };
            Point {
                at_ms: ms(at_ns),
                acknowledged: count(&measured.spans.acknowledged),
                committed: count(&measured.spans.committed),
                acknowledged_after_ms: wait_ms(&measured.spans.acknowledged),
                committed_after_ms: wait_ms(&measured.spans.committed),
            }
        };
        Some(Timeline {
            paused_ms: pause.at_us as f64 / 1e3,
            resumed_ms: pause.until_us? as f64 / 1e3,
            isr_sizes: [(0.0, REPLICAS as usize)].into_iter().chain(sizes).collect(),
            points: (0..=POINTS).map(|step| point(zero_ns + step * step_ns)).collect(),
        })
    }
}
