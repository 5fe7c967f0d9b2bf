//! A broker's advertised address, and the requests that concern a single broker: its round trip,
//! its log offsets and its log directories.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeLogDirsRequest, ListOffsetsRequest, TopicName,
};

use super::access::Access;
use super::blocking::{Client, ClientError, accepted};
use crate::kafka::types::ErrorCode;
use crate::kafka::wire::ApiKey;

/// The first version of DescribeLogDirs that reports free space (Kafka 3.3).
const DESCRIBE_LOG_DIRS_VERSION: i16 = 4;
const LIST_OFFSETS_VERSION: i16 = 5;
/// The time to allow for a broker that was just stopped to disappear from the cluster's metadata.
pub(crate) const METADATA_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) id: i32,
    /// The advertised `host:port`.
    pub(crate) address: String,
    pub(crate) rack: Option<String>,
}

/// The special ListOffsets timestamps that ask for the log start offset (`Earliest`) and for the
/// high watermark (`Latest`).
#[derive(Clone, Copy, Debug)]
pub(crate) enum LogEdge {
    Earliest = -2,
    Latest = -1,
}

/// A broker's log directory, with the total and the free size of its volume.
#[derive(Clone, Debug)]
pub(crate) struct LogDir {
    pub(crate) path: String,
    pub(crate) total_bytes: Option<u64>,
    pub(crate) free_bytes: u64,
}

impl Endpoint {
    pub(super) fn of(broker: &MetadataResponseBroker) -> Endpoint {
        let address = match broker.host.as_str() {
            host if host.contains(':') => format!("[{host}]:{}", broker.port),
            host => format!("{host}:{}", broker.port),
        };
        let rack = broker.rack.as_ref().map(ToString::to_string);
        Endpoint { id: broker.node_id.0, address, rack }
    }

    /// Connects to the broker, and waits until it has answered an ApiVersions request.
    pub(crate) fn connect(
        &self,
        access: &Access,
        timeout: Duration,
    ) -> Result<Client, ClientError> {
        let mut client =
            Client::connect_as(&access.for_broker(&self.address), &self.address, timeout)?;
        client.version(ApiKey::ApiVersions, 0)?;
        Ok(client)
    }

    /// Adds the broker's id, and advice on what to check, to an error of [`Endpoint::connect`].
    pub(crate) fn explain(&self, error: ClientError) -> ClientError {
        let source = match error {
            ClientError::Connect { source, .. } | ClientError::Broken { source, .. } => {
                let reason = format!(
                    "{source}. The broker advertises this address: check that it is running, \
                     and that its advertised.listeners can be reached from this host"
                );
                io::Error::new(source.kind(), reason)
            }
            error => io::Error::other(error),
        };
        ClientError::Connect { address: format!("broker {} at {}", self.id, self.address), source }
    }
}

impl Client {
    /// Returns the round trip of an ApiVersions request, which needs no permission, no disk and no
    /// other broker.
    pub(crate) fn round_trip(&mut self) -> Result<Duration, ClientError> {
        let sent = Instant::now();
        self.request_in(0, ApiVersionsRequest::default())?;
        Ok(sent.elapsed())
    }

    /// Discards the response to a [`Client::round_trip`] that timed out, which makes the connection
    /// usable again.
    pub(crate) fn finish_round_trip(&mut self) -> Result<(), ClientError> {
        self.receive(ApiKey::ApiVersions).map(drop)
    }

    /// Returns the offset at `edge`, or an error code, for each of `partitions`. Only a partition's
    /// leader returns its offset.
    pub(crate) fn offsets(
        &mut self,
        topic: &str,
        partitions: impl Iterator<Item = i32>,
        edge: LogEdge,
    ) -> Result<BTreeMap<i32, Result<i64, ErrorCode>>, ClientError> {
        self.offsets_at(topic, partitions, edge as i64)
    }

    /// Returns the first offset whose record is not older than `timestamp`, or an error code, for
    /// each of `partitions`. The offset is -1 if all records are older.
    pub(super) fn offsets_at(
        &mut self,
        topic: &str,
        partitions: impl Iterator<Item = i32>,
        timestamp: i64,
    ) -> Result<BTreeMap<i32, Result<i64, ErrorCode>>, ClientError> {
        let asked = |index| {
            ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp)
        };
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(topic.to_owned().into()))
            .with_partitions(partitions.map(asked).collect());
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let response = self.request(LIST_OFFSETS_VERSION, request)?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let listed = partitions.map(|partition| match ErrorCode::from_code(partition.error_code) {
            ErrorCode::None => (partition.partition_index, Ok(partition.offset)),
            error => (partition.partition_index, Err(error)),
        });
        Ok(listed.collect())
    }

    /// Returns the broker's log directories that are online and report their free space.
    pub(crate) fn log_dirs(&mut self) -> Result<Vec<LogDir>, ClientError> {
        let newest = DESCRIBE_LOG_DIRS_VERSION;
        if self.version(ApiKey::DescribeLogDirs, newest)? != Some(newest) {
            return Ok(Vec::new());
        }
        // With no topic named, the broker does not add up the sizes of its logs.
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = self.request_in(newest, request)?;
        accepted("DescribeLogDirs", response.error_code, None)?;
        let online = response.results.into_iter().filter(|result| result.error_code == 0);
        let directories = online.filter_map(|result| {
            Some(LogDir {
                path: result.log_dir.to_string(),
                total_bytes: u64::try_from(result.total_bytes).ok(),
                free_bytes: u64::try_from(result.usable_bytes).ok()?,
            })
        });
        // A service without disks of its own may report a volume of no size.
        Ok(directories.filter(|directory| directory.total_bytes != Some(0)).collect())
    }
}
