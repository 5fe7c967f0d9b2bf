//! Lists what each rule adds for each client, as one kind of finding for the incidents and the short
//! outages.

use super::long_outage::stored::{GateCost, LongClient, LongOutage};
use super::long_outage::summary::DIFFERENCE_MIN_MS;
use super::plan::Situation;
use super::stored::{Cost, Record};
use crate::analysis::results::rule_costs::{Added, Finding as Conclusion, Rule, Statistic};

/// When a rule's cost was measured.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Occasion<'a> {
    Incident(&'a LongOutage),
    Short(Situation, Statistic),
}

/// What one rule adds to the latency of one client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Finding<'a> {
    pub(super) occasion: Occasion<'a>,
    pub(super) rule: Rule,
    pub(super) client: LongClient,
    pub(super) added: Added,
}

impl<'a> Finding<'a> {
    fn of_incident(long: &'a LongOutage, cost: &GateCost) -> Finding<'a> {
        let is_cost = cost.added_ms >= DIFFERENCE_MIN_MS;
        let finding = if is_cost { Conclusion::Cost } else { Conclusion::Undecided };
        let added = Added { finding, ..Added::new(Statistic::Held, Some(cost.added_ms), None, 1) };
        Finding { occasion: Occasion::Incident(long), rule: Rule::Gate, client: cost.client, added }
    }

    fn of_short(cost: &Cost) -> Finding<'a> {
        let occasion = Occasion::Short(cost.situation, cost.statistic);
        Finding { occasion, rule: cost.rule, client: cost.client.into(), added: cost.added }
    }

    pub(super) fn is_cost(&self) -> bool {
        self.added.finding == Conclusion::Cost
    }

    pub(super) fn added_ms(&self) -> f64 {
        self.added.added_ms.unwrap_or(0.0)
    }
}

/// Returns the findings of the incidents in which the gate closed, and then those of the short
/// measurement's first durability mode.
pub(super) fn of(record: &Record) -> Vec<Finding<'_>> {
    let gated = record.incidents.iter().filter(|long| long.below_min_isr);
    let of_incidents = gated
        .flat_map(|long| long.gate_costs.iter().map(move |cost| Finding::of_incident(long, cost)));
    of_incidents.chain(record.first_costs().map(Finding::of_short)).collect()
}
