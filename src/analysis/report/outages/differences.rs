//! Reports the delay that each replication rule (the min-ISR gate, the wait for the controller)
//! adds to an event, as the difference between the cells with and without the rule.

use super::{Group, Row};
use crate::analysis::report::document::{Block, Table};
use crate::analysis::report::rule_costs::{milliseconds, with_interval};
use crate::analysis::results::outages::Outage;
use crate::analysis::results::rule_costs::{
    Added, Client, EVENTS_MIN, Finding, Rule, Variant, events,
};

/// The fraction of an outage's length below which a difference without a confidence interval is not
/// shown. The few events behind such a difference vary by about that much.
const SHOWN_FRACTION_MIN: f64 = 0.1;

/// Returns whether `added` is left out of the reports, because it has no confidence interval and is
/// small beside the outage of `group`.
fn is_left_out(added: &Added, group: &Group<'_>) -> bool {
    let shown_min_ms = SHOWN_FRACTION_MIN * group.fault_ns() / 1e6;
    added.interval_ms().is_none() && added.added_ms.is_some_and(|ms| ms.abs() < shown_min_ms)
}

/// Returns the delay that `rule` adds for `client`, if `group` has that client with and without the
/// rule.
fn added(group: &Group<'_>, rule: Rule, client: Client) -> Option<Added> {
    let outages = |variant: Variant| -> Option<&[&Outage]> {
        let row: &Row<'_> = group.rows.iter().find(|row| row.variant == Some(variant))?;
        Some(if client.acks() == "all" { &row.acks_all } else { &row.acks_1 })
    };
    let added = events::added(client, outages(Variant::Kip966)?, outages(rule.control())?);
    added.added_ms.map(|_| added)
}

/// Returns the number of differences that `groups` have, all of which are tested together.
fn tested(groups: &[Group<'_>]) -> usize {
    let pairs = Rule::ALL.into_iter().flat_map(|rule| Client::ALL.map(|client| (rule, client)));
    let of_pair =
        |(rule, client)| groups.iter().filter_map(move |group| added(group, rule, client));
    pairs.flat_map(of_pair).count()
}

/// Returns the table of the delay that the min-ISR gate and the wait for the controller each add,
/// and a note if it leaves out any value. Both are empty unless some cells ran without one of these
/// rules.
pub(super) fn table(groups: &[Group<'_>]) -> Block {
    let note = format!(
        "Each value is a cluster with both rules minus the same cluster without that rule, timed \
         from the leader's proposal or the follower's return. A finding needs {EVENTS_MIN} events \
         on each side, which `ackmark isr-cost` collects."
    );
    let mut table = Table::new(&[""])
        .group("added by each rule, ms (95 % interval)", &Client::ALL.map(Client::label))
        .with_note(note);
    let count = tested(groups);
    let mut shown_count = 0;
    for group in groups {
        let mut heading = Some(group.heading());
        for rule in Rule::ALL {
            let values = Client::ALL.map(|client| Some(added(group, rule, client)?.among(count)));
            let shown = values.iter().flatten().filter(|added| !is_left_out(added, group)).count();
            if shown == 0 {
                continue;
            }
            shown_count += shown;
            if let Some(heading) = heading.take() {
                table.push_heading(heading);
            }
            let text = |added: Added| match is_left_out(&added, group) {
                true => String::new(),
                false => with_interval(&added),
            };
            let texts = values.map(|added| added.map(text));
            table.push([Some(rule.label().to_owned())].into_iter().chain(texts));
        }
    }
    let omission = "The delay that a rule adds is left out where it has no interval and is under a \
                    tenth of the outage.";
    Block::group(vec![table.into(), Block::note(if shown_count < count { omission } else { "" })])
}

/// Returns a paragraph for each replication rule (the min-ISR gate, the wait for the controller)
/// that was switched off in some cells, with the most that it adds to any event.
pub(super) fn sentences(groups: &[Group<'_>]) -> Vec<String> {
    Rule::ALL.into_iter().filter_map(|rule| largest_cost(groups, rule)).collect()
}

/// States the largest delay that `rule` was shown to add to an event or, if none was shown, its
/// largest inconclusive estimate or that it adds nothing.
fn largest_cost(groups: &[Group<'_>], rule: Rule) -> Option<String> {
    let count = tested(groups);
    let values = groups.iter().flat_map(|group| {
        Client::ALL.into_iter().filter_map(move |client| {
            let added = added(group, rule, client)?.among(count);
            Some((added, added.added_ms?, client, group))
        })
    });
    let rank = |added: &Added| match added.finding {
        Finding::None => 0,
        Finding::Undecided => 1,
        Finding::Cost => 2,
    };
    let (added, ms, client, group) = values.max_by(|one, other| {
        let [is_one_named, is_other_named] =
            [one, other].map(|(added, ms, _, group)| *ms > 0.0 && !is_left_out(added, group));
        let by_finding = rank(&one.0).cmp(&rank(&other.0));
        by_finding.then(is_one_named.cmp(&is_other_named)).then(one.1.total_cmp(&other.1))
    })?;
    let (name, ms) = (rule.label(), milliseconds(ms));
    let case = format!("{} when {}", client.label(), situation(group, groups));
    Some(match added.finding {
        Finding::None => format!("The {name} adds nothing to these events."),
        Finding::Cost => format!("The {name} adds up to {ms} ms, to {case}."),
        Finding::Undecided => {
            let reason = match added.events {
                events if events < EVENTS_MIN => {
                    format!("with {events} of the {EVENTS_MIN} events that a finding needs")
                }
                _ => "since its interval is too wide".to_owned(),
            };
            let estimate = match is_left_out(&added, group) {
                true => {
                    "Each estimate without an interval is under a tenth of the outage".to_owned()
                }
                false => format!("Its largest estimate is {ms} ms, for {case}"),
            };
            format!("The cost of the {name} is undecided, {reason}. {estimate}.")
        }
    })
}

/// Names the event of `group`, and those of its conditions that not all `groups` share.
fn situation(group: &Group<'_>, groups: &[Group<'_>]) -> String {
    let varies =
        |condition: &&String| groups.iter().any(|other| !other.conditions.contains(condition));
    let own: Vec<&str> = group.conditions.iter().filter(varies).map(String::as_str).collect();
    match own.is_empty() {
        true => group.event.to_owned(),
        false => format!("{} ({})", group.event, own.join(", ")),
    }
}
