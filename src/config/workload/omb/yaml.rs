//! Reads a flat YAML mapping, keeping each key's position in the file for errors.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

use saphyr::{LoadableYamlNode as _, MarkedYaml, Marker, Scalar as Plain, YamlData};

use super::placeholders;
use crate::config::files;
use crate::config::read::ConfigError;
use crate::config::secrets;
use crate::config::setup::keys;
use crate::config::units::{self, Scalar};
use crate::config::workload::limits::check_yaml;

/// The topic properties that are read from an OpenMessaging Benchmark driver file, in addition to
/// the producers' properties.
const TOPIC_KEYS: [&str; 4] =
    ["min.insync.replicas", "flush.messages", "flush.ms", "retention.bytes"];

pub(super) struct Yaml<'a> {
    file: &'a Path,
    /// Each key's value and position. The value is `None` for a list or a mapping.
    values: BTreeMap<String, (Option<Scalar>, Marker)>,
}

impl<'a> Yaml<'a> {
    pub(super) fn read(file: &'a Path, text: &str) -> Result<Yaml<'a>, ConfigError> {
        let wrong = |place: Marker, problem: String| ConfigError::Text {
            file: file.display().to_string(),
            line: place.line(),
            column: place.col() + 1,
            problem,
        };
        for (index, line) in text.lines().enumerate() {
            // An invisible or no-break space in a key, or just after its colon, would silently
            // change the structure.
            let code = line.split('#').next().unwrap_or_default();
            if let Some((offset, problem)) = files::odd_space(code)
                && !line.starts_with(' ')
                && !code[..offset].contains(": ")
            {
                return Err(wrong(
                    Marker::new(0, index + 1, code[..offset].chars().count()),
                    problem,
                ));
            }
        }
        check_yaml(text).map_err(|(place, problem)| wrong(place, problem))?;
        let documents = MarkedYaml::load_from_str(text)
            .map_err(|error| wrong(*error.marker(), format!("not YAML: {}", error.info())))?;
        let [MarkedYaml { data: YamlData::Mapping(entries), .. }] = &documents[..] else {
            let problem = "must be a file of the OpenMessaging Benchmark, keys with values";
            return Err(wrong(Marker::new(0, 1, 0), problem.to_owned()));
        };
        let mut values = BTreeMap::new();
        for (key, value) in entries {
            let YamlData::Value(Plain::String(name)) = &key.data else {
                return Err(wrong(key.span.start, "a key must be a name".to_owned()));
            };
            let value = match &value.data {
                YamlData::Value(Plain::Integer(value)) => Some(Scalar::Integer(*value)),
                YamlData::Value(Plain::FloatingPoint(value)) => Some(Scalar::Float(value.0)),
                YamlData::Value(Plain::Boolean(value)) => Some(Scalar::Boolean(*value)),
                YamlData::Value(Plain::String(written)) => {
                    match placeholders::filled(written, |name| std::env::var(name).ok()) {
                        // An empty placeholder leaves the key without a value.
                        text if text.is_empty() && !written.is_empty() => continue,
                        text => Some(Scalar::Text(text)),
                    }
                }
                YamlData::Value(Plain::Null) => continue,
                _ => None,
            };
            values.insert(name.to_string(), (value, key.span.start));
        }
        Ok(Yaml { file, values })
    }

    /// Parses the `key=value` lines in the texts of `blocks`. Each property gets the position of
    /// its block.
    pub(super) fn properties(&self, blocks: &[&str]) -> Result<Yaml<'a>, ConfigError> {
        let mut values = BTreeMap::new();
        for block in blocks {
            let Some((_, place)) = self.values.get(*block) else { continue };
            let text = self.parsed(block, None, units::text)?.replace("\\\n", "");
            let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
            for (key, rest) in
                lines.filter_map(|line| Some(line.split_at(line.find(['=', ':', ' '])?)))
            {
                let is_known = keys::find(key).is_some() || TOPIC_KEYS.contains(&key);
                let key =
                    if is_known || secrets::is_setting(key, rest) { key } else { secrets::NO_KEY };
                let value = Scalar::Text(rest.trim_start_matches(['=', ':', ' ']).to_owned());
                values.insert(key.to_owned(), (Some(value), *place));
            }
        }
        Ok(Yaml { file: self.file, values })
    }

    pub(super) fn get(&self, key: &str) -> Option<&Scalar> {
        self.values.get(key)?.0.as_ref()
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        match self.get(key)? {
            Scalar::Text(text) => Some(text),
            Scalar::Integer(_) | Scalar::Float(_) | Scalar::Boolean(_) => None,
        }
    }

    /// Returns the keys that are not in `known`. A key that does not look like a name is replaced
    /// by a placeholder, since it may be a malformed line with a secret.
    pub(super) fn keys_except(&self, known: &[&str]) -> Vec<String> {
        let others = self.values.keys().filter(|key| !known.contains(&key.as_str()));
        others
            .map(|key| if secrets::is_name(key) { key } else { secrets::NO_KEY }.to_owned())
            .collect()
    }

    /// Parses the value of `key` with `read`. The key is required if `default` is `None`.
    pub(super) fn value<T>(
        &self,
        key: &str,
        default: Option<T>,
        read: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        if let Some(text) = self.text(key) {
            files::require_decoded(text).map_err(|problem| self.refused(key, problem))?;
            if let Some(problem) = placeholders::problem(text) {
                return Err(self.refused(key, problem));
            }
        }
        self.parsed(key, default, read)
    }

    /// Parses the value of `key` with `read`, if the file has that key.
    pub(super) fn optional<T>(
        &self,
        key: &str,
        read: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<Option<T>, ConfigError> {
        self.value(key, Some(None), |value| read(value).map(Some))
    }

    /// Parses a value like [`Yaml::value`], but tolerates bytes that could not be decoded.
    fn parsed<T>(
        &self,
        key: &str,
        default: Option<T>,
        read: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        let value = match self.values.get(key) {
            Some((Some(value), _)) => read(value),
            Some((None, _)) => Err("must be a single value".to_owned()),
            None => default.ok_or_else(|| "this key is needed".to_owned()),
        };
        value.map_err(|problem| self.refused(key, problem))
    }

    pub(super) fn whole(
        &self,
        key: &str,
        default: Option<u64>,
        allowed: RangeInclusive<u64>,
    ) -> Result<u64, ConfigError> {
        self.value(key, default, units::count(allowed))
    }

    pub(super) fn refused(&self, key: &str, problem: impl Into<String>) -> ConfigError {
        let (file, key, problem) =
            (self.file.display().to_string(), key.to_owned(), problem.into());
        match self.values.get(&key) {
            Some((value, place)) => ConfigError::Value {
                file,
                line: place.line(),
                column: place.col() + 1,
                key,
                value: value.as_ref().map_or("[…]".to_owned(), shown),
                problem,
            },
            None => ConfigError::Absent { file, line: 1, column: 1, key, problem },
        }
    }
}

/// Formats the value of a known key for a message. Text that is not a single word is hidden,
/// because wrong indentation can join the next line, perhaps with a secret, to it.
pub(super) fn shown(value: &Scalar) -> String {
    match value {
        Scalar::Text(text) if !secrets::is_word(text) => secrets::HIDDEN.to_owned(),
        _ => value.to_string(),
    }
}
