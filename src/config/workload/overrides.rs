//! `--set KEY=VALUE`: edits a workload's TOML before it is validated.

use std::fmt;
use std::str::FromStr;

use toml::{Table, Value};

use super::{Matrix, unknown_keys};
use crate::config::keys;
use crate::config::keys::rebalance::varied::Varied;
use crate::config::keys::table::Table as _;
use crate::config::read::MAY_HOLD_LOGINS;
use crate::config::secrets;

/// The arrays of tables, whose entries are addressed by a number counted from 1.
const REPEATED: [&str; 3] = ["fault", "group_event", "part"];

/// One `KEY=VALUE`. An empty value removes the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Override {
    pub(crate) key: String,
    pub(crate) value: String,
}

impl FromStr for Override {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Override, Self::Err> {
        let (key, value) =
            text.split_once('=').ok_or("must be KEY=VALUE, such as load.repeats=5")?;
        Ok(Override { key: key.trim().to_owned(), value: value.trim().to_owned() })
    }
}

impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let may_hold_login = MAY_HOLD_LOGINS.iter().any(|name| self.key.ends_with(name));
        let value = if may_hold_login { secrets::HIDDEN } else { &self.value };
        write!(f, "--set {}", secrets::masked(&format!("{}={value}", self.key)))
    }
}

impl Override {
    /// Applies the override to `document`. Unknown keys within a table and invalid values are left
    /// for the workload's reader to report.
    pub(super) fn apply(&self, document: &mut Table) -> Result<(), String> {
        if !self.edit(document)? && self.value.is_empty() {
            return Err("an empty value removes a key, but this one is not set".to_owned());
        }
        Ok(())
    }

    /// Returns the key without its table.
    pub(super) fn bare_key(&self) -> &str {
        self.key.rsplit('.').next().unwrap_or_default()
    }

    /// Sets or removes the key in `document`, and returns whether it was set before.
    pub(super) fn edit(&self, document: &mut Table) -> Result<bool, String> {
        let is_table = |name| keys::tables().iter().any(|table| table.name == name);
        let was_set = match self.key.split('.').collect::<Vec<_>>()[..] {
            ["name"] => {
                let quoted = self.value.parse().ok().filter(Value::is_str);
                let name = quoted.unwrap_or_else(|| self.value.as_str().into());
                self.put(document, "name", name)
            }
            [name] if REPEATED.contains(&name) || is_table(name) => {
                self.put(document, name, literal(&self.value))
            }
            [key] => self.put_in_table(document, table_of(key)?, key)?,
            [name, key] if !REPEATED.contains(&name) => self.put_in_table(document, name, key)?,
            [name, number, key] if REPEATED.contains(&name) => {
                self.put(numbered(document, name, number)?, key, literal(&self.value))
            }
            // No workload key has a dot in its name, so this is the name of a Kafka setting, or a
            // mistake.
            [name, ..] if !REPEATED.contains(&name) => {
                let table = if is_table(name) { name } else { "" };
                let key = self.key[table.len()..].trim_start_matches('.');
                return Err(unknown_keys::problem(table, key));
            }
            _ => {
                return Err(
                    "must be KEY, TABLE.KEY, or TABLE.N.KEY for a fault, group_event or part"
                        .to_owned(),
                );
            }
        };
        Ok(was_set)
    }

    /// Sets `key` in `table`, or removes it if this override's value is empty. Returns whether the
    /// key was set before.
    fn put(&self, table: &mut Table, key: &str, value: Value) -> bool {
        match self.value.is_empty() {
            true => table.remove(key).is_some(),
            false => table.insert(key.to_owned(), value).is_some(),
        }
    }

    /// Sets `key` in the table `name`, and returns whether it was set before. A key that may stand
    /// in `[matrix]` as well as in `[cluster]`, `[load]` or `[group]` is first removed from each of
    /// those tables, so that it is not set twice.
    fn put_in_table(&self, document: &mut Table, name: &str, key: &str) -> Result<bool, String> {
        let mut was_set = false;
        let sharing = tables_sharing(key);
        if sharing.contains(&name) {
            for other in sharing {
                let table = document.get_mut(*other).and_then(Value::as_table_mut);
                was_set |= table.and_then(|table| table.remove(key)).is_some();
            }
        }
        let table = document.entry(name).or_insert_with(|| Table::new().into());
        let table = table.as_table_mut().ok_or_else(|| format!("{name} is not a table"))?;
        let value = if name == "matrix" { list(&self.value) } else { literal(&self.value) };
        Ok(self.put(table, key, value) || was_set)
    }
}

/// Returns `[matrix]` and the tables that may set `key` in its place, or nothing if the matrix
/// cannot vary `key`.
fn tables_sharing(key: &str) -> &'static [&'static str] {
    if Matrix::KEYS.contains(&key) {
        &["matrix", "cluster", "load"]
    } else if Varied::KEYS.contains(&key) {
        &["matrix", "group"]
    } else {
        &[]
    }
}

/// Returns the table of a key that was given without one. Keys of the offsets topic, of faults and
/// of group events always need their table.
fn table_of(key: &str) -> Result<&'static str, String> {
    let mut tables = keys::tables();
    tables.retain(|table| table.rows.iter().any(|row| row.name == key));
    let mut names: Vec<_> = tables.iter().map(|table| table.name).collect();
    names.retain(|name| *name != "offsets_topic" && !REPEATED.contains(name));
    match names[..] {
        [] => Err(unknown_keys::problem("", key)),
        [only] => Ok(only),
        _ if names.iter().all(|name| tables_sharing(key).contains(name)) => Ok("matrix"),
        _ => {
            let keys: Vec<_> = names.iter().map(|name| format!("{name}.{key}")).collect();
            Err(format!("is ambiguous; must be one of {}", keys.join(", ")))
        }
    }
}

fn numbered<'a>(
    document: &'a mut Table,
    name: &str,
    number: &str,
) -> Result<&'a mut Table, String> {
    let entries = match document.get_mut(name) {
        Some(Value::Array(entries)) => entries.as_mut_slice(),
        Some(single) => std::slice::from_mut(single),
        None => return Err(format!("the workload has no [[{name}]]")),
    };
    let problem = format!("the number of the {name} must be 1 to {}", entries.len());
    let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    index.and_then(|index| entries.get_mut(index)).and_then(Value::as_table_mut).ok_or(problem)
}

/// Parses `text` as a TOML value, or else takes it as a string, since a shell removes quotes.
fn literal(text: &str) -> Value {
    let value = text.parse().ok().filter(|value: &Value| !value.is_datetime());
    value.unwrap_or_else(|| text.into())
}

/// Parses `text` as a TOML value, or as a list `a,b` with or without brackets.
fn list(text: &str) -> Value {
    let inner = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let items: Vec<_> = inner.split(',').collect();
    // Keep `10,500/s` whole, so that it is rejected as in a file and not run as two rates.
    let is_thousands = |pair: &[&str]| {
        pair[0].parse::<u16>().is_ok_and(|number| number > 0)
            && pair[1].find(|c: char| !c.is_ascii_digit()) == Some(3)
            && pair[1][3..].starts_with('/')
    };
    if text.parse::<Value>().is_ok() || items.windows(2).any(is_thousands) {
        return literal(text);
    }
    Value::Array(items.iter().map(|item| literal(item.trim())).collect())
}
