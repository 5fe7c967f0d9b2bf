//! Recognises a file that has a producer's settings in a form that ackmark does not read: under an
//! application's own prefix, in another spelling, or inside a block of text.
//!
//! Such a file is refused, because its producers would otherwise be tested with the defaults.

use std::collections::BTreeMap;

use super::application::SEE_LOG;
use super::{Setting, dotted, is_known};
use crate::config::secrets;
use crate::config::setup::keys::{self, Key, Role};
use crate::config::workload::Client;

/// The applied keys that other libraries have too, so that they count only under a prefix with one
/// of [`PRODUCER_WORDS`].
const COMMON_KEYS: [&str; 7] = [
    "batch.size",
    "compression.type",
    "max.request.size",
    "message.max.bytes",
    "retries",
    "send.buffer.bytes",
    "socket.send.buffer.bytes",
];
/// The keys that are not applied, but with which any value changes the requests.
const DECISIVE_KEYS: [&str; 2] = ["partitioner.class", "transactional.id"];
pub(super) const PRODUCER_WORDS: [&str; 3] = ["kafka", "outgoing", "producer"];
/// The words in a prefix that show that a key is not the producer's. Debezium has a second producer
/// for its schema history, and many applications have one for a dead-letter queue.
pub(super) const OTHER_WORDS: [&str; 8] =
    ["admin", "consumer", "dead.letter", "deadletter", "dlq", "history", "incoming", "listener"];
/// The maximum length of a client's key in bytes, which bounds the search in a very long key.
const NAME_BYTES_MAX: usize = 64;

/// Returns the refusal of a file with these `settings`, if only unread keys tune its producers, or
/// if all its keys of a Kafka client are unread.
pub(super) fn refusal(settings: &BTreeMap<String, Setting>) -> Option<String> {
    let roles: Vec<_> = settings.keys().filter_map(|key| Some(keys::find(key)?.role)).collect();
    if roles.contains(&Role::Applied) {
        return None;
    }
    let unread = || settings.iter().filter(|(key, _)| is_unread(key));
    let found = |counts: fn(&str, &Key) -> bool| {
        unread().find_map(|(key, setting)| {
            // The map's keys are in lower case, which hides the words of `LingerMs`.
            let written = setting.shown_key().unwrap_or(key);
            if let Some(name) = meant(written, counts).or(meant(key, counts)) {
                return Some(misnamed(setting, name));
            }
            in_block(setting, counts).map(|name| embedded(setting, name))
        })
    };
    found(tunes_producer).or_else(|| found(connects_producer).filter(|_| roles.is_empty()))
}

/// Returns the producer key that the unread `key` stands for, if the application probably
/// passes it to its producer.
pub(crate) fn tuned_key(key: &str) -> Option<&'static str> {
    meant(key, tunes_producer).filter(|_| is_unread(key))
}

/// Returns whether `key` is neither a client's nor Spring's. What ackmark does not read of Spring's
/// keys, Spring does not pass to a producer either.
fn is_unread(key: &str) -> bool {
    !is_known(key) && !key.starts_with("spring.")
}

/// Returns whether `key` is a client's key under any prefix or in any spelling, or its `setting` is
/// a block of text with such a key.
pub(super) fn has_client_key(key: &str, setting: &Setting) -> bool {
    meant(key, is_of_client).or(in_block(setting, is_of_client)).is_some()
}

/// Returns whether `setting` is a block of text whose lines tune a producer.
pub(super) fn is_tuning_block(setting: &Setting) -> bool {
    in_block(setting, tunes_producer).is_some()
}

fn misnamed(setting: &Setting, name: &str) -> String {
    format!(
        "{}: ackmark does not read {name} under this name, so it would test the default producers. \
         Copy the producers' settings into a properties file, under Kafka's own names such as \
         linger.ms, and pass that file as --producer-config with --client java or --client \
         librdkafka; or, for a Java application, {SEE_LOG}",
        setting.origin
    )
}

fn embedded(setting: &Setting, name: &str) -> String {
    let way_on = match setting.shown_key() {
        Some("commonConfig" | "producerConfig") => {
            "; or run this OpenMessaging driver with its workload, as omb:WORKLOAD.yaml,DRIVER.yaml"
        }
        _ => "",
    };
    format!(
        "{}: ackmark does not read {name} inside a block of text. Save the block's lines as a file \
         of their own, and pass that file as --producer-config{way_on}",
        setting.origin
    )
}

/// Returns the name of a client's key that `written` ends in, in any spelling, and that `counts`
/// accepts together with the prefix before it.
pub(super) fn meant(written: &str, counts: fn(&str, &Key) -> bool) -> Option<&'static str> {
    let words = dotted(written);
    let starts = words.match_indices('.').map(|(dot, _)| dot + 1);
    let starts =
        [0].into_iter().chain(starts).filter(|start| words.len() - start <= NAME_BYTES_MAX);
    let longest_first = starts.map(|start| words.split_at(start));
    let mut found = longest_first.filter_map(|(prefix, ending)| Some((prefix, spelled(ending)?)));
    found.next().filter(|(prefix, key)| counts(prefix, key)).map(|(_, key)| key.names[0])
}

/// Returns the client's key that is called `words`, or an applied key whose name is `words` without
/// its dots, as in `LINGERMS`.
fn spelled(words: &str) -> Option<&'static Key> {
    let all = Client::ALL.into_iter().flat_map(|(_, client)| client.keys());
    let is_joined = |name: &&str| name.bytes().filter(|byte| *byte != b'.').eq(words.bytes());
    let mut applied = all.filter(|key| key.role == Role::Applied);
    keys::find(words).or_else(|| applied.find(|key| key.names.iter().any(is_joined)))
}

fn in_block(setting: &Setting, counts: fn(&str, &Key) -> bool) -> Option<&'static str> {
    let pairs = setting.value.lines().filter_map(|line| line.trim().split_once(['=', ':']));
    let names = pairs.map(|(key, _)| key.trim()).filter(|key| secrets::is_name(key));
    names.into_iter().find_map(|key| meant(key, counts))
}

pub(super) fn has_any(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| text.contains(word))
}

/// Returns whether `key` decides what a producer sends.
pub(super) fn is_tuning(key: &Key) -> bool {
    key.role == Role::Applied || DECISIVE_KEYS.contains(&key.names[0])
}

pub(super) fn tunes_producer(prefix: &str, key: &Key) -> bool {
    is_tuning(key)
        && !has_any(prefix, &OTHER_WORDS)
        && (!COMMON_KEYS.contains(&key.names[0])
            || (has_any(prefix, &PRODUCER_WORDS) && !prefix.contains("topic")))
}

fn connects_producer(prefix: &str, key: &Key) -> bool {
    is_of_client(prefix, key)
        && !has_any(prefix, &OTHER_WORDS)
        && (key.names[0] == "bootstrap.servers" || has_any(prefix, &PRODUCER_WORDS))
}

/// Returns whether `key` is unlikely to be another program's, unlike `debug` and `client.id`.
fn is_of_client(_prefix: &str, key: &Key) -> bool {
    key.names[0].contains('.') && key.names[0] != "client.id"
}
