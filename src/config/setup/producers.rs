//! The user's producers, and how many a verdict runs if the user does not say.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::workload::producers::QUEUES_MAX;
use crate::config::workload::{Codec, Samples};

/// The defaults of `linger.ms`, `batch.size` and `max.in.flight.requests.per.connection` in the Java
/// producer of Kafka 4.
pub(crate) const JAVA_LINGER: Duration = Duration::from_millis(5);
pub(crate) const JAVA_BATCH_BYTES: u64 = 16 << 10;
pub(crate) const JAVA_IN_FLIGHT: u32 = 5;

/// What a batch takes beside its records, and about what a record takes beside its value.
pub(crate) const BATCH_HEADER_BYTES: f64 = 61.0;
pub(crate) const FRAMING_BYTES: f64 = 10.0;

/// The slowest commit that is planned for. Derived: replicas 100 ms apart need two round trips, and
/// connections that are half busy keep their queues short.
const COMMIT_S_MAX: f64 = 0.4;
/// Further producers make smaller batches, whose requests cost the brokers CPU time. So there are more
/// than this only while they fill their batches, or for a known distance. The value is a convention.
const UNFILLED_MAX: f64 = 16.0;
/// No more connections than this are opened to a broker unasked.
const CHOSEN_MAX: u32 = 256;

/// What the user left open is `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Producers {
    pub(crate) count: Option<u32>,
    /// Whether `count` came from `--driver-threads`.
    pub(crate) is_one_per_thread: bool,
    pub(crate) batch_bytes: Option<u64>,
    pub(crate) in_flight: Option<u32>,
    pub(crate) idempotent: Option<bool>,
    pub(crate) buffer_bytes: Option<u64>,
    pub(crate) compression: Codec,
    pub(crate) payload_file: Option<String>,
    #[serde(skip)]
    pub(crate) samples: Option<Arc<Samples>>,
    pub(crate) client_id: Option<String>,
}

/// What the number of producers depends on. Times are in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// The load in full batches.
    pub(crate) batches_per_s: f64,
    pub(crate) linger_s: f64,
    pub(crate) limit_s: Option<f64>,
    pub(crate) partitions: u32,
    pub(crate) brokers: u32,
    /// The round trips to the brokers and between them, as far as they are known.
    pub(crate) client_trip_s: f64,
    pub(crate) replica_trip_s: f64,
}

impl Producers {
    pub(crate) fn compresses(&self) -> bool {
        self.compression != Codec::None
    }

    /// Whether they ask for something that only `load.producers` can do.
    pub(crate) fn are_independent(&self) -> bool {
        self.count.is_some()
            || self.compresses()
            || self.payload_file.is_some()
            || self.buffer_bytes.is_some()
    }

    /// The keys of `[load]` that the user set, except for the count.
    pub(crate) fn keys(&self) -> Vec<(&'static str, String)> {
        let keys = [
            ("batch_bytes", self.batch_bytes.map(|bytes| format!("{bytes}B"))),
            ("in_flight_max", self.in_flight.map(|count| count.to_string())),
            ("idempotent", self.idempotent.map(|flag| flag.to_string())),
            ("buffer_bytes", self.buffer_bytes.map(|bytes| format!("{bytes}B"))),
            ("compression", self.compresses().then(|| self.compression.name().to_owned())),
            ("payload_file", self.payload_file.clone()),
            ("client_id", self.client_id.clone()),
        ];
        keys.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// So many that their connections do not limit `demand`. Kafka serves the requests of a connection
    /// one at a time, so each carries a batch for every commit, and a window for every round trip.
    pub(crate) fn enough_for(&self, demand: Demand) -> u32 {
        let per_leader =
            demand.batches_per_s / f64::from(demand.partitions.min(demand.brokers).max(1));
        let commit_s =
            demand.limit_s.map_or(COMMIT_S_MAX, |limit_s| COMMIT_S_MAX.min(limit_s / 2.0));
        let filled = demand.batches_per_s * demand.linger_s.max(JAVA_LINGER.as_secs_f64());
        let for_commits = (per_leader * commit_s).min(filled.max(UNFILLED_MAX)).ceil() as u32;
        let window = f64::from(self.in_flight.unwrap_or(JAVA_IN_FLIGHT));
        let request_s = demand.client_trip_s / window + 2.0 * demand.replica_trip_s;
        // Twice the least, as a power of two so that the noise of a measured round trip seldom changes it.
        let for_distance =
            ((2.0 * per_leader * request_s).ceil() as u32).min(CHOSEN_MAX).next_power_of_two();
        for_commits.max(for_distance).min(CHOSEN_MAX).min(QUEUES_MAX / demand.partitions.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_grows_with_the_load_and_the_distance_but_not_with_a_loose_limit() {
        for (megabytes, limit_s, client_trip_s, replica_trip_s, expected) in [
            (0.1, None, 0.0, 0.0, 1),
            (1.2, None, 0.0, 0.0, 11),
            (50.0, Some(0.02), 0.0, 0.0, 11),
            (50.0, Some(4.0), 0.0, 0.0, 17),
            (50.0, Some(4.0), 0.1, 0.0, 64),
            (50.0, Some(4.0), 0.0, 0.02, 128),
            (1e6, None, 1.0, 0.0, 256),
        ] {
            let batches_per_s = megabytes * 1e6 / 15_360.0;
            let demand = Demand {
                batches_per_s,
                linger_s: 0.005,
                limit_s,
                partitions: 9,
                brokers: 3,
                client_trip_s,
                replica_trip_s,
            };
            assert_eq!(Producers::default().enough_for(demand), expected, "{demand:?}");
        }
    }
}
