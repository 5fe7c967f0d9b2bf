//! Plans the cluster of `isr-cost`, from which every workload is built, and the timing of the short
//! outages. A short outage is an incident with timeouts of milliseconds and many repeats.

use std::collections::BTreeMap;
use std::iter::successors;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use crate::analysis::results::rule_costs::{HEALTHY_WORKLOADS, OUTAGE_WORKLOADS};
use crate::config::units::show_duration;
use crate::harness::runner::session::Method;
use crate::kafka::types::DurabilityMode;
use crate::studies::shared::settings::{self, is_of_load};

/// The start of the names of the workloads that have a slower controller.
pub(crate) const SLOWER_WORKLOADS: &str = "isr-cost-slower-controller-";
pub(super) const LINGER_KEY: &str = "metadata_append_linger";
const DELAY_KEY: &str = "commit_delay";
/// The timeouts that `--set` gives only to the incidents. The short outages derive their own.
const TIMEOUT_KEYS: [&str; 5] = [
    "replica_lag_time_max",
    "replica_fetch_wait_max",
    "replica_fetch_backoff",
    "session_timeout",
    "heartbeat_interval",
];

/// The longest short outage, which is well within the brokers' session timeout.
pub(crate) const AWAY_MAX: Duration = Duration::from_secs(5);
/// The short outages' lag limit (`replica.lag.time.max.ms`) on fast disks and networks.
const LAG_LIMIT: Duration = Duration::from_millis(80);
/// The factor by which a long `--outage` raises the lag limit at a time. The steps are wide, so that
/// runs with similar outages differ in the outage alone.
const LAG_LIMIT_STEP: u32 = 4;
/// The longest round trip or sync for which `LAG_LIMIT` is long enough. A follower needs several of
/// each to rejoin the ISR.
const STEP_MAX: Duration = Duration::from_millis(10);
/// The milliseconds from the start of the measured period to the first pause.
const LEAD_MS: u64 = 30;
/// The controller quorum and the append linger that Kafka usually has.
pub(super) const KAFKA_CONTROLLER: [(&str, &str); 2] = [("controllers", "3"), (LINGER_KEY, "25ms")];
/// The load in records per second. At this rate no request waits for a CPU, even with two CPUs and
/// fsync.
pub(super) const RATE_PER_S: i64 = 500;
/// The number of follower pauses in one run of one combination of settings. With more, the runs
/// with and without each replication rule would alternate less often.
const PAUSES_PER_RUN: u32 = 4;
/// The recovery time between two pauses, not counting the controller's commits. This covers two of
/// the producer's retry backoffs, and some records at normal latency.
const RECOVERY: Duration = Duration::from_millis(60);
/// The measured length of one short repeat (slice) with all replicas in sync, which holds 75
/// records.
const SLICE: Duration = Duration::from_millis(150);
/// The batches that a slice is planned to hold. A p50 needs 20.
const SLICE_BATCHES: u32 = 24;
/// The most requests in flight on a connection, as in Kafka's producer.
const IN_FLIGHT: u32 = 5;
/// The largest factor by which slow syncs, distance or a linger lengthen the lag limit.
const TIME_SCALE_MAX: u32 = 16;
/// The load before each measurement, in which the connections and the fetch sessions start.
const WARM_UP: Duration = Duration::from_millis(30);

/// The flags that the user gave to `isr-cost`, except those of the long outage.
#[derive(Clone, Debug)]
pub(crate) struct Choices {
    pub(crate) mode: Option<DurabilityMode>,
    pub(crate) outage: Option<Duration>,
    /// The times by which the commits of the slower controllers take longer, in ascending order.
    pub(crate) controller_delays: Option<Vec<Duration>>,
    pub(crate) replication_factor: u32,
    pub(crate) min_isr: u32,
    pub(crate) has_kafka_controller: bool,
    pub(crate) is_null_test: bool,
    /// The keys of `[cluster]` and `[load]` that the user set.
    pub(crate) settings: BTreeMap<String, String>,
}

impl Choices {
    pub(super) fn short_mode(&self) -> DurabilityMode {
        self.mode.unwrap_or(DurabilityMode::PageCache)
    }

    /// Returns a timeout that the user set, which only an incident can apply.
    pub(crate) fn timeout_key(&self) -> Option<&'static str> {
        TIMEOUT_KEYS.into_iter().find(|key| self.settings.contains_key(*key))
    }

    /// Returns the user's settings, with those that `--kafka-controller` stands for.
    fn settings_with_controller(&self) -> BTreeMap<String, String> {
        let mut settings = self.settings.clone();
        for (key, value) in KAFKA_CONTROLLER.iter().filter(|_| self.has_kafka_controller) {
            settings.entry((*key).to_owned()).or_insert_with(|| (*value).to_owned());
        }
        settings
    }
}

/// The duration of one small synced append on the brokers' disk and on the controller's, if it was
/// probed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SyncTimes {
    pub(crate) brokers: Option<Duration>,
    pub(crate) controller: Option<Duration>,
}

/// The state of the ISR in which a cost is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Situation {
    /// All replicas are in sync.
    Healthy,
    /// One follower is paused, and the ISR still has at least min ISR members.
    OneFollowerOut,
    /// Enough followers are paused that the ISR falls below min ISR.
    BelowMinIsr,
}

impl Situation {
    pub(super) const OUTAGES: [Situation; 2] = [Situation::OneFollowerOut, Situation::BelowMinIsr];

    pub(super) fn label(self) -> &'static str {
        match self {
            Situation::Healthy => "All in sync",
            Situation::OneFollowerOut => "One follower out",
            Situation::BelowMinIsr => "Below min ISR",
        }
    }

    /// Returns the words that name this situation at the end of a sentence about a cost.
    pub(super) fn phrase(self) -> &'static str {
        match self {
            Situation::Healthy => "with all replicas in sync",
            Situation::OneFollowerOut => "with one follower out",
            Situation::BelowMinIsr => "below min ISR",
        }
    }
}

/// A workload of the short measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Healthy,
    /// Outages with and without each rule, under the machine's own controller.
    Outages,
    /// Outages with both rules, under a slower controller.
    Slower(Controller),
}

impl Kind {
    pub(crate) fn workload_name(self, mode: &str) -> String {
        match self {
            Kind::Healthy => format!("{HEALTHY_WORKLOADS}{mode}"),
            Kind::Outages => format!("{OUTAGE_WORKLOADS}{mode}"),
            Kind::Slower(slower) => format!("{SLOWER_WORKLOADS}{}ms-{mode}", slower.delay_ms),
        }
    }
}

/// A controller, with the timing of the short outages that fits its commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Controller {
    /// The milliseconds by which a commit takes longer than with the machine's own controller.
    pub(super) delay_ms: u64,
    /// The milliseconds for which the followers are paused.
    pub(super) outage_ms: u64,
    /// The mean time, in milliseconds, from the start of one pause to the start of the next.
    period_ms: u64,
}

/// The cluster and its faults.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Plan {
    /// The replicas of the one partition, each on its own broker.
    pub(crate) replication_factor: u32,
    /// The topic's `min.insync.replicas`.
    pub(super) min_isr: u32,
    /// The milliseconds for which the followers are paused.
    pub(crate) outage_ms: u64,
    /// The brokers' `replica.lag.time.max.ms` in the short outages.
    pub(super) lag_limit_ms: u64,
    /// The mean time, in milliseconds, from the start of one pause to the start of the next.
    period_ms: u64,
    /// The factor by which slow syncs or distance lengthen the lag limit and the short measurements
    /// with all replicas in sync.
    time_scale: u32,
    /// The slower controllers that were planned beside the machine's own.
    #[serde(default)]
    pub(super) slower_controllers: Vec<Controller>,
    /// Whether this was a null test, in which every variant keeps both the min-ISR gate and the
    /// wait for the controller, so that each true cost is zero.
    pub(super) null_test: bool,
    /// The keys of `[cluster]` and `[load]` that the flags set.
    pub(super) settings: BTreeMap<String, String>,
}

impl Plan {
    /// Creates the plan. Fails with a message for the user if the `choices` contradict each other,
    /// or if the commits of a controller with one of the `delays` do not fit into an outage.
    pub(crate) fn new(
        choices: &Choices,
        syncs: SyncTimes,
        delays: &[Duration],
    ) -> Result<Plan, String> {
        let Choices { replication_factor, min_isr, .. } = *choices;
        if min_isr > replication_factor {
            return Err(format!(
                "--min-isr {min_isr}: must be at most the replication factor, {replication_factor}"
            ));
        }
        let settings = choices.settings_with_controller();
        let time = |key| settings::duration(&settings, key).unwrap_or_default();
        // A record that lingers for a quarter of the lag limit still shows when a client resumed.
        let (linger, linger_max) = (time("linger"), LAG_LIMIT * TIME_SCALE_MAX / 4);
        if linger > linger_max {
            return Err(format!(
                "--set linger={}: must be at most {}, or the short outages cannot be timed",
                show_duration(linger),
                show_duration(linger_max)
            ));
        }
        // Round up to a power of two, so that two runs on one machine get the same workloads.
        let steps = |time: Option<Duration>| {
            let steps = time.unwrap_or_default().as_micros().div_ceil(STEP_MAX.as_micros());
            (steps as u32).next_power_of_two()
        };
        let step = time("zone_rtt").max(linger / 2);
        let time_scale = steps(syncs.brokers.max(Some(step))).min(TIME_SCALE_MAX);
        let round_trip = time("controller_rtt").max(time("zone_rtt"));
        let slow_sync = STEP_MAX * (steps(syncs.controller) - 1) * 2;
        let commit = time(LINGER_KEY) + time(DELAY_KEY) + 2 * round_trip + slow_sync;
        let longer = |limit: &Duration| {
            let limit = *limit * LAG_LIMIT_STEP;
            (Some(usual_outage(limit, commit)) <= choices.outage).then_some(limit)
        };
        let shortest = LAG_LIMIT * time_scale;
        let lag_limit = successors(Some(shortest), longer).last().unwrap_or(shortest);
        // The followers rejoin the ISR one commit at a time. One more commit is added as a margin.
        let commits = (replication_factor - min_isr + 1).min(replication_factor - 1) + 1;
        let controller = |delay: Duration| -> Result<Controller, String> {
            let commit = commit + delay;
            let cause = if delay.is_zero() { DELAY_KEY } else { "--controller-delay" };
            let outage = fitting_outage(choices.outage, lag_limit, commit, cause)?;
            let period = outage + RECOVERY * time_scale + commit * commits + lag_limit / 2;
            let [delay_ms, outage_ms, period_ms] =
                [delay, outage, period].map(|time| time.as_millis() as u64);
            Ok(Controller { delay_ms, outage_ms, period_ms })
        };
        let Controller { outage_ms, period_ms, .. } = controller(Duration::ZERO)?;
        let slower_controllers =
            delays.iter().copied().map(controller).collect::<Result<_, _>>()?;
        Ok(Plan {
            replication_factor,
            min_isr,
            outage_ms,
            lag_limit_ms: lag_limit.as_millis() as u64,
            period_ms,
            time_scale,
            slower_controllers,
            null_test: choices.is_null_test,
            settings,
        })
    }

    /// Creates the plan of a run without the short measurement, whose limits on the settings
    /// therefore do not apply.
    pub(crate) fn of_cluster(choices: &Choices) -> Result<Plan, String> {
        let plain = Choices { outage: None, settings: BTreeMap::new(), ..choices.clone() };
        let settings = choices.settings_with_controller();
        Ok(Plan { settings, ..Plan::new(&plain, SyncTimes::default(), &[])? })
    }

    /// Returns the workloads of the short measurement that have outages.
    pub(super) fn outage_kinds(&self) -> Vec<Kind> {
        let slower = self.slower_controllers.iter().copied().map(Kind::Slower);
        [Kind::Outages].into_iter().chain(slower).filter(|_| !self.outages().is_empty()).collect()
    }

    /// Returns the measured length of one slice with all replicas in sync. A slice is longer than
    /// usual if a linger or a small in-flight window would leave it too few batches for a p50.
    fn slice(&self) -> Duration {
        let time = |key| settings::duration(&self.settings, key).unwrap_or_default();
        let in_flight = self.settings.get("in_flight_max").and_then(|count| count.parse().ok());
        // An `acks=all` request takes two round trips, and a batch opens only when a record is due.
        let wait = time("linger").max(2 * time("zone_rtt") / in_flight.unwrap_or(IN_FLIGHT).max(1));
        let spacing = Duration::from_secs(1) / RATE_PER_S as u32;
        let batch_period = spacing * (wait.div_duration_f64(spacing) as u32 + 1);
        (SLICE * self.time_scale).max(batch_period * SLICE_BATCHES)
    }

    /// Names the setting that makes the measurement longer than usual, if it is the linger.
    pub(crate) fn long_linger(&self) -> Option<String> {
        let linger = settings::duration(&self.settings, "linger")?;
        (linger * SLICE_BATCHES >= SLICE).then(|| format!("linger={}", show_duration(linger)))
    }

    /// Returns how many followers are paused to bring `situation` about, or why it is impossible.
    pub(super) fn paused_followers(&self, situation: Situation) -> Result<u32, &'static str> {
        let spare = self.replication_factor.saturating_sub(self.min_isr);
        match situation {
            Situation::Healthy => Ok(0),
            _ if self.replication_factor <= 1 => Err("A single replica has no follower to pause."),
            Situation::OneFollowerOut if spare == 0 => {
                Err("Min ISR is the replication factor, so one follower out is already below it.")
            }
            Situation::OneFollowerOut => Ok(1),
            Situation::BelowMinIsr if self.min_isr <= 1 => {
                Err("With min ISR 1, the leader alone keeps the ISR from falling below it.")
            }
            Situation::BelowMinIsr => Ok(spare + 1),
        }
    }

    /// Returns the kinds of outage (one follower out, or below min ISR) that this cluster can
    /// produce, each with the number of followers to pause.
    pub(crate) fn outages(&self) -> Vec<(Situation, u32)> {
        let possible = |situation| Some((situation, self.paused_followers(situation).ok()?));
        Situation::OUTAGES.into_iter().filter_map(possible).collect()
    }

    /// Returns the reason for each situation that this cluster cannot produce.
    pub(crate) fn impossible(&self) -> Vec<&'static str> {
        let reasons = Situation::OUTAGES.map(|situation| self.paused_followers(situation).err());
        let mut reasons: Vec<&str> = reasons.into_iter().flatten().collect();
        reasons.dedup();
        reasons
    }

    /// Returns how many outages of each kind (one follower out, or below min ISR) one run of the
    /// outage workload contains.
    pub(crate) fn events_per_repeat(&self) -> usize {
        PAUSES_PER_RUN as usize / self.outages().len().max(1)
    }

    /// Returns the controller's append linger and the delay that is injected into its commits.
    pub(super) fn linger_and_delay(&self) -> [Duration; 2] {
        [LINGER_KEY, DELAY_KEY]
            .map(|key| settings::duration(&self.settings, key).unwrap_or_default())
    }

    /// Describes the cluster and its faults.
    pub(crate) fn describe(&self) -> String {
        let Plan { replication_factor, min_isr, outage_ms, lag_limit_ms, .. } = self;
        let cluster = format!(
            "One partition has replication factor {replication_factor} and min ISR {min_isr}, and \
             gets {RATE_PER_S} records/s."
        );
        if self.outages().is_empty() {
            return cluster;
        }
        let slower =
            self.slower_controllers.iter().map(|Controller { delay_ms, outage_ms, .. }| {
                format!(
                    " With commits that take {delay_ms} ms longer, the pause is {outage_ms} ms."
                )
            });
        format!(
            "{cluster} Followers are paused for {outage_ms} ms, under a lag limit of {lag_limit_ms} \
             ms.{}",
            slower.collect::<String>()
        )
    }

    pub(crate) fn method(&self, kind: Kind) -> Method {
        Method {
            keeps_clusters: kind == Kind::Healthy,
            warms_topics: kind == Kind::Healthy,
            // The leader looks for lagging followers every half lag limit, so this starts each
            // pause at a random instant between two of those checks.
            fault_jitter: Duration::from_millis(self.lag_limit_ms) / 2,
            drops_one_rule_at_a_time: true,
            keeps_all_rules: self.null_test,
            ..Method::default()
        }
    }

    /// Returns the text of a workload that `ackmark run` accepts too.
    pub(crate) fn workload(&self, kind: Kind, mode: &str, repeats: usize) -> String {
        let ms = |ms: u64| format!("{ms}ms");
        let controller = match kind {
            Kind::Slower(controller) => controller,
            _ => Controller { delay_ms: 0, outage_ms: self.outage_ms, period_ms: self.period_ms },
        };
        let mut keys = BTreeMap::from([
            // Keep segments small: every run of a cell has a new topic, and the direct modes fill
            // its segments with zeros.
            ("segment_bytes", "4MiB".to_owned()),
            ("memory_bytes_max", "16MiB".to_owned()),
            ("repeats", repeats.to_string()),
            ("warmup", show_duration(WARM_UP * self.time_scale)),
            ("duration", ms(self.slice().as_millis() as u64)),
        ]);
        let mut matrix = toml::toml! {
            acks = ["1", "all"]
            durability = [mode]
            hwm_gate = ["kip966", "legacy"]
            isr_wait = ["controller", "none"]
            partitions = [1]
            rate = [RATE_PER_S]
        };
        let (mut faults, mut derived) = (Vec::new(), TIMEOUT_KEYS.to_vec());
        if kind != Kind::Healthy {
            keys.extend([
                ("duration", ms(LEAD_MS + u64::from(PAUSES_PER_RUN) * controller.period_ms)),
                ("retry", "until-acknowledged".to_owned()),
                ("replica_lag_time_max", ms(self.lag_limit_ms)),
                // A follower whose fetch is parked for longer than the lag limit would be removed
                // from the ISR.
                ("replica_fetch_wait_max", ms(self.lag_limit_ms / 4)),
                ("replica_fetch_backoff", ms(self.lag_limit_ms / 4)),
            ]);
            faults = self.pauses(controller);
        }
        if let Kind::Slower(Controller { delay_ms, .. }) = kind {
            let [_, delay] = self.linger_and_delay();
            keys.insert(DELAY_KEY, show_duration(delay + Duration::from_millis(delay_ms)));
            derived.push(DELAY_KEY);
            matrix.insert("hwm_gate".to_owned(), vec!["kip966"].into());
            matrix.insert("isr_wait".to_owned(), vec!["controller"].into());
        }
        self.document(Outline { name: kind.workload_name(mode), keys, matrix, faults }, &derived)
            .to_string()
    }

    /// Returns the faults of the short outages. One follower is paused in every outage. If both
    /// situations are possible, every second outage also pauses enough further followers to take the
    /// ISR below min ISR.
    fn pauses(&self, Controller { outage_ms, period_ms, .. }: Controller) -> Vec<Value> {
        let outages = self.outages();
        let pause = |follower: u32| {
            let periods = if follower == 0 { 1 } else { outages.len() as u64 };
            let every = ("every", format!("{}ms", periods * period_ms));
            fault("pause", "follower", LEAD_MS, outage_ms, Some(every))
        };
        (0..outages.iter().map(|(_, followers)| *followers).max().unwrap_or(0)).map(pause).collect()
    }

    /// Returns the workload that runs `outline` on this cluster. The user's settings replace the
    /// outline's, except for the `derived` keys.
    pub(super) fn document(&self, outline: Outline, derived: &[&str]) -> Table {
        let mut keys: BTreeMap<&str, String> = BTreeMap::from([
            ("brokers", self.replication_factor.to_string()),
            ("replication_factor", self.replication_factor.to_string()),
            ("min_isr", self.min_isr.to_string()),
            ("in_flight_max", IN_FLIGHT.to_string()),
            ("batch_bytes", "512KiB".to_owned()),
        ]);
        for (key, value) in outline.keys {
            keys.insert(key, value);
        }
        let chosen = self.settings.iter().filter(|(key, _)| !derived.contains(&key.as_str()));
        keys.extend(chosen.map(|(key, value)| (key.as_str(), value.clone())));
        let table = |is_load: bool| -> Table {
            let own = keys.iter().filter(|(key, _)| is_of_load(key) == is_load);
            own.map(|(key, value)| ((*key).to_owned(), value.as_str().into())).collect()
        };
        let mut document = Table::new();
        document.insert("name".to_owned(), outline.name.into());
        document.insert("cluster".to_owned(), table(false).into());
        document.insert("load".to_owned(), table(true).into());
        document.insert("matrix".to_owned(), outline.matrix.into());
        if !outline.faults.is_empty() {
            document.insert("fault".to_owned(), outline.faults.into());
        }
        document
    }
}

/// What distinguishes one workload of `isr-cost` from the others on the same cluster.
pub(super) struct Outline {
    pub(super) name: String,
    /// The keys of `[cluster]` and `[load]`.
    pub(super) keys: BTreeMap<&'static str, String>,
    pub(super) matrix: Table,
    pub(super) faults: Vec<Value>,
}

/// Returns a workload's `[[fault]]`, which may have one `further` key.
pub(super) fn fault(
    kind: &str,
    target: &str,
    at_ms: u64,
    for_ms: u64,
    further: Option<(&str, String)>,
) -> Value {
    let fields = [
        ("kind", kind.to_owned()),
        ("target", target.to_owned()),
        ("at", format!("{at_ms}ms")),
        ("for", format!("{for_ms}ms")),
    ];
    let fields = fields.into_iter().chain(further);
    Value::Table(fields.map(|(key, value)| (key.to_owned(), value.into())).collect())
}

/// Returns the default length of a short outage. The leader proposes a follower's removal after up
/// to 1.5 lag limits, and the pause must also outlast the commit.
fn usual_outage(lag_limit: Duration, commit: Duration) -> Duration {
    (lag_limit * 5 / 2).max(lag_limit * 2 + commit * 2)
}

/// Returns the `chosen` outage or the usual one. Fails if a follower could return before its removal
/// is committed, which would understate both rules' costs. `cause` is what lengthens the `commit`.
fn fitting_outage(
    chosen: Option<Duration>,
    lag_limit: Duration,
    commit: Duration,
    cause: &str,
) -> Result<Duration, String> {
    let usual = usual_outage(lag_limit, commit);
    let least = (lag_limit * 2).max(lag_limit * 3 / 2 + commit);
    let [lag_limit, commit] = [lag_limit, commit].map(show_duration);
    match chosen {
        _ if usual > AWAY_MAX => Err(format!(
            "two lag limits of {lag_limit} and two commits of about {commit} must fit in an outage \
             of 5s; lower {cause}"
        )),
        Some(outage) if outage < least => Err(format!(
            "--outage {}: must be at least {}, to outlast the lag limit of {lag_limit} and a commit \
             of about {commit}",
            show_duration(outage),
            show_duration(least)
        )),
        _ => Ok(chosen.unwrap_or(usual)),
    }
}
