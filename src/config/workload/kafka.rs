//! Applies the defaults of workloads that run Apache Kafka, and rejects the settings that Kafka
//! cannot follow.

use std::time::Duration;

use crate::config::host_limits::memory_bytes;
use crate::config::keys::factor::{Factor, Level};
use crate::config::keys::replication::factors::Factors;
use crate::config::setup::brokers::{DAY_MS, SHARED};
use crate::config::units::{show_duration, show_size};
use crate::kafka::types::{DurabilityMode, SystemKind};

use super::{Cluster, FaultKind, Load, Note, PRESET, Workload};

/// Kafka's default of `max.in.flight.requests.per.connection`.
const IN_FLIGHT: usize = 5;
const LEVEL_WINDOW: Duration = Duration::from_secs(5);
/// The largest default heap, in bytes. Kafka gains nothing from more, and leaves the remaining
/// memory to the page cache.
const HEAP_BYTES_MAX: u64 = 6 << 30;

/// If the workload runs Kafka, sets the keys that it leaves out to the values of an ordinary Kafka
/// deployment, and adds a note for each. If it runs nothing else, its timeouts become those with
/// which Kafka runs. `is_set` takes a `table.key`.
pub(super) fn apply_defaults(workload: &mut Workload, is_set: impl Fn(&str) -> bool) {
    if !workload.matrix.systems.contains(&SystemKind::Kafka) {
        return;
    }
    if workload.matrix.systems.iter().all(|system| *system == SystemKind::Kafka) {
        workload.cluster = with_kafka_timeouts(&workload.cluster);
    }
    let Workload { cluster, load, notes, .. } = workload;
    if !is_set(IN_FLIGHT_KEY) {
        load.in_flight_max = IN_FLIGHT;
        let default = format!("{IN_FLIGHT} for every system, as in Kafka's producer");
        notes.push(Note::KafkaDefault { key: IN_FLIGHT_KEY, default });
    }
    if !is_set(LEVEL_KEY) {
        load.level_window = LEVEL_WINDOW;
        let default = format!("{}, to warm up the JVMs", show_duration(LEVEL_WINDOW));
        notes.push(Note::KafkaDefault { key: LEVEL_KEY, default });
    }
    if !is_set(HEAP_KEY) {
        cluster.kafka_heap_bytes = heap_bytes(memory_bytes().unwrap_or(0), cluster.brokers);
        let default = format!("{}, by this host's memory", show_size(cluster.kafka_heap_bytes));
        notes.push(Note::KafkaDefault { key: HEAP_KEY, default });
    }
}

/// Returns `cluster` with the timeouts of its `kafka_properties`, which Kafka gets in place of the
/// equivalent keys. They are limited to the range that `fit_control` gives those keys.
fn with_kafka_timeouts(cluster: &Cluster) -> Cluster {
    let mut kafka = cluster.clone();
    for (property, key, _) in SHARED {
        let timeout = match key {
            "replica_fetch_wait_max" => &mut kafka.replica_fetch_wait_max,
            "replica_fetch_backoff" => &mut kafka.replica_fetch_backoff,
            "replica_lag_time_max" => &mut kafka.replica_lag_time_max,
            "session_timeout" => &mut kafka.session_timeout,
            "heartbeat_interval" => &mut kafka.heartbeat_interval,
            _ => continue,
        };
        if let Some(ms) = cluster.kafka_number(property) {
            *timeout = Duration::from_millis(ms.clamp(1, DAY_MS));
        }
    }
    kafka
}

const IN_FLIGHT_KEY: &str = "load.in_flight_max";
const LEVEL_KEY: &str = "load.level_window";
const HEAP_KEY: &str = "cluster.kafka_heap_bytes";

/// Returns the default heap of each broker, in bytes. All heaps together take at most half the
/// memory. The size is rounded down to a power of two, so that similar hosts get the same one.
fn heap_bytes(memory_bytes: u64, brokers: usize) -> u64 {
    let share = (memory_bytes / 2 / brokers as u64).max(Cluster::kafka_heap_bytes().default);
    HEAP_BYTES_MAX.min(1 << share.ilog2())
}

impl Workload {
    /// Returns the workload with the defaults for brokers that the run does not start: Kafka's number
    /// of requests in flight, and neither a heap nor a JVM warm-up.
    pub(crate) fn for_running_cluster(mut self) -> Workload {
        if !self.names_in_flight {
            self.load.in_flight_max = IN_FLIGHT;
        }
        let mut was_defaulted = |wanted: &str| {
            let position = self
                .notes
                .iter()
                .position(|note| matches!(note, Note::KafkaDefault { key, .. } if *key == wanted));
            position.map(|position| self.notes.remove(position)).is_some()
        };
        if was_defaulted(LEVEL_KEY) {
            self.load.level_window = Load::level_window().default;
        }
        if was_defaulted(HEAP_KEY) {
            self.cluster.kafka_heap_bytes = Cluster::kafka_heap_bytes().default;
        }
        self
    }
}

/// Returns whether `factor` is a setting that only ackmark's brokers have, so that varying it would
/// measure Kafka several times with the same configuration.
fn is_own(factor: &Factor<Factors>) -> bool {
    let is_setting = matches!(factor.level, Level::Topic | Level::Cluster);
    (is_setting && factor.key != "zone_rtt") || ["engine", PRESET].contains(&factor.key)
}

/// Returns the reason why `workload` cannot run on Kafka, if it includes Kafka and cannot.
pub(super) fn problem(workload: &Workload) -> Option<String> {
    let Workload { cluster, matrix, faults, .. } = workload;
    if !matrix.systems.contains(&SystemKind::Kafka) {
        return None;
    }
    if workload.group.is_some() {
        return Some(
            "a [group] needs brokers that report their commit times, which kafka's do not".into(),
        );
    }
    let is_known =
        |mode: &DurabilityMode| matches!(mode, DurabilityMode::PageCache | DurabilityMode::Fsync);
    if let Some(mode) = matrix.durabilities.iter().find(|mode| !is_known(mode)) {
        return Some(format!("kafka has page-cache and fsync only, not durability {mode}"));
    }
    let mut own = crate::config::keys::factors().filter(|factor| is_own(factor));
    if let Some(Factor { key, .. }) = own.find(|factor| workload.varies(factor.key)) {
        return Some(format!("kafka does not know matrix.{key}, which lists several values"));
    }
    if cluster.controllers != 1 {
        return Some("kafka is started with one controller: cluster.controllers must be 1".into());
    }
    let kafka = with_kafka_timeouts(cluster);
    if kafka.heartbeat_interval >= kafka.session_timeout {
        return Some(format!(
            "with cluster.kafka_properties, kafka's heartbeat interval of {} is not shorter than \
             its session timeout of {}",
            show_duration(kafka.heartbeat_interval),
            show_duration(kafka.session_timeout)
        ));
    }
    let is_of_processes = |kind: FaultKind| {
        matches!(
            kind,
            FaultKind::Kill | FaultKind::Pause | FaultKind::Stop | FaultKind::ReplaceDisk
        )
    };
    let other = faults.iter().find(|fault| !is_of_processes(fault.kind))?;
    Some(format!(
        "kafka's nodes take the faults replace-disk, kill, pause and stop, not {}",
        other.kind.name()
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn a_workload_with_kafka_gets_its_window_a_warm_up_and_a_heap_unless_it_sets_them() {
        let read = |rest: &str| {
            Workload::from_text(Path::new("n.toml"), &format!("name = 'n'\n{rest}")).unwrap()
        };
        let settings = |workload: &Workload| {
            (
                workload.load.in_flight_max,
                workload.load.level_window.as_secs(),
                workload.notes.len(),
            )
        };
        assert_eq!(settings(&read("")), (256, 0, 0));
        assert_eq!(settings(&read("").for_running_cluster()), (5, 0, 0));
        assert_eq!(settings(&read("load.in_flight_max = 256").for_running_cluster()), (256, 0, 0));
        let both = "matrix.system = ['ackmark', 'kafka']";
        assert_eq!(settings(&read(both)), (5, 5, 3));
        assert_eq!(read(both).cluster.kafka_heap_bytes, heap_bytes(memory_bytes().unwrap(), 3));
        assert_eq!(settings(&read(both).for_running_cluster()), (5, 0, 1));
        let set = read(&format!(
            "{both}\ncluster.kafka_heap_bytes = '300MiB'\n\
             load = {{ in_flight_max = 256, level_window = '2s' }}"
        ));
        assert_eq!((settings(&set), set.cluster.kafka_heap_bytes), ((256, 2, 0), 300 << 20));
        assert_eq!(set.clone().for_running_cluster(), set);
        let heaps = [0, 4, 15, 512].map(|gib| heap_bytes(gib << 30, 3) >> 20);
        assert_eq!(heaps, [256, 512, 2_048, 6_144]);
    }

    #[test]
    fn a_workload_of_kafka_alone_has_the_timeouts_of_its_properties() {
        let timeouts_ms = |systems: &str| {
            let text = format!(
                "name = 'n'\nmatrix.system = [{systems}]\n[cluster]\nsession_timeout = '5s'\n\
                 kafka_properties = 'broker.session.timeout.ms=18000,replica.lag.time.max.ms=10000,\
                 broker.heartbeat.interval.ms=300,replica.fetch.wait.max.ms=40,\
                 replica.fetch.backoff.ms=50'"
            );
            let cluster = Workload::from_text(Path::new("n.toml"), &text).unwrap().cluster;
            [
                cluster.session_timeout,
                cluster.replica_lag_time_max,
                cluster.heartbeat_interval,
                cluster.replica_fetch_wait_max,
                cluster.replica_fetch_backoff,
            ]
            .map(|timeout| timeout.as_millis())
        };
        assert_eq!(timeouts_ms("'kafka'"), [18_000, 10_000, 300, 40, 50]);
        for systems in ["'ackmark'", "'ackmark', 'kafka'"] {
            assert_eq!(timeouts_ms(systems), [5_000, 30_000, 2_000, 500, 1_000]);
        }
    }

    #[test]
    fn what_kafka_lacks_is_refused_where_it_is_asked_for() {
        let told = |matrix: &str, rest: &str| {
            let text = format!(
                "name = \"n\"\n[matrix]\nsystem = [\"ackmark\", \"kafka\"]\n{matrix}\n{rest}"
            );
            let read = Workload::from_text(Path::new("n.toml"), &text);
            read.map(|_| ()).map_err(|error| error.to_string())
        };
        assert_eq!(told("durability = [\"page-cache\", \"fsync\"]", ""), Ok(()));
        for (matrix, rest, words) in [
            ("durability = [\"direct\"]", "", "not durability direct"),
            ("hwm_gate = [\"kip966\", \"legacy\"]", "", "does not know matrix.hwm_gate"),
            ("", "[cluster]\ncontrollers = 3", "must be 1"),
            ("", "[cluster]\nkafka_properties = 'broker.session.timeout.ms=2000'", "not shorter"),
            (
                "",
                "[[fault]]\nkind = \"disk-full\"\ntarget = \"leader\"\nat = \"1s\"",
                "kill, pause and stop, not disk-full",
            ),
        ] {
            let error = told(matrix, rest).expect_err(words);
            assert!(error.contains("matrix.system") && error.contains(words), "{error}");
        }
    }
}
