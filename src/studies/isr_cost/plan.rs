//! Plans the cluster, the injected faults and the workloads with which `isr-cost` measures its two
//! rules: the min-ISR gate, and the wait for the controller.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use crate::analysis::results::rule_costs::{HEALTHY_WORKLOADS, OUTAGE_WORKLOADS};
use crate::config::units::show_duration;
use crate::config::workload::Cluster;
use crate::harness::runner::session::Method;
use crate::kafka::types::DurabilityMode;
use crate::studies::isr_cost::outage::{AWAY_MAX, LAG_LIMIT, LEAD_MS, STEP_MAX};
use crate::studies::shared::settings::{self, is_of_load};

pub(super) const LAG_LIMIT_KEY: &str = "replica_lag_time_max";
pub(super) const LINGER_KEY: &str = "metadata_append_linger";
const DELAY_KEY: &str = "commit_delay";
const VOTERS_KEY: &str = "controllers";

/// The controller quorum and the append linger that Kafka usually has.
pub(super) const KAFKA_CONTROLLER: [(&str, &str); 2] = [(VOTERS_KEY, "3"), (LINGER_KEY, "25ms")];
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
pub(super) const IN_FLIGHT: u32 = 5;
/// The largest factor by which slow syncs, distance or a linger lengthen the lag limit.
const TIME_SCALE_MAX: u32 = 16;
/// The load before each measurement, in which the connections and the fetch sessions start.
const WARM_UP: Duration = Duration::from_millis(30);

/// The flags that the user gave to `isr-cost`, except those of the long outage.
#[derive(Clone, Debug)]
pub(crate) struct Choices {
    /// The durability modes. If none is named, the page cache is measured, and then fsync if the
    /// budget allows.
    pub(crate) modes: Vec<DurabilityMode>,
    pub(crate) outage: Option<Duration>,
    pub(crate) replication_factor: u32,
    pub(crate) min_isr: u32,
    pub(crate) has_kafka_controller: bool,
    pub(crate) is_null_test: bool,
    /// The keys of `[cluster]` and `[load]` that the user set.
    pub(crate) settings: BTreeMap<String, String>,
}

impl Choices {
    /// Returns the user's settings, with those that `--kafka-controller` stands for.
    pub(super) fn settings_with_controller(&self) -> BTreeMap<String, String> {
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

/// The two workloads of each durability mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Healthy,
    Outages,
}

impl Kind {
    pub(crate) const ALL: [Kind; 2] = [Kind::Healthy, Kind::Outages];

    pub(crate) fn workload_name(self, mode: &str) -> String {
        match self {
            Kind::Healthy => format!("{HEALTHY_WORKLOADS}{mode}"),
            Kind::Outages => format!("{OUTAGE_WORKLOADS}{mode}"),
        }
    }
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
    /// The brokers' `replica.lag.time.max.ms`.
    pub(super) lag_limit_ms: u64,
    /// The mean time, in milliseconds, from the start of one pause to the start of the next.
    period_ms: u64,
    /// The factor by which slow syncs or distance lengthen the lag limit and the short measurements
    /// with all replicas in sync.
    time_scale: u32,
    /// Whether this was a null test, in which every variant keeps both the min-ISR gate and the
    /// wait for the controller, so that each true cost is zero.
    pub(super) null_test: bool,
    /// The keys of `[cluster]` and `[load]` that the flags set.
    pub(super) settings: BTreeMap<String, String>,
}

impl Plan {
    /// Creates the plan. Fails with a message for the user if the `choices` contradict each other.
    pub(crate) fn new(choices: &Choices, syncs: SyncTimes) -> Result<Plan, String> {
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
        let lag_limit = settings::duration(&settings, LAG_LIMIT_KEY);
        let lag_limit = lag_limit.unwrap_or(LAG_LIMIT * time_scale);
        // The leader proposes a follower's removal after up to 1.5 times the lag limit, and the
        // pause must also outlast the commit.
        let outage = choices.outage.unwrap_or((lag_limit * 5 / 2).max(lag_limit * 2 + commit * 2));
        let [shown_outage, shown_lag] = [outage, lag_limit].map(show_duration);
        if lag_limit < 2 * STEP_MAX || lag_limit * 5 / 2 > AWAY_MAX {
            return Err(format!(
                "--set {LAG_LIMIT_KEY}={shown_lag}: must be 20ms to 2s, so that an outage outlasts \
                 it and ends within a broker's session"
            ));
        }
        if lag_limit * 2 + commit * 2 > AWAY_MAX {
            return Err(format!(
                "two lag limits of {shown_lag} and two commits of about {} must fit in an outage of \
                 5s; lower {DELAY_KEY}, {LINGER_KEY} or {LAG_LIMIT_KEY}",
                show_duration(commit)
            ));
        }
        // If a follower returned before its removal was committed, the costs of the min-ISR gate
        // and of the wait for the controller would be understated.
        let least = (lag_limit * 2).max(lag_limit * 3 / 2 + commit);
        if outage < least {
            return Err(format!(
                "--outage {shown_outage}: must be at least {}, to outlast the lag limit of {shown_lag} \
                 and the controller's commit",
                show_duration(least)
            ));
        }
        check_session(&settings, lag_limit, commit)?;
        // The followers rejoin the ISR one commit at a time. One more commit is added as a margin.
        let most_paused = (replication_factor - min_isr + 1).min(replication_factor - 1);
        let gap = RECOVERY * time_scale + commit * (most_paused + 1);
        Ok(Plan {
            replication_factor,
            min_isr,
            outage_ms: outage.as_millis() as u64,
            lag_limit_ms: lag_limit.as_millis() as u64,
            period_ms: (outage + gap + lag_limit / 2).as_millis() as u64,
            time_scale,
            null_test: choices.is_null_test,
            settings,
        })
    }

    /// Creates the plan of a run without the short measurement, whose limits on the settings
    /// therefore do not apply.
    pub(crate) fn of_cluster(choices: &Choices) -> Result<Plan, String> {
        let plain = Choices { outage: None, settings: BTreeMap::new(), ..choices.clone() };
        let settings = choices.settings_with_controller();
        Ok(Plan { settings, ..Plan::new(&plain, SyncTimes::default())? })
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

    pub(super) fn voters(&self) -> u32 {
        self.settings.get(VOTERS_KEY).and_then(|count| count.parse().ok()).unwrap_or(1)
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
        format!(
            "{cluster} Followers are paused for {outage_ms} ms, under a lag limit of {lag_limit_ms} ms."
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
        let length_ms = match kind {
            Kind::Healthy => self.slice().as_millis() as u64,
            Kind::Outages => u64::from(LEAD_MS) + u64::from(PAUSES_PER_RUN) * self.period_ms,
        };
        let mut keys: BTreeMap<&str, String> = BTreeMap::new();
        let mut set = |key, value: &dyn ToString| keys.insert(key, value.to_string());
        set("brokers", &self.replication_factor);
        set("replication_factor", &self.replication_factor);
        set("min_isr", &self.min_isr);
        // Keep segments small: every run of a cell has a new topic, and the direct modes fill its
        // segments with zeros.
        set("segment_bytes", &"4MiB");
        set("memory_bytes_max", &"16MiB");
        set("repeats", &repeats);
        set("warmup", &show_duration(WARM_UP * self.time_scale));
        set("duration", &ms(length_ms));
        // Use the in-flight window of Kafka's producer and, during outages, its retries.
        set("in_flight_max", &IN_FLIGHT);
        set("batch_bytes", &"512KiB");
        if kind == Kind::Outages {
            set("retry", &"until-acknowledged");
            set(LAG_LIMIT_KEY, &ms(self.lag_limit_ms));
            // Keep the fetch wait short: a follower whose fetch is parked for longer than the lag
            // limit would be removed from the ISR.
            set("replica_fetch_wait_max", &ms(self.lag_limit_ms / 4));
            set("replica_fetch_backoff", &ms(self.lag_limit_ms / 4));
        }
        let applies = |key: &&String| kind == Kind::Outages || *key != LAG_LIMIT_KEY;
        let chosen = self.settings.iter().filter(|(key, _)| applies(key));
        keys.extend(chosen.map(|(key, value)| (key.as_str(), value.clone())));

        let matrix = toml::toml! {
            acks = ["1", "all"]
            durability = [mode]
            hwm_gate = ["kip966", "legacy"]
            isr_wait = ["controller", "none"]
            partitions = [1]
            rate = [RATE_PER_S]
        };
        let mut document = workload_tables(&kind.workload_name(mode), &keys, matrix);
        if kind == Kind::Outages {
            document.insert("fault".to_owned(), self.faults().into());
        }
        document.to_string()
    }

    /// Returns the workload's faults. One follower is paused in every outage. If both situations
    /// are possible, every second outage also pauses enough further followers to take the ISR below
    /// min ISR.
    fn faults(&self) -> Vec<Value> {
        let outages = self.outages();
        let pause = |follower: u32| {
            let periods = if follower == 0 { 1 } else { outages.len() as u64 };
            let fields = [
                ("kind", "pause".to_owned()),
                ("target", "follower".to_owned()),
                ("at", format!("{LEAD_MS}ms")),
                ("every", format!("{}ms", periods * self.period_ms)),
                ("for", format!("{}ms", self.outage_ms)),
            ];
            let fields = fields.into_iter().map(|(key, value)| (key.to_owned(), value.into()));
            Value::Table(fields.collect())
        };
        (0..outages.iter().map(|(_, followers)| *followers).max().unwrap_or(0)).map(pause).collect()
    }
}

/// Fails if the controller would usually fence a paused follower before its leader has removed it
/// from the ISR. The short outages are timed from the leader's proposal, so they would be unusable.
fn check_session(
    settings: &BTreeMap<String, String>,
    lag_limit: Duration,
    commit: Duration,
) -> Result<(), String> {
    let time = |key, default| settings::duration(settings, key).unwrap_or(default);
    let session = time("session_timeout", Cluster::session_timeout().default);
    let heartbeat = time("heartbeat_interval", Cluster::heartbeat_interval().default);
    // On average, the last heartbeat was half an interval before the pause, and the leader proposes
    // the removal 1.25 lag limits after it.
    let least = heartbeat / 2 + lag_limit * 5 / 4 + commit;
    // The workload's parser reports a session that is too short for the heartbeats.
    if session >= least || session <= heartbeat {
        return Ok(());
    }
    Err(format!(
        "--set session_timeout={}: must be at least {} for the short outages, which time a leader's \
         removal of a follower after the lag limit of {}; raise it, lower {LAG_LIMIT_KEY}, or pass \
         --only long-outage",
        show_duration(session),
        show_duration(Duration::from_millis(least.as_micros().div_ceil(1_000) as u64)),
        show_duration(lag_limit),
    ))
}

/// Returns a workload without faults, in which `keys` are divided between `[cluster]` and `[load]`.
pub(super) fn workload_tables(name: &str, keys: &BTreeMap<&str, String>, matrix: Table) -> Table {
    let table = |is_load: bool| -> Table {
        let own = keys.iter().filter(|(key, _)| is_of_load(key) == is_load);
        own.map(|(key, value)| ((*key).to_owned(), value.as_str().into())).collect()
    };
    let mut document = Table::new();
    document.insert("name".to_owned(), name.into());
    document.insert("cluster".to_owned(), table(false).into());
    document.insert("load".to_owned(), table(true).into());
    document.insert("matrix".to_owned(), matrix.into());
    document
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::studies::isr_cost::tests::choices;

    #[test]
    fn a_session_that_expires_before_the_leader_acts_is_refused_for_the_short_outages_only() {
        let with_session = |session| {
            let timeouts = [("heartbeat_interval", "100ms"), (LAG_LIMIT_KEY, "1s")];
            choices(3, 2, &[timeouts[0], timeouts[1], ("session_timeout", session)])
        };
        let planned = |session| Plan::new(&with_session(session), SyncTimes::default());
        for session in ["300ms", "1299ms"] {
            let refusal = planned(session).unwrap_err();
            assert!(refusal.contains("must be at least 1s300ms"), "{refusal}");
            Plan::of_cluster(&with_session(session)).unwrap();
        }
        planned("1300ms").unwrap();
    }
}
