//! Values of the keys in `[cluster]` that only Apache Kafka takes.

use serde_json::{Value, json};

use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::Values;

/// Broker properties, sorted by name.
pub(super) struct Properties;

impl Values for Properties {
    type Value = Vec<(String, String)>;

    fn read(&self, written: &Scalar) -> Result<Self::Value, String> {
        let is_word =
            |it: &str| !it.is_empty() && it.chars().all(|c| c.is_ascii_graphic() && c != '\\');
        let mut properties = std::collections::BTreeMap::new();
        for pair in units::text(written)?.split_terminator(',') {
            let (name, value) = pair.split_once('=').unwrap_or_default();
            let (name, value) = (name.trim().to_owned(), value.trim().to_owned());
            if !is_word(&name) || !is_word(&value) || properties.insert(name, value).is_some() {
                return Err(format!("must be {}, each name once", self.allowed()));
            }
        }
        Ok(properties.into_iter().collect())
    }

    fn write(&self, value: &Self::Value) -> Scalar {
        let pairs = value.iter().map(|(name, value)| format!("{name}={value}"));
        Scalar::Text(Vec::from_iter(pairs).join(","))
    }

    fn schema(&self) -> Value {
        json!({ "type": "string" })
    }

    fn allowed(&self) -> String {
        "name=value pairs separated by commas".to_owned()
    }
}
