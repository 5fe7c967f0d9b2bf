//! Values of the keys in `[cluster]` that only Apache Kafka takes.

use serde_json::{Value, json};

use crate::config::keys::secrets;
use crate::config::keys::units::{self, Scalar};
use crate::config::keys::values::Values;

/// Parses `kafka_properties` into `name=value` pairs, sorted by name.
pub(super) struct Properties;

impl Values for Properties {
    type Value = Vec<(String, String)>;

    fn read(&self, written: &Scalar) -> Result<Self::Value, String> {
        let is_word = |text: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic() && c != '\\')
        };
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
        Scalar::Text(listed(value))
    }

    fn described(&self, value: &Self::Value) -> Value {
        secrets::masked(&listed(value)).into()
    }

    fn schema(&self) -> Value {
        json!({ "type": "string" })
    }

    fn allowed(&self) -> String {
        "name=value pairs separated by commas".to_owned()
    }
}

fn listed(properties: &[(String, String)]) -> String {
    properties.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
}
