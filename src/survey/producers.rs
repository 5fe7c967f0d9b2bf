//! How many independent producers a verdict runs, and the sentence that describes them.

use super::need::Need;
use super::plan::REPLICAS;
use super::questions::counted;
use super::settings;
use super::stored::Record;
use super::summary::number;
use crate::analysis::results::schema::{Cell, RunResult, Workload};
use crate::config::setup::producers::Demand;
use crate::config::units::show_size;

/// The driver's threads if they divide the partitions.
fn threads(record: &Record) -> u32 {
    u32::from(record.plan.driver_threads).min(record.partitions())
}

/// The round trips from the producers to the brokers and between those, as far as they are known.
pub(super) fn round_trips_s(record: &Record) -> (f64, f64) {
    let zone_s = settings::duration(&record.settings, "zone_rtt").unwrap_or_default().as_secs_f64();
    let measured_ms = record.cluster.as_ref().and_then(|cluster| cluster.round_trip_ms);
    (measured_ms.map_or(zone_s, |ms| ms / 1e3), zone_s)
}

/// `load.producers` for `need`; `None` if the threads divide the partitions instead.
pub(super) fn count(record: &Record, need: &Need) -> Option<u32> {
    let producers = &need.setup.producers;
    if need.system.profile().has_own_brokers {
        return producers.are_independent().then(|| producers.count.unwrap_or(threads(record)));
    }
    let (client_trip_s, replica_trip_s) = round_trips_s(record);
    let demand = Demand {
        batches_per_s: need.batches_per_s(),
        linger_s: need.linger().as_secs_f64(),
        limit_s: need.p99_ms.map(|ms| ms / 1e3),
        partitions: record.partitions(),
        brokers: record.cluster.as_ref().map_or(REPLICAS, |cluster| cluster.brokers),
        client_trip_s,
        replica_trip_s,
    };
    producers.count.or(Some(producers.enough_for(demand).max(threads(record))))
}

/// Only `--producers` makes their number part of a history's series.
pub(super) fn continue_series(record: &Record, result: &mut RunResult) {
    if let Some(producers) = record.need.as_ref().map(|need| &need.setup.producers)
        && (producers.count.is_none() || producers.is_one_per_thread)
        && result.workload.load.get("producers").is_some_and(|count| *count != 0)
    {
        result.continue_series_of_threads(threads(record));
    }
}

/// `6 producers; batch size 16KiB, linger 5ms, 5 in flight per broker; lz4, ratio 3.1`
pub(super) fn describe(workload: &Workload, measured: Option<&Cell>) -> Option<String> {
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
    words.extend(text("client_id").map(|id| format!("; client id {}", id.escape_debug())));
    Some(words)
}
