//! Selects a producer's settings from the sections of an INI file.
//!
//! Only the application knows which sections it merges. A setting is therefore used only if every
//! section that may describe the producer gives it the same value.

use std::collections::{BTreeMap, BTreeSet};

use super::application::Entries;
use super::{Setting, library, plain};
use crate::config::secrets::{self, NO_KEY};
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;

/// The section from which all others inherit. The lines before the first heading belong to it.
const DEFAULT: &str = "default";
/// The section that overrides [`DEFAULT`] for the producer.
const PRODUCER: &str = "producer";
const ADDRESSES: &str = "bootstrap.servers";

/// The values of one section, by the canonical names of their keys.
type Values<'a> = BTreeMap<&'static str, &'a str>;

/// Returns `entries` without headings, comments and the settings of other clients and libraries. A
/// setting on which the sections disagree is marked as uncertain (`doubt`). `notes` gets a line for
/// each setting that is left out although a producer would apply its key.
pub(super) fn select(entries: Entries, notes: &mut Vec<String>) -> Entries {
    let mut section = DEFAULT.to_owned();
    let mut all = Vec::new();
    for (key, setting) in entries.into_iter().filter(|(key, _)| !key.starts_with(';')) {
        match heading(&key, &setting.value) {
            Some(name) => section = name,
            None => all.push((section.clone(), key, setting)),
        }
    }
    let of_kafka: BTreeSet<_> = all
        .iter()
        .filter(|(section, key, _)| is_named_for_kafka(section) || is_only_kafkas(key))
        .map(|(section, ..)| section.clone())
        .collect();
    all.retain(|(section, key, setting)| {
        let Some((_, role)) = canonical(key) else { return true };
        let is_kept =
            of_kafka.contains(section) && (role == Role::Connection || !is_of_consumer(section));
        if !is_kept && role == Role::Applied {
            notes.push(format!("{}: not used: it is in {}", setting.origin, shown(section)));
        }
        is_kept
    });
    let overridden: BTreeSet<_> = all
        .iter()
        .filter_map(|(section, key, _)| canonical(key).filter(|_| section == PRODUCER))
        .map(|(name, _)| name)
        .collect();
    all.retain(|(section, key, _)| {
        section != DEFAULT || canonical(key).is_none_or(|(name, _)| !overridden.contains(name))
    });
    let doubts = doubts(&all);
    let marked = all.into_iter().map(|(_, key, setting)| {
        let doubt = canonical(&key).and_then(|(name, _)| doubts.get(name).cloned());
        (key, Setting { doubt, ..setting })
    });
    marked.collect()
}

/// Returns the lower-case name of a section, if the line with `key` and `value` is its heading.
fn heading(key: &str, value: &str) -> Option<String> {
    let line = format!("{} {value}", key.strip_prefix('[')?);
    let (name, rest) = line.split_once(']')?;
    let rest = rest.trim_start_matches([']', ' ']);
    (rest.is_empty() || rest.starts_with(['#', ';']))
        .then(|| name.trim_matches(['[', ' ']).to_lowercase())
}

/// Returns one name for all spellings of a client's `key`, and its role.
fn canonical(key: &str) -> Option<(&'static str, Role)> {
    let name = library::topic_key(key).map_or_else(|| plain(key).1, str::to_owned);
    let known = Client::Librdkafka.key(&name).or(keys::find(&name))?;
    Some((known.names[0], known.role))
}

fn is_named_for_kafka(section: &str) -> bool {
    section == DEFAULT || ["kafka", PRODUCER].iter().any(|word| section.contains(word))
}

/// Returns whether `key` is a client's key that other libraries do not have, unlike `retries`.
fn is_only_kafkas(key: &str) -> bool {
    canonical(key).is_some_and(|(name, _)| name.contains('.') || name == "acks")
}

fn is_of_consumer(section: &str) -> bool {
    section.contains("consumer") && !section.contains(PRODUCER)
}

fn shown(section: &str) -> String {
    let is_name = section.split(' ').all(secrets::is_name);
    format!("[{}]", if is_name { section } else { NO_KEY })
}

/// Returns the reason why a key's value is uncertain, for each key on which two sections disagree.
fn doubts(all: &[(String, String, Setting)]) -> BTreeMap<&'static str, String> {
    let mut sections = BTreeMap::<&str, Values<'_>>::new();
    let mut roles = BTreeMap::new();
    let mut tuned = BTreeSet::new();
    for (section, key, setting) in all {
        let Some((name, role)) = canonical(key) else { continue };
        let value = if name == "acks" && setting.value == "-1" { "all" } else { &setting.value };
        sections.entry(section).or_default().insert(name, value);
        roles.insert(name, role);
        tuned.extend((role == Role::Applied && section != DEFAULT).then_some(section.as_str()));
    }
    let addresses = sections.values().filter_map(|values| values.get(ADDRESSES));
    let has_several_clusters = addresses.collect::<BTreeSet<_>>().len() > 1;
    let doubt = |(name, role): (&'static str, Role)| {
        // A section that tunes a producer, or names a cluster of its own, also decides the keys
        // that it leaves out.
        let rivals = sections.iter().filter(|(section, values)| {
            values.contains_key(name)
                || match role {
                    Role::Connection => has_several_clusters && values.contains_key(ADDRESSES),
                    _ => tuned.contains(**section),
                }
        });
        let inherited = sections.get(DEFAULT).and_then(|values| values.get(name));
        let mut rivals = rivals.map(|(section, values)| (section, values.get(name).or(inherited)));
        let (first, value) = rivals.next()?;
        let (second, _) = rivals.find(|(_, other)| *other != value)?;
        let why = format!(
            "the sections {} and {} differ in it, so copy the one that applies into a file of its own",
            shown(first),
            shown(second)
        );
        Some((name, why))
    };
    roles.into_iter().filter_map(doubt).collect()
}
