//! Assigns brokers, controllers and the load generator to zones, and gives the emulated round trips
//! between them.

use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::config::keys::units::{self, Scalar, show_duration};
use crate::config::keys::values::{Values, time};
use crate::kafka::types::BrokerId;

/// The value of `driver_zone` that puts the load generator into a zone without brokers.
pub(crate) const OWN_ZONE: &str = "own";
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
const ALLOWED: &str = "must be zone names separated by commas, such as \"a,b,c\"; a name may have letters, digits, \
     . _ and -";

/// A process of a run, which is in some zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Site {
    Driver,
    Broker(BrokerId),
    /// A controller, by its zero-based index in id order.
    Controller(usize),
}

/// The zones of a cluster, which are assigned to brokers round-robin. There may be none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    names: Vec<String>,
    /// The load generator's zone in a multi-host run.
    load: Option<String>,
}

impl Zones {
    /// The value for a cluster without zones.
    pub const NONE: Zones = Zones { names: Vec::new(), load: None };

    /// Returns the zones of a multi-host run. Brokers and controllers are assigned to `names`
    /// round-robin, and the load generator is in `load`.
    pub fn of_hosts(names: Vec<String>, load: String) -> Zones {
        Zones { names, load: Some(load) }
    }

    /// Returns the zone of broker `id`. Ids start at 1.
    pub fn of(&self, id: BrokerId) -> Option<&str> {
        let index = usize::try_from(id.0 - 1).ok()?.checked_rem(self.names.len())?;
        self.names.get(index).map(String::as_str)
    }

    fn first(&self) -> Option<&str> {
        self.names.first().map(String::as_str)
    }
}

impl Cluster {
    /// Returns the zone of `site`. Without named zones, each broker is its own zone, and so is the
    /// load generator.
    pub(crate) fn zone_of(&self, site: Site) -> String {
        let (name, number) = match site {
            Site::Driver => {
                return self
                    .chosen_driver_zone()
                    .or(self.zones.first())
                    .unwrap_or(OWN_ZONE)
                    .to_owned();
            }
            Site::Broker(id) => (self.zones.of(id), i64::from(id.0)),
            Site::Controller(index) => {
                let mut distinct = Vec::new();
                for name in &self.zones.names {
                    if !distinct.contains(&name.as_str()) {
                        distinct.push(name.as_str());
                    }
                }
                (distinct.into_iter().cycle().nth(index), index as i64 + 1)
            }
        };
        name.map_or_else(|| format!("broker-{number}"), str::to_owned)
    }

    pub(crate) fn are_apart(&self, one: Site, other: Site) -> bool {
        self.zone_of(one) != self.zone_of(other)
    }

    /// Returns whether the emulated round trip between the processes `one` and `other` is
    /// `controller_rtt`, and not the round trip between their zones.
    pub(crate) fn has_controller_rtt(&self, one: Site, other: Site) -> bool {
        let is_controller = |site| matches!(site, Site::Controller(_));
        is_controller(one) != is_controller(other) && !self.controller_rtt.is_zero()
    }

    /// Returns the round trip that is added between two processes in a cell with `zone_rtt`.
    pub(crate) fn round_trip(&self, one: Site, other: Site, zone_rtt: Duration) -> Duration {
        if self.has_controller_rtt(one, other) {
            return self.controller_rtt;
        }
        if self.are_apart(one, other) { zone_rtt } else { Duration::ZERO }
    }

    /// Returns the load generator's zone, or `None` without zones.
    pub(crate) fn home_zone(&self) -> Option<&str> {
        let local = self.zones.first().map(|first| self.chosen_driver_zone().unwrap_or(first));
        self.zones.load.as_deref().or(local)
    }

    /// Returns the zone of all controllers; `None` unless they share one.
    pub(crate) fn controllers_zone(&self) -> Option<&str> {
        let Zones { names, load } = &self.zones;
        let is_one_zone = load.is_none() && names.iter().all(|name| *name == names[0]);
        let first = self.zones.first().filter(|_| self.controllers == 1 || is_one_zone);
        first.map(|first| if self.controller_rtt.is_zero() { first } else { "controllers" })
    }

    fn chosen_driver_zone(&self) -> Option<&str> {
        Some(self.driver_zone.as_str()).filter(|zone| !zone.is_empty())
    }
}

/// Reads an emulated round-trip time.
pub(super) struct RoundTrip;

impl Values for RoundTrip {
    type Value = Duration;

    fn read(&self, written: &Scalar) -> Result<Duration, String> {
        match time().read(written)? {
            duration if duration <= ROUND_TRIP_MAX => Ok(duration),
            _ => Err(format!("must be {}", self.allowed())),
        }
    }

    fn write(&self, value: &Duration) -> Scalar {
        time().write(value)
    }

    fn schema(&self) -> Value {
        time().schema()
    }

    fn allowed(&self) -> String {
        format!("0 to {}", show_duration(ROUND_TRIP_MAX))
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
            true => Ok(Zones { names, ..Zones::NONE }),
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
        "names separated by commas; empty for none".to_owned()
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
        let cluster = Cluster { zones: zones.clone(), ..Cluster::plain() };
        assert_eq!(cluster.home_zone(), Some("a"));
        assert_eq!(ZoneNames.write(&zones), Scalar::Text("a,b".to_owned()));
        assert_eq!(read("").expect("none").of(BrokerId(1)), None);
        for wrong in ["a,,b", ",", "a b", "a;b"] {
            assert_eq!(read(wrong), Err(ALLOWED.to_owned()), "{wrong}");
        }
    }
}
