//! The workloads of a survey, as files that `ackmark run` accepts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::budget::warm_up_s;
use super::judge::BACKLOG_S_MIN;
use super::memory::{Clusters, result_bytes};
use super::need::Need;
use super::outage::{LEAD_MS, Outage};
use super::plan::{Plan, RECORD_BYTES, REPLICAS};
use super::producers;
use super::segments::{self, LogSizes, MIB, SPACE_DIVISOR};
use super::settings::is_of_load;
use super::stored::Record;
use super::system::System;
use crate::config::setup::brokers::{Flushing, fit_control};
use crate::config::setup::producers::{JAVA_BATCH_BYTES, JAVA_IN_FLIGHT};
use crate::config::units::{self, Scalar};
use crate::config::workload::Cluster;
use crate::harness::runner::session::{Cutoff, Method};
use crate::kafka::types::DurabilityMode::{
    self, Direct, DirectDsync, DirectFsync, Fsync, PageCache,
};

/// The modes that every survey compares.
pub(super) const MODES: [DurabilityMode; 3] = [PageCache, Fsync, DirectDsync];
/// The modes in which both followers are paused.
pub(super) const OUTAGE_MODES: [DurabilityMode; 2] = [PageCache, Fsync];
/// The modes that a need may name.
pub(crate) const ALL_MODES: [DurabilityMode; 5] =
    [PageCache, Fsync, Direct, DirectFsync, DirectDsync];
/// A paced run retains at least so many seconds, so that a stall does not make its consumer miss
/// records; a short one, a third of its length. The value is a convention.
const RETAINED_S: f64 = 10.0;
/// What a write that reaches the device is padded by, or rewrites.
pub(super) const BLOCK_BYTES: f64 = 4096.0;
/// Derived: a log recycles from its fourth segment on, so the presets' logs fill so many.
const PRESET_SEGMENTS: f64 = 6.0;
pub(super) const MANY_PARTITIONS: u32 = 300;
/// The round trip between zones where distance is emulated.
pub(super) const ZONE_RTT_MS: u8 = 1;
/// Above light load. Without it, requests of one record would use up the CPUs.
pub(super) const LINGER: Duration = Duration::from_millis(1);
/// The batch size of a paced load on ackmark's brokers.
pub(super) const BATCH_BYTES: u64 = 512 << 10;
/// The slices of each preset. The first half of them only fills the logs.
pub(super) const PRESET_SLICES: usize = 20;

/// The mode that results call `name`, if a survey can measure it.
pub(super) fn mode_named(name: &str) -> Option<DurabilityMode> {
    ALL_MODES.into_iter().find(|mode| mode.name() == name)
}

/// One workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    PeakSynced,
    PeakCached,
    Light,
    Half,
    /// As `Light` and `Half`, in one unbroken run of each cell.
    LightTails,
    HalfTails,
    /// As `Half` under fsync, with retention, for each preset.
    Preset,
    Heavy,
    Gate,
    NoGate,
    NoWait,
    /// As `Gate`, with one follower paused instead of both.
    OneFollower,
    /// As `Light` and `Gate`, across zones.
    Distant,
    DistantGate,
    Partitions,
    Steady,
    /// One unbroken run of each deciding mode.
    Need,
    /// The same on ackmark's brokers, if `Need` runs on Kafka.
    Control,
    /// After a failure, the same on ackmark's brokers under the preset `fast`, and at a lighter load.
    Fast,
    Lowered,
    /// A brief one of each other mode.
    OtherModes,
    Rebuild,
}

/// What a workload depends on besides the record. None of it is taken from an earlier survey.
#[derive(Clone, Debug)]
pub(super) struct Site {
    /// The modes that the disks support.
    pub(super) modes: Vec<DurabilityMode>,
    pub(super) free_bytes: u64,
    pub(super) memory_bytes: u64,
    /// The measured length of each unbroken run.
    pub(super) run_s: f64,
}

impl Part {
    pub(super) fn name(self) -> &'static str {
        match self {
            Part::PeakSynced => "survey-peak-synced",
            Part::PeakCached => "survey-peak-cached",
            Part::Light => "survey-light",
            Part::Half => "survey-half",
            Part::LightTails => "survey-light-tails",
            Part::HalfTails => "survey-half-tails",
            Part::OtherModes => "survey-other-modes",
            Part::Preset => "survey-preset",
            Part::Heavy => "survey-heavy",
            Part::Gate => "survey-gate",
            Part::NoGate => "survey-no-gate",
            Part::NoWait => "survey-no-wait",
            Part::OneFollower => "survey-one-follower",
            Part::Distant => "survey-distant",
            Part::DistantGate => "survey-distant-gate",
            Part::Partitions => "survey-partitions",
            Part::Steady => "survey-steady",
            Part::Need => System::Ackmark.profile().workload_name,
            Part::Fast => "survey-fast",
            Part::Lowered => "survey-lowered",
            Part::Control => "survey-control",
            Part::Rebuild => "survey-rebuild",
        }
    }

    pub(super) fn name_in(self, record: &Record) -> &'static str {
        if self == Part::Need { record.profile().workload_name } else { self.name() }
    }

    /// The limit against which each broker's late records are counted, where only a client can see them.
    pub(super) fn late_limit(self, record: &Record) -> Option<Duration> {
        let limit_s = record.need.as_ref()?.p99_ms.map_or(BACKLOG_S_MIN, |ms| ms / 1e3);
        let is_of_client = self == Part::Need && !record.profile().has_own_brokers;
        is_of_client.then(|| Duration::from_secs_f64(limit_s))
    }

    /// Whether it is an unbroken run that the judge looks at.
    pub(super) fn is_judged(self) -> bool {
        matches!(self, Part::Need | Part::Control | Part::Fast | Part::Lowered | Part::OtherModes)
    }

    /// How often one repeat of its step measures each cell.
    pub(super) fn slices(self) -> usize {
        if self == Part::Preset { PRESET_SLICES } else { 1 }
    }

    /// An unbroken run ends early after `records_max`.
    pub(super) fn method(self, records_max: f64) -> Method {
        let is_peak = matches!(self, Part::PeakSynced | Part::PeakCached);
        let is_unbroken =
            is_peak || self.is_judged() || matches!(self, Part::LightTails | Part::HalfTails);
        let keeps_clusters =
            matches!(self, Part::Light | Part::Half | Part::Heavy | Part::Distant | Part::Preset);
        Method {
            keeps_clusters,
            warms_topics: keeps_clusters || is_unbroken || self == Part::Partitions,
            cutoff: is_unbroken.then_some(Cutoff { records_max, stall_max: Duration::ZERO }),
            keeps_partial: matches!(self, Part::Need | Part::Control),
            samples_threads: is_peak,
            writes_back: self == Part::PeakCached,
            ..Method::default()
        }
    }

    /// The `available` modes that it may measure.
    pub(super) fn modes(
        self,
        need: Option<&Need>,
        available: &[DurabilityMode],
    ) -> Vec<DurabilityMode> {
        let decides =
            |mode: &DurabilityMode| need.is_some_and(|need| need.is_decided_by(mode.name()));
        let is_own = |mode: &DurabilityMode| match self {
            Part::PeakCached => *mode == PageCache,
            Part::PeakSynced => *mode != PageCache,
            Part::Preset => *mode == Fsync,
            // The check after a fault needs one writer for each partition.
            Part::Rebuild if need.is_some_and(|need| need.setup.producers.are_independent()) => {
                false
            }
            Part::Need | Part::Fast | Part::Lowered | Part::Rebuild => decides(mode),
            Part::Control => {
                decides(mode) && need.is_some_and(|need| need.system.profile().has_control)
            }
            Part::OtherModes => !decides(mode),
            _ => true,
        };
        available.iter().copied().filter(is_own).collect()
    }

    pub(super) fn toml(self, record: &Record, site: &Site, repeats: usize) -> String {
        let (plan, modes) = (&record.plan, &self.modes(record.need.as_ref(), &site.modes));
        let mut file = File::new(record);
        match (self, record.need_of(self)) {
            (Part::PeakSynced, _) => file.peak(record, site, modes, None),
            (Part::PeakCached, _) => file.peak(record, site, modes, plan.page_cache_per_s),
            (Part::LightTails, _) => {
                file.light(plan, modes, "[1, \"all\"]");
                file.sustained(record, site, 2 * modes.len());
            }
            (Part::HalfTails, _) => {
                file.loaded(plan, modes, plan.half_rate(), "[1, \"all\"]");
                file.sustained(record, site, 2 * modes.len());
            }
            (Part::Light, _) => file.light(plan, modes, "[1, \"all\"]"),
            (Part::Half, _) => file.loaded(plan, modes, plan.half_rate(), "[1, \"all\"]"),
            (Part::Preset, _) => file.presets(record, site, modes),
            (Part::Heavy, _) => file.loaded(plan, modes, plan.heavy_rate(), "\"all\""),
            (Part::Gate, _) => file.outages(record, "hwm_gate = [\"kip966\"]", 2),
            (Part::NoGate, _) => file.outages(record, "hwm_gate = [\"legacy\"]", 1),
            (Part::NoWait, _) => file.outages(record, "isr_wait = [\"none\"]", 1),
            (Part::OneFollower, _) => {
                file.light(plan, &[PageCache], "\"all\"");
                file.pause_followers(record, 1, 2);
            }
            (Part::Distant, _) => {
                file.light(plan, modes, "\"all\"");
                file.across_zones();
            }
            (Part::DistantGate, _) => {
                file.light(plan, &[PageCache], "1");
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
                    if self == Part::OtherModes { modes.len() } else { need.runs() },
                );
                if let (Part::Control | Part::Fast, Some(flushing)) = (self, need.setup.flushing) {
                    file.flushes(flushing);
                }
                match (self, need.system) {
                    (Part::Fast, _) => file.fix("preset", "fast"),
                    (Part::Need, System::Kafka) => file.matrix += "system = [\"kafka\"]\n",
                    (_, System::Existing) => file.existing_cluster(record),
                    _ => {}
                }
            }
            (_, None) => {}
        }
        file.fit_memory(self, record, site);
        let File {
            mut keys,
            fixed,
            matrix,
            faults,
            partitions,
            producers,
            threads,
            warmup_ms,
            duration,
            ..
        } = file;
        keys.extend(record.settings.iter().map(|(key, value)| (key.as_str(), value.clone())));
        // A load without a schedule has no arrivals, and a key of the matrix has no single value.
        let is_unpaced = fixed.contains_key("mode");
        keys.retain(|key, _| {
            !(matrix.contains(&format!("\n{key} =")) || is_unpaced && *key == "arrival")
        });
        keys.extend(fixed);
        if record.profile().has_control {
            fit_control(&mut keys, record.record_bytes());
        }
        let [mut cluster, mut load] = [String::new(), String::new()];
        for (key, value) in keys {
            let table = if is_of_load(key) { &mut load } else { &mut cluster };
            *table += &format!("{key} = {}\n", toml::Value::from(value));
        }
        format!(
            "name = \"{}\"\n\n\
             [cluster]\n{cluster}\n\
             [load]\nrepeats = {repeats}\nthreads = {}\nwarmup = \"{warmup_ms}ms\"\n\
             duration = \"{duration}\"\n{load}\n\
             [matrix]\npartitions = {partitions:?}\nrecord_bytes = [{}]\n{matrix}{faults}",
            self.name_in(record),
            u32::from(threads).min(producers.unwrap_or(partitions[0])),
            record.record_bytes(),
        )
    }
}

/// The contents of each table, and the values that every workload sets.
#[derive(Default)]
struct File<'a> {
    /// The keys of `[cluster]` and `[load]`. The user's settings override them.
    keys: BTreeMap<&'a str, String>,
    /// The keys that make the workload what it is. They override the user's settings.
    fixed: BTreeMap<&'a str, String>,
    matrix: String,
    faults: String,
    partitions: Vec<u32>,
    producers: Option<u32>,
    threads: u8,
    warmup_ms: u16,
    duration: String,
    /// The records and the most batches per second that each log gets under a paced load.
    log_rates: (f64, f64),
}

impl<'a> File<'a> {
    fn new(record: &Record) -> File<'a> {
        let plan = &record.plan;
        let mut file = File {
            partitions: vec![record.partitions()],
            threads: plan.driver_threads,
            ..File::default()
        };
        file.set("shards", plan.shards);
        file.set("pin", plan.pin);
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
        // A partition's files are created by its first append.
        let is_many = self.partitions.iter().any(|count| *count >= 100);
        self.warmup_ms = if is_many { duration_ms.min(1_000) } else { warmup_ms };
        self.duration = format!("{duration_ms}ms");
    }

    fn measures(&mut self, modes: &[DurabilityMode]) {
        let names = Vec::from_iter(modes.iter().map(|mode| mode.name()));
        self.matrix += &format!("durability = {names:?}\n");
    }

    /// Sets the `wanted` sizes, or smaller ones that keep the logs of one cell within `room_bytes`.
    /// Each log gets `written_bytes`.
    fn retains(&mut self, wanted: LogSizes, room_bytes: u64, written_bytes: f64) {
        let sizes =
            wanted.within(room_bytes / u64::from(REPLICAS * self.partitions[0]), written_bytes);
        if sizes.segment_bytes == MIB {
            // The default is a few bytes larger than such a segment.
            self.set("message_bytes_max", "1MiB");
        }
        self.set("segment_bytes", format!("{}MiB", sizes.segment_bytes / MIB));
        self.set("retention_bytes", format!("{}MiB", sizes.retention_bytes / MIB));
    }

    /// Lowers `memory_bytes_max` if the clusters of `part` would not fit the site with it.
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

    /// Retains two segments of a load without a schedule.
    fn retains_segments(&mut self, record: &Record, room_bytes: u64) {
        let segment_bytes = segments::wanted_bytes(record);
        let wanted = LogSizes { segment_bytes, retention_bytes: segment_bytes.saturating_mul(2) };
        self.retains(wanted, room_bytes, f64::INFINITY);
    }

    fn unbroken(&mut self, site: &Site) {
        self.warmup_ms = (1e3 * warm_up_s(site.run_s)).round() as u16;
        self.duration = format!("{}s", site.run_s);
    }

    /// Makes a paced load one unbroken run with retention. The logs of its `cells` stay until all have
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
        let plan = &record.plan;
        self.unbroken(site);
        if cap_per_s.is_some() {
            // Slower brokers would spend the measured time on the warm-up's backlog, which is not counted.
            self.warmup_ms = 0;
        }
        self.retains_segments(record, site.free_bytes / 4 / site.modes.len() as u64);
        let scale = RECORD_BYTES / f64::from(record.record_bytes());
        self.flat_out(plan, modes, cap_per_s.map(|rate| (f64::from(rate) * scale).ceil() as u64));
    }

    fn flat_out(&mut self, plan: &Plan, modes: &[DurabilityMode], cap_per_s: Option<u64>) {
        let window = if plan.slow_disk { 4 } else { 32 };
        self.set("batch_bytes", "64KiB");
        self.set("in_flight_max", window);
        self.measures(modes);
        match cap_per_s {
            Some(rate) => {
                self.set("linger", "1ms");
                self.matrix += &format!("rate = [{rate}]\n");
            }
            None => self.fix("mode", "max"),
        }
    }

    /// The default window is large enough for no send to wait for a response.
    fn paced(&mut self, modes: &[DurabilityMode], rate: u64, acks: &str, linger: Duration) {
        // Several clusters stand at once, and each touches its memory as it starts.
        self.set("memory_bytes_max", "64MiB");
        self.set("batch_bytes", units::show_size(BATCH_BYTES));
        self.set("linger", format!("{}us", linger.as_micros()));
        self.measures(modes);
        self.matrix += &format!("rate = [{rate}]\nacks = {acks}\n");
        let records_per_s = rate as f64 / f64::from(self.partitions[0]);
        self.log_rates = (records_per_s, records_per_s.min(1.0 / linger.as_secs_f64()));
    }

    /// Light load runs on one shard: spread over many, each request would find its shard asleep.
    fn light(&mut self, plan: &Plan, modes: &[DurabilityMode], acks: &str) {
        (self.partitions, self.threads) = (vec![REPLICAS], 1);
        self.paced(modes, plan.light_rate().into(), acks, Duration::ZERO);
        self.set("shards", 1);
        self.set("memory_bytes_max", "16MiB");

        self.lasts(plan.slice_ms / 4, plan.light_slice_ms());
    }

    fn loaded(&mut self, plan: &Plan, modes: &[DurabilityMode], rate: u32, acks: &str) {
        self.paced(modes, rate.into(), acks, LINGER);
        self.lasts(plan.slice_ms * 2 / 5, plan.slice_ms);
    }

    /// Only medians are taken from it, so its segments may shrink until the logs recycle them.
    fn presets(&mut self, record: &Record, site: &Site, modes: &[DurabilityMode]) {
        let plan = &record.plan;
        self.paced(modes, plan.half_rate().into(), "\"all\"", LINGER);
        self.matrix += "preset = [\"default\", \"fast\"]\n";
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

    /// Every path crosses a zone, so that no figure depends on which broker leads.
    fn across_zones(&mut self) {
        self.fix("zone_rtt", format!("{ZONE_RTT_MS}ms"));
        self.fix("controller_rtt", format!("{ZONE_RTT_MS}ms"));
        self.fix("driver_zone", "own");
    }

    fn outages(&mut self, record: &Record, rule: &str, count: u16) {
        self.light(&record.plan, &OUTAGE_MODES, "[1, \"all\"]");
        self.pause_followers(record, 2, count);
        self.matrix += &format!("{rule}\n");
    }

    /// Pauses `followers` of one partition `count` times; two close the gate. A cut link would
    /// route all traffic through the relay.
    fn pause_followers(&mut self, record: &Record, followers: usize, count: u16) {
        let Outage { lag_ms, away_ms, period_ms } = record.outage();
        self.partitions = vec![1];
        self.lasts(40, count * period_ms);
        self.fix("replica_lag_time_max", format!("{lag_ms}ms"));
        self.fix("replica_fetch_wait_max", "20ms");
        self.fix("replica_fetch_backoff", "20ms");
        self.fix("retry", "until-acknowledged");
        self.faults = format!(
            "\n[[fault]]\nkind = \"pause\"\ntarget = \"follower\"\nat = \"{LEAD_MS}ms\"\n\
             every = \"{period_ms}ms\"\nfor = \"{away_ms}ms\"\n"
        )
        .repeat(followers);
    }

    fn many_partitions(&mut self, plan: &Plan) {
        self.partitions.push(MANY_PARTITIONS);
        self.lasts(0, plan.cell_ms.max(1_000));
        self.set("journal_bytes", "64MiB");
        self.set("in_flight_max", 5);
        self.set("connections", 4);
        self.matrix += "durability = [\"fsync\"]\nlog_layout = [\"segments\", \"journal\"]\n";
        self.matrix += &format!("rate = [{}]\n", plan.partitions_rate());
    }

    fn steady(&mut self, record: &Record, site: &Site) {
        self.flat_out(&record.plan, &[Fsync], None);
        self.retains_segments(record, site.free_bytes / 4);
        (self.warmup_ms, self.duration) = (250, "steady".to_owned());
        self.fix("duration_max", format!("{}s", site.run_s));
        self.set("steady_round", format!("{}s", (site.run_s as u64 / 10).clamp(1, 60)));
    }

    fn need(&mut self, record: &Record, need: &Need, modes: &[DurabilityMode]) {
        self.paced(modes, need.records_per_s(), &format!("{:?}", need.acks), need.linger());
        self.producers = producers::count(record, need);
        self.keys.extend(self.producers.map(|count| ("producers", count.to_string())));
        if !record.profile().has_own_brokers {
            self.java_producers(need);
        } else if self.producers.is_some() {
            // Java's buffer would hold too few of these large batches to fill a window.
            self.set("buffer_bytes", "1GiB");
        }
        for (key, value) in need.setup.producers.keys() {
            self.set(key, value);
        }
    }

    /// Gives the producers the defaults of Kafka's Java client. Nothing is pinned, as Kafka is not.
    fn java_producers(&mut self, need: &Need) {
        self.set("batch_bytes", units::show_size(JAVA_BATCH_BYTES));
        self.set("in_flight_max", JAVA_IN_FLIGHT);
        self.set("partitioner", "sticky");
        self.set("retry", "until-acknowledged");
        self.set("idempotent", need.acks == "all");
        self.set("pin", false);
    }

    /// Has the page cache flushed as Kafka's properties do.
    fn flushes(&mut self, flushing: Flushing) {
        self.matrix = self.matrix.replace(PageCache.name(), "page-cache-flush") + &flushing.toml();
    }

    fn existing_cluster(&mut self, record: &Record) {
        self.keys.remove("shards");
        self.keys.remove("segment_bytes");
        self.fix("brokers", record.replicas().max(REPLICAS));
        self.fix("replication_factor", record.replicas());
        self.fix("min_isr", record.min_isr());
    }

    /// The broker is away for longer than its session, so the outage is over when it starts again.
    fn rebuild(&mut self, record: &Record, need: &Need, modes: &[DurabilityMode]) {
        self.need(record, need, modes);
        self.lasts(500, (record.budget_s * 1e3 / 36.0).clamp(4_000.0, 60_000.0) as u16);
        self.fix("session_timeout", "1s");
        self.fix("heartbeat_interval", "100ms");
        self.set("replica_fetch_backoff", "50ms");
        let at_ms = (record.budget_s * 1e3 / 360.0).clamp(200.0, 20_000.0) as u16;
        self.faults = format!(
            "\n[[fault]]\nkind = \"replace-disk\"\ntarget = \"follower\"\nat = \"{at_ms}ms\"\n\
             for = \"1400ms\"\n"
        );
    }
}
