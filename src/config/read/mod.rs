//! Parses TOML text with the position of every value, and builds errors that point at those
//! positions.
//!
//! Serde fills raw structs of [`Field`]s and [`List`]s. The callers decide which keys exist and
//! what they mean.

mod shapes;

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::units::Scalar;
use super::{files, secrets};
use crate::config::keys;

/// The keys whose values may contain credentials, and are therefore hidden in errors.
pub(super) const MAY_HOLD_LOGINS: [&str; 2] = ["buckets", "kafka_properties"];

/// The value of an optional key, with its position in the file.
pub(super) type Field = Option<Spanned<Scalar>>;

/// The values of an optional key that holds a list, with their positions in the file.
pub(super) type List = Option<Spanned<Vec<Spanned<Scalar>>>>;

/// The reason why a configuration file was rejected. The message names the file, the position, the
/// key, the value and what is allowed.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file could not be read.
    #[error("cannot read {}", file.display())]
    Read {
        /// The path of the file.
        file: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The text is not TOML, or a key does not exist.
    #[error("{file}:{line}:{column}: {problem}")]
    Text {
        /// The file's path as the user gave it.
        file: String,
        /// The line, counted from 1.
        line: usize,
        /// The column in characters, counted from 1.
        column: usize,
        /// What is wrong and what is allowed.
        problem: String,
    },
    /// A key has a value that is not allowed.
    #[error("{file}:{line}:{column}: {key} = {value}: {problem}")]
    Value {
        /// The file's path as the user gave it.
        file: String,
        /// The line, counted from 1.
        line: usize,
        /// The column in characters, counted from 1.
        column: usize,
        /// The key's full path, such as `cluster.brokers`.
        key: String,
        /// The value as written.
        value: String,
        /// What is allowed.
        problem: String,
    },
    /// A required key is missing.
    #[error("{file}:{line}:{column}: {key}: {problem}")]
    Absent {
        /// The file's path as the user gave it.
        file: String,
        /// The line of the table that lacks the key, counted from 1.
        line: usize,
        /// The column of that table's name in characters, counted from 1.
        column: usize,
        /// The key's full path, such as `fault.at`.
        key: String,
        /// What is required.
        problem: String,
    },
    /// A configuration cannot be written as TOML.
    #[error("{key} = {value}: {problem}")]
    Unwritable {
        /// The key's full path.
        key: String,
        /// The value that cannot be written.
        value: String,
        /// The reason why it cannot be written.
        problem: String,
    },
}

/// Reads the text of a configuration file.
///
/// # Errors
/// [`ConfigError`] if the file cannot be read.
pub(super) fn text_of(file: &Path) -> Result<String, ConfigError> {
    files::read_text(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })
}

/// One file's path and text, for parsing its values and for building errors that point at them.
pub(super) struct Source<'a> {
    file: &'a Path,
    text: &'a str,
}

impl<'a> Source<'a> {
    pub(super) fn new(file: &'a Path, text: &'a str) -> Source<'a> {
        Source { file, text }
    }

    /// Deserialises the file into its raw struct. Unknown keys, and tables in the place of values,
    /// are rejected here.
    pub(super) fn raw<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        let mut document = DeTable::parse(self.text).map_err(|error| {
            self.odd_space_error(&error).unwrap_or_else(|| self.text_error(&error))
        })?;
        if let Some(position) =
            document.get_ref().values().find_map(|value| self.undecodable(value))
        {
            let key = self.key_at(position).map(|key| key + ": ").unwrap_or_default();
            return Err(self.error_at(position, key + files::UNDECODABLE));
        }
        shapes::normalise(document.get_mut());
        T::deserialize(toml::de::Deserializer::from(document))
            .map_err(|error| self.text_error(&error))
    }

    /// Parses the value in `field` with the function `meaning`, or returns `default` if the key was
    /// left out.
    pub(super) fn or<T>(
        &self,
        key: &str,
        field: &Field,
        default: T,
        meaning: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        match field {
            Some(value) => self.meaning(key, value, meaning),
            None => Ok(default),
        }
    }

    /// Parses the value in `field` with the function `meaning`. It is an error if the key was left
    /// out.
    pub(super) fn needed<T>(
        &self,
        key: &str,
        field: &Field,
        meaning: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        let start = if field.is_none() { self.table_start(key) } else { 0 };
        self.needed_in(start, key, field, meaning)
    }

    /// Parses a required key like [`Source::needed`], in one of several tables of the same name.
    /// That table begins at byte `start`.
    pub(super) fn needed_in<T>(
        &self,
        start: usize,
        key: &str,
        field: &Field,
        meaning: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        match field {
            Some(value) => self.meaning(key, value, meaning),
            None => Err(self.absent_from(start, key, "this key is needed".to_owned())),
        }
    }

    /// Parses each value of `list` with the function `meaning`, or returns `default` if the key was
    /// left out. An empty list and a repeated value are errors.
    pub(super) fn list_or<T: PartialEq>(
        &self,
        key: &str,
        list: &List,
        default: Vec<T>,
        meaning: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<Vec<T>, ConfigError> {
        let Some(values) = list else { return Ok(default) };
        if values.get_ref().is_empty() {
            let problem = "must list at least one value, or be left out for the default";
            return Err(self.refused(key, values.span(), "[]", problem));
        }
        let mut meanings: Vec<T> = Vec::new();
        for value in values.get_ref() {
            let meant = self.meaning(key, value, &meaning)?;
            if meanings.contains(&meant) {
                return Err(self.refused(key, value.span(), value.get_ref(), "is listed twice"));
            }
            meanings.push(meant);
        }
        Ok(meanings)
    }

    /// Returns an error about the value of `key`, which is written at `span`.
    #[cold]
    #[inline(never)]
    pub(super) fn refused(
        &self,
        key: &str,
        span: Range<usize>,
        value: impl fmt::Display,
        problem: impl Into<String>,
    ) -> ConfigError {
        let (line, column) = self.place(span.start);
        let may_hold_login = MAY_HOLD_LOGINS.iter().any(|name| key.ends_with(name));
        ConfigError::Value {
            file: self.file.display().to_string(),
            line,
            column,
            key: key.to_owned(),
            value: if may_hold_login { secrets::HIDDEN.to_owned() } else { value.to_string() },
            problem: problem.into(),
        }
    }

    /// Returns an error for a value of `key` that conflicts with `other_key`. If the file sets
    /// `key`, the error points at that value (`field`). Otherwise it points at the value of
    /// `other_key` (`other`), and says that `key` has the default `value`.
    pub(super) fn clash(
        &self,
        (key, field): (&str, &Field),
        value: impl fmt::Display,
        problem: impl fmt::Display,
        (other_key, other): (&str, &Field),
    ) -> ConfigError {
        match (field, other) {
            (Some(own), _) => self.refused(key, own.span(), own.get_ref(), problem.to_string()),
            (None, Some(other)) => {
                let problem = format!("{key}, by default {value}, {problem}");
                self.refused(other_key, other.span(), other.get_ref(), problem)
            }
            // This does not happen, because no two defaults conflict.
            (None, None) => self.absent(key, format!("the default {value} {problem}")),
        }
    }

    /// Returns an error about a key that was left out of a table.
    pub(super) fn absent(&self, key: &str, problem: impl Into<String>) -> ConfigError {
        self.absent_from(self.table_start(key), key, problem.into())
    }

    fn absent_from(&self, start: usize, key: &str, problem: String) -> ConfigError {
        let (line, column) = self.place(start);
        let (file, key) = (self.file.display().to_string(), key.to_owned());
        ConfigError::Absent { file, line, column, key, problem }
    }

    /// Returns the byte position of the innermost table on the path of `key` that the file has, or
    /// 0 if it has none.
    fn table_start(&self, key: &str) -> usize {
        let Ok(document) = DeTable::parse(self.text) else { return 0 };
        let (mut table, mut start) = (document.get_ref(), 0);
        for name in key.split('.') {
            let Some((name, value)) = table.get_key_value(name) else { break };
            let DeValue::Table(inner) = value.get_ref() else { break };
            (table, start) = (inner, name.span().start);
        }
        start
    }

    fn meaning<T>(
        &self,
        key: &str,
        value: &Spanned<Scalar>,
        meaning: impl Fn(&Scalar) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        meaning(value.get_ref())
            .map_err(|problem| self.refused(key, value.span(), value.get_ref(), problem))
    }

    /// Returns the position of a byte that could not be decoded, in any string within `value`.
    fn undecodable(&self, value: &Spanned<DeValue<'_>>) -> Option<usize> {
        match value.get_ref() {
            DeValue::String(_) => {
                let offset = self.text[value.span()].find(char::REPLACEMENT_CHARACTER)?;
                Some(value.span().start + offset)
            }
            DeValue::Array(items) => items.iter().find_map(|item| self.undecodable(item)),
            DeValue::Table(table) => table.values().find_map(|inner| self.undecodable(inner)),
            _ => None,
        }
    }

    /// Returns an error that blames an invisible or no-break space for a syntax error, if its line
    /// is valid without that character.
    fn odd_space_error(&self, error: &toml::de::Error) -> Option<ConfigError> {
        let before = self.text.get(..error.span()?.start)?;
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let (offset, problem) = files::odd_space(self.text[line_start..].lines().next()?)?;
        let (line, column) = self.place(line_start + offset);
        let plain = self.text.replace(files::is_odd_space, "");
        let remaining = DeTable::parse(&plain).err().and_then(|error| error.span());
        let is_cause =
            remaining.is_none_or(|span| Source::new(self.file, &plain).place(span.start).0 != line);
        is_cause.then(|| ConfigError::Text {
            file: self.file.display().to_string(),
            line,
            column,
            problem,
        })
    }

    fn text_error(&self, error: &toml::de::Error) -> ConfigError {
        let start = error.span().map_or(0, |span| span.start);
        let problem = match self.key_at(start) {
            Some(key) if error.message().starts_with("invalid type: ") => {
                let hint = allowed_values(&key).unwrap_or_default();
                format!("{key}: {}{hint}", reworded(error.message()))
            }
            Some(key) => format!("{key}: {}", reworded(error.message())),
            None => reworded(error.message()),
        };
        self.error_at(start, problem)
    }

    /// Returns an error about the text at byte `position`.
    pub(super) fn error_at(&self, position: usize, problem: String) -> ConfigError {
        let (line, column) = self.place(position);
        ConfigError::Text { file: self.file.display().to_string(), line, column, problem }
    }

    /// Converts a byte position to a line and a column, both counted from 1.
    fn place(&self, position: usize) -> (usize, usize) {
        let before = self.text.get(..position).unwrap_or(self.text);
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        (before.matches('\n').count() + 1, before[line_start..].chars().count() + 1)
    }

    /// Returns the path of the key whose entry covers `position`, if the text is TOML at all.
    fn key_at(&self, position: usize) -> Option<String> {
        let document = DeTable::parse(self.text).ok()?;
        key_in(document.get_ref(), position)
    }
}

fn key_in(table: &DeTable<'_>, position: usize) -> Option<String> {
    for (key, value) in table.iter() {
        let name: &str = key.get_ref();
        if let DeValue::Table(inner) = value.get_ref()
            && let Some(path) = key_in(inner, position)
        {
            return Some(format!("{name}.{path}"));
        }
        if key.span().contains(&position) || value.span().contains(&position) {
            return Some(name.to_owned());
        }
    }
    None
}

/// Describes the values that the workload key at `path` allows, as a suffix for a message.
fn allowed_values(path: &str) -> Option<String> {
    let (table, key) = path.split_once('.')?;
    let tables = keys::tables();
    let row = |name: &str| {
        let table = tables.iter().find(|table| table.name == name)?;
        table.rows.iter().find(|row| row.name == key)
    };
    let own = row(table)?;
    let mut hint = format!("; allowed: {} (default {})", own.allowed, own.default_shown);
    if table != "matrix" && row("matrix").is_some() {
        hint.push_str(&format!("; matrix.{key} takes a list"));
    }
    Some(hint.replace('`', ""))
}

/// Rewords a message of serde or the TOML parser for users.
fn reworded(message: &str) -> String {
    if let Some(rest) = message.strip_prefix("unknown field `") {
        let allowed = rest.split_once("expected").map_or("", |(_, names)| names);
        let allowed = allowed.trim_start_matches(" one of").trim();
        let allowed = allowed.replace('`', "").replace(" or ", ", ");
        return format!("no such key; allowed here: {allowed}");
    }
    let kinds =
        message.strip_prefix("invalid type: ").and_then(|rest| rest.split_once(", expected "));
    match kinds {
        Some((_, "a sequence")) => "must be tables, each headed by this name in [[ ]]".to_owned(),
        Some((_, expected)) if expected.starts_with("struct ") => "must be a table".to_owned(),
        Some(("map", expected)) => format!("must be {expected}, not a table"),
        Some(("sequence", expected)) => format!("must be {expected}, not a list"),
        _ => message.trim_end().replace('\n', ", "),
    }
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Scalar, D::Error> {
        struct AnyScalar;
        impl Visitor<'_> for AnyScalar {
            type Value = Scalar;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a single value")
            }
            fn visit_i64<E>(self, value: i64) -> Result<Scalar, E> {
                Ok(Scalar::Integer(value))
            }
            fn visit_i128<E: de::Error>(self, _: i128) -> Result<Scalar, E> {
                Err(E::custom("must be a whole number of at most 64 bits"))
            }
            fn visit_f64<E>(self, value: f64) -> Result<Scalar, E> {
                Ok(Scalar::Float(value))
            }
            fn visit_bool<E>(self, value: bool) -> Result<Scalar, E> {
                Ok(Scalar::Boolean(value))
            }
            fn visit_str<E>(self, value: &str) -> Result<Scalar, E> {
                Ok(Scalar::Text(value.to_owned()))
            }
        }
        deserializer.deserialize_any(AnyScalar)
    }
}

impl Serialize for Scalar {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Scalar::Integer(value) => serializer.serialize_i64(*value),
            Scalar::Float(value) => serializer.serialize_f64(*value),
            Scalar::Boolean(value) => serializer.serialize_bool(*value),
            Scalar::Text(value) => serializer.serialize_str(value),
        }
    }
}
