//! Builds the tables of one workload, and serialises them as TOML.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use toml::{Table, Value};

use super::{
    BATCH_BYTES, BLOCK_BYTES, KEYED_PARTITIONS, MANY_PARTITIONS, OUTAGE_MODES, PRESET_SLICES, Part,
    Site, ZONE_RTT_MS,
};
use crate::config::setup::brokers::{DAY_MS, Flushing, fit_control};
use crate::config::setup::producers::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT, JAVA_LINGER};
use crate::config::units::{self, Scalar};
use crate::config::workload::{Client, Cluster};
use crate::kafka::types::DurabilityMode::{self, Fsync, PageCache};
use crate::studies::shared::budget::warm_up_s;
use crate::studies::shared::memory::{Clusters, result_bytes};
use crate::studies::shared::need::Need;
use crate::studies::shared::outage::{LEAD_MS, Outage};
use crate::studies::shared::plan::{Plan, RECORD_BYTES, REPLICAS};
use crate::studies::shared::producers;
use crate::studies::shared::segments::{self, LogSizes, MIB, SPACE_DIVISOR};
use crate::studies::shared::settings::is_of_load;
use crate::studies::shared::stored::Record;
use crate::studies::shared::system::System;

/// The seconds of load that a fixed-rate run retains, so that a stall does not make its consumer
/// miss records. A short run retains a third of its length. The value is a convention.
const RETAINED_S: f64 = 10.0;
/// The number of segments that each log fills in the preset comparison. A log starts recycling only
/// with its fourth segment.
const PRESET_SEGMENTS: f64 = 6.0;
/// The number of partitions from which a workload gets a longer warm-up, in order to create their
/// files.
const SLOW_START_PARTITIONS: u32 = 100;
/// The shortest warm-up with keyed records, in milliseconds. The producers first fill a window of
/// batches for every partition, and the acknowledgements become regular only after that.
const KEYED_WARM_UP_MS: u16 = 500;
/// A rebuild runs for the budget divided by this number, which is 5 s with the default budget.
const REBUILD_BUDGET_DIVISOR: f64 = 36.0;
/// The bytes that a workload allows for the framing of a batch with one record.
const BATCH_OVERHEAD_BYTES: usize = 128;
const BOTH_ACKS: &[&str] = &["1", "all"];

/// A workload file, with its tables in the order in which they are written.
#[derive(Serialize)]
struct Document {
    name: &'static str,
    cluster: Table,
    load: Table,
    matrix: Table,
    flush: Option<Flush>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fault: Vec<Fault>,
}

#[derive(Serialize)]
struct Flush {
    messages: i64,
    interval: String,
}

#[derive(Clone, Serialize)]
struct Fault {
    kind: &'static str,
    target: &'static str,
    at: String,
    every: Option<String>,
    #[serde(rename = "for")]
    length: String,
}

/// A workload under construction: the contents of each table, and the values that every workload
/// sets.
#[derive(Default)]
pub(super) struct File<'a> {
    /// The default keys of `[cluster]` and `[load]`. The user's settings override them.
    keys: BTreeMap<&'a str, String>,
    /// The keys that define the workload. These override the user's settings.
    fixed: BTreeMap<&'a str, String>,
    matrix: Table,
    modes: Vec<DurabilityMode>,
    /// The flush settings that imitate Kafka's flush properties in `page-cache` mode, if the user
    /// set any.
    flush: Option<Flush>,
    faults: Vec<Fault>,
    partitions: Vec<u32>,
    producers: Option<u32>,
    threads: u8,
    warmup_ms: u16,
    duration: String,
    /// The records per second, and the most batches per second, that each log gets under a
    /// fixed-rate load.
    log_rates: (f64, f64),
}

impl<'a> File<'a> {
    pub(super) fn of(part: Part, record: &Record, site: &Site) -> File<'a> {
        let plan = &record.plan;
        let modes = &part.modes(record.need.as_ref(), &site.modes);
        let mut file = File::new(record);
        match (part, record.need_of(part)) {
            (Part::PeakSynced | Part::PeakFast, _) => file.peak(record, site, modes, None),
            (Part::PeakCached, _) => file.peak(record, site, modes, plan.page_cache_per_s),
            (Part::KeyedSynced | Part::KeyedFast, _) => file.keyed(record, site, modes, None),
            (Part::KeyedCached, _) => file.keyed(record, site, modes, plan.page_cache_per_s),
            (Part::LightTails, _) => {
                file.light(plan, modes, BOTH_ACKS);
                file.sustained(record, site, 2 * modes.len());
            }
            (Part::HalfTails, _) => {
                file.loaded(plan, modes, plan.half_rate(), BOTH_ACKS);
                file.sustained(record, site, 2 * modes.len());
            }
            (Part::Light, _) => file.light(plan, modes, BOTH_ACKS),
            (Part::Half, _) => file.loaded(plan, modes, plan.half_rate(), BOTH_ACKS),
            (Part::Preset, _) => file.presets(record, site, modes),
            (Part::Heavy, _) => file.loaded(plan, modes, plan.heavy_rate(), &["all"]),
            (Part::Gate, _) => file.outages(record, "hwm_gate", "kip966", 2),
            (Part::NoGate, _) => file.outages(record, "hwm_gate", "legacy", 1),
            (Part::NoWait, _) => file.outages(record, "isr_wait", "none", 1),
            (Part::OneFollower, _) => {
                file.light(plan, &[PageCache], &["all"]);
                file.pause_followers(record, 1, 2);
            }
            (Part::Distant, _) => {
                file.light(plan, modes, &["all"]);
                file.across_zones();
            }
            (Part::DistantGate, _) => {
                file.light(plan, &[PageCache], &["1"]);
                file.pause_followers(record, 2, 2);
                file.across_zones();
            }
            (Part::Partitions, _) => file.many_partitions(plan),
            (Part::Steady, _) => file.steady(record, site),
            (Part::Rebuild, Some(need)) => file.rebuild(record, need, modes),
            (_, Some(need)) => {
                file.need(record, need, modes);
                file.sustained(
                    record,
                    site,
                    if part == Part::OtherModes { modes.len() } else { need.runs() },
                );
                if let (Part::Control | Part::Fast, Some(flushing)) = (part, need.setup.flushing) {
                    file.flushes(flushing);
                }
                match (part, need.system) {
                    (Part::Fast, _) => file.fix("preset", "fast"),
                    (Part::Need, System::Kafka) => file.vary("system", ["kafka"]),
                    (_, System::Existing) => file.existing_cluster(record),
                    _ => {}
                }
            }
            (_, None) => {}
        }
        if part.is_tuned_maximum() {
            file.fix("preset", "fast");
        }
        file.fit_memory(part, record, site);
        file
    }

    pub(super) fn into_toml(mut self, part: Part, record: &'a Record, repeats: usize) -> String {
        let mode_name = |mode: &DurabilityMode| match mode {
            PageCache if self.flush.is_some() => "page-cache-flush",
            _ => mode.name(),
        };
        self.vary("durability", self.modes.iter().map(mode_name).collect::<Vec<_>>());
        self.vary("partitions", self.partitions.clone());
        self.vary("record_bytes", [record.record_bytes()]);

        let threads = u32::from(self.threads).min(self.producers.unwrap_or(self.partitions[0]));
        let mut cluster = Table::new();
        let mut load = Table::new();
        load.insert("repeats".into(), (repeats as i64).into());
        load.insert("threads".into(), threads.into());
        load.insert("warmup".into(), format!("{}ms", self.warmup_ms).into());
        load.insert("duration".into(), self.duration.as_str().into());
        for (key, value) in self.merged_keys(record) {
            let table = if is_of_load(key) { &mut load } else { &mut cluster };
            table.insert(key.to_owned(), value.into());
        }
        let document = Document {
            name: part.name_in(record),
            cluster,
            load,
            matrix: self.matrix,
            flush: self.flush,
            fault: self.faults,
        };
        toml::to_string(&document).expect("TOML has every type of a document")
    }

    /// Returns the keys of `[cluster]` and `[load]`, with the user's settings among them.
    fn merged_keys(&self, record: &'a Record) -> BTreeMap<&'a str, String> {
        let mut keys = self.keys.clone();
        keys.extend(record.settings.iter().map(|(key, value)| (key.as_str(), value.clone())));
        // Drop the keys that the matrix varies, and `arrival` for a load without a fixed rate.
        keys.retain(|key, _| !self.matrix.contains_key(*key));
        if self.fixed.contains_key("mode") {
            keys.remove("arrival");
        }
        keys.extend(self.fixed.clone());
        if record.profile().has_control {
            fit_control(&mut keys, record.record_bytes());
        }
        keys
    }

    fn new(record: &Record) -> File<'a> {
        let plan = &record.plan;
        let mut file = File {
            partitions: vec![record.partitions()],
            threads: plan.driver_threads,
            ..File::default()
        };
        file.set("shards", plan.shards);
        file.set("pin", plan.pin);
        let batch_bytes = record.record_bytes() as usize + BATCH_OVERHEAD_BYTES;
        // Raise the batch size limit only for ackmark's brokers. In a verdict on Kafka, Kafka's own
        // limit stays.
        if batch_bytes > Cluster::message_bytes_max().default && !record.profile().has_control {
            file.set("message_bytes_max", units::show_size(batch_bytes as u64));
        }
        file.lasts(plan.slice_ms / 4, plan.slice_ms);
        file
    }

    fn set(&mut self, key: &'a str, value: impl ToString) {
        self.keys.insert(key, value.to_string());
    }

    fn fix(&mut self, key: &'a str, value: impl ToString) {
        self.fixed.insert(key, value.to_string());
    }

    fn lasts(&mut self, warmup_ms: u16, duration_ms: u16) {
        // A partition's files are created by its first append, so a topic with many partitions
        // needs a longer warm-up.
        let is_many = self.partitions.iter().any(|count| *count >= SLOW_START_PARTITIONS);
        self.warmup_ms = if is_many { duration_ms.min(1_000) } else { warmup_ms };
        self.duration = format!("{duration_ms}ms");
    }

    fn vary<T: Into<Value>>(&mut self, key: &str, values: impl IntoIterator<Item = T>) {
        self.matrix.insert(key.to_owned(), values.into_iter().collect::<Vec<_>>().into());
    }

    /// Sets the `wanted` segment size and retention, or smaller ones so that all logs of one run
    /// together stay within `room_bytes`. Each log receives `written_bytes`.
    fn retains(&mut self, wanted: LogSizes, room_bytes: u64, written_bytes: f64) {
        let sizes =
            wanted.within(room_bytes / u64::from(REPLICAS * self.partitions[0]), written_bytes);
        if sizes.segment_bytes == MIB {
            // The default of `message_bytes_max` is a few bytes larger than a segment of 1 MiB, so
            // lower it.
            self.set("message_bytes_max", "1MiB");
        }
        self.set("segment_bytes", format!("{}MiB", sizes.segment_bytes / MIB));
        self.set("retention_bytes", format!("{}MiB", sizes.retention_bytes / MIB));
    }

    /// Lowers `memory_bytes_max` if the clusters of `part` would otherwise not fit the machine's
    /// memory.
    fn fit_memory(&mut self, part: Part, record: &Record, site: &Site) {
        let number = |key: &str| units::size(&Scalar::Text(self.keys.get(key)?.clone())).ok();
        let shards = number("shards").unwrap_or(1);
        let wanted =
            number("memory_bytes_max").unwrap_or(Cluster::memory_bytes_max().default as u64);
        let clusters = Clusters::of(part, site.modes.len(), shards, &self.partitions);
        let most = clusters.pool_bytes_max(site.memory_bytes.saturating_sub(result_bytes(record)));
        if most < wanted {
            self.set("memory_bytes_max", units::show_size(most));
        }
    }

    /// Sets the retention to two segments, for a load at maximum throughput.
    fn retains_segments(&mut self, record: &Record, room_bytes: u64) {
        let segment_bytes = segments::wanted_bytes(record);
        let wanted = LogSizes { segment_bytes, retention_bytes: segment_bytes.saturating_mul(2) };
        self.retains(wanted, room_bytes, f64::INFINITY);
    }

    fn unbroken(&mut self, site: &Site) {
        self.warmup_ms = (1e3 * warm_up_s(site.run_s)).round() as u16;
        self.duration = format!("{}s", site.run_s);
    }

    /// Makes a fixed-rate load one long continuous run with retention. `cells` is the number of
    /// combinations in the workload's matrix, whose logs all stay on the disk until the last has
    /// run.
    fn sustained(&mut self, record: &Record, site: &Site, cells: usize) {
        self.keys.remove("memory_bytes_max");
        self.unbroken(site);
        let (records_per_s, batches_per_s) = self.log_rates;
        let bytes_per_s =
            records_per_s * f64::from(record.record_bytes()) + batches_per_s * BLOCK_BYTES;
        let wanted = LogSizes {
            segment_bytes: segments::wanted_bytes(record),
            retention_bytes: (bytes_per_s * RETAINED_S.min(site.run_s / 3.0)) as u64,
        };
        let written_bytes = match record.has_setting("segment_preparation", "zero-fill") {
            true => f64::INFINITY,
            false => bytes_per_s * (site.run_s + warm_up_s(site.run_s)),
        };
        self.retains(wanted, site.free_bytes / SPACE_DIVISOR / cells.max(1) as u64, written_bytes);
    }

    fn peak(
        &mut self,
        record: &Record,
        site: &Site,
        modes: &[DurabilityMode],
        cap_per_s: Option<u32>,
    ) {
        self.unbroken(site);
        self.retains_segments(record, site.free_bytes / 4 / site.modes.len() as u64);
        self.saturates(record, modes, cap_per_s);
    }

    /// Sets up maximum throughput with keyed records on many partitions.
    ///
    /// The segments keep their size however little space there is, because with smaller ones the
    /// run would measure the rolls of all logs.
    fn keyed(
        &mut self,
        record: &Record,
        site: &Site,
        modes: &[DurabilityMode],
        cap_per_s: Option<u32>,
    ) {
        self.partitions = vec![KEYED_PARTITIONS];
        self.unbroken(site);
        self.warmup_ms = self.warmup_ms.max(KEYED_WARM_UP_MS);
        self.retains_segments(record, u64::MAX);
        self.saturates(record, modes, cap_per_s);
        self.fix("partitioner", "key-random");
        self.fix("batch_bytes", units::show_size(JAVA_BATCH_BYTES));
        self.fix("linger", units::show_duration(JAVA_LINGER));
        self.fix("in_flight_max", JAVA_IN_FLIGHT);
        self.set("connections", 4);
    }

    /// Offers as many records as the brokers accept, or `cap_per_s` records of [`RECORD_BYTES`].
    fn saturates(&mut self, record: &Record, modes: &[DurabilityMode], cap_per_s: Option<u32>) {
        if cap_per_s.is_some() {
            // Skip the warm-up. Brokers slower than the offered rate would spend the measured time
            // on the warm-up's backlog, which is not counted.
            self.warmup_ms = 0;
        }
        let scale = RECORD_BYTES / f64::from(record.record_bytes());
        self.max_throughput(
            &record.plan,
            modes,
            cap_per_s.map(|rate| (f64::from(rate) * scale).ceil() as u64),
        );
    }

    fn max_throughput(&mut self, plan: &Plan, modes: &[DurabilityMode], cap_per_s: Option<u64>) {
        let window = if plan.slow_disk { 4 } else { 32 };
        self.set("batch_bytes", "64KiB");
        self.set("in_flight_max", window);
        self.modes = modes.to_vec();
        match cap_per_s {
            Some(rate) => {
                self.set("linger", "1ms");
                self.vary("rate", [rate as i64]);
            }
            None => self.fix("mode", "max"),
        }
    }

    /// Sets up a load at the fixed `rate`. The default in-flight window is large enough that no
    /// send waits for a response.
    fn paced(&mut self, modes: &[DurabilityMode], rate: u64, acks: &[&str], linger: Duration) {
        // Keep the pools small, because several clusters run at once and each touches its memory as
        // it starts.
        self.set("memory_bytes_max", "64MiB");
        self.set("batch_bytes", units::show_size(BATCH_BYTES));
        self.set("linger", format!("{}us", linger.as_micros()));
        self.modes = modes.to_vec();
        self.vary("rate", [rate as i64]);
        self.vary("acks", acks.iter().copied());
        let records_per_s = rate as f64 / f64::from(self.partitions[0]);
        self.log_rates = (records_per_s, records_per_s.min(1.0 / linger.as_secs_f64()));
    }

    /// Sets up light load. Each broker gets one shard (event-loop thread), because with many shards
    /// each request would have to wake its shard up.
    fn light(&mut self, plan: &Plan, modes: &[DurabilityMode], acks: &[&str]) {
        self.partitions = vec![REPLICAS];
        self.threads = 1;
        self.paced(modes, plan.light_rate().into(), acks, Duration::ZERO);
        self.set("shards", 1);
        self.set("memory_bytes_max", "16MiB");

        self.lasts(plan.slice_ms / 4, plan.light_slice_ms());
    }

    fn loaded(&mut self, plan: &Plan, modes: &[DurabilityMode], rate: u32, acks: &[&str]) {
        self.paced(modes, rate.into(), acks, plan.linger());
        self.lasts(plan.slice_ms * 2 / 5, plan.slice_ms);
    }

    /// Sets up the comparison of the presets. Only medians are taken from it, so its segments may
    /// be small enough for the logs to recycle them.
    fn presets(&mut self, record: &Record, site: &Site, modes: &[DurabilityMode]) {
        let plan = &record.plan;
        self.paced(modes, plan.half_rate().into(), &["all"], plan.linger());
        self.vary("preset", ["default", "fast"]);
        let slice_s = site.run_s / PRESET_SLICES as f64;
        let slice_ms = (1e3 * slice_s) as u16;
        self.lasts(slice_ms / 5, slice_ms - slice_ms / 5);
        let per_log = self.log_rates.0 * RECORD_BYTES;
        let segment_bytes = segments::rounded_down((per_log * site.run_s / PRESET_SEGMENTS) as u64)
            .min(segments::wanted_bytes(record));
        let retention_bytes = segment_bytes.max((2.0 * per_log * slice_s) as u64);
        self.retains(
            LogSizes { segment_bytes, retention_bytes },
            site.free_bytes / 8,
            f64::INFINITY,
        );
    }

    /// Emulates a distance between zones. Every path crosses a zone, so that no result depends on
    /// which broker leads.
    fn across_zones(&mut self) {
        self.fix("zone_rtt", format!("{ZONE_RTT_MS}ms"));
        self.fix("controller_rtt", format!("{ZONE_RTT_MS}ms"));
        self.fix("driver_zone", "own");
    }

    fn outages(&mut self, record: &Record, key: &str, rule: &str, count: u16) {
        self.light(&record.plan, &OUTAGE_MODES, BOTH_ACKS);
        self.pause_followers(record, 2, count);
        self.vary(key, [rule]);
    }

    /// Pauses `followers` followers of one partition, `count` times. Pausing two takes the ISR
    /// below min ISR.
    ///
    /// Processes are paused instead of cutting a link, which would route all traffic through the
    /// TCP relay.
    fn pause_followers(&mut self, record: &Record, followers: usize, count: u16) {
        let Outage { lag_ms, away_ms, period_ms } = record.outage();
        self.partitions = vec![1];
        self.lasts(40, count * period_ms);
        self.fix("replica_lag_time_max", format!("{lag_ms}ms"));
        self.fix("replica_fetch_wait_max", "20ms");
        self.fix("replica_fetch_backoff", "20ms");
        self.fix("retry", "until-acknowledged");
        let pause = Fault {
            kind: "pause",
            target: "follower",
            at: format!("{LEAD_MS}ms"),
            every: Some(format!("{period_ms}ms")),
            length: format!("{away_ms}ms"),
        };
        self.faults = vec![pause; followers];
    }

    fn many_partitions(&mut self, plan: &Plan) {
        self.partitions.push(MANY_PARTITIONS);
        self.lasts(0, plan.cell_ms.max(1_000));
        self.set("journal_bytes", "64MiB");
        self.set("in_flight_max", 5);
        self.set("connections", 4);
        self.modes = vec![Fsync];
        self.vary("log_layout", ["segments", "journal"]);
        self.vary("rate", [plan.partitions_rate()]);
    }

    fn steady(&mut self, record: &Record, site: &Site) {
        self.max_throughput(&record.plan, &[Fsync], None);
        self.retains_segments(record, site.free_bytes / 4);
        self.warmup_ms = 250;
        self.duration = "steady".to_owned();
        self.fix("duration_max", format!("{}s", site.run_s));
        self.set("steady_round", format!("{}s", (site.run_s as u64 / 10).clamp(1, 60)));
    }

    fn need(&mut self, record: &Record, need: &Need, modes: &[DurabilityMode]) {
        self.paced(modes, need.records_per_s(), &[&need.acks], need.linger());
        self.producers = producers::count(record, need);
        self.keys.extend(self.producers.map(|count| ("producers", count.to_string())));
        if !record.profile().has_own_brokers || need.setup.producers.client != Client::Java {
            self.java_producers(need);
            // Kafka is not pinned to CPUs, so its control run is not either.
            self.set("pin", false);
        } else if need.has_java_defaults() {
            self.java_producers(need);
        } else if self.producers.is_some() {
            // Java's default `buffer.memory` would hold too few of these large batches to fill an
            // in-flight window.
            self.set("buffer_bytes", "1GiB");
        }
        for (key, value) in need.setup.producers.keys() {
            self.set(key, value);
        }
    }

    /// Gives the producers the defaults of Kafka's Java client.
    fn java_producers(&mut self, need: &Need) {
        self.set("batch_bytes", units::show_size(JAVA_BATCH_BYTES));
        self.set("in_flight_max", JAVA_IN_FLIGHT);
        self.set("partitioner", "sticky");
        self.set("retry", "until-acknowledged");
        self.set("idempotent", need.acks == "all");
    }

    fn flushes(&mut self, flushing: Flushing) {
        self.flush = Some(Flush {
            messages: flushing.messages.and_then(|count| count.try_into().ok()).unwrap_or(i64::MAX),
            interval: format!("{}ms", flushing.interval_ms.unwrap_or(DAY_MS)),
        });
    }

    fn existing_cluster(&mut self, record: &Record) {
        self.keys.remove("shards");
        self.keys.remove("segment_bytes");
        self.fix("brokers", record.replicas().max(REPLICAS));
        self.fix("replication_factor", record.replicas());
        self.fix("min_isr", record.min_isr());
    }

    /// Sets up a replica rebuild. The broker stays down for longer than its session timeout, so
    /// failover is complete when it restarts.
    fn rebuild(&mut self, record: &Record, need: &Need, modes: &[DurabilityMode]) {
        self.need(record, need, modes);
        let run_ms = record.budget_s * 1e3 / REBUILD_BUDGET_DIVISOR;
        self.lasts(500, run_ms.clamp(4_000.0, 60_000.0) as u16);
        self.fix("session_timeout", "1s");
        self.fix("heartbeat_interval", "100ms");
        self.set("replica_fetch_backoff", "50ms");
        let at_ms = (run_ms / 10.0).clamp(200.0, 20_000.0) as u16;
        self.faults = vec![Fault {
            kind: "replace-disk",
            target: "follower",
            at: format!("{at_ms}ms"),
            every: None,
            length: "1400ms".to_owned(),
        }];
    }
}
