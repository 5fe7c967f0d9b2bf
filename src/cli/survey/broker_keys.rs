//! Checks broker properties against those that a Kafka release documents, which are read from its
//! own jars.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use crate::cli::say;
use crate::config::spelling;
use crate::harness::deployment::kafka::{Jars, TOOL_OPTIONS};

/// The maximum edit distance at which a known key is suggested for a misspelt one.
const EDITS_MAX: usize = 3;

/// The type and the valid values of each broker property, by key. The map is empty if Kafka did not
/// list its properties.
#[derive(Default)]
pub(super) struct BrokerKeys(BTreeMap<String, (String, String)>);

impl BrokerKeys {
    pub(super) fn of(jars: &Jars) -> BrokerKeys {
        let mut java = Command::new("java");
        java.args(TOOL_OPTIONS).arg("-cp").arg(jars.class_path()).arg("kafka.server.KafkaConfig");
        let page =
            java.stdin(Stdio::null()).output().map(|output| output.stdout).unwrap_or_default();
        let keys = BrokerKeys::parse(&String::from_utf8_lossy(&page));
        if keys.0.is_empty() {
            say(&format!(
                "Kafka {} did not list its properties, so their spelling is not checked, and only \
                 numbers, flags and codecs are stored.",
                jars.version()
            ));
        }
        keys
    }

    /// Parses the HTML reference of broker properties that `kafka.server.KafkaConfig` prints.
    pub(super) fn parse(page: &str) -> BrokerKeys {
        let entry = |section: &str| {
            let (_, key) = section.split_once("</a></h4>")?.0.rsplit_once('>')?;
            let cell = |heading: &str| {
                let (_, rest) = section.split_once(&format!("<th>{heading}:</th><td>"))?;
                Some(rest.split_once("</td>")?.0.to_owned())
            };
            Some((key.to_owned(), (cell("Type")?, cell("Valid Values")?)))
        };
        BrokerKeys(page.split("<h4>").filter_map(entry).collect())
    }

    /// Returns whether Kafka documents `key` with a type other than `password`.
    pub(super) fn is_public(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|(kind, _)| kind != "password")
    }

    pub(super) fn lacks(&self, key: &str) -> bool {
        !self.0.is_empty() && !self.0.contains_key(key)
    }

    /// Returns the known key that is closest to the misspelt key `typed`, if one is close enough.
    pub(super) fn nearest(&self, typed: &str) -> Option<&str> {
        let typed = typed.to_ascii_lowercase().replace(['_', '-'], ".");
        spelling::nearest(&typed, self.0.keys().map(|key| (key, key.as_str())), EDITS_MAX)
    }

    /// Returns a message that says what `key` allows if Kafka would refuse `value`, and otherwise
    /// `None`.
    pub(super) fn refusal(&self, key: &str, value: &str) -> Option<String> {
        let (kind, valid) = self.0.get(key)?;
        match kind.as_str() {
            "boolean" => not_among("true, false", value, str::eq_ignore_ascii_case),
            "string" => match valid.strip_prefix("(case insensitive) ") {
                Some(list) => not_among(bracketed(list)?, value, str::eq_ignore_ascii_case),
                None => not_among(bracketed(valid)?, value, str::eq),
            },
            "short" => not_whole(valid, value, i16::MAX.into()),
            "int" => not_whole(valid, value, i32::MAX.into()),
            "long" => not_whole(valid, value, i64::MAX),
            "double" => value.parse::<f64>().is_err().then(|| "must be a number".to_owned()),
            _ => None,
        }
    }
}

fn bracketed(text: &str) -> Option<&str> {
    text.strip_prefix('[')?.strip_suffix(']')
}

fn not_among(list: &str, value: &str, is_same: fn(&str, &str) -> bool) -> Option<String> {
    let is_listed = list.split(", ").any(|name| is_same(name, value));
    (!is_listed).then(|| format!("must be one of {list}"))
}

/// Returns a message with the allowed range unless `value` is a whole number that `valid` allows.
/// `valid` is empty, or a range in Kafka's notation such as `[1,...]` or `[1,...,9] or -1`.
fn not_whole(valid: &str, value: &str, type_max: i64) -> Option<String> {
    let (range, exception) = valid.split_at(valid.find(" or ").unwrap_or(valid.len()));
    let (least, most) =
        bracketed(range).and_then(|bounds| bounds.split_once(",...")).unwrap_or_default();
    let least = least.parse::<i64>().ok();
    let most = most.trim_start_matches(',').parse().unwrap_or(type_max);
    let is_within =
        value.parse().is_ok_and(|number| (least.unwrap_or(!type_max)..=most).contains(&number));
    if is_within || exception.strip_prefix(" or ") == Some(value) {
        return None;
    }
    let from = least.map_or("up".to_owned(), |least| format!("from {least}"));
    Some(format!("must be a whole number {from} to {most}{exception}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_refused_where_kafka_refuses_it() {
        for (kind, valid, taken, refused) in [
            ("string", "[zstd, lz4]", "lz4", "LZ4"),
            ("string", "(case insensitive) [A, B]", "a", "c"),
            ("boolean", "", "TRUE", "yes"),
            ("int", "[1,...,9] or -1", "-1", "0"),
            ("short", "", "-3", "40000"),
            ("double", "", "0.5", "0,5"),
        ] {
            let keys = BrokerKeys([("k".into(), (kind.into(), valid.into()))].into());
            assert_eq!(keys.refusal("k", taken), None);
            assert!(keys.refusal("k", refused).is_some(), "{refused}");
        }
    }
}
