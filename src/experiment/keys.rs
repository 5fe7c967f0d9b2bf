//! Tables of keys: a struct of values as meant, and what its keys are, in one declaration.

use serde_json::{Map, Value, json};

use super::units::Scalar;
use super::values::{self, Values};

/// What may stand under a name, and what holds if nothing does.
pub struct Key<V: Values> {
    /// Unless something is written.
    pub default: V::Value,
    /// What may be.
    pub values: V,
}

/// A key.
pub const fn key<V: Values>(default: V::Value, values: V) -> Key<V> {
    Key { default, values }
}

/// A key of a table, as editors and people are told of it.
pub struct Row {
    /// Its name.
    pub name: &'static str,
    /// What it means: plain text.
    pub meaning: &'static str,
    /// JSON Schema, with the default and the meaning.
    pub schema: Value,
    /// The default, as the reference has it.
    pub default_shown: String,
    /// What is allowed.
    pub allowed: String,
}

impl Row {
    /// Of a key with one value.
    pub fn one<V: Values>(name: &'static str, meaning: &'static str, key: &Key<V>) -> Row {
        let default = key.values.write(&key.default);
        Row::new(name, meaning, default, key.values.schema(), key.values.allowed())
    }

    /// Of a key that lists values; a single value needs no brackets.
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

/// Who has the written values.
pub trait Read {
    /// Why one was refused.
    type Error;

    /// The meaning of what stands under `name`, or the default.
    ///
    /// # Errors
    /// The value is not allowed.
    fn one<V: Values>(&self, name: &'static str, key: &Key<V>) -> Result<V::Value, Self::Error>;
}

/// Who has written lists of values.
pub trait ReadLists {
    /// Why one was refused.
    type Error;

    /// The meanings of the values that `name` lists, or the default alone.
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
    /// Its name in a file.
    const NAME: &'static str;
    /// Its keys, in order.
    const KEYS: &'static [&'static str];

    /// Its keys for editors and people.
    fn rows() -> Vec<Row>;
}

/// The name of a key: its field's, unless it says otherwise.
macro_rules! name_of {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $name:literal) => {
        $name
    };
}
pub(crate) use name_of;

/// Declares a struct whose fields are keys of a table, each with the function that gives its
/// [`Key`]. A key's documentation is its description in the schema and in the reference. Fields
/// `besides` are no keys.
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
                pub fn $field() -> $crate::experiment::keys::Key<
                    impl $crate::experiment::values::Values<Value = $Value>,
                > {
                    $key
                }
            )*

            /// Every key at its default; what is no key is empty.
            pub fn plain() -> $Table {
                $Table {
                    $( $field: $Table::$field().default, )*
                    $( $more: $empty, )*
                }
            }

            /// What `reader` has; what is no key is empty.
            ///
            /// # Errors
            /// The first value that is not allowed.
            pub fn read<R: $crate::experiment::keys::Read>(
                reader: &R,
            ) -> Result<$Table, R::Error> {
                Ok($Table {
                    $( $field: reader.one(
                        $crate::experiment::keys::name_of!($field $($name)?),
                        &$Table::$field(),
                    )?, )*
                    $( $more: $empty, )*
                })
            }

            /// Sets the key `name` if it has its default and allows `written`. Returns whether it did.
            #[allow(dead_code, reason = "only some tables have presets")]
            pub(crate) fn replace_default(
                &mut self,
                name: &str,
                written: &$crate::experiment::units::Scalar,
            ) -> bool {
                use $crate::experiment::values::Values as _;
                $(
                    if name == $crate::experiment::keys::name_of!($field $($name)?)
                        && self.$field == $Table::$field().default
                        && let Ok(value) = $Table::$field().values.read(written)
                    {
                        self.$field = value;
                        return true;
                    }
                )*
                false
            }

            /// Every key as a file has it.
            pub fn written(&self) -> Vec<(&'static str, $crate::experiment::units::Scalar)> {
                use $crate::experiment::values::Values as _;
                vec![$((
                    $crate::experiment::keys::name_of!($field $($name)?),
                    $Table::$field().values.write(&self.$field),
                )),*]
            }

            /// Every key as a result keeps it.
            pub fn described(&self) -> $crate::experiment::keys::Described {
                use $crate::experiment::values::Values as _;
                let entries: Vec<(&str, serde_json::Value)> = vec![$((
                    $crate::experiment::keys::name_of!($field $($name)?),
                    $Table::$field().values.described(&self.$field),
                )),*];
                entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
            }
        }

        impl $crate::experiment::keys::Table for $Table {
            const NAME: &'static str = $table;
            const KEYS: &'static [&'static str] =
                &[$( $crate::experiment::keys::name_of!($field $($name)?) ),*];

            fn rows() -> Vec<$crate::experiment::keys::Row> {
                vec![$( $crate::experiment::keys::Row::one(
                    $crate::experiment::keys::name_of!($field $($name)?),
                    concat!($($doc),+),
                    &$Table::$field(),
                ) ),*]
            }
        }
    };
}
pub(crate) use keys;

/// Values by key.
pub type Described = std::collections::BTreeMap<String, Value>;

/// A table's JSON Schema.
pub fn schema(rows: Vec<Row>) -> Value {
    let properties: Map<String, Value> =
        rows.into_iter().map(|row| (row.name.to_owned(), row.schema)).collect();
    json!({ "type": "object", "additionalProperties": false, "properties": properties })
}
