//! Checks the emulated round trips against the zones, the matrix and the timeouts.

use std::time::Duration;

use super::{Cluster, Workload};
use crate::config::keys::replication::zones::{OWN_ZONE, Site};
use crate::config::read::ConfigError;
use crate::config::typed::Reader;
use crate::config::units::show_duration;
use crate::kafka::types::BrokerId;

/// The fewest round trips between voters that an election timeout must cover. A quorum leader's
/// lease runs from sending one append, and must last until the response to the next.
const ROUND_TRIPS_PER_ELECTION_TIMEOUT: u32 = 3;

impl Workload {
    /// Returns whether the workload adds an emulated network round trip for any cell of its matrix.
    pub(crate) fn has_distance(&self) -> bool {
        self.shortest_distance().is_some()
    }

    fn shortest_distance(&self) -> Option<Duration> {
        let controller_rtt = &self.cluster.controller_rtt;
        let all = self.matrix.zone_rtts.iter().chain([controller_rtt]);
        all.copied().filter(|round_trip| !round_trip.is_zero()).min()
    }
}

pub(super) fn check(reader: &Reader<'_, Cluster>, workload: &Workload) -> Result<(), ConfigError> {
    let Cluster { brokers, zone_jitter, driver_zone, .. } = &workload.cluster;
    let shortest = workload.shortest_distance();
    if *zone_jitter > shortest.unwrap_or_default() {
        let problem = match shortest.map(show_duration) {
            Some(most) => format!("must be at most the shortest emulated round trip, {most}"),
            None => "has no effect without zone_rtt or controller_rtt".to_owned(),
        };
        return Err(reader.clash("zone_jitter", show_duration(*zone_jitter), "zone_rtt", problem));
    }
    let ids = (1..).map(BrokerId).take(*brokers);
    let mut names: Vec<_> = ids.map(|id| workload.cluster.zone_of(Site::Broker(id))).collect();
    names.push(OWN_ZONE.to_owned());
    names.sort_unstable();
    names.dedup();
    if !driver_zone.is_empty() && !names.contains(driver_zone) {
        let problem = format!("must be one of {}", names.join(", "));
        return Err(reader.clash("driver_zone", driver_zone.clone(), "zone_rtt", problem));
    }
    Ok(())
}

/// Rejects timeouts with which the cluster could not start at the longest round trip.
pub(super) fn check_timeouts(
    reader: &Reader<'_, Cluster>,
    workload: &Workload,
) -> Result<(), ConfigError> {
    let cluster = &workload.cluster;
    let zone_rtt = workload.matrix.zone_rtts.iter().copied().max().unwrap_or_default();
    let to_controller = |site| cluster.round_trip(site, Site::Controller(0), zone_rtt);
    let refuse = |key: &str, value: Duration, problem: String| {
        Err(reader.clash(key, show_duration(value), "controllers", problem))
    };
    let voters = (1..cluster.controllers).map(Site::Controller).map(to_controller).max();
    if let Some(round_trip) = voters.filter(|round_trip| !round_trip.is_zero()) {
        let least = ROUND_TRIPS_PER_ELECTION_TIMEOUT * (round_trip + cluster.zone_jitter / 2);
        if cluster.controller_election_timeout < least {
            let [least, round_trip] = [least, round_trip].map(show_duration);
            let problem =
                format!("must be at least {least} with a zone_rtt of {round_trip} between voters");
            let timeout = cluster.controller_election_timeout;
            return refuse("controller_election_timeout", timeout, problem);
        }
    }
    let brokers = (1..).map(BrokerId).take(cluster.brokers).map(Site::Broker);
    let round_trip = brokers.map(to_controller).max().unwrap_or_default();
    if cluster.session_timeout <= round_trip {
        let problem = format!(
            "must be longer than a broker's round trip to the controller, {}",
            show_duration(round_trip)
        );
        return refuse("session_timeout", cluster.session_timeout, problem);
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
    fn timeouts_must_allow_for_the_distance() {
        let with = |keys: &str| read(&format!("matrix.zone_rtt = [0, '400ms']\n[cluster]\n{keys}"));
        for (keys, words) in [
            ("controllers = 3", ["controller_election_timeout", "at least 1s200ms"]),
            (
                "session_timeout = '400ms'\nheartbeat_interval = '50ms'",
                ["session_timeout", "round trip"],
            ),
        ] {
            let error = with(keys).expect_err(keys);
            assert!(words.iter().all(|word| error.contains(word)), "{error}");
        }
        for keys in ["zones = 'a'", "controller_election_timeout = '1200ms'"] {
            with(&format!("controllers = 3\n{keys}")).expect(keys);
        }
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
            let cluster = read(&format!("[cluster]\n{keys}")).unwrap().cluster;
            let ms =
                |one, other| cluster.round_trip(one, other, Duration::from_millis(1)).as_millis();
            assert_eq!(pairs.map(|(one, other)| ms(one, other)), expected, "{keys}");
            assert_eq!(pairs.map(|(one, other)| ms(other, one)), expected, "{keys}");
        }
    }
}
