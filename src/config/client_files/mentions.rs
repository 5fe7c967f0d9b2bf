//! Finds the producer settings that a file names anywhere but as a key: on a command line, in code,
//! or within another key's value.
//!
//! Their values are not applied, because only the application knows what such text means.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex_lite::Regex;

use super::application::Entries;
use super::unread::{self, has_any};
use super::{Setting, dotted};
use crate::config::setup::keys;
use crate::config::workload::{Client, Codec};

/// The first characters of a comment in code.
const COMMENTS: [&str; 3] = ["//", "/*", "*"];

/// Matches a name in any spelling. A placeholder matches whole, so that its name is skipped.
static WORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{[^{}]*\}|\$?[\w.-]+").expect("a valid pattern"));

/// The last words of the keys that tune a producer, which rule out most names cheaply.
static ENDINGS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let all = Client::ALL.into_iter().flat_map(|(_, client)| client.keys());
    let names = all.filter(|key| unread::is_tuning(key)).flat_map(|key| key.names.iter().copied());
    names.filter_map(|name| name.rsplit('.').next()).collect()
});

/// A producer setting within the text of an entry.
pub(super) struct Mention {
    /// The setting's canonical name.
    key: &'static str,
    /// The value that follows the name, if one can be made out. It is never shown.
    value: Option<String>,
    /// The file, line and key of the entry.
    origin: String,
}

pub(super) fn find(entries: &Entries) -> Vec<Mention> {
    let mut found = Vec::new();
    for (key, setting) in entries {
        add_from(key, setting, &mut found);
    }
    found
}

/// Returns the first place of each key in `mentions`, except where the mention agrees with the
/// `settings` that were read.
pub(super) fn not_read(
    mentions: Vec<Mention>,
    settings: &BTreeMap<String, Setting>,
) -> BTreeMap<&'static str, String> {
    let mut places = BTreeMap::new();
    for Mention { key, value, origin } in mentions {
        let read = settings.get(key).filter(|setting| !setting.is_default());
        if read.is_none_or(|read| value.is_some_and(|value| value != read.value)) {
            places.entry(key).or_insert(origin);
        }
    }
    places
}

fn add_from(key: &str, setting: &Setting, found: &mut Vec<Mention>) {
    // In a script, the key is the program, whose directories say nothing about it.
    let owner = dotted(key.rsplit('/').next().unwrap_or(key));
    if has_any(&owner, &unread::OTHER_WORDS) || COMMENTS.iter().any(|mark| key.starts_with(mark)) {
        return;
    }
    // A key that ends in a client's key is read, or is refused under its own name.
    let is_judged = unread::meant(key, |_, _| true).is_some();
    let lines = setting.value.lines().filter(|line| !line.trim_start().starts_with('#'));
    let lines: Vec<_> = lines.map(|line| line.split(" #").next().unwrap_or(line)).collect();
    let text = format!("{}={}", if is_judged { "" } else { key }, lines.join("\n"));
    let is_of_topic = owner.contains("topic");
    let mut is_of_producer = owner.contains("producer");
    for word in WORD.find_iter(&text).filter(|word| !word.as_str().starts_with('$')) {
        let (written, rest) = (word.as_str(), &text[word.end()..]);
        // Java's system properties and kcat's options may follow their flag without a space.
        let written = written.strip_prefix("-D").or(written.strip_prefix("-X")).unwrap_or(written);
        let words = dotted(written);
        is_of_producer |= words.contains("producer");
        // Java's constants end in `_CONFIG`.
        let words = words.strip_suffix(".config").unwrap_or(&words);
        if !ENDINGS.iter().any(|ending| words.ends_with(*ending)) {
            continue;
        }
        // Other libraries have a batch size too, but do not write it with a dot.
        let is_kafkas = is_of_producer
            || (written == words && words.contains('.') && keys::find(words).is_some());
        let prefix = if is_kafkas && !is_of_topic { "producer." } else { "" };
        let Some(name) = unread::meant(&format!("{prefix}{words}"), unread::tunes_producer) else {
            continue;
        };
        // A name of one word may be a topic's or a part of a sentence, unless it has a value or is
        // a constant such as `KAFKA_ACKS`.
        let value = value_at(rest);
        let is_constant = written.contains('_')
            && written.ends_with(char::is_uppercase)
            && has_any(words, &unread::PRODUCER_WORDS);
        if name.contains('.') || value.is_some() || is_constant {
            let (value, origin) = (value.map(str::to_owned), setting.origin.clone());
            found.push(Mention { key: name, value, origin });
        }
    }
}

/// Returns the value at the start of `rest`, which is the text after a name. Without an equals
/// sign, only a variable or a value that producers take counts.
fn value_at(rest: &str) -> Option<&str> {
    let rest = rest.trim_start_matches(['"', '\'', ']', ' ']);
    let value = rest.trim_start_matches(['"', '\'', ' ', '\t', '=', ':', ',', '>', '(']);
    let value = value.strip_prefix("value=\"").unwrap_or(value);
    let value = value.split(|c: char| !c.is_alphanumeric() && !"$._-".contains(c)).next()?;
    let is_usual = value.starts_with('$')
        || value.parse::<i64>().is_ok()
        || ["all", "false", "true"].contains(&value)
        || Codec::ALL.iter().any(|(name, _)| *name == value);
    (is_usual || (rest.starts_with('=') && !value.is_empty())).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::super::ClientFile;

    fn unread(file: &str, text: &str) -> String {
        let read = ClientFile::parse(file, text, None).unwrap();
        read.unread.into_keys().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_setting_on_a_command_line_in_code_or_in_a_value_is_found() {
        for (text, expected) in [
            (
                "/home/admin/kafka-producer-perf-test.sh --topic a --producer-props \\\n \
                 bootstrap.servers=a:1 \\\n acks=1 \\\n linger.ms=$LINGER \\\n batch.size=9",
                "acks batch.size linger.ms",
            ),
            (
                "kafka-console-producer.sh --batch-size 9 --request-required-acks 1",
                "acks batch.size",
            ),
            ("kcat -P -X compression.codec=lz4 -Xlinger.ms=9", "compression.type linger.ms"),
            ("bootstrap.servers=a:1 retries=0 transactional.id=a", "transactional.id"),
            ("acks=all\nJAVA_OPTS=-Dlinger.ms=9 -Dacks=1", "acks linger.ms"),
            ("export KAFKA_ACKS=1\nexport KAFKA_LINGER_MS=9", "acks linger.ms"),
            ("props.put(ProducerConfig.ACKS_CONFIG, acks);", "acks"),
            ("props.put(\"linger.ms\",\"9\");", "linger.ms"),
            ("p = KafkaProducer(acks=1, batch_size=9)", "acks batch.size"),
            ("<entry key=\"acks\" value=\"1\"/>", "acks"),
            ("route=kafka:orders?lingerMs=9", "linger.ms"),
            ("spring.kafka.producer.acks=1\napp.options=linger.ms=9", "linger.ms"),
            ("connector.class=A\noptions=enable.idempotence=true", "enable.idempotence"),
            ("env:\n  - name: KAFKA_ACKS\n    value: '1'", "acks"),
            ("acks: 1\nmore:\n  block: |\n    # batch.size=9\n    linger.ms=9", "linger.ms"),
        ] {
            assert_eq!(unread("f", text), expected, "{text}");
        }
    }

    #[test]
    fn names_comments_placeholders_and_the_settings_of_others_are_not() {
        for text in [
            "bootstrap.servers=a:1\nkey.serializer=a.Text\nvalue.serializer=a.Bytes",
            "acks=1\nlinger.ms=${LINGER_MS}\nbatch.size=${env:BATCH_SIZE}",
            "# linger.ms=9\n;acks=1\n// acks=1\ntopic=a # with linger.ms=9",
            "client.id=order-acks\ntopics=orders,acks,ORDER_ACKS\ntitle=Counts the acks of a day",
            "url=http://a/?retries=3&batch_size=9\nimport.options=--batch-size 9",
            "kafka-topics.sh --create --config compression.type=lz4",
            "kafka-console-consumer.sh --consumer-property send.buffer.bytes=9",
            "dlq.options=acks=1",
            "linger.ms=9\noptions=linger.ms=9\ntitle=Tune linger.ms later",
            "spring.kafka.producer.properties.linger.ms=9\nspring.kafka.producer.linger-ms=1",
        ] {
            assert_eq!(unread("f", text), "", "{text}");
        }
    }
}
