//! Describes an application's producers, and builds their settings from a framework's keys, of
//! which the more specific override the more general.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClientFile, Setting, plain, ranked};
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;

/// The advice that ends each message about a file from which the producers' settings cannot be
/// determined.
pub(crate) const SEE_LOG: &str =
    "give the application's log, with its `ProducerConfig values:`, as --producer-config";
/// The maximum number of output bindings or connectors in one file. The limit bounds the parsing
/// time, since each one takes a pass over all keys.
pub(super) const PRODUCERS_MAX: usize = 256;

/// Settings with their keys as written. A later entry overrides an earlier one.
pub(super) type Entries = Vec<(String, Setting)>;

/// The information that a log or a framework's file provides in addition to its settings.
#[derive(Default)]
pub(crate) struct Application {
    /// The error to report if the producers' settings cannot be determined from the file. The file
    /// may still supply a login.
    pub(crate) refusal: Option<String>,
    /// Settings that are named like a producer's key, but that the framework does not pass to its
    /// producers.
    pub(crate) ignored: Vec<Setting>,
    /// Notes for the user on which profiles and files were read. These are relevant even if the
    /// file supplies only the connection settings, which the field `notes` is not.
    pub(crate) source_notes: Vec<String>,
    pub(crate) notes: Vec<String>,
    pub(super) logged: Vec<super::logged_block::Block>,
}

impl Application {
    pub(crate) fn is_log(&self) -> bool {
        !self.logged.is_empty()
    }

    pub(super) fn refuse(&mut self, place: &str, why: &str) {
        self.refusal.get_or_insert_with(|| format!("{place}: {why}; {SEE_LOG}"));
    }
}

/// The settings of one Java producer, by their Kafka names.
#[derive(Clone, Default)]
pub(super) struct Producer {
    pub(super) settings: BTreeMap<String, Setting>,
}

impl Producer {
    pub(super) fn with_defaults(framework: &'static str, defaults: &[(&str, &str)]) -> Producer {
        let entry = |(name, value): &(&str, &str)| {
            let setting = Setting::new(framework, Some(name), (*value).to_owned());
            ((*name).to_owned(), Setting { default_of: Some(framework), ..setting })
        };
        Producer { settings: defaults.iter().map(entry).collect() }
    }

    pub(super) fn of_streams() -> Producer {
        Producer::with_defaults("Kafka Streams", &[("linger.ms", "100")])
    }

    /// Returns the effective value of the key `name`, or the Java client's default. The value is
    /// normalised for comparison: lower case, with `acks=-1` as `all`.
    pub(super) fn value(&self, name: &str) -> String {
        match self.settings.get(name) {
            Some(setting) if name == "acks" && setting.value == "-1" => "all".to_owned(),
            Some(setting) => setting.value.to_ascii_lowercase(),
            None => Client::Java.key(name).map_or("", |key| key.default).to_ascii_lowercase(),
        }
    }
}

/// Returns the union of the settings of all `producers`. A setting whose value differs between them
/// is marked as uncertain (`doubt`), and ackmark does not use it.
pub(super) fn merged(producers: &[&Producer]) -> BTreeMap<String, Setting> {
    let mut all = BTreeMap::new();
    for (name, setting) in producers.iter().flat_map(|producer| &producer.settings) {
        if setting.doubt.is_some() || all.get(name).is_none_or(Setting::is_default) {
            all.insert(name.clone(), setting.clone());
        }
    }
    for (name, setting) in &mut all {
        if producers.windows(2).any(|pair| pair[0].value(name) != pair[1].value(name)) {
            setting.doubt.get_or_insert_with(|| {
                "the application's producers have different values for it".to_owned()
            });
        }
    }
    all
}

/// The entries of a framework's file, with a record of which ones have been applied to a producer.
pub(super) struct Layers<'a> {
    entries: &'a Entries,
    used: BTreeSet<usize>,
}

impl<'a> Layers<'a> {
    pub(super) fn new(entries: &'a Entries) -> Layers<'a> {
        Layers { entries, used: BTreeSet::new() }
    }

    /// Returns the entries whose keys begin with `prefix`, each with the remainder of its key.
    pub(super) fn under(&self, prefix: &str) -> Vec<(&'a str, &'a Setting)> {
        let all = self.entries.iter();
        all.filter_map(|(key, setting)| Some((below(key, prefix)?, setting))).collect()
    }

    /// Applies the entries that consist of `prefix` and a Kafka producer key to `producer`,
    /// overriding its earlier values. Connection keys are skipped.
    pub(super) fn add_map(&mut self, producer: &mut Producer, prefix: &str) {
        for (index, (key, setting)) in self.entries.iter().enumerate() {
            if let Some(known) = below(key, prefix).and_then(|name| Client::Java.key(name))
                && known.role != Role::Connection
            {
                self.used.insert(index);
                producer.settings.insert(known.names[0].to_owned(), setting.clone());
            }
        }
    }

    /// Applies the framework's own fields under `prefix` to `producer`. `fields` pairs each field's
    /// name with the Kafka key that it sets.
    pub(super) fn add_fields(
        &mut self,
        producer: &mut Producer,
        prefix: &str,
        fields: &[(&str, &str)],
    ) {
        for (index, (key, setting)) in self.entries.iter().enumerate() {
            let Some(rest) = below(key, prefix).filter(|_| !setting.value.is_empty()) else {
                continue;
            };
            if let Some((_, name)) = fields.iter().find(|(field, _)| is_same_key(rest, field)) {
                self.used.insert(index);
                let value = data_size(&setting.value)
                    .map_or(setting.value.clone(), |bytes| bytes.to_string());
                producer.settings.insert((*name).to_owned(), Setting { value, ..setting.clone() });
            }
        }
    }

    /// Returns the parsed file: the merged settings of `producers`, together with the connection
    /// settings and the unknown keys.
    pub(super) fn finish(
        self,
        file: &str,
        producers: &[Producer],
        mut application: Application,
    ) -> ClientFile {
        let mut rest = Entries::new();
        let unused =
            self.entries.iter().enumerate().filter(|(index, _)| !self.used.contains(index));
        for (_, (key, setting)) in unused {
            match keys::find(&plain(key).1).map(|known| known.role) {
                None | Some(Role::Connection) => rest.push((key.clone(), setting.clone())),
                Some(Role::Applied) => application.ignored.push(setting.clone()),
                Some(_) => {}
            }
        }
        let mut settings = ranked(Some(Client::Java), rest);
        settings.extend(merged(&producers.iter().collect::<Vec<_>>()));
        if !settings.contains_key("linger.ms") {
            application.notes.push(format!(
                "{file}: has no linger.ms, whose default is 5 since Kafka 4; for an older client, {SEE_LOG}"
            ));
        }
        ClientFile::of_application(settings, application)
    }
}

/// Returns the remainder of `key` after `prefix`, or `None` if the key does not begin with it. As
/// in Spring Boot, the match ignores case and punctuation.
pub(super) fn below<'a>(key: &'a str, prefix: &str) -> Option<&'a str> {
    let mut letters = key.bytes().enumerate().filter(|(_, letter)| letter.is_ascii_alphanumeric());
    let mut end = 0;
    for wanted in prefix.bytes().filter(u8::is_ascii_alphanumeric) {
        let (position, _) =
            letters.next().filter(|(_, letter)| letter.eq_ignore_ascii_case(&wanted))?;
        end = position + 1;
    }
    const JOINTS: [char; 3] = ['.', '[', ']'];
    let rest = &key[end..];
    (rest.is_empty() || rest.starts_with(JOINTS)).then(|| rest.trim_matches(JOINTS))
}

pub(super) fn is_same_key(key: &str, name: &str) -> bool {
    below(key, name) == Some("")
}

/// Returns the last setting with the key `name`, which is the one in effect.
pub(super) fn find<'a>(entries: &'a Entries, name: &str) -> Option<&'a Setting> {
    entries.iter().rfind(|(key, _)| is_same_key(key, name)).map(|(_, setting)| setting)
}

/// Parses a Spring data size such as `16KB` into bytes. Spring's units are powers of 1,024.
fn data_size(value: &str) -> Option<u64> {
    [("KB", 10), ("MB", 20), ("GB", 30), ("B", 0)].into_iter().find_map(|(unit, bits)| {
        value.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(1 << bits)
    })
}
