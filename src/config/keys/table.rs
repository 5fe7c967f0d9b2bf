//! Declares a table's typed struct and its keys together.

use serde_json::{Map, Value, json};

use super::units::Scalar;
use super::values::{self, Values};

/// A key's allowed values and its default.
pub struct Key<V: Values> {
    /// The value if the key is not set.
    pub default: V::Value,
    /// The allowed values.
    pub values: V,
}

/// Creates a key with its `default` and its allowed `values`.
pub const fn key<V: Values>(default: V::Value, values: V) -> Key<V> {
    Key { default, values }
}

/// A key's entry in the JSON schema and the reference.
pub struct Row {
    /// The key's name.
    pub name: &'static str,
    /// The key's description, in plain text.
    pub meaning: &'static str,
    /// The key's JSON Schema, including its default and description.
    pub schema: Value,
    /// The default, formatted for the reference.
    pub default_shown: String,
    /// A description of the allowed values.
    pub allowed: String,
}

impl Row {
    /// Builds the row of a key with one value.
    pub fn one<V: Values>(name: &'static str, meaning: &'static str, key: &Key<V>) -> Row {
        let default = key.values.write(&key.default);
        Row::new(name, meaning, default, key.values.schema(), key.values.allowed())
    }

    /// Builds the row of a key that lists values; a single value needs no brackets.
    pub fn several<V: Values>(name: &'static str, meaning: &'static str, key: &Key<V>) -> Row {
        Row::one(name, meaning, key).into_list(key.values.schema())
    }

    #[inline(never)]
    fn new(
        name: &'static str,
        meaning: &'static str,
        default: Scalar,
        schema: Value,
        allowed: String,
    ) -> Row {
        let meaning = meaning.trim_start();
        let entries = [("default", values::json(&default)), ("description", meaning.into())];
        let schema = values::with(schema, entries);
        let default_shown = match default {
            Scalar::Text(text) if text.is_empty() => "empty".to_owned(),
            Scalar::Text(text) => format!("`{text}`"),
            other => other.to_string(),
        };
        Row { name, meaning, schema, default_shown, allowed }
    }

    #[inline(never)]
    fn into_list(mut self, single: Value) -> Row {
        let mut item = self.schema;
        if let Value::Object(item) = &mut item {
            item.remove("description");
        }
        let list = json!({
            "anyOf": [{ "type": "array" }, single],
            "minItems": 1,
            "uniqueItems": true,
            "items": item,
        });
        self.schema = values::with(list, [("description", self.meaning.into())]);
        self
    }
}

/// A source of configured values.
pub trait Read {
    /// The error for an invalid value.
    type Error;

    /// Parses the value of `name`, or returns the default.
    ///
    /// # Errors
    /// The value is not allowed.
    fn one<V: Values>(&self, name: &'static str, key: &Key<V>) -> Result<V::Value, Self::Error>;
}

/// A source of configured lists of values.
pub trait ReadLists {
    /// The error for an invalid value.
    type Error;

    /// Parses the values that `name` lists, or returns only the default.
    ///
    /// # Errors
    /// A value is not allowed, is there twice, or the list is empty.
    fn several<V: Values>(
        &self,
        name: &'static str,
        key: &Key<V>,
    ) -> Result<Vec<V::Value>, Self::Error>;
}

/// A struct whose fields are keys; the macro `keys` implements it.
pub trait Table {
    /// The table's name in a file.
    const NAME: &'static str;
    /// The table's keys, in order.
    const KEYS: &'static [&'static str];

    /// Returns the table's keys, for the JSON schema and the reference.
    fn rows() -> Vec<Row>;
}

/// Expands to the name of a key, which is that of its field unless a literal name follows.
macro_rules! name_of {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $name:literal) => {
        $name
    };
}
pub(crate) use name_of;

/// Declares a struct whose fields are the keys of a table, each with a function that returns its
/// [`Key`].
///
/// A key's doc comment becomes its description in the schema and in the reference, so write it for
/// users, as plain text. The fields under `besides` are not keys.
macro_rules! keys {
    (
        $(#[$about:meta])*
        pub struct $Table:ident in $table:literal {
            $(
                $(#[doc = $doc:literal])+
                $field:ident $(as $name:literal)?: $Value:ty = $key:expr;
            )*
        }
        besides {
            $( $(#[$more_about:meta])* $more:ident: $More:ty = $empty:expr; )*
        }
    ) => {
        $(#[$about])*
        pub struct $Table {
            $( $(#[doc = $doc])+ pub $field: $Value, )*
            $( $(#[$more_about])* pub $more: $More, )*
        }

        impl $Table {
            $(
                #[doc = concat!("The key `", stringify!($field), "`.")]
                pub fn $field() -> $crate::config::keys::table::Key<
                    impl $crate::config::keys::values::Values<Value = $Value>,
                > {
                    $key
                }
            )*

            /// Returns the table with every key at its default. Fields that are not keys are empty.
            #[allow(dead_code, reason = "only some tables need it")]
            pub fn plain() -> $Table {
                $Table {
                    $( $field: $Table::$field().default, )*
                    $( $more: $empty, )*
                }
            }

            /// Reads the table from `reader`. Fields that are not keys are left empty.
            ///
            /// # Errors
            /// The first value that is not allowed.
            pub fn read<R: $crate::config::keys::table::Read>(
                reader: &R,
            ) -> Result<$Table, R::Error> {
                Ok($Table {
                    $( $field: reader.one(
                        $crate::config::keys::table::name_of!($field $($name)?),
                        &$Table::$field(),
                    )?, )*
                    $( $more: $empty, )*
                })
            }

            /// Sets the key `name` to `written`, if it still has its default and allows that value.
            /// Returns whether it did.
            #[allow(dead_code, reason = "only some tables have presets")]
            pub(crate) fn replace_default(
                &mut self,
                name: &str,
                written: &$crate::config::keys::units::Scalar,
            ) -> bool {
                use $crate::config::keys::values::Values as _;
                $(
                    if name == $crate::config::keys::table::name_of!($field $($name)?)
                        && self.$field == $Table::$field().default
                        && let Ok(value) = $Table::$field().values.read(written)
                    {
                        self.$field = value;
                        return true;
                    }
                )*
                false
            }

            /// Returns every key with its value, as written in a file.
            #[allow(dead_code, reason = "only some tables need it")]
            pub fn written(&self) -> Vec<(&'static str, $crate::config::keys::units::Scalar)> {
                use $crate::config::keys::values::Values as _;
                vec![$((
                    $crate::config::keys::table::name_of!($field $($name)?),
                    $Table::$field().values.write(&self.$field),
                )),*]
            }

            /// Returns every key with its value, as stored in a result.
            #[allow(dead_code, reason = "only some tables need it")]
            pub fn described(&self) -> $crate::config::keys::table::Described {
                use $crate::config::keys::values::Values as _;
                let entries: Vec<(&str, serde_json::Value)> = vec![$((
                    $crate::config::keys::table::name_of!($field $($name)?),
                    $Table::$field().values.described(&self.$field),
                )),*];
                entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
            }
        }

        impl $crate::config::keys::table::Table for $Table {
            const NAME: &'static str = $table;
            const KEYS: &'static [&'static str] =
                &[$( $crate::config::keys::table::name_of!($field $($name)?) ),*];

            fn rows() -> Vec<$crate::config::keys::table::Row> {
                vec![$( $crate::config::keys::table::Row::one(
                    $crate::config::keys::table::name_of!($field $($name)?),
                    concat!($($doc),+),
                    &$Table::$field(),
                ) ),*]
            }
        }
    };
}
pub(crate) use keys;

/// A table's values by key, as stored in a result.
pub type Described = std::collections::BTreeMap<String, Value>;

/// Returns the JSON Schema of a table with `rows`.
pub fn schema(rows: Vec<Row>) -> Value {
    let properties: Map<String, Value> =
        rows.into_iter().map(|row| (row.name.to_owned(), row.schema)).collect();
    json!({ "type": "object", "additionalProperties": false, "properties": properties })
}
