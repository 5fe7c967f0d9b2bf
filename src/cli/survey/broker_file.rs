//! Applies a deployment's `server.properties` to the Apache Kafka brokers that a `--need` test
//! starts, and to its control, which runs the same load on ackmark's brokers.

use std::collections::BTreeMap;

use super::broker_keys::BrokerKeys;
use super::producer_file::read_codec;
use crate::config::client_files::{self, Setting};
use crate::config::difference::Difference;
use crate::config::secrets;
use crate::config::setup::brokers::{DAY_MS, Flushing, PROPERTIES_KEY, SHARED, fit_control};
use crate::harness::deployment::kafka::{UnstoredProperties, escaped};
use crate::kafka::types::DurabilityMode::Fsync;
use crate::studies::shared::need::Need;

/// The prefixes of the tuning keys that are taken from a `server.properties` file, in addition to
/// those in `SHARED`. Other keys may hold a deployment's addresses, plug-ins and secrets, which a
/// local cluster must not use and a result must not store.
const TUNING: [&str; 9] = [
    "background.",
    "compression.",
    "fetch.",
    "log.",
    "max.",
    "num.",
    "queued.",
    "replica.",
    "socket.",
];
/// The prefixes within `TUNING` that are not taken either, because the run sets them itself or they
/// do not suit its topic.
const NOT_TUNING: [&str; 8] = [
    "log.dir",
    "log.retention.",
    "log.segment.delete.",
    "log.initial.",
    "log.cleaner.",
    "log.cleanup.",
    // These limits concern the addresses of a deployment's clients. All local clients share one.
    "max.connections.per.ip",
    "replica.selector.",
];
/// The prefix of the limits on connections. They decide whether the clients are admitted, and not how
/// fast they are served, so they are no part of the settings that identify a history's series.
const CONNECTION_LIMITS: &str = "max.connection";
const FLUSH_MESSAGES: &str = "log.flush.interval.messages";
const FLUSH_INTERVAL: &str = "log.flush.interval.ms";
const FLUSH_SCHEDULER: &str = "log.flush.scheduler.interval.ms";
/// The suffixes of keys whose numeric value is a quantity, and therefore not a secret.
const QUANTITIES: [&str; 9] = [
    ".bytes",
    ".count",
    ".fetchers",
    ".messages",
    ".ms",
    ".seconds",
    ".size",
    ".threads",
    ".version",
];
/// The maximum number of misspelt tuning keys that the summary lists by name. Any
/// others are only counted.
const FAULTY_KEYS_SHOWN: usize = 3;

#[derive(Default)]
pub(super) struct BrokerFile {
    tuning: BTreeMap<String, String>,
    /// Tuning properties that Kafka gets but no result stores, because they may hold a secret, as a
    /// plug-in's key can, or because they are [`CONNECTION_LIMITS`].
    unstored: BTreeMap<String, Setting>,
    /// The keys that were meant to tune the brokers, but are misspelt. The user's own brokers
    /// ignore them too.
    faulty: Vec<String>,
    /// The tuning properties whose values are unknown, because of an unresolved placeholder.
    differences: Vec<Difference>,
    notes: Vec<String>,
}

impl BrokerFile {
    /// Sorts the properties `all` of the file `name` into those that are applied and those that are
    /// not. Fails only for a value that Kafka would refuse too.
    pub(super) fn read(
        name: &str,
        all: BTreeMap<String, Setting>,
        known: &BrokerKeys,
    ) -> Result<BrokerFile, String> {
        let (mut file, mut unused) = (BrokerFile::default(), BTreeMap::new());
        for (key, mut setting) in all {
            let is_public = known.is_public(&key) || is_harmless(&key, &setting.value, known);
            if is_public {
                setting.confirm_key(&key);
            }
            let Setting { origin, value, .. } = &setting;
            let can_apply = is_tuning(&key) && !value.is_empty() && !value.contains("${");
            if setting.shown_key().is_none() && can_apply {
                file.unstored.insert(key, setting);
            } else if setting.shown_key().is_none() {
                unused.insert(key, setting);
            } else if known.lacks(&key)
                && let Some(meant) = known.nearest(&key)
            {
                file.notes.push(format!("{origin}: unknown to this Kafka: did you mean {meant}?"));
                file.faulty.extend(is_tuning(meant).then_some(key));
            } else if value.contains("${") && is_tuning(&key) && Difference::is_name(&key) {
                let cause = format!("{origin}: its ${{…}} is unresolved");
                file.differences.push(Difference::new(key, cause, "write its value in the file"));
            } else if value.contains("${") && (key.contains('.') || key == "listeners") {
                file.notes.push(format!("{origin}: not used: its ${{…}} is unresolved"));
            } else if !is_tuning(&key) || value.is_empty() {
                unused.insert(key, setting);
            } else if let Some(allowed) = known.refusal(&key, &setting.text()?) {
                return Err(format!("{}: {allowed}", setting.quoted()));
            } else if can_apply {
                if known.lacks(&key) {
                    file.notes.push(format!(
                        "{origin}: unknown to this Kafka's manual, so it may have no effect"
                    ));
                }
                // The stored properties are one list, which commas separate.
                let is_word = secrets::is_word(value) && value.is_ascii() && !value.contains(',');
                if is_public && is_word && !key.starts_with(CONNECTION_LIMITS) {
                    file.tuning.insert(key, setting.value);
                } else {
                    file.unstored.insert(key, setting);
                }
            } else {
                unused.insert(key, setting);
            }
        }
        file.notes.extend(client_files::unused(name, unused.iter()));
        Ok(file)
    }

    /// Removes and returns the properties that Kafka gets but no result may store, because they may
    /// hold a secret. Those that `settings` override are dropped.
    pub(super) fn take_unstored(
        &mut self,
        settings: &BTreeMap<String, String>,
    ) -> UnstoredProperties {
        let mut all = std::mem::take(&mut self.unstored);
        for pair in settings.get(PROPERTIES_KEY).into_iter().flat_map(|list| list.split(',')) {
            all.remove(pair.split('=').next().unwrap_or(pair).trim());
        }
        let hidden = all.iter().filter(|(key, _)| !key.starts_with(CONNECTION_LIMITS));
        self.notes.extend(hidden.map(|(_, Setting { origin, .. })| {
            format!("{origin}: applied to Kafka, but not stored, since it may hold a secret")
        }));
        let written = all.into_iter().map(|(key, setting)| (key, escaped(&setting.value)));
        UnstoredProperties(written.collect())
    }

    /// Adds the file's properties to `settings`, whose own values take precedence, and its flush
    /// policy to `need`. Returns the notes to print for the user.
    pub(super) fn apply(
        mut self,
        settings: &mut BTreeMap<String, String>,
        need: &mut Need,
        has_modes: bool,
    ) -> Vec<String> {
        for pair in settings.remove(PROPERTIES_KEY).unwrap_or_default().split_terminator(',') {
            // A property without a value is passed on with an empty one, which the workload's
            // parser reports as an error.
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            self.tuning.insert(name.trim().to_owned(), value.trim().to_owned());
        }
        let is_open = |open: &&Difference| {
            let is_set = |(property, key, _): &(&str, &str, &str)| {
                *property == open.name() && settings.contains_key(*key)
            };
            !self.tuning.contains_key(open.name()) && !SHARED.iter().any(is_set)
        };
        need.setup.differences.extend(self.differences.iter().filter(is_open).cloned());
        self.follow_flushes(need, has_modes);
        let mut followed = Vec::new();
        for (property, key, unit) in SHARED {
            // A negative number, or one above `i32::MAX`, is passed only to Kafka, and not to the
            // ackmark brokers that run the same load as a control.
            let is_beyond = |text: &String| {
                text.parse::<i64>().is_ok_and(|number| !(0..=i32::MAX.into()).contains(&number))
            };
            if settings.contains_key(key) {
                self.tuning.remove(property);
            } else if !self.tuning.get(property).is_some_and(is_beyond)
                && let Some(value) = self.tuning.remove(property)
            {
                followed.push((key, format!("{property}={value}")));
                settings.insert(key.to_owned(), value + unit);
            }
        }
        let mut fitted: BTreeMap<_, _> =
            settings.iter().map(|(key, value)| (key.as_str(), value.clone())).collect();
        fit_control(&mut fitted, need.record_bytes);
        let followed = followed.into_iter().map(|(key, pair)| match &fitted[key] {
            same if *same == settings[key] => pair,
            nearest if key == "heartbeat_interval" => {
                format!("{pair} (both: {nearest}, within the session)")
            }
            nearest => format!("{pair} (the control: {nearest})"),
        });
        let pairs: Vec<_> =
            self.tuning.iter().map(|(name, value)| format!("{name}={value}")).collect();
        for (whom, list) in [
            ("Kafka and its control", &followed.into_iter().collect::<Vec<_>>()),
            ("Kafka", &pairs),
        ] {
            if !list.is_empty() {
                self.notes
                    .push(format!("Applied to {whom}: {}", secrets::masked(&list.join(", "))));
            }
        }
        settings.extend((!pairs.is_empty()).then(|| (PROPERTIES_KEY.to_owned(), pairs.join(","))));
        let more = self.faulty.split_off(self.faulty.len().min(FAULTY_KEYS_SHOWN)).len();
        need.setup
            .unapplied
            .extend(self.faulty.into_iter().chain((more > 0).then(|| format!("{more} more"))));
        self.notes
    }

    /// Translates the `log.flush.*` properties into the durability mode and flush limits of `need`.
    ///
    /// Kafka syncs a log after `log.flush.interval.messages` records, or when its scheduler finds
    /// that the last sync is older than `log.flush.interval.ms`. By default that scheduler never
    /// runs again after start-up.
    fn follow_flushes(&mut self, need: &mut Need, has_modes: bool) {
        let number = |key: &str| self.tuning.get(key)?.parse::<u64>().ok();
        let messages = number(FLUSH_MESSAGES).filter(|count| (1..i64::MAX as u64).contains(count));
        let period_ms = number(FLUSH_SCHEDULER).filter(|ms| (1..DAY_MS).contains(ms));
        let age_ms = number(FLUSH_INTERVAL).unwrap_or(1).clamp(1, DAY_MS);
        let interval_ms = period_ms.map(|period_ms| age_ms.next_multiple_of(period_ms));
        let mut flushing = Flushing { messages, interval_ms };
        if period_ms.is_none() && self.tuning.remove(FLUSH_INTERVAL).is_some() {
            self.notes.push(format!(
                "{FLUSH_INTERVAL}: has no effect in Kafka without {FLUSH_SCHEDULER}"
            ));
        }
        if messages == Some(1) {
            if !has_modes || need.durability == [Fsync.name()] {
                need.durability = vec![Fsync.name().to_owned()];
                return self
                    .notes
                    .push(format!("{FLUSH_MESSAGES}=1: Kafka and its control run with fsync"));
            }
            self.notes.push(format!("{FLUSH_MESSAGES}=1: --durability overrides it"));
            self.tuning.remove(FLUSH_MESSAGES);
            flushing.messages = None;
        }
        let limits = [(flushing.messages, "records"), (interval_ms, "ms")];
        let limits: Vec<_> = limits
            .iter()
            .filter_map(|(count, unit)| Some(format!("{} {unit}", (*count)?)))
            .collect();
        if !limits.is_empty() {
            self.notes.push(format!(
                "In the page cache, Kafka and its control sync each log every {}",
                limits.join(" or ")
            ));
            need.setup.flushing = Some(flushing);
        }
    }
}

/// Returns whether a setting is safe to store even if Kafka does not document its key: a tuning key
/// whose value is a quantity, a boolean or a codec.
fn is_harmless(key: &str, value: &str, known: &BrokerKeys) -> bool {
    let pair = format!("{key}={value}");
    let is_quantity = |number: f64| {
        let is_usual = number.abs() <= f64::from(i32::MAX) || number == i64::MAX as f64;
        is_usual && QUANTITIES.iter().any(|ending| key.ends_with(ending))
    };
    let is_typed = value.parse().is_ok_and(|number| !known.lacks(key) || is_quantity(number))
        || value.parse::<bool>().is_ok()
        || read_codec(value).is_ok();
    is_typed && is_tuning(key) && secrets::masked(&pair) == pair
}

fn is_tuning(key: &str) -> bool {
    let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    SHARED.iter().any(|(property, ..)| *property == key)
        || (is_among(&TUNING) && !is_among(&NOT_TUNING))
}

#[cfg(test)]
mod tests {
    use super::super::producer_file::tests::settings;
    use super::*;

    fn need() -> Need {
        let stored = r#"{"bytes_per_s": 1e6, "record_bytes": 99, "acks": "1", "durability": ["page-cache"]}"#;
        serde_json::from_str(stored).unwrap()
    }

    fn unchecked(text: &str) -> BrokerFile {
        BrokerFile::read("f", settings(text), &BrokerKeys::default()).unwrap()
    }

    #[test]
    fn limits_on_connections_are_applied_unless_they_concern_addresses() {
        let file = unchecked(
            "max.connections=90 max.connections.per.ip=0 max.connections.per.ip.overrides=a:5 \
             max.connection.creation.rate=50",
        );
        let applied: Vec<_> = file.unstored.keys().collect();
        assert_eq!(applied, ["max.connection.creation.rate", "max.connections"]);
        assert!(file.tuning.is_empty(), "a history's series would end");
        let unused = "f: not used: max.connections.per.ip, max.connections.per.ip.overrides";
        assert_eq!(file.notes, [unused]);
    }

    #[test]
    fn a_value_with_a_comma_or_a_backslash_reaches_kafka_unchanged() {
        let mut file = unchecked(r"log.own.list=a,b log.own.pattern=é\d");
        let UnstoredProperties(written) = file.take_unstored(&BTreeMap::new());
        let values: Vec<_> = written.iter().map(|(_, value)| value).collect();
        assert_eq!(values, ["a,b", r"\u00e9\u005cd"]);
    }

    #[test]
    fn only_the_tuning_of_a_deployment_is_applied_and_flags_override_it() {
        let file = "log.dirs=/data listeners=SSL://:9093 ssl.key.password=secret num.io.threads=4 \
            num.replica.fetchers=2 log.segment.bytes=2147483647 log.retention.check.interval.ms=5";
        let mut set = BTreeMap::from([(PROPERTIES_KEY.to_owned(), "num.io.threads=16".to_owned())]);
        let notes = unchecked(file).apply(&mut set, &mut need(), false);
        assert_eq!(
            set.values().collect::<Vec<_>>(),
            ["num.io.threads=16,num.replica.fetchers=2", "2147483647B"]
        );
        let expected = [
            "f: not used: listeners, log.dirs, log.retention.check.interval.ms, ssl.key.password",
            "Applied to Kafka and its control: log.segment.bytes=2147483647 (the control: 1073741824B)",
            "Applied to Kafka: num.io.threads=16, num.replica.fetchers=2",
        ];
        assert_eq!(notes, expected);
    }

    #[test]
    fn undocumented_tuning_is_applied_and_stored_only_if_it_is_no_secret() {
        let known = BrokerKeys::parse(
            "<h4><a>k</a></h4><th>Type:</th><td>int</td><th>Valid Values:</th><td></td>",
        );
        let text =
            "log.own.ms=5 log.own.enable=true log.own.pin=4711 log.own.url=u:4711@h log.own.mode=a";
        let mut file = BrokerFile::read("f", settings(text), &known).unwrap();
        let mut set = BTreeMap::from([(PROPERTIES_KEY.to_owned(), "log.own.mode=b".to_owned())]);
        let unstored = file.take_unstored(&set);
        assert_eq!(
            unstored.0.iter().map(|(_, value)| value).collect::<Vec<_>>(),
            ["4711", "u:4711@h"]
        );
        let mut need = need();
        let notes = file.apply(&mut set, &mut need, false);
        assert_eq!(set[PROPERTIES_KEY], "log.own.enable=true,log.own.mode=b,log.own.ms=5");
        assert!(
            need.setup.unapplied.is_empty() && !format!("{notes:?}{unstored:?}").contains("4711")
        );
    }

    #[test]
    fn the_control_syncs_when_kafka_does() {
        for (text, has_modes, mode, limits) in [
            ("log.flush.interval.messages=1", false, "fsync", None),
            ("log.flush.interval.messages=1", true, "page-cache", None),
            ("log.flush.interval.messages=9223372036854775807", false, "page-cache", None),
            (
                "log.flush.interval.messages=50 log.flush.interval.ms=9",
                false,
                "page-cache",
                Some((Some(50), None)),
            ),
            (
                "log.flush.scheduler.interval.ms=200 log.flush.interval.ms=300",
                true,
                "page-cache",
                Some((None, Some(400))),
            ),
        ] {
            let (mut need, mut set) = (need(), BTreeMap::new());
            unchecked(text).apply(&mut set, &mut need, has_modes);
            assert_eq!(need.durability, [mode], "{text}");
            assert_eq!(
                need.setup.flushing.map(|flushing| (flushing.messages, flushing.interval_ms)),
                limits,
                "{text}"
            );
            assert_eq!(set.is_empty(), has_modes && limits.is_none(), "{text}");
        }
    }

    #[test]
    fn slips_are_named_by_file_line_and_key_and_only_what_kafka_refuses_is_an_error() {
        let known = BrokerKeys::parse(
            "<h4><a id=\"a\">num.io.threads</a></h4><th>Type:</th><td>int</td>\
            <th>Valid Values:</th><td>[1,...]</td>",
        );
        let file =
            BrokerFile::read("f", settings("num.io.threads=${N} nun.io.treads=2"), &known).unwrap();
        assert_eq!(
            file.differences.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["f:1: num.io.threads: its ${…} is unresolved; write its value in the file"]
        );
        let expected = ["f:2: nun.io.treads: unknown to this Kafka: did you mean num.io.threads?"];
        assert_eq!(
            (file.tuning.len(), file.faulty.len(), file.notes),
            (0, 1, expected.map(String::from).into())
        );
        for value in ["0", "many", "2147483648"] {
            let error =
                BrokerFile::read("f", settings(&format!("num.io.threads={value}")), &known).err();
            assert_eq!(
                error.unwrap(),
                format!(
                    "f:1: num.io.threads = {value}: must be a whole number from 1 to 2147483647"
                )
            );
        }
    }
}
