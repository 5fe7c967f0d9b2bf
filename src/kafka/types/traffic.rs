//! Traffic between a cluster's processes, as brokers report it.

use super::BrokerEpoch;

/// The purpose of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Produce requests and responses.
    Produce,
    /// Followers' fetch requests and responses.
    Replication,
    /// Consumers' fetch requests and responses.
    Consume,
    /// Heartbeats, ISR proposals, the metadata log.
    Controller,
    /// All other client requests.
    Other,
    /// Objects stored in buckets.
    Put,
    /// Reads from the object store.
    Get,
    /// Reads from the object store whose data was rejected as damaged.
    Damaged,
}

impl Purpose {
    /// Every variant, in the order in which reports list them.
    pub const ALL: [Purpose; 8] = [
        Purpose::Produce,
        Purpose::Replication,
        Purpose::Consume,
        Purpose::Controller,
        Purpose::Other,
        Purpose::Put,
        Purpose::Get,
        Purpose::Damaged,
    ];

    /// Returns the name used in results and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Purpose::Produce => "produce",
            Purpose::Replication => "replication",
            Purpose::Consume => "consume",
            Purpose::Controller => "controller",
            Purpose::Other => "other",
            Purpose::Put => "put",
            Purpose::Get => "get",
            Purpose::Damaged => "damaged",
        }
    }
}

/// A number of messages and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// The number of requests or responses.
    pub messages: u64,
    /// The total size of the messages, in bytes.
    pub bytes: u64,
}

impl Volume {
    /// Returns the increase since `before`.
    pub fn since(self, before: Volume) -> Volume {
        Volume {
            messages: self.messages.saturating_sub(before.messages),
            bytes: self.bytes.saturating_sub(before.bytes),
        }
    }
}

/// What a broker exchanged with one zone for one purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The peer's zone, if it named one.
    pub zone: Option<String>,
    /// The purpose of the messages.
    pub purpose: Purpose,
    /// The traffic received from that zone.
    pub received: Volume,
    /// The traffic sent to that zone.
    pub sent: Volume,
}

/// A broker's report of its traffic since it started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToldTraffic {
    /// The broker's epoch, once it is registered. A new epoch means that the counters have
    /// restarted.
    pub broker_epoch: Option<BrokerEpoch>,
    /// One entry per zone and purpose.
    pub exchanges: Vec<Exchange>,
}
