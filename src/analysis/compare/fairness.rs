//! Decides when a ratio between ackmark and Apache Kafka must be withheld, because it would measure
//! a backlog, the JIT compiler or chance instead of the systems.

use crate::analysis::results::observed::keeps_up;
use crate::analysis::results::schema::{Cell, RunResult};

use super::blocks::complete_repeats;

/// A cell counts as unsettled if the median latencies of its repeats differ by more than this
/// factor. The value is a judgement, not derived from measurements.
const SPREAD_MAX: u64 = 3;
/// The kinds of fault that restart a broker, after which its JVM is not warmed up.
const RESTARTS: [&str; 3] = ["kill", "stop", "replace-disk"];

/// The kind of quantity that is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    Latency,
    Throughput,
    Outage,
}

/// Returns the reason to withhold the ratio of `measure` between the two cells, or `None` if the
/// ratio may be shown.
pub(super) fn objection(
    result: &RunResult,
    own: &Cell,
    kafka: &Cell,
    measure: Measure,
) -> Option<String> {
    let sides = |holds: fn(&Cell) -> bool, state: &str| match (holds(own), holds(kafka)) {
        (true, true) => Some(format!("both {state}")),
        (true, false) => Some(format!("ackmark {state}")),
        (false, true) => Some(format!("Kafka {state}")),
        (false, false) => None,
    };
    let reason = |holds: bool, text: &str| holds.then(|| text.to_owned());
    let either = |holds: fn(&Cell) -> bool| holds(own) || holds(kafka);
    let is_latency = measure == Measure::Latency;
    // The `max` load mode keeps the in-flight window full. That measures throughput, but the
    // latency is then mostly queueing.
    reason(is_latency && own.factors.load_mode == "max", "both saturated")
        .or_else(|| reason(either(|cell| cell.differs_in("driver")), "load generator saturated"))
        .or_else(|| sides(is_saturated, "saturated"))
        .or_else(|| reason(either(|cell| complete_repeats(cell).count() < 2), "one repeat"))
        .or_else(|| reason(!was_warmed_up(result), "Kafka not warmed up"))
        .or_else(|| reason(is_latency && was_restarted(kafka), "Kafka restarted cold"))
        .or_else(|| sides(is_unsettled, "unsettled").filter(|_| measure != Measure::Outage))
}

fn is_saturated(cell: &Cell) -> bool {
    // Older results do not record whether the rate was reached, so their achieved and target rates
    // are compared.
    let is_behind =
        cell.rate.asked_per_s.is_some_and(|asked| !keeps_up(cell.rate.achieved_per_s / asked));
    ["mode", "rate", "followers"].iter().any(|factor| cell.differs_in(factor))
        || (is_behind && cell.observation("rate").is_none())
}

fn was_warmed_up(result: &RunResult) -> bool {
    result.workload.load.get("level_window").is_none_or(|window| window != "0s")
        && !result.warnings.iter().any(|warning| warning.is_cold_kafka)
}

fn was_restarted(cell: &Cell) -> bool {
    let mut events = cell.repeats.iter().flat_map(|repeat| &repeat.events);
    events.any(|event| RESTARTS.contains(&event.kind.as_str()))
}

fn is_unsettled(cell: &Cell) -> bool {
    let medians = || {
        complete_repeats(cell)
            .filter_map(|repeat| repeat.acknowledged.percentiles_ns.get("p50").copied())
    };
    medians().min().zip(medians().max()).is_some_and(|(low, high)| high > SPREAD_MAX * low)
}
