//! Reads and writes a node's TOML file. `ackmark broker` and `ackmark controller` read it, and the
//! harness writes it for the nodes that it starts.
//!
//! `data_dir` is relative to the file's folder, so a folder whose name is not UTF-8 still works.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::election;
use super::files::expand_home;
use super::keys::defaults;
use super::node::{BrokerConfig, ControllerConfig, GroupConfig, LogConfig, OffsetsTopicConfig};
use super::read::{ConfigError, Field, Source, text_of};
use super::storage::StorageConfig;
use super::typed::{Known, Lines, Raw, Reader};
use super::units::{self, Scalar};
use crate::config::keys::replication::cluster::Cluster;
use crate::config::keys::replication::election::ElectionConfig;
use crate::config::keys::replication::load::FlushTable;
use crate::config::keys::replication::matrix::Modes;
use crate::config::keys::table::{Read, Table};
use crate::config::keys::values::Values;
use crate::kafka::types::{
    AlterPartitionPolicy, BrokerId, BucketUrl, CommitRoute, DurabilityMode, Engine, StorePlace,
};

mod new_node;

pub use self::new_node::NewNode;

/// The keys of a broker's file that are not in the key table of `BrokerConfig`. These are listed
/// before the table's keys, and `BROKER_TAIL` after them.
const BROKER_HEAD: [&str; 11] = [
    "node_id",
    "cluster_id",
    "listen",
    "advertised",
    "data_dir",
    "controllers",
    "rack",
    "metrics_listen",
    "events_file",
    "remote_wal.buckets",
    "engine",
];
const BROKER_TAIL: [&str; 3] =
    ["fault_control", "alter_partition_single_flight", "alter_partition_batched"];
const LOG_HEAD: [&str; 4] = ["durability", "flush_messages", "flush_interval", "commit_route"];
const CONTROLLER_HEAD: [&str; 6] =
    ["node_id", "cluster_id", "listen", "data_dir", "voters", "metrics_listen"];

/// The marker type for the keys of a broker's file.
struct BrokerFile;

impl Known for BrokerFile {
    fn keys() -> Vec<String> {
        let own = [&BROKER_HEAD, BrokerConfig::KEYS, &BROKER_TAIL].concat();
        let own = own.into_iter().map(str::to_owned);
        let log = LogTable::keys().into_iter().map(|key| format!("log.{key}"));
        let group = GroupConfig::KEYS.iter().map(|key| format!("group.{key}"));
        let offsets = OffsetsTable::keys().into_iter().map(|key| format!("offsets_topic.{key}"));
        own.chain(log).chain(group).chain(offsets).collect()
    }
}

/// The marker type for the keys of a broker's `[log]` table.
struct LogTable;

impl Known for LogTable {
    fn keys() -> Vec<String> {
        let keys = [&LOG_HEAD, LogConfig::KEYS, &StorageConfig::KEYS].concat();
        keys.into_iter().map(str::to_owned).collect()
    }
}

/// The marker type for the keys of a broker's `[offsets_topic]` table.
struct OffsetsTable;

impl Known for OffsetsTable {
    fn keys() -> Vec<String> {
        [&["durability"], OffsetsTopicConfig::KEYS]
            .concat()
            .into_iter()
            .map(str::to_owned)
            .collect()
    }
}

/// The marker type for the keys of a controller's file.
struct ControllerFile;

impl Known for ControllerFile {
    fn keys() -> Vec<String> {
        let own = [&CONTROLLER_HEAD, ControllerConfig::KEYS].concat();
        let election = ElectionConfig::KEYS.iter().map(|key| format!("election.{key}"));
        own.into_iter().map(str::to_owned).chain(election).collect()
    }
}

const COMMIT_ROUTES: [(&str, CommitRoute); 5] = [
    ("async", CommitRoute::Async),
    ("async-dsync", CommitRoute::AsyncDsync),
    ("linked-fsync", CommitRoute::LinkedFsync),
    ("blocking-helper", CommitRoute::BlockingHelper),
    ("inline", CommitRoute::Inline),
];

impl BrokerConfig {
    /// Reads a broker's file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, is not TOML, or has an unknown key or an invalid
    /// value.
    pub fn from_file(file: &Path) -> Result<BrokerConfig, ConfigError> {
        BrokerConfig::from_text(file, &text_of(file)?)
    }

    /// Parses `text` as the contents of the broker's file `file`.
    ///
    /// # Errors
    /// [`ConfigError`] if the text is not TOML, or has an unknown key or an invalid value.
    pub fn from_text(file: &Path, text: &str) -> Result<BrokerConfig, ConfigError> {
        let source = Source::new(file, text);
        let raw: Raw<BrokerFile> = source.raw()?;
        let typed = |key: &str| raw.get(key);
        let advertised = source
            .or("advertised", &typed("advertised"), None, |value| reachable(value).map(Some))?;
        let listen = if advertised.is_some() { address } else { advertisable };
        let reader = Reader { source: &source, prefix: "", raw: &raw };
        let folder = file.parent().unwrap_or(Path::new(""));
        let (key, buckets) = ("remote_wal.buckets", typed("remote_wal.buckets"));
        if reader.one("replication", &Cluster::replication())?.has_store() {
            source.needed(key, &buckets, units::text)?;
        }
        let buckets = source.or(key, &buckets, None, |value| {
            let text = units::text(value)?;
            let url = BucketUrl::is_meant(&text).then(|| BucketUrl::read(&text)).transpose()?;
            Ok(Some(url.map_or_else(
                || StorePlace::Folder(folder.join(expand_home(text))),
                StorePlace::S3,
            )))
        })?;
        let log_table = raw.within("log.");
        let log_reader = Reader { source: &source, prefix: "log.", raw: &log_table };
        let engine = source.or("engine", &typed("engine"), None, |value| {
            units::choice(&Engine::ALL)(value).map(Some)
        })?;
        Ok(BrokerConfig {
            node_id: node_id(&source, &typed("node_id"))?,
            cluster_id: source.needed("cluster_id", &typed("cluster_id"), units::text)?,
            listen: source.needed("listen", &typed("listen"), listen)?,
            advertised,
            engine,
            data_dir: data_dir(&source, file, &typed("data_dir"))?,
            controllers: source.needed("controllers", &typed("controllers"), addresses)?,
            rack: source.or("rack", &typed("rack"), None, |value| units::text(value).map(Some))?,
            metrics_listen: metrics_listen(&source, &typed("metrics_listen"))?,
            events_file: beside(&source, file, "events_file", &typed("events_file"))?,
            buckets,
            log: log(&log_reader)?,
            storage: StorageConfig::read(&log_reader, folder)?,
            group: GroupConfig::read(&Reader {
                source: &source,
                prefix: "group.",
                raw: &raw.within::<GroupConfig>("group."),
            })?,
            offsets_topic: offsets_topic(&Reader {
                source: &source,
                prefix: "offsets_topic.",
                raw: &raw.within("offsets_topic."),
            })?,
            fault_control: source.or(
                "fault_control",
                &typed("fault_control"),
                false,
                units::flag,
            )?,
            alter_partition: AlterPartitionPolicy {
                single_flight: reader.one(
                    "alter_partition_single_flight",
                    &Cluster::alter_partition_single_flight(),
                )?,
                batched: reader
                    .one("alter_partition_batched", &Cluster::alter_partition_batched())?,
            },
            ..BrokerConfig::read(&reader)?
        })
    }

    /// Returns the TOML text that reads back as this configuration, with every value written out.
    ///
    /// # Errors
    /// [`ConfigError::Unwritable`] if a path, such as the data directory's, is not UTF-8; use a
    /// relative path instead.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        let mut file = File::default();
        file.add("node_id", Scalar::Integer(self.node_id.0.into()));
        file.text("cluster_id", Some(&self.cluster_id));
        file.text("listen", Some(self.listen));
        file.text("advertised", self.advertised);
        file.text("data_dir", Some(path(&self.data_dir)?));
        file.text("controllers", Some(joined(self.controllers.iter())));
        file.text("rack", self.rack.as_ref());
        file.text("metrics_listen", self.metrics_listen);
        file.text("events_file", self.events_file.as_deref().map(path).transpose()?);
        let buckets = self.buckets.as_ref().map(|place| match place {
            StorePlace::Folder(folder) => path(folder).map(str::to_owned),
            StorePlace::S3(url) => Ok(url.to_string()),
        });
        file.text("remote_wal.buckets", buckets.transpose()?);
        file.log(&self.log);
        file.all("log.", self.storage.written());
        let journal_directory = self.storage.journal_directory.as_deref();
        file.text("log.journal_directory", journal_directory.map(path).transpose()?);
        file.all("group.", self.group.written());
        let offsets_topic = &self.offsets_topic;
        file.text("offsets_topic.durability", offsets_topic.durability.map(DurabilityMode::name));
        file.all("offsets_topic.", offsets_topic.written());
        file.text("engine", self.engine.map(Engine::name));
        file.all("", self.written());
        if self.fault_control {
            file.add("fault_control", Scalar::Boolean(true));
        }
        let policy = self.alter_partition;
        file.add("alter_partition_single_flight", Scalar::Boolean(policy.single_flight));
        file.add("alter_partition_batched", Scalar::Boolean(policy.batched));
        file.toml()
    }
}

impl ControllerConfig {
    /// Reads a controller's file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, is not TOML, or has an unknown key or an invalid
    /// value.
    pub fn from_file(file: &Path) -> Result<ControllerConfig, ConfigError> {
        ControllerConfig::from_text(file, &text_of(file)?)
    }

    /// Parses `text` as the contents of the controller's file `file`.
    ///
    /// # Errors
    /// [`ConfigError`] if the text is not TOML, or has an unknown key or an invalid value.
    pub fn from_text(file: &Path, text: &str) -> Result<ControllerConfig, ConfigError> {
        let source = Source::new(file, text);
        let raw: Raw<ControllerFile> = source.raw()?;
        let typed = |key: &str| raw.get(key);
        let node_id = node_id(&source, &typed("node_id"))?;
        let election: Raw<ElectionConfig> = raw.within("election.");
        let election = Reader { source: &source, prefix: "election.", raw: &election };
        Ok(ControllerConfig {
            node_id,
            cluster_id: source.needed("cluster_id", &typed("cluster_id"), units::text)?,
            listen: source.needed("listen", &typed("listen"), address)?,
            data_dir: data_dir(&source, file, &typed("data_dir"))?,
            voters: source.or("voters", &typed("voters"), Vec::new(), voters(node_id))?,
            metrics_listen: metrics_listen(&source, &typed("metrics_listen"))?,
            election: election::checked(&election)?,
            ..ControllerConfig::read(&Reader { source: &source, prefix: "", raw: &raw })?
        })
    }

    /// Returns the TOML text that reads back as this configuration, with every value written out.
    ///
    /// # Errors
    /// [`ConfigError::Unwritable`] if the data directory's path is not UTF-8; use a relative path
    /// instead.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        let mut file = File::default();
        file.add("node_id", Scalar::Integer(self.node_id.0.into()));
        file.text("cluster_id", Some(&self.cluster_id));
        file.text("listen", Some(self.listen));
        file.text("data_dir", Some(path(&self.data_dir)?));
        file.text("voters", voters_text(&self.voters));
        file.text("metrics_listen", self.metrics_listen);
        file.all("", self.written());
        file.all("election.", self.election.written());
        file.toml()
    }
}

/// Formats `voters` as comma-separated `id@address` pairs, or returns `None` if there are none.
fn voters_text(voters: &[(BrokerId, SocketAddr)]) -> Option<String> {
    let texts = voters.iter().map(|(id, address)| format!("{id}@{address}"));
    (!voters.is_empty()).then(|| joined(texts))
}

/// The lines of a node's file.
#[derive(Default)]
struct File(Vec<(String, Scalar)>);

impl File {
    fn add(&mut self, key: &str, value: Scalar) {
        self.0.push((key.to_owned(), value));
    }

    /// Adds `key` with `value` as text, unless the value is `None`.
    fn text(&mut self, key: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.add(key, Scalar::Text(value.to_string()));
        }
    }

    fn all(&mut self, prefix: &str, written: Vec<(&'static str, Scalar)>) {
        let keys = written.into_iter().map(|(key, value)| (format!("{prefix}{key}"), value));
        self.0.extend(keys);
    }

    fn log(&mut self, log: &LogConfig) {
        self.text("log.durability", Some(log.durability.name()));
        if let DurabilityMode::PageCacheFlush(flush) = log.durability {
            self.all("log.flush_", FlushTable::of(flush).written());
        }
        self.text("log.commit_route", Some(log.commit_route.name()));
        self.all("log.", log.written());
    }

    fn toml(self) -> Result<String, ConfigError> {
        toml::to_string(&Lines(self.0)).map_err(|error| ConfigError::Unwritable {
            key: "node file".to_owned(),
            value: error.to_string(),
            problem: "cannot be written as TOML".to_owned(),
        })
    }
}

fn log(reader: &Reader<'_, LogTable>) -> Result<LogConfig, ConfigError> {
    let Reader { source, raw, .. } = *reader;
    let durability = raw.get("durability");
    let mut durability = source.needed("log.durability", &durability, |value| Modes.read(value))?;
    let flush = FlushTable {
        messages: reader.one("flush_messages", &FlushTable::messages())?,
        interval: reader.one("flush_interval", &FlushTable::interval())?,
    };
    if let DurabilityMode::PageCacheFlush(thresholds) = &mut durability {
        *thresholds = flush.flush();
    }
    let route = defaults::commit_route(durability);
    let routes = units::choice(&COMMIT_ROUTES);
    let commit_route = source.or("log.commit_route", &raw.get("commit_route"), route, routes)?;
    Ok(LogConfig { durability, commit_route, ..LogConfig::read(reader)? })
}

fn offsets_topic(reader: &Reader<'_, OffsetsTable>) -> Result<OffsetsTopicConfig, ConfigError> {
    let Reader { source, raw, .. } = *reader;
    let durability =
        source.or("offsets_topic.durability", &raw.get("durability"), None, |value| {
            Modes.read(value).map(Some)
        })?;
    Ok(OffsetsTopicConfig { durability, ..OffsetsTopicConfig::read(reader)? })
}

fn node_id(source: &Source<'_>, field: &Field) -> Result<BrokerId, ConfigError> {
    let id = source.needed("node_id", field, units::count(0..=i32::MAX as u64))?;
    Ok(BrokerId(i32::try_from(id).unwrap_or(i32::MAX)))
}

fn data_dir(
    source: &Source<'_>,
    file: &Path,
    field: &Field,
) -> Result<std::path::PathBuf, ConfigError> {
    let written = source.needed("data_dir", field, units::text)?;
    Ok(file.parent().unwrap_or(Path::new("")).join(expand_home(written)))
}

/// Reads an optional path, and resolves it against the folder of `file`.
fn beside(
    source: &Source<'_>,
    file: &Path,
    key: &str,
    field: &Field,
) -> Result<Option<PathBuf>, ConfigError> {
    let folder = file.parent().unwrap_or(Path::new(""));
    source.or(key, field, None, |value| Ok(Some(folder.join(expand_home(units::text(value)?)))))
}

fn address(value: &Scalar) -> Result<SocketAddr, String> {
    let problem = "must be an IP address and a port, such as \"127.0.0.1:9092\"";
    units::text(value)?.parse().map_err(|_| problem.to_owned())
}

/// Parses an address that other nodes can connect to, which excludes wildcard addresses and port 0.
fn reachable(value: &Scalar) -> Result<SocketAddr, String> {
    let address = address(value)?;
    if address.ip().is_unspecified() || address.port() == 0 {
        return Err(
            "must be an address and a port that others can connect to, such as \"192.0.2.1:9092\""
                .to_owned(),
        );
    }
    Ok(address)
}

/// Parses a listen address that is also advertised to clients, and so must not be a wildcard
/// address.
fn advertisable(value: &Scalar) -> Result<SocketAddr, String> {
    let address = address(value)?;
    if address.ip().is_unspecified() {
        return Err(
            "clients and followers cannot connect to a wildcard address: also set advertised to \
             the address at which they reach this broker, such as advertised = \"192.0.2.1:9092\""
                .to_owned(),
        );
    }
    Ok(address)
}

/// Parses one or more addresses, separated by commas.
fn addresses(value: &Scalar) -> Result<Vec<SocketAddr>, String> {
    let problem =
        "must be addresses separated by commas, such as \"127.0.0.1:9093,127.0.0.1:9094\"";
    let text = units::text(value)?;
    text.split(',').map(|one| one.trim().parse().map_err(|_| problem.to_owned())).collect()
}

fn joined(items: impl Iterator<Item = impl Display>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Returns a parser of comma-separated `id@address` pairs, as Kafka writes them. There must be one
/// or three, including `own`.
fn voters(own: BrokerId) -> impl Fn(&Scalar) -> Result<Vec<(BrokerId, SocketAddr)>, String> {
    let problem = "must be one or three voters, this node among them, such as \
                   \"100@127.0.0.1:9093,101@127.0.0.1:9094,102@127.0.0.1:9095\"";
    move |value| {
        let voter = |text: &str| {
            let (id, address) = text.trim().split_once('@')?;
            let id = id.parse().ok().filter(|&id: &i32| id >= 0)?;
            Some((BrokerId(id), address.parse().ok()?))
        };
        let text = units::text(value)?;
        let voters: Option<Vec<(BrokerId, SocketAddr)>> = text.split(',').map(voter).collect();
        let mut ids: Vec<BrokerId> = voters.iter().flatten().map(|&(id, _)| id).collect();
        ids.sort_unstable();
        ids.dedup();
        let is_quorum = matches!(ids.len(), 1 | 3) && ids.contains(&own);
        voters.filter(|voters| is_quorum && voters.len() == ids.len()).ok_or(problem.to_owned())
    }
}

fn metrics_listen(source: &Source<'_>, field: &Field) -> Result<Option<SocketAddr>, ConfigError> {
    source.or("metrics_listen", field, None, |value| address(value).map(Some))
}

fn path(path: &Path) -> Result<&str, ConfigError> {
    path.to_str().ok_or_else(|| ConfigError::Unwritable {
        key: "data_dir".to_owned(),
        value: path.display().to_string(),
        problem: "is not UTF-8; name it relative to the file's folder".to_owned(),
    })
}

#[cfg(test)]
mod tests;
