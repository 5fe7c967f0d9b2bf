//! Reads Java properties files, by the rules of Kafka's tools or those of kcat.

use std::collections::BTreeMap;
use std::path::Path;

use super::providers::Providers;
use super::setting::Setting;
use super::{Application, ClientFile, is_known, require_known_key};
use crate::config::files;
use crate::config::secrets::{self, NO_KEY};
use crate::config::workload::Client;

/// The prefixes of the keys that configure the connection: addresses, TLS and the login.
const CONNECTION_KEYS: [&str; 5] = ["bootstrap.", "https.", "security.", "ssl.", "sasl."];

/// The suffixes of the keys that hold credentials, whose values may contain any character,
/// including a backslash.
const CREDENTIALS: [&str; 5] = [".username", ".password", ".passphrase", ".client.id", ".secret"];

/// The maximum length of a key, in bytes. The limit is generous because a flattened YAML key
/// includes all its parent keys.
const KEY_BYTES_MAX: usize = 16 << 10;
/// The maximum number of unused keys that a note lists by name. Any others are only counted.
const UNUSED_SHOWN: usize = 60;

/// The prefix under which each option of `sasl.jaas.config` is stored as a key of its own.
pub(crate) const JAAS: &str = "sasl.jaas.config ";

/// The settings of a client's file that have not been used yet. Using a setting removes it, so the
/// unused ones can be listed at the end.
#[derive(Default)]
pub(crate) struct Properties {
    file: String,
    client: Option<Client>,
    settings: BTreeMap<String, Setting>,
    /// A message, by key, for each connection setting that was left out because its value cannot be
    /// determined.
    pub(crate) doubts: BTreeMap<String, String>,
    application: Option<Application>,
    /// The fields of [`ClientFile`] with these names, which concern only the producers.
    refusal: Option<String>,
    notes: Vec<String>,
    unread: BTreeMap<&'static str, String>,
    is_log: bool,
}

impl Properties {
    /// Creates the properties from the parsed file `read`, and resolves `config.providers`
    /// placeholders. An unresolvable placeholder is an error in a connection setting, and is left
    /// unchanged in any other.
    pub(crate) fn of(file: &str, read: ClientFile) -> Result<Properties, String> {
        let is_log = read.is_log();
        let ClientFile { client, mut settings, application, refusal, notes, unread, .. } = read;
        let doubts: BTreeMap<_, _> = settings
            .iter()
            .filter_map(|(key, setting)| {
                let doubt = setting.doubt.as_ref().filter(|_| is_connection_key(key))?;
                Some((key.clone(), format!("{}: not used: {doubt}", setting.origin)))
            })
            .collect();
        settings.retain(|key, _| !doubts.contains_key(key));
        let mut properties = Properties {
            file: file.to_owned(),
            client,
            settings,
            doubts,
            application,
            refusal,
            notes,
            unread,
            is_log,
        };
        let providers = Providers::take(&mut properties);
        for (key, setting) in &mut properties.settings {
            if let Err(error) = providers.fill(setting)
                && is_connection_key(key)
            {
                return Err(format!("{}: {error}", setting.origin));
            }
        }
        Ok(properties)
    }

    /// Removes the settings whose keys satisfy `is_wanted`, and returns them as the configuration
    /// of the producers that put load on the cluster.
    pub(crate) fn take_for_producers(&mut self, is_wanted: fn(&str) -> bool) -> ClientFile {
        let (settings, rest) =
            std::mem::take(&mut self.settings).into_iter().partition(|(key, _)| is_wanted(key));
        self.settings = rest;
        ClientFile {
            client: self.client,
            settings,
            application: self.application.take(),
            refusal: self.refusal.take(),
            notes: std::mem::take(&mut self.notes),
            unread: std::mem::take(&mut self.unread),
            ..ClientFile::default()
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.file
    }

    pub(crate) fn take(&mut self, key: &str) -> Option<Setting> {
        self.settings.remove(key)
    }

    /// Removes all of `keys` and the JAAS `options`, and returns the first that was set. `keys`
    /// take precedence over `options`.
    pub(crate) fn take_any(&mut self, keys: &[&str], options: &[&str]) -> Option<Setting> {
        let keys = keys.iter().map(|key| (*key).to_owned());
        let keys = keys.chain(options.iter().map(|option| format!("{JAAS}{option}")));
        keys.fold(None, |first, key| first.or(self.take(&key)))
    }

    /// Removes the JAAS options whose names begin with `prefix`, and returns each with the
    /// remainder of its name.
    pub(crate) fn take_options(&mut self, prefix: &str) -> Vec<(String, Setting)> {
        let prefix = format!("{JAAS}{prefix}");
        let rests = self.settings.keys().filter_map(|key| key.strip_prefix(&prefix));
        let rests: Vec<_> = rests.map(str::to_owned).collect();
        let take =
            |rest: String| self.take(&format!("{prefix}{rest}")).map(|setting| (rest, setting));
        rests.into_iter().filter_map(take).collect()
    }

    pub(crate) fn insert(&mut self, key: String, setting: Setting) {
        self.settings.insert(key, setting);
    }

    /// Adds JAAS options that were found in the setting at `origin`.
    pub(crate) fn add_options(&mut self, origin: &str, options: Vec<(String, String)>) {
        for (name, value) in options {
            let key = Some(&*name).filter(|name| secrets::is_setting(name, &format!("={value}")));
            self.insert(format!("{JAAS}{name}"), Setting::new(origin, key, value));
        }
    }

    /// Returns the settings that have not been taken, with their keys.
    pub(crate) fn remaining(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.settings.iter().map(|(key, setting)| (key.as_str(), setting))
    }

    /// Returns a note that lists the keys that were not taken. A log gets no note, because it lists
    /// every key of the client and not only those that the user set.
    pub(crate) fn unused(&self) -> Option<String> {
        unused(&self.file, self.settings.iter()).filter(|_| !self.is_log)
    }
}

pub(super) fn is_connection_key(key: &str) -> bool {
    CONNECTION_KEYS.iter().any(|prefix| key.starts_with(prefix))
}

/// Reads the properties `file`, which the user passed as `flag`, and returns its settings by their
/// keys as written. A placeholder that cannot be resolved is left unchanged.
pub(crate) fn read_properties(
    flag: &str,
    file: &Path,
) -> Result<BTreeMap<String, Setting>, String> {
    let name = file.display().to_string();
    let bytes = files::read_bytes(file).map_err(|error| format!("{flag} {name}: {error}"))?;
    let text = files::decode_java_properties(&bytes);
    let mut settings: BTreeMap<_, _> = entries(&name, &text)?.into_iter().collect();
    resolve_placeholders(name, &mut settings);
    Ok(settings)
}

/// Reads a producer's configuration file or log, which the user passed as `flag`. The file must be
/// empty, or have a key that a Kafka client knows or that `affects_load` accepts.
pub(crate) fn read_client_file(
    flag: &str,
    file: &Path,
    client: Option<Client>,
    affects_load: fn(&str) -> bool,
) -> Result<ClientFile, String> {
    let name = file.display().to_string();
    let (mut read, text) = ClientFile::read(flag, file, client)?;
    require_known_key(&name, &text, &read, affects_load)?;
    resolve_placeholders(name, &mut read.settings);
    Ok(read)
}

fn resolve_placeholders(name: String, settings: &mut BTreeMap<String, Setting>) {
    let lowered = settings.iter().map(|(key, setting)| (key.to_ascii_lowercase(), setting.clone()));
    let providers = Providers::take(&mut Properties {
        file: name,
        settings: lowered.collect(),
        ..Properties::default()
    });
    for setting in settings.values_mut() {
        // A placeholder that cannot be resolved is no error here. The code that uses the setting
        // reports any placeholder that remains.
        let _ = providers.fill(setting);
    }
}

/// Returns a note that lists the keys of `settings` as unused in `file`, or `None` if there are
/// none. A framework's defaults are not listed.
pub(crate) fn unused<'a>(
    file: &str,
    settings: impl Iterator<Item = (&'a String, &'a Setting)>,
) -> Option<String> {
    let settings = settings.filter(|(_, setting)| !setting.is_default());
    // A stray line of a multi-line secret parses as a key, and must not be printed.
    let mut keys: Vec<_> = settings
        .map(|(key, setting)| {
            let is_key =
                key.contains('.') || ["acks", "listeners", "retries"].contains(&key.as_str());
            if is_key && setting.shown_key().is_some() { key.as_str() } else { NO_KEY }
        })
        .collect();
    keys.sort_unstable();
    keys.dedup();
    let more = format!("and {} more", keys.len().saturating_sub(UNUSED_SHOWN));
    if keys.len() > UNUSED_SHOWN {
        keys.truncate(UNUSED_SHOWN);
        keys.push(&more);
    }
    (!keys.is_empty()).then(|| format!("{file}: not used: {}", keys.join(", ")))
}

pub(super) fn check_key(place: &str, key: &str) -> Result<(), String> {
    if key.contains('\0') {
        return Err(format!(
            "{place}: a key has a NUL character: must be text in UTF-8, or in UTF-16 with a byte order mark"
        ));
    }
    match key.len() {
        ..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(format!(
            "{place}: a key has {bytes} B: must be at most {} KiB",
            KEY_BYTES_MAX >> 10
        )),
    }
}

/// Parses `text` by Java's rules for properties, and returns the keys and values in file order.
pub(super) fn entries(file: &str, text: &str) -> Result<Vec<(String, Setting)>, String> {
    entries_from(file, text, 1)
}

/// Works like `entries` for a part of a file. `first_line` is the line number at which `text`
/// begins.
pub(super) fn entries_from(
    file: &str,
    text: &str,
    first_line: usize,
) -> Result<Vec<(String, Setting)>, String> {
    let unescaped = |(key, mut setting): (String, Setting)| {
        setting.value = unescape(&setting.value).ok_or_else(|| {
            format!("{}: \\u must be followed by four hex digits", setting.origin)
        })?;
        Ok((key, setting))
    };
    joined_entries(file, text, first_line, |_, _| true)?.into_iter().map(unescaped).collect()
}

/// Parses `text` as properties for librdkafka, whose tools have no escapes. Java's escapes and line
/// continuations still apply, except in a credential and where they would fail or join a known
/// key's line to the previous one.
pub(super) fn librdkafka_entries(file: &str, text: &str) -> Result<Vec<(String, Setting)>, String> {
    let is_credential = |key: &str| {
        let end = |bytes: usize| &key.as_bytes()[key.len().saturating_sub(bytes)..];
        CREDENTIALS.iter().any(|ending| end(ending.len()).eq_ignore_ascii_case(ending.as_bytes()))
    };
    let mut all =
        joined_entries(file, text, 1, |key, next| !is_credential(key) && !is_known(next))?;
    for (_, setting) in all.iter_mut().filter(|(key, _)| !is_credential(key)) {
        if let Some(value) = unescape(&setting.value) {
            setting.value = value;
        }
    }
    Ok(all)
}

/// Splits `text` into keys and values without unescaping them. A line that ends in a backslash is
/// joined with the next if `continues` returns true for the keys of the two lines.
fn joined_entries(
    file: &str,
    text: &str,
    first_line: usize,
    continues: impl Fn(&str, &str) -> bool,
) -> Result<Vec<(String, Setting)>, String> {
    let mut entries = Vec::new();
    let text = text.replace("\r\n", "\n");
    // Only ASCII counts as white space. In ISO-8859-1, the second byte of UTF-8's `à` is a no-break
    // space, which Java keeps.
    let mut lines = text.split(['\n', '\r']).map(str::trim_ascii).zip(first_line..).peekable();
    while let Some((first, number)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut line = first.to_owned();
        let (first_key, mut last) = (key_of(first), first);
        while last.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
            && continues(first_key, lines.peek().map_or("", |(next, _)| key_of(next)))
        {
            line.pop();
            last = lines.next().map_or("", |(next, _)| next);
            line.push_str(last);
        }
        let (key, rest) = line.split_at(key_of(&line).len());
        let place = format!("{file}:{number}");
        check_key(&place, key)?;
        let is_key = is_known(key) || (key == first_key && secrets::is_setting(key, rest));
        let rest = rest.trim_ascii_start();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_ascii().to_owned();
        let setting = Setting::new(&place, is_key.then_some(key), value);
        entries.push((key.to_owned(), Setting { is_assembled: line != first, ..setting }));
    }
    Ok(entries)
}

fn key_of(line: &str) -> &str {
    line.split(['=', ':', ' ', '\t']).next().unwrap_or_default()
}

fn unescape(text: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match (c == '\\').then(|| chars.next()).flatten() {
            None => c,
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('f') => '\x0c',
            Some('u') => {
                let (digits, rest) = chars.as_str().split_at_checked(4)?;
                units.push(u16::from_str_radix(digits, 16).ok()?);
                chars = rest.chars();
                continue;
            }
            Some(escaped) => escaped,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}
