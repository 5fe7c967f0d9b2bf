//! Reports the delay that each replication rule (the min-ISR gate, the wait for the controller)
//! adds to an event, as the difference between the cells with and without the rule.

use super::{Group, Row};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::{milliseconds, with_interval};
use crate::analysis::results::outages::Outage;
use crate::analysis::results::rule_costs::{
    Added, Client, EVENTS_MIN, Finding, Rule, Variant, events,
};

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

/// Returns the table of the delay that the min-ISR gate and the wait for the controller each add.
/// The table is empty unless some cells ran without one of these rules.
pub(super) fn table(groups: &[Group<'_>]) -> Table {
    let note = format!(
        "Each value is KIP-966 minus the same cluster without that rule, timed from the leader's \
         proposal or the follower's return. A finding needs {EVENTS_MIN} events on each side, \
         which `ackmark isr-cost` collects."
    );
    let mut table = Table::new(&[""])
        .group("added by each rule, ms (95 % interval)", &Client::ALL.map(Client::label))
        .with_note(note);
    let count = tested(groups);
    for group in groups {
        let mut heading = Some(group.heading());
        for rule in Rule::ALL {
            let values = Client::ALL.map(|client| Some(added(group, rule, client)?.among(count)));
            if values.iter().all(Option::is_none) {
                continue;
            }
            if let Some(heading) = heading.take() {
                table.push_heading(heading);
            }
            let texts = values.map(|added| added.as_ref().map(with_interval));
            table.push([Some(rule.label().to_owned())].into_iter().chain(texts));
        }
    }
    table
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
    let (added, ms, client, group) = values
        .max_by(|one, other| rank(&one.0).cmp(&rank(&other.0)).then(one.1.total_cmp(&other.1)))?;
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
            format!(
                "The cost of the {name} is undecided, {reason}. Its largest estimate is {ms} ms, \
                 for {case}."
            )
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
