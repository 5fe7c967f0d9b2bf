//! The records that the controller appends to the metadata log. `wire` encodes them and
//! [`super::ClusterMetadata`] applies them.
//!
//! In a change record, `None` means unchanged. Source of the fields: spec/kip966.md 2.12.

use std::fmt;
use std::net::SocketAddr;

use super::registration::PartitionRegistration;
use crate::kafka::types::{BrokerEpoch, BrokerId, TopicId, TopicPartition};

macro_rules! uuid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; 16]);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

uuid!(
    /// Identifies one run of a broker process: random, 16 bytes in network order.
    IncarnationId
);
uuid!(
    /// Identifies one log directory: random, kept across restarts, 16 bytes in network order.
    DirectoryId
);

impl DirectoryId {
    /// The id that means that no directory has been chosen yet (Kafka's UNASSIGNED).
    pub const UNASSIGNED: DirectoryId = DirectoryId([0; 16]);

    /// Returns whether the id is one of the 100 that Kafka reserves.
    pub fn is_reserved(self) -> bool {
        let (high, low) = self.0.split_at(8);
        high.iter().all(|&byte| byte == 0) && low[..7].iter().all(|&byte| byte == 0) && low[7] < 100
    }
}

/// A node's listener.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    /// Listener name, for example `PLAINTEXT`.
    pub name: String,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// Kafka's number of the security protocol; 0 is plain text.
    pub security_protocol: i16,
}

impl Endpoint {
    /// Creates a listener named `PLAINTEXT`, without encryption.
    pub fn plain_text(address: SocketAddr) -> Endpoint {
        Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: address.ip().to_string(),
            port: address.port(),
            security_protocol: 0,
        }
    }
}

/// The levels of one feature that a broker supports, both ends included.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FeatureRange {
    /// Feature name, for example `metadata.version`.
    pub name: String,
    /// Lowest supported level.
    pub min: i16,
    /// Highest supported level.
    pub max: i16,
}

/// Kafka's `RegisterBrokerRecord` (api key 0), which replaces any older registration of the same
/// broker id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RegisterBroker {
    /// The broker id.
    pub broker: BrokerId,
    /// Identifies the registering process.
    pub incarnation: IncarnationId,
    /// The broker epoch: the offset of this record, unless it amends the same incarnation.
    pub epoch: BrokerEpoch,
    /// The broker's listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that the broker supports.
    pub features: Vec<FeatureRange>,
    /// `broker.rack`, if set.
    pub rack: Option<String>,
    /// Whether the broker is fenced.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: bool,
    /// The ids of the broker's log directories.
    pub log_dirs: Vec<DirectoryId>,
}

impl RegisterBroker {
    /// Creates a fenced broker without listeners, features, rack or directories.
    pub fn new(broker: BrokerId, incarnation: IncarnationId, epoch: BrokerEpoch) -> RegisterBroker {
        RegisterBroker {
            broker,
            incarnation,
            epoch,
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: None,
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
        }
    }
}

/// Kafka's `BrokerRegistrationChangeRecord` (api key 17), which changes a broker's registration.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BrokerRegistrationChange {
    /// The broker id.
    pub broker: BrokerId,
    /// The epoch of the registration that changes.
    pub epoch: BrokerEpoch,
    /// The new fencing state, or `None` if unchanged. On the wire, 1 is fenced, -1 unfenced and 0
    /// unchanged.
    pub fenced: Option<bool>,
    /// Whether a controlled shutdown has begun. `false` means unchanged, because only a new
    /// registration ends that state.
    pub in_controlled_shutdown: bool,
    /// The broker's remaining log directories, or `None` if unchanged.
    pub log_dirs: Option<Vec<DirectoryId>>,
}

/// Kafka's `PartitionChangeRecord` (api key 5). It bumps the partition epoch, and also the leader
/// epoch if and only if `leader` is set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionChange {
    /// The partition.
    pub id: TopicPartition,
    /// The new ISR.
    pub isr: Option<Vec<BrokerId>>,
    /// The leader: outer `None` is unchanged (wire value -2), inner `None` is no leader (-1).
    pub leader: Option<Option<BrokerId>>,
    /// The assigned replicas.
    pub replicas: Option<Vec<BrokerId>>,
    /// The replicas that a reassignment is removing.
    pub removing: Option<Vec<BrokerId>>,
    /// The replicas that a reassignment is adding.
    pub adding: Option<Vec<BrokerId>>,
    /// Whether the leader is recovering from an unclean election. On the wire, 0 is recovered, 1
    /// recovering and -1 unchanged.
    pub recovering: Option<bool>,
    /// Eligible leader replicas.
    pub elr: Option<Vec<BrokerId>>,
    /// Last known ELR.
    pub last_known_elr: Option<Vec<BrokerId>>,
    /// Log directory of each replica.
    pub directories: Option<Vec<DirectoryId>>,
}

impl PartitionChange {
    /// Creates an empty change.
    pub fn none(id: TopicPartition) -> PartitionChange {
        PartitionChange {
            id,
            isr: None,
            leader: None,
            replicas: None,
            removing: None,
            adding: None,
            recovering: None,
            elr: None,
            last_known_elr: None,
            directories: None,
        }
    }

    /// Returns whether no field is set, so that there is nothing to write.
    pub fn is_empty(&self) -> bool {
        *self == PartitionChange::none(self.id)
    }
}

/// What a configuration value belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResource {
    /// A topic by name (wire type 2).
    Topic(String),
    /// One broker (wire type 4, name is the id in decimal).
    Broker(BrokerId),
    /// The default of all brokers (wire type 4, empty name).
    Cluster,
}

/// A record of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// Api key 0: a broker registers.
    RegisterBroker(RegisterBroker),
    /// Api key 1: a broker's registration is removed.
    UnregisterBroker {
        /// The broker id.
        broker: BrokerId,
        /// The epoch of the registration that ends.
        epoch: BrokerEpoch,
    },
    /// Api key 2: a topic is created. Its partition records follow.
    Topic {
        /// The topic's name.
        name: String,
        /// The topic's id.
        id: TopicId,
    },
    /// Api key 3: a partition is created, or its whole state is replaced.
    Partition(TopicPartition, PartitionRegistration),
    /// Api key 4: a configuration value is set, or removed if `value` is `None`.
    Config {
        /// The topic, broker or cluster.
        resource: ConfigResource,
        /// The key.
        name: String,
        /// The value.
        value: Option<String>,
    },
    /// Api key 5: a partition's leader, ISR, ELR or assignment changes.
    PartitionChange(PartitionChange),
    /// Api key 9: a topic is deleted with its partitions and its configuration.
    RemoveTopic {
        /// The topic id.
        id: TopicId,
    },
    /// Api key 12: a feature level is finalized. Level 0 removes the feature.
    FeatureLevel {
        /// The feature's name.
        name: String,
        /// The finalized feature level.
        level: i16,
    },
    /// Api key 15: the producer ids below `next_producer_id` are allocated.
    ProducerIds {
        /// The broker that got the last block.
        broker: BrokerId,
        /// The epoch of the broker that got the block.
        epoch: BrokerEpoch,
        /// The first unallocated producer id.
        next_producer_id: i64,
    },
    /// Api key 17: a broker's registration changes.
    BrokerRegistrationChange(BrokerRegistrationChange),
    /// Api key 28: the ELR and the last known ELR of a topic's partitions are emptied. A
    /// partition's epoch is bumped only if something was removed.
    ClearElr {
        /// The topic's name. `None` (an empty name on the wire) means all topics.
        topic: Option<String>,
    },
}
