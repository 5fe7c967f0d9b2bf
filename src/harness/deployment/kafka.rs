//! Configures Apache Kafka's controller and brokers, which run as Java processes in the cluster's
//! folder (spec/kafka-wire.md 3).
//!
//! The workload's cluster settings are translated into Kafka's properties. Other properties keep
//! Kafka's defaults, except where a small heap or a single host needs another value.
//! [`super::embedded`] starts the nodes in order.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::config::defaults::CONTROLLER_NODE_ID;
use crate::config::secrets::HIDDEN;
use crate::config::setup::brokers::SHARED;
use crate::config::workload::{Cluster as Settings, Fetching};
use crate::kafka::types::BrokerId;

use super::child::{JOINING, Launch, end_with_parent};
use super::embedded::ClusterError;
use super::layout;

/// The cluster id: 16 bytes in URL-safe Base64, as Kafka writes UUIDs.
const CLUSTER_ID: &str = "YWNrbWFyay1rYWZrYS0wMQ";
const CONTROLLER_NAME: &str = "controller";
/// The controller's JVM heap, in bytes. It can be small because a benchmark's cluster has little
/// metadata.
const CONTROLLER_HEAP_BYTES: u64 = 256 << 20;
/// The JVM options that Kafka's start script gives a node, apart from the heap size.
const NODE_OPTIONS: [&str; 5] = [
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];
/// The JVM options for Kafka's command-line tools, which run for only about two seconds and so need
/// a fast start.
pub(crate) const TOOL_OPTIONS: [&str; 3] =
    ["-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
/// The exit status of a Java process that shut down cleanly on SIGTERM.
const STOPPED_STATUS: i32 = 128 + libc::SIGTERM;
/// The topic settings that every version of Kafka has.
pub const TOPIC_KEYS: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];
/// The topic setting for the size above which a partition's oldest segments are deleted.
pub(crate) const RETENTION_KEY: &str = "retention.bytes";
/// The topic setting for the number of records after which Kafka flushes the log before it
/// acknowledges them.
pub const FLUSH_KEY: &str = "flush.messages";
/// The Log4j configuration. Once a node has started, it prints its listening address on standard
/// output, as ackmark's nodes do. Before that, a broker prints the line `JOINING` there when it has
/// loaded its logs and is about to ask for unfencing. All other messages go to standard error.
const LOGGING: &str = r#"status = error
appender.ready.type = Console
appender.ready.name = ready
appender.ready.target = SYSTEM_OUT
appender.ready.layout.type = PatternLayout
appender.ready.layout.pattern = {"listening":"${sys:ackmark.listen}"}%n
appender.ready.filter.started.type = RegexFilter
appender.ready.filter.started.regex = .*Kafka Server started.*
appender.ready.filter.started.onMatch = ACCEPT
appender.ready.filter.started.onMismatch = DENY
appender.joining.type = Console
appender.joining.name = joining
appender.joining.target = SYSTEM_OUT
appender.joining.layout.type = PatternLayout
appender.joining.layout.pattern = ${sys:ackmark.joining}%n
appender.joining.filter.loaded.type = RegexFilter
appender.joining.filter.loaded.regex = .*Finished waiting for the initial broker metadata update.*
appender.joining.filter.loaded.onMatch = ACCEPT
appender.joining.filter.loaded.onMismatch = DENY
appender.words.type = Console
appender.words.name = words
appender.words.target = SYSTEM_ERR
appender.words.layout.type = PatternLayout
appender.words.layout.pattern = %d %p %c: %m%n
rootLogger.level = WARN
rootLogger.appenderRef.words.ref = words
logger.server.name = kafka.server.KafkaRaftServer
logger.server.level = INFO
logger.server.appenderRef.ready.ref = ready
logger.broker.name = kafka.server.BrokerServer
logger.broker.level = INFO
logger.broker.additivity = false
logger.broker.appenderRef.joining.ref = joining
logger.broker.appenderRef.words.ref = words
logger.broker.appenderRef.words.level = WARN
"#;

/// A folder with the jars of Kafka and of its dependencies.
#[derive(Clone, Debug)]
pub struct Jars {
    folder: PathBuf,
    version: String,
    /// Additional properties for the brokers that are started from these jars, which are not stored
    /// in results.
    pub(crate) unstored: UnstoredProperties,
}

/// Broker properties that may hold a secret. They are kept out of the workload, so that they cannot
/// reach a result file.
#[derive(Clone, Default)]
pub(crate) struct UnstoredProperties(pub(crate) Vec<(String, String)>);

impl std::fmt::Debug for UnstoredProperties {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} properties", self.0.len())
    }
}

impl Jars {
    /// Finds Kafka's jars in `folder`, and reads Kafka's version from their names.
    ///
    /// # Errors
    /// [`ClusterError::NoKafka`] if the folder lacks the broker's jar or the matching client jar.
    pub fn find(folder: &Path) -> Result<Jars, ClusterError> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let names: Vec<OsString> = entries.map(|entry| entry.file_name()).collect();
        let jars = || names.iter().filter_map(|name| name.to_str()?.strip_suffix(".jar"));
        // The broker's jar has Scala's version in its name: `kafka_2.13-4.1.2.jar`.
        let brokers = jars().filter_map(|jar| Some(jar.strip_prefix("kafka_")?.split_once('-')?.1));
        let version = brokers.map(str::to_owned).find(|version| {
            jars().any(|jar| jar.strip_prefix("kafka-clients-") == Some(version.as_str()))
        });
        let missing = || ClusterError::NoKafka { folder: folder.to_owned() };
        Ok(Jars {
            folder: folder.to_owned(),
            version: version.ok_or_else(missing)?,
            unstored: UnstoredProperties::default(),
        })
    }

    /// Returns Kafka's version, such as `4.1.2`.
    pub fn version(&self) -> &str {
        &self.version
    }

    pub(crate) fn class_path(&self) -> PathBuf {
        self.folder.join("*")
    }
}

/// What is needed to configure the Kafka nodes of one cluster.
pub(super) struct Nodes<'a> {
    pub(super) jars: &'a Jars,
    /// The cluster's folder, which holds the nodes' configuration files.
    pub(super) folder: &'a Path,
    pub(super) settings: &'a Settings,
    /// The address on which the controller will listen.
    pub(super) controller: SocketAddr,
    /// The relay's address for the controller, if brokers reach the controller through the relay.
    pub(super) controller_relay_address: Option<SocketAddr>,
}

impl Nodes<'_> {
    /// Writes the logging configuration, which all nodes share.
    pub(super) fn write_shared(&self) -> Result<(), ClusterError> {
        write(&self.logging(), LOGGING)
    }

    /// Writes the controller's properties, waits for Kafka's storage tool to format its directory,
    /// and returns the command that starts it.
    pub(super) fn controller(&self) -> Result<Launch, ClusterError> {
        let file = self.write_controller_properties()?;
        self.format(&file)?;
        Ok(self.launch(CONTROLLER_NAME, &file, self.controller, CONTROLLER_HEAP_BYTES))
    }

    fn write_controller_properties(&self) -> Result<PathBuf, ClusterError> {
        let listen = self.controller;
        let mut own = vec![
            ("process.roles", "controller".to_owned()),
            ("listeners", format!("CONTROLLER://{listen}")),
            // With eligible leader replicas (ELR) enabled, the controller's `min.insync.replicas`
            // becomes the cluster-wide default.
            ("min.insync.replicas", self.settings.min_isr.to_string()),
        ];
        own.extend(
            self.controller_relay_address
                .map(|door| ("advertised.listeners", format!("CONTROLLER://{door}"))),
        );
        // The controller obeys some of the user's timeouts, such as the brokers' session timeout,
        // and ignores the others. The remaining properties may be invalid for a controller.
        let is_time = |key: &str| matches!(key.rsplit('.').next(), Some("ms" | "seconds"));
        own.extend(self.user_properties().filter(|(key, _)| is_time(key)));
        self.write_properties(CONTROLLER_NAME, BrokerId(CONTROLLER_NODE_ID), &own)
    }

    fn user_properties(&self) -> impl Iterator<Item = (&str, String)> {
        let properties = self.settings.kafka_properties.iter().chain(&self.jars.unstored.0);
        properties.map(|(key, value)| (key.as_str(), value.clone()))
    }

    /// Writes a broker's properties, prepares its directory and returns the command that starts it.
    /// `door` is the relay's address for this broker, if other brokers reach it through the relay.
    pub(super) fn broker(
        &self,
        id: BrokerId,
        listen: SocketAddr,
        door: Option<SocketAddr>,
    ) -> Result<Launch, ClusterError> {
        let mut own = vec![("process.roles", "broker".to_owned())];
        let clients = format!("PLAINTEXT://{listen}");
        match door {
            None => own.extend([
                ("listeners", clients),
                ("inter.broker.listener.name", "PLAINTEXT".to_owned()),
            ]),
            // The `RELAYED` listener only serves to advertise the relay's address to other brokers.
            // The relay forwards to the clients' listener at `listen`, so followers and clients
            // share network threads, as they do without the relay.
            Some(door) => own.extend([
                ("listeners", format!("{clients},RELAYED://{}:0", listen.ip())),
                ("advertised.listeners", format!("{clients},RELAYED://{door}")),
                ("inter.broker.listener.name", "RELAYED".to_owned()),
            ]),
        }
        own.extend(self.settings.zones.of(id).map(|zone| ("broker.rack", zone.to_owned())));
        own.extend(self.user_properties());
        let limits = self.settings.fetching.into_iter().flat_map(Fetching::kafka_properties);
        let kernel_sized = self.settings.kernel_sized_buffers().map(|key| (key, "-1".to_owned()));
        for (key, value) in limits.chain(kernel_sized) {
            if own.iter().all(|(other, _)| *other != key) {
                own.push((key, value));
            }
        }
        let name = format!("broker-{id}");
        let file = self.write_properties(&name, id, &own)?;
        // Formatting a broker's directory only writes `meta.properties`. Write the file directly,
        // since Kafka's storage tool takes seconds for each broker.
        let data_dir = self.data_dir(&name);
        fs::create_dir(&data_dir)
            .map_err(|source| ClusterError::Files { path: data_dir.clone(), source })?;
        let properties = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={id}\n");
        write(&data_dir.join("meta.properties"), &properties)?;
        Ok(self.launch(&name, &file, listen, self.settings.kafka_heap_bytes))
    }

    fn data_dir(&self, name: &str) -> PathBuf {
        self.folder.join(layout::data_dir(self.settings, self.folder, name))
    }

    fn logging(&self) -> PathBuf {
        self.folder.join("log4j2.properties")
    }

    fn write_properties(
        &self,
        name: &str,
        id: BrokerId,
        own: &[(&str, String)],
    ) -> Result<PathBuf, ClusterError> {
        let data_dir = self.data_dir(name);
        let node =
            [("node.id", id.to_string()), ("log.dirs", escaped(&data_dir.to_string_lossy()))];
        let mut shared = self.shared();
        // Drop a property of `SHARED` if the node's own properties, which include
        // `cluster.kafka_properties`, set it too. That lets a user give it a value that Kafka
        // accepts but the corresponding workload key does not.
        shared.retain(|(key, _)| {
            !(SHARED.iter().any(|shared| shared.0 == *key)
                && own.iter().any(|property| property.0 == *key))
        });
        let lines = own.iter().chain(&node).chain(&shared);
        let text: String = lines.clone().map(|(key, value)| format!("{key}={value}\n")).collect();
        let file = self.folder.join(format!("{name}.properties"));
        let mut seen = std::collections::BTreeSet::new();
        if let Some(key) = lines.map(|(key, _)| key).find(|key| !seen.insert(*key)) {
            let problem =
                format!("cluster.kafka_properties must not set {key}, which the run sets");
            return Err(ClusterError::Files { path: file, source: io::Error::other(problem) });
        }
        if let Some((key, _)) = own.iter().find(|(_, value)| value == HIDDEN) {
            let problem = format!(
                "cluster.kafka_properties has {key}={HIDDEN}, as ackmark prints a secret: put the \
                 real value back"
            );
            return Err(ClusterError::Files { path: file, source: io::Error::other(problem) });
        }
        write(&file, &text)?;
        Ok(file)
    }

    fn shared(&self) -> Vec<(&'static str, String)> {
        let settings = self.settings;
        let replication_factor = settings.replication_factor.to_string();
        let ms = |time: std::time::Duration| time.as_millis().to_string();
        let text = str::to_owned;
        let deletion_delay =
            |default: &str| settings.retention_bytes.map_or(default, |_| "1000").to_owned();
        vec![
            (
                "controller.quorum.bootstrap.servers",
                self.controller_relay_address.unwrap_or(self.controller).to_string(),
            ),
            ("controller.listener.names", text("CONTROLLER")),
            (
                "listener.security.protocol.map",
                text("CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,RELAYED:PLAINTEXT"),
            ),
            ("controller.quorum.append.linger.ms", ms(settings.metadata_append_linger)),
            ("broker.heartbeat.interval.ms", ms(settings.heartbeat_interval)),
            ("broker.session.timeout.ms", ms(settings.session_timeout)),
            ("log.segment.bytes", settings.segment_bytes.to_string()),
            // By default segments outlive retention.bytes by up to six minutes.
            ("log.retention.check.interval.ms", deletion_delay("300000")),
            ("log.initial.task.delay.ms", deletion_delay("30000")),
            // Without a retention limit, delay deletions by a day: freeing a finished cell's files
            // would stall the disk during a later cell.
            ("log.segment.delete.delay.ms", deletion_delay("86400000")),
            ("message.max.bytes", settings.message_bytes_max.to_string()),
            ("replica.lag.time.max.ms", ms(settings.replica_lag_time_max)),
            ("replica.fetch.wait.max.ms", ms(settings.replica_fetch_wait_max)),
            ("replica.fetch.backoff.ms", ms(settings.replica_fetch_backoff)),
            ("replica.fetch.max.bytes", settings.replica_fetch_bytes_max.to_string()),
            ("auto.create.topics.enable", text("false")),
            // The default of 128 MiB would be allocated from the broker's small heap.
            ("log.cleaner.dedupe.buffer.size", (8 << 20).to_string()),
            // With the default of 50 partitions each, the internal topics would cause most of a
            // small cluster's work.
            ("offsets.topic.num.partitions", text("1")),
            ("offsets.topic.replication.factor", replication_factor.clone()),
            ("transaction.state.log.num.partitions", text("1")),
            ("transaction.state.log.replication.factor", replication_factor.clone()),
            ("share.coordinator.state.topic.num.partitions", text("1")),
            ("share.coordinator.state.topic.replication.factor", replication_factor),
            ("group.initial.rebalance.delay.ms", text("0")),
            // Brokers start before the controller's directory is formatted, so they need a long
            // time to register.
            ("initial.broker.registration.timeout.ms", text("300000")),
        ]
    }

    fn launch(&self, name: &str, properties: &Path, listen: SocketAddr, heap_bytes: u64) -> Launch {
        let mut logging = OsString::from("-Dlog4j2.configurationFile=");
        logging.push(self.logging());
        let mut arguments: Vec<OsString> = NODE_OPTIONS.iter().map(OsString::from).collect();
        arguments.extend([
            format!("-Xms{}m", heap_bytes >> 20).into(),
            format!("-Xmx{}m", heap_bytes >> 20).into(),
            logging,
            format!("-Dackmark.listen={listen}").into(),
            format!("-Dackmark.joining={JOINING}").into(),
            "-cp".into(),
            self.jars.class_path().into(),
            "kafka.Kafka".into(),
            properties.into(),
        ]);
        Launch {
            name: name.to_owned(),
            executable: PathBuf::from("java"),
            arguments,
            log: properties.with_extension("log"),
            takes_orders: false,
            stopped_status: STOPPED_STATUS,
            kept: None,
        }
    }

    fn format(&self, properties: &Path) -> Result<(), ClusterError> {
        let mut java = Command::new("java");
        java.args(TOOL_OPTIONS)
            .arg("-cp")
            .arg(self.jars.class_path())
            .args(["kafka.tools.StorageTool", "format", "--standalone"])
            .args(["--cluster-id", CLUSTER_ID, "--config"])
            .arg(properties)
            .args(["--feature", "eligible.leader.replicas.version=1"])
            .stdin(Stdio::null());
        end_with_parent(&mut java, libc::SIGKILL);
        let output = java.output().map_err(ClusterError::Java)?;
        if output.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(ClusterError::Java(io::Error::other(format!("format the controller: {said}"))))
    }
}

fn write(file: &Path, text: &str) -> Result<(), ClusterError> {
    fs::write(file, text).map_err(|source| ClusterError::Files { path: file.to_owned(), source })
}

/// Returns `value` as a Java properties file must have it.
pub(crate) fn escaped(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::workload::Workload;
    use crate::config::workload::fetching::{BUFFER_PROPERTIES, SEND_BUFFER_PROPERTY};

    #[test]
    fn a_folder_without_kafka_is_named_with_what_fetches_it() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let error = Jars::find(folder.path()).expect_err("it is empty").to_string();
        assert!(error.contains(&folder.path().display().to_string()), "{error}");
        assert!(error.contains("`make kafka`"), "{error}");
        for name in ["slf4j-api-2.0.17.jar", "kafka-clients-4.1.2.jar", "kafka_2.13-4.1.2.jar"] {
            assert!(Jars::find(folder.path()).is_err(), "before {name}");
            fs::write(folder.path().join(name), "").expect("a writable folder");
        }
        assert_eq!(Jars::find(folder.path()).expect("it is there").version(), "4.1.2");
    }

    #[test]
    fn a_data_directory_is_written_as_java_reads_it() {
        let parent = tempfile::tempdir().expect("a temporary folder");
        let folder = &parent.path().join("josé");
        fs::create_dir(folder).expect("a writable folder");
        let unstored = UnstoredProperties::default();
        let jars = &Jars { folder: PathBuf::from("jars"), version: String::new(), unstored };
        let workload = Workload::from_text(Path::new("n.toml"), "name = 'n'").expect("a good one");
        let (settings, controller) = (&workload.cluster, SocketAddr::from(([127, 0, 0, 1], 9093)));
        let nodes = Nodes { jars, folder, settings, controller, controller_relay_address: None };
        nodes.broker(BrokerId(1), controller, None).expect("a writable folder");
        let told = fs::read_to_string(folder.join("broker-1.properties")).expect("a file");
        assert!(told.contains("/jos\\u00e9/broker-1\n"), "{told}");
    }

    /// The failover times of Kafka and ackmark are comparable only if both get the same session
    /// timeout.
    #[test]
    fn a_broker_is_told_the_workload_s_settings_by_kafka_s_names() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let text = "name = \"n\"\n[cluster]\nsession_timeout = \"2s\"\nheartbeat_interval = \"200ms\"\nzones = \"a\"\n\
                    kafka_heap_bytes = '2GiB'\nkafka_properties = 'num.io.threads=4, a = b'";
        let mut workload = Workload::from_text(Path::new("n.toml"), text).expect("a good one");
        workload.cluster.fetching = Some(Fetching { fetchers: 3, ..Fetching::KAFKA });
        let unstored = UnstoredProperties(vec![("log.plugin.pin".to_owned(), "x".to_owned())]);
        let jars = Jars { folder: PathBuf::from("jars"), version: String::new(), unstored };
        let nodes = Nodes {
            jars: &jars,
            folder: folder.path(),
            settings: &workload.cluster,
            controller: SocketAddr::from(([127, 0, 0, 100], 9093)),
            controller_relay_address: None,
        };
        let listen = SocketAddr::from(([127, 0, 0, 101], 9092));
        let launch = nodes.broker(BrokerId(1), listen, None).expect("a writable folder");
        let file = folder.path().join("broker-1.properties");
        assert_eq!(launch.arguments.last(), Some(&file.clone().into_os_string()));
        assert!(launch.arguments.contains(&"-Xmx2048m".into()), "{launch:?}");
        for (key, value) in [("log.dirs", "elsewhere"), ("ssl.key.password", HIDDEN)] {
            let kafka_properties = vec![(key.to_owned(), value.to_owned())];
            let settings = &Settings { kafka_properties, ..Settings::plain() };
            Nodes { settings, ..nodes }.broker(BrokerId(2), listen, None).expect_err(key);
        }
        let told = fs::read_to_string(file).expect("it was written");
        let lines: Vec<&str> = told.lines().collect();
        for line in [
            "node.id=1",
            "log.plugin.pin=x",
            "listeners=PLAINTEXT://127.0.0.101:9092",
            "controller.quorum.bootstrap.servers=127.0.0.100:9093",
            "broker.session.timeout.ms=2000",
            "broker.heartbeat.interval.ms=200",
            "broker.rack=a",
            "num.io.threads=4",
            "a=b",
            "num.replica.fetchers=3",
        ] {
            assert!(lines.contains(&line), "no {line} in\n{told}");
        }
    }

    #[test]
    fn the_controller_gets_the_times_among_the_user_s_properties_and_nothing_else() {
        let directory = tempfile::tempdir().expect("a temporary folder");
        let text = "name = 'n'\ncluster.kafka_properties = 'broker.session.timeout.ms=18000,\
                    leader.imbalance.check.interval.seconds=5,num.io.threads=4'";
        let workload = Workload::from_text(Path::new("n.toml"), text).expect("a good one");
        let unstored = UnstoredProperties::default();
        let jars = &Jars { folder: PathBuf::from("jars"), version: String::new(), unstored };
        let (settings, controller) = (&workload.cluster, SocketAddr::from(([127, 0, 0, 1], 9093)));
        let folder = directory.path();
        let nodes = Nodes { jars, folder, settings, controller, controller_relay_address: None };
        let file = nodes.write_controller_properties().expect("a writable folder");
        let told = fs::read_to_string(file).expect("it was written");
        let values = |key: &str| -> Vec<String> {
            let prefix = format!("{key}=");
            told.lines().filter_map(|line| line.strip_prefix(&prefix)).map(str::to_owned).collect()
        };
        assert_eq!(values("broker.session.timeout.ms"), ["18000"]);
        assert_eq!(values("leader.imbalance.check.interval.seconds"), ["5"]);
        assert!(values("num.io.threads").is_empty(), "{told}");
    }

    #[test]
    fn the_kernel_sizes_the_socket_buffers_unless_the_workload_does() {
        let unstored = UnstoredProperties::default();
        let jars = &Jars { folder: PathBuf::from("jars"), version: String::new(), unstored };
        let sizes = |settings: &Settings| {
            let directory = tempfile::tempdir().expect("a temporary folder");
            let (folder, controller) = (directory.path(), SocketAddr::from(([127, 0, 0, 1], 9093)));
            let nodes =
                Nodes { jars, folder, settings, controller, controller_relay_address: None };
            nodes.broker(BrokerId(1), controller, None).expect("a writable folder");
            let told = fs::read_to_string(folder.join("broker-1.properties")).expect("a file");
            BUFFER_PROPERTIES.map(|key| {
                let size = told.lines().find_map(|line| line.strip_prefix(&format!("{key}=")));
                size.unwrap_or("unset").to_owned()
            })
        };
        assert_eq!(sizes(&Settings::plain()), ["-1", "-1", "-1"]);
        let kafka_properties = vec![(SEND_BUFFER_PROPERTY.to_owned(), "4096".to_owned())];
        assert_eq!(
            sizes(&Settings { kafka_properties, ..Settings::plain() }),
            ["-1", "4096", "-1"]
        );
        let limited = Settings { fetching: Some(Fetching::KAFKA), ..Settings::plain() };
        assert_eq!(sizes(&limited), ["65536", "102400", "unset"]);
    }
}
