//! Java properties files, as Kafka's tools and kcat read them.

use std::collections::BTreeMap;
use std::path::Path;

use super::client_file::ClientFile;
use super::providers::Providers;
use crate::config::files;
use crate::config::units::{self, Scalar};
use crate::config::workload::Client;

/// Prefixes of the keys that can have an effect.
const CONNECTION_KEYS: [&str; 5] = ["bootstrap.", "https.", "security.", "ssl.", "sasl."];

/// Precedes the name of each option of `sasl.jaas.config` among the keys.
pub(super) const JAAS: &str = "sasl.jaas.config ";

/// One value. Not `Debug`: it may be a password.
#[derive(Clone)]
pub(in crate::cli) struct Setting {
    /// File, line and key, for messages.
    pub(in crate::cli) origin: String,
    pub(in crate::cli) value: String,
}

impl Setting {
    pub(super) fn choice<T: Copy>(&self, table: &[(&str, T)]) -> Result<T, String> {
        units::choice(table)(&Scalar::Text(self.value.clone()))
            .map_err(|allowed| format!("{} = {}: {allowed}", self.origin, self.value))
    }

    pub(super) fn flag(&self) -> Result<bool, String> {
        self.choice(&[("true", true), ("false", false)])
    }

    pub(super) fn number(&self) -> Result<u32, String> {
        let Setting { origin, value } = self;
        value.parse().map_err(|_| format!("{origin} = {value}: must be a whole number"))
    }
}

/// The settings of a file that have not been used yet.
#[derive(Default)]
pub(super) struct Properties {
    file: String,
    client: Option<Client>,
    settings: BTreeMap<String, Setting>,
}

impl Properties {
    pub(super) fn read(file: &Path, client: Option<Client>) -> Result<Properties, String> {
        let text = text_of(file)
            .map_err(|error| format!("--command-config {}: {error}", file.display()))?;
        Properties::parse(&file.display().to_string(), &text, client)
    }

    /// Placeholders are resolved. Outside the connection settings, one that cannot be stays as it is.
    pub(super) fn parse(
        file: &str,
        text: &str,
        client: Option<Client>,
    ) -> Result<Properties, String> {
        let ClientFile { client, settings } = ClientFile::parse(file, text, client)?;
        let mut properties = Properties { file: file.to_owned(), client, settings };
        let providers = Providers::take(&mut properties);
        for (key, Setting { origin, value }) in &mut properties.settings {
            if CONNECTION_KEYS.iter().any(|prefix| key.starts_with(prefix)) {
                *value = providers.resolve(value).map_err(|error| format!("{origin}: {error}"))?;
            } else if let Ok(resolved) = providers.resolve(value) {
                *value = resolved;
            }
        }
        Ok(properties)
    }

    /// Takes the settings that can bear on a verdict's producers.
    pub(super) fn take_for_producers(&mut self, is_wanted: fn(&str) -> bool) -> ClientFile {
        let (settings, rest) =
            std::mem::take(&mut self.settings).into_iter().partition(|(key, _)| is_wanted(key));
        self.settings = rest;
        ClientFile { client: self.client, settings }
    }

    pub(super) fn name(&self) -> &str {
        &self.file
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Setting> {
        self.settings.remove(key)
    }

    /// Takes the first of `keys` that is set, or else of the JAAS `options`. It overrides the others.
    pub(super) fn take_any(&mut self, keys: &[&str], options: &[&str]) -> Option<Setting> {
        let keys = keys.iter().map(|key| (*key).to_owned());
        let keys = keys.chain(options.iter().map(|option| format!("{JAAS}{option}")));
        keys.fold(None, |first, key| first.or(self.take(&key)))
    }

    /// Takes the JAAS options that begin with `prefix`, each with the rest of its name.
    pub(super) fn take_options(&mut self, prefix: &str) -> Vec<(String, Setting)> {
        let prefix = format!("{JAAS}{prefix}");
        let rests = self.settings.keys().filter_map(|key| key.strip_prefix(&prefix));
        let rests = Vec::from_iter(rests.map(str::to_owned));
        let take = |rest: String| self.take(&format!("{prefix}{rest}")).map(|it| (rest, it));
        rests.into_iter().filter_map(take).collect()
    }

    pub(super) fn insert(&mut self, key: String, setting: Setting) {
        self.settings.insert(key, setting);
    }

    /// Adds JAAS options that were found in the setting at `origin`.
    pub(super) fn add_options(&mut self, origin: &str, options: Vec<(String, String)>) {
        for (name, value) in options {
            self.insert(
                format!("{JAAS}{name}"),
                Setting { origin: format!("{origin}: {name}"), value },
            );
        }
    }

    /// The settings that were not taken, with their keys.
    pub(super) fn remaining(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.settings.iter().map(|(key, setting)| (key.as_str(), setting))
    }

    /// A note that names the keys that were not taken.
    pub(super) fn unused(&self) -> Option<String> {
        unused(&self.file, self.settings.keys())
    }
}

/// The settings of the file that `flag` named, by their keys as written. A placeholder that cannot be
/// resolved stays as it is.
pub(in crate::cli) fn read_properties(
    flag: &str,
    file: &Path,
) -> Result<BTreeMap<String, Setting>, String> {
    let name = file.display().to_string();
    let text = text_of(file).map_err(|error| format!("{flag} {name}: {error}"))?;
    let mut settings = BTreeMap::from_iter(entries(&name, &text)?);
    resolve_placeholders(name, &mut settings);
    Ok(settings)
}

/// The same for a producer's file.
pub(in crate::cli) fn read_client_file(
    flag: &str,
    file: &Path,
    client: Option<Client>,
) -> Result<ClientFile, String> {
    let name = file.display().to_string();
    let text = text_of(file).map_err(|error| format!("{flag} {name}: {error}"))?;
    let mut read = ClientFile::parse(&name, &text, client)?;
    resolve_placeholders(name, &mut read.settings);
    Ok(read)
}

fn resolve_placeholders(name: String, settings: &mut BTreeMap<String, Setting>) {
    let lowered = settings.iter().map(|(key, setting)| (key.to_ascii_lowercase(), setting.clone()));
    let providers =
        Providers::take(&mut Properties { file: name, client: None, settings: lowered.collect() });
    for Setting { value, .. } in settings.values_mut() {
        if let Ok(resolved) = providers.resolve(value) {
            *value = resolved;
        }
    }
}

/// A note that names the `keys` of `file` that have no effect.
pub(in crate::cli) fn unused<'a>(
    file: &str,
    keys: impl Iterator<Item = &'a String>,
) -> Option<String> {
    // A stray line of a multi-line secret parses as a key, and must not be printed.
    let is_key = |key: &str| key.contains('.') || ["acks", "listeners", "retries"].contains(&key);
    let mut keys =
        Vec::from_iter(keys.map(|key| if is_key(key) { key.as_str() } else { "(other)" }));
    keys.sort_unstable();
    keys.dedup();
    (!keys.is_empty()).then(|| format!("{file}: not used: {}", keys.join(", ")))
}

pub(super) fn text_of(file: &Path) -> std::io::Result<String> {
    // Java's own encoding for these files is Latin-1.
    Ok(String::from_utf8(files::read_text(file)?)
        .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect()))
}

/// Keys and values in the order of the file.
pub(super) fn entries(file: &str, text: &str) -> Result<Vec<(String, Setting)>, String> {
    let mut entries = Vec::new();
    let text = text.replace("\r\n", "\n");
    let mut lines = text.split(['\n', '\r']).map(str::trim).zip(1..);
    while let Some((line, number)) = lines.next() {
        if is_comment(line) {
            continue;
        }
        let mut line = line.to_owned();
        while line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            line.pop();
            line.push_str(lines.next().map_or("", |(next, _)| next));
        }
        let (key, Setting { origin, value }) = entry(file, number, &line);
        let value = unescape(&value)
            .ok_or_else(|| format!("{origin}: \\u must be followed by four hex digits"))?;
        entries.push((key, Setting { origin, value }));
    }
    Ok(entries)
}

/// The same without escapes and continued lines, as librdkafka's tools read a file.
pub(super) fn verbatim_entries(file: &str, text: &str) -> Vec<(String, Setting)> {
    let lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !is_comment(line));
    lines.map(|(line, number)| entry(file, number, line)).collect()
}

fn is_comment(line: &str) -> bool {
    line.is_empty() || line.starts_with(['#', '!'])
}

fn entry(file: &str, number: usize, line: &str) -> (String, Setting) {
    let (key, rest) = line.split_at(line.find(['=', ':', ' ', '\t']).unwrap_or(line.len()));
    let rest = rest.trim_start();
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim().to_owned();
    (key.to_owned(), Setting { origin: format!("{file}:{number}: {key}"), value })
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
