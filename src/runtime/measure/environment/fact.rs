//! The two building blocks of a recorded environment: a fact, and a table of facts. Both keep the
//! JSON that they were read from, because reports print it and histories compute digests from it.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::runtime::measure::machine::UNKNOWN;

/// A field of a table.
pub(super) trait Field {
    /// Reads the field from its JSON, which is `None` if the key is absent.
    fn read(stored: Option<Value>) -> Self;
    /// Returns the field's JSON, or `None` if its key is to be left out.
    fn write(&self) -> Option<Value>;
}

/// One recorded fact. It has no value if its key is absent or holds something other than a `T`,
/// such as `unknown` or `unlimited` in place of a number.
#[derive(Clone, Debug, PartialEq)]
pub struct Fact<T> {
    stored: Option<Value>,
    value: Option<T>,
}

impl<T> Fact<T> {
    /// Returns a fact that a file did not record under its key, and that is not written there.
    pub(crate) fn inferred(value: T) -> Fact<T> {
        Fact { stored: None, value: Some(value) }
    }

    /// Returns the value, if there is one.
    pub fn get(&self) -> Option<&T> {
        self.value.as_ref()
    }

    /// Returns whether the key is present and not null.
    pub(crate) fn is_recorded(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| !stored.is_null())
    }
}

impl<T: DeserializeOwned> Fact<T> {
    /// Reads a fact from its stored form.
    pub fn from_json(stored: Value) -> Fact<T> {
        Fact { value: T::deserialize(&stored).ok(), stored: Some(stored) }
    }
}

impl<T: Copy> Fact<T> {
    pub(crate) fn copied(&self) -> Option<T> {
        self.value
    }
}

impl Fact<bool> {
    pub(crate) fn is_true(&self) -> bool {
        self.value == Some(true)
    }
}

impl Fact<String> {
    /// Returns the recorded text, which is `unknown` if the run could not read the fact.
    pub(crate) fn text(&self) -> Option<&str> {
        self.value.as_deref()
    }

    /// Returns the recorded text, unless that is `unknown`.
    pub(crate) fn known(&self) -> Option<&str> {
        self.text().filter(|text| *text != UNKNOWN)
    }
}

impl<T> Fact<Vec<T>> {
    /// Returns the list's items, of which an absent list has none.
    pub(crate) fn items(&self) -> &[T] {
        self.value.as_deref().unwrap_or_default()
    }
}

impl<T> Default for Fact<T> {
    fn default() -> Fact<T> {
        Fact { stored: None, value: None }
    }
}

impl<T: Serialize> From<T> for Fact<T> {
    fn from(value: T) -> Fact<T> {
        Fact { stored: Some(json!(value)), value: Some(value) }
    }
}

impl From<&str> for Fact<String> {
    fn from(text: &str) -> Fact<String> {
        text.to_owned().into()
    }
}

/// Formats the fact as it is stored, without quotes. An absent fact is `unknown`.
impl<T> fmt::Display for Fact<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.stored {
            None | Some(Value::Null) => f.write_str(UNKNOWN),
            Some(Value::String(text)) => f.write_str(text),
            Some(other) => write!(f, "{other}"),
        }
    }
}

impl<T> Serialize for Fact<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.stored.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Fact<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Fact<T>, D::Error> {
        Value::deserialize(deserializer).map(Fact::from_json)
    }
}

impl<T: DeserializeOwned> Field for Fact<T> {
    fn read(stored: Option<Value>) -> Fact<T> {
        stored.map_or_else(Fact::default, Fact::from_json)
    }

    fn write(&self) -> Option<Value> {
        self.stored.clone()
    }
}

/// Stores `value`, if there is one, under `key`, and makes `table` an object for that.
pub(super) fn insert(table: &mut Option<Value>, key: &str, value: Option<Value>) {
    let Some(value) = value else { return };
    match table {
        Some(Value::Object(entries)) => drop(entries.insert(key.to_owned(), value)),
        _ => *table = Some(json!({ key: value })),
    }
}

/// Defines a struct that is stored as a JSON object whose keys are the names of its fields.
///
/// Reading never fails, and writing gives back the JSON that was read. That includes keys without
/// a field, and a value that is no object, such as `"device": "unknown"`.
macro_rules! table {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $field:ident: $kind:ty,)* }) => {
        $(#[$about])*
        #[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
        #[serde(from = "Value", into = "Value")]
        pub struct $name {
            $($(#[$doc])* pub $field: $kind,)*
            /// The stored JSON without the keys of the fields, or `None` if the table is absent.
            rest: Option<Value>,
        }

        impl $name {
            /// Returns the table as it is stored, or null if it is absent.
            pub fn to_json(&self) -> Value {
                self.write().unwrap_or_default()
            }
        }

        impl Field for $name {
            fn read(mut rest: Option<Value>) -> $name {
                let mut take = |key: &str| rest.as_mut()?.as_object_mut()?.remove(key);
                $name { $($field: Field::read(take(stringify!($field))),)* rest }
            }

            fn write(&self) -> Option<Value> {
                let mut table = self.rest.clone();
                $(fact::insert(&mut table, stringify!($field), self.$field.write());)*
                table
            }
        }

        impl PartialEq for $name {
            fn eq(&self, other: &$name) -> bool {
                self.write() == other.write()
            }
        }

        impl From<Value> for $name {
            fn from(stored: Value) -> $name {
                $name::read(Some(stored))
            }
        }

        impl From<$name> for Value {
            fn from(table: $name) -> Value {
                table.to_json()
            }
        }
    };
}
pub(super) use table;
