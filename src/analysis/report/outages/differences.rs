//! What each rule adds to an event, so that the reader need not subtract the table's rows.

use super::{Group, Row};
use crate::analysis::report::document::Table;
use crate::analysis::report::rule_costs::{milliseconds, with_interval};
use crate::analysis::results::outages::Outage;
use crate::analysis::results::rule_costs::{
    Added, Client, EVENTS_MIN, Finding, Rule, Variant, events,
};

/// Returns what `rule` adds for `client`, if `group` has that client with and without the rule.
fn added(group: &Group<'_>, rule: Rule, client: Client) -> Option<Added> {
    let outages = |variant: Variant| -> Option<&[&Outage]> {
        let row: &Row<'_> = group.rows.iter().find(|row| row.variant == Some(variant))?;
        Some(if client.acks() == "all" { &row.acks_all } else { &row.acks_1 })
    };
    let added = events::added(client, outages(Variant::Kip966)?, outages(rule.control())?);
    added.added_ms.map(|_| added)
}

/// The table is empty unless the cells lack a rule.
pub(super) fn table(groups: &[Group<'_>]) -> Table {
    let note = format!(
        "Each value is KIP-966 less the same cluster without that rule, timed from the leader's \
         proposal or the follower's return. A finding needs {EVENTS_MIN} events on each side, which \
         `ackmark isr-cost` collects."
    );
    let mut table = Table::new(&[""])
        .group("added by each rule, ms (95 % interval)", &Client::ALL.map(Client::label))
        .with_note(note);
    for group in groups {
        let mut heading = Some(group.heading());
        for rule in Rule::ALL {
            let values = Client::ALL.map(|client| added(group, rule, client));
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

/// Returns a sentence for each rule that was switched off, with the most that it adds to any event.
pub(super) fn sentences(groups: &[Group<'_>]) -> Vec<String> {
    let sentence = |rule: Rule| {
        let values = groups.iter().flat_map(|group| {
            Client::ALL.into_iter().filter_map(move |client| {
                let added = added(group, rule, client)?;
                Some((added, added.added_ms?, client, group.event))
            })
        });
        let values: Vec<_> = values.collect();
        let name = rule.label();
        if !values.is_empty() && values.iter().all(|(added, ..)| added.finding == Finding::None) {
            return Some(format!("The {name} adds nothing to these events."));
        }
        let (added, ms, client, event) = values.into_iter().max_by(|one, other| {
            let is_cost = |added: &Added| added.finding == Finding::Cost;
            is_cost(&one.0).cmp(&is_cost(&other.0)).then(one.1.total_cmp(&other.1))
        })?;
        let (ms, client) = (milliseconds(ms), client.label());
        Some(match added.finding {
            Finding::Cost => format!("The {name} adds up to {ms} ms, to {client} when {event}."),
            _ => format!(
                "The cost of the {name} is undecided. Its largest estimate is {ms} ms, for {client} \
                 when {event}."
            ),
        })
    };
    Rule::ALL.into_iter().filter_map(sentence).collect()
}
