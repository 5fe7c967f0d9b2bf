//! Checks of the emulated distances against the zones and the matrix.

use std::time::Duration;

use super::Workload;
use crate::config::read::ConfigError;
use crate::config::typed::Reader;
use crate::config::units::show_duration;
use crate::experiment::replication::later_settings::LaterSettings;
use crate::experiment::replication::zones::{OWN_ZONE, Site};
use crate::types::BrokerId;

impl Workload {
    /// Whether any cell has an emulated round trip.
    pub(crate) fn has_distance(&self) -> bool {
        self.shortest_distance().is_some()
    }

    fn shortest_distance(&self) -> Option<Duration> {
        let controller_rtt = &self.cluster.later_settings().controller_rtt;
        let all = self.matrix.zone_rtts.iter().chain([controller_rtt]);
        all.copied().filter(|round_trip| !round_trip.is_zero()).min()
    }
}

/// Also notes where cells will differ in something that the matrix does not name.
pub(super) fn check(
    reader: &Reader<'_, LaterSettings>,
    workload: &mut Workload,
) -> Result<(), ConfigError> {
    let (zones, brokers) = (&workload.cluster.zones, workload.cluster.brokers);
    let LaterSettings { zone_jitter, driver_zone, .. } = workload.cluster.later_settings();
    let shortest = workload.shortest_distance();
    if *zone_jitter > shortest.unwrap_or_default() {
        let problem = match shortest.map(show_duration) {
            Some(most) => format!("must be at most the shortest emulated round trip, {most}"),
            None => "has no effect without zone_rtt or controller_rtt".to_owned(),
        };
        return Err(reader.clash("zone_jitter", show_duration(*zone_jitter), "zone_rtt", problem));
    }
    let ids = (1..).map(BrokerId).take(brokers);
    let mut names = Vec::from_iter(ids.clone().map(|id| zones.name(Site::Broker(id))));
    names.push(OWN_ZONE.to_owned());
    names.sort_unstable();
    names.dedup();
    if !driver_zone.is_empty() && !names.contains(driver_zone) {
        let problem = format!("must be one of {}", names.join(", "));
        return Err(reader.clash("driver_zone", driver_zone.clone(), "zone_rtt", problem));
    }
    let near = ids.filter(|id| !zones.are_apart(Site::Driver, Site::Broker(*id))).count();
    let is_uneven = |partitions: &u32| !(*partitions as usize).is_multiple_of(brokers);
    if (1..brokers).contains(&near)
        && workload.matrix.zone_rtts.iter().any(|round_trip| !round_trip.is_zero())
        && workload.matrix.partitions.iter().any(is_uneven)
    {
        workload.notes.push(format!(
            "the driver shares a zone with {near} of {brokers} brokers, and leaders change from \
             cell to cell, so rows may differ by a zone_rtt for that alone; set \
             cluster.driver_zone = \"{OWN_ZONE}\", or use a multiple of {brokers} partitions"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn read(tables: &str) -> Result<Workload, String> {
        let text = format!("name = 'n'\n{tables}");
        Workload::from_text(Path::new("n.toml"), &text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_wrong_distance_is_refused_with_what_is_allowed() {
        for (tables, words) in [
            ("cluster.zone_rtt = '2s'", "must be 0 to 1s"),
            ("cluster.zone_jitter = '1us'", "has no effect without zone_rtt"),
            ("cluster.zone_jitter = '2ms'\nmatrix.zone_rtt = [0, '1ms', '5ms']", "round trip, 1ms"),
            ("cluster.driver_zone = 'a'", "one of broker-1, broker-2, broker-3, own"),
            ("cluster = { zones = 'a,b', driver_zone = 'broker-1' }", "one of a, b, own"),
            ("cluster.zone_rtt = '1ms'\nmatrix.zone_rtt = ['2ms']", "keep one of the two"),
        ] {
            let error = read(tables).expect_err(tables);
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_driver_beside_some_leaders_is_noted() {
        let notes = |rest| read(&format!("cluster.zone_rtt = '1ms'\n{rest}")).unwrap().notes.len();
        assert_eq!(notes("cluster.zones = 'a,b,c'"), 1);
        assert_eq!(notes("cluster.zones = 'a,b,c'\nmatrix.partitions = [6]"), 0);
        assert_eq!(notes(""), 0);
    }

    #[test]
    fn round_trips_follow_from_the_zones() {
        use Site::{Controller, Driver};
        let broker = |id| Site::Broker(BrokerId(id));
        let pairs = [
            (Driver, broker(1)),
            (Driver, broker(2)),
            (broker(1), broker(2)),
            (broker(1), broker(3)),
            (broker(1), Controller(0)),
            (broker(2), Controller(0)),
            (Controller(0), Controller(1)),
            (Controller(0), Controller(2)),
        ];
        for (keys, expected) in [
            ("", [1, 1, 1, 1, 0, 1, 1, 1]),
            ("driver_zone = 'broker-2'", [1, 0, 1, 1, 0, 1, 1, 1]),
            ("zones = 'a,b'", [0, 1, 1, 0, 0, 1, 1, 0]),
            ("zones = 'a,a,b'\ndriver_zone = 'own'", [1, 1, 0, 1, 0, 0, 1, 0]),
            ("controller_rtt = '5ms'", [1, 1, 1, 1, 5, 5, 1, 1]),
        ] {
            let zones = read(&format!("[cluster]\n{keys}")).unwrap().cluster.zones;
            let ms =
                |one, other| zones.round_trip(one, other, Duration::from_millis(1)).as_millis();
            assert_eq!(pairs.map(|(one, other)| ms(one, other)), expected, "{keys}");
            assert_eq!(pairs.map(|(one, other)| ms(other, one)), expected, "{keys}");
        }
    }
}
