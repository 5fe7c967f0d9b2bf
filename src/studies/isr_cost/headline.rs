//! Writes the opening sentences on the short measurement of `isr-cost`, which give each rule's cost
//! in the first durability mode.

use super::plan::Situation;
use super::stored::{Cost, Record};
use crate::analysis::report::rule_costs::milliseconds;
use crate::analysis::results::rule_costs::{Client, EVENTS_MIN, Finding, Rule, Statistic};

/// The headline states a rule's largest added latency together with those that are within this
/// factor of it, as one range.
const ALIKE_FACTOR: f64 = 3.0;

/// The limit of any claim about `acks=all`, which a measurement with one partition cannot show.
const OTHER_PARTITIONS: &str = "Under Kafka's released rules, the gate also holds a producer's \
    acks=all writes to its other partitions.";

/// Returns the values that a headline may mention.
fn mentionable(record: &Record) -> Vec<&Cost> {
    let costs = record.findings.costs.iter().filter(|cost| cost.durability == record.first_mode());
    // A few slow records decide a p99, so the headline mentions a p99 only if it shows a cost.
    costs
        .filter(|cost| cost.statistic != Statistic::P99 || cost.added.finding == Finding::Cost)
        .collect()
}

/// Returns the range of milliseconds that the wait for the controller adds to an ISR change, if that
/// was found to be a cost.
pub(super) fn controller_wait_ms(record: &Record) -> Option<String> {
    let is_wait = |cost: &&Cost| {
        (cost.rule, cost.statistic, cost.added.finding)
            == (Rule::ControllerWait, Statistic::Held, Finding::Cost)
    };
    let waits_ms: Vec<f64> =
        mentionable(record).into_iter().filter(is_wait).map(added_ms).collect();
    (!waits_ms.is_empty()).then(|| span(waits_ms.into_iter()))
}

/// Says what the two rules cost with all replicas in sync, if that was measured often enough.
pub(super) fn in_sync(record: &Record) -> Option<String> {
    let mut costs = mentionable(record);
    costs.retain(|cost| cost.situation == Situation::Healthy);
    if costs.is_empty() || are_too_few(&costs) {
        return None;
    }
    let of_rule = |rule: Rule| {
        let is_own = |cost: &&Cost| cost.rule == rule && cost.added.finding == Finding::Cost;
        let own: Vec<&Cost> = costs.iter().copied().filter(is_own).collect();
        (!own.is_empty()).then(|| format!("The {} adds {}.", name(rule), clause(&own)))
    };
    // Only a p99 that shows a cost is among `costs`, so the other findings are about the p50.
    Some(match overall(&costs) {
        Finding::None => "With all replicas in sync, neither rule adds to the p50.".to_owned(),
        Finding::Undecided => "With all replicas in sync, no cost was found at the p50.".to_owned(),
        Finding::Cost => Rule::ALL.into_iter().filter_map(of_rule).collect::<Vec<_>>().join(" "),
    })
}

/// Returns the whole headline of the short measurement.
pub(super) fn of(record: &Record) -> String {
    let costs = mentionable(record);
    let of_rule = |rule: Rule| {
        let own: Vec<&Cost> = costs.iter().copied().filter(|cost| cost.rule == rule).collect();
        rule_sentence(rule, &own)
    };
    let [gate, wait] = Rule::ALL.map(of_rule);
    let sentences = [
        Some(gate),
        record
            .plan
            .paused_followers(Situation::BelowMinIsr)
            .ok()
            .map(|_| OTHER_PARTITIONS.to_owned()),
        Some(wait),
        unaffected(&costs),
    ];
    sentences.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Combines the findings of `costs`: `Finding::Cost` if any showed added latency, otherwise
/// `Finding::Undecided` if any was undecided, and otherwise `Finding::None`.
fn overall(costs: &[&Cost]) -> Finding {
    let findings: Vec<Finding> = costs.iter().map(|cost| cost.added.finding).collect();
    let gravest =
        [Finding::Cost, Finding::Undecided].into_iter().find(|finding| findings.contains(finding));
    gravest.unwrap_or(Finding::None)
}

fn added_ms(cost: &Cost) -> f64 {
    cost.added.added_ms.unwrap_or(0.0)
}

fn name(rule: Rule) -> &'static str {
    match rule {
        Rule::Gate => "min-ISR gate",
        Rule::ControllerWait => "wait for the controller",
    }
}

fn rule_sentence(rule: Rule, values: &[&Cost]) -> String {
    let name = name(rule);
    let costs = values.iter().copied().filter(|cost| cost.added.finding == Finding::Cost);
    let of_outages = costs.clone().filter(|cost| cost.statistic == Statistic::Held);
    let largest_ms = of_outages.clone().map(added_ms).fold(0.0, f64::max);
    let (main, lesser): (Vec<&Cost>, Vec<&Cost>) =
        of_outages.partition(|cost| added_ms(cost) * ALIKE_FACTOR >= largest_ms);
    let [p50, p99] = [Statistic::P50, Statistic::P99]
        .map(|statistic| costs.clone().filter(|cost| cost.statistic == statistic).collect());
    let groups = [main, lesser, p50, p99].into_iter().filter(|group| !group.is_empty());
    let Some(clauses) = groups.map(|group| clause(&group)).reduce(|a, b| format!("{a}, and {b}"))
    else {
        return match overall(values) {
            Finding::None => format!("The {name} adds nothing."),
            _ if are_too_few(values) => {
                format!("Too few events were usable to tell what the {name} costs.")
            }
            _ => format!("No cost of the {name} was found, but some values are undecided."),
        };
    };
    let of_acks_all: Vec<&Cost> =
        values.iter().copied().filter(|cost| cost.client.acks() == "all").collect();
    let rest = match overall(&of_acks_all) {
        Finding::None => ", and nothing to acks=all on that partition",
        Finding::Undecided if !are_too_few(&of_acks_all) => {
            "; no cost was found for acks=all on that partition"
        }
        Finding::Undecided | Finding::Cost => "",
    };
    format!("The {name} adds {clauses}{rest}.")
}

/// Returns whether any of `values` is based on too few outages or short measurements to draw a
/// conclusion.
fn are_too_few(values: &[&Cost]) -> bool {
    values.iter().any(|cost| cost.added.events < EVENTS_MIN)
}

/// Returns how much `costs` add, to whom and when, such as `1.1 ms to all reads in each outage`.
fn clause(costs: &[&Cost]) -> String {
    let has = |client: Client| costs.iter().any(|cost| cost.client == client);
    let group = |pair: [Client; 2], both: &'static str| match pair.map(has) {
        [true, true] => Some(both),
        [true, false] => Some(pair[0].label()),
        [false, true] => Some(pair[1].label()),
        [false, false] => None,
    };
    let clients = [
        group([Client::Acks1Writes, Client::AcksAllWrites], "all writes"),
        group([Client::Acks1Reads, Client::AcksAllReads], "all reads"),
    ];
    let clients = clients.into_iter().flatten().collect::<Vec<_>>().join(" and ");
    let is_in_both = |cost: &&Cost| {
        costs.iter().any(|other| other.client == cost.client && other.situation != cost.situation)
    };
    let when = match costs.first().map(|cost| cost.situation) {
        Some(first) if costs.iter().all(|cost| cost.situation == first) => first.phrase(),
        _ if costs.iter().all(is_in_both) => "in each outage",
        _ => "in an outage",
    };
    let is_of_tail = costs.iter().all(|cost| cost.statistic == Statistic::P99);
    let tail = if is_of_tail { "the p99 of " } else { "" };
    format!("{} ms to {tail}{clients} {when}", span(costs.iter().map(|cost| added_ms(cost))))
}

/// Formats the range of `values_ms`, such as `0.9 to 1.2`, or one number if both ends round to the
/// same.
pub(super) fn span(values_ms: impl Iterator<Item = f64> + Clone) -> String {
    let [low, high] =
        [f64::min, f64::max].map(|end| milliseconds(values_ms.clone().reduce(end).unwrap_or(0.0)));
    if low == high { low } else { format!("{low} to {high}") }
}

/// Returns the sentences which say that neither rule slows `acks=1` writes or a healthy cluster, as
/// far as the findings support that.
fn unaffected(costs: &[&Cost]) -> Option<String> {
    let finding = |is_part: fn(&Cost) -> bool| {
        let own: Vec<&Cost> = costs.iter().copied().filter(|cost| is_part(cost)).collect();
        (!are_too_few(&own)).then(|| overall(&own))
    };
    let writes = finding(|cost| cost.client == Client::Acks1Writes);
    let healthy = finding(|cost| cost.situation == Situation::Healthy);
    let parts = [(writes, "for acks=1 writes"), (healthy, "at the p50 with all replicas in sync")];
    let sentence = |wanted: Finding, opening: &str| {
        let own =
            parts.iter().filter(|(finding, _)| *finding == Some(wanted)).map(|(_, words)| *words);
        let own = own.collect::<Vec<_>>().join(", or ");
        (!own.is_empty()).then(|| format!("{opening} {own}."))
    };
    let sentences = [
        sentence(Finding::None, "Neither rule costs anything"),
        sentence(Finding::Undecided, "No cost was found"),
    ];
    sentences.into_iter().flatten().reduce(|first, second| format!("{first} {second}"))
}
