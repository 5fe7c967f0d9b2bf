//! The types of key values: parsing, formatting, JSON schema and description.

use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::units::{self, Scalar};

/// The set of values that a key allows, with their parser, format and documentation.
pub trait Values {
    /// The type of a parsed value.
    type Value: Clone + PartialEq;

    /// Parses a configured value.
    ///
    /// # Errors
    /// A message that describes the allowed values.
    fn read(&self, written: &Scalar) -> Result<Self::Value, String>;

    /// Formats `value` for a file, so that it parses back unchanged.
    fn write(&self, value: &Self::Value) -> Scalar;

    /// Returns the JSON Schema of the values, without a default.
    fn schema(&self) -> Value;

    /// Describes the allowed values for the manual's reference of keys.
    fn allowed(&self) -> String;

    /// Converts `value` to its form in a result.
    fn described(&self, value: &Self::Value) -> Value {
        json(&self.write(value))
    }
}

/// Converts `scalar` to JSON.
pub fn json(scalar: &Scalar) -> Value {
    match scalar {
        Scalar::Integer(value) => (*value).into(),
        Scalar::Float(value) => (*value).into(),
        Scalar::Boolean(value) => (*value).into(),
        Scalar::Text(value) => value.as_str().into(),
    }
}

/// An integer type that a key's value may have.
pub trait Whole: Copy + PartialEq + TryFrom<u64> + TryInto<i64> + TryInto<u64> {}
impl<T: Copy + PartialEq + TryFrom<u64> + TryInto<i64> + TryInto<u64>> Whole for T {}

fn narrowed<T: Whole>(number: u64) -> Result<T, String> {
    T::try_from(number).map_err(|_| "must be smaller".to_owned())
}

/// A whole number within a range.
pub struct Count<T>(RangeInclusive<u64>, PhantomData<T>);

/// Allows whole numbers within `range`.
pub const fn count<T>(range: RangeInclusive<u64>) -> Count<T> {
    Count(range, PhantomData)
}

impl<T: Whole> Values for Count<T> {
    type Value = T;

    fn read(&self, written: &Scalar) -> Result<T, String> {
        units::count(self.0.clone())(written).and_then(narrowed)
    }

    fn write(&self, value: &T) -> Scalar {
        Scalar::Integer((*value).try_into().unwrap_or(i64::MAX))
    }

    fn schema(&self) -> Value {
        json!({ "type": "integer", "minimum": self.0.start(), "maximum": self.0.end() })
    }

    fn allowed(&self) -> String {
        match *self.0.end() {
            end if end == i64::MAX as u64 => format!("{} at least", self.0.start()),
            end => format!("{} to {end}", self.0.start()),
        }
    }
}

/// Bytes within a range: a plain number, or text with a unit.
pub struct Bytes<T>(RangeInclusive<u64>, PhantomData<T>);

/// Allows sizes within `range`, in bytes.
pub const fn bytes<T>(range: RangeInclusive<u64>) -> Bytes<T> {
    Bytes(range, PhantomData)
}

impl<T: Whole> Values for Bytes<T> {
    type Value = T;

    fn read(&self, written: &Scalar) -> Result<T, String> {
        units::size_in(self.0.clone())(written).and_then(narrowed)
    }

    fn write(&self, value: &T) -> Scalar {
        Scalar::Text(units::show_size((*value).try_into().unwrap_or(u64::MAX)))
    }

    /// Returns the JSON Schema of a size. It can check the range only of a plain number, not of
    /// text with a unit.
    fn schema(&self) -> Value {
        json!({
            "anyOf": [
                { "type": "integer", "minimum": self.0.start(), "maximum": self.0.end() },
                { "type": "string", "pattern": "^[0-9_.]+ ?([kmMgG]|[kKmMgG][iI])?[bB]?$" },
            ],
        })
    }

    fn allowed(&self) -> String {
        let [least, most] = [self.0.start(), self.0.end()].map(|bytes| units::show_size(*bytes));
        format!("{least} to {most}")
    }

    fn described(&self, value: &T) -> Value {
        let bytes: u64 = (*value).try_into().unwrap_or(u64::MAX);
        bytes.into()
    }
}

/// A duration.
pub struct Time {
    is_above_zero: bool,
    most: Option<Duration>,
}

/// Allows any duration, including zero.
pub const fn time() -> Time {
    Time { is_above_zero: false, most: None }
}

/// Allows any duration above zero.
pub const fn time_above_zero() -> Time {
    Time { is_above_zero: true, most: None }
}

/// Allows durations above zero and up to `most`.
pub const fn time_up_to(most: Duration) -> Time {
    Time { is_above_zero: true, most: Some(most) }
}

impl Values for Time {
    type Value = Duration;

    fn read(&self, written: &Scalar) -> Result<Duration, String> {
        let read = if self.is_above_zero { units::duration_above_zero } else { units::duration };
        let duration = read(written)?;
        match self.most {
            Some(most) if duration > most => {
                Err(format!("must be at most {}", units::show_duration(most)))
            }
            _ => Ok(duration),
        }
    }

    fn write(&self, value: &Duration) -> Scalar {
        Scalar::Text(units::show_duration(*value))
    }

    fn schema(&self) -> Value {
        let units = ["h", "m", "s", "ms", "us", "ns"];
        let units = units.map(|unit| format!("([0-9_.]+ ?{unit} ?)?")).concat();
        let mut schema =
            json!({ "type": "string", "minLength": 2, "pattern": format!("^{units}$") });
        if self.is_above_zero {
            // Require a non-zero digit, so that the duration is above zero.
            schema["allOf"] = json!([{ "pattern": "[1-9]" }]);
        } else {
            // Zero needs no unit.
            let zero = [
                ("type", json!(["string", "integer"])),
                ("minimum", 0.into()),
                ("maximum", 0.into()),
            ];
            schema = with(schema, zero);
        }
        schema
    }

    fn allowed(&self) -> String {
        match (self.is_above_zero, self.most) {
            (false, _) => "0 or longer".to_owned(),
            (true, None) => "longer than 0".to_owned(),
            (true, Some(most)) => format!("longer than 0, {} at most", units::show_duration(most)),
        }
    }
}

/// A choice among named values.
pub struct Choice<T: 'static>(&'static [(&'static str, T)]);

/// Allows the names in `table`, each of which stands for its value.
pub const fn choice<T>(table: &'static [(&'static str, T)]) -> Choice<T> {
    Choice(table)
}

/// Returns the schema of text that is one of `names`.
pub fn one_of<'a>(names: impl Iterator<Item = &'a str>) -> Value {
    json!({ "type": "string", "enum": names.collect::<Vec<_>>() })
}

/// Formats `names` as a comma-separated list of code spans, for the manual's reference of keys.
pub fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

impl<T: Copy + PartialEq> Values for Choice<T> {
    type Value = T;

    fn read(&self, written: &Scalar) -> Result<T, String> {
        units::choice(self.0)(written)
    }

    fn write(&self, value: &T) -> Scalar {
        let name = self.0.iter().find(|(_, known)| known == value).map_or("", |(name, _)| *name);
        Scalar::Text(name.to_owned())
    }

    fn schema(&self) -> Value {
        one_of(self.0.iter().map(|(name, _)| *name))
    }

    fn allowed(&self) -> String {
        listed(self.0.iter().map(|(name, _)| *name))
    }
}

/// Free text, with a description of what it should contain.
pub struct Words(&'static str);

/// Allows any text. `allowed` describes the expected text in the manual's reference of keys.
pub const fn words(allowed: &'static str) -> Words {
    Words(allowed)
}

impl Values for Words {
    type Value = String;

    fn read(&self, written: &Scalar) -> Result<String, String> {
        units::text(written)
    }

    fn write(&self, value: &String) -> Scalar {
        Scalar::Text(value.clone())
    }

    fn schema(&self) -> Value {
        json!({ "type": "string" })
    }

    fn allowed(&self) -> String {
        self.0.to_owned()
    }
}

/// `true` or `false`.
pub struct Flag;

impl Values for Flag {
    type Value = bool;

    fn read(&self, written: &Scalar) -> Result<bool, String> {
        units::flag(written)
    }

    fn write(&self, value: &bool) -> Scalar {
        Scalar::Boolean(*value)
    }

    fn schema(&self) -> Value {
        json!({ "type": "boolean" })
    }

    fn allowed(&self) -> String {
        listed(["true", "false"].into_iter())
    }
}

/// A ratio from 0 to 1.
pub struct Ratio;

impl Values for Ratio {
    type Value = f64;

    fn read(&self, written: &Scalar) -> Result<f64, String> {
        units::ratio(written)
    }

    fn write(&self, value: &f64) -> Scalar {
        Scalar::Float(*value)
    }

    fn schema(&self) -> Value {
        json!({ "type": "number", "minimum": 0, "maximum": 1 })
    }

    fn allowed(&self) -> String {
        "0 to 1".to_owned()
    }
}

/// Returns `schema` with `entries` added to it.
pub fn with<const N: usize>(mut schema: Value, entries: [(&str, Value); N]) -> Value {
    if let Value::Object(schema) = &mut schema {
        let entries = entries.map(|(name, value)| (name.to_owned(), value));
        schema.extend(entries.into_iter().collect::<Map<_, _>>());
    }
    schema
}
