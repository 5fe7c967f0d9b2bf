//! Computes what the min-ISR gate and the wait for the controller add to the clients' latency.
//!
//! Each value is a difference between KIP-966 and the same cluster without one rule. `isr-cost`, a
//! survey's lines on min ISR and the event table of `run` all take their values from here.

pub(crate) mod events;
pub(crate) mod healthy;
#[cfg(test)]
pub(crate) mod tests;

use serde::{Deserialize, Serialize};

use super::outages::Side;
use super::schema::{Cell, Factors};
use crate::analysis::statistics::joint_widening;

/// The starts of the names of the workloads that `isr-cost` runs with all replicas in sync, and with
/// outages. Stored results and histories tell these workloads apart only by their names, so the
/// values must not change.
pub(crate) const HEALTHY_WORKLOADS: &str = "isr-cost-healthy-";
pub(crate) const OUTAGE_WORKLOADS: &str = "isr-cost-outages-";
/// The minimum number of outages, or of short measurement slices, both with and without a rule,
/// from which a conclusion about the rule's cost is drawn.
pub(crate) const EVENTS_MIN: usize = 10;

/// A rule of KIP-966 that can be switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rule {
    /// The min-ISR gate: the high watermark does not advance while the ISR has fewer than min ISR
    /// members.
    Gate,
    /// The controller wait: a change of the ISR takes effect only once the controller has committed
    /// it.
    ControllerWait,
}

impl Rule {
    pub(crate) const ALL: [Rule; 2] = [Rule::Gate, Rule::ControllerWait];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Rule::Gate => "min-ISR gate",
            Rule::ControllerWait => "controller wait",
        }
    }

    /// Returns the cluster configuration in which only this replication rule is switched off, which
    /// is the control for measuring the rule's cost.
    pub(crate) fn control(self) -> Variant {
        match self {
            Rule::Gate => Variant::NoGate,
            Rule::ControllerWait => Variant::NoWait,
        }
    }
}

/// Which of the two rules, the min-ISR gate and the wait for the controller, a cell's topic
/// follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Variant {
    Kip966,
    NoGate,
    NoWait,
}

impl Variant {
    pub(crate) const ALL: [Variant; 3] = [Variant::Kip966, Variant::NoGate, Variant::NoWait];

    /// Returns the variant that a cell with `factors` ran, or `None` for Apache Kafka and for any
    /// other combination of rules.
    pub(crate) fn of(factors: &Factors) -> Option<Variant> {
        match (factors.hwm_gate.as_str(), factors.isr_wait.as_str()) {
            _ if factors.system == "kafka" => None,
            ("kip966", "controller") => Some(Variant::Kip966),
            ("legacy", "controller") => Some(Variant::NoGate),
            ("kip966", "none") => Some(Variant::NoWait),
            _ => None,
        }
    }

    /// Returns the variant's name in a chart's legend.
    pub(crate) fn legend(self) -> &'static str {
        if self == Variant::Kip966 { "with the gate" } else { self.label() }
    }

    /// Returns the variant's part of a row label that surveys store, and by which they are compared.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Variant::Kip966 => "KIP-966",
            Variant::NoGate => "no gate",
            Variant::NoWait => "no wait",
        }
    }
}

/// A producer, or a consumer of that producer's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum Client {
    #[serde(rename = "acks-1-writes")]
    Acks1Writes,
    #[serde(rename = "acks-1-reads")]
    Acks1Reads,
    #[serde(rename = "acks-all-writes")]
    AcksAllWrites,
    #[serde(rename = "acks-all-reads")]
    AcksAllReads,
}

impl Client {
    pub(crate) const ALL: [Client; 4] =
        [Client::Acks1Writes, Client::Acks1Reads, Client::AcksAllWrites, Client::AcksAllReads];

    /// Returns the value of the factor `acks`.
    pub(crate) fn acks(self) -> &'static str {
        match self {
            Client::Acks1Writes | Client::Acks1Reads => "1",
            Client::AcksAllWrites | Client::AcksAllReads => "all",
        }
    }

    pub(crate) fn side(self) -> Side {
        match self {
            Client::Acks1Writes | Client::AcksAllWrites => Side::Writes,
            Client::Acks1Reads | Client::AcksAllReads => Side::Reads,
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Client::Acks1Writes => "acks=1 writes",
            Client::Acks1Reads => "acks=1 reads",
            Client::AcksAllWrites => "acks=all writes",
            Client::AcksAllReads => "acks=all reads",
        }
    }

    /// Returns the first of `cells` that ran with this client's `acks` and with the combination of
    /// replication rules `variant`.
    pub(crate) fn cell(self, cells: &[Cell], variant: Variant) -> Option<&Cell> {
        cells.iter().find(|cell| {
            cell.factors.acks == self.acks() && Variant::of(&cell.factors) == Some(variant)
        })
    }
}

/// The quantity that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Statistic {
    /// The median latency with all replicas in sync.
    P50,
    /// The 99th percentile of the latency with all replicas in sync.
    P99,
    /// The median time for which an event delays the client.
    Held,
}

impl Statistic {
    /// Returns the added latency in ms that must be exceeded before a replication rule is reported
    /// to have a cost. Most true differences are zero, so chance alone makes some small ones
    /// significant.
    pub(crate) fn cost_min_ms(self) -> f64 {
        match self {
            Statistic::P50 | Statistic::P99 => 0.05,
            Statistic::Held => 0.5,
        }
    }

    /// Returns how far from zero an interval may reach, in ms, and still mean "no cost".
    fn none_within_ms(self) -> f64 {
        match self {
            Statistic::P50 | Statistic::P99 => 0.1,
            Statistic::Held => 2.0,
        }
    }
}

/// The conclusion that is drawn from a difference and its confidence interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Finding {
    /// The rule has a cost: the confidence interval excludes zero even when it is widened for the
    /// number of values tested, and the difference exceeds 0.05 ms (0.5 ms for an event).
    Cost,
    /// The rule has no cost: none was found, and the confidence interval lies within ±0.1 ms (±2 ms
    /// for an event).
    None,
    /// The confidence interval is too wide to tell, or fewer than ten events or measurement slices
    /// were usable.
    Undecided,
}

/// The time that a rule (the min-ISR gate or the wait for the controller) adds for one client.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Added {
    /// Whether the difference counts as a cost, as no cost, or as undecided.
    pub(crate) finding: Finding,
    /// The time with the rule minus the time without it, in milliseconds. It is null if a side has
    /// no usable event or measurement slice.
    pub(crate) added_ms: Option<f64>,
    /// The lower end of the difference's 95 % confidence interval, in milliseconds. It is null with
    /// fewer than six events or slices.
    pub(crate) low_ms: Option<f64>,
    /// The upper end of the difference's 95 % confidence interval, in milliseconds.
    pub(crate) high_ms: Option<f64>,
    /// The number of usable events with the rule or without it, whichever is smaller. With all
    /// replicas in sync, it is the number of pairs of measurement slices.
    pub(crate) events: usize,
}

impl Added {
    pub(crate) fn new(
        statistic: Statistic,
        added_ms: Option<f64>,
        interval_ms: Option<(f64, f64)>,
        events: usize,
    ) -> Added {
        let finding = match added_ms.zip(interval_ms).filter(|_| events >= EVENTS_MIN) {
            Some((added, (low, _))) if low > 0.0 && added > statistic.cost_min_ms() => {
                Finding::Cost
            }
            Some((_, (low, high))) if high.max(-low) <= statistic.none_within_ms() => Finding::None,
            _ => Finding::Undecided,
        };
        // Digits beyond the nanosecond would only be noise in a stored result.
        let rounded = |ms: Option<f64>| ms.map(|ms| (ms * 1e6).round() / 1e6);
        let (low_ms, high_ms) = interval_ms.unzip();
        let [added_ms, low_ms, high_ms] = [added_ms, low_ms, high_ms].map(rounded);
        Added { finding, added_ms, low_ms, high_ms, events }
    }

    /// Returns this value as one of `count` that are tested together. Chance alone takes one
    /// interval in twenty away from zero, so a cost stays one only if its widened interval excludes
    /// zero too.
    pub(crate) fn among(self, count: usize) -> Added {
        let widening = joint_widening(count, self.events).unwrap_or(f64::INFINITY);
        let is_clear = |(added, low): (f64, f64)| added > widening * (added - low);
        match self.finding == Finding::Cost && !self.added_ms.zip(self.low_ms).is_some_and(is_clear)
        {
            true => Added { finding: Finding::Undecided, ..self },
            false => self,
        }
    }

    pub(crate) fn interval_ms(&self) -> Option<(f64, f64)> {
        self.low_ms.zip(self.high_ms)
    }
}
