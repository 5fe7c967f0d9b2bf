//! Deserialises TOML tables into raw values by the keys of a [`crate::config::keys::table::Table`],
//! and reads typed values from them.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, DeserializeSeed, MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use toml::Spanned;

use super::read::{ConfigError, List, Source};
use crate::config::keys::table::{Key, Read, ReadLists, Table};
use crate::config::keys::units::Scalar;
use crate::config::keys::values::Values;

/// The keys that a table may have. `a.b` stands for the key `b` of its subtable `a`.
pub(super) trait Known {
    fn keys() -> Vec<String>;
}

impl<T: Table> Known for T {
    fn keys() -> Vec<String> {
        T::KEYS.iter().map(|&key| key.to_owned()).collect()
    }
}

/// The values that the user wrote in a table, by key. `V` is a value with its position in the file.
pub(super) struct Raw<T, V = Spanned<Scalar>> {
    fields: BTreeMap<String, V>,
    known: PhantomData<T>,
}

/// A raw table whose keys each hold a list of values.
pub(super) type RawLists<T> = Raw<T, Spanned<Vec<Spanned<Scalar>>>>;

impl<T, V> Default for Raw<T, V> {
    fn default() -> Raw<T, V> {
        Raw { fields: BTreeMap::new(), known: PhantomData }
    }
}

impl<T: Known, V: Clone> Raw<T, V> {
    /// Returns the value written for `key`, which must be one of the table's keys.
    pub(super) fn get(&self, key: &str) -> Option<V> {
        debug_assert!(T::keys().iter().any(|known| known == key), "{key} is no key");
        self.fields.get(key).cloned()
    }

    /// Replaces the value written for `key`.
    pub(super) fn set(&mut self, key: &str, value: V) {
        self.fields.insert(key.to_owned(), value);
    }

    /// Returns the subtable whose keys begin with `prefix`, such as `a.` for the table `a`.
    pub(super) fn within<U>(&self, prefix: &str) -> Raw<U, V> {
        let inner = |(key, value): (&String, &V)| {
            key.strip_prefix(prefix).map(|key| (key.to_owned(), value.clone()))
        };
        Raw { fields: self.fields.iter().filter_map(inner).collect(), known: PhantomData }
    }
}

impl<'de, T: Known, V: Deserialize<'de>> Deserialize<'de> for Raw<T, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Raw<T, V>, D::Error> {
        let mut fields = BTreeMap::new();
        Level { prefix: "", keys: &T::keys(), fields: &mut fields }.deserialize(deserializer)?;
        Ok(Raw { fields, known: PhantomData })
    }
}

/// Deserialises one nesting level of a table into `fields`. It accepts those of `keys` that begin
/// with `prefix`.
struct Level<'a, V> {
    prefix: &'a str,
    keys: &'a [String],
    fields: &'a mut BTreeMap<String, V>,
}

impl<'de, V: Deserialize<'de>> DeserializeSeed<'de> for Level<'_, V> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de, V: Deserialize<'de>> Visitor<'de> for Level<'_, V> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("struct of keys")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key_seed(Name { prefix: self.prefix, keys: self.keys })? {
            match name {
                Found::Value(key) => {
                    self.fields.insert(key, map.next_value()?);
                }
                Found::Table(prefix) => map.next_value_seed(Level {
                    prefix: &prefix,
                    keys: self.keys,
                    fields: self.fields,
                })?,
            }
        }
        Ok(())
    }
}

/// The kind of entry that a name in the file refers to.
enum Found {
    /// A value, with its full key.
    Value(String),
    /// A subtable, with the prefix of its keys.
    Table(String),
}

/// Looks up a name from the file among the keys of one nesting level.
struct Name<'a> {
    prefix: &'a str,
    keys: &'a [String],
}

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = Found;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Found, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = Found;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Found, E> {
        let path = format!("{}{name}", self.prefix);
        if self.keys.contains(&path) {
            return Ok(Found::Value(path));
        }
        let prefix = format!("{path}.");
        if self.keys.iter().any(|key| key.starts_with(&prefix)) {
            return Ok(Found::Table(prefix));
        }
        let here = self.keys.iter().filter_map(|key| key.strip_prefix(self.prefix));
        let mut here: Vec<&str> =
            here.map(|key| key.split_once('.').map_or(key, |(table, _)| table)).collect();
        here.dedup();
        Err(E::custom(format_args!("no such key; allowed here: {}", here.join(", "))))
    }
}

/// Reads the typed values of one table's keys.
pub(super) struct Reader<'a, T> {
    /// The file, for errors.
    pub(super) source: &'a Source<'a>,
    /// The prefix of the table's keys in messages, such as `cluster.`.
    pub(super) prefix: &'a str,
    /// The values that the user wrote.
    pub(super) raw: &'a Raw<T>,
}

impl<T: Known> Reader<'_, T> {
    /// Returns the error that the key `own`, whose value is `shown`, conflicts with the key `other`
    /// of the same table.
    pub(super) fn clash(
        &self,
        own: &str,
        shown: String,
        other: &str,
        problem: String,
    ) -> ConfigError {
        let [own_path, other_path] = [own, other].map(|key| format!("{}{key}", self.prefix));
        let (own, other) = (self.raw.get(own), self.raw.get(other));
        self.source.clash((&own_path, &own), shown, problem, (&other_path, &other))
    }
}

/// A workload table, such as `[cluster]`, that supplies a single value for a key that `[matrix]`
/// could vary but does not list.
pub(super) trait Elsewhere {
    /// Returns this table's value for `name`, or `None` if it has no such key. It is an error if
    /// the key is set here and the matrix has a `list` for it too.
    fn unless<V: Values>(
        &self,
        list: &List,
        name: &'static str,
        key: &Key<V>,
    ) -> Result<Option<V::Value>, ConfigError>;
}

impl<A: Elsewhere, B: Elsewhere> Elsewhere for (A, B) {
    fn unless<V: Values>(
        &self,
        list: &List,
        name: &'static str,
        key: &Key<V>,
    ) -> Result<Option<V::Value>, ConfigError> {
        match self.0.unless(list, name, key)? {
            None => self.1.unless(list, name, key),
            found => Ok(found),
        }
    }
}

impl<T: Table> Elsewhere for Reader<'_, T> {
    fn unless<V: Values>(
        &self,
        list: &List,
        name: &'static str,
        key: &Key<V>,
    ) -> Result<Option<V::Value>, ConfigError> {
        if !T::KEYS.contains(&name) {
            return Ok(None);
        }
        if let (Some(_), Some(list)) = (self.raw.get(name), list) {
            let problem = format!("{}{name} is set too; keep one of the two", self.prefix);
            let path = format!("matrix.{name}");
            return Err(self.source.refused(&path, list.span(), "[…]", problem));
        }
        self.one(name, key).map(Some)
    }
}

impl<T: Known> Read for Reader<'_, T> {
    type Error = ConfigError;

    fn one<V: Values>(&self, name: &'static str, key: &Key<V>) -> Result<V::Value, ConfigError> {
        let path = format!("{}{name}", self.prefix);
        let read = |written: &Scalar| key.values.read(written);
        self.source.or(&path, &self.raw.get(name), key.default.clone(), read)
    }
}

/// Reads the lists of `[matrix]`. A key that the matrix does not list takes its single value from
/// `[cluster]`, `[load]` or `[group]`, whichever has that key.
pub(super) struct MatrixReader<'a, M, E> {
    /// The file, for errors.
    pub(super) source: &'a Source<'a>,
    /// The lists that the user wrote in `[matrix]`.
    pub(super) lists: &'a RawLists<M>,
    /// The readers of the tables that share keys with the matrix.
    pub(super) elsewhere: E,
}

impl<M: Table, E: Elsewhere> ReadLists for MatrixReader<'_, M, E> {
    type Error = ConfigError;

    fn several<V: Values>(
        &self,
        name: &'static str,
        key: &Key<V>,
    ) -> Result<Vec<V::Value>, ConfigError> {
        let path = format!("matrix.{name}");
        let list: List = self.lists.get(name);
        let elsewhere = self.elsewhere.unless(&list, name, key)?;
        let default = elsewhere.unwrap_or_else(|| key.default.clone());
        self.source.list_or(&path, &list, vec![default], |written| key.values.read(written))
    }
}

/// Keys and values that serialise as TOML in the given order, except that tables come last. `a.b`
/// stands for the key `b` of the table `a`.
pub(super) struct Lines(pub(super) Vec<(String, Scalar)>);

impl Serialize for Lines {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tables: Vec<(&str, Lines)> = Vec::new();
        let mut map = serializer.serialize_map(None)?;
        for (key, value) in &self.0 {
            let Some((table, key)) = key.split_once('.') else {
                map.serialize_entry(key, value)?;
                continue;
            };
            let line = (key.to_owned(), value.clone());
            match tables.iter_mut().find(|(name, _)| *name == table) {
                Some((_, lines)) => lines.0.push(line),
                None => tables.push((table, Lines(vec![line]))),
            }
        }
        for (table, lines) in tables {
            map.serialize_entry(table, &lines)?;
        }
        map.end()
    }
}
