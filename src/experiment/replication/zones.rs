//! Which zone each broker is in.

use serde_json::{Value, json};

use crate::experiment::units::{self, Scalar};
use crate::experiment::values::Values;
use crate::types::BrokerId;

const ALLOWED: &str = "must be names of zones with commas between them, such as \"a,b,c\"; letters, \
                       digits, . _ and - make a name";

/// The brokers' zones, in turn; empty if they have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    names: Vec<String>,
    /// Where the load is, unless that is in the first.
    load: Option<String>,
}

impl Zones {
    /// No zones.
    pub const NONE: Zones = Zones { names: Vec::new(), load: None };

    /// Those of nodes on hosts of their own, which brokers and controllers take in turn, and of the load
    /// on another.
    pub fn of_hosts(names: Vec<String>, load: String) -> Zones {
        Zones { names, load: Some(load) }
    }

    /// Where broker `id` is; the first has id 1.
    pub fn of(&self, id: BrokerId) -> Option<&str> {
        let index = usize::try_from(id.0 - 1).ok()?.checked_rem(self.names.len())?;
        self.names.get(index).map(String::as_str)
    }

    /// Where the load is.
    pub fn home(&self) -> Option<&str> {
        self.load.as_deref().or(self.first())
    }

    /// Where the `count` controllers are; `None` if that is not one zone.
    pub fn of_controllers(&self, count: usize) -> Option<&str> {
        self.first().filter(|_| count == 1 || self.load.is_none())
    }

    fn first(&self) -> Option<&str> {
        self.names.first().map(String::as_str)
    }
}

/// Reads [`Zones`].
pub struct ZoneNames;

impl Values for ZoneNames {
    type Value = Zones;

    fn read(&self, written: &Scalar) -> Result<Zones, String> {
        let text = units::text(written).map_err(|_| ALLOWED.to_owned())?;
        if text.is_empty() {
            return Ok(Zones::NONE);
        }
        let is_of_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let names: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
        match names.iter().all(|name| !name.is_empty() && name.chars().all(is_of_name)) {
            true => Ok(Zones { names, load: None }),
            false => Err(ALLOWED.to_owned()),
        }
    }

    fn write(&self, value: &Zones) -> Scalar {
        Scalar::Text(value.names.join(","))
    }

    fn schema(&self) -> Value {
        json!({
            "type": ["string", "array"],
            "pattern": "^([A-Za-z0-9._-]+(, *[A-Za-z0-9._-]+)*)?$",
            "items": { "type": "string", "pattern": "^[A-Za-z0-9._-]+$" },
        })
    }

    fn allowed(&self) -> String {
        "names with commas between them; empty for none".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_take_the_zones_in_turn() {
        let read = |text: &str| ZoneNames.read(&Scalar::Text(text.to_owned()));
        let zones = read("a, b").expect("two names");
        let of = |id| zones.of(BrokerId(id));
        assert_eq!([1, 2, 3].map(of), [Some("a"), Some("b"), Some("a")]);
        assert_eq!(zones.home(), Some("a"));
        assert_eq!(ZoneNames.write(&zones), Scalar::Text("a,b".to_owned()));
        assert_eq!(read("").expect("none").of(BrokerId(1)), None);
        for wrong in ["a,,b", ",", "a b", "a;b"] {
            assert_eq!(read(wrong), Err(ALLOWED.to_owned()), "{wrong}");
        }
    }
}
