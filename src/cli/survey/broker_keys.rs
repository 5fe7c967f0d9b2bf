//! The broker properties that a release of Kafka documents, read from its own jars.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use crate::cli::say;
use crate::harness::deployment::kafka::{Jars, TOOL_OPTIONS};

/// A known key at most so many edits away is suggested.
const EDITS_MAX: usize = 3;

/// The type and the valid values of each key. It is empty if Kafka did not list them.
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
                "Kafka {} did not list its properties, so their spelling is not checked.",
                jars.version()
            ));
        }
        keys
    }

    /// Reads the HTML of Kafka's manual.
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

    pub(super) fn lacks(&self, key: &str) -> bool {
        !self.0.is_empty() && !self.0.contains_key(key)
    }

    /// The key that `typed` may be a slip for.
    pub(super) fn nearest(&self, typed: &str) -> Option<&str> {
        let typed = typed.to_ascii_lowercase().replace(['_', '-'], ".");
        let near = self.0.keys().filter(|key| key.len().abs_diff(typed.len()) <= EDITS_MAX);
        let (count, key) = near.map(|key| (strsim::levenshtein(&typed, key), key)).min()?;
        (count <= EDITS_MAX).then_some(key)
    }

    /// What `key` allows, if Kafka would refuse `value`.
    pub(super) fn refusal(&self, key: &str, value: &str) -> Option<String> {
        let (kind, valid) = self.0.get(key)?;
        let listed = valid.strip_prefix('[').and_then(|list| list.strip_suffix(']'));
        let among = |list: &str| {
            let is_listed = list.split(", ").any(|name| name.eq_ignore_ascii_case(value));
            (!is_listed).then(|| format!("must be one of {list}"))
        };
        let most = match kind.as_str() {
            "int" => i32::MAX.into(),
            "long" => i64::MAX,
            "boolean" => return among("true, false"),
            "string" => return among(listed?),
            _ => return None,
        };
        let (least, top) = listed.and_then(|range| range.split_once(",...")).unwrap_or_default();
        let (least, most) =
            (least.parse::<i64>().ok(), top.trim_start_matches(',').parse().unwrap_or(most));
        let is_valid =
            value.parse().is_ok_and(|number: i64| least <= Some(number) && number <= most);
        let from = least.map_or("up".to_owned(), |least| format!("from {least}"));
        (!is_valid).then(|| format!("must be a whole number {from} to {most}"))
    }
}
