//! Rewrites unambiguous TOML shapes into the ones the readers expect, keeping source positions.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::config::keys::hosts::Host;

/// The names of arrays of tables. A single `[fault]` is read as `[[fault]]`.
const REPEATED_TABLES: [&str; 4] = ["fault", "group_event", "host", "part"];
/// The keys that hold comma-separated text. A list of strings is read as such text.
const COMMA_SEPARATED: [&str; 4] = ["zones", "controllers", "voters", "allow_from"];

pub(super) fn normalise(table: &mut DeTable<'_>) {
    for (key, value) in table.iter_mut() {
        let key: &str = key.get_ref();
        match value.get_mut() {
            DeValue::Table(_) if REPEATED_TABLES.contains(&key) => make_list(value),
            DeValue::Table(matrix) if key == "matrix" => {
                matrix.iter_mut().for_each(|(_, values)| make_list(values));
            }
            DeValue::Table(inner) => normalise(inner),
            DeValue::Array(items) => {
                if let Some(single) = single_value(key, items) {
                    *value.get_mut() = single;
                }
            }
            _ => {}
        }
        if let ("host", DeValue::Array(hosts)) = (key, value.get_mut()) {
            for host in hosts.iter_mut() {
                join_directories(host.get_mut());
            }
        }
    }
}

/// Joins a host's list of `data` directories into one string. Returns `None` unless `data` is a
/// list of strings.
fn join_directories(host: &mut DeValue<'_>) -> Option<()> {
    let DeValue::Table(host) = host else { return None };
    let data = host.get_mut("data")?.get_mut();
    let items = data.as_array().filter(|items| !items.is_empty())?;
    let paths: Option<Vec<_>> = items.iter().map(|item| item.get_ref().as_str()).collect();
    *data = DeValue::String(paths?.join(Host::SEPARATOR).into());
    Some(())
}

fn make_list(value: &mut Spanned<DeValue<'_>>) {
    if !value.get_ref().is_array() {
        *value.get_mut() = DeValue::Array([value.clone()].into_iter().collect());
    }
}

fn single_value<'a>(key: &str, items: &[Spanned<DeValue<'a>>]) -> Option<DeValue<'a>> {
    match items {
        [only] if !only.get_ref().is_table() => Some(only.get_ref().clone()),
        _ if COMMA_SEPARATED.contains(&key) => {
            let texts: Option<Vec<_>> = items.iter().map(|item| item.get_ref().as_str()).collect();
            Some(DeValue::String(texts?.join(",").into()))
        }
        _ => None,
    }
}
