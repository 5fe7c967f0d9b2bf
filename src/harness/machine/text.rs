//! Reads and parses the small text files of /proc and /sys.
//!
//! A file that is absent, unreadable or malformed gives `None`, which reports print as `unknown`. A
//! missing fact is thus neither omitted nor fatal.

use std::path::Path;

use serde_json::Value;

/// The placeholder in reports for a fact that the host does not expose.
pub(super) const UNKNOWN: &str = "unknown";

/// Reads a file and returns its text without surrounding white space.
pub(super) fn read(path: impl AsRef<Path>) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

/// Reads a file that holds one number.
pub(super) fn read_number(path: impl AsRef<Path>) -> Option<u64> {
    read(path)?.parse().ok()
}

/// Reads a file that holds `0` or `1` as a boolean.
pub(super) fn read_flag(path: impl AsRef<Path>) -> Option<bool> {
    match read(path)?.as_str() {
        "0" => Some(false),
        "1" => Some(true),
        _ => None,
    }
}

/// Converts a fact to JSON, with the string `unknown` for `None`.
pub(super) fn json<T: Into<Value>>(fact: Option<T>) -> Value {
    fact.map_or_else(|| Value::from(UNKNOWN), Into::into)
}

/// Formats a fact: its value, or the word `unknown`.
pub(super) fn shown<T: ToString>(fact: Option<T>) -> String {
    fact.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}

/// Returns the bracketed word of a sysfs choice such as `none [mq-deadline] kyber`, or the whole
/// text if that is a single word.
pub(super) fn chosen(text: &str) -> Option<&str> {
    let between = text.split_once('[').and_then(|(_, rest)| rest.split_once(']'));
    match between {
        Some((word, _)) => Some(word),
        None => (!text.is_empty() && !text.contains(char::is_whitespace)).then_some(text),
    }
}

/// Returns the value of `key` in a text whose lines have the form `key : value` or `key: value`.
pub(super) fn field<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        (name.trim() == key).then(|| value.trim())
    })
}

/// Counts the CPUs in a CPU list such as `0-3,8`.
pub(super) fn list_count(list: &str) -> Option<usize> {
    list.split(',').map(range_count).sum()
}

fn range_count(range: &str) -> Option<usize> {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let (first, last): (usize, usize) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
    (first <= last).then(|| last - first + 1)
}
