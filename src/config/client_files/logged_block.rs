//! The settings that one Java producer logged, corrected to those that it really ran with.
//!
//! Logged and real settings differ in old clients. Before Kafka 0.11 the logged settings have no
//! `enable.idempotence`. Up to Kafka 2.4 a client logs its settings first, and only then overrides
//! the defaults that conflict with idempotence.

use super::Setting;
use super::application::Producer;
use crate::config::setup::keys::{Key, Role};
use crate::config::workload::Client;

/// The alphabetically last key of a producer's logged settings.
const LAST_KEY: &str = "value.serializer";
pub(super) const CLIENT_ID: &str = "client.id";
const ACKS: &str = "acks";
const IDEMPOTENCE: &str = "enable.idempotence";
const TRANSACTIONAL_ID: &str = "transactional.id";
/// Keys whose presence shows that a producer's logged settings were copied whole. A user who
/// shortens them by hand would remove these.
const VERBATIM_BLOCK_KEYS: [&str; 2] = ["connections.max.idle.ms", "metrics.sample.window.ms"];
/// The keys that Kafka 0.11 added together with idempotence.
const KEYS_SINCE_0_11: [&str; 3] = [IDEMPOTENCE, "transaction.timeout.ms", TRANSACTIONAL_ID];

/// A default that an old client replaces to enable idempotence, after it has logged its settings.
pub(super) struct Override {
    key: &'static str,
    logged: &'static str,
    effective: &'static str,
}

/// The defaults that every old idempotent producer replaces after logging its settings. If such a
/// producer logs `acks = 1` or `retries = 0`, the value can only be the default, because the client
/// refuses to start if a user sets it together with idempotence.
const REQUIRED_OVERRIDES: [Override; 2] = [
    Override { key: ACKS, logged: "1", effective: "all" },
    Override { key: "retries", logged: "0", effective: "2147483647" },
];
/// The override of the number of requests in flight, which only Kafka 0.11 applies.
const IN_FLIGHT_OVERRIDE: Override =
    Override { key: "max.in.flight.requests.per.connection", logged: "5", effective: "1" };

impl Override {
    /// The words with which a client logs an override. The key follows them.
    const ANNOUNCEMENT: &'static str = "Overriding the default ";

    /// Returns the override that a line of the log announces.
    pub(super) fn announced_in(line: &str) -> Option<&'static Override> {
        let key = line.split_once(Override::ANNOUNCEMENT)?.1.split(' ').next()?;
        REQUIRED_OVERRIDES.iter().chain([&IN_FLIGHT_OVERRIDE]).find(|change| change.key == key)
    }
}

/// The settings that one producer logged under `ProducerConfig values:`.
#[derive(Default)]
pub(super) struct Block {
    pub(super) file: String,
    pub(super) line: usize,
    /// The logged settings: every key that ackmark applies to its own producers, and the other
    /// relevant keys unless they have their default value.
    pub(super) producer: Producer,
    /// Whether the logged settings have a key of [`VERBATIM_BLOCK_KEYS`], which shows that they
    /// were copied whole and not shortened by hand.
    is_verbatim: bool,
    /// Whether the logged settings have a key of [`KEYS_SINCE_0_11`], which shows that the client
    /// is recent enough to support idempotence.
    pub(super) knows_idempotence: bool,
    pub(super) has_last_key: bool,
    /// Whether the block has two different values for one key, as when the lines of two producers
    /// are interleaved.
    is_mixed: bool,
}

impl Block {
    pub(super) fn new(file: &str, line: usize) -> Block {
        Block { file: file.to_owned(), line, ..Block::default() }
    }

    pub(super) fn add(&mut self, line: usize, key: &Key, value: &str) {
        let name = key.names[0];
        self.is_verbatim |= VERBATIM_BLOCK_KEYS.contains(&name);
        self.knows_idempotence |= KEYS_SINCE_0_11.contains(&name);
        self.has_last_key |= name == LAST_KEY;
        let value = value.strip_prefix("class ").unwrap_or(value);
        let value =
            value.strip_prefix('[').and_then(|list| list.strip_suffix(']')).unwrap_or(value);
        let is_default = ["null", "hidden", key.default.trim_start_matches("class ")]
            .contains(&value)
            || (value.is_empty() && key.role != Role::Connection)
            || value.ends_with(".internals.DefaultPartitioner");
        let is_kept = key.role == Role::Applied || name == "sasl.mechanism" || !is_default;
        if is_kept && key.role != Role::Harmless && value != "null" {
            let earlier = self.set(line, name, value);
            self.is_mixed |= earlier.is_some_and(|earlier| earlier.value != value);
        }
    }

    /// Sets the key `name` to `value`, and returns the setting that it replaces.
    fn set(&mut self, line: usize, name: &str, value: &str) -> Option<Setting> {
        let setting = Setting::new(&format!("{}:{line}", self.file), Some(name), value.to_owned());
        self.producer.settings.insert(name.to_owned(), setting)
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.producer.settings.get(name).is_some_and(|setting| setting.value == value)
    }

    fn is_transactional(&self) -> bool {
        self.producer.settings.contains_key(TRANSACTIONAL_ID)
    }

    /// Applies `change` if this producer is idempotent and logged the value that `change` replaces.
    /// Returns whether it was applied.
    pub(super) fn apply(&mut self, line: usize, change: &Override) -> bool {
        let is_idempotent = self.is_transactional() || self.has(IDEMPOTENCE, "true");
        let is_affected = is_idempotent && self.has(change.key, change.logged);
        if is_affected {
            self.set(line, change.key, change.effective);
        }
        is_affected
    }

    /// Adds the settings that an old client uses without logging them in the block. Call this after
    /// the whole log has been read.
    pub(super) fn finish(&mut self) {
        if self.is_transactional() {
            self.set(self.line, IDEMPOTENCE, "true");
            for change in &REQUIRED_OVERRIDES {
                self.apply(self.line, change);
            }
        } else if self.is_verbatim && self.has_last_key && !self.knows_idempotence {
            self.set(self.line, IDEMPOTENCE, "false");
        }
        if self.has(IDEMPOTENCE, "true")
            && let Some(acks) = self.producer.settings.get_mut(ACKS)
            && acks.value == "1"
        {
            let doubt = "1 contradicts enable.idempotence: clients up to Kafka 2.4 then use all, and \
                         later ones 1";
            acks.doubt = Some(doubt.to_owned());
        }
    }

    pub(super) fn client_id(&self) -> &str {
        self.producer.settings.get(CLIENT_ID).map_or("", |setting| &setting.value)
    }

    /// Returns `CLIENT_ID@LINE`, which distinguishes producers that have the same client id.
    pub(super) fn long_name(&self) -> String {
        format!("{}@{}", self.client_id(), self.line)
    }

    pub(super) fn missing(&self) -> Vec<&'static str> {
        names(Role::Applied).filter(|name| !self.producer.settings.contains_key(*name)).collect()
    }

    /// Fails if the producer's settings cannot be determined from the block, because it is
    /// incomplete, mixed with another block, or has an invalid value.
    pub(super) fn check(&self) -> Result<(), String> {
        let missing = self.missing();
        let problem = if self.is_mixed {
            "has two values for a key".to_owned()
        } else if missing.contains(&"linger.ms") || (self.is_verbatim && !missing.is_empty()) {
            format!("lacks {}", missing.join(", "))
        } else {
            return self.check_values();
        };
        Err(format!(
            "{}:{}: this block {problem}; give all its lines, from the log of one process",
            self.file, self.line
        ))
    }

    /// Fails if a value has the wrong type. A client logs only values that it has parsed, so any
    /// extra text was appended by a log collector.
    fn check_values(&self) -> Result<(), String> {
        for name in names(Role::Applied) {
            let Some(setting) = self.producer.settings.get(name) else { continue };
            let value = &setting.value;
            let is_number = value.parse::<i64>().is_ok();
            let (is_valid, allowed) = match name {
                ACKS => (is_number || value.eq_ignore_ascii_case("all"), "a number or all"),
                IDEMPOTENCE => (value.parse::<bool>().is_ok(), "true or false"),
                "compression.type" => (value.chars().all(char::is_alphanumeric), "a codec's name"),
                _ => (is_number, "a whole number"),
            };
            if !is_valid {
                return Err(format!(
                    "{}: must be {allowed}; remove what follows the value on each line of this block",
                    setting.quoted()
                ));
            }
        }
        Ok(())
    }

    /// Returns the settings that can change the load, each as `key=value` or, if the value is not
    /// shown, as the key alone. Producers with equal lists count as having the same configuration.
    pub(super) fn kind(&self) -> Vec<String> {
        let keys =
            names(Role::Applied).chain(names(Role::Unmodelled)).filter(|name| *name != CLIENT_ID);
        let pairs = keys.filter_map(|name| match self.producer.settings.get(name)?.shown_value() {
            Some(_) if name != TRANSACTIONAL_ID => {
                Some(format!("{name}={}", self.producer.value(name)))
            }
            _ => Some(name.to_owned()),
        });
        pairs.chain(self.check().is_err().then(|| "incomplete".to_owned())).collect()
    }
}

fn names(role: Role) -> impl Iterator<Item = &'static str> {
    Client::Java.keys().iter().filter(move |key| key.role == role).map(|key| key.names[0])
}
