//! Reads a Kafka client's configuration in the form that its application has: a log, or a
//! properties, YAML or JSON file.
//!
//! `log`, `spring` and `connect` each find the producers of an [`Application`]. This module handles
//! plain client files, and the keys that those three modules leave unused: it strips the
//! frameworks' prefixes, and decides which of several values for one key applies. `properties`
//! parses Java properties, including a broker's `server.properties`. `library` tells whose file it
//! is, `sections` handles INI files, and `unread` and `mentions` find the settings in forms that no
//! module reads.

mod application;
mod binder;
mod connect;
mod known_keys;
mod library;
mod log;
mod logged_block;
mod mentions;
mod placeholders;
mod profiles;
mod properties;
mod providers;
mod sections;
mod setting;
mod spring;
mod unread;
mod yaml;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) use self::application::{Application, SEE_LOG};
use self::application::{Entries, Producer};
use self::known_keys::require_known_key;
use self::library::Evidence;
use self::log::read_file_or_log;
use self::placeholders::Environment;
pub(crate) use self::properties::{JAAS, Properties, read_client_file, read_properties, unused};
use self::properties::{entries, librdkafka_entries};
pub(crate) use self::setting::Setting;
pub(crate) use self::unread::tuned_key;
use crate::config::files;
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;

/// The prefixes under which frameworks pass keys to a producer, in ascending order of precedence.
const PREFIXES: [&str; 15] = [
    "",
    "spring.kafka.",
    "spring.kafka.properties.",
    "spring.kafka.streams.",
    "spring.kafka.streams.properties.",
    "spring.kafka.streams.properties.producer.",
    "spring.kafka.producer.",
    "spring.kafka.producer.properties.",
    "spring.cloud.stream.kafka.binder.configuration.",
    "spring.cloud.stream.kafka.binder.producer.properties.",
    "producer.",
    "spec.config.producer.",
    "producer.override.",
    "config.producer.override.",
    "spec.config.producer.override.",
];

/// A client's settings by their lower-case Kafka names, without framework prefixes. Unknown keys
/// keep their prefixes.
#[derive(Default)]
pub(crate) struct ClientFile {
    /// The client library that the user named, or that the file's settings indicate.
    pub(crate) client: Option<Client>,
    pub(crate) settings: BTreeMap<String, Setting>,
    /// Further information about the application, such as why its settings cannot be determined.
    /// Present only for a log and for a Spring Boot or Kafka Connect file.
    pub(crate) application: Option<Application>,
    /// The reason why the file cannot describe the producers. It may still supply a login.
    pub(crate) refusal: Option<String>,
    /// A note for each setting that was left out because the file's own producer ignores it too.
    pub(crate) notes: Vec<String>,
    /// The producer keys that the file names in a form that is not read, each with its place.
    pub(crate) unread: BTreeMap<&'static str, String>,
    /// Whether the file is one that Java reads as properties, which decides its encoding.
    pub(crate) is_java_properties: bool,
}

impl ClientFile {
    /// Reads the file or log at `path`, which the user passed as `flag`, in the encoding that its
    /// application would use. Returns the decoded text too.
    pub(crate) fn read(
        flag: &str,
        path: &Path,
        named: Option<Client>,
    ) -> Result<(ClientFile, String), String> {
        let file = path.display().to_string();
        let bytes = read_file_or_log(path).map_err(|error| format!("{flag} {file}: {error}"))?;
        // The keys tell whose file it is, and are the same in both encodings.
        let mut text = files::decode(&bytes).0;
        let mut read = ClientFile::parse(&file, &text, named)?;
        if read.is_java_properties && !text.is_ascii() {
            text = files::decode_java_properties(&bytes);
            read = ClientFile::parse(&file, &text, named)?;
        }
        Ok((read, text.into_owned()))
    }

    pub(crate) fn parse(
        file: &str,
        text: &str,
        named: Option<Client>,
    ) -> Result<ClientFile, String> {
        ClientFile::parse_in(&placeholders::environment(), file, text, named)
    }

    fn parse_in(
        environment: &Environment,
        file: &str,
        text: &str,
        named: Option<Client>,
    ) -> Result<ClientFile, String> {
        if log::is_log(text) {
            return log::read(file, text);
        }
        let text = &with_line_feeds(text);
        let documents = documents(file, text)?;
        let mut read = match spring::is_spring_file(&documents) {
            true => ClientFile {
                is_java_properties: !yaml::is_yaml(file, text),
                ..spring::read(environment, file, text)?
            },
            false => ClientFile::parse_plain(environment, file, text, named, numbered(documents))?,
        };
        read.refusal = unread::refusal(&read.settings).or(read.refusal);
        Ok(read)
    }

    /// Parses a file that is neither a log nor Spring's. `written` has the entries of `text` as
    /// YAML, or else by librdkafka's rules for properties.
    fn parse_plain(
        environment: &Environment,
        file: &str,
        text: &str,
        named: Option<Client>,
        written: Entries,
    ) -> Result<ClientFile, String> {
        let is_yaml = yaml::is_yaml(file, text);
        let effective = |mut all: Entries| {
            let mut notes = Vec::new();
            placeholders::fill_defaults(environment, &mut all);
            (if is_yaml { all } else { sections::select(all, &mut notes) }, notes)
        };
        let (mut all, mut notes) = effective(written);
        let evidence = Evidence::of(&all);
        let client = named.or(evidence.client());
        let conflict = evidence.conflict().filter(|_| named.is_none());
        // A password's backslashes and encoding follow the rules of the library that has its key.
        let has_java_rules = all.iter().any(|(key, _)| key.ends_with("sasl.jaas.config"))
            || match conflict {
                Some(_) => !all.iter().any(|(key, _)| key == "sasl.password"),
                None => client != Some(Client::Librdkafka),
            };
        let is_java_properties = has_java_rules && !is_yaml;
        if is_java_properties {
            (all, notes) = effective(entries(file, text)?);
        }
        let mentioned = mentions::find(&all);
        let mut read = ClientFile::of_entries(file, client, all);
        read.unread = mentions::not_read(mentioned, &read.settings);
        read.refusal = conflict.filter(|_| read.client.is_none());
        read.notes.extend(notes);
        Ok(ClientFile { is_java_properties, ..read })
    }

    fn of_application(settings: BTreeMap<String, Setting>, application: Application) -> ClientFile {
        let (client, application) = (Some(Client::Java), Some(application));
        ClientFile { client, settings, application, ..ClientFile::default() }
    }

    pub(crate) fn is_log(&self) -> bool {
        self.application.as_ref().is_some_and(Application::is_log)
    }

    /// For a log, adopts the settings of the producer whose client id is `wanted`. Without
    /// `wanted`, all producers in the log must have the same settings. For another file, `wanted`
    /// is an error.
    pub(crate) fn choose_producer(&mut self, wanted: Option<&str>) -> Result<(), String> {
        match self.application.as_mut().filter(|application| application.is_log()) {
            Some(application) => self.settings = log::choose(application, wanted)?,
            None if wanted.is_some() => {
                return Err("--logged-producer: needs a log as --producer-config".to_owned());
            }
            None => {}
        }
        Ok(())
    }

    fn of_entries(file: &str, client: Option<Client>, all: Entries) -> ClientFile {
        if let Some(read) = connect::read(file, &all) {
            return read;
        }
        let mut settings = ranked(client, all);
        if settings.remove("application.id").is_some() {
            settings = Producer::of_streams().settings.into_iter().chain(settings).collect();
        }
        let is_ignored = |name: &str| {
            let of_librdkafka = Client::Librdkafka.key(library::topic_key(name).unwrap_or(name));
            client == Some(Client::Java)
                && Client::Java.key(name).is_none()
                && of_librdkafka
                    .is_some_and(|key| !matches!(key.role, Role::Connection | Role::Harmless))
        };
        let notes = settings
            .iter()
            .filter(|(name, _)| is_ignored(name))
            .map(|(_, setting)| {
                format!("{}: not used: the Java client ignores it too", setting.origin)
            })
            .collect();
        settings.retain(|name, _| !is_ignored(name));
        ClientFile { client, settings, notes, ..ClientFile::default() }
    }
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns the entries of each document of YAML or JSON. A properties file is one document.
fn documents(file: &str, text: &str) -> Result<Vec<Entries>, String> {
    match yaml::is_yaml(file, text) {
        true => yaml::documents(file, text),
        false => Ok(vec![librdkafka_entries(file, text)?]),
    }
}

/// Merges `documents` into one list. Keys of the second and later documents get the prefix
/// `document-N.`, so that they override nothing.
fn numbered(documents: Vec<Entries>) -> Entries {
    let each = documents.into_iter().zip(1..).flat_map(|(entries, number)| {
        let root = if number == 1 { String::new() } else { format!("document-{number}.") };
        entries.into_iter().map(move |(key, setting)| (format!("{root}{key}"), setting))
    });
    each.collect()
}

fn ranked(client: Option<Client>, all: Entries) -> BTreeMap<String, Setting> {
    let has_servers = all.iter().any(|(key, _)| key.eq_ignore_ascii_case("bootstrap.servers"));
    let is_librdkafka = client == Some(Client::Librdkafka);
    let mut ranked = BTreeMap::<String, (isize, Setting)>::new();
    for (key, setting) in all {
        let (mut rank, mut name) = match library::topic_key(&key).filter(|_| is_librdkafka) {
            // librdkafka has a global and a topic-level codec, and the second overrides the first.
            Some("compression.type") if setting.value == "inherit" => continue,
            Some(name) => (isize::from(name == "compression.type"), name.to_owned()),
            None => plain(&key),
        };
        match keys::find(&name) {
            Some(known) if known.role == Role::Connection => {
                if rank > 0 && setting.doubt.is_none() && setting.value.contains("${") {
                    name = key;
                } else if name == "metadata.broker.list" && !has_servers {
                    name = known.names[0].to_owned();
                }
                // A connection key without a prefix takes precedence, because the producers' own
                // login may lack the permission to create topics.
                rank = if rank == 0 { isize::MAX } else { rank };
            }
            Some(known) if is_librdkafka => name = known.names[0].to_owned(),
            _ => {}
        }
        if ranked.get(&name).is_none_or(|(earlier, _)| *earlier <= rank) {
            ranked.insert(name, (rank, setting));
        }
    }
    ranked.into_iter().map(|(name, (_, setting))| (name, setting)).collect()
}

/// Returns whether a Kafka client knows `key`, with or without a framework's prefix.
fn is_known(key: &str) -> bool {
    keys::find(&plain(key).1).is_some()
}

/// Returns the precedence of the framework prefix of `key`, and the key without that prefix. An
/// unknown key is returned whole, in lower case, with precedence 0.
fn plain(key: &str) -> (isize, String) {
    let lower = key.to_ascii_lowercase();
    let name = if lower.starts_with("spring") { dotted(key) } else { lower.clone() };
    let found = (0..).zip(PREFIXES).find_map(|(rank, prefix)| {
        let rest = name.strip_prefix(prefix)?;
        let rest = if rest == "transaction.id.prefix" { "transactional.id" } else { rest };
        keys::find(rest).map(|_| (rank, rest.to_owned()))
    });
    found.unwrap_or((0, lower))
}

/// Returns `key` as lower-case words joined by dots. Spring Boot treats `batch-size`, `batchSize`,
/// `BATCH_SIZE` and `[batch.size]` as the same key.
pub(crate) fn dotted(key: &str) -> String {
    let mut spaced = String::new();
    for letter in key.chars() {
        if letter.is_ascii_uppercase() && spaced.ends_with(|last: char| last.is_ascii_lowercase()) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_ascii_alphanumeric() { letter } else { ' ' });
    }
    spaced.split_whitespace().collect::<Vec<_>>().join(".").to_ascii_lowercase()
}
