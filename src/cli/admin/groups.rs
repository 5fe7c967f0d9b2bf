//! `ackmark groups`: lists, describes or deletes consumer groups.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::{AdminError, ClusterArguments, table};
use crate::cli::exit::{Exit, Failure};
use crate::load::client::groups::{Brokers, Group, ListedGroup};

/// List, describe or delete consumer groups
#[derive(Debug, Args)]
pub struct GroupsArguments {
    /// Whether to list, describe or delete groups
    #[arg(value_enum)]
    action: Action,
    /// Group ids, for describe and delete
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// List every group with its state and coordinator
    List,
    /// Show the groups' members, their assigned partitions, and the committed offsets
    Describe,
    /// Delete empty groups and their offsets
    Delete,
}

#[derive(Debug, Serialize)]
struct Listed {
    groups: Vec<ListedGroup>,
}

#[derive(Debug, Serialize)]
struct Described {
    groups: Vec<Group>,
}

/// The JSON output of `groups delete`.
#[derive(Debug, Serialize)]
struct Done<'a> {
    action: &'static str,
    groups: &'a [String],
}

/// Runs `ackmark groups`.
pub fn run(arguments: &GroupsArguments) -> Result<Exit, Failure> {
    let text = answer(arguments)?;
    crate::cli::print(&text)?;
    Ok(Exit::Done)
}

pub(super) fn answer(arguments: &GroupsArguments) -> Result<String, AdminError> {
    let GroupsArguments { action, groups, cluster } = arguments;
    if (*action == Action::List) != groups.is_empty() {
        let message = "name groups to describe or delete; list takes none";
        return Err(AdminError::Usage(message.to_owned()));
    }
    let mut brokers = Brokers::of(cluster.connect()?)?;
    match action {
        Action::List => {
            let listed = Listed { groups: brokers.groups()? };
            Ok(cluster.render(&listed, |listed| list(&listed.groups)))
        }
        Action::Describe => {
            let described: Result<_, _> =
                groups.iter().map(|group| brokers.describe(group)).collect();
            let described = Described { groups: described? };
            Ok(cluster.render(&described, |described| {
                described.groups.iter().map(describe).collect::<Vec<_>>().join("\n")
            }))
        }
        Action::Delete => {
            groups.iter().try_for_each(|group| brokers.delete(group))?;
            Ok(cluster.render(&Done { action: "delete", groups }, |done| {
                done.groups.iter().map(|group| format!("deleted group {group}\n")).collect()
            }))
        }
    }
}

fn or_none(text: &str) -> String {
    if text.is_empty() { table::NONE.to_owned() } else { text.to_owned() }
}

fn list(groups: &[ListedGroup]) -> String {
    if groups.is_empty() {
        return "there are no groups\n".to_owned();
    }
    let rows = groups.iter().map(|group| {
        let coordinator = group.coordinator.to_string();
        vec![group.group.clone(), group.state.clone(), or_none(&group.protocol_type), coordinator]
    });
    table::render(&["group", "state", "type", "coordinator"], rows)
}

/// Formats `group` as a heading line, a table of its members, and a table of its committed offsets.
fn describe(group: &Group) -> String {
    let ListedGroup { group: name, state, protocol_type, coordinator } = &group.listed;
    let (kind, protocol) = (or_none(protocol_type), or_none(&group.protocol));
    let mut text = format!(
        "group {name}  state {state}  type {kind}  protocol {protocol}  coordinator {coordinator}\n"
    );
    if !group.members.is_empty() {
        let rows = group.members.iter().map(|member| {
            let assigned = member.assigned.as_ref().map_or("not readable".to_owned(), partitions);
            let instance = or_none(member.instance.as_deref().unwrap_or_default());
            vec![member.member.clone(), instance, or_none(&member.client), assigned]
        });
        text.push_str(&table::render(&["member", "instance", "client", "assigned"], rows));
    }
    if !group.offsets.is_empty() {
        let offsets = group.offsets.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, offset)| {
                vec![topic.clone(), partition.to_string(), offset.to_string()]
            })
        });
        text.push_str(&table::render(&["topic", "partition", "committed offset"], offsets));
    }
    text
}

/// Formats a member's assigned partitions as `orders: 0,1  clicks: 4`, or as `-` if there are none.
fn partitions(topics: &BTreeMap<String, Vec<i32>>) -> String {
    let topics = topics.iter().map(|(topic, ids)| format!("{topic}: {}", table::ids(ids)));
    or_none(&topics.collect::<Vec<_>>().join("  "))
}
