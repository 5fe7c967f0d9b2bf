//! Distinguishes a producer's configuration from other text, by whether it has a known key.
//!
//! Any text is a valid properties file, in which the first word of each line is a key. Without this
//! check, a log that lacks a producer's settings would be read as a producer with default settings.

use std::collections::BTreeSet;

use super::properties::is_connection_key;
use super::{ClientFile, Setting, documents, library, log, plain, spring, unread, with_line_feeds};
use crate::config::setup::keys;

/// Keys that identify a producer's settings, because neither a consumer nor an admin client has
/// them.
const PRODUCER_ONLY_KEYS: [&str; 4] = ["acks", "batch.size", "compression.type", "linger.ms"];

/// Fails if `text` has content but no known key, or looks like a log that lacks a producer's
/// settings. `read` is the result of parsing `text`. A key that `affects_load` accepts, such as a
/// misspelt producer key, also counts as known.
pub(super) fn require_known_key(
    file: &str,
    text: &str,
    read: &ClientFile,
    affects_load: fn(&str) -> bool,
) -> Result<(), String> {
    let is_refused_later =
        read.application.as_ref().is_some_and(|application| application.refusal.is_some());
    if read.is_log() || is_refused_later {
        return Ok(());
    }
    let text = &with_line_feeds(text);
    if log::has_end_of_block(text)
        && !PRODUCER_ONLY_KEYS.iter().any(|key| read.settings.contains_key(*key))
    {
        return Err(log::without_block(file));
    }
    let assigned = text.lines().filter_map(|line| Some(line.split_once('=')?.0.trim())).collect();
    let is_known = |key: &str, setting: &Setting| is_known(key, setting, &assigned, affects_load);
    // Search both the parsed settings and the file's text. Only the parsed settings have a
    // framework's defaults and the keys from profile files, and only the text has the keys of
    // inactive profiles.
    let has_known_key = read.settings.iter().any(|(key, setting)| is_known(key, setting))
        || documents(file, text)?.iter().flatten().any(|(key, setting)| is_known(key, setting));
    if has_known_key || !has_content(text) {
        return Ok(());
    }
    Err(format!(
        "{file}: has no key of a Kafka producer: must be a client's or a framework's configuration, or a \
         log with `ProducerConfig values:`. {}. To test the defaults, leave --producer-config out",
        log::WHEN_LOGGED
    ))
}

/// Returns whether `text` has more than blank lines, comments and empty YAML or JSON documents.
fn has_content(text: &str) -> bool {
    text.lines().map(str::trim).any(|line| {
        !line.starts_with(['#', '!']) && !["", "---", "...", "{", "}", "{}"].contains(&line)
    })
}

/// Returns whether the entry `key` shows that the text is a client's configuration.
///
/// A client's own key with a dot in it always does. A key that only resembles Kafka's may be a
/// field of a logged object, so it counts only outside an array and with a single value. `assigned`
/// holds the keys that are followed by an equals sign in the text.
fn is_known(
    key: &str,
    setting: &Setting,
    assigned: &BTreeSet<&str>,
    affects_load: fn(&str) -> bool,
) -> bool {
    let name = plain(key).1;
    let value = setting.value.split(" #").next().unwrap_or_default().trim();
    // A list of brokers may have a space after each comma.
    let has_words = value.replace(", ", ",").contains(char::is_whitespace);
    let is_one_value = !value.is_empty() && !has_words && !value.ends_with(',');
    if keys::find(&name).is_some() {
        // A key without a dot, such as `DEBUG` or `Retries`, can also begin a log line, so check
        // its value.
        let is_valid = match name.as_str() {
            "acks" | "retries" => {
                value.parse::<i64>().is_ok() || value == "all" || value.starts_with("${")
            }
            "debug" => library::is_debug_list(value),
            _ => is_one_value,
        };
        return key.contains('.') || is_valid || assigned.contains(key);
    }
    let is_like_kafkas =
        is_connection_key(&name) || affects_load(&name) || unread::has_client_key(key, setting);
    let is_setting = is_one_value && !key.starts_with('[') && setting.shown_key().is_some();
    spring::is_kafka_key(key) || unread::is_tuning_block(setting) || (is_like_kafkas && is_setting)
}
