//! The workloads of a survey, as files that `ackmark run` accepts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::need::Need;
use super::outage::{LEAD_MS, Outage};
use super::plan::{Plan, RECORD_BYTES, REPLICAS};
use super::stored::Record;
use crate::scenario::session::Method;
use crate::types::DurabilityMode;

/// The modes that every survey compares.
pub(super) const MODES: [&str; 3] = ["page-cache", "fsync", "direct-dsync"];
/// Those that a need may name.
pub(crate) const ALL_MODES: [DurabilityMode; 5] = [
    DurabilityMode::PageCache,
    DurabilityMode::Fsync,
    DurabilityMode::Direct,
    DurabilityMode::DirectFsync,
    DurabilityMode::DirectDsync,
];
/// The keys of `[cluster]` that a user may set. No answer's wording depends on them.
pub(crate) const SETTABLE: [&str; 10] = [
    "commit_delay",
    "commit_pipeline_depth",
    "commit_route",
    "controllers",
    "engine",
    "fetch_pipeline",
    "idle",
    "log_layout",
    "metadata_append_linger",
    "serve_followers",
];
pub(super) const MANY_PARTITIONS: u32 = 300;
/// The round trip between zones where distance is emulated.
pub(super) const ZONE_RTT_MS: u8 = 1;
/// Above light load. Without it, requests of one record would use up the CPUs.
pub(super) const LINGER: Duration = Duration::from_millis(1);

/// One workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    PeakSynced,
    PeakCached,
    Light,
    Half,
    Heavy,
    Gate,
    NoGate,
    NoWait,
    /// As `Light` and `Gate`, across zones.
    Distant,
    DistantGate,
    Partitions,
    Steady,
    Need,
    /// As `Need`, at other rates. It has no result of its own.
    Search,
    Rebuild,
}

/// What a workload depends on besides the record. None of it is taken from an earlier survey.
#[derive(Clone, Debug)]
pub(super) struct Site {
    /// The page cache first.
    pub(super) modes: Vec<&'static str>,
    pub(super) free_bytes: u64,
    pub(super) steady_s: u64,
}

impl Part {
    pub(super) fn name(self) -> &'static str {
        match self {
            Part::PeakSynced => "survey-peak-synced",
            Part::PeakCached => "survey-peak-cached",
            Part::Light => "survey-light",
            Part::Half => "survey-half",
            Part::Heavy => "survey-heavy",
            Part::Gate => "survey-gate",
            Part::NoGate => "survey-no-gate",
            Part::NoWait => "survey-no-wait",
            Part::Distant => "survey-distant",
            Part::DistantGate => "survey-distant-gate",
            Part::Partitions => "survey-partitions",
            Part::Steady => "survey-steady",
            Part::Need => "survey-need",
            Part::Search => "survey-search",
            Part::Rebuild => "survey-rebuild",
        }
    }

    pub(super) fn method(self) -> Method {
        Method {
            keeps_clusters: matches!(
                self,
                Part::Light | Part::Half | Part::Heavy | Part::Distant | Part::Need | Part::Search
            ),
            samples_threads: matches!(self, Part::PeakSynced | Part::PeakCached),
            writes_back: self == Part::PeakCached,
        }
    }

    pub(super) fn toml(self, record: &Record, site: &Site, repeats: usize) -> String {
        let (plan, modes) = (&record.plan, &site.modes[..]);
        let mut file = File::new(record);
        match (self, &record.need) {
            (Part::PeakSynced, _) => file.burst(record, &modes[1..], None),
            (Part::PeakCached, _) => file.burst(record, &modes[..1], plan.page_cache_per_s),
            (Part::Light, _) => file.light(plan, modes, "[1, \"all\"]"),
            (Part::Half, _) => file.loaded(plan, modes, plan.half_rate(), "[1, \"all\"]"),
            (Part::Heavy, _) => file.loaded(plan, modes, plan.heavy_rate(), "\"all\""),
            (Part::Gate, _) => file.outages(record, "hwm_gate = [\"kip966\"]", 2),
            (Part::NoGate, _) => file.outages(record, "hwm_gate = [\"legacy\"]", 1),
            (Part::NoWait, _) => file.outages(record, "isr_wait = [\"none\"]", 1),
            (Part::Distant, _) => {
                file.light(plan, modes, "\"all\"");
                file.across_zones();
            }
            (Part::DistantGate, _) => {
                file.light(plan, &MODES[..1], "1");
                file.pause_followers(record, 2);
                file.across_zones();
            }
            (Part::Partitions, _) => file.many_partitions(plan),
            (Part::Steady, _) => file.steady(plan, site),
            (Part::Need | Part::Search, Some(need)) => file.need(record, need, modes),
            (Part::Rebuild, Some(need)) => file.rebuild(record, need, modes),
            (Part::Need | Part::Search | Part::Rebuild, None) => {}
        }
        let File { mut cluster, load, matrix, faults, partitions, threads, warmup_ms, duration } =
            file;
        cluster.extend(record.settings.iter().map(|(key, value)| (key.as_str(), value.clone())));
        let line = |(key, value): (&str, String)| format!("{key} = {}\n", toml::Value::from(value));
        format!(
            "name = \"{}\"\n\n\
             [cluster]\n{}\n\
             [load]\nrepeats = {repeats}\nthreads = {}\nwarmup = \"{warmup_ms}ms\"\n\
             duration = \"{duration}\"\n{load}\n\
             [matrix]\npartitions = {partitions:?}\nrecord_bytes = [{}]\n{matrix}{faults}",
            self.name(),
            cluster.into_iter().map(line).collect::<String>(),
            u32::from(threads).min(partitions[0]),
            record.record_bytes(),
        )
    }
}

/// The contents of each table, and the values that every workload sets.
#[derive(Default)]
struct File<'a> {
    cluster: BTreeMap<&'a str, String>,
    load: String,
    matrix: String,
    faults: String,
    partitions: Vec<u32>,
    threads: u8,
    warmup_ms: u16,
    duration: String,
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
        self.cluster.insert(key, value.to_string());
    }

    fn lasts(&mut self, warmup_ms: u16, duration_ms: u16) {
        // A partition's files are created by its first append.
        let is_many = self.partitions.iter().any(|count| *count >= 100);
        self.warmup_ms = if is_many { duration_ms.min(1_000) } else { warmup_ms };
        self.duration = format!("{duration_ms}ms");
    }

    fn burst(&mut self, record: &Record, modes: &[&str], cap_per_s: Option<u32>) {
        let plan = &record.plan;
        self.lasts(plan.cell_ms / 6, plan.cell_ms);
        self.set("segment_bytes", format!("{}MiB", plan.segment_mib));
        let scale = RECORD_BYTES / f64::from(record.record_bytes());
        self.flat_out(plan, modes, cap_per_s.map(|rate| (f64::from(rate) * scale).ceil() as u64));
    }

    fn flat_out(&mut self, plan: &Plan, modes: &[&str], cap_per_s: Option<u64>) {
        let window = if plan.slow_disk { 4 } else { 32 };
        self.load += &format!("batch_bytes = \"64KiB\"\nin_flight_max = {window}\n");
        self.matrix += &format!("durability = {modes:?}\n");
        match cap_per_s {
            Some(rate) => {
                self.load += "linger = \"1ms\"\n";
                self.matrix += &format!("rate = [{rate}]\n");
            }
            None => self.load += "mode = \"max\"\n",
        }
    }

    /// The window is large enough for no send to wait for a response.
    fn paced(&mut self, modes: &[&str], rate: u64, acks: &str, linger: Duration) {
        // Several clusters stand at once, and each touches its memory as it starts.
        self.set("memory_bytes_max", "64MiB");
        self.load += "batch_bytes = \"512KiB\"\nin_flight_max = 256\n";
        self.load += &format!("linger = \"{}us\"\n", linger.as_micros());
        self.matrix += &format!("durability = {modes:?}\nrate = [{rate}]\nacks = {acks}\n");
    }

    /// On one shard, whatever the host: spread over many, each request would find its shard asleep.
    fn light(&mut self, plan: &Plan, modes: &[&str], acks: &str) {
        self.paced(modes, plan.light_rate().into(), acks, Duration::ZERO);
        self.set("shards", 1);
        self.set("memory_bytes_max", "16MiB");
        (self.partitions, self.threads) = (vec![REPLICAS], 1);
    }

    fn loaded(&mut self, plan: &Plan, modes: &[&str], rate: u32, acks: &str) {
        self.paced(modes, rate.into(), acks, LINGER);
        self.lasts(plan.slice_ms * 2 / 5, plan.slice_ms);
    }

    /// Every path crosses a zone, so that no figure depends on which broker leads.
    fn across_zones(&mut self) {
        self.set("zone_rtt", format!("{ZONE_RTT_MS}ms"));
        self.set("controller_rtt", format!("{ZONE_RTT_MS}ms"));
        self.set("driver_zone", "own");
    }

    fn outages(&mut self, record: &Record, rule: &str, count: u16) {
        self.light(&record.plan, &MODES[..2], "[1, \"all\"]");
        self.pause_followers(record, count);
        self.matrix += &format!("{rule}\n");
    }

    /// Both followers of one partition are paused, which closes the gate. A cut link would route
    /// all traffic through the relay.
    fn pause_followers(&mut self, record: &Record, count: u16) {
        let Outage { lag_ms, away_ms, period_ms } = record.outage();
        self.partitions = vec![1];
        self.lasts(40, count * period_ms);
        self.set("replica_lag_time_max", format!("{lag_ms}ms"));
        self.set("replica_fetch_wait_max", "20ms");
        self.set("replica_fetch_backoff", "20ms");
        self.load += "retry = \"until-acknowledged\"\n";
        self.faults = format!(
            "\n[[fault]]\nkind = \"pause\"\ntarget = \"follower\"\nat = \"{LEAD_MS}ms\"\n\
             every = \"{period_ms}ms\"\nfor = \"{away_ms}ms\"\n"
        )
        .repeat(2);
    }

    fn many_partitions(&mut self, plan: &Plan) {
        self.partitions.push(MANY_PARTITIONS);
        self.lasts(0, plan.cell_ms.max(1_000));
        self.set("journal_bytes", "64MiB");
        self.load += "in_flight_max = 5\nconnections = 4\n";
        self.matrix += "durability = [\"fsync\"]\nlog_layout = [\"segments\", \"journal\"]\n";
        self.matrix += &format!("rate = [{}]\n", plan.partitions_rate());
    }

    fn steady(&mut self, plan: &Plan, site: &Site) {
        self.flat_out(plan, &["fsync"], None);
        // A quarter of the free space. Beside what it retains, a log has three segments.
        let room_mib = (site.free_bytes >> 22) / u64::from(REPLICAS * plan.partitions());
        let segment_mib = 1 << (room_mib / 5).clamp(2, 64).ilog2();
        self.set("segment_bytes", format!("{segment_mib}MiB"));
        self.set("retention_bytes", format!("{}MiB", 2 * segment_mib));
        (self.warmup_ms, self.duration) = (250, "steady".to_owned());
        self.load += &format!("duration_max = \"{}s\"\n", site.steady_s);
        self.load += &format!("steady_round = \"{}s\"\n", (site.steady_s / 10).clamp(1, 60));
    }

    fn need(&mut self, record: &Record, need: &Need, modes: &[&str]) {
        self.paced(modes, need.records_per_s(), &format!("{:?}", need.acks), need.linger());
        let slice_ms = (record.budget_s * 1e3 / 180.0).clamp(500.0, 10_000.0) as u16;
        // Until the first responses arrive, less is acknowledged than is sent.
        let warmup_ms = need.p99_ms.map_or(0, |ms| ms as u16).clamp(slice_ms / 5, slice_ms);
        self.lasts(warmup_ms, slice_ms);
    }

    /// The broker is away for longer than its session, so the outage is over when it starts again.
    fn rebuild(&mut self, record: &Record, need: &Need, modes: &[&str]) {
        self.need(record, need, modes);
        self.lasts(500, (record.budget_s * 1e3 / 36.0).clamp(4_000.0, 60_000.0) as u16);
        self.set("session_timeout", "1s");
        self.set("heartbeat_interval", "100ms");
        self.set("replica_fetch_backoff", "50ms");
        let at_ms = (record.budget_s * 1e3 / 360.0).clamp(200.0, 20_000.0) as u16;
        self.faults = format!(
            "\n[[fault]]\nkind = \"replace-disk\"\ntarget = \"follower\"\nat = \"{at_ms}ms\"\n\
             for = \"1400ms\"\n"
        );
    }
}
