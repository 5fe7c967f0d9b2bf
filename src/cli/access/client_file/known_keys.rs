//! Tells a producer's configuration from other text, by whether it has a known key.
//!
//! Any text is a valid properties file, in which the first word of each line is a key. A log without a
//! producer's settings would therefore be read as a producer that has the defaults.

use std::collections::BTreeSet;

use super::{ClientFile, documents, dotted, log, plain, spring, with_line_feeds};
use crate::cli::access::Setting;
use crate::cli::access::properties::is_of_connection;
use crate::config::setup::keys;

/// What librdkafka's key `debug` can list. Any other text after that word is a line of a log.
const DEBUG_CONTEXTS: &str = "admin all assignor broker cgrp conf consumer eos feature fetch generic \
    interceptor metadata mock msg plugin protocol queue security telemetry topic";
/// A consumer or an admin client has none of these keys.
const ONLY_OF_PRODUCERS: [&str; 4] = ["acks", "batch.size", "compression.type", "linger.ms"];

/// Refuses a `text` that has content but no known key. `read` is what was parsed from it, and
/// `bears_on_load` accepts the further keys that a verdict names, such as misspelt ones.
pub(in crate::cli::access) fn require_known_key(
    file: &str,
    text: &str,
    read: &ClientFile,
    bears_on_load: fn(&str) -> bool,
) -> Result<(), String> {
    let is_refused_later =
        read.application.as_ref().is_some_and(|application| application.refusal.is_some());
    if read.is_log() || is_refused_later {
        return Ok(());
    }
    let text = &with_line_feeds(text);
    if log::has_end_of_block(text)
        && !ONLY_OF_PRODUCERS.iter().any(|key| read.settings.contains_key(*key))
    {
        return Err(log::without_block(file));
    }
    let assigned = text.lines().filter_map(|line| Some(line.split_once('=')?.0.trim())).collect();
    let is_known = |key: &str, setting: &Setting| is_known(key, setting, &assigned, bears_on_load);
    // A framework's defaults and other files appear only in the result, and the keys of an inactive
    // profile only in the text.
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

/// Whether `text` has more than blank lines, comments and empty documents of YAML or JSON.
fn has_content(text: &str) -> bool {
    text.lines().map(str::trim).any(|line| {
        !line.starts_with(['#', '!']) && !["", "---", "...", "{", "}", "{}"].contains(&line)
    })
}

/// A dotted name from the clients' tables always counts. A key that only looks like Kafka's can also be a
/// field of a logged object, so it counts only outside an array, and if one value follows it.
/// `assigned` has the keys that an equals sign follows.
fn is_known(
    key: &str,
    setting: &Setting,
    assigned: &BTreeSet<&str>,
    bears_on_load: fn(&str) -> bool,
) -> bool {
    let name = plain(key).1;
    let value = setting.value.split(" #").next().unwrap_or_default().trim();
    // A list of brokers may have a space after each comma.
    let has_words = value.replace(", ", ",").contains(char::is_whitespace);
    let is_one_value = !value.is_empty() && !has_words && !value.ends_with(',');
    if keys::find(&name).is_some() {
        // A word such as `DEBUG` or `Retries` can also begin a line of a log.
        let is_valid = match name.as_str() {
            "acks" | "retries" => {
                value.parse::<i64>().is_ok() || value == "all" || value.starts_with("${")
            }
            "debug" => value
                .split(',')
                .all(|word| DEBUG_CONTEXTS.split(' ').any(|context| context == word.trim())),
            _ => is_one_value,
        };
        return key.contains('.') || is_valid || assigned.contains(key);
    }
    let is_like_kafkas = is_of_connection(&name) || bears_on_load(&name) || ends_in_known_key(key);
    let is_setting = is_one_value && !key.starts_with('[') && setting.shown_key().is_some();
    spring::is_kafka_key(key) || (is_like_kafkas && is_setting)
}

/// Whether `key` is a client's under a prefix that is not read, as Quarkus' `kafka.bootstrap.servers` is.
/// A client id does not count, since many programs have one.
fn ends_in_known_key(key: &str) -> bool {
    let name = format!(".{}", dotted(key));
    let mut endings = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
    endings
        .any(|ending| ending.contains('.') && ending != "client.id" && keys::find(ending).is_some())
}
