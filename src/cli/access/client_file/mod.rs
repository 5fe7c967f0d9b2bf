//! Reads a client's configuration as its application has it: in a log, or in properties, YAML or JSON.
//!
//! `log`, `spring` and `connect` each find the producers of an [`Application`]. What they leave, and all of
//! a client's own file, is ranked here.

mod application;
mod binder;
mod connect;
mod known_keys;
mod log;
mod logged_block;
mod placeholders;
mod profiles;
mod spring;
mod yaml;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub(in crate::cli) use self::application::{Application, SEE_LOG};
use self::application::{Entries, Producer};
pub(super) use self::known_keys::require_known_key;
pub(super) use self::log::text_or_log;
use self::placeholders::Environment;
use super::properties::{entries, is_of_connection, librdkafka_entries};
use super::setting::Setting;
use crate::config::setup::keys::{self, Role};
use crate::config::workload::Client;

/// A key under a later prefix overrides the same under an earlier one.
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

/// A client's settings by their plain, lower-case names. Unknown keys keep their prefixes.
#[derive(Default)]
pub(in crate::cli) struct ClientFile {
    /// The client that the user named, or that its keys point to.
    pub(in crate::cli) client: Option<Client>,
    pub(in crate::cli) settings: BTreeMap<String, Setting>,
    /// It is set for a log, and for a file of Spring Boot or Kafka Connect.
    pub(in crate::cli) application: Option<Application>,
}

impl ClientFile {
    pub(super) fn parse(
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
        if text.contains('\0') {
            return Err(format!(
                "{file}: must be text in UTF-8, Latin-1, or UTF-16 with a byte order mark"
            ));
        }
        let text = &with_line_feeds(text);
        let documents = documents(file, text)?;
        if spring::is_its_file(&documents) {
            return spring::read(environment, file, text);
        }
        let mut all = numbered(documents);
        let client = named.or_else(|| client_of(&all));
        // A JAAS line needs Java's rules, whatever else the file has.
        if !yaml::is_yaml(file, text)
            && (client != Some(Client::Librdkafka) || text.contains("sasl.jaas.config"))
        {
            all = entries(file, text)?;
        }
        Ok(ClientFile::of_entries(file, client, all))
    }

    /// Reads the connection of any file as Kafka's tools do: by Java's rules, and without prefixes. `None`
    /// if that could take the cluster of a profile or of a log's other client.
    pub(super) fn parse_plainly(
        file: &str,
        text: &str,
        named: Option<Client>,
    ) -> Option<ClientFile> {
        if log::is_log(text) || profiles::may_have_several(text) {
            return None;
        }
        let mut all = entries(file, text).ok()?;
        let has_spring_tree = all.iter().any(|(key, _)| key == "spring");
        all.retain(|(key, _)| !matches!(plain(key), (1.., name) if is_of_connection(&name)));
        let mut read = ClientFile::of_entries(file, named.or_else(|| client_of(&all)), all);
        match ClientFile::parse(file, text, named) {
            Ok(ClientFile { client, mut settings, application: application @ Some(_) }) => {
                settings.retain(|key, _| !is_of_connection(key));
                settings.extend(read.settings.into_iter().filter(|(key, _)| is_of_connection(key)));
                read = ClientFile { client, settings, application };
            }
            Err(error) if has_spring_tree => {
                read.application.get_or_insert_default().refusal = Some(error);
            }
            _ => {}
        }
        Some(read)
    }

    /// The values that decide where and how it connects.
    pub(super) fn connection(&self) -> BTreeMap<String, String> {
        let settings = self.settings.iter().filter(|(key, _)| is_of_connection(key));
        settings.map(|(key, setting)| (key.clone(), setting.value.clone())).collect()
    }

    pub(super) fn has_connection_in_doubt(&self) -> bool {
        self.settings.iter().any(|(key, setting)| is_of_connection(key) && setting.doubt.is_some())
    }

    pub(in crate::cli) fn is_log(&self) -> bool {
        self.application.as_ref().is_some_and(Application::is_log)
    }

    /// Gives a log the settings of the producer that is `wanted`, or of all if they agree.
    pub(in crate::cli) fn choose_producer(&mut self, wanted: Option<&str>) -> Result<(), String> {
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
        ClientFile { client, settings, application: None }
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

/// Puts the keys of each further document under its number, so that they override nothing.
fn numbered(documents: Vec<Entries>) -> Entries {
    let each = documents.into_iter().zip(1..).flat_map(|(entries, number)| {
        let root = if number == 1 { String::new() } else { format!("document-{number}.") };
        entries.into_iter().map(move |(key, setting)| (format!("{root}{key}"), setting))
    });
    each.collect()
}

fn ranked(client: Option<Client>, all: Entries) -> BTreeMap<String, Setting> {
    let has_servers = all.iter().any(|(key, _)| key.eq_ignore_ascii_case("bootstrap.servers"));
    let mut ranked = BTreeMap::<String, (isize, Setting)>::new();
    for (key, setting) in all {
        // kcat takes a topic's keys under this prefix too.
        let of_topic = key
            .strip_prefix("topic.")
            .filter(|name| client == Some(Client::Librdkafka) && keys::find(name).is_some());
        let (mut rank, mut name) = plain(of_topic.unwrap_or(&key));
        match keys::find(&name) {
            Some(known) if known.role == Role::Connection => {
                if rank > 0 && setting.doubt.is_none() && setting.value.contains("${") {
                    name = key;
                } else if name == "metadata.broker.list" && !has_servers {
                    name = known.names[0].to_owned();
                }
                // The application's own login comes first, since its producers' may not create topics.
                rank = if rank == 0 { isize::MAX } else { rank };
            }
            Some(known) => name = known.names[0].to_owned(),
            None => {}
        }
        if ranked.get(&name).is_none_or(|(earlier, _)| *earlier <= rank) {
            ranked.insert(name, (rank, setting));
        }
    }
    ranked.into_iter().map(|(name, (_, setting))| (name, setting)).collect()
}

fn client_of(all: &[(String, Setting)]) -> Option<Client> {
    Client::of_keys(&Vec::from_iter(all.iter().map(|(key, _)| plain(key).1)))
}

/// Whether a client has this key, with or without a framework's prefix.
pub(super) fn is_known(key: &str) -> bool {
    keys::find(&plain(key).1).is_some()
}

/// The rank of the prefix of `key`, and the client's own name for it.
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

/// Spring Boot takes `batch-size`, `batchSize`, `BATCH_SIZE` and `[batch.size]` alike.
pub(in crate::cli) fn dotted(key: &str) -> String {
    let mut spaced = String::new();
    for letter in key.chars() {
        if letter.is_ascii_uppercase() && spaced.ends_with(|last: char| last.is_ascii_lowercase()) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_ascii_alphanumeric() { letter } else { ' ' });
    }
    Vec::from_iter(spaced.split_whitespace()).join(".").to_ascii_lowercase()
}
