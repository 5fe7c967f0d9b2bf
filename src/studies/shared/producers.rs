//! Chooses how many independent producers a verdict runs, and describes them for the report.

use super::generator::Work;
use super::need::Need;
use super::questions::counted;
use super::settings;
use super::stored::Record;
use super::summary::number;
use crate::analysis::results::schema::{Cell, RunResult, Workload};
use crate::config::setup::producers::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT, JAVA_LINGER, Producers};
use crate::config::units::show_size;
use crate::config::workload::producers::QUEUES_MAX;
use crate::config::workload::{Client, JAVA_SEND_BUFFER_BYTES};
use crate::studies::drive::shares::Share;

/// The longest commit latency, in seconds, that the number of producers allows for.
///
/// Replicas 100 ms apart need two round trips, and that time is doubled so that connections are
/// only half busy and their queues stay short.
const COMMIT_S_MAX: f64 = 0.4;
/// The most producers that are chosen if they cannot fill their batches, unless a known round-trip
/// time requires more.
///
/// More producers make smaller batches, whose requests cost the brokers CPU time. The value is a
/// convention.
const UNFILLED_PRODUCERS_MAX: f64 = 16.0;
/// The most producers, and thus producer connections to each broker, that are chosen automatically.
const CHOSEN_PRODUCERS_MAX: u32 = 256;

/// What the number of producers depends on. Times are in seconds.
#[derive(Clone, Copy, Debug)]
struct Demand {
    /// The batches per second that the load would make if every batch were full.
    batches_per_s: f64,
    linger_s: f64,
    limit_s: Option<f64>,
    partitions: u32,
    /// Whether each producer fills a batch for every partition at once, instead of only one.
    is_keyed: bool,
    brokers: u32,
    /// The round-trip time from the client to the brokers, or 0 if it is unknown. `replica_trip_s`
    /// is that between brokers.
    client_trip_s: f64,
    replica_trip_s: f64,
}

/// Returns the number of load generator threads that have work if the partitions are divided among
/// them.
fn threads(record: &Record) -> u32 {
    u32::from(record.plan.driver_threads).min(record.partitions())
}

/// Sets the number of load generator threads for a verdict on a running cluster, from the load and
/// the available `cpus`. Returns the estimated work.
pub(crate) fn size_threads(record: &mut Record, need: &Need, cpus: f64) -> Work {
    // Count the producers as if there were one thread, so that their number does not depend on this
    // machine.
    record.plan.driver_threads = 1;
    let producers = count(record, need);
    let work = Work::of(record, need, producers);
    let most = record.cluster.as_ref().and_then(|cluster| cluster.threads_max);
    record.plan.driver_threads = work.threads(cpus.min(most.unwrap_or(u32::MAX).into()));
    work
}

/// Returns the round-trip times, in seconds, from the producers to the brokers and between the
/// brokers. An unknown time is 0.
pub(crate) fn round_trips_s(record: &Record) -> (f64, f64) {
    let zone_s = settings::duration(&record.settings, "zone_rtt").unwrap_or_default().as_secs_f64();
    let measured_ms = record.cluster.as_ref().and_then(|cluster| cluster.round_trip_ms);
    (measured_ms.map_or(zone_s, |ms| ms / 1e3), zone_s)
}

/// Returns the value of `load.producers` for `need`.
pub(crate) fn count(record: &Record, need: &Need) -> u32 {
    let producers = &need.setup.producers;
    let (client_trip_s, replica_trip_s) = round_trips_s(record);
    // With `--share`, this process runs its part of the producers that the whole load would get.
    let share = record.share().map(Share::stripe).unwrap_or_default();
    let demand = Demand {
        batches_per_s: share.count as f64 * need.batches_per_s(),
        linger_s: need.linger().as_secs_f64(),
        limit_s: need.limit_ms().map(|ms| ms / 1e3),
        partitions: record.loaded_partitions(),
        is_keyed: record.settings.get("partitioner").map_or(need.has_keys(), |own| own != "sticky"),
        brokers: record.brokers(),
        client_trip_s,
        replica_trip_s,
    };
    let chosen =
        (share.part_of(enough_for(producers, demand) as usize) as u32).max(threads(record));
    let most = record.cluster.as_ref().and_then(|cluster| cluster.producers_max);
    if let Some(named) = producers.named_count() {
        return named;
    }
    let unnamed = producers.count.unwrap_or(chosen.min(most.unwrap_or(u32::MAX)));
    unnamed.min(QUEUES_MAX / record.partitions().max(1))
}

/// Makes comparisons and histories ignore the number of producers in `result`, unless `--producers`
/// set it. The chosen number may follow from a measured round-trip time.
pub(crate) fn ignore_chosen_count(record: &Record, result: &mut RunResult) {
    let Some(need) = &record.need else { return };
    if need.setup.producers.named_count().is_none()
        && result.workload.load.get("producers").is_some_and(|count| *count != 0)
    {
        result.ignore_setting("producers");
    }
}

/// Describes the producers, as in `6 producers; batch size 16KiB, linger 5ms, 5 in flight per
/// broker; lz4, ratio 3.1`.
pub(crate) fn describe(workload: &Workload, measured: Option<&Cell>) -> Option<String> {
    let count = |key: &str| workload.load.get(key)?.as_u64().filter(|count| *count > 0);
    let text =
        |key: &str| workload.load.get(key)?.as_str().filter(|text| !["", "none"].contains(text));
    let mut words = format!(
        "{}; batch size {}, linger {}, {} in flight per broker",
        counted(count("producers").or(count("threads"))? as usize, "producer"),
        show_size(count("batch_bytes")?),
        text("linger")?,
        count("in_flight_max")?,
    );
    if let Some(codec) = text("compression") {
        words += &format!("; {codec}");
        words.extend(measured.map(|cell| format!(", ratio {}", number(cell.compression_ratio()))));
        words.extend(
            text("payload_file")
                .is_none()
                .then_some(" on generated records: give yours as --payload-file"),
        );
    }
    words.extend(count("producers").and(text("client")).map(|name| format!("; --client {name}")));
    words.extend(text("client_id").map(|id| format!("; client id {}", id.escape_debug())));
    Some(words)
}

/// Returns enough producers that their connections do not limit `demand`.
///
/// Kafka serves a connection's requests one at a time. Each connection therefore delivers at most
/// one batch per commit, and one in-flight window per round trip.
fn enough_for(producers: &Producers, demand: Demand) -> u32 {
    let per_leader = demand.batches_per_s / f64::from(demand.partitions.min(demand.brokers).max(1));
    let commit_s = demand.limit_s.map_or(COMMIT_S_MAX, |limit_s| COMMIT_S_MAX.min(limit_s / 2.0));
    let open_batches = if demand.is_keyed { f64::from(demand.partitions.max(1)) } else { 1.0 };
    let filled =
        demand.batches_per_s * demand.linger_s.max(JAVA_LINGER.as_secs_f64()) / open_batches;
    let for_commits = (per_leader * commit_s).min(filled.max(UNFILLED_PRODUCERS_MAX)).ceil() as u32;
    let buffered = match producers.send_buffer_bytes.unwrap_or(JAVA_SEND_BUFFER_BYTES) {
        0 => f64::MAX,
        bytes => bytes as f64 / producers.batch_bytes.unwrap_or(JAVA_BATCH_BYTES) as f64,
    };
    let mut window = f64::from(producers.in_flight.unwrap_or(JAVA_IN_FLIGHT)).min(buffered);
    if producers.client == Client::Librdkafka && producers.idempotent == Some(true) {
        // An idempotent librdkafka producer has only one full batch per partition in flight.
        window = window.min(f64::from((demand.partitions / demand.brokers.max(1)).max(1)));
    }
    let request_s = demand.client_trip_s / window + 2.0 * demand.replica_trip_s;
    // Take twice the minimum, rounded up to a power of two so that noise in the measured round trip
    // seldom changes the result.
    let for_distance = ((2.0 * per_leader * request_s).ceil() as u32)
        .min(CHOSEN_PRODUCERS_MAX)
        .next_power_of_two();
    for_commits
        .max(for_distance)
        .min(CHOSEN_PRODUCERS_MAX)
        .min(QUEUES_MAX / demand.partitions.max(1))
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
                is_keyed: false,
                brokers: 3,
                client_trip_s,
                replica_trip_s,
            };
            assert_eq!(enough_for(&Producers::default(), demand), expected, "{demand:?}");
        }
    }

    #[test]
    fn keyed_records_get_fewer_producers_since_each_fills_a_batch_for_every_partition() {
        let count = |megabytes: f64, is_keyed| {
            let demand = Demand {
                batches_per_s: megabytes * 1e6 / 15_360.0,
                linger_s: 0.005,
                limit_s: Some(0.02),
                partitions: 24,
                is_keyed,
                brokers: 3,
                client_trip_s: 0.0,
                replica_trip_s: 0.0,
            };
            enough_for(&Producers::default(), demand)
        };
        assert_eq!([count(500.0, false), count(500.0, true), count(3e3, true)], [109, 16, 41]);
    }
}
