//! The producers of an application, and how a framework's keys add up to their settings.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClientFile, plain, ranked};
use crate::cli::access::Setting;
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;

/// This ends every message about a file that cannot tell.
pub(in crate::cli) const SEE_LOG: &str =
    "give the application's log, with its `ProducerConfig values:`, as --producer-config";
/// A file may describe so many bindings or connectors. Each takes a pass over all its keys.
pub(super) const PRODUCERS_MAX: usize = 256;

/// Keys as they were written, in the order in which they override each other.
pub(super) type Entries = Vec<(String, Setting)>;

/// What a log or a framework's file says beside its settings.
#[derive(Default)]
pub(in crate::cli) struct Application {
    /// The message if the file cannot tell the load at all. It may still give a login.
    pub(in crate::cli) refusal: Option<String>,
    /// These have the name of a producer's key, but the framework does not pass them on.
    pub(in crate::cli) ignored: Vec<Setting>,
    /// These say which profiles and files were read, so they concern the connection too.
    pub(in crate::cli) source_notes: Vec<String>,
    pub(in crate::cli) notes: Vec<String>,
    pub(super) logged: Vec<super::logged_block::Block>,
}

impl Application {
    pub(in crate::cli) fn is_log(&self) -> bool {
        !self.logged.is_empty()
    }

    pub(super) fn refuse(&mut self, place: &str, why: &str) {
        self.refusal.get_or_insert_with(|| format!("{place}: {why}; {SEE_LOG}"));
    }
}

/// One Java producer's settings by their names.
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

    /// What the producer runs with, in one spelling.
    pub(super) fn value(&self, name: &str) -> String {
        match self.settings.get(name) {
            Some(setting) if name == "acks" && setting.value == "-1" => "all".to_owned(),
            Some(setting) => setting.value.to_ascii_lowercase(),
            None => Client::Java.key(name).map_or("", |key| key.default).to_ascii_lowercase(),
        }
    }
}

/// The settings of all `producers`. One in which they differ is in doubt.
pub(super) fn merged(producers: &[&Producer]) -> BTreeMap<String, Setting> {
    let mut all = BTreeMap::new();
    for (name, setting) in producers.iter().flat_map(|producer| &producer.settings) {
        if setting.doubt.is_some() || all.get(name).is_none_or(Setting::is_default) {
            all.insert(name.clone(), setting.clone());
        }
    }
    for (name, setting) in &mut all {
        if producers.windows(2).any(|pair| pair[0].value(name) != pair[1].value(name)) {
            setting
                .doubt
                .get_or_insert_with(|| "the application's producers differ in it".to_owned());
        }
    }
    all
}

/// The entries of a framework's file, and which of them have reached a producer.
pub(super) struct Layers<'a> {
    entries: &'a Entries,
    used: BTreeSet<usize>,
}

impl<'a> Layers<'a> {
    pub(super) fn new(entries: &'a Entries) -> Layers<'a> {
        Layers { entries, used: BTreeSet::new() }
    }

    /// The entries under `prefix`, each with the rest of its key.
    pub(super) fn under(&self, prefix: &str) -> Vec<(&'a str, &'a Setting)> {
        let all = self.entries.iter();
        all.filter_map(|(key, setting)| Some((below(key, prefix)?, setting))).collect()
    }

    /// Overrides the settings of `producer` by Kafka's own keys under `prefix`.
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

    /// The same for the framework's own `fields`, each with the key that it sets.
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

    /// Joins the settings of the `producers` with the connection and the unknown keys.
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
        let client = Some(Client::Java);
        let mut settings = ranked(client, rest);
        settings.extend(merged(&Vec::from_iter(producers)));
        if !settings.contains_key("linger.ms") {
            application.notes.push(format!(
                "{file}: has no linger.ms, whose default is 5 since Kafka 4; for an older client, {SEE_LOG}"
            ));
        }
        ClientFile { client, settings, application: Some(application) }
    }
}

/// The rest of `key` after `prefix`. As in Spring Boot, only the prefix's letters and digits count.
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

/// The setting that applies under the key `name`.
pub(super) fn find<'a>(entries: &'a Entries, name: &str) -> Option<&'a Setting> {
    entries.iter().rfind(|(key, _)| is_same_key(key, name)).map(|(_, setting)| setting)
}

/// Spring's units are powers of 1,024.
fn data_size(value: &str) -> Option<u64> {
    [("KB", 10), ("MB", 20), ("GB", 30), ("B", 0)].into_iter().find_map(|(unit, bits)| {
        value.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(1 << bits)
    })
}
