//! A client that impersonates brokers to benchmark a controller, one request at a time.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::blocking::{Client, ClientError};
use crate::kafka::protocol::metadata::{FeatureRange, supported_features};
use crate::kafka::types::ErrorCode;

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
const CREATE_TOPICS_VERSION: i16 = 7;
const ALTER_PARTITION_VERSION: i16 = 3;
/// The ids of the impersonated brokers. The first one leads every partition.
const BROKERS: [i32; 3] = [1, 2, 3];
/// The time after which a controller that does not respond is considered to have failed.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Why the controller could not be measured.
#[derive(Debug, thiserror::Error)]
pub enum WorkbenchError {
    /// The connection failed or a response was malformed.
    #[error("controller: {0}")]
    Client(#[from] ClientError),
    /// A response does not match its request.
    #[error("the controller sent an unexpected response to {0}")]
    Answer(&'static str),
    /// The controller returned an error code.
    #[error("{what}: {error}")]
    Refused {
        /// The request's API.
        what: &'static str,
        /// The error code in the response.
        error: ErrorCode,
    },
}

/// A connection to a controller that acts as the leader of one topic, and changes its partitions'
/// ISRs between three and two replicas.
#[derive(Debug)]
pub struct Workbench {
    client: Client,
    epochs: Vec<i64>,
    topic: Uuid,
    /// Each partition's epoch, which grows by one with every change.
    partition_epochs: Vec<i32>,
}

impl Workbench {
    /// Registers and unfences three brokers, and creates a topic with `partitions` partitions.
    ///
    /// # Errors
    /// [`WorkbenchError`], including NOT_CONTROLLER if the controller at `address` is not the
    /// active one.
    pub fn prepare(
        address: SocketAddr,
        cluster_id: &str,
        partitions: usize,
    ) -> Result<Workbench, WorkbenchError> {
        let client = Client::connect(&address.to_string(), TIMEOUT)?;
        let (epochs, topic, partition_epochs) = (Vec::new(), Uuid::nil(), vec![0; partitions]);
        let mut bench = Workbench { client, epochs, topic, partition_epochs };
        for broker in BROKERS {
            let epoch = bench.register(broker, cluster_id)?;
            bench.epochs.push(epoch);
            bench.unfence(broker, epoch)?;
        }
        bench.create_topic(partitions)?;
        Ok(bench)
    }

    /// Sends one AlterPartition for the first `count` partitions. Calls alternately remove the last
    /// replica from the ISR and add it back.
    ///
    /// # Errors
    /// [`WorkbenchError`].
    pub fn alter(&mut self, count: usize) -> Result<(), WorkbenchError> {
        let request = self.alteration(count);
        let response = self.client.request_in(ALTER_PARTITION_VERSION, request)?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes = std::iter::once(response.error_code).chain(partitions.map(|p| p.error_code));
        codes.into_iter().try_for_each(|code| checked("AlterPartition", code))?;
        self.partition_epochs.iter_mut().take(count).for_each(|epoch| *epoch += 1);
        Ok(())
    }

    fn alteration(&self, count: usize) -> AlterPartitionRequest {
        let partitions =
            self.partition_epochs.iter().take(count).enumerate().map(|(index, &epoch)| {
                let members = if epoch % 2 == 0 { 2 } else { 3 };
                let members =
                    BROKERS.iter().zip(&self.epochs).take(members).map(|(&broker, &epoch)| {
                        BrokerState::default()
                            .with_broker_id(broker.into())
                            .with_broker_epoch(epoch)
                    });
                PartitionData::default()
                    .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
                    .with_partition_epoch(epoch)
                    .with_new_isr_with_epochs(members.collect())
            });
        let topic =
            TopicData::default().with_topic_id(self.topic).with_partitions(partitions.collect());
        AlterPartitionRequest::default()
            .with_broker_id(BROKERS[0].into())
            .with_broker_epoch(self.epochs[0])
            .with_topics(vec![topic])
    }

    fn register(&mut self, broker: i32, cluster_id: &str) -> Result<i64, WorkbenchError> {
        let listener = Listener::default()
            .with_name(StrBytes::from_static_str("PLAINTEXT"))
            .with_host(StrBytes::from_static_str("127.0.0.1"))
            .with_port(9);
        let feature = |FeatureRange { name, min, max }: FeatureRange| {
            Feature::default()
                .with_name(name.into())
                .with_min_supported_version(min)
                .with_max_supported_version(max)
        };
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(broker.into())
            .with_cluster_id(cluster_id.to_owned().into())
            .with_incarnation_id(Uuid::new_v4())
            .with_listeners(vec![listener])
            .with_features(supported_features().into_iter().map(feature).collect())
            .with_log_dirs(vec![Uuid::new_v4()]);
        let response = self.client.request_in(REGISTRATION_VERSION, request)?;
        checked("BrokerRegistration", response.error_code).map(|()| response.broker_epoch)
    }

    fn unfence(&mut self, broker: i32, epoch: i64) -> Result<(), WorkbenchError> {
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(broker.into())
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(epoch);
        checked("BrokerHeartbeat", self.client.request_in(HEARTBEAT_VERSION, request)?.error_code)
    }

    fn create_topic(&mut self, partitions: usize) -> Result<(), WorkbenchError> {
        let assignment = |index: usize| {
            CreatableReplicaAssignment::default()
                .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
                .with_broker_ids(BROKERS.map(Into::into).to_vec())
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str("bench")))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments((0..partitions).map(assignment).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let response = self.client.request_in(CREATE_TOPICS_VERSION, request)?;
        let topic = response.topics.first().ok_or(WorkbenchError::Answer("CreateTopics"))?;
        self.topic = topic.topic_id;
        checked("CreateTopics", topic.error_code)
    }
}

fn checked(what: &'static str, code: i16) -> Result<(), WorkbenchError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        error => Err(WorkbenchError::Refused { what, error }),
    }
}
