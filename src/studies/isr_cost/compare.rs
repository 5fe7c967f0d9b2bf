//! Compares two results of `isr-cost`, which may come from different disks or settings.

use std::path::Path;

use serde::Serialize;

use super::long_outage;
use super::long_outage::incident::Incident;
use super::long_outage::stored::LongOutage;
use super::short_summary::row_labels;
use super::stored::{Cost, Record};
use crate::analysis::report::document::{self, Block, Table};
use crate::analysis::report::rule_costs::with_interval;
use crate::analysis::results::rule_costs::{Added, Finding};

#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    base: String,
    new: String,
    /// Each setting that differs, with both of its values.
    different_settings: Vec<String>,
    costs: Vec<Pair>,
    /// The freeze, which `incidents` also lists.
    long_outage: LongOutages,
    /// Each incident that either result has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    incidents: Vec<LongOutages>,
    /// The warnings of both results, each with its side.
    warnings: Vec<String>,
}

/// One incident in each result, if that result has it.
#[derive(Debug, Serialize)]
struct LongOutages {
    #[serde(skip)]
    incident: Incident,
    base: Option<LongOutage>,
    new: Option<LongOutage>,
}

/// One cost that both results have. The flattened fields are those of the new result.
#[derive(Debug, Serialize)]
struct Pair {
    #[serde(flatten)]
    new: Cost,
    base: Added,
    changed: bool,
}

/// Returns whether the latency that a rule adds changed between two results, or `None` if either
/// lacks a confidence interval.
///
/// A value has changed if it is a real cost in either result and the intervals do not
/// overlap. The difference must also be large enough to count as a cost, and exceed the fraction
/// `same_within` of the base value.
fn has_changed(base: &Added, new: &Cost, same_within: f64) -> Option<bool> {
    let ((base_low, base_high), (low, high)) = (base.interval_ms()?, new.added.interval_ms()?);
    let least_ms = new.statistic.cost_min_ms().max(same_within * base.added_ms?.abs());
    Some(
        [base.finding, new.added.finding].contains(&Finding::Cost)
            && (low > base_high || high < base_low)
            && (new.added.added_ms? - base.added_ms?).abs() > least_ms,
    )
}

fn different_settings(records: [&Record; 2]) -> Vec<String> {
    let have_long_outages = records.iter().all(|record| !record.incidents.is_empty());
    let [base, new] = records.map(|Record { plan, incidents, .. }| {
        let mut settings = plan.settings.clone();
        let long_outage = incidents.first().into_iter().filter(|_| have_long_outages);
        settings.extend(long_outage.flat_map(LongOutage::settings));
        let chosen = [
            ("replication_factor", plan.replication_factor.to_string()),
            ("min_isr", plan.min_isr.to_string()),
            ("outage", format!("{}ms", plan.outage_ms)),
            ("lag limit of the short outages", format!("{}ms", plan.lag_limit_ms)),
            ("null_test", plan.null_test.to_string()),
        ];
        settings.extend(chosen.map(|(key, value)| (key.to_owned(), value)));
        settings
    });
    let keys = base.keys().chain(new.keys().filter(|key| !base.contains_key(*key)));
    let difference = |key: &String| {
        let [before, after] =
            [&base, &new].map(|side| side.get(key).map_or("default", String::as_str));
        (before != after).then(|| format!("{key}: {before} in BASE, {after} in NEW"))
    };
    keys.filter_map(difference).collect()
}

impl Comparison {
    pub(crate) fn new(
        paths: [&Path; 2],
        [base, new]: [&Record; 2],
        same_within: f64,
    ) -> Comparison {
        let pair = |cost: &Cost| {
            let is_twin =
                |other: &&Cost| other.rule == cost.rule && row_labels(other) == row_labels(cost);
            let base = base.findings.costs.iter().find(is_twin)?.added;
            let changed = has_changed(&base, cost, same_within).unwrap_or(false);
            Some(Pair { new: cost.clone(), base, changed })
        };
        let warnings = [("BASE", base), ("NEW", new)].into_iter().flat_map(|(side, record)| {
            record.warnings.iter().map(move |warning| format!("{side}: {warning}"))
        });
        let of = |incident: Incident| {
            let [base, new] = [base, new].map(|record| record.incident(incident).cloned());
            LongOutages { incident, base, new }
        };
        let incidents = Incident::ALL.map(of).into_iter();
        Comparison {
            base: paths[0].display().to_string(),
            new: paths[1].display().to_string(),
            different_settings: different_settings([base, new]),
            costs: new.findings.costs.iter().filter_map(pair).collect(),
            long_outage: of(Incident::Freeze),
            incidents: incidents.filter(|pair| pair.base.is_some() || pair.new.is_some()).collect(),
            warnings: warnings.collect(),
        }
    }

    pub(crate) fn text(&self) -> String {
        document::text(&self.blocks(), document::WIDTH)
    }

    pub(crate) fn page(&self) -> String {
        document::page("The min-ISR gate and the controller in two runs", &self.blocks())
    }

    fn blocks(&self) -> Vec<Block> {
        let changed = self.costs.iter().filter(|pair| pair.changed).count();
        let pairs = self.incidents.iter().map(|pair| [pair.base.as_ref(), pair.new.as_ref()]);
        let of_long: Vec<_> = pairs.clone().filter_map(long_outage::compare::headline).collect();
        let whose = if self.incidents.is_empty() { "" } else { " of the short outages" };
        let of_short = match (changed, self.costs.len()) {
            (_, 0) if !of_long.is_empty() => None,
            (_, 0) => Some("The two runs have no measurement in common.".to_owned()),
            (0, all) => Some(format!(
                "None of the {all} values{whose} differs by more than chance explains."
            )),
            (_, all) => Some(format!("{changed} of the {all} values{whose} changed.")),
        };
        let conclusion = of_long.into_iter().chain(of_short).collect::<Vec<_>>().join(" ");
        let mut table = Table::new(&["durability", "situation", "client", "rule"])
            .group("added ms (95 % interval)", &["BASE", "NEW"])
            .words(&[""])
            .with_note(
                "The table lists only the values that count as a cost in at least one of the runs.",
            );
        for Pair { new, base, changed } in &self.costs {
            if [base.finding, new.added.finding].contains(&Finding::Cost) {
                let mark = if *changed { "changed" } else { "" };
                let texts =
                    [new.rule.label().to_owned(), with_interval(base), with_interval(&new.added)];
                table.push(row_labels(new).into_iter().chain(texts).chain([mark.to_owned()]));
            }
        }
        let sides = [("BASE", &self.base), ("NEW", &self.new)];
        let mut blocks = vec![
            Block::Headline(conclusion),
            Block::Labelled(sides.map(|(label, path)| (label.to_owned(), path.clone())).into()),
            Block::List(self.different_settings.clone()),
        ];
        for (pair, sides) in self.incidents.iter().zip(pairs) {
            blocks.push(long_outage::compare::table(pair.incident, sides).into());
        }
        blocks.extend([table.into(), Block::Warnings(self.warnings.clone())]);
        blocks
    }
}
