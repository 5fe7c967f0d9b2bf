//! Builds the tables of a verdict's workload, and serialises them as TOML.

use std::collections::BTreeMap;

use serde::Serialize;
use toml::{Table, Value};

use super::{BLOCK_BYTES, Part, Site};
use crate::config::setup::brokers::{DAY_MS, fit_control};
use crate::config::setup::producers::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT};
use crate::config::units::show_size;
use crate::config::workload::limits::BATCH_OVERHEAD_BYTES;
use crate::config::workload::{Client, Cluster, PRESET, Preset};
use crate::kafka::types::DurabilityMode::{self, PageCache};
use crate::studies::shared::budget::warm_up_s;
use crate::studies::shared::need::Need;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::segments::{self, LogSizes, MIB, OVERDUE_SEGMENTS, SPARE_SEGMENTS};
use crate::studies::shared::settings::is_of_load;
use crate::studies::shared::stored::Record;
use crate::studies::shared::system::System;
use crate::studies::shared::{cost, producers};

/// The seconds of load that a run retains, so that a stall does not make its consumer miss records.
/// The value is a convention.
const RETAINED_S: f64 = 10.0;
/// The seconds of load for which segments are sized, whatever the budget and the number of modes.
/// This covers the longest run of the default budget.
const SIZING_S: f64 = 202.0;

/// Keys of `[cluster]` and `[load]`.
type Keys<'a> = BTreeMap<&'a str, String>;

/// A workload file, with its tables in the order in which they are written.
#[derive(Serialize)]
struct Document {
    name: &'static str,
    cluster: Table,
    load: Table,
    matrix: Table,
    flush: Option<Flush>,
}

#[derive(Serialize)]
struct Flush {
    messages: i64,
    interval: String,
}

pub(super) fn text(part: Part, record: &Record, site: &Site) -> String {
    let need = record.need_of(part).expect("only a verdict has parts");
    let is_imitating = matches!(part, Part::Control | Part::Fast);
    let flush = need.setup.flushing.filter(|_| is_imitating).map(|flushing| Flush {
        messages: flushing.messages.and_then(|count| count.try_into().ok()).unwrap_or(i64::MAX),
        interval: format!("{}ms", flushing.interval_ms.unwrap_or(DAY_MS)),
    });
    let mode_name = |mode: DurabilityMode| match mode {
        PageCache if flush.is_some() => "page-cache-flush",
        _ => mode.name(),
    };
    let modes: Vec<_> = part.modes(need).into_iter().map(mode_name).collect();
    let mut matrix = Table::new();
    matrix.insert("rate".into(), vec![need.records_per_s() as i64].into());
    matrix.insert("acks".into(), vec![need.acks.as_str()].into());
    if (part, need.system) == (Part::Need, System::Kafka) {
        matrix.insert("system".into(), vec!["kafka"].into());
    }
    matrix.insert("durability".into(), modes.into());
    matrix.insert("partitions".into(), vec![record.partitions()].into());
    matrix.insert("record_bytes".into(), vec![record.record_bytes()].into());

    let producers = producers::count(record, need);
    let mut keys = broker_keys(record, need, site);
    keys.extend(producer_keys(need, producers));
    keys.extend(record.settings.iter().map(|(key, value)| (key.as_str(), value.clone())));
    keys.retain(|key, _| !matrix.contains_key(*key));
    if part == Part::Fast {
        keys.insert(PRESET, Preset::Fast.name().to_owned());
    }
    if need.system == System::Existing {
        keys.insert("brokers", record.replicas().max(REPLICAS).to_string());
        keys.insert("replication_factor", record.replicas().to_string());
        keys.insert("min_isr", record.min_isr().to_string());
    }
    if record.profile().has_control {
        fit_control(&mut keys, record.record_bytes());
    }

    let (mut cluster, mut load) = (Table::new(), Table::new());
    load.insert("repeats".into(), Value::Integer(1));
    load.insert("threads".into(), u32::from(record.plan.driver_threads).min(producers).into());
    load.insert("warmup".into(), format!("{}ms", (1e3 * warm_up_s(site.run_s)).round()).into());
    load.insert("duration".into(), format!("{}s", site.run_s).into());
    for (key, value) in keys {
        let table = if is_of_load(key) { &mut load } else { &mut cluster };
        table.insert(key.to_owned(), value.into());
    }
    let document = Document { name: part.name_in(record), cluster, load, matrix, flush };
    toml::to_string(&document).expect("TOML has every type of a document")
}

/// Returns the defaults of Kafka's Java client, overridden by the user's own producer settings.
fn producer_keys(need: &Need, count: u32) -> Keys<'static> {
    let partitioner = if need.has_keys() { "key-random" } else { "sticky" };
    let mut keys = Keys::from([
        ("producers", count.to_string()),
        ("linger", format!("{}us", need.linger().as_micros())),
        ("batch_bytes", show_size(JAVA_BATCH_BYTES)),
        ("in_flight_max", JAVA_IN_FLIGHT.to_string()),
        ("partitioner", partitioner.to_owned()),
        ("retry", "until-acknowledged".to_owned()),
        ("idempotent", (need.acks == "all").to_string()),
    ]);
    keys.extend(need.setup.producers.keys());
    keys
}

/// Returns the brokers' sizes. None depends on the durability modes of `need`.
fn broker_keys(record: &Record, need: &Need, site: &Site) -> Keys<'static> {
    let (plan, profile) = (record.plan, record.profile());
    let sizes = log_sizes(record, need, site);
    // Kafka is not pinned to CPUs, so its control run is not either.
    let is_pinned =
        plan.pin && profile.has_own_brokers && need.setup.producers.client == Client::Java;
    let mut keys = Keys::from([
        ("pin", is_pinned.to_string()),
        ("retention_bytes", format!("{}MiB", sizes.retention_bytes / MIB)),
    ]);
    if need.system != System::Existing {
        keys.insert("shards", plan.shards.to_string());
        keys.insert("segment_bytes", format!("{}MiB", sizes.segment_bytes / MIB));
    }
    let batch_bytes = record.record_bytes() as usize + BATCH_OVERHEAD_BYTES as usize;
    if sizes.segment_bytes == MIB {
        // The default of `message_bytes_max` is a few bytes larger than a segment of 1 MiB.
        keys.insert("message_bytes_max", "1MiB".to_owned());
    } else if batch_bytes > Cluster::message_bytes_max().default && !profile.has_control {
        // In a verdict on Kafka, Kafka's own limit stays.
        keys.insert("message_bytes_max", show_size(batch_bytes as u64));
    }
    let pool_bytes = cost::pool_bytes(plan.shards, record.partitions(), site.memory_bytes);
    if pool_bytes < Cluster::memory_bytes_max().default as u64 {
        keys.insert("memory_bytes_max", show_size(pool_bytes));
    }
    keys
}

/// Returns the user's segment size and enough retention, or less if the logs of one mode would not
/// fit the free space.
fn log_sizes(record: &Record, need: &Need, site: &Site) -> LogSizes {
    let records_per_s = need.records_per_s() as f64 / f64::from(record.partitions());
    let bytes_per_s = records_per_s * f64::from(record.record_bytes());
    let padding_per_s = records_per_s.min(1.0 / need.linger().as_secs_f64()) * BLOCK_BYTES;
    // A short run on a running cluster retains only a third of its length.
    let retained_s =
        if need.system == System::Existing { RETAINED_S.min(site.run_s / 3.0) } else { RETAINED_S };
    let wanted = LogSizes {
        segment_bytes: segments::wanted_bytes(record),
        retention_bytes: ((bytes_per_s + padding_per_s) * retained_s) as u64,
    };
    let logs = record.copies() as u64 * u64::from(record.partitions());
    let room_bytes = cost::log_room_bytes(site.free_bytes) / logs;
    // Leave room for what a log receives while its old segments wait to be deleted.
    let overdue_bytes = ((RETAINED_S * bytes_per_s) as u64)
        .min(room_bytes / (SPARE_SEGMENTS + OVERDUE_SEGMENTS) * OVERDUE_SEGMENTS);
    let is_zero_filled = record.has_setting("segment_preparation", "zero-fill");
    let written_bytes = if is_zero_filled { f64::INFINITY } else { SIZING_S * bytes_per_s };
    wanted.within(room_bytes - overdue_bytes, written_bytes)
}
