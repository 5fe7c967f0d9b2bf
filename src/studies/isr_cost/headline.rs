//! Writes the two opening sentences of `isr-cost`, one on each rule, and the sentence on what the
//! rules cost with all replicas in sync.

use super::findings::{self, Finding, Occasion};
use super::long_outage::stored::{LongClient, LongOutage};
use super::long_outage::summary::{overload, when};
use super::plan::{RATE_PER_S, Situation};
use super::stored::{Curve, Record};
use crate::analysis::report::rule_costs::milliseconds;
use crate::analysis::report::words::{capitalised, listed};
use crate::analysis::results::rule_costs::{
    Client, EVENTS_MIN, Finding as Conclusion, Rule, Statistic,
};
use crate::studies::shared::summary::number;

/// The costs of the short measurement that are within this factor of each other are stated as one
/// range.
const ALIKE_FACTOR: f64 = 3.0;

/// The limit of any claim about `acks=all`, which a measurement with one partition cannot show.
const OTHER_PARTITIONS: &str = "; under Kafka's released rules, it also holds a producer's \
    acks=all writes to its other partitions";

/// Returns one sentence on the min-ISR gate and one on the wait for the controller.
pub(super) fn of(record: &Record) -> String {
    let gate = gate_in_incidents(record).unwrap_or_else(|| gate_in_short_outages(record));
    format!("{gate} {}", controller(record))
}

fn name(rule: Rule) -> &'static str {
    match rule {
        Rule::Gate => "the min-ISR gate",
        Rule::ControllerWait => "the wait for the controller",
    }
}

/// Says what the gate costs in each incident, beginning with those in which it closed.
fn gate_in_incidents(record: &Record) -> Option<String> {
    let all = findings::of(record);
    let timed = record.incidents.iter().filter(|long| !long.overloaded);
    let (gated, spared): (Vec<&LongOutage>, Vec<&LongOutage>) =
        timed.partition(|long| long.below_min_isr);
    let effect = |long: &LongOutage| {
        // `acks=all` clients of the same topic wait for the followers with or without the gate.
        let is_own = |one: &&Finding<'_>| {
            matches!(one.occasion, Occasion::Incident(own) if own.incident == long.incident)
                && matches!(one.client, LongClient::Acks1Reads | LongClient::OtherPartitions)
        };
        let costs = all.iter().filter(is_own).filter(|one| one.is_cost());
        let each: Vec<String> = costs
            .map(|one| format!("{} s to {}", number(one.added_ms() / 1e3), one.client.label()))
            .collect();
        match long.catch_up_ms.or(long.catch_up_per_s()) {
            _ if each.is_empty() => "adds less than 1 s".to_owned(),
            Some(_) => format!("adds {}", listed(&each)),
            None => format!("adds at least {}", listed(&each)),
        }
    };
    let gated = gated.into_iter().map(|long| (vec![long], effect(long)));
    let parts = gated.chain([(spared, "never closes and costs nothing".to_owned())]);
    let parts = parts.filter(|(alike, _)| !alike.is_empty());
    let clauses = parts.enumerate().map(|(index, (alike, effect))| {
        let gate = if index == 0 { name(Rule::Gate) } else { "it" };
        format!("{}, {gate} {effect}", when(&alike, index == 0))
    });
    let clauses = clauses.reduce(|first, second| format!("{first}; {second}"));
    clauses.map(|clauses| format!("{}.", capitalised(&clauses))).or_else(|| overload(record))
}

pub(super) fn gate_in_short_outages(record: &Record) -> String {
    let can_close = record.plan.paused_followers(Situation::BelowMinIsr).is_ok();
    let limit = if can_close { OTHER_PARTITIONS } else { "" };
    format!("{}{limit}.", in_short_outages(record, Rule::Gate))
}

/// Says how many commits each client waits for, or else what the wait for one controller adds.
fn controller(record: &Record) -> String {
    let commit = record.findings.commit.map(|commit| milliseconds(commit.total_ms));
    let commit = commit.map(|ms| format!("; a commit takes {ms} ms here")).unwrap_or_default();
    if let Some(waits) = commits_waited_for(&record.findings.controller_curves) {
        return format!("In an outage at {RATE_PER_S} records/s, {waits}{commit}.");
    }
    if !record.modes.is_empty() {
        return format!("{}{commit}.", in_short_outages(record, Rule::ControllerWait));
    }
    match record.incidents.iter().find_map(LongOutage::rejoining) {
        Some(wait) => format!("The wait for the controller delays an ISR change by {wait}."),
        None => "The wait for the controller was not measured.".to_owned(),
    }
}

/// Returns the most commits that each client waits for in either kind of outage, the highest first.
fn commits_waited_for(curves: &[Curve]) -> Option<String> {
    let most = |client: Client| {
        let own = curves.iter().filter(|curve| curve.client == client);
        own.max_by(|one, other| one.commits.total_cmp(&other.commits))
    };
    let tenths = |curve: &Curve| (10.0 * curve.commits).round() as u64;
    let mut curves: Vec<&Curve> = Client::ALL.into_iter().filter_map(most).collect();
    curves.sort_by_key(|curve| std::cmp::Reverse(tenths(curve)));
    let groups = curves.chunk_by(|one, other| tenths(one) == tenths(other));
    let clauses = groups.enumerate().map(|(index, alike)| {
        let who = clients(&alike.iter().map(|curve| curve.client.into()).collect::<Vec<_>>());
        let reaches = alike.iter().map(|curve| curve.commits_high - curve.commits);
        let reach = (100.0 * reaches.fold(0.0, f64::max)).ceil() / 100.0;
        let count = format!("{:.1} (±{reach:.2})", tenths(alike[0]) as f64 / 10.0);
        match index {
            0 => format!("{who} wait for {count} of the controller's commits"),
            _ => format!("{who} for {count}"),
        }
    });
    clauses.reduce(|first, second| format!("{first}, and {second}"))
}

/// Returns the short measurement's findings with `statistic`.
fn short(record: &Record, statistic: Statistic) -> Vec<Finding<'_>> {
    let mut own = findings::of(record);
    own.retain(|one| matches!(one.occasion, Occasion::Short(_, other) if other == statistic));
    own
}

/// Says what `rule` adds in the short outages, without the full stop.
fn in_short_outages(record: &Record, rule: Rule) -> String {
    let (statistic, opening) = match record.plan.outages().is_empty() {
        true => (Statistic::P50, "With all replicas in sync".to_owned()),
        false => (Statistic::Held, format!("In outages of {} ms", record.plan.outage_ms)),
    };
    let mut own = short(record, statistic);
    own.retain(|one| one.rule == rule);
    let name = name(rule);
    match amounts(&own, "") {
        Some(costs) => format!("{opening} at {RATE_PER_S} records/s, {name} adds {costs}"),
        None if are_too_few(&own) => {
            format!("Too few events were usable to tell what {name} costs")
        }
        None if are_all_none(&own) => format!("{opening}, {name} adds nothing"),
        None => format!("No cost of {name} was found, but some values are undecided"),
    }
}

/// Says what the two rules cost with all replicas in sync, if that was measured often enough. A few
/// slow records decide a p99, so it is mentioned only if it shows a cost.
pub(super) fn in_sync(record: &Record) -> Option<String> {
    let [p50, p99] = [Statistic::P50, Statistic::P99].map(|statistic| short(record, statistic));
    let mut costs: Vec<String> = Vec::new();
    for rule in Rule::ALL {
        for (all, what) in [(&p50, "the p50 of "), (&p99, "the p99 of ")] {
            let own: Vec<_> = all.iter().copied().filter(|one| one.rule == rule).collect();
            costs.extend(amounts(&own, what).map(|added| format!("{} adds {added}", name(rule))));
        }
    }
    let outcome = match costs.is_empty() {
        false => listed(&costs),
        true if are_too_few(&p50) => return None,
        true if are_all_none(&p50) => "neither rule adds to the p50".to_owned(),
        true => "no cost was found at the p50".to_owned(),
    };
    Some(format!("With all replicas in sync, {outcome}."))
}

fn are_too_few(findings: &[Finding<'_>]) -> bool {
    findings.is_empty() || findings.iter().any(|one| one.added.events < EVENTS_MIN)
}

fn are_all_none(findings: &[Finding<'_>]) -> bool {
    findings.iter().all(|one| one.added.finding == Conclusion::None)
}

/// Returns how much the costs among `findings` add to `what` of which clients, such as `96 ms to
/// acks=1 reads below min ISR`, or `None` if there is no cost.
fn amounts(findings: &[Finding<'_>], what: &str) -> Option<String> {
    let costs = findings.iter().copied().filter(|one| one.is_cost());
    let largest_ms = costs.clone().map(|one| one.added_ms()).reduce(f64::max)?;
    let (main, lesser): (Vec<Finding<'_>>, Vec<Finding<'_>>) =
        costs.partition(|one| one.added_ms() * ALIKE_FACTOR >= largest_ms);
    let occasion = main.first()?.occasion;
    let situation = match occasion {
        Occasion::Short(situation, Statistic::Held)
            if main.iter().all(|one| one.occasion == occasion) =>
        {
            format!(" {}", situation.phrase())
        }
        _ => String::new(),
    };
    let who = clients(&main.iter().map(|one| one.client).collect::<Vec<_>>());
    let rest = amounts(&lesser, what).map(|rest| format!(", and {rest}")).unwrap_or_default();
    let range = span(main.iter().map(|one| one.added_ms()));
    Some(format!("{range} ms to {what}{who}{situation}{rest}"))
}

/// Names `clients`, such as `acks=all writes and all reads`.
fn clients(clients: &[LongClient]) -> String {
    let group = |pair: [LongClient; 2], both: &'static str| match pair
        .map(|client| clients.contains(&client))
    {
        [true, true] => Some(both),
        [true, false] => Some(pair[0].label()),
        [false, true] => Some(pair[1].label()),
        [false, false] => None,
    };
    let groups = [
        group([LongClient::Acks1Writes, LongClient::AcksAllWrites], "all writes"),
        group([LongClient::Acks1Reads, LongClient::AcksAllReads], "all reads"),
    ];
    groups.into_iter().flatten().collect::<Vec<_>>().join(" and ")
}

/// Formats the range of `values_ms`, such as `0.9 to 1.2`, or one number if both ends round to the
/// same.
pub(super) fn span(values_ms: impl Iterator<Item = f64> + Clone) -> String {
    let [low, high] =
        [f64::min, f64::max].map(|end| milliseconds(values_ms.clone().reduce(end).unwrap_or(0.0)));
    if low == high { low } else { format!("{low} to {high}") }
}
