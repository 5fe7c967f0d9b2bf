//! The workloads of a survey, as files that `ackmark run` accepts.

use super::plan::{Outage, Plan, REPLICAS};

pub(super) const MODES: [&str; 3] = ["page-cache", "fsync", "direct-dsync"];
pub(super) const MANY_PARTITIONS: u32 = 300;
const SEGMENT_MIB: u64 = 64;

/// One workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    PeakSynced,
    PeakCached,
    Light,
    Half,
    Gate,
    NoWait,
    Partitions,
    Steady,
}

/// What a workload depends on besides the plan. None of it is taken from an earlier survey.
#[derive(Clone, Copy, Debug)]
pub(super) struct Site {
    /// Whether all data directories support O_DIRECT.
    pub(super) direct: bool,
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
            Part::Gate => "survey-gate",
            Part::NoWait => "survey-no-wait",
            Part::Partitions => "survey-partitions",
            Part::Steady => "survey-steady",
        }
    }

    pub(super) fn toml(self, plan: &Plan, site: &Site, repeats: usize) -> String {
        let modes = &MODES[..if site.direct { 3 } else { 2 }];
        let mut file = File::new(plan);
        match self {
            Part::PeakSynced => file.flat_out(plan, &modes[1..], None),
            Part::PeakCached => file.flat_out(plan, &modes[..1], plan.page_cache_per_s),
            Part::Light => file.paced(modes, plan.light_rate(), 256),
            Part::Half => file.paced(modes, plan.half_rate(), 5),
            Part::Gate => file.outages(plan, "hwm_gate = [\"kip966\", \"legacy\"]"),
            Part::NoWait => file.outages(plan, "isr_wait = [\"none\"]"),
            Part::Partitions => file.many_partitions(plan),
            Part::Steady => file.steady(plan, site),
        }
        let File { cluster, load, matrix, faults, partitions, warmup_ms, duration } = file;
        format!(
            "name = \"{}\"\n\n\
             [cluster]\nshards = {}\npin = {}\n{cluster}\n\
             [load]\nrepeats = {repeats}\nthreads = {}\nwarmup = \"{warmup_ms}ms\"\n\
             duration = \"{duration}\"\n{load}\n\
             [matrix]\npartitions = {partitions:?}\n{matrix}{faults}",
            self.name(),
            plan.shards,
            plan.pin,
            u32::from(plan.driver_threads).min(partitions[0]),
        )
    }
}

/// Lines of each table, and the values that every workload sets.
#[derive(Default)]
struct File {
    cluster: String,
    load: String,
    matrix: String,
    faults: String,
    partitions: Vec<u32>,
    warmup_ms: u16,
    duration: String,
}

impl File {
    fn new(plan: &Plan) -> File {
        File {
            partitions: vec![plan.partitions()],
            warmup_ms: plan.cell_ms / 6,
            duration: format!("{}ms", plan.cell_ms),
            ..File::default()
        }
    }

    fn flat_out(&mut self, plan: &Plan, modes: &[&str], cap_per_s: Option<u32>) {
        let cell_ms = plan.cell_ms.max(600);
        (self.warmup_ms, self.duration) = (cell_ms / 4, format!("{cell_ms}ms"));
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

    /// Without linger, batches grow only while the window is full.
    fn paced(&mut self, modes: &[&str], rate: u32, window: u32) {
        self.load += &format!("batch_bytes = \"512KiB\"\nin_flight_max = {window}\n");
        self.matrix += &format!("durability = {modes:?}\nrate = [{rate}]\nacks = [1, \"all\"]\n");
    }

    /// Both followers of one partition are paused, which closes the gate. A cut link would route
    /// all traffic through the relay.
    fn outages(&mut self, plan: &Plan, rule: &str) {
        let Outage { lag_ms, away_ms, period_ms } = plan.outage();
        self.paced(&MODES[..2], plan.isr_rate(), 5);
        self.partitions = vec![1];
        self.duration = format!("{}ms", (plan.cell_ms / period_ms).max(1) * period_ms);
        self.warmup_ms = 100;
        self.cluster += &format!("replica_lag_time_max = \"{lag_ms}ms\"\n");
        self.cluster += "replica_fetch_wait_max = \"20ms\"\nreplica_fetch_backoff = \"20ms\"\n";
        self.load += "retry = \"until-acknowledged\"\n";
        self.matrix += &format!("{rule}\n");
        self.faults = format!(
            "\n[[fault]]\nkind = \"pause\"\ntarget = \"follower\"\nat = \"20ms\"\n\
             every = \"{period_ms}ms\"\nfor = \"{away_ms}ms\"\n"
        )
        .repeat(2);
    }

    fn many_partitions(&mut self, plan: &Plan) {
        let cell_ms = plan.cell_ms.max(1_000);
        // A partition's files are created by its first append.
        (self.warmup_ms, self.duration) = (cell_ms, format!("{cell_ms}ms"));
        self.partitions.push(MANY_PARTITIONS);
        self.cluster += "journal_bytes = \"64MiB\"\n";
        self.load += "in_flight_max = 5\nconnections = 4\n";
        self.matrix += "durability = [\"fsync\"]\nlog_layout = [\"segments\", \"journal\"]\n";
        self.matrix += &format!("rate = [{}]\n", plan.partitions_rate());
    }

    fn steady(&mut self, plan: &Plan, site: &Site) {
        self.flat_out(plan, &["fsync"], None);
        let room_mib = (site.free_bytes >> 22) / u64::from(REPLICAS * plan.partitions()).max(1);
        let retained_mib = (room_mib / SEGMENT_MIB).clamp(1, 2) * SEGMENT_MIB;
        self.cluster += &format!("retention_bytes = \"{retained_mib}MiB\"\n");
        self.duration = "steady".to_owned();
        self.load += &format!("duration_max = \"{}s\"\n", site.steady_s);
        self.load += &format!("steady_round = \"{}s\"\n", (site.steady_s / 10).clamp(1, 60));
    }
}
