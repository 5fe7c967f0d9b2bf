//! Plans the cluster, the load and the faults of one incident.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use toml::Value;

use super::incident::Incident;
use super::load::{Adjustable, Lowered};
use super::socket_buffer::Connections;
use crate::config::ConfigError;
use crate::config::setup::producers::JAVA_LINGER;
use crate::config::units::{show_duration, show_size};
use crate::config::workload::limits::BATCH_OVERHEAD_BYTES;
use crate::config::workload::{Cluster, Fetching, Site, Workload};
use crate::harness::runner::reason::with_sources;
use crate::harness::runner::session::Method;
use crate::kafka::types::{BrokerId, DurabilityMode};
use crate::studies::isr_cost::plan::{Choices, KAFKA_CONTROLLER, LINGER_KEY, Outline, Plan, fault};
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::segments::{MIB, rounded_down};
use crate::studies::shared::system::System;

/// The allowed lengths of the outage. The shortest outlasts the latest detection under Kafka's
/// session timeout by [`BELOW_MIN_ISR_MIN`].
pub(crate) const LENGTHS: RangeInclusive<Duration> =
    Duration::from_secs(12)..=Duration::from_secs(300);
/// The time by which the outage must outlast its detection for the min-ISR gate to act.
const BELOW_MIN_ISR_MIN: Duration = Duration::from_millis(1_500);
/// The number of times per session timeout that a controller looks for expired sessions.
const SESSION_CHECKS: u32 = 8;
/// The broker that restarts, crashes or has a slow disk. Clients get their metadata from broker 1.
const FAULTY_BROKER: &str = "broker-2";
/// The speed of a slow disk as a fraction of the load.
const SLOW_DISK_FRACTION: f64 = 0.2;
/// The load before the outage, which shows whether the rate is sustained. Kafka gets longer, so that
/// its JVMs have compiled the request path.
const LEAD: Duration = Duration::from_secs(5);
const KAFKA_LEAD: Duration = Duration::from_secs(15);
/// The lead of a load that exceeds the followers' socket buffers. The run ends with it, so it must be
/// long enough to measure the copying rate, although a response of 10 MiB takes over a second.
const OVERLOAD_LEAD: Duration = Duration::from_secs(20);
/// The lead is one second longer for this many partitions, whose files the first appends create.
const PARTITIONS_PER_LEAD_S: u32 = 200;
/// The smallest segment that the plan chooses, which holds the largest batch of any record size.
pub(crate) const SEGMENT_BYTES_MIN: u64 = 4 * MIB;

/// The flags that describe the long outage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LongChoices {
    pub(crate) outage: Duration,
    /// The `acks=1` load, counting each record's value once.
    pub(crate) bytes_per_s: f64,
    pub(crate) partitions: u32,
    pub(crate) record_bytes: u32,
    pub(crate) system: System,
    pub(crate) fetching: Fetching,
    pub(crate) adjustable: Adjustable,
    pub(crate) lowered: Option<Lowered>,
}

/// Whether a run of the long outage has the min-ISR gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    With,
    Without,
}

impl Gate {
    pub(crate) const BOTH: [Gate; 2] = [Gate::With, Gate::Without];

    pub(crate) fn workload_name(self, incident: Incident) -> String {
        let gate = if self == Gate::With { "" } else { "-no-gate" };
        match incident {
            Incident::Freeze => format!("isr-cost-long-outage{gate}"),
            _ => format!("isr-cost-long-outage-{}{gate}", incident.name()),
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Gate::With => "with the gate",
            Gate::Without => "without the gate",
        }
    }
}

/// The threads that the survey's plan gives this machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Threads {
    pub(crate) shards: u8,
    pub(crate) producers: u8,
    pub(crate) are_pinned: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct LongPlan {
    pub(crate) incident: Incident,
    pub(crate) load: LongChoices,
    pub(crate) mode: DurabilityMode,
    pub(crate) cluster: Plan,
    threads: Threads,
    /// The longest emulated round trip between two brokers.
    round_trip: Duration,
    lag_limit: Duration,
}

impl LongPlan {
    /// Creates the plan, or says why `incident` cannot be measured with these flags.
    pub(crate) fn new(
        incident: Incident,
        choices: &Choices,
        load: LongChoices,
        threads: Threads,
    ) -> Result<LongPlan, String> {
        if choices.replication_factor <= 1 {
            return Err("a single replica has no follower".to_owned());
        }
        if incident == Incident::Freeze && choices.min_isr <= 1 {
            return Err("the min-ISR gate cannot act with min ISR 1".to_owned());
        }
        let plan = LongPlan {
            incident,
            load,
            mode: choices.mode.unwrap_or(DurabilityMode::Fsync),
            cluster: Plan::of_cluster(choices)?,
            threads,
            round_trip: Duration::ZERO,
            lag_limit: Duration::ZERO,
        };
        // Only the workload has the timeouts that will run, since Kafka's properties set them too.
        let workload = plan.workload(Gate::With, LEAD).map_err(|error| with_sources(&error))?;
        let lag_limit = workload.cluster.replica_lag_time_max;
        if lag_limit <= workload.cluster.replica_fetch_wait_max {
            return Err("replica_lag_time_max must exceed replica_fetch_wait_max".to_owned());
        }
        let least = least_outage(incident, &workload.cluster);
        if let Some(least) = least.filter(|least| load.outage < *least) {
            return Err(format!(
                "with a session timeout of {}, a {} needs a --long-outage of at least {}",
                show_duration(workload.cluster.session_timeout),
                incident.noun(),
                show_duration(least)
            ));
        }
        Ok(LongPlan { round_trip: longest_round_trip(&workload), lag_limit, ..plan })
    }

    /// Returns the followers' connections over the emulated distance.
    pub(crate) fn connections(&self) -> Connections {
        Connections {
            fetching: self.load.fetching,
            round_trip: self.round_trip,
            incident: self.incident,
            replicas: self.cluster.replication_factor,
            partitions: self.load.partitions,
        }
    }

    /// Returns whether the followers are expected to fall behind even before the incident.
    pub(crate) fn expects_overload(&self) -> bool {
        self.connections().healthy_limit().is_some_and(|limit| self.load.bytes_per_s > limit)
    }

    /// Returns how many brokers the incident affects. A freeze takes the ISR below min ISR.
    pub(crate) fn faulty_brokers(&self) -> u32 {
        match self.incident {
            Incident::Freeze => self.cluster.replication_factor - self.cluster.min_isr + 1,
            _ => 1,
        }
    }

    /// Returns whether the ISR is expected to fall below min ISR, so that a second run is needed. A
    /// slow follower stays in the ISR for at least the lag limit.
    pub(crate) fn expects_gate(&self) -> bool {
        let leaves_isr = self.incident != Incident::SlowDisk || self.load.outage > self.lag_limit;
        leaves_isr && self.cluster.replication_factor - self.faulty_brokers() < self.cluster.min_isr
    }

    fn records_per_s(&self) -> i64 {
        ((self.load.bytes_per_s / f64::from(self.load.record_bytes)).round() as i64).max(1)
    }

    /// Returns the time from the start of the load until the followers return.
    pub(crate) fn until_return(&self) -> Duration {
        self.lead() + self.load.outage
    }

    fn lead(&self) -> Duration {
        let lead = match self.load.system {
            _ if self.expects_overload() => OVERLOAD_LEAD,
            System::Kafka => KAFKA_LEAD,
            _ => LEAD,
        };
        lead + Duration::from_secs((self.load.partitions / PARTITIONS_PER_LEAD_S).into())
    }

    pub(crate) fn method(&self, write_bytes_max: f64) -> Method {
        Method {
            follows_long_outage: true,
            write_bytes_max: Some(write_bytes_max),
            ..Method::default()
        }
    }

    /// Returns the workload of one variant, whose load lasts for at most `catch_up` after the
    /// followers' return.
    pub(crate) fn workload(&self, gate: Gate, catch_up: Duration) -> Result<Workload, ConfigError> {
        let is_kafka = self.load.system == System::Kafka;
        let has_gate = gate == Gate::With || self.cluster.null_test;
        let mut keys = self.default_keys();
        // Kafka cannot switch the gate off, but a topic with min ISR 1 never falls below it.
        let min_isr = if is_kafka && !has_gate { 1 } else { self.cluster.min_isr };
        keys.insert("min_isr", min_isr.to_string());
        keys.insert("duration", format!("{}ms", (self.until_return() + catch_up).as_millis()));

        let system = if is_kafka { "kafka" } else { "ackmark" };
        let hwm_gate = if has_gate || is_kafka { "kip966" } else { "legacy" };
        let (mode, rate) = (self.mode.name(), self.records_per_s());
        let LongChoices { partitions, record_bytes, .. } = self.load;
        let matrix = toml::toml! {
            acks = ["1"]
            durability = [mode]
            hwm_gate = [hwm_gate]
            partitions = [partitions]
            rate = [rate]
            record_bytes = [record_bytes]
            system = [system]
        };
        let faults = vec![self.fault(); self.faulty_brokers() as usize];
        let outline = Outline { name: gate.workload_name(self.incident), keys, matrix, faults };
        let mut document = self.cluster.document(outline, &[]);
        document.insert("election".to_owned(), toml::toml! { compat = "kafka-4.2" }.into());
        let mut workload = Workload::from_text(Path::new("isr-cost"), &document.to_string())?;
        workload.cluster.fetching = Some(self.load.fetching);
        Ok(workload)
    }

    /// Returns the keys of `[cluster]` and `[load]` before the user's settings. The timeouts keep
    /// their defaults, which are Kafka's.
    fn default_keys(&self) -> BTreeMap<&'static str, String> {
        let LongChoices { partitions, record_bytes, system, .. } = self.load;
        // Each shard of ackmark's brokers has one fetcher for each leader.
        let shards = if system == System::Kafka { 1 } else { self.load.fetching.fetchers };
        // The survey's plan divides the cores among three brokers.
        let is_usual = system != System::Kafka
            && self.cluster.replication_factor <= REPLICAS
            && shards <= u32::from(self.threads.shards);
        let mut keys = BTreeMap::from([
            ("shards", shards.to_string()),
            ("pin", (self.threads.are_pinned && is_usual).to_string()),
            ("segment_bytes", show_size(self.segment_bytes())),
            ("threads", u32::from(self.threads.producers).min(partitions).to_string()),
            ("repeats", "1".to_owned()),
            ("warmup", "0s".to_owned()),
            ("level_window", "0s".to_owned()),
            ("linger", show_duration(JAVA_LINGER)),
            ("retry", "until-acknowledged".to_owned()),
        ]);
        let batch_bytes = u64::from(record_bytes) + BATCH_OVERHEAD_BYTES;
        if batch_bytes > Cluster::message_bytes_max().default as u64 {
            keys.insert("message_bytes_max", show_size(batch_bytes));
        }
        let linger = KAFKA_CONTROLLER.into_iter().filter(|(key, _)| *key == LINGER_KEY);
        keys.extend(linger.map(|(key, value)| (key, value.to_owned())));
        keys
    }

    /// Returns the brokers' default segment size, or less if a log of ackmark's brokers does not
    /// fill such a segment in twice the outage. Those brokers allocate their segments in advance.
    fn segment_bytes(&self) -> u64 {
        let LongChoices { outage, bytes_per_s, partitions, system, .. } = self.load;
        let (profile, seconds) = (system.profile(), 2.0 * outage.as_secs_f64());
        let filled = rounded_down((bytes_per_s * seconds / f64::from(partitions)) as u64);
        match profile.has_own_brokers {
            true => filled.clamp(SEGMENT_BYTES_MIN, profile.segment_bytes),
            false => profile.segment_bytes,
        }
    }

    fn fault(&self) -> Value {
        let (kind, target) = match self.incident {
            Incident::Freeze => ("pause", "follower"),
            Incident::Restart => ("stop", FAULTY_BROKER),
            Incident::Crash => ("kill", FAULTY_BROKER),
            Incident::SlowDisk => ("slow-write", FAULTY_BROKER),
        };
        // Every broker has a replica of every partition, and so writes the whole load.
        let us_per_mb = (1e12 / (SLOW_DISK_FRACTION * self.load.bytes_per_s)).ceil();
        let by = (self.incident == Incident::SlowDisk).then(|| ("by", format!("{us_per_mb}us")));
        let [at_ms, for_ms] = [self.lead(), self.load.outage].map(|time| time.as_millis() as u64);
        fault(kind, target, at_ms, for_ms, by)
    }
}

/// Returns the longest round trip that `workload` emulates between two brokers.
fn longest_round_trip(workload: &Workload) -> Duration {
    let (cluster, zone_rtt) = (&workload.cluster, workload.cells()[0].cluster.zone_rtt);
    let brokers = (1..).map(BrokerId).map(Site::Broker).take(cluster.brokers);
    let from_first = |other| cluster.round_trip(Site::Broker(BrokerId(1)), other, zone_rtt);
    brokers.skip(1).map(from_first).max().unwrap_or_default()
}

/// Returns the shortest outage, in whole seconds, that outlasts the latest detection of `incident`
/// in `cluster`. Returns `None` if the incident does not depend on the session timeout.
fn least_outage(incident: Incident, cluster: &Cluster) -> Option<Duration> {
    let fenced = cluster.session_timeout + cluster.session_timeout / SESSION_CHECKS;
    let detection = match incident {
        // A leader removes a follower after 1.5 lag limits even if the session has not expired.
        Incident::Freeze => fenced.min(cluster.replica_lag_time_max * 3 / 2),
        Incident::Crash => fenced,
        Incident::Restart | Incident::SlowDisk => return None,
    };
    Some(Duration::from_secs((detection + BELOW_MIN_ISR_MIN).as_secs_f64().ceil() as u64))
}
